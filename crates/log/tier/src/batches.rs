//! Validates record batches when they are uploaded to or read from the object store. Logs taken over from Kafka may
//! hold its old message formats.

use bytes::Bytes;
use headwater_protocol::records::{BatchError, BatchLimits, MAGIC, ReceivedBatch, ReceivedBatches};
use headwater_types::{EndOffset, LeaderEpoch, Offset};
use std::ops::Range;

/// The same decompression limit as in the local log.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

pub(crate) const NO_TIMESTAMP: i64 = -1;

/// A batch that has passed its checks.
#[derive(Clone, Debug)]
pub(crate) struct Batch {
    /// The batch's byte range in the chunk.
    pub span: Range<usize>,
    /// The batch's first offset. For message formats v0 and v1, it is the last offset instead.
    pub base: Offset,
    pub end: EndOffset,
    /// The largest record timestamp in the batch, or -1 if there is none.
    pub max_timestamp: i64,
    pub epoch: LeaderEpoch,
    pub has_records: bool,
}

/// Checks the batches' framing and checksums, and that their offsets ascend from `from` without passing `end`. The
/// first batch may begin before `from`. On failure, returns a phrase to embed in an error message.
pub(crate) fn check(bytes: &Bytes, from: Offset, end: EndOffset) -> Result<Vec<Batch>, String> {
    let received = ReceivedBatches::parse(bytes.clone(), BatchLimits::NONE)
        .map_err(|error| format!("after offset {from} it has {error}"))?;
    let mut batches: Vec<Batch> = Vec::with_capacity(received.len());
    let (mut position, mut next) = (0, from);
    for one in received {
        let batch =
            inspect(one, position).map_err(|error| format!("at offset {next} it has {error}"))?;
        let follows = batch.end.covers(next) && (position == 0 || batch.base >= next);
        if !follows || batch.end > end {
            return Err(format!("at offset {next} it has a batch with the offset {}", batch.base));
        }
        (position, next) = (batch.span.end, batch.end.next());
        batches.push(batch);
    }
    Ok(batches)
}

fn inspect(received: ReceivedBatch, position: usize) -> Result<Batch, BatchError> {
    let span = position..position + received.size_bytes();
    if received.magic() < MAGIC {
        let last = received.bytes().first_chunk::<8>().copied().unwrap_or_default();
        let base = Offset(i64::from_be_bytes(last));
        let max_timestamp = match largest_time(received) {
            // Accept a legacy message that cannot be decompressed, because its outer checksum is valid. Its timestamp
            // is then unknown.
            Err(BatchError::Compression { .. }) => NO_TIMESTAMP,
            largest => largest?.unwrap_or(NO_TIMESTAMP),
        };
        let (end, epoch) = (EndOffset::after(base), LeaderEpoch::NONE);
        return Ok(Batch { span, base, end, max_timestamp, epoch, has_records: true });
    }
    let valid = received.validate()?;
    let header = *valid.header();
    let has_records = header.records_count > 0;
    let max_timestamp = match header.max_timestamp {
        _ if !has_records => NO_TIMESTAMP,
        // Some producers do not set the largest timestamp in the header, so take it from the records.
        NO_TIMESTAMP => {
            let largest = ReceivedBatch::from_bytes(valid.into_bytes()).and_then(largest_time);
            largest.ok().flatten().unwrap_or(header.base_timestamp)
        }
        given => given,
    };
    let (base, end, epoch) = (header.base_offset, header.end_offset(), header.leader_epoch);
    Ok(Batch { span, base, end, max_timestamp, epoch, has_records })
}

fn largest_time(received: ReceivedBatch) -> Result<Option<i64>, BatchError> {
    let mut largest = None;
    for_each_time(received, |_, timestamp| largest = largest.max(Some(timestamp)))?;
    Ok(largest)
}

/// Visits the offset and the timestamp of each record. Only the old message formats are decompressed as a whole.
pub(crate) fn for_each_time(
    received: ReceivedBatch,
    mut visit: impl FnMut(Offset, i64),
) -> Result<(), BatchError> {
    if received.magic() < MAGIC {
        let records = received.legacy_records(DECOMPRESSED_BYTES_MAX)?;
        records.iter().for_each(|record| visit(record.offset, record.timestamp));
        return Ok(());
    }
    received.validate()?.for_each_time(DECOMPRESSED_BYTES_MAX, visit)
}
