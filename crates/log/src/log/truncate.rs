//! Truncates a log that has diverged from the leader's.
//!
//! A truncation is durable when the call returns. See [`truncations`](super::truncations) for the order of its steps
//! and disk syncs.

use super::Log;
use super::names::FileKind;
use super::read::Walk;
use super::scan::{Scanner, Step, WINDOW_LOOKUP};
use super::segment::{ActiveSegment, IndexEntryCounts, Segment};
use crate::disk::{DiskError, DiskFile, DiskTask, OpenMode, write_whole_durably};
use crate::error::{ChangeError, OpenError};
use crate::journal::LogEvent;
use headwater_types::{EndOffset, Offset};
use parking_lot::Mutex;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// The target of a truncation.
#[derive(Clone, Copy, Debug)]
pub(super) struct TruncationPoint {
    /// The segment that becomes the last one.
    pub segment: i64,
    /// The segment's size in bytes after the truncation.
    pub size: u64,
    pub end: EndOffset,
}

/// Detects whether a log was truncated since [`Log::watch_truncations`], without the log's lock.
///
/// A truncation shortens a file in place, and later appends reuse the space. So a file slice that is read without the
/// lock may hold different records than expected.
#[derive(Debug)]
pub struct TruncationWatch {
    count: Arc<AtomicU64>,
    before: u64,
}

impl TruncationWatch {
    /// Whether a truncation has started since this watch was created. If not, all bytes read so far are valid.
    pub fn was_truncated(&self) -> bool {
        self.count.load(Ordering::SeqCst) != self.before
    }
}

impl Log {
    /// Starts watching for truncations.
    pub fn watch_truncations(&self) -> TruncationWatch {
        let count = Arc::clone(&self.sync.truncations);
        TruncationWatch { before: count.load(Ordering::SeqCst), count }
    }

    /// Removes every record at or after `end`, including the whole batch that holds `end`, and drops the epochs that
    /// begin there. Durable on return.
    ///
    /// The checkpointed recovery point must be lowered before anything is appended again: see
    /// [`LogDir::write_checkpoints`](crate::LogDir::write_checkpoints).
    ///
    /// # Errors
    /// When a file cannot be read or changed.
    pub fn truncate_to(&mut self, end: EndOffset, now_ms: i64) -> Result<(), ChangeError> {
        Self::truncate_all([(self, end)], now_ms)
    }

    /// Finds the truncation point, or returns `None` if there is nothing to remove. If `end` is below the log start,
    /// truncates the whole log immediately and also returns `None`.
    pub(super) fn plan_truncation(
        &mut self,
        end: EndOffset,
        now_ms: i64,
    ) -> Result<Option<TruncationPoint>, ChangeError> {
        self.check_not_failed()?;
        if end >= self.log_end {
            // Drop any epoch that starts at the log end and so has no records. The leader may have a different epoch at
            // that offset, and the two logs would never converge (KAFKA-10706).
            self.epochs_dirty |= self.epochs.truncate_from_end(self.log_end);
            return Ok(None);
        }
        let holding = self.segments().map(|(base, _)| base).rfind(|base| *base <= end.0);
        let Some(segment) = holding.filter(|_| end.0 >= self.log_start.0) else {
            return self.truncate_fully_and_start_at(end.next(), now_ms).map(|()| None);
        };
        self.end_swap().map_err(ChangeError::Offline)?;
        self.invalidate_positions();
        // Compute a lower bound for the new log end, so that recovery after a crash does not expect more records than
        // remain. If no batch lies at or after `end`, the exact end is unknown, so use the segment's base offset.
        let (size, end) = match self.find_batch(segment, end.next()) {
            Ok(Some(batch)) => (batch.position, end.min(EndOffset(batch.head.base))),
            Ok(None) => (self.segment_size(segment), EndOffset(segment)),
            Err(error) => return Err(ChangeError::Offline(self.handle_change_error(error.into()))),
        };
        // Load the aborted transactions now, because a damaged index must be rebuilt while the segment is still whole.
        self.aborted_in(segment)?;
        Ok(Some(TruncationPoint { segment, size, end }))
    }

    /// Removes all records and restarts the log at `start`. Durable on return.
    ///
    /// # Errors
    /// A file cannot be changed. If the disk is only full, the log stays online with its old start offset, and may be
    /// empty.
    pub fn truncate_fully_and_start_at(
        &mut self,
        start: Offset,
        now_ms: i64,
    ) -> Result<(), ChangeError> {
        self.truncate_fully_with_snapshot(start, None, now_ms)
    }

    /// Like `truncate_fully_and_start_at`, and stores a producer snapshot at `start`.
    pub(super) fn truncate_fully_with_snapshot(
        &mut self,
        start: Offset,
        snapshot: Option<&[u8]>,
        now_ms: i64,
    ) -> Result<(), ChangeError> {
        self.check_not_failed()?;
        self.end_swap().map_err(ChangeError::Offline)?;
        self.restart_with(start, snapshot, now_ms).map_err(|error| match error {
            OpenError::Disk(error) if self.stays_online_after(&error) => {
                ChangeError::Offline(error)
            }
            error => ChangeError::Offline(self.handle_change_error(error)),
        })
    }

    fn check_not_failed(&self) -> Result<(), ChangeError> {
        if let Some(failure) = &self.failure {
            return Err(ChangeError::Offline(failure.clone()));
        }
        if self.is_removing() {
            let busy = std::io::Error::new(ErrorKind::ResourceBusy, "retention removes a segment");
            return Err(ChangeError::Offline(DiskError::new("cut", &self.dir, busy)));
        }
        self.check_intact().map_err(ChangeError::Damaged)
    }

    /// Whether the log stays online after [`Log::restart_at`] has failed with `error`.
    pub(super) fn stays_online_after(&self, error: &DiskError) -> bool {
        error.is_retriable_full() && self.failure.is_none()
    }

    /// Takes the log offline, because a partial change leaves files that do not match the state in memory.
    pub(super) fn handle_change_error(&mut self, error: OpenError) -> DiskError {
        let error = match error {
            OpenError::Disk(error) => error,
            other => DiskError::new("cut", &self.dir, std::io::Error::other(other)),
        };
        self.fail(error)
    }

    /// The first step of a truncation: removes the later segments. Returns the directory to sync.
    pub(super) fn drop_segments_after(&mut self, point: TruncationPoint) -> PathBuf {
        self.sync.durable_end = self.sync.durable_end.min(point.end);
        self.sync.recovery_point = self.sync.recovery_point.min(point.end);
        self.cleaned_to = self.cleaned_to.min(point.end.next());
        let bases: Vec<i64> = self.segments().map(|(base, _)| base).collect();
        for base in bases.into_iter().filter(|base| *base > point.segment).rev() {
            self.drop_segment(base);
        }
        self.dir.clone()
    }

    /// Truncates the segment's file, and returns the file so that the caller can fsync it.
    pub(super) fn truncate_file(
        &self,
        point: TruncationPoint,
    ) -> Result<Arc<dyn DiskFile>, OpenError> {
        let path = self.path(point.segment, FileKind::Log);
        self.disk.forget_shared(&path);
        let file = self.disk.open(&path, OpenMode::ReadWrite)?;
        file.set_length(point.size)?;
        Ok(file)
    }

    /// Makes a segment the active one, and rebuilds its indexes by scanning it. If it was already active, its valid
    /// index entries are reused to save time, because producers wait while followers truncate.
    fn reactivate(
        &mut self,
        base: i64,
        size: u64,
        end: EndOffset,
        now_ms: i64,
    ) -> Result<(), OpenError> {
        let old_aborted = self.aborted_in(base)?.into_owned();
        let (verified, old) = match self.sealed.remove(&base) {
            Some(closed) => (closed.verified, None),
            None => match self.active.take() {
                Some(mut old) => (std::mem::take(&mut old.verified), Some(old)),
                None => Default::default(),
            },
        };
        self.active =
            Some(ActiveSegment { size, ..ActiveSegment::new(base, now_ms, &self.tail_budget) });
        let front = match old {
            Some(old) => self.active_prefix(old, size, end, now_ms)?,
            None => None,
        };
        let mut active =
            front.unwrap_or_else(|| ActiveSegment::new(base, now_ms, &self.tail_budget));
        let config = Arc::clone(&self.config);
        let mut end = EndOffset(base);
        self.walk(base, active.size, |batch, _| {
            active.index_batch(&batch.head, &config);
            end = EndOffset::after(Offset(batch.head.last));
            Ok(Walk::Continue)
        })?;
        active.verified = verified.truncated(size);
        active.aborted = old_aborted.into_iter().filter(|entry| entry.last.0 < end.0).collect();
        self.active = Some(active);
        self.log_end = end;
        self.end_at_open = self.end_at_open.min(self.log_end);
        Ok(())
    }

    /// The active segment's state up to its last index entry before the truncation point. `None` if that entry does not
    /// point to an intact batch.
    fn active_prefix(
        &self,
        old: ActiveSegment,
        size: u64,
        end: EndOffset,
        now_ms: i64,
    ) -> Result<Option<ActiveSegment>, OpenError> {
        let mut front = ActiveSegment::new(old.base, now_ms, &self.tail_budget);
        let ActiveSegment { mut offsets, mut times, written, first_timestamp, modified_ms, .. } =
            old;
        let offset_of = |relative: u32| front.base.saturating_add(i64::from(relative));
        offsets.retain_prefix(|entry| {
            offset_of(entry.relative) < end.0 && u64::from(entry.position) < size
        });
        let Some(last) = offsets.last() else { return Ok(None) };
        times.retain_prefix(|entry| entry.relative <= last.relative);
        let file = self.log_file(front.base)?;
        let mut scanner = Scanner::new(&*file, last.position.into(), size, WINDOW_LOOKUP);
        let Step::Batch(batch) = scanner.step()? else { return Ok(None) };
        let before =
            offsets.before_last().map_or(front.base - 1, |entry| offset_of(entry.relative));
        let fits = before < batch.head.base && batch.head.base <= offset_of(last.relative);
        if !fits || !scanner.has_valid_checksum(&batch)? {
            return Ok(None);
        }
        front.largest = times.last().map(|entry| (entry.timestamp, offset_of(entry.relative)));
        front.size = last.position.into();
        front.written = IndexEntryCounts {
            offsets: written.offsets.min(offsets.len()),
            times: written.times.min(times.len()),
            aborted: 0,
        };
        (front.offsets, front.times) = (offsets, times);
        (front.first_timestamp, front.modified_ms) = (first_timestamp, modified_ms);
        Ok(Some(front))
    }

    /// Updates the indexes, epochs and producer state for the new log end. The next sync makes that durable.
    pub(super) fn finish_truncation(
        &mut self,
        point: TruncationPoint,
        now_ms: i64,
    ) -> Result<(), OpenError> {
        self.log_end = EndOffset(point.segment);
        self.reactivate(point.segment, point.size, point.end, now_ms)?;
        if self.log_end.0 < self.log_start.0 {
            // Removing the whole batch at the truncation point left the log end below the log start offset, so restart
            // the log empty at its start offset.
            return self.restart_at(self.log_start, now_ms);
        }
        let file = self.disk.open(&self.path(point.segment, FileKind::Log), OpenMode::ReadWrite)?;
        if let Some(active) = &mut self.active {
            active.file = Some(file);
        }
        self.epochs_dirty |= self.epochs.truncate_from_end(self.log_end);
        let snapshots = self.snapshots()?;
        for at in snapshots.iter().filter(|at| **at > self.log_end.0) {
            self.disk.run(&DiskTask::Unlink(self.path(*at, FileKind::Snapshot)))?;
        }
        self.load_producers(self.log_end.0, self.log_end.0, &snapshots)?;
        self.arrivals.truncate(self.log_end.0);
        self.date_reloaded_state(now_ms);
        self.sync.dirs.insert(self.dir.clone());
        self.sync.durable_end = self.sync.durable_end.min(self.log_end);
        Ok(())
    }

    fn snapshots(&self) -> Result<Vec<i64>, OpenError> {
        let entries = self.disk.list(&self.dir)?;
        Ok(entries
            .iter()
            .filter_map(|entry| match super::names::Name::parse(&entry.name) {
                super::names::Name::Live { base, kind: FileKind::Snapshot } => Some(base),
                _ => None,
            })
            .collect())
    }

    /// Removes all segments and starts an empty one at `start`. Only the first step (journaling the truncation) and the
    /// last (creating the new segment) need free disk space.
    pub(super) fn restart_at(&mut self, start: Offset, now_ms: i64) -> Result<(), OpenError> {
        self.restart_with(start, None, now_ms)
    }

    fn restart_with(
        &mut self,
        start: Offset,
        snapshot: Option<&[u8]>,
        now_ms: i64,
    ) -> Result<(), OpenError> {
        self.invalidate_positions();
        let bases: Vec<i64> = self.segments().map(|(base, _)| base).collect();
        let had_files = !bases.is_empty();
        if let Some(journal) = &self.journal {
            // Journal the removal of all segments (base -1). Record a durable end of 0 rather than `start`, because the
            // new segment does not exist yet.
            let all = LogEvent::Truncated { base: -1, position: 0, end: EndOffset(0) };
            journal.truncate(&[(&self.identity, all)])?;
        }
        for base in bases.into_iter().rev() {
            self.drop_segment(base);
        }
        if let Some(failure) = &self.failure {
            return Err(OpenError::Disk(failure.clone()));
        }
        self.reset_to_empty(self.log_start);
        self.producers = Default::default();
        self.arrivals.clear();
        let epochs = std::mem::take(&mut self.epochs);
        self.epochs_dirty |= !epochs.entries().is_empty();
        if had_files {
            // Make the removals durable first, or a crash could leave an old segment and the new one with a gap between
            // them.
            self.finish_removal().map_err(|error| self.handle_change_error(error))?;
        }
        // Create an empty segment, because the next startup learns an empty log's start offset from the segment's file
        // name.
        if had_files || start > Offset(0) {
            // Make the snapshot durable first, so that a crash cannot leave the segment without its snapshot.
            if let Some(snapshot) = snapshot {
                self.create_dir()?;
                write_whole_durably(
                    &*self.disk,
                    &self.path(start.0, FileKind::Snapshot),
                    snapshot,
                )?;
            }
            self.begin_segment(start.0, now_ms)?;
            self.reset_to_empty(start);
            self.sync_now()?;
        } else {
            self.reset_to_empty(start);
        }
        Ok(())
    }

    fn reset_to_empty(&mut self, start: Offset) {
        self.log_start = start;
        self.epoch_before_start = None;
        self.log_end = start.as_end();
        self.end_at_open = self.end_at_open.min(self.log_end);
        self.sync.durable_end = self.log_end;
        self.sync.recovery_point = self.log_end;
        self.cleaned_to = self.cleaned_to.min(start);
    }

    /// Makes the removal of all segments durable, and removes their snapshots.
    fn finish_removal(&mut self) -> Result<(), OpenError> {
        self.remove_coverage()?;
        self.disk.run(&DiskTask::SyncFolder(self.dir.clone()))?;
        for at in self.snapshots()? {
            self.disk.run(&DiskTask::Unlink(self.path(at, FileKind::Snapshot)))?;
        }
        Ok(())
    }

    pub(super) fn drop_segment(&mut self, base: i64) {
        self.sealed.remove(&base);
        if self.active.as_ref().is_some_and(|active| active.base == base) {
            self.active = None;
        }
        self.remove_segment_files(base);
    }

    /// Closes the active segment without starting a new one.
    pub(super) fn seal_active(&mut self) {
        let Some(old) = self.active.take() else { return };
        let largest = old.newest_timestamp();
        if let Some(file) = old.file {
            if self.config.preallocate {
                // Release the unused preallocated space. A failure only wastes space.
                let _ = file.set_length(old.size);
            }
            self.sync.files.push(file);
        }
        let segment = Segment {
            size: old.size,
            modified_ms: old.modified_ms,
            largest_timestamp: Mutex::new(Some(largest)),
            unindexed_found: match old.is_written_by_this_process {
                true => OnceLock::from(old.unindexed_timestamp),
                false => old.unindexed_found,
            },
            aborted: Default::default(),
            verified: old.verified.closed(),
        };
        self.sealed.insert(old.base, segment);
    }

    /// Drops the cached read positions before a truncation, and prevents the fsync in flight from advancing the durable
    /// end.
    fn invalidate_positions(&mut self) {
        self.cursors.clear();
        self.sync.indexed_end = None;
        // Increment the truncation counter before journaling the truncation. A group commit in flight checks the
        // counter under the journal's writer lock, and skips this log's stale data if it has changed.
        self.sync.truncations.fetch_add(1, Ordering::SeqCst);
        // Requeue the files of the sync in flight, because that sync may now skip this log. They still need syncing if
        // a full disk makes the truncation fail.
        self.sync.requeue_in_flight();
        self.sync.unsynced.discard();
        if let Some(active) = &mut self.active {
            active.tail.clear();
        }
    }
}
