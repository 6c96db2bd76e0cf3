//! Batches of which only the lengths are known.

use super::{BatchError, BatchHeader, HEADER_BYTES, LENGTH_OVERHEAD_BYTES, MAGIC, ValidBatch};
use super::{CRC_START, crc32c};
use bytes::Bytes;

/// The position of the magic byte, which is the same in every format.
const MAGIC_AT: usize = 16;

/// Bytes of the smallest message of the formats 0 and 1.
pub(super) const LEGACY_BYTES_MIN: usize = 26;

/// Size limits for batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchLimits {
    /// Bytes of one batch, as `max.message.bytes` counts them: all of them.
    pub batch_bytes_max: usize,
}

impl BatchLimits {
    /// No limit but that of the format.
    pub const NONE: BatchLimits = BatchLimits { batch_bytes_max: usize::MAX };
}

/// Splits a `records` field into batches.
#[derive(Debug)]
pub struct ReceivedBatches;

/// The batches of a fetch response, and what was left over.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchedBatches {
    /// The complete ones.
    pub batches: Vec<ReceivedBatch>,
    /// The number of trailing bytes, which belong to a truncated or damaged batch.
    pub partial_bytes: usize,
    /// Set if the trailing bytes have an impossible length, so that no later batch can be located.
    pub damage: Option<BatchError>,
}

/// A received batch, or a message of format 0 or 1. Only its length has been checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedBatch {
    bytes: Bytes,
}

impl ReceivedBatches {
    /// Splits data from a producer or a leader, which must consist of whole batches.
    ///
    /// # Errors
    ///
    /// A length is impossible, or beyond the limit.
    pub fn parse(mut bytes: Bytes, limits: BatchLimits) -> Result<Vec<ReceivedBatch>, BatchError> {
        let mut batches = Vec::new();
        while !bytes.is_empty() {
            let size = match size_at(&bytes)? {
                Some(size) => size,
                None => return Err(BatchError::TooShort { bytes: bytes.len() }),
            };
            if size > limits.batch_bytes_max {
                return Err(BatchError::TooLarge {
                    bytes: size,
                    limit_bytes: limits.batch_bytes_max,
                });
            }
            if size > bytes.len() {
                return Err(BatchError::Length {
                    claimed_bytes: size as i64,
                    present_bytes: bytes.len(),
                });
            }
            batches.push(ReceivedBatch { bytes: bytes.split_to(size) });
        }
        Ok(batches)
    }

    /// Splits the records of a Fetch response. The last batch may be truncated, because brokers fill responses to their
    /// limit. The batches before a damaged one are still returned.
    pub fn parse_fetched(mut bytes: Bytes) -> FetchedBatches {
        let mut batches = Vec::new();
        let damage = loop {
            match size_at(&bytes) {
                Ok(Some(size)) if size <= bytes.len() => {
                    batches.push(ReceivedBatch { bytes: bytes.split_to(size) });
                }
                Ok(_) => break None,
                Err(damage) => break Some(damage),
            }
        };
        FetchedBatches { batches, partial_bytes: bytes.len(), damage }
    }
}

/// The size of the batch at the start of `bytes`; `None` if its length field is incomplete.
fn size_at(bytes: &[u8]) -> Result<Option<usize>, BatchError> {
    let Some(&claimed) = bytes.get(8..).and_then(<[u8]>::first_chunk::<4>) else {
        return Ok(None);
    };
    let claimed = i32::from_be_bytes(claimed);
    let present_bytes = bytes.len();
    let claimed_bytes = i64::from(claimed) + LENGTH_OVERHEAD_BYTES as i64;
    let wrong = BatchError::Length { claimed_bytes, present_bytes };
    let size = usize::try_from(claimed_bytes).map_err(|_| wrong.clone())?;
    let least = match bytes.get(MAGIC_AT) {
        Some(&magic) if (magic as i8) < MAGIC => LEGACY_BYTES_MIN,
        Some(_) => HEADER_BYTES,
        None => LEGACY_BYTES_MIN,
    };
    if size < least { Err(wrong) } else { Ok(Some(size)) }
}

impl ReceivedBatch {
    /// Takes bytes that are meant to be one batch.
    ///
    /// # Errors
    ///
    /// The length field does not match the number of bytes.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, BatchError> {
        let present_bytes = bytes.len();
        match size_at(&bytes)? {
            None => Err(BatchError::TooShort { bytes: present_bytes }),
            Some(size) if size == present_bytes => Ok(Self { bytes }),
            Some(size) => Err(BatchError::Length { claimed_bytes: size as i64, present_bytes }),
        }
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

    /// The format that the bytes claim to have.
    pub fn magic(&self) -> i8 {
        self.bytes.get(MAGIC_AT).map_or(-1, |&magic| magic as i8)
    }

    /// The unvalidated header.
    ///
    /// # Errors
    ///
    /// The batch is of another format, or too short.
    pub fn header(&self) -> Result<BatchHeader, BatchError> {
        match self.magic() {
            MAGIC => BatchHeader::parse(&self.bytes),
            found => Err(BatchError::Magic { found, expected: MAGIC }),
        }
    }

    /// Validates the format, the length, the CRC and the consistency of the header. [`ValidBatch::summarize`] validates
    /// the records.
    ///
    /// Offset gaps from compaction and control records are allowed. [`ValidBatch::check_from_client`] rejects what
    /// clients must not send.
    ///
    /// # Errors
    ///
    /// The first thing that is wrong.
    pub fn validate(self) -> Result<ValidBatch, BatchError> {
        let header = self.header()?;
        if header.size_bytes() != Some(self.bytes.len()) {
            return Err(BatchError::Length {
                claimed_bytes: i64::from(header.batch_length) + LENGTH_OVERHEAD_BYTES as i64,
                present_bytes: self.bytes.len(),
            });
        }
        let computed = crc32c(self.bytes.get(CRC_START..).unwrap_or_default());
        if computed != header.crc {
            return Err(BatchError::Crc { stored: header.crc, computed });
        }
        header.attributes.codec()?;
        let base = header.base_offset.0;
        if base < 0 || base.checked_add(i64::from(header.last_offset_delta) + 1).is_none() {
            return Err(BatchError::Offset(base));
        }
        let (count, last) = (header.records_count, header.last_offset_delta);
        if count < 0 || last < 0 || i64::from(count) > i64::from(last) + 1 {
            return Err(BatchError::Count { records_count: count, last_offset_delta: last });
        }
        Ok(ValidBatch::proven(header, self.bytes))
    }
}
