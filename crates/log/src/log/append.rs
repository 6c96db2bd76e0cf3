//! Appends record batches to the log's active segment.
//!
//! The steps are: validate each batch, assign offsets, stage the producer state changes, roll the segment if needed,
//! write, and only then update the state in memory. A set of batches is appended entirely or not at all. Record bytes
//! are not touched: a batch is written as its patched header followed by the bytes from the network.

use super::Log;
use super::append_rules::AssignedBatch;
use super::head::HEAD_BYTES;
use super::marker::Marker;
use super::names::FileKind;
use super::producer_state::{BatchMetadata, StagedUpdates, Verdict};
use super::segment::{RollParams, relative};
use super::tail::COPIED_BYTES_MAX;
use super::types::{AppendOptions, Appended, Origin};
use crate::batch::ValidBatch;
use crate::config::TimestampType;
use crate::disk::{DiskError, DiskFile, OpenMode};
use crate::error::AppendError;
use bytes::Bytes;
use headwater_types::{EndOffset, LeaderEpoch, Offset, ProducerId, buggify};
use std::io;
use std::sync::Arc;

/// The result of checking a set of batches against the producer state.
enum SetVerdict {
    New(StagedUpdates),
    Duplicate(BatchMetadata),
}

/// The broker's times of an append.
#[derive(Clone, Copy, Debug)]
pub(super) struct AppendTimes {
    pub now_ms: i64,
    /// When the batches arrived in the cluster. It is before `now_ms` only on a follower that is catching up.
    pub arrived_ms: i64,
}

impl Log {
    /// Appends batches at the end of the log, as its leader in `epoch`: either all of them or none.
    ///
    /// # Errors
    /// When a batch breaks a rule, or the file cannot be written.
    pub fn append_as_leader(
        &mut self,
        batches: Vec<ValidBatch>,
        epoch: LeaderEpoch,
        now_ms: i64,
        options: AppendOptions,
    ) -> Result<Appended, AppendError> {
        self.check_online()?;
        let checked = self.check_batches(batches, now_ms, options)?;
        let mut next = self.log_end.0;
        let mut placed = Vec::with_capacity(checked.len());
        for batch in checked {
            let batch = batch.assign_offsets(next, epoch.0);
            next = batch.head.last.saturating_add(1);
            placed.push(batch);
        }
        let log_append_time =
            (self.config.timestamp_type == TimestampType::LogAppendTime).then_some(now_ms);
        let times = AppendTimes { now_ms, arrived_ms: now_ms };
        self.append_assigned(&placed, times, Some(options.origin), log_append_time)
    }

    /// Runs `append` as on a full disk, if `error` is set. A retry of a stored batch then still gets its offset, and no
    /// batch can overtake a rejected one.
    pub fn rejecting<T>(
        &mut self,
        error: Option<DiskError>,
        append: impl FnOnce(&mut Self) -> T,
    ) -> T {
        self.rejection = error.map(Box::new);
        let outcome = append(self);
        self.rejection = None;
        outcome
    }

    pub(crate) fn check_online(&self) -> Result<(), AppendError> {
        match &self.failure {
            Some(failure) => Err(AppendError::Offline(failure.clone())),
            None => self.check_tail().map_err(AppendError::Damaged),
        }
    }

    /// Writes batches that already have their offsets. `origin` is `None` for batches replicated from a leader.
    pub(super) fn append_assigned(
        &mut self,
        batches: &[AssignedBatch],
        times: AppendTimes,
        origin: Option<Origin>,
        log_append_time: Option<i64>,
    ) -> Result<Appended, AppendError> {
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else {
            return Ok(self.nothing_appended());
        };
        let bytes: usize = batches.iter().map(|batch| batch.head.size).sum();
        let limit_bytes = self.config.segment_bytes as usize;
        if bytes > limit_bytes && origin.is_some() {
            return Err(AppendError::SetTooLarge { bytes, limit_bytes });
        }
        let staged = match self.stage_producers(batches, origin)? {
            SetVerdict::New(staged) => staged,
            SetVerdict::Duplicate(known) => return Ok(self.duplicate(known, log_append_time)),
        };
        let incoming = RollParams {
            bytes,
            last: last.head.last,
            largest_timestamp: batches
                .iter()
                .map(|batch| batch.head.largest_timestamp())
                .max()
                .unwrap_or(-1),
            arrived_ms: times.arrived_ms,
        };
        let was_closed = self.active.as_ref().is_none_or(|active| active.file.is_none());
        let written = self
            .rejection
            .as_deref()
            .map_or(Ok(()), |error| Err(AppendError::Full(error.clone())))
            .and_then(|()| self.prepare_segment(&incoming, first.head.base, times.now_ms))
            .and_then(|rolled| self.write(batches, bytes).map(|()| rolled));
        if let Err(AppendError::Full(_)) = &written {
            self.refused_sequences.record(&first.head);
        }
        let rolled = written?;
        batches.iter().for_each(|batch| self.refused_sequences.handle_append(&batch.head));
        let records = self.apply_append(batches, bytes, staged, times);
        if (was_closed || rolled) && self.disk.spare_handles() == 0 {
            self.sync_and_close_files().map_err(AppendError::Offline)?;
        }
        Ok(Appended {
            first: Offset(first.head.base),
            last: Offset(last.head.last),
            epoch: LeaderEpoch(last.head.epoch),
            log_append_time,
            log_start: self.log_start,
            end: self.log_end,
            duplicate: false,
            bytes,
            records,
            rolled,
        })
    }

    /// Whether the log has state for a producer. An unknown producer may start at any sequence number.
    pub fn knows_producer(&self, producer: ProducerId) -> bool {
        self.producers.get(producer.0).is_some()
    }

    fn stage_producers(
        &mut self,
        batches: &[AssignedBatch],
        origin: Option<Origin>,
    ) -> Result<SetVerdict, AppendError> {
        let mut staged = StagedUpdates::default();
        for batch in batches {
            let head = &batch.head;
            let marker = if head.is_control() { Marker::parse(&batch.to_vec()) } else { None };
            if origin == Some(Origin::Client)
                && let Some(missing) = self.refused_sequences.missing_before(head)
            {
                return Err(AppendError::OutOfOrderSequence {
                    producer: ProducerId(head.producer),
                    first_sequence: head.base_sequence,
                    last_sequence: missing.saturating_sub(1),
                });
            }
            let mut verdict = self.producers.stage(&mut staged, head, marker.as_ref(), origin);
            if let Err(AppendError::OutOfOrderSequence { .. }) = verdict {
                // The batch may be a retry of an older batch, which the producer snapshot did not include. Load the
                // producer's recent batches from the log, and check again.
                if self.load_producer_history(head.producer) {
                    verdict = self.producers.stage(&mut staged, head, marker.as_ref(), origin);
                }
            }
            if let Verdict::Duplicate(known) = verdict? {
                return Ok(SetVerdict::Duplicate(known));
            }
        }
        Ok(SetVerdict::New(staged))
    }

    pub(super) fn nothing_appended(&self) -> Appended {
        Appended {
            first: self.log_end.next(),
            last: Offset(self.log_end.0.saturating_sub(1)),
            epoch: self.latest_epoch().unwrap_or(LeaderEpoch::NONE),
            log_append_time: None,
            log_start: self.log_start,
            end: self.log_end,
            duplicate: false,
            bytes: 0,
            records: 0,
            rolled: false,
        }
    }

    fn duplicate(&self, known: BatchMetadata, log_append_time: Option<i64>) -> Appended {
        Appended {
            first: known.first,
            last: known.last,
            // The leader epoch is unknown if retention has already removed the original batch.
            epoch: self.epoch_of(known.last).unwrap_or(LeaderEpoch::NONE),
            log_append_time: log_append_time.map(|_| known.timestamp),
            duplicate: true,
            ..self.nothing_appended()
        }
    }

    /// Ensures that there is an active segment. Returns whether the log rolled.
    fn prepare_segment(
        &mut self,
        incoming: &RollParams,
        base: i64,
        now_ms: i64,
    ) -> Result<bool, AppendError> {
        let rolls = match &self.active {
            None => false,
            Some(active)
                if active.must_roll(incoming, &self.config)
                    || buggify::fires("log: a segment is full") =>
            {
                active.size > 0
            }
            Some(_) => return self.open_active().map(|()| false),
        };
        if rolls || self.active.is_none() {
            // Start the segment at the log end even if a follower's batch starts later, because recovery treats a gap
            // between segments as lost data.
            let end = self.log_end.0;
            let base = if relative(end, incoming.last).is_some() { end } else { base };
            self.begin_segment(base, now_ms)
                .map_err(|error| self.handle_write_error(error, None))?;
        } else if let Some(active) = &mut self.active {
            // Recreate an empty segment at the batch's base offset if the relative offset would overflow.
            if active.relative(incoming.last).is_none() {
                let old = active.base;
                self.active = None;
                self.remove_segment_files(old);
                self.begin_segment(base, now_ms)
                    .map_err(|error| self.handle_write_error(error, None))?;
            } else {
                self.open_active()?;
            }
        }
        Ok(rolls)
    }

    fn open_active(&mut self) -> Result<(), AppendError> {
        let Some(active) = &self.active else { return Err(self.fail_without_segment()) };
        if active.file.is_none() {
            let path = self.path(active.base, FileKind::Log);
            let opened = self.disk.open(&path, OpenMode::ReadWrite);
            let file = opened.map_err(|error| self.handle_write_error(error, None))?;
            if let Some(active) = &mut self.active {
                active.file = Some(file);
            }
        }
        Ok(())
    }

    /// Takes the log offline when an append finds no open segment. Ignoring that would acknowledge records that were
    /// never written.
    fn fail_without_segment(&mut self) -> AppendError {
        let cause = io::Error::other("the log has no open segment to write to");
        let error = DiskError::new("write", &self.dir, cause);
        AppendError::Offline(self.fail(error))
    }

    fn write(&mut self, batches: &[AssignedBatch], bytes: usize) -> Result<(), AppendError> {
        let open: Option<Arc<dyn DiskFile>> =
            self.active.as_ref().and_then(|active| active.file.clone());
        let (Some(active), Some(file)) = (&mut self.active, open) else {
            return Err(self.fail_without_segment());
        };
        let mut position = active.size;
        let before = position;
        let pieces = batches.iter().flat_map(AssignedBatch::pieces);
        let written = if bytes < COPIED_BYTES_MAX {
            let copied = active.tail.copy(pieces, bytes);
            file.write_at(&[&copied], position).map(|()| Some(copied))
        } else {
            let pieces: Vec<&[u8]> = pieces.collect();
            file.write_at(&pieces, position).map(|()| None)
        };
        let mut copied: Option<Bytes> =
            written.map_err(|error| self.handle_write_error(error, Some((&*file, before))))?;
        self.keep_for_journal(batches, copied.as_ref(), before, bytes);
        if let Some(active) = &mut self.active {
            for batch in batches {
                let own = copied.as_mut().map(|copied| copied.split_to(batch.head.size));
                active.tail.push(&batch.head, position, own);
                position = position.saturating_add(batch.head.size as u64);
            }
        }
        Ok(())
    }

    /// Keeps the appended bytes in memory if the next sync may write them to the journal.
    fn keep_for_journal(
        &mut self,
        batches: &[AssignedBatch],
        copied: Option<&Bytes>,
        position: u64,
        bytes: usize,
    ) {
        let Some(journal) = &self.journal else { return };
        let (Some(active), Some(last), true) =
            (&self.active, batches.last(), self.config.journaled)
        else {
            // This append bypasses the journal. Record that, so that the next sync fsyncs the log's own files even if
            // journaling is enabled by then.
            return self.sync.unsynced.discard();
        };
        let end = EndOffset::after(Offset(last.head.last));
        let (base, budget) = (active.base, journal.retained_bytes());
        let unsynced = &mut self.sync.unsynced;
        match copied {
            Some(copied) => {
                let pieces = std::iter::once(copied.clone());
                unsynced.push(base, position, end, pieces, bytes, budget);
            }
            None => {
                let pieces = batches.iter().flat_map(|batch| {
                    [Bytes::copy_from_slice(&batch.header), batch.records.clone()]
                });
                unsynced.push(base, position, end, pieces, bytes, budget);
            }
        }
    }

    /// Handles a failed write. If the disk is only full, the log stays online and unchanged.
    fn handle_write_error(
        &mut self,
        error: DiskError,
        file: Option<(&dyn DiskFile, u64)>,
    ) -> AppendError {
        if !error.is_retriable_full() {
            return AppendError::Offline(self.fail(error));
        }
        // A partial write lies beyond the log end, and the next write overwrites it. Truncate it anyway, so that a
        // crash leaves no torn batch.
        let cut = file.map_or(Ok(()), |(file, length)| file.set_length(length));
        // Make the next sync fsync the segment file itself, because the journal does not record this truncation.
        self.sync.unsynced.discard();
        match cut {
            Ok(()) => AppendError::Full(error),
            Err(error) => AppendError::Offline(self.fail(error)),
        }
    }

    /// Updates the in-memory state after a write. Returns the number of records.
    fn apply_append(
        &mut self,
        batches: &[AssignedBatch],
        bytes: usize,
        staged: StagedUpdates,
        AppendTimes { now_ms, arrived_ms }: AppendTimes,
    ) -> u64 {
        let heads = || batches.iter().map(|batch| &batch.head);
        let aborted = self.producers.commit(staged, arrived_ms);
        let mut begins_segment = false;
        if let Some(active) = &mut self.active {
            if active.size == 0 {
                (begins_segment, active.created_ms) = (true, arrived_ms);
            }
            heads().for_each(|head| active.index_batch(head, &self.config));
            active.aborted.extend(aborted);
            active.modified_ms = now_ms;
        }
        for head in heads() {
            self.epochs_dirty |= self.epochs.assign(head.epoch, head.base);
            self.log_end = self.log_end.max(EndOffset::after(Offset(head.last)));
        }
        self.arrivals.record(arrived_ms);
        if begins_segment {
            self.mark_arrivals(self.log_end.0);
        }
        let records = heads().map(|head| u64::try_from(head.count).unwrap_or(0)).sum();
        self.sync.record_write(records, bytes, now_ms);
        records
    }
}

impl AssignedBatch {
    fn pieces(&self) -> [&[u8]; 2] {
        [&self.header, &self.records]
    }

    /// Copies the whole batch into one buffer. It is meant for control batches, which are small.
    fn to_vec(&self) -> Vec<u8> {
        debug_assert_eq!(self.header.len(), HEAD_BYTES);
        self.pieces().concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::LogConfig;
    use crate::disk::{Disk, MemoryDisk};
    use crate::log::append_rules::ValidatedBatch;
    use crate::log::{LogIdentity, OpenKind};
    use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
    use headwater_types::{PartitionIndex, TopicId};
    use std::path::Path;

    fn batch() -> ValidBatch {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.push(NewRecord::default()).unwrap();
        batch.finish().unwrap()
    }

    fn log() -> Log {
        let disk = MemoryDisk::new();
        disk.create_folder(Path::new("/data")).unwrap();
        let identity = LogIdentity {
            topic: "t".into(),
            topic_id: TopicId::default(),
            partition: PartitionIndex(0),
        };
        let config = Arc::new(LogConfig::default());
        let dir = Path::new("/data/t-0");
        let mut log =
            Log::open(Arc::new(disk), dir, identity, config, 0, OpenKind::UNKNOWN).unwrap();
        log.append_as_leader(vec![batch()], LeaderEpoch(0), 0, AppendOptions::default()).unwrap();
        log
    }

    #[test]
    fn a_write_without_a_file_is_an_error() {
        let placed = [ValidatedBatch::new(batch()).unwrap().assign_offsets(1, 0)];
        let bytes = placed[0].head.size;
        let mut closed = log();
        closed.active.as_mut().unwrap().file = None;
        let mut gone = log();
        gone.active = None;
        for mut log in [closed, gone] {
            let refused = log.write(&placed, bytes).unwrap_err();
            assert!(matches!(refused, AppendError::Offline(_)), "{refused}");
            assert!(log.failure().is_some(), "nothing more is acknowledged");
        }
    }

    #[test]
    fn a_sync_stays_due_after_a_roll_whose_files_were_closed() {
        let mut log = log();
        log.sync_now().unwrap();
        log.roll(0).unwrap();
        for is_due in [true, false] {
            log.append_as_leader(vec![batch()], LeaderEpoch(0), 0, AppendOptions::default())
                .unwrap();
            log.sync_and_close_files().unwrap();
            assert_eq!(log.sync_due(0), is_due);
            log.sync_now().unwrap();
            assert_eq!(log.durable_end(), log.log_end);
        }
    }

    #[test]
    fn a_sync_that_misses_its_file_makes_nothing_durable() {
        let mut log = log();
        log.active.as_mut().unwrap().file = None;
        let plan = log.begin_sync().unwrap();
        log.complete_sync(plan, Ok(())).unwrap_err();
        assert_eq!(log.durable_end(), EndOffset(0));
        assert!(log.failure().is_some());
    }
}
