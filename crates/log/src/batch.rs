//! Re-exports the parts of the codec that this crate uses.

pub(crate) use headwater_protocol::records::{
    BatchError, BatchLimits, Codec, Compression, CompressionError, ReceivedBatch, ReceivedBatches,
    Record, RecordFacts, RecordsSummary, Selection, ValidBatch,
};

use crate::config::CompressionChoice;

/// The maximum decompressed size of one batch's records, in bytes.
pub(crate) const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// The codec that a topic's `compression.type` requires, or `None` to keep the producer's codec.
pub(crate) fn wanted_compression(choice: CompressionChoice) -> Option<Compression> {
    let with_level = |codec, level| Some(Compression { codec, level: Some(level) });
    match choice {
        CompressionChoice::Producer => None,
        CompressionChoice::Uncompressed => Some(Codec::None.into()),
        // In Kafka, -1 selects zlib's default level.
        CompressionChoice::Gzip(-1) => Some(Codec::Gzip.into()),
        CompressionChoice::Gzip(level) => with_level(Codec::Gzip, level),
        CompressionChoice::Snappy => Some(Codec::Snappy.into()),
        CompressionChoice::Lz4(level) => with_level(Codec::Lz4, level),
        CompressionChoice::Zstd(level) => with_level(Codec::Zstd, level),
    }
}
