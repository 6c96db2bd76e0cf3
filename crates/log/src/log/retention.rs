//! Retention: removes segments by age, by size, and before the log start offset.
//!
//! Segments are removed one at a time, oldest first. A removal needs syncs, during which the log stays usable:
//! [`Log::begin_removal`] chooses the segment, [`Removal::sync`] syncs without the log's lock, and [`Log::end_removal`]
//! renames the files.

use super::Log;
use super::names::{FileKind, deleted_path};
use super::read::Walk;
use super::scan::{Scanner, Step, WINDOW_LOOKUP};
use super::types::{LogIdentity, RetentionOutcome};
use crate::disk::{Disk, DiskError, DiskTask, OpenMode};
use crate::error::{ChangeError, ReadError};
use crate::journal::Journal;
use crate::reserve::Reserve;
use headwater_types::{EndOffset, Offset};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// After this long without appends, a log releases its cache and its file handle.
const IDLE_MS: i64 = 60_000;

/// An unfinished removal of a log's first segment. Dropping this value leaves the segment in place.
#[derive(Debug)]
pub struct Removal {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    identity: Arc<LogIdentity>,
    journal: Option<Arc<Journal>>,
    base: i64,
    /// The segment's end offset (exclusive).
    end: EndOffset,
    /// The producer snapshot at `end`, unless it is known to be durable.
    snapshot: Option<PathBuf>,
    /// The log's count of segment removals when this removal began. If the count has changed, another removal happened
    /// meanwhile.
    removals: u64,
    /// Blocks compaction and truncation of the log until this removal is dropped.
    _in_flight: Arc<()>,
}

impl Removal {
    /// Runs the fsyncs required before the segment files are renamed. The caller need not hold the log's lock.
    ///
    /// # Errors
    /// Pass any error to [`Log::end_removal`].
    pub fn sync(&self) -> Result<(), DiskError> {
        // Only the snapshot keeps the segment's producer state. Without it, recovery could load an older snapshot, in
        // which a finished transaction is still open.
        match self.snapshot.as_ref().map(|path| self.disk.open(path, OpenMode::ReadWrite)) {
            Some(Ok(file)) => file.sync()?,
            Some(Err(error)) if !error.is_not_found() => return Err(error),
            _ => {}
        }
        // Make the following segments' directory entries durable first, so that the log always has a first segment.
        let parent = self.dir.parent().map(Path::to_owned);
        for dir in [Some(self.dir.clone()), parent].into_iter().flatten() {
            self.disk.run(&DiskTask::SyncFolder(dir))?;
        }
        match &self.journal {
            // Failing here on a full disk is safe, because nothing has been removed yet.
            Some(journal) => journal.remove_before(&self.identity, self.end.0),
            None => Ok(()),
        }
    }
}

/// Which log decides that records are too old.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expiry {
    Own,
    /// The leader decides, and moves this log's start offset.
    Leaders,
}

impl Log {
    /// Deletes the records before an offset (DeleteRecords). The next [`apply_retention`](Self::apply_retention)
    /// removes whole segments. Returns the log start offset, which is durable once it is checkpointed.
    ///
    /// # Errors
    /// When the offset is beyond the high watermark.
    pub fn delete_records(
        &mut self,
        before: Offset,
        high_watermark: EndOffset,
    ) -> Result<Offset, ChangeError> {
        self.check_tail().map_err(ChangeError::Damaged)?;
        let limit = high_watermark.min(self.log_end);
        if before.0 > limit.0 {
            return Err(ChangeError::OutOfRange { offset: before, limit });
        }
        if before > self.log_start {
            self.move_start(before);
        }
        Ok(self.log_start)
    }

    pub(super) fn move_start(&mut self, start: Offset) {
        if start > self.log_start {
            self.epoch_before_start = self.epochs.epoch_of(Offset(start.0 - 1));
        }
        self.log_start = start;
        self.epochs_dirty |= self.epochs.truncate_from_start(start);
    }

    /// Removes segments that exceed the retention time or size, or precede the log start. Also expires producers, and
    /// deletes the files of segments removed long enough ago. A damaged segment is removed like any other, and
    /// `headwater-damage` in the partition directory keeps a record of it. No segment is removed while the log's tail
    /// is damaged.
    ///
    /// # Errors
    /// When a file cannot be read, renamed or removed.
    pub fn apply_retention(
        &mut self,
        now_ms: i64,
        high_watermark: EndOffset,
    ) -> Result<RetentionOutcome, ChangeError> {
        self.store_arrivals(now_ms);
        self.tidy_up(now_ms, high_watermark)?;
        let start_before = self.log_start;
        let mut outcome = RetentionOutcome::default();
        while let Some(bytes) = self.delete_oldest_segment(now_ms, high_watermark)? {
            outcome.bytes_removed += bytes;
            outcome.segments_removed += 1;
        }
        outcome.log_start_moved = self.log_start > start_before;
        Ok(outcome)
    }

    /// All steps of [`apply_retention`](Self::apply_retention) except the removal of segments and
    /// [`store_arrivals`](Self::store_arrivals).
    ///
    /// # Errors
    /// When a file cannot be removed.
    pub fn tidy_up(&mut self, now_ms: i64, high_watermark: EndOffset) -> Result<(), ChangeError> {
        self.tidy_up_and_expire_by(now_ms, now_ms, high_watermark)
    }

    /// Like [`tidy_up`](Self::tidy_up), but producers expire by the earlier time `expiry_ms`.
    ///
    /// # Errors
    /// When a file cannot be removed.
    pub fn tidy_up_and_expire_by(
        &mut self,
        now_ms: i64,
        expiry_ms: i64,
        high_watermark: EndOffset,
    ) -> Result<(), ChangeError> {
        if let Some(failure) = &self.failure {
            return Err(ChangeError::Offline(failure.clone()));
        }
        self.producers.forget_committed(high_watermark);
        self.producers.expire(expiry_ms, self.config.producer_id_expiration_ms);
        self.unlink_removed(now_ms)?;
        self.release_if_idle(now_ms);
        Ok(())
    }

    /// The number of producer ids that the log has state for.
    pub fn producer_id_count(&self) -> usize {
        self.producers.count()
    }

    /// Expires the least recently active producers until `kept` are left, and returns how many it has expired. A
    /// producer stays if it has an open transaction, an uncommitted batch, or a last append in `recent_ms`.
    pub fn evict_producers(
        &mut self,
        kept: usize,
        high_watermark: EndOffset,
        recent_ms: &Range<i64>,
    ) -> usize {
        self.producers.evict(kept, high_watermark, recent_ms)
    }

    /// Removes the first segment if retention requires it: one step of [`apply_retention`](Self::apply_retention).
    /// Returns the segment's size, or `None` if no segment is due.
    ///
    /// # Errors
    /// When a file cannot be read or renamed.
    pub(crate) fn delete_oldest_segment(
        &mut self,
        now_ms: i64,
        high_watermark: EndOffset,
    ) -> Result<Option<u64>, ChangeError> {
        let Some(removal) = self.begin_removal(now_ms, high_watermark)? else { return Ok(None) };
        let synced = removal.sync();
        self.end_removal(&removal, synced, now_ms)
    }

    /// Begins to remove the first segment if retention requires it. Call [`Removal::sync`] next, and then
    /// [`end_removal`](Self::end_removal) with its result.
    ///
    /// # Errors
    /// When a file cannot be read or written.
    pub fn begin_removal(
        &mut self,
        now_ms: i64,
        high_watermark: EndOffset,
    ) -> Result<Option<Removal>, ChangeError> {
        self.begin_removal_by(Expiry::Own, now_ms, high_watermark)
    }

    /// Like [`begin_removal`](Self::begin_removal), for a replica that does not lead. Its age alone removes no segment,
    /// so that one wrong clock cannot empty a replica that is in sync. `retention.bytes` applies.
    ///
    /// # Errors
    /// When a file cannot be read or written.
    pub fn begin_follower_removal(
        &mut self,
        now_ms: i64,
        high_watermark: EndOffset,
    ) -> Result<Option<Removal>, ChangeError> {
        self.begin_removal_by(Expiry::Leaders, now_ms, high_watermark)
    }

    fn begin_removal_by(
        &mut self,
        expiry: Expiry,
        now_ms: i64,
        high_watermark: EndOffset,
    ) -> Result<Option<Removal>, ChangeError> {
        if let Some(failure) = &self.failure {
            return Err(ChangeError::Offline(failure.clone()));
        }
        // Suspend retention until a damaged tail is repaired. Nothing can be appended meanwhile, so retention would
        // only drain the log.
        if self.check_tail().is_err() {
            return Ok(None);
        }
        if self.is_removing() {
            return Ok(None);
        }
        let Some(base) = self.deletable_segment(expiry, now_ms, high_watermark)? else {
            return Ok(None);
        };
        self.end_swap().map_err(ChangeError::Offline)?;
        if self.active.as_ref().is_some_and(|active| active.base == base) {
            // Roll first, so that a new segment preserves the log end offset, even across a crash.
            self.roll(now_ms)?;
        }
        // If the segment is damaged, durably record that before removing it. An intact segment needs no sync here.
        self.record_removed_damage(base).map_err(|error| self.handle_removal_error(error))?;
        self.cover_from(self.segment_end(base).0)
            .map_err(|error| self.handle_removal_error(error))?;
        let end = self.segment_end(base);
        let under_way = Arc::new(());
        self.removing = Arc::downgrade(&under_way);
        Ok(Some(Removal {
            disk: Arc::clone(&self.disk),
            dir: self.dir.clone(),
            identity: Arc::clone(&self.identity),
            journal: self.journal.clone(),
            base,
            end,
            snapshot: (self.recovery_point() <= end).then(|| self.path(end.0, FileKind::Snapshot)),
            removals: self.removals.load(Ordering::SeqCst),
            _in_flight: under_way,
        }))
    }

    /// Whether a segment removal is in progress.
    pub(super) fn is_removing(&self) -> bool {
        self.removing.strong_count() > 0
    }

    /// Removes the segment that [`begin_removal`](Self::begin_removal) has chosen. Returns its size, or `None` if it
    /// was removed meanwhile or the log has moved to another directory.
    ///
    /// # Errors
    /// `synced` is an error, or a file cannot be renamed.
    pub fn end_removal(
        &mut self,
        removal: &Removal,
        synced: Result<(), DiskError>,
        now_ms: i64,
    ) -> Result<Option<u64>, ChangeError> {
        if removal.dir != self.dir {
            // The log has moved to another directory. Ignore "not found" from the sync, because the old directory may
            // already be deleted.
            return match synced {
                Err(error) if !error.is_not_found() => Err(ChangeError::Offline(error)),
                _ => Ok(None),
            };
        }
        synced.map_err(|error| self.handle_removal_error(error))?;
        // Complete or roll back any swap of a compacted segment before changing the segments.
        self.end_swap().map_err(ChangeError::Offline)?;
        let Removal { base, end, .. } = *removal;
        let is_first = self.sealed.first_key_value().is_some_and(|(first, _)| *first == base);
        if !is_first || self.segment_end(base) != end {
            return Ok(None);
        }
        if removal.removals == self.removals.load(Ordering::SeqCst) {
            // No other segment was removed meanwhile, so the directory sync in `Removal::sync` has made all earlier
            // removals durable.
            self.removal_unsynced = false;
        }
        let bytes = self.segment_size(base);
        self.move_start(self.log_start.max(end.next()));
        self.sealed.remove(&base);
        self.forget_damage(base);
        let delay_ms = i64::try_from(self.config.file_delete_delay_ms).unwrap_or(i64::MAX);
        let due_ms = now_ms.saturating_add(delay_ms);
        self.mark_deleted(base, due_ms).map_err(ChangeError::Offline)?;
        Ok(Some(bytes))
    }

    fn release_if_idle(&mut self, now_ms: i64) {
        let appended_ms = self.active.as_ref().map_or(now_ms, |active| active.modified_ms);
        if now_ms.saturating_sub(appended_ms) >= IDLE_MS {
            self.release_caches();
        }
    }

    /// The first segment, if retention requires its removal.
    fn deletable_segment(
        &self,
        expiry: Expiry,
        now_ms: i64,
        high_watermark: EndOffset,
    ) -> Result<Option<i64>, ChangeError> {
        let Some((base, size)) = self.segments().next() else { return Ok(None) };
        let end = self.segment_end(base);
        let is_active = self.active.as_ref().is_some_and(|active| active.base == base);
        if is_active && size == 0 || end > high_watermark {
            return Ok(None);
        }
        let config = &self.config;
        // On a full disk, no append would ever close an active segment whose records are all deleted.
        let may_go = !is_active || self.reserve().is_some_and(Reserve::is_low);
        let before_start = may_go && end.0 <= self.log_start.0;
        let too_much = config.cleanup_delete
            && config.retention_bytes.is_some_and(|limit| self.size_bytes() - size >= limit);
        let may_expire = expiry == Expiry::Own || end.0 <= self.log_start.0;
        let go = before_start
            || too_much
            || may_expire
                && self.is_expired(base, now_ms)?
                && !self.may_have_lost_unexpired(base, now_ms)?;
        Ok(go.then_some(base))
    }

    /// Whether a segment ends in damaged or missing records that may still be within the retention time. Removing it
    /// would move the log start offset past them, and the other replicas would delete their intact copies.
    fn may_have_lost_unexpired(&self, base: i64, now_ms: i64) -> Result<bool, ChangeError> {
        let Some(next) = self.next_segment(base) else { return Ok(false) };
        Ok(self.sync.has_other_replicas
            && self.intact_until(Offset(next - 1)).is_err()
            && !self.is_expired(next, now_ms)?)
    }

    fn is_expired(&self, base: i64, now_ms: i64) -> Result<bool, ChangeError> {
        let Some(limit_ms) = self.config.retention_ms.filter(|_| self.config.cleanup_delete) else {
            return Ok(false);
        };
        let newest = self.retained_from_ms(base, now_ms)?;
        let is_old = |newest| {
            u64::try_from(now_ms.saturating_sub(newest)).is_ok_and(|age_ms| age_ms > limit_ms)
        };
        // Earlier versions stored batches without a max timestamp, which the time index skips. If the
        // segment's arrival is past the retention limit, they have expired too. Otherwise scan the segment for them
        // once before removing it.
        let arrived_ms = self.segment_arrived_ms(base);
        Ok(is_old(newest) && (is_old(arrived_ms) || is_old(self.newest_unindexed(base)?)))
    }

    /// The time from which retention counts a segment's age.
    pub(super) fn retained_from_ms(&self, base: i64, now_ms: i64) -> Result<i64, ReadError> {
        match self.largest_timestamp(base)? {
            largest @ 0.. if self.config.retention_by_timestamp => Ok(largest),
            _ => self.arrived_or_newest_ms(base, now_ms),
        }
    }

    /// The largest timestamp among a segment's batches whose headers have no max timestamp, or -1.
    fn newest_unindexed(&self, base: i64) -> Result<i64, ReadError> {
        let active = self.active.as_ref().filter(|active| active.base == base);
        let found = match (active, self.sealed.get(&base)) {
            (Some(active), _) => &active.unindexed_found,
            (None, Some(closed)) => &closed.unindexed_found,
            (None, None) => return Ok(-1),
        };
        if let Some(known) = found.get() {
            return Ok(*known);
        }
        if let Some(active) = active.filter(|active| active.is_written_by_this_process) {
            return Ok(active.unindexed_timestamp);
        }
        let file = self.log_file(base)?;
        let mut scanner = Scanner::new(&*file, 0, self.segment_size(base), WINDOW_LOOKUP);
        let mut newest = -1;
        loop {
            match scanner.step()? {
                Step::Batch(batch) => {
                    newest = newest.max(batch.head.unindexed_timestamp().unwrap_or(-1));
                }
                Step::End => break,
                Step::Corrupt { .. } => {
                    // Fall back to `walk`, which can skip damage. It is slower, because it reads the records as well as
                    // the headers.
                    self.walk(base, scanner.position(), |batch, _| {
                        newest = newest.max(batch.head.unindexed_timestamp().unwrap_or(-1));
                        Ok(Walk::Continue)
                    })?;
                    break;
                }
            }
        }
        Ok(*found.get_or_init(|| newest))
    }

    /// Handles a failure to prepare a removal, when nothing was removed yet. If the disk is only full, the log stays
    /// online.
    fn handle_removal_error(&mut self, error: DiskError) -> ChangeError {
        match error.is_retriable_full() {
            true => ChangeError::Offline(error),
            false => ChangeError::Offline(self.fail(error)),
        }
    }

    /// Renames a segment's files to `.deleted`.
    ///
    /// Each removal is durable before the next begins, so that a crash cannot restore one segment while a later one
    /// stays removed.
    fn mark_deleted(&mut self, base: i64, due_ms: i64) -> Result<(), DiskError> {
        if self.removal_unsynced {
            let synced = self.disk.run(&DiskTask::SyncFolder(self.dir.clone()));
            synced.map_err(|error| self.fail(error))?;
        }
        self.removal_unsynced = true;
        self.removals.fetch_add(1, Ordering::SeqCst);
        self.sync.dirs.insert(self.dir.clone());
        self.rename_segment_deleted(base, due_ms).map_err(|error| self.fail(error))
    }

    fn rename_segment_deleted(&mut self, base: i64, due_ms: i64) -> Result<(), DiskError> {
        self.rename_deleted(base, [FileKind::Log].into_iter(), due_ms)?;
        // Make the segment's removal durable before removing its transaction index. If a crash restored the segment
        // without the index, aborted records would look committed. If file handles run out, skip the sync, because the
        // removal cannot be undone.
        if self.has_file(base, FileKind::TxnIndex).unwrap_or(true)
            && let Err(error) = self.disk.run(&DiskTask::SyncFolder(self.dir.clone()))
            && error.is_sync_failure()
        {
            return Err(error);
        }
        let indexes = FileKind::OF_SEGMENT.into_iter().filter(|kind| *kind != FileKind::Log);
        self.rename_deleted(base, indexes.chain([FileKind::Snapshot]), due_ms)
    }

    /// Adds the `.deleted` suffix to a segment's files of the given kinds, and schedules their removal for `due_ms`.
    pub(super) fn rename_deleted(
        &mut self,
        base: i64,
        kinds: impl Iterator<Item = FileKind>,
        due_ms: i64,
    ) -> Result<(), DiskError> {
        for kind in kinds {
            let path = self.path(base, kind);
            let deleted = deleted_path(&path);
            match self.disk.rename(&path, &deleted) {
                Ok(()) => self.removed.push((due_ms, deleted)),
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Renames a segment's files to `.deleted` immediately. The next retention run unlinks them.
    pub(super) fn remove_segment_files(&mut self, base: i64) {
        // The error can be ignored here: a failure takes the log offline, so the next write reports it.
        let _ = self.mark_deleted(base, i64::MIN);
    }

    /// Unlinks the files of removed segments whose deletion delay has passed.
    fn unlink_removed(&mut self, now_ms: i64) -> Result<(), ChangeError> {
        let (due, later): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.removed).into_iter().partition(|(due, _)| *due <= now_ms);
        self.removed = later;
        for (_, path) in due {
            // Unlinking may be slow, so leave it to the I/O threads unless their queue is full.
            if let Err(refused) = self.disk.submit(crate::disk::NO_TOKEN, DiskTask::Unlink(path)) {
                self.disk.run(&refused.0).map_err(ChangeError::Offline)?;
            }
        }
        Ok(())
    }
}
