//! The future replica of a move to another log directory. It acts as a [`Follower`] of the current replica on the same
//! broker.

use super::MoveError;
use crate::partition::{PartitionError, epoch_end};
use bytes::Bytes;
use headwater_log::{
    AppendError, Disk, DiskError, FutureLog, Log, LogConfig, OpenError, Read, ReadError, ReadLimit,
    ReadSlice, TruncationWatch,
};
use headwater_protocol::records::{BatchLimits, ReceivedBatches};
use headwater_replication::{Follower, LeaderResponse, LogPosition, Step};
use headwater_types::{EndOffset, LeaderEpoch, Now, Offset};
use std::sync::Arc;

/// The bytes to read and append at a time. A larger batch is copied whole.
const CHUNK_BYTES: usize = 1 << 20;

/// The future replica's log in the target log directory. It is created when the first chunk is applied.
#[derive(Default)]
pub(crate) struct FutureReplica(Option<FutureLog>);

/// The source replica's response to one fetch by the future replica.
pub(crate) struct Chunk {
    response: LeaderResponse,
    read: Option<Read>,
    /// The producer state at the future replica's start offset. Set only for a tiered replica, and only if the future
    /// replica starts with this chunk.
    producers: Option<Bytes>,
    config: Arc<LogConfig>,
    source: TruncationWatch,
}

impl Chunk {
    pub fn bytes(&self) -> usize {
        self.read.as_ref().map_or(0, |read| read.bytes)
    }
}

impl FutureReplica {
    /// Reads the next chunk from the replica's log. `None` if the copy has caught up.
    pub fn fetch(&mut self, source: &Log, is_tiered: bool) -> Result<Option<Chunk>, MoveError> {
        let is_first = self.0.is_none();
        let piece = |response: LeaderResponse, read: Option<Read>| {
            let start = match response {
                LeaderResponse::StartsLater { log_start } => Some(log_start),
                _ => read.as_ref().filter(|_| is_first).map(|read| read.first),
            };
            let producers =
                start.filter(|_| is_tiered).and_then(|start| source.idle_producers(start));
            let config = Arc::clone(source.config());
            Some(Chunk { response, read, producers, config, source: source.watch_truncations() })
        };
        let (log_start, own) = (source.log_start(), self.0.as_mut().map(FutureLog::log));
        if let Some(response) = own.as_ref().and_then(|own| divergence_response(source, own)) {
            return Ok(piece(response, None));
        }
        let limit =
            ReadLimit { max_bytes: CHUNK_BYTES, at_least_one: true, upper: source.log_end() };
        match source.read(own.map_or(log_start, |own| own.log_end().next()), limit) {
            Ok(read) if read.bytes == 0 => Ok(None),
            // Pass 0 as a placeholder for the high watermark. The future replica gets the source's high watermark and
            // log start offset when the move finishes.
            Ok(read) => Ok(piece(
                LeaderResponse::Records { high_watermark: EndOffset(0), log_start },
                Some(read),
            )),
            Err(ReadError::OutOfRange { .. }) => {
                Ok(piece(LeaderResponse::StartsLater { log_start }, None))
            }
            Err(error) => Err(PartitionError::from(error).into()),
        }
    }

    /// Appends a chunk to the future replica, or truncates the future replica to match the source. If its log does not
    /// exist yet, `create` creates it with the given start offset.
    pub fn apply_chunk(
        &mut self,
        Chunk { response, read, producers, config, source }: Chunk,
        create: impl FnOnce(Offset, Arc<LogConfig>) -> Result<FutureLog, OpenError>,
        now: Now,
    ) -> Result<&Log, MoveError> {
        let log = match &mut self.0 {
            Some(future) => future.log(),
            none => none
                .insert(create(read.as_ref().map_or(Offset(0), |read| read.first), config)?)
                .log(),
        };
        // Accept any epoch, because the source replica has already checked the epochs against its leader's.
        let mut follower = Follower::new(LeaderEpoch(i32::MAX), EndOffset(0));
        let fetch =
            follower.next_fetch(LogPosition { log_end: log.log_end(), ..LogPosition::default() });
        match follower.handle_response(&fetch, response, fetch.log, |epoch| epoch_end(log, epoch)) {
            Step::Ignore => {}
            Step::Append { epoch_max, .. } => {
                if producers.is_some() {
                    log.start_at_snapshot(log.log_start(), producers.as_deref(), now.wall_ms)?;
                }
                for slice in read.into_iter().flat_map(|read| read.slices) {
                    let bytes = bytes_of(slice)?;
                    // If the source was truncated meanwhile, these bytes may be newer records that do not continue the
                    // copy. The next fetch detects the truncation.
                    if source.was_truncated() {
                        break;
                    }
                    for batch in ReceivedBatches::parse(bytes, BatchLimits::NONE)? {
                        log.append_fetched(vec![batch.validate()?], epoch_max, now.wall_ms)
                            .map_err(AppendError::from)?;
                    }
                }
            }
            Step::Truncate { end } => log.truncate_to(end, now.wall_ms)?,
            Step::StartAt { start } => {
                log.start_at_snapshot(start, producers.as_deref(), now.wall_ms)?
            }
        }
        Ok(log)
    }

    /// Removes and returns the future replica's log, so that the caller can promote or discard it.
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

/// Returns the response that makes the future replica (`copy`) drop records that the source replica has truncated.
/// Returns `None` if the logs have not diverged.
fn divergence_response(source: &Log, copy: &Log) -> Option<LeaderResponse> {
    let (log_start, end) = (source.log_start(), copy.log_end());
    let latest = copy.latest_epoch();
    let last = Offset(end.0.saturating_sub(1));
    match latest.and_then(|latest| Some((latest, epoch_end(source, latest)?))) {
        Some((latest, known)) => known.divergence(end, latest).map(LeaderResponse::Diverged),
        // Neither log has a leader epoch for the last copied record, so they have not diverged. Records imported with
        // `headwater log adopt` may have no epoch.
        None if latest.is_none()
            && (last < copy.log_start() || source.epoch_of(last).is_none()) =>
        {
            None
        }
        // Restart the copy from the log start. The source replica has truncated the copy's whole last epoch and has no
        // later one, so it cannot find where the logs diverge.
        None => Some(LeaderResponse::StartsLater { log_start }),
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

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_log::{AppendOptions, LogDir, LogDirOptions, LogIdentity, MemoryDisk};
    use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
    use headwater_types::{BrokerId, PartitionIndex, Uuid};

    /// Appends `count` batches of equal size. They are so large that each copied chunk is a file slice with a single
    /// batch.
    fn append(log: &mut Log, epoch: i32, count: usize) {
        for _ in 0..count {
            let (mut batch, value) = (BatchBuilder::new(BatchOptions::default()), vec![0; 600_000]);
            batch.push(NewRecord { value: Some(&value), ..NewRecord::default() }).unwrap();
            let batches = vec![batch.finish().unwrap()];
            log.append_as_leader(batches, LeaderEpoch(epoch), 0, AppendOptions::default()).unwrap();
        }
    }

    #[test]
    fn a_chunk_is_ignored_if_the_replica_is_truncated_before_its_bytes_are_read() {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
        let [from, to] = [("/from", 200), ("/to", 201)].map(|(path, id)| {
            let options = LogDirOptions::new(BrokerId(1), None, Uuid([id; 16]));
            LogDir::open(Arc::clone(&disk), path.as_ref(), options).unwrap()
        });
        let identity = LogIdentity {
            topic: "t".into(),
            topic_id: Uuid([1; 16]),
            partition: PartitionIndex(0),
        };
        let mut source = from.open_log(identity.clone(), Arc::default(), 0).unwrap();
        let create = |start, config| to.create_future(&identity, Uuid([2; 16]), start, config, 0);
        let mut copy = FutureReplica::default();
        append(&mut source, 0, 3);
        for _ in 0..2 {
            let chunk = copy.fetch(&source, false).unwrap().unwrap();
            copy.apply_chunk(chunk, create, Now::default()).unwrap();
        }
        let late = copy.fetch(&source, false).unwrap().unwrap();
        source.truncate_to(EndOffset(1), 0).unwrap();
        append(&mut source, 1, 2);
        copy.apply_chunk(late, create, Now::default()).unwrap();
        while let Some(chunk) = copy.fetch(&source, false).unwrap() {
            copy.apply_chunk(chunk, create, Now::default()).unwrap();
        }
        let mut copied = copy.take().unwrap();
        let epochs = [0, 1, 2].map(|offset| copied.log().epoch_of(Offset(offset)));
        assert_eq!(epochs, [0, 1, 1].map(|epoch| Some(LeaderEpoch(epoch))));
    }
}
