//! Inspects a log directory before anything in it is changed.
//!
//! A broker must reject a directory that Apache Kafka wrote, or whose disk is not mounted, without removing the clean
//! shutdown marker or writing a file.

use super::names::DirName;
use super::{META, METADATA_TOPIC, SMALL_FILE_BYTES_MAX};
use crate::disk::{DirEntry, Disk, DiskError, read_whole};
use crate::log_dir::properties::MetaProperties;
use std::path::{Path, PathBuf};

/// The prefix of the files that only Headwater writes into a log directory.
pub(super) const OWN_FILE_PREFIX: &str = ".headwater-";
/// The file in which the controller of Apache Kafka keeps its vote.
const KAFKA_QUORUM_STATE: &str = "quorum-state";

/// Files that a controller writes before it has any metadata.
const CONTROLLER_INITIAL_FILES: [&str; 2] = ["voter-set", "raft-state"];

/// Which implementation wrote a log directory's metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetadataLog {
    /// The directory has no metadata log.
    Missing,
    /// Headwater wrote the metadata log.
    Headwater,
    /// Apache Kafka wrote the metadata log.
    Kafka,
}

/// A summary of a log directory's content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirSummary {
    /// The log directory.
    pub folder: PathBuf,
    /// Whether the directory has a `meta.properties`, which shows that it was formatted or used by a broker.
    pub has_identity: bool,
    /// Its cluster id, if it records one.
    pub cluster_id: Option<String>,
    /// The number of partitions, excluding the metadata log.
    pub partitions: usize,
    /// Whether the log directory has files that only Headwater writes.
    pub has_own_files: bool,
    /// The state of the metadata log in this directory.
    pub metadata: MetadataLog,
}

/// Inspects a log directory without changing it. A missing directory counts as empty.
///
/// # Errors
/// The directory cannot be read.
pub fn inspect_log_dir(disk: &dyn Disk, dir: &Path) -> Result<LogDirSummary, DiskError> {
    let entries = list(disk, dir)?;
    let meta = read_whole(disk, &dir.join(META), SMALL_FILE_BYTES_MAX)?;
    let parsed = meta.as_ref().map(|bytes| MetaProperties::parse(&String::from_utf8_lossy(bytes)));
    let is_partition = |entry: &&DirEntry| {
        let name = DirName::parse(&entry.name);
        entry.is_folder
            && matches!(name, DirName::Partition { topic, .. } if topic != METADATA_TOPIC)
    };
    Ok(LogDirSummary {
        folder: dir.to_owned(),
        has_identity: meta.is_some(),
        cluster_id: parsed.and_then(Result::ok).and_then(|meta| meta.cluster_id),
        partitions: entries.iter().filter(is_partition).count(),
        has_own_files: entries.iter().any(|entry| entry.name.starts_with(OWN_FILE_PREFIX)),
        metadata: metadata_log(disk, dir)?,
    })
}

fn metadata_log(disk: &dyn Disk, dir: &Path) -> Result<MetadataLog, DiskError> {
    let entries = list(disk, &dir.join(format!("{METADATA_TOPIC}-0")))?;
    Ok(if entries.iter().any(|entry| entry.name == KAFKA_QUORUM_STATE) {
        MetadataLog::Kafka
    } else if entries
        .iter()
        .all(|entry| CONTROLLER_INITIAL_FILES.iter().any(|name| entry.name.starts_with(name)))
    {
        MetadataLog::Missing
    } else {
        MetadataLog::Headwater
    })
}

fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<DirEntry>, DiskError> {
    match disk.list(dir) {
        Err(error) if error.is_not_found() => Ok(Vec::new()),
        entries => entries,
    }
}
