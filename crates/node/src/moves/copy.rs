//! The copy of a replica in another log folder: a [`Follower`] whose leader is the replica itself.

use super::MoveError;
use crate::partition::{PartitionError, epoch_end};
use bytes::Bytes;
use headwater_log::{
    AppendError, Disk, DiskError, FutureLog, Log, LogConfig, OpenError, Read, ReadError, ReadLimit,
    ReadSlice,
};
use headwater_protocol::records::{BatchLimits, ReceivedBatches};
use headwater_replication::{FetchAnswer, Follower, LogPosition, Step};
use headwater_types::{EndOffset, LeaderEpoch, Now, Offset};
use std::sync::Arc;

/// Read and appended at once, in bytes; a larger batch is taken whole.
const CHUNK_BYTES: usize = 1 << 20;

/// The log that was copied so far. The first records create it.
#[derive(Default)]
pub(crate) struct Copy(Option<FutureLog>);

/// The replica's answer to its copy.
pub(crate) struct Piece {
    answer: FetchAnswer,
    read: Option<Read>,
    config: Arc<LogConfig>,
}

impl Piece {
    pub fn bytes(&self) -> usize {
        self.read.as_ref().map_or(0, |read| read.bytes)
    }
}

impl Copy {
    /// Reads the next piece from the replica's log. `None` if the copy has all of it.
    pub fn fetch(&mut self, source: &Log) -> Result<Option<Piece>, MoveError> {
        let piece =
            |answer, read| Some(Piece { answer, read, config: Arc::clone(source.config()) });
        let (log_start, own) = (source.log_start(), self.0.as_mut().map(FutureLog::log));
        if let Some(answer) = own.as_ref().and_then(|own| disagreement(source, own)) {
            return Ok(piece(answer, None));
        }
        let limit =
            ReadLimit { max_bytes: CHUNK_BYTES, at_least_one: true, upper: source.log_end() };
        match source.read(own.map_or(log_start, |own| own.log_end().next()), limit) {
            Ok(read) if read.bytes == 0 => Ok(None),
            // The copy takes over the replica's high watermark and start at the end of the move.
            Ok(read) => Ok(piece(
                FetchAnswer::Records { high_watermark: EndOffset(0), log_start },
                Some(read),
            )),
            Err(ReadError::OutOfRange { .. }) => {
                Ok(piece(FetchAnswer::StartsLater { log_start }, None))
            }
            Err(error) => Err(PartitionError::from(error).into()),
        }
    }

    /// Appends a piece, or cuts the copy as the replica was cut. `create` makes the log, from its first offset on.
    pub fn follow(
        &mut self,
        Piece { answer, read, config }: Piece,
        create: impl FnOnce(Offset, Arc<LogConfig>) -> Result<FutureLog, OpenError>,
        now: Now,
    ) -> Result<&Log, MoveError> {
        let log = match &mut self.0 {
            Some(future) => future.log(),
            none => none
                .insert(create(read.as_ref().map_or(Offset(0), |read| read.first), config)?)
                .log(),
        };
        // The replica has checked the epochs against its leader's.
        let mut follower = Follower::new(LeaderEpoch(i32::MAX), EndOffset(0));
        let fetch =
            follower.next_fetch(LogPosition { log_end: log.log_end(), ..LogPosition::default() });
        match follower.answered(&fetch, answer, fetch.log, |epoch| epoch_end(log, epoch)) {
            Step::Ignore => {}
            Step::Append { epoch_max, .. } => {
                for slice in read.into_iter().flat_map(|read| read.slices) {
                    for batch in ReceivedBatches::parse(bytes_of(slice)?, BatchLimits::NONE)? {
                        log.append_fetched(vec![batch.validate()?], epoch_max, now.wall_ms)
                            .map_err(AppendError::from)?;
                    }
                }
            }
            Step::Truncate { end } => log.truncate_to(end, now.wall_ms)?,
            Step::StartAt { start } => log.truncate_fully_and_start_at(start, now.wall_ms)?,
        }
        Ok(log)
    }

    /// Takes the log out, to promote or discard it.
    pub fn take(&mut self) -> Option<FutureLog> {
        self.0.take()
    }

    pub fn sync(&mut self, disk: &dyn Disk) -> Result<(), MoveError> {
        if let Some(log) = self.0.as_mut().map(FutureLog::log)
            && let Some(plan) = log.begin_sync()
        {
            let result = plan.run(disk);
            log.complete_sync(plan, result)?;
        }
        Ok(())
    }
}

/// The answer to a copy that has records which the replica has cut since.
fn disagreement(source: &Log, copy: &Log) -> Option<FetchAnswer> {
    let (log_start, end) = (source.log_start(), copy.log_end());
    let latest = copy.latest_epoch();
    let last = Offset(end.0.saturating_sub(1));
    match latest.and_then(|latest| Some((latest, epoch_end(source, latest)?))) {
        Some((latest, known)) => known.divergence(end, latest).map(FetchAnswer::Diverged),
        // Adopted records may have no epoch.
        None if latest.is_none()
            && (last < copy.log_start() || source.epoch_of(last).is_none()) =>
        {
            None
        }
        // The replica has cut the whole epoch and has no later one, so it cannot tell where the logs part.
        None => Some(FetchAnswer::StartsLater { log_start }),
    }
}

fn bytes_of(slice: ReadSlice) -> Result<Bytes, DiskError> {
    match slice {
        ReadSlice::Memory(bytes) => Ok(bytes),
        ReadSlice::File(slice) => {
            let mut bytes = vec![0; usize::try_from(slice.length).unwrap_or(0)];
            let read = slice.file.read_at(&mut bytes, slice.position)?;
            bytes.truncate(read);
            Ok(Bytes::from(bytes))
        }
    }
}
