//! Frees the inactive journal file for reuse, by syncing the log files and directories whose changes it holds.

use super::{CoveredFiles, Half, Journal, JournalState, PendingSyncs, Reclaim};
use crate::disk::{DiskError, DiskTask, NO_TOKEN};
use std::sync::Arc;

/// The most files and directories in one batch of syncs.
const SYNC_BATCH_MAX: usize = 64;

impl Journal {
    /// Starts the background syncs that are due after a write. `began` is whether the write started a new file.
    pub(super) fn after_write(self: &Arc<Self>, began: bool) {
        let mut state = self.state.lock();
        let (left, is_spread) = (state.syncs_left(), state.pacing.is_spread());
        let is_due = if is_spread { state.pacing.begin_task(left) } else { began };
        drop(state);
        if is_due {
            let task = if is_spread { Reclaim::step(self) } else { Reclaim::all(self) };
            // A full disk queue is harmless: a later write submits the task again, or the commit that needs to reuse
            // the journal file runs the syncs itself.
            if self.disk.submit(NO_TOKEN, DiskTask::Reclaim(task)).is_err() && is_spread {
                self.state.lock().pacing.end_task();
            }
        }
    }

    /// Runs all syncs that the inactive journal file needs before reuse.
    pub(super) fn reclaim(&self) -> Result<(), DiskError> {
        let other = self.state.lock().current.other();
        self.sync_covered(other)
    }

    /// Runs the overdue syncs that the inactive journal file needs before reuse. If none is overdue, runs the next one
    /// early.
    pub(super) fn reclaim_step(&self) -> Result<(), DiskError> {
        let _one_at_a_time = self.reclaiming.lock();
        let mut least = 1;
        loop {
            let mut state = self.state.lock();
            let count = state.pacing.overdue(state.syncs_left()).max(std::mem::take(&mut least));
            if count == 0 {
                state.pacing.end_task();
                return Ok(());
            }
            let due = state.pending_syncs(state.current.other(), state.additions, count);
            drop(state);
            self.sync_pending(&due).inspect_err(|_| self.state.lock().pacing.end_task())?;
        }
    }

    pub(super) fn sync_covered(&self, half: Half) -> Result<(), DiskError> {
        let _one_at_a_time = self.reclaiming.lock();
        let latest = self.state.lock().additions;
        loop {
            // Collect the list again for each batch, because a clean shutdown may have synced the whole file system
            // meanwhile.
            let due = self.state.lock().pending_syncs(half, latest, usize::MAX);
            if due.files.is_empty() && due.dirs.is_empty() {
                return Ok(());
            }
            self.sync_pending(&due)?;
        }
    }

    fn sync_pending(&self, due: &PendingSyncs) -> Result<(), DiskError> {
        self.sync(due.files.clone(), &due.dirs)?;
        self.mark_synced(due);
        Ok(())
    }
}

impl JournalState {
    /// How many log files and directories must still be synced before the inactive journal file can be reused.
    pub(super) fn syncs_left(&self) -> usize {
        let CoveredFiles { files, dirs, .. } = self.covered.get(self.current.other());
        files.len() + dirs.len()
    }

    /// Up to `count` of the files and directories that must be synced before the journal file `half` is reused. Skips
    /// those registered after the `additions` counter passed `latest`.
    fn pending_syncs(&self, half: Half, latest: u64, count: usize) -> PendingSyncs {
        let (covered, count) = (self.covered.get(half), count.min(SYNC_BATCH_MAX));
        let files = covered.files.values().filter(|(asked, _)| *asked <= latest);
        let files: Vec<_> = files.take(count).map(|(_, file)| Arc::clone(file)).collect();
        let dirs = covered.dirs.iter().filter(|(_, asked)| **asked <= latest);
        let dirs = dirs.take(count - files.len()).map(|(dir, _)| dir.clone()).collect();
        PendingSyncs { files, dirs, latest }
    }
}
