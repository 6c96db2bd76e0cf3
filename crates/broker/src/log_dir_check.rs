//! Checks the log directories at startup. It detects a metadata log that is no longer where the settings expect it, and
//! a mode that lets other users in.

use headwater_log::{Disk, LogDirError, MetadataLog, inspect_log_dir};
use headwater_metadata::config::ServerConfig;
use headwater_node::start::{self, OpenLogDirsError};
use headwater_types::private;
use std::path::{Path, PathBuf};

/// Checks the log directories. If the metadata log is not in the configured directory but in another one, a single node
/// gets an error. A node with other controllers gets only a warning, because it can copy the metadata from them.
pub(crate) fn check(
    server: &ServerConfig,
    disk: &dyn Disk,
) -> Result<Option<String>, OpenLogDirsError> {
    let Some(found) = misplaced_metadata(server, disk) else {
        return start::check_log_dirs(server, disk).map(|()| None);
    };
    let (wanted, shown) = (server.metadata_log_dir.display(), found.display());
    let problem = format!(
        "it has a metadata log, but there is no metadata log in {wanted}, where the settings expect it. \
         If metadata.log.dir or the first of log.dirs has changed, set metadata.log.dir={shown}. \
         If the disk of {wanted} is not mounted, mount it"
    );
    if !server.names_other_controllers() {
        return Err(LogDirError::Foreign { file: found.to_owned(), problem }.into());
    }
    start::check_log_dirs(server, disk)?;
    Ok(Some(format!(
        "{shown}: {problem}. Otherwise this node waits until it can copy the metadata from another controller"
    )))
}

/// Closes the directories that are known to hold this node's data. A mistyped path must keep its mode.
pub(crate) fn close_to_others(server: &ServerConfig, disk: &dyn Disk) {
    let has_metadata = |dir: &Path| {
        inspect_log_dir(disk, dir).is_ok_and(|survey| survey.metadata == MetadataLog::Headwater)
    };
    for dir in server.log_dirs.iter().chain([&server.metadata_log_dir]) {
        if private::is_open(dir)
            && (dir.join("meta.properties").exists() || has_metadata(dir))
            && let Err(error) = private::close(dir)
        {
            let directory = dir.display();
            tracing::warn!(%directory, %error, "other users can read the data: run `chmod o= DIRECTORY`, or change the mount's options");
        }
    }
}

/// If `metadata.log.dir` has no metadata log, returns another log directory that has one.
fn misplaced_metadata<'a>(server: &'a ServerConfig, disk: &dyn Disk) -> Option<&'a Path> {
    // Ignore an unreadable directory here, because `start::check_log_dirs` reports it.
    let has = |log_dir: &Path, log: MetadataLog| {
        inspect_log_dir(disk, log_dir).is_ok_and(|survey| survey.metadata == log)
    };
    let wanted = server.metadata_log_dir.as_path();
    let mut log_dirs = server.log_dirs.iter().map(PathBuf::as_path);
    let found =
        log_dirs.find(|&log_dir| log_dir != wanted && has(log_dir, MetadataLog::Headwater))?;
    has(wanted, MetadataLog::Missing).then_some(found)
}
