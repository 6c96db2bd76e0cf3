//! `.headwater-unsynced` lists the topics whose committed records this log directory may lose in a crash, one topic id
//! per line. A line that is not a topic id, such as `all`, stands for all topics.

use super::LogDir;
use crate::disk::{Disk, DiskError, read_whole, write_whole_durably};
use headwater_types::TopicId;
use std::collections::BTreeSet;
use std::path::Path;

const FILE: &str = ".headwater-unsynced";
/// The size limit for reading the file, enough for a million topics.
const FILE_BYTES_MAX: u64 = 32 << 20;

pub(super) fn load(
    disk: &dyn Disk,
    log_dir: &Path,
) -> Result<Option<BTreeSet<TopicId>>, DiskError> {
    let bytes = read_whole(disk, &log_dir.join(FILE), FILE_BYTES_MAX)?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&bytes).lines().map(|line| line.parse().ok()).collect())
}

/// Durably records that every log in the log directory may lack committed records.
pub(super) fn mark_all_unsynced(disk: &dyn Disk, log_dir: &Path) -> Result<(), DiskError> {
    write_whole_durably(disk, &log_dir.join(FILE), b"all\n")
}

impl LogDir {
    /// Returns the topics whose committed records a crash of the previous run may have lost, as last written by
    /// [`list_unsynced`](Self::list_unsynced). `None` if any topic may lack records, because the list or [another
    /// file](Self::damaged_files) is damaged. That state lasts until the next list is written.
    pub fn unsynced_at_open(&self) -> Option<&BTreeSet<TopicId>> {
        self.unsynced_at_open.as_ref()
    }

    /// Durably writes the list of topics whose records may be committed before this log directory has synced them.
    ///
    /// # Errors
    /// The file cannot be written. After a crash it then holds the old list or the new one.
    pub fn list_unsynced(&self, topics: &BTreeSet<TopicId>) -> Result<(), DiskError> {
        let text: String = topics.iter().map(|topic| format!("{topic}\n")).collect();
        write_whole_durably(&*self.disk, &self.path.join(FILE), text.as_bytes())
    }
}
