//! The steps of opening a log directory: check its owner, detect a clean shutdown, and find its partitions.

use super::inspect::{MetadataLog, OWN_FILE_PREFIX, inspect_log_dir};
use super::names::DirName;
use super::properties::MetaProperties;
use super::{
    CLEAN_SHUTDOWN, CleanShutdown, FoundPartition, LOCK, LogDir, LogDirError, LogDirOptions, META,
    METADATA_TOPIC, SMALL_FILE_BYTES_MAX, read_topic_id,
};
use crate::disk::{Disk, DiskTask, create_dir_durably, read_whole, write_whole_durably};
use std::path::Path;

/// Checks that `meta.properties` names this node as the directory's owner. If the file is missing and the directory is
/// new, creates the file.
pub(super) fn claim(
    disk: &dyn Disk,
    path: &Path,
    options: LogDirOptions,
) -> Result<MetaProperties, LogDirError> {
    let file = path.join(META);
    let foreign = |problem: String| LogDirError::Foreign { file: file.clone(), problem };
    let Some(bytes) = read_whole(disk, &file, SMALL_FILE_BYTES_MAX)? else {
        let other = disk.list(path)?.into_iter().find(|entry| !may_be_in_new_log_dir(&entry.name));
        if let Some(other) = other {
            let problem = format!(
                "it is missing, but the directory holds {:?}: a new log directory must be empty",
                other.name
            );
            return Err(foreign(problem));
        }
        let meta = MetaProperties {
            node: options.node,
            cluster_id: options.cluster_id,
            directory_id: Some(options.new_directory_id),
            is_replacement: false,
        };
        write_whole_durably(disk, &file, meta.to_text().as_bytes())?;
        return Ok(meta);
    };
    let mut meta = MetaProperties::parse(&String::from_utf8_lossy(&bytes)).map_err(foreign)?;
    if meta.node != options.node {
        return Err(foreign(format!("it belongs to node {}, not {}", meta.node, options.node)));
    }
    if let Some(cluster_id) = &options.cluster_id {
        check_cluster(path, &meta, cluster_id)?;
    }
    let cluster_id = meta.cluster_id.clone().or(options.cluster_id);
    let directory_id = meta.directory_id.or(Some(options.new_directory_id));
    // If the directory has a `meta.properties` but was never used, mark it as replacing a lost log directory. An
    // operator may have copied that file from the lost one.
    let is_unused = |name: &str| name == META || may_be_in_new_log_dir(name);
    let is_replacement =
        meta.is_replacement || disk.list(path)?.iter().all(|entry| is_unused(&entry.name));
    let new = MetaProperties { cluster_id, directory_id, is_replacement, ..meta.clone() };
    if new != meta {
        meta = new;
        write_whole_durably(disk, &file, meta.to_text().as_bytes())?;
    }
    Ok(meta)
}

/// Whether a log directory may hold a file of this name before any broker has used it. File systems, storage systems
/// and git leave such files (`lost+found`, `.snapshot`, `.gitkeep`).
fn may_be_in_new_log_dir(name: &str) -> bool {
    let is_of_broker = name == CLEAN_SHUTDOWN || name.starts_with(OWN_FILE_PREFIX);
    name.starts_with('.') && !is_of_broker || ["meta.properties.tmp", "lost+found"].contains(&name)
}

impl LogDir {
    /// Durably formats an empty directory as a log directory. A directory that a broker has initialised but that has no
    /// partitions yet is also accepted, and gets the new directory id.
    ///
    /// # Errors
    /// The directory is in use, is not empty, or cannot be written.
    pub fn format(disk: &dyn Disk, path: &Path, options: LogDirOptions) -> Result<(), LogDirError> {
        create_dir_durably(disk, path)?;
        let _lock = disk.lock(&path.join(LOCK))?;
        let survey = inspect_log_dir(disk, path)?;
        if survey.partitions > 0 || survey.metadata != MetadataLog::Missing {
            let problem =
                String::from("it holds partitions: only an empty directory can be formatted");
            return Err(LogDirError::Foreign { file: path.to_owned(), problem });
        }
        let directory_id = Some(options.new_directory_id);
        let meta = claim(disk, path, options)?;
        let meta = MetaProperties { directory_id, is_replacement: true, ..meta };
        write_whole_durably(disk, &path.join(META), meta.to_text().as_bytes())?;
        Ok(())
    }
}

pub(super) fn check_cluster(
    path: &Path,
    meta: &MetaProperties,
    expected: &str,
) -> Result<(), LogDirError> {
    match &meta.cluster_id {
        Some(found) if found != expected => Err(LogDirError::Foreign {
            file: path.join(META),
            problem: format!("it belongs to cluster {found}, not {expected}"),
        }),
        _ => Ok(()),
    }
}

/// Reads the clean shutdown marker and durably removes it.
pub(super) fn take_clean_shutdown(
    disk: &dyn Disk,
    path: &Path,
) -> Result<Option<CleanShutdown>, LogDirError> {
    let file = path.join(CLEAN_SHUTDOWN);
    let Some(bytes) = read_whole(disk, &file, SMALL_FILE_BYTES_MAX)? else { return Ok(None) };
    disk.run(&DiskTask::Unlink(file))?;
    disk.run(&DiskTask::SyncFolder(path.to_owned()))?;
    Ok(Some(CleanShutdown { broker_epoch: parse_broker_epoch(&String::from_utf8_lossy(&bytes)) }))
}

/// Parses the broker epoch from a clean shutdown file, e.g. `{"version":0,"brokerEpoch":11}`. Returns -1 if there is
/// none, as in older files, which are empty.
fn parse_broker_epoch(text: &str) -> i64 {
    let value = text.split_once("\"brokerEpoch\"").and_then(|(_, rest)| rest.split_once(':'));
    let digits = value.map(|(_, value)| value.trim_start());
    let digits = digits.and_then(|value| value.split(|c: char| !c.is_ascii_digit()).next());
    digits.and_then(|digits| digits.parse().ok()).unwrap_or(-1)
}

/// Lists the partition directories, and removes those whose creation was interrupted.
pub(super) fn find_partitions(
    disk: &dyn Disk,
    path: &Path,
) -> Result<Vec<FoundPartition>, LogDirError> {
    let mut found = Vec::new();
    for entry in disk.list(path)?.into_iter().filter(|entry| entry.is_folder) {
        let DirName::Partition { topic, partition } = DirName::parse(&entry.name) else {
            continue;
        };
        if topic == METADATA_TOPIC {
            continue;
        }
        let dir = path.join(entry.name);
        let topic_id = read_topic_id(disk, &dir);
        // Remove the half-created directory. The partition may now be assigned to another log directory, and the
        // leftover files would block a later move back here.
        if matches!(topic_id, Ok(None)) && has_only_initial_files(disk, &dir) {
            disk.run(&DiskTask::RemoveFolder(dir))?;
            continue;
        }
        found.push(FoundPartition {
            topic,
            topic_id: topic_id.unwrap_or_default(),
            partition,
            folder: dir,
        });
    }
    Ok(found)
}

/// Whether a partition directory has files, but only those that are written before its first segment.
fn has_only_initial_files(disk: &dyn Disk, dir: &Path) -> bool {
    let is_first = |name: &str| {
        ["partition.metadata", "leader-epoch-checkpoint"].contains(&name.trim_end_matches(".tmp"))
    };
    disk.list(dir).is_ok_and(|entries| {
        !entries.is_empty() && entries.iter().all(|entry| is_first(&entry.name))
    })
}
