//! Verifies and repairs logs.
//!
//! Nothing here needs an open log. [`check_partition`] is read-only and can run while a broker writes. It checks each
//! batch's header, checksum and order, compares the indexes, snapshots and epochs with the batches, and finds leftover
//! files. [`check_log_dir`] does the same for a log directory's own files. [`plan_repair`] describes what
//! [`RepairPlan::execute`] would do.
//!
//! Problems are reported as [`Finding`]s, with the file, the byte position, the offsets and the meaning.

mod adopt;
mod choice;
mod derived_state;
mod finding;
mod index_checks;
mod journal;
mod log_dir;
mod partition;
mod rebuild;
mod repair;
mod walk;

pub use adopt::{
    Source, SourcePartition, copy_partition, find_sources, keep_time, remove_topic_id,
};
pub use finding::{Finding, Meaning, OffsetRange, Severity};
pub use journal::{JournalReport, check_journal, find_damaged_files};
pub use log_dir::{
    CheckpointedState, LogDirIdentity, LogDirReport, check_log_dir, log_dir_identity,
};
pub(crate) use partition::DAMAGED;
pub use partition::{
    CheckOptions, PartitionReport, check_partition, check_segment, find_first_gap,
};
pub(crate) use repair::save_bytes;
pub use repair::{NewEnd, RepairPlan, RepairStep, plan_repair};

use crate::disk::{Disk, DiskError};
use std::path::Path;

/// Checks a log directory and all its partitions, and returns the findings.
///
/// # Errors
/// The directory or a file in it cannot be read.
pub fn check_whole_log_dir(disk: &dyn Disk, log_dir: &Path) -> Result<Vec<Finding>, DiskError> {
    let report = check_log_dir(disk, log_dir)?;
    let mut findings = report.findings.clone();
    for (topic, partition, path) in &report.partitions {
        let checkpointed_state = report.checkpointed_state(topic, *partition);
        let options = CheckOptions { deep: true };
        findings.extend(
            check_partition(disk, path, &checkpointed_state, options, &mut |_| {})?.findings,
        );
    }
    Ok(findings)
}
