//! Record batches: what Produce and Fetch carry, and what logs keep on disk.
//!
//! A batch's type shows how far it has been checked. [`ReceivedBatches::parse`] splits bytes into [`ReceivedBatch`]es
//! by their lengths alone. [`ReceivedBatch::validate`] checks magic, CRC and header, and returns a [`ValidBatch`].
//! [`ValidBatch::with_place`] assigns an offset and returns an [`AppendedBatch`] without touching the records.
//! [`ValidBatch::records`] reads the records, [`ValidBatch::scan`] checks them without keeping them, and
//! [`BatchBuilder`] builds batches. Message sets from before Kafka 0.11 can be read
//! ([`ReceivedBatch::legacy_records`]), but not written.
//!
//! No length field is trusted: a malformed payload causes a [`BatchError`], and decompression stops at the caller's
//! limit.

mod batch;
mod build;
mod codec;
mod control;
mod decompressed;
mod error;
mod header;
mod iter;
mod legacy;
mod parse;
mod received;
mod retain;
mod rewrite;
mod scan;
mod unpack;

#[cfg(feature = "gzip")]
mod gzip;
#[cfg(feature = "lz4")]
mod lz4;
#[cfg(feature = "snappy")]
mod snappy;
#[cfg(feature = "zstd")]
mod zstd;

pub use batch::{AppendedBatch, PLACE_BYTES, RecordsSummary, ValidBatch};
pub use build::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
pub use codec::{Codec, Compression, CompressionError, compress, decompress};
pub use control::{ControlType, EndTransactionMarker};
pub use decompressed::decompressed_bytes;
pub use error::BatchError;
pub use header::{
    Attributes, BatchHeader, CRC_START, HEADER_BYTES, LENGTH_OVERHEAD_BYTES, MAGIC, TimestampType,
    crc32c,
};
pub use iter::{
    BatchRecords, Record, RecordCursor, RecordHeader, RecordIter, RecordView, RecordViews,
    read_headers,
};
pub use received::{BatchLimits, FetchedBatches, ReceivedBatch, ReceivedBatches};
pub use retain::Selection;
pub use scan::RecordFacts;
