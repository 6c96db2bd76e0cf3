//! Closes the files of logs that have gone idle.
//!
//! A log file whose writes are durable only in the journal stays open until the journal file is reused. On a quiet
//! broker that may take weeks.

use super::{COVERED_FILES_SOFT_MAX, Half, Journal, sync_file_system};
use crate::disk::DiskError;

impl Journal {
    /// Syncs and closes all log files that the journal keeps open, if many of them were not written since the last
    /// call. It also does so if space is low, because an open file keeps the space of a deleted segment.
    ///
    /// # Errors
    /// A sync failed, which takes the log directory offline.
    pub fn release_idle_files(&self) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        let latest = state.additions;
        let reviewed = std::mem::replace(&mut state.additions_at_idle_check, latest);
        let files = state.covered.iter().flat_map(|half| half.files.values());
        let are_many =
            files.filter(|(asked, _)| *asked <= reviewed).count() > COVERED_FILES_SOFT_MAX;
        if !are_many && !self.reserve.is_low() {
            return Ok(());
        }
        drop(state);
        self.check_not_failed()?;
        if are_many
            && sync_file_system(&*self.disk, &self.log_dir).inspect_err(|error| self.fail(error))?
        {
            self.mark_all_synced(latest);
            return Ok(());
        }
        Half::BOTH.into_iter().try_for_each(|half| self.sync_covered(half))
    }
}
