//! Syncs a log's appended data.
//!
//! Only one sync is in flight at a time, and data written meanwhile goes with the next one. A sync covers the active
//! segment, the files written when a segment was closed, and directories with new entries. A failed sync is final,
//! because the kernel may have dropped the data and would report success on a retry.
//!
//! If the log directory has a journal, small appends are kept in memory until their sync, so that they can be
//! journaled. Every [`CHECKPOINT_BYTES`], the log's own files are synced together with its indexes and a producer
//! snapshot. Recovery starts from there.

use super::Log;
use super::index_files::IndexEnd;
use super::names::FileKind;
use super::types::SyncPlan;
use crate::disk::{DiskError, DiskFile, DiskTask, NO_TOKEN, OpenMode};
use crate::journal::{JournalPlan, UnsyncedAppends};
use headwater_types::{EndOffset, buggify};
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The files and directories that a sync must cover.
type SyncTargets = (Vec<Arc<dyn DiskFile>>, Vec<PathBuf>);

/// After this many appended bytes, the log's own files are synced and the recovery point advances. Recovery reads about
/// this much.
const CHECKPOINT_BYTES: u64 = 32 << 20;
/// Limits how often the indexes and a producer snapshot are written for recovery: the snapshot may be at most
/// 1/`SNAPSHOT_SIZE_DIVISOR` of the bytes appended since the previous one.
const SNAPSHOT_SIZE_DIVISOR: u64 = 16;
/// The number of periodic producer snapshots to keep. Snapshots at segment base offsets are always kept.
const SNAPSHOTS_KEPT: usize = 2;

/// Tracks which of a log's data is durable.
#[derive(Debug, Default)]
pub(crate) struct SyncState {
    pub durable_end: EndOffset,
    /// Records before this offset are durable in the log's own files, and do not depend on the journal. Never above
    /// `durable_end`.
    pub recovery_point: EndOffset,
    /// Files that need a sync, besides the active segment.
    pub files: Vec<Arc<dyn DiskFile>>,
    pub dirs: BTreeSet<PathBuf>,
    /// Whether the next fsync is the first after crash recovery, and so must cover changes that the killed process left
    /// unsynced. See [`Log::adopt_unsynced_changes`].
    pub follows_recovery: bool,
    /// The offset up to which [`Log::prepare_close`] has synced the indexes.
    pub indexed_end: Option<EndOffset>,
    /// The log end at which [`Log::sync_and_close_files`] last synced the active segment.
    closed_end: Option<EndOffset>,
    /// Whether [`Log::sync_and_close_files`] has emptied `files` since the last sync began. A sync is then still due.
    has_closed_files: bool,
    /// Counts truncations.
    pub truncations: Arc<AtomicU64>,
    /// The appends that are kept in memory until they are written to the journal.
    pub unsynced: UnsyncedAppends,
    /// See [`Log::set_has_other_replicas`].
    pub has_other_replicas: bool,
    /// The bytes appended since `write_checkpoint` last wrote the indexes and a producer snapshot.
    bytes_since_checkpoint: u64,
    /// The offsets of the producer snapshots that `write_checkpoint` has written, oldest first.
    snapshots: VecDeque<i64>,
    /// The end offset that the sync in flight covers.
    pub in_flight: Option<EndOffset>,
    /// The entries that the sync in flight took from `files` and `dirs`.
    in_flight_targets: Option<SyncTargets>,
    /// Whether the final sync of a clean shutdown has begun. That sync covers all data. A group commit already in
    /// flight may still finish, but no new sync may begin: it would find nothing to write, and the journal would mark
    /// data as durable before the final sync has written it.
    pub closing: bool,
    /// The number of records written since the last sync began. `since_ms` is when the first of them was written.
    pub records: u64,
    pub since_ms: Option<i64>,
}

impl SyncState {
    /// Whether any data is neither durable nor covered by the sync in flight.
    pub fn is_dirty(&self, log_end: EndOffset) -> bool {
        let covered = self.in_flight.unwrap_or(self.durable_end).max(self.durable_end);
        covered < log_end || !self.files.is_empty() || !self.dirs.is_empty()
    }

    pub fn record_write(&mut self, records: u64, bytes: usize, now_ms: i64) {
        self.bytes_since_checkpoint += bytes as u64;
        self.records += records;
        self.since_ms.get_or_insert(now_ms);
    }

    /// Lets the next sync also cover the files and directories of the sync in flight.
    pub fn requeue_in_flight(&mut self) {
        let (files, dirs) = self.in_flight_targets.take().unwrap_or_default();
        self.files.extend(files);
        self.dirs.extend(dirs);
    }

    fn mark_sync_started(&mut self) {
        self.has_closed_files = false;
        self.records = 0;
        self.since_ms = None;
    }
}

impl Log {
    /// The end offset of the data on stable storage.
    pub fn durable_end(&self) -> EndOffset {
        self.sync.durable_end
    }

    /// The offset to checkpoint: everything before it is durable in the log's own files.
    pub fn recovery_point(&self) -> EndOffset {
        self.sync.recovery_point
    }

    /// Sets whether other brokers hold replicas of this log. If they do, a sync completes only once the journal has
    /// durably recorded its end offset.
    ///
    /// Without that record, recovery would mistake damage in the last synced batch for a torn tail and truncate it. The
    /// replica would look complete, and if it were elected, the others would truncate their good copies too.
    /// `docs/contributing/journal.md` names an exception under "Limits".
    pub fn set_has_other_replicas(&mut self, has_other_replicas: bool) {
        self.sync.has_other_replicas = has_other_replicas;
    }

    /// Lets the next sync use the log's own files, so that a backlog is not written twice.
    pub fn bypass_journal(&mut self) {
        self.sync.unsynced.discard();
    }

    /// Whether any written data is neither durable nor being synced.
    pub fn is_dirty(&self) -> bool {
        self.failure.is_none() && !self.sync.closing && self.sync.is_dirty(self.log_end)
    }

    /// Whether a sync is due even if no request waits for it. A sync is due when `flush.messages` or `flush.ms`
    /// requires it. It is also due after a segment was closed, to advance the recovery point and free file handles.
    pub fn sync_due(&self, now_ms: i64) -> bool {
        let waited_ms = self.sync.since_ms.map(|since| now_ms.saturating_sub(since));
        let old = |waited_ms: i64| {
            u64::try_from(waited_ms).is_ok_and(|waited_ms| waited_ms >= self.config.flush_ms)
        };
        self.is_dirty()
            && (self.sync.records >= self.config.flush_messages
                || waited_ms.is_some_and(old)
                || self.sync.has_closed_files
                || !self.sync.files.is_empty())
    }

    /// Begins a sync; `None` if there is nothing to sync or a sync is in flight. Submit [`SyncPlan::task`], and return
    /// the plan to [`complete_sync`](Self::complete_sync) with the result.
    pub fn begin_sync(&mut self) -> Option<SyncPlan> {
        if self.sync.in_flight.is_some() || !self.is_dirty() {
            return None;
        }
        if self.checkpoint_is_due() {
            self.write_checkpoint();
        }
        // Write the leader epoch checkpoint first, because recovery relies on it for the epochs before the recovery
        // point.
        let epochs_written = self.write_epochs().is_ok();
        let is_adopted = self.adopt_unsynced_changes().is_ok();
        // Bypass the journal and fsync the log's own files if journaling is off. Also do so if a segment removal is not
        // durable yet. Otherwise the next removal would have to wait for a directory fsync.
        if self.removal_unsynced || !self.config.journaled {
            self.sync.unsynced.discard();
        }
        let broken = self.unsynced_without_file();
        let mut files = std::mem::take(&mut self.sync.files);
        let dirs: Vec<_> = std::mem::take(&mut self.sync.dirs).into_iter().collect();
        self.sync.in_flight_targets = Some((files.clone(), dirs.clone()));
        files.extend(self.active.as_ref().and_then(|active| active.file.clone()));
        self.sync.mark_sync_started();
        self.sync.in_flight = Some(self.log_end);
        let truncations = self.sync.truncations.load(Ordering::SeqCst);
        let journal_plan = self.journal_plan();
        let in_journal = journal_plan.as_ref().is_some_and(|of| of.extents.is_some());
        let moves_recovery_point = is_adopted && epochs_written && !in_journal;
        Some(SyncPlan {
            end: self.log_end,
            truncations,
            files,
            dirs,
            journal_plan,
            moves_recovery_point,
            error: broken,
        })
    }

    /// Adds the active segment and the directory to the first fsync after a recovery. A killed process may have
    /// truncated that segment or removed a snapshot without an fsync.
    pub(super) fn adopt_unsynced_changes(&mut self) -> Result<(), DiskError> {
        if let Some(active) = self.active.as_ref().filter(|_| self.sync.follows_recovery) {
            if active.file.is_none() {
                let path = self.path(active.base, FileKind::Log);
                let file = self.disk.open(&path, OpenMode::ReadWrite)?;
                match self.disk.spare_handles() {
                    0 => file.sync().map_err(|error| self.fail(error))?,
                    _ => self.sync.files.push(file),
                }
            }
            self.sync.dirs.insert(self.dir.clone());
        }
        self.sync.follows_recovery = false;
        Ok(())
    }

    /// Closes the log's file handles now instead of after the next sync. Each file is fsynced first, because a
    /// write-back error might not be reported after reopening. Syncing the directories and advancing the durable end
    /// are left to the next sync.
    #[cold]
    pub(super) fn sync_and_close_files(&mut self) -> Result<(), DiskError> {
        // Write the leader epoch checkpoint now, so that the next sync needs no file handle for it. If this fails, that
        // sync tries again.
        let _ = self.write_epochs();
        self.sync.has_closed_files |= !self.sync.files.is_empty();
        let segment = self.active.as_mut().and_then(|active| active.file.take());
        let closed_end = if segment.is_some() { Some(self.log_end) } else { self.sync.closed_end };
        for file in std::mem::take(&mut self.sync.files).into_iter().chain(segment) {
            file.sync().map_err(|error| self.fail(error))?;
        }
        self.sync.closed_end = closed_end;
        Ok(())
    }

    /// Whether the recovery point has reached the log end, or may reach it when the fsync in flight completes.
    pub(super) fn recovery_point_reaches_end(&self) -> bool {
        self.sync.recovery_point >= self.log_end || self.sync.in_flight == Some(self.log_end)
    }

    /// Returns an error if the active segment has unsynced records but its file was closed.
    fn unsynced_without_file(&self) -> Option<DiskError> {
        let active = self.active.as_ref()?;
        let is_lost =
            active.file.is_none() && active.size > 0 && self.sync.closed_end != Some(self.log_end);
        (is_lost && self.sync.durable_end < self.log_end).then(|| {
            let cause = io::Error::other("it was closed before its records were synced");
            DiskError::new("sync", &self.path(active.base, FileKind::Log), cause)
        })
    }

    fn journal_plan(&mut self) -> Option<Arc<JournalPlan>> {
        // Skip the journal for a log without segments, because a recorded durable end implies that records exist.
        self.segments().next()?;
        let journal = Arc::clone(self.journal.as_ref()?);
        let (extents, retained) = self.sync.unsynced.take().unzip();
        Some(Arc::new(JournalPlan {
            journal,
            identity: Arc::clone(&self.identity),
            dir: self.dir.clone(),
            truncations: Arc::clone(&self.sync.truncations),
            extents,
            must_journal_end: self.sync.has_other_replicas && self.config.journaled,
            _reservation: retained.flatten(),
        }))
    }

    fn checkpoint_is_due(&self) -> bool {
        let snapshot_bytes = self.producers.snapshot_bytes() as u64;
        let due = CHECKPOINT_BYTES.max(snapshot_bytes.saturating_mul(SNAPSHOT_SIZE_DIVISOR));
        self.journal.is_some()
            && (self.sync.bytes_since_checkpoint >= due
                || buggify::fires("log: a checkpoint is due"))
    }

    /// Writes the indexes, producer snapshot and leader epochs that let recovery start at the log end. The next disk
    /// sync makes them durable. A failure is ignored, because recovery can start earlier and rebuild these files.
    fn write_checkpoint(&mut self) {
        self.sync.bytes_since_checkpoint = 0;
        self.sync.unsynced.discard();
        let end = self.log_end.0;
        let written = self
            .write_indexes(IndexEnd::Open)
            .and_then(|()| self.write_snapshot(end))
            .and_then(|()| self.write_epochs());
        if written.is_err() {
            return;
        }
        self.sync.snapshots.push_back(end);
        if self.sync.snapshots.len() > SNAPSHOTS_KEPT
            && let Some(old) = self.sync.snapshots.pop_front()
            && !self.segments().any(|(base, _)| base == old)
        {
            let task = DiskTask::Unlink(self.path(old, FileKind::Snapshot));
            // If the queue is full, the next startup removes the snapshot.
            let _ = self.disk.submit(NO_TOKEN, task);
        }
    }

    /// Applies the result of a finished sync, and returns the log's durable end offset.
    ///
    /// # Errors
    /// The sync failed. The failure is permanent: the log rejects all further appends.
    pub fn complete_sync(
        &mut self,
        plan: SyncPlan,
        result: Result<(), DiskError>,
    ) -> Result<EndOffset, DiskError> {
        self.sync.in_flight = None;
        self.sync.in_flight_targets = None;
        if let Err(error) = plan.error.clone().map_or(result, Err) {
            return Err(self.fail(error));
        }
        if let Some(failure) = &self.failure {
            // Fail although this sync succeeded. The log failed while the sync was running, and may have lost data that
            // the sync should have written.
            return Err(failure.clone());
        }
        if plan.dirs.contains(&self.dir) && !self.sync.dirs.contains(&self.dir) {
            self.removal_unsynced = false;
        }
        if plan.truncations == self.sync.truncations.load(Ordering::SeqCst) {
            self.sync.durable_end = self.sync.durable_end.max(plan.end);
            if plan.moves_recovery_point {
                self.sync.recovery_point = self.sync.recovery_point.max(plan.end);
            }
        }
        if self.disk.handles_are_scarce() || buggify::fires("log: handles are scarce") {
            self.release_handle();
        }
        Ok(self.sync.durable_end)
    }

    /// Syncs everything on this thread.
    pub(super) fn sync_now(&mut self) -> Result<(), DiskError> {
        // Do not start a sync on a failed log.
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        if let Some(plan) = self.begin_last_sync() {
            let result = plan.run(&*self.disk);
            self.complete_sync(plan, result)?;
        }
        Ok(())
    }

    /// Begins a sync that makes all unsynced data durable in the log's own files, rather than in the journal.
    pub(super) fn begin_last_sync(&mut self) -> Option<SyncPlan> {
        // Do not wait for a sync that is already in flight. Include its files in this sync instead.
        self.sync.in_flight = None;
        self.sync.requeue_in_flight();
        if self.is_dirty() {
            self.sync.unsynced.discard();
        }
        self.begin_sync()
    }
}
