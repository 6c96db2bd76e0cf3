//! Closing a segment, beginning the next one, and closing the log.

use super::Log;
use super::index_files::IndexEnd;
use super::names::{EPOCHS, FileKind, METADATA};
use super::segment::ActiveSegment;
use super::types::{Checkpointed, SyncPlan};
use crate::checkpoint;
use crate::disk::{DiskError, DiskFile, DiskTask, OpenMode, write_whole_unsynced};
use crate::error::ChangeError;
use headwater_types::TopicId;
use std::sync::Arc;

/// The content of `partition.metadata`.
pub(crate) fn metadata_text(topic_id: TopicId) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}

impl Log {
    /// Closes the active segment and begins a new one. Does nothing if the active segment is empty.
    ///
    /// # Errors
    /// When a file cannot be written. The log is then as before, unless a sync has failed.
    pub fn roll(&mut self, now_ms: i64) -> Result<(), ChangeError> {
        if let Some(failure) = &self.failure {
            return Err(ChangeError::Offline(failure.clone()));
        }
        self.check_tail().map_err(ChangeError::Damaged)?;
        if self.active.as_ref().is_some_and(|active| active.size > 0) {
            self.begin_segment(self.log_end.0, now_ms).map_err(ChangeError::Offline)?;
        }
        Ok(())
    }

    /// Starts a new active segment. On failure the old one stays active.
    pub(super) fn begin_segment(&mut self, base: i64, now_ms: i64) -> Result<(), DiskError> {
        self.adopt_unsynced_changes()?;
        if self.active.is_some() {
            self.write_indexes(IndexEnd::Closed)?;
            self.write_snapshot(base)?;
            self.write_epochs()?;
            self.cover_only_segment()?;
            self.sync_first_segment_entry()?;
            self.note_synced();
        } else {
            self.create_dir()?;
        }
        let file = self.disk.open(&self.path(base, FileKind::Log), OpenMode::Truncate)?;
        let bytes = u64::from(self.config.segment_bytes);
        if self.config.preallocate && self.reserve().is_none_or(|reserve| reserve.can_spare(bytes))
        {
            // Ignore a failed preallocation, because later writes report a full disk. The roll must complete now that
            // the new file exists. Otherwise the old segment would grow past the new one's base offset.
            let _ = file.reserve(bytes);
        }
        let new = ActiveSegment {
            file: Some(file),
            is_written_by_this_process: true,
            ..ActiveSegment::new(base, now_ms, &self.tail_budget)
        };
        if self.active.is_some() {
            self.mark_closed_segment();
        }
        self.seal_active();
        self.active = Some(new);
        self.sync.dirs.insert(self.dir.clone());
        // If this is the log's only segment, record it in the coverage file, so that its loss can be detected. A
        // failure is harmless, because the next roll retries before it creates a second segment.
        let _ = self.cover_only_segment();
        Ok(())
    }

    /// Makes the first segment's directory entry durable before the second is created. Entries reach the disk in any
    /// order, and a lost first segment would look like a deleted one.
    fn sync_first_segment_entry(&mut self) -> Result<(), DiskError> {
        let first = self.segments().map(|(base, _)| base).next();
        if first.is_some_and(|first| self.sync.durable_end.0 <= first) {
            let synced = self.disk.run(&DiskTask::SyncFolder(self.dir.clone()));
            self.fail_if_unsynced(synced)?;
        }
        Ok(())
    }

    /// Creates the partition directory, and writes the topic id before any record.
    pub(super) fn create_dir(&mut self) -> Result<(), DiskError> {
        self.disk.create_folder(&self.dir)?;
        self.write_metadata()?;
        if let Some(parent) = self.dir.parent() {
            self.sync.dirs.insert(parent.to_owned());
        }
        self.write_epochs()
    }

    fn write_metadata(&mut self) -> Result<(), DiskError> {
        let text = metadata_text(self.identity.topic_id);
        let path = self.dir.join(METADATA);
        let file = write_whole_unsynced(&*self.disk, &path, text.as_bytes())?;
        self.queue_for_sync(file);
        Ok(())
    }

    /// Takes the log offline if a sync has failed.
    pub(super) fn fail_if_unsynced(
        &mut self,
        result: Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        result.map_err(|error| if error.is_sync_failure() { self.fail(error) } else { error })
    }

    /// Writes a snapshot of the current producer state, named after the log's next offset.
    pub(super) fn write_snapshot(&mut self, offset: i64) -> Result<(), DiskError> {
        let path = self.path(offset, FileKind::Snapshot);
        let file = write_whole_unsynced(&*self.disk, &path, &self.producers.to_snapshot())?;
        self.queue_for_sync(file);
        Ok(())
    }

    /// Writes the leader epoch checkpoint if it has changed.
    pub(super) fn write_epochs(&mut self) -> Result<(), DiskError> {
        if self.epochs_dirty {
            let text = checkpoint::epochs_to_text(self.epochs.entries());
            let path = self.dir.join(EPOCHS);
            let file = write_whole_unsynced(&*self.disk, &path, text.as_bytes())?;
            self.queue_for_sync(file);
            self.epochs_dirty = false;
        }
        Ok(())
    }

    pub(super) fn queue_for_sync(&mut self, file: Arc<dyn DiskFile>) {
        self.sync.files.push(file);
        self.sync.dirs.insert(self.dir.clone());
    }

    /// Syncs everything, and writes the indexes, the producer snapshot and the epochs for a clean startup. Returns the
    /// offsets to checkpoint. The log may still be used, but then its next startup is not clean. For a quarantined log
    /// this covers the intact part, and the next startup detects the damage again.
    ///
    /// # Errors
    /// A file cannot be written or synced. The shutdown is then unclean.
    pub fn close_clean(&mut self) -> Result<Checkpointed, DiskError> {
        let plan = self.begin_close()?;
        let result = plan.as_ref().map_or(Ok(()), |plan| plan.run(&*self.disk));
        self.end_close(plan, result)
    }

    /// Writes the indexes ahead of [`begin_close`](Self::begin_close), so that many logs can sync them together. The
    /// caller must run the plan and pass it to [`end_close`](Self::end_close) before using the log again.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn prepare_close(&mut self) -> Result<Option<SyncPlan>, DiskError> {
        if self.failure.is_some() || self.quarantine.found_at_open || !self.needs_indexes_first()? {
            return Ok(None);
        }
        self.write_index_files(IndexEnd::Closed)?;
        // Queue a directory sync, so that `begin_last_sync` returns a plan even if the indexes are already durable.
        // `closing` blocks further syncs until the caller completes that plan.
        self.sync.dirs.insert(self.dir.clone());
        let plan = self.begin_last_sync();
        self.sync.indexed_end = Some(self.log_end);
        self.sync.closing = true;
        Ok(plan)
    }

    /// The first half of [`close_clean`](Self::close_clean): writes the files, and returns the plan that makes them
    /// durable. This lets many logs share a sync, see [`LogDir::closing_task`](crate::LogDir::closing_task).
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn begin_close(&mut self) -> Result<Option<SyncPlan>, DiskError> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        self.end_swap()?;
        // If damage stopped the log from opening fully, leave its files unchanged.
        if self.active.is_none() || self.quarantine.found_at_open {
            return Ok(None);
        }
        self.write_indexes(IndexEnd::Closed)?;
        self.write_snapshot(self.log_end.0)?;
        // Rewrite the leader epoch checkpoint after a recovery, because the killed process may have written it without
        // syncing it.
        self.epochs_dirty |= self.recovered.is_some();
        self.write_epochs()?;
        self.close_arrivals();
        let plan = self.begin_last_sync();
        self.sync.closing = true;
        Ok(plan)
    }

    /// Completes `begin_close` with the result of its sync, and returns the offsets to checkpoint.
    ///
    /// # Errors
    /// When the sync failed.
    pub fn end_close(
        &mut self,
        plan: Option<SyncPlan>,
        result: Result<(), DiskError>,
    ) -> Result<Checkpointed, DiskError> {
        self.sync.closing = false;
        if let Some(plan) = plan {
            self.complete_sync(plan, result)?;
        }
        Ok(Checkpointed {
            recovery_point: self.log_end,
            known_end: self.log_end,
            log_start: self.log_start,
            cleaned_to: self.cleaned_to,
        })
    }
}
