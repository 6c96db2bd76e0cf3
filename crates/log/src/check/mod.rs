//! Proves that logs are what they should be, and mends them where they are not.
//!
//! Nothing here needs a log to be open. [`check_partition`] reads everything and changes nothing,
//! also beside a broker that writes: every batch's header, checksum and place in the order, the
//! indexes, snapshots and epochs against the batches, and what is left from earlier. [`check_folder`]
//! does the same for the files that a log folder has of its own. [`plan_repair`] says what
//! [`RepairPlan::execute`] would do.
//!
//! What is found is told as [`Finding`]s: which file, which byte, which offsets, and what it means.

mod adopt;
mod choice;
mod finding;
mod folder;
mod index_checks;
mod journal;
mod partition;
mod rebuild;
mod repair;
mod shadow;
mod walk;

pub use adopt::{Source, SourcePartition, copy_partition, find_sources, remove_topic_id};
pub use finding::{Finding, Meaning, OffsetRange, Severity};
pub use folder::{FolderIdentity, FolderReport, Surroundings, check_folder, folder_identity};
pub use journal::{JournalReport, check_journal, find_damaged_files};
pub use partition::{
    CheckOptions, PartitionReport, check_partition, check_segment, find_first_gap,
};
pub use repair::{NewEnd, RepairPlan, RepairStep, plan_repair};

use crate::disk::{Disk, DiskError};
use std::path::Path;

/// Checks a log folder and every partition in it, and gives all that was found.
///
/// # Errors
/// When the folder or a file in it cannot be read.
pub fn check_whole_folder(disk: &dyn Disk, folder: &Path) -> Result<Vec<Finding>, DiskError> {
    let report = check_folder(disk, folder)?;
    let mut findings = report.findings.clone();
    for (topic, partition, path) in &report.partitions {
        let around = report.surroundings(topic, *partition);
        let options = CheckOptions { deep: true };
        findings.extend(check_partition(disk, path, &around, options, &mut |_| {})?.findings);
    }
    Ok(findings)
}
