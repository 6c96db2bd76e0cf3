//! Frees the inactive journal file by syncing the files and directories that it covers.

use super::{Books, Half, Journal, Pending, Reclaim, Vouched};
use crate::disk::{DiskError, DiskTask, NO_TOKEN};
use std::sync::Arc;

/// The most files and directories in one batch of syncs.
const RECLAIMED_AT_ONCE: usize = 64;

impl Journal {
    /// Starts the background syncs that are due after a write. `began` is whether the write started a new file.
    pub(super) fn after_write(self: &Arc<Self>, began: bool) {
        let mut books = self.books.lock();
        let (left, is_spread) = (books.syncs_left(), books.pacing.is_spread());
        let is_due = if is_spread { books.pacing.begin_task(left) } else { began };
        drop(books);
        if is_due {
            let task = if is_spread { Reclaim::step(self) } else { Reclaim::of(self) };
            // If the queue is full, a later write tries again, or the commit that needs the file syncs it.
            if self.disk.submit(NO_TOKEN, DiskTask::Reclaim(task)).is_err() && is_spread {
                self.books.lock().pacing.end_task();
            }
        }
    }

    /// Does all syncs that the other file needs.
    pub(super) fn reclaim(&self) -> Result<(), DiskError> {
        let other = self.books.lock().current.other();
        self.sync_vouched(other)
    }

    /// Runs at least one of the other file's syncs, and all that are overdue.
    pub(super) fn reclaim_step(&self) -> Result<(), DiskError> {
        let _one_at_a_time = self.reclaiming.lock();
        let mut least = 1;
        loop {
            let mut books = self.books.lock();
            let count = books.pacing.overdue(books.syncs_left()).max(std::mem::take(&mut least));
            if count == 0 {
                books.pacing.end_task();
                return Ok(());
            }
            let due = books.due(books.current.other(), books.additions, count);
            drop(books);
            self.sync_due(&due).inspect_err(|_| self.books.lock().pacing.end_task())?;
        }
    }

    pub(super) fn sync_vouched(&self, half: Half) -> Result<(), DiskError> {
        let _one_at_a_time = self.reclaiming.lock();
        let latest = self.books.lock().additions;
        loop {
            // A clean stop may have synced the rest meanwhile, with one call for all.
            let due = self.books.lock().due(half, latest, usize::MAX);
            if due.files.is_empty() && due.folders.is_empty() {
                return Ok(());
            }
            self.sync_due(&due)?;
        }
    }

    fn sync_due(&self, due: &Pending) -> Result<(), DiskError> {
        self.sync(due.files.clone(), &due.folders)?;
        self.note_synced(due);
        Ok(())
    }
}

impl Books {
    /// The syncs that the other file needs before its next use.
    pub(super) fn syncs_left(&self) -> usize {
        let Vouched { files, folders, .. } = self.vouched.of(self.current.other());
        files.len() + folders.len()
    }

    /// Up to `count` of the files and directories that a journal file covers, added no later than the addition
    /// `latest`.
    fn due(&self, half: Half, latest: u64, count: usize) -> Pending {
        let (vouched, count) = (self.vouched.of(half), count.min(RECLAIMED_AT_ONCE));
        let files = vouched.files.values().filter(|(asked, _)| *asked <= latest);
        let files: Vec<_> = files.take(count).map(|(_, file)| Arc::clone(file)).collect();
        let folders = vouched.folders.iter().filter(|(_, asked)| **asked <= latest);
        let folders = folders.take(count - files.len()).map(|(folder, _)| folder.clone()).collect();
        Pending { files, folders, latest }
    }
}
