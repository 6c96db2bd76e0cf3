//! Closes the files of logs that have gone idle.
//!
//! The journal keeps a handle to each file that it covers, until it reuses the journal file. On a quiet broker that may
//! take weeks.

use super::{FILES_FEW, Half, Journal, sync_file_system};
use crate::disk::DiskError;

impl Journal {
    /// If many covered files were not written since the last call, syncs and closes all covered files.
    ///
    /// # Errors
    /// A sync failed, which takes the log directory offline.
    pub fn release_idle_files(&self) -> Result<(), DiskError> {
        let mut books = self.books.lock();
        let latest = books.additions;
        let reviewed = std::mem::replace(&mut books.additions_reviewed, latest);
        let files = books.vouched.iter().flat_map(|half| half.files.values());
        if files.filter(|(asked, _)| *asked <= reviewed).count() <= FILES_FEW {
            return Ok(());
        }
        drop(books);
        self.check_not_failed()?;
        if sync_file_system(&*self.disk, &self.folder).inspect_err(|error| self.fail(error))? {
            self.note_all_synced(latest);
            return Ok(());
        }
        Half::BOTH.into_iter().try_for_each(|half| self.sync_vouched(half))
    }
}
