//! Verifies the files that a stopped broker has left.

use super::must;
use headwater_log::check::check_whole_log_dir;
use headwater_log::{DiskOptions, RealDisk};
use std::path::Path;

/// Checks every file of a log directory, as `headwater log verify --deep` does. After a clean shutdown the check must
/// find no problem.
///
/// # Panics
/// The check found a problem, or a file cannot be read.
#[track_caller]
pub fn verify_log_dir(log_dir: &Path) {
    let options = DiskOptions { threads: 1, queued_max: 1, ..DiskOptions::default() };
    let disk = must("check its files", RealDisk::start(options));
    let mut findings = must("check its files", check_whole_log_dir(&disk, log_dir));
    // Ignore `-cut` files: after an unclean election, the broker keeps the truncated records there on purpose.
    findings.retain(|finding| !finding.file.to_string_lossy().ends_with("-cut"));
    let text: Vec<String> = findings.iter().map(ToString::to_string).collect();
    assert!(
        findings.is_empty(),
        "the broker has left files that are not sound:\n{}",
        text.join("\n")
    );
}
