//! Reads a partition of an internal topic from its start to its end, one chunk at a time, so that the partition's lock
//! is never held for long.

use super::CoordinatorKind;
use crate::outbox::Outbox;
use crate::partition::{Partition, PartitionError};
use headwater_coordinator::Loader;
use headwater_log::{DiskError, OpenError, ReadError, ReadLimit, ReadSlice};
use headwater_protocol::records::{BatchError, BatchLimits, ReceivedBatches};
use headwater_types::{LeaderEpoch, Now, Offset};
use std::sync::Arc;
use thiserror::Error;

/// The number of bytes to read while holding the partition's lock. A larger batch is still read whole.
const CHUNK_BYTES: usize = 1 << 20;

/// Why a coordinator's state could not be loaded from its log.
#[derive(Debug)]
pub(super) enum LoadError {
    /// A possibly transient failure: another task is opening the log, the next records were deleted, or the disk is
    /// full.
    Retriable,
    /// This broker no longer leads the partition.
    NotLeader,
    /// A file could not be read. This may be transient.
    Disk(String),
    /// The log is corrupt, or a record that must not be skipped cannot be decoded.
    Unreadable(String),
}

#[derive(Debug, Error)]
enum ReadFailure {
    #[error(transparent)]
    Partition(#[from] PartitionError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Batch(#[from] BatchError),
}

/// Replays the partition's whole log to rebuild a coordinator's state. May block for a long time.
pub(super) fn load<K: CoordinatorKind>(
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    now: Now,
    out: &mut Outbox,
) -> Result<Loader<K>, LoadError> {
    partition.open_blocking(now, out);
    let mut loader = Loader::new(K::default());
    let mut at = None;
    loop {
        match load_next_chunk(partition, epoch, at, now, &mut loader) {
            Ok(Some(next)) => at = Some(next),
            Ok(None) => break,
            Err(failure) => return Err(load_error(&failure)),
        }
    }
    if !K::SKIPS_UNREADABLE
        && let Some((offset, problem)) = &loader.skipped().first
    {
        let problem = format!("the record at offset {} cannot be decoded: {problem}", offset.0);
        return Err(LoadError::Unreadable(problem));
    }
    Ok(loader)
}

/// Applies the next chunk of the log. Returns the next offset, if there is more.
fn load_next_chunk<K: CoordinatorKind>(
    partition: &Partition,
    epoch: LeaderEpoch,
    at: Option<Offset>,
    now: Now,
    loader: &mut Loader<K>,
) -> Result<Option<Offset>, ReadFailure> {
    // Load uncommitted records too. They can be truncated only in a new leader epoch, and the coordinator is then
    // unloaded.
    let read = partition.with_log(epoch, now, |view| {
        let from = at.unwrap_or(view.offsets.log_start);
        let limit =
            ReadLimit { max_bytes: CHUNK_BYTES, at_least_one: true, upper: view.offsets.log_end };
        view.log.read(from, limit)
    })?;
    let read = read.map_err(PartitionError::from)?;
    for slice in &read.slices {
        let bytes = match slice {
            ReadSlice::Memory(bytes) => bytes.clone(),
            ReadSlice::File(slice) => slice.read(usize::MAX)?,
        };
        for batch in ReceivedBatches::parse(bytes, BatchLimits::NONE)? {
            loader.apply(&batch.validate()?);
        }
    }
    Ok((read.bytes > 0).then_some(read.next))
}

fn load_error(failure: &ReadFailure) -> LoadError {
    match failure {
        ReadFailure::Partition(
            PartitionError::Opening
            // Retry after a leadership error, because the partition may not have applied the newest metadata yet. If
            // another broker really leads it, the metadata update cancels the loading.
            | PartitionError::NotLeader
            | PartitionError::UnknownEpoch { .. }
            // Retention or a client deleted the next records, so start over.
            | PartitionError::Read(ReadError::OutOfRange { .. }),
        ) => LoadError::Retriable,
        ReadFailure::Partition(PartitionError::Open(OpenError::Disk(error))) if error.is_full() => {
            LoadError::Retriable
        }
        ReadFailure::Partition(
PartitionError::Deleted | PartitionError::FencedEpoch { .. }
        ) => LoadError::NotLeader,
        ReadFailure::Disk(error)
        | ReadFailure::Partition(
            PartitionError::Disk(error) | PartitionError::Read(ReadError::Disk(error)),
        ) => LoadError::Disk(error.to_string()),
        other => LoadError::Unreadable(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::EndOffset;

    #[test]
    fn loading_is_retried_if_records_are_deleted_meanwhile() {
        let gone = ReadError::OutOfRange { offset: Offset(3), start: Offset(5), end: EndOffset(9) };
        let error = load_error(&ReadFailure::Partition(PartitionError::Read(gone)));
        assert!(matches!(error, LoadError::Retriable), "{error:?}");
    }
}
