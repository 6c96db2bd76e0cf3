//! Consumer reads, and direct access to the leader's log.

use super::phase::{OpenLog, Phase};
use super::tier::tiering::TierState;
use super::waiters::Waiters;
use super::{LogOffsets, Partition, PartitionError, State, check_epoch, leading};
use headwater_log::{AbortedTransaction, Log, Read, ReadError, ReadLimit};
use headwater_metadata::config::Mirroring;
use headwater_metadata::extension::Cut;
use headwater_replication::EpochEnd;
use headwater_types::{EndOffset, LeaderEpoch, Now, Offset, buggify};

/// The part of the log that a reader may see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// Everything below the high watermark, including records of open transactions.
    ReadUncommitted,
    /// Only records before the last stable offset, where the oldest open transaction begins.
    ReadCommitted,
}

/// A request to read a partition.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    /// The first offset to read.
    pub offset: Offset,
    /// The maximum number of bytes to return.
    pub bytes_max: usize,
    /// Whether to return the first batch even if it is larger than `bytes_max`.
    pub at_least_one: bool,
    /// The isolation level, which decides how much of the log is visible.
    pub isolation: Isolation,
    /// The leader epoch that the reader knows, or -1.
    pub current_epoch: LeaderEpoch,
    /// The epoch of the last record the reader has, or -1.
    pub last_fetched_epoch: LeaderEpoch,
}

/// The result of a read: the records, and the partition's offsets at the same instant.
#[derive(Debug)]
pub struct PartitionRead {
    /// Whole batches; the first may begin before the offset asked for.
    pub records: Read,
    /// The high watermark: all records before this offset are committed.
    pub high_watermark: EndOffset,
    /// The last stable offset: no record before it belongs to an open transaction.
    pub last_stable: EndOffset,
    /// The log start offset.
    pub log_start: Offset,
    /// The diverging epoch, if the reader must truncate its log first. No records are returned in that case.
    pub divergence: Option<EpochEnd>,
    /// The aborted transactions in the returned range, for `read_committed` consumers.
    pub aborted: Vec<AbortedTransaction>,
}

impl Partition {
    /// Reads for a consumer. The caller records the response in the metrics with [`Partition::count_answered`]. The
    /// read never waits for tiered storage, and returns no records until they are downloaded.
    ///
    /// # Errors
    /// This broker cannot serve that offset.
    pub fn read(&self, request: &ReadRequest, now: Now) -> Result<PartitionRead, PartitionError> {
        self.read_as_leader(&mut self.state.lock(), request, now)
    }

    pub(super) fn read_as_leader(
        &self,
        state: &mut State,
        request: &ReadRequest,
        now: Now,
    ) -> Result<PartitionRead, PartitionError> {
        state.cache.consumed_ms = Some(now.monotonic_ms);
        let read = self.read_from(state, request, now);
        // Report damage even after a successful read, which may have detected damage beyond the records that it
        // returned.
        if let Phase::Serving(serving) = &state.phase {
            self.report_damage(&serving.log);
        }
        if let Err(PartitionError::Read(ReadError::Disk(error))) = &read {
            self.handle_disk_error(&state.image, error);
        }
        match read {
            // If the log is damaged and another replica is about to take over the leadership, return a retriable error.
            Err(PartitionError::Read(ReadError::Damaged(_)))
                if state.hands_over_for_repair(self.me) =>
            {
                Err(PartitionError::NotLeader)
            }
            // Reject even a successful `read_committed` read from a damaged log, because the damage may hide a
            // transaction's abort marker.
            Ok(_)
                if request.isolation == Isolation::ReadCommitted
                    && state.hands_over_for_repair(self.me) =>
            {
                Err(PartitionError::NotLeader)
            }
            Err(PartitionError::Read(ReadError::OutOfRange { offset, start, .. }))
                if offset >= start && self.may_be_stale_leader_locked(state, now) =>
            {
                Err(PartitionError::NotLeader)
            }
            read => read,
        }
    }

    /// Whether a read would need cold data, which a background task should first load from disk: see [`warming`].
    pub(crate) fn is_cold(&self, from: Offset, bytes: usize) -> bool {
        !self.is_remote(from) && self.state.lock().is_cold(from, bytes)
    }

    fn read_from(
        &self,
        state: &mut State,
        request: &ReadRequest,
        now: Now,
    ) -> Result<PartitionRead, PartitionError> {
        self.open_if_new(state, now)?;
        let serving = state.phase.serving()?;
        check_epoch(serving.role.leader(), request.current_epoch)?;
        serving.read(request)
    }

    /// The log's start and end offsets, as its leader sees them.
    ///
    /// # Errors
    /// This broker does not lead the partition in `current_epoch`, or the log cannot be opened.
    pub fn offsets(
        &self,
        current_epoch: LeaderEpoch,
        now: Now,
    ) -> Result<LogOffsets, PartitionError> {
        self.with_log(current_epoch, now, |log| log.offsets)
    }

    /// Calls `f` with a view of the leader's log.
    ///
    /// # Errors
    /// This broker does not lead the partition in `current_epoch`, or the log cannot be opened.
    pub fn with_log<T>(
        &self,
        current_epoch: LeaderEpoch,
        now: Now,
        f: impl FnOnce(LogView<'_>) -> T,
    ) -> Result<T, PartitionError> {
        let mut state = self.state.lock();
        self.open_if_new(&mut state, now)?;
        let is_read_only = state.config.mirroring == Mirroring::ReadOnly;
        let State { phase, waiters, config, .. } = &mut *state;
        let cuts = config.cuts.of(self.id.partition);
        let serving = phase.serving()?;
        serving.check_restored()?;
        let leader = check_epoch(serving.role.leader(), current_epoch)?;
        let epoch = leader.epoch();
        let is_end_unknown = leader.lags_behind_its_start();
        let offsets = serving.offsets();
        let (log, tier) = (&mut serving.log, serving.tier.as_deref());
        Ok(f(LogView { log, offsets, epoch, is_end_unknown, is_read_only, cuts, tier, waiters }))
    }
}

impl OpenLog {
    /// Reads committed records for a consumer.
    pub(super) fn read(&self, request: &ReadRequest) -> Result<PartitionRead, PartitionError> {
        self.check_restored()?;
        let offsets = self.offsets();
        if self.log.latest_epoch().is_some_and(|latest| latest < request.last_fetched_epoch) {
            // The consumer has fetched from a newer leader epoch than this log has. As in Kafka, its position counts as
            // out of range.
            return Err(leading::out_of_range(&self.log, request.offset).into());
        }
        let Ok(divergence) = self.divergence(request) else {
            // The divergence check needs the tiered storage manifest, which only the leader loads. A follower rejects
            // the read, and the leader returns no records for now.
            self.role.leader().ok_or(PartitionError::NotLeader)?;
            return Ok(offsets.without_records(request.offset));
        };
        let mut read = PartitionRead { divergence, ..offsets.without_records(request.offset) };
        if read.divergence.is_some() {
            self.log.check_epoch_end(request.last_fetched_epoch)?;
            return Ok(read);
        }
        let upper = match request.isolation {
            Isolation::ReadUncommitted => offsets.high_watermark,
            Isolation::ReadCommitted => offsets.last_stable,
        };
        let mut from = request.offset;
        if let Some(tier) = &self.tier {
            let Some(local) = self.read_tiered(tier, request, upper, &mut read)? else {
                return Ok(read);
            };
            from = local;
        }
        let little = buggify::fires("partition: a read brings little");
        let limit = ReadLimit {
            max_bytes: if little { request.bytes_max.min(1) } else { request.bytes_max },
            at_least_one: request.at_least_one,
            upper,
        };
        read.records = self.log.read_records(from, limit)?;
        if request.isolation == Isolation::ReadCommitted && read.records.bytes > 0 {
            read.aborted = self.log.aborted_transactions(from..read.records.next)?;
        }
        Ok(read)
    }
}

impl LogOffsets {
    /// An empty read result at an offset.
    pub(crate) fn without_records(self, offset: Offset) -> PartitionRead {
        PartitionRead {
            records: Read { slices: Vec::new(), bytes: 0, first: offset, next: offset },
            high_watermark: self.high_watermark,
            last_stable: self.last_stable,
            log_start: self.log_start,
            divergence: None,
            aborted: Vec::new(),
        }
    }
}

/// [`Log::epoch_end`], converted to the type that the replica roles use.
pub(crate) fn epoch_end(log: &Log, epoch: LeaderEpoch) -> Option<EpochEnd> {
    log.epoch_end(epoch).map(|known| EpochEnd { epoch: known.epoch, end: known.end })
}

/// A log seen under its partition's lock.
pub struct LogView<'a> {
    /// The log.
    pub log: &'a mut Log,
    /// Its start and end offsets.
    pub offsets: LogOffsets,
    /// The leader epoch in which this broker leads the partition.
    pub epoch: LeaderEpoch,
    /// Whether this leader's high watermark may still be below one that an earlier leader reported to clients
    /// (KIP-207).
    pub is_end_unknown: bool,
    /// Whether the partition is a read-only mirror. If so, the log has the source cluster's leader epochs, and no entry
    /// for the start of `epoch`.
    pub(crate) is_read_only: bool,
    pub(super) cuts: &'a [Cut],
    pub(super) tier: Option<&'a TierState>,
    pub(super) waiters: &'a mut Waiters,
}
