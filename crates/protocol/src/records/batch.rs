//! Validated batches, and batches that have been assigned offsets in a log.

use super::iter::BatchRecords;
use super::scan::Bounds;
use super::{BatchError, BatchHeader, Codec, HEADER_BYTES, TimestampType, decompress};
use bytes::{Bytes, BytesMut};
use headwater_types::{LeaderEpoch, Offset};

/// The size of the batch prefix that is rewritten on append: base offset, length and leader epoch. The CRC covers none
/// of them.
pub const PLACE_BYTES: usize = 16;

/// A batch whose CRC and header were checked, or that was built here.
#[derive(Clone, Debug, Eq)]
pub struct ValidBatch {
    header: BatchHeader,
    bytes: Bytes,
    /// Kept from a scan, so that the log need not decompress the records again.
    pub(super) bounds: Option<Bounds>,
}

impl PartialEq for ValidBatch {
    fn eq(&self, other: &Self) -> bool {
        self.header == other.header && self.bytes == other.bytes
    }
}

/// A batch with the offset and leader epoch that it has in a log. Its bytes are `prefix`, then
/// `rest`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendedBatch {
    /// The header, with the assigned base offset and leader epoch.
    pub header: BatchHeader,
    /// Base offset, length and leader epoch.
    pub prefix: [u8; PLACE_BYTES],
    /// The bytes from the magic byte on, shared with the batch that was received.
    pub rest: Bytes,
}

/// The result of scanning all records of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordsSummary {
    /// The number of records.
    pub records: usize,
    /// The largest timestamp, in ms. With log-append time it is the batch's timestamp; -1 if no record has one.
    pub max_timestamp: i64,
    /// Offset of the first record that has the largest timestamp.
    pub offset_of_max_timestamp: Offset,
    /// Whether any record has no key.
    pub has_null_key: bool,
    /// Bytes of the records, uncompressed.
    pub records_bytes: usize,
}

impl ValidBatch {
    /// The caller must have built or validated the bytes.
    pub(super) fn proven(header: BatchHeader, bytes: Bytes) -> Self {
        debug_assert_eq!(header.size_bytes(), Some(bytes.len()));
        Self { header, bytes, bounds: None }
    }

    /// The parsed header.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// All bytes.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The bytes.
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// How many bytes there are, as `max.message.bytes` counts them.
    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The codec of the records.
    pub fn codec(&self) -> Codec {
        // The codec was validated when the batch was created.
        self.header.attributes.codec().unwrap_or_default()
    }

    /// The raw record bytes, which may be compressed.
    pub fn payload(&self) -> Bytes {
        self.bytes.slice(HEADER_BYTES.min(self.bytes.len())..)
    }

    /// Whether the records are in an LZ4 frame whose blocks depend on each other. Java clients cannot
    /// read such frames.
    pub fn has_linked_blocks(&self) -> bool {
        #[cfg(feature = "lz4")]
        if self.codec() == Codec::Lz4 {
            return super::lz4::links_blocks(&self.payload());
        }
        false
    }

    /// Rejects batches that clients must not send: no records, offsets that have gaps or do not start at 0, control
    /// records, log-append time, or a producer id without a sequence number.
    ///
    /// # Errors
    ///
    /// The first thing that is wrong.
    pub fn check_from_client(&self) -> Result<(), BatchError> {
        let header = &self.header;
        if header.base_offset != Offset(0) {
            return Err(BatchError::Offset(header.base_offset.0));
        }
        let (count, last) = (header.records_count, header.last_offset_delta);
        if count <= 0 || i64::from(count) != i64::from(last) + 1 {
            return Err(BatchError::Count { records_count: count, last_offset_delta: last });
        }
        if header.attributes.is_control() {
            return Err(BatchError::Control);
        }
        if header.attributes.timestamp_type() == TimestampType::LogAppendTime {
            return Err(BatchError::LogAppendTime);
        }
        if header.has_producer() && header.base_sequence < 0 {
            return Err(BatchError::Producer {
                producer_id: header.producer_id.0,
                producer_epoch: header.producer_epoch.0,
                base_sequence: header.base_sequence,
            });
        }
        Ok(())
    }

    /// Assigns the batch its base offset and leader epoch. Record bytes are not copied.
    pub fn with_place(self, base: Offset, epoch: LeaderEpoch) -> AppendedBatch {
        let mut header = self.header;
        header.base_offset = base;
        header.leader_epoch = epoch;
        let bytes = header.to_bytes();
        let prefix = bytes.first_chunk().copied().unwrap_or_default();
        let mut rest = self.bytes;
        let _ = rest.split_to(PLACE_BYTES.min(rest.len()));
        AppendedBatch { header, prefix, rest }
    }

    /// The records, decompressed to at most `limit_bytes`.
    ///
    /// # Errors
    ///
    /// The payload is damaged, larger than the limit, or its codec was not compiled in.
    pub fn records(&self, limit_bytes: usize) -> Result<BatchRecords, BatchError> {
        let codec = self.codec();
        let payload = self.payload();
        let records = match codec {
            Codec::None => payload,
            codec => decompress(codec, &payload, limit_bytes)
                .map_err(|source| BatchError::compression(codec, source))?,
        };
        Ok(BatchRecords::new(self.header, records))
    }

    /// Scans all records and validates their count, offsets and structure. Offsets must have no gaps, as in a
    /// producer's batch.
    ///
    /// # Errors
    ///
    /// As [`ValidBatch::records`], or a record is damaged.
    pub fn summarize(&self, limit_bytes: usize) -> Result<RecordsSummary, BatchError> {
        self.records(limit_bytes)?.summarize()
    }
}

impl AppendedBatch {
    /// How many bytes there are.
    pub fn size_bytes(&self) -> usize {
        PLACE_BYTES + self.rest.len()
    }

    /// Copies the batch into one contiguous buffer.
    pub fn to_bytes(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(self.size_bytes());
        bytes.extend_from_slice(&self.prefix);
        bytes.extend_from_slice(&self.rest);
        bytes.freeze()
    }
}
