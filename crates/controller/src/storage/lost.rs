//! Finds damage to committed entries before the log is opened, because opening truncates the log at its first damaged
//! entry.

use super::{METADATA_TOPIC, StorageError, hard_state, snapshot};
use headwater_log::check::{
    CheckOptions, CheckpointedState, Severity, check_partition, find_first_gap,
};
use headwater_log::{Disk, DiskTask};
use headwater_types::EndOffset;
use std::path::{Path, PathBuf};

/// A metadata log no longer holds all committed entries.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the log in {} is damaged or incomplete before its entry {committed}, which was committed. If other voters remain, \
     move the directory away, and this node copies the metadata from them. Else restore the directory from a backup, or give up \
     the damaged entry and all later ones with `headwater quorum recover`", folder.display()
)]
#[non_exhaustive]
pub struct LostEntries {
    /// The metadata directory.
    pub folder: PathBuf,
    /// The last entry that is known to be committed.
    pub committed: u64,
}

/// Checks whether the metadata log in `log_dir` has lost committed entries. The check changes no entry.
///
/// # Errors
/// A file cannot be read.
pub fn find_lost_entries(
    disk: &dyn Disk,
    log_dir: &Path,
) -> Result<Option<LostEntries>, StorageError> {
    let dir = log_dir.join(format!("{METADATA_TOPIC}-0"));
    let committed = hard_state::committed(disk, &dir)?;
    if committed == 0 {
        return Ok(None);
    }
    // Count the snapshots' entries as committed too, because the stored commit index may lag behind them.
    let snapshots = snapshot::list(disk, &dir)?;
    let committed = snapshots.iter().map(|file| file.index).fold(committed, u64::max);
    // Raft entry n is stored at offset n - 1, so the commit index equals the end offset of the committed entries.
    let end = EndOffset(i64::try_from(committed).unwrap_or(i64::MAX));
    let around = CheckpointedState { recovery_point: Some(end), ..CheckpointedState::default() };
    let report = check_partition(disk, &dir, &around, CheckOptions::default(), &mut |_| {})?;
    let damage = report.findings.iter().filter(|finding| finding.severity() == Severity::Damage);
    let is_damaged = damage.filter_map(|finding| finding.offsets).any(|lost| lost.first.0 < end.0);
    // Only a gap within the committed entries counts. A power cut may leave a harmless gap after them, because the
    // sectors of one write reach the disk in any order.
    let has_gap =
        report.gaps > 0 && find_first_gap(disk, &dir)?.is_some_and(|first| end.covers(first));
    if !is_damaged && !has_gap {
        return Ok(None);
    }
    // A snapshot makes up for the damage only if it reaches the log end. Opening the log truncates every entry after
    // the damage, and a leader may rely on this node's acknowledgement of those entries.
    let last = committed.max(report.end.0.unsigned_abs());
    let mut covering = snapshots.into_iter().filter(|file| file.index >= last);
    let is_covered = covering.any(|file| snapshot::read(disk, &file).is_ok());
    Ok((!is_covered).then_some(LostEntries { folder: dir, committed }))
}

/// Like `find_lost_entries`, for use before the log is opened. If entries are lost, it removes the segments that the
/// newest snapshot covers, and checks again.
///
/// # Errors
/// A file cannot be read or removed.
pub fn salvage(disk: &dyn Disk, log_dir: &Path) -> Result<Option<LostEntries>, StorageError> {
    let Some(lost) = find_lost_entries(disk, log_dir)? else { return Ok(None) };
    let newest = snapshot::list(disk, &lost.folder)?.pop();
    let Some(newest) = newest.filter(|file| snapshot::read(disk, file).is_ok()) else {
        return Ok(Some(lost));
    };
    let base_of = |name: &str| name.strip_suffix(".log")?.parse::<u64>().ok();
    let mut names: Vec<String> = disk.list(&lost.folder)?.into_iter().map(|one| one.name).collect();
    names.retain(|name| base_of(name).is_some_and(|base| base <= newest.index));
    names.sort();
    // Keep the last of these segments, because the first entry after the snapshot belongs in it.
    names.pop();
    // Sync the directory before deleting segments. If the last process was killed, the snapshot's directory entry may
    // not be durable yet.
    disk.run(&DiskTask::SyncFolder(lost.folder.clone()))?;
    for name in names {
        tracing::warn!(
            name,
            "the metadata log is damaged; removing a segment that a snapshot covers"
        );
        disk.run(&DiskTask::Unlink(lost.folder.join(name)))?;
        disk.run(&DiskTask::SyncFolder(lost.folder.clone()))?;
    }
    find_lost_entries(disk, log_dir)
}
