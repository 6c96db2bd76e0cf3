//! Finds damage to committed entries before the log is opened, because opening cuts the log at its first damaged entry.

use super::{METADATA_TOPIC, StorageError, hard_state, snapshot};
use headwater_log::Disk;
use headwater_log::check::{CheckOptions, Severity, Surroundings, check_partition};
use headwater_types::EndOffset;
use std::path::{Path, PathBuf};

/// Committed entries that a metadata log no longer holds.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the log in {} cannot be read from entry {first} on, but entry {committed} was committed. If other voters remain, move \
     the folder away, and this node copies the metadata from them. Else restore the folder from a backup, or give up \
     these entries with `headwater quorum recover`", folder.display()
)]
#[non_exhaustive]
pub struct LostEntries {
    /// The metadata folder.
    pub folder: PathBuf,
    /// The first entry that is damaged or missing.
    pub first: u64,
    /// The last entry that is known to be committed.
    pub committed: u64,
}

/// Checks the metadata log within a log folder, and changes no entry.
///
/// # Errors
/// A file cannot be read.
pub fn find_lost_entries(
    disk: &dyn Disk,
    log_folder: &Path,
) -> Result<Option<LostEntries>, StorageError> {
    let folder = log_folder.join(format!("{METADATA_TOPIC}-0"));
    let committed = hard_state::committed(disk, &folder)?;
    if committed == 0 || snapshot::list(disk, &folder)?.iter().any(|file| file.index >= committed) {
        return Ok(None);
    }
    // Entry n has the offset n - 1.
    let end = EndOffset(i64::try_from(committed).unwrap_or(i64::MAX));
    let around = Surroundings { recovery_point: Some(end), ..Surroundings::default() };
    let report = check_partition(disk, &folder, &around, CheckOptions::default(), &mut |_| {})?;
    let damage = report.findings.iter().filter(|finding| finding.severity() == Severity::Damage);
    let first = damage.filter_map(|finding| Some(finding.offsets?.first.0)).min();
    let first = first.filter(|offset| *offset < end.0).map(|offset| offset.unsigned_abs() + 1);
    Ok(first.map(|first| LostEntries { folder, first, committed }))
}
