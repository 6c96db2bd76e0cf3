//! Decodes a batch's records when its header is not enough.

use crate::batch::{DECOMPRESSED_BYTES_MAX, ReceivedBatch};
use crate::batch_memory::{BatchMemory, DecompressError};
use bytes::Bytes;
use headwater_types::Offset;

/// A record's offset and timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordTime {
    pub offset: Offset,
    pub timestamp: i64,
}

/// The first record of a batch that `is_wanted` accepts.
///
/// # Errors
/// The batch is damaged or of an old format, its codec was not built in, or the memory is short.
pub(crate) fn find_record(
    batch: Bytes,
    memory: &BatchMemory,
    is_wanted: impl Fn(RecordTime) -> bool,
) -> Result<Option<RecordTime>, DecompressError> {
    let (batch, mut found) = (ReceivedBatch::from_bytes(batch)?.validate()?, None);
    memory.stream(&batch, DECOMPRESSED_BYTES_MAX, |limit_bytes| {
        batch.for_each_time(limit_bytes, |offset, timestamp| {
            let record = RecordTime { offset, timestamp };
            if found.is_none() && is_wanted(record) {
                found = Some(record);
            }
        })
    })?;
    Ok(found)
}
