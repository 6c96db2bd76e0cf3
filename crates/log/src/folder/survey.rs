//! What a log folder holds, found out before anything in it is changed.
//!
//! A broker must refuse a folder that Apache Kafka wrote, and one whose disk is not mounted, without
//! taking away the proof of a clean stop or writing a file.

use super::names::FolderName;
use super::{META, METADATA_TOPIC, SMALL_FILE_BYTES_MAX};
use crate::disk::{Disk, DiskError, FolderEntry, read_whole};
use crate::folder::properties::MetaProperties;
use std::path::{Path, PathBuf};

/// Begins the names of the files that only Headwater writes into a log folder.
pub(super) const OWN_FILES: &str = ".headwater-";
/// The file in which the controller of Apache Kafka keeps its vote.
const KAFKA_QUORUM_STATE: &str = "quorum-state";

/// Files that a controller writes before it has any metadata.
const BEFORE_THE_LOG: [&str; 2] = ["voter-set", "raft-state"];

/// Which controller wrote the metadata log of a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetadataLog {
    /// There is none.
    Missing,
    /// Headwater's.
    Headwater,
    /// Apache Kafka's.
    Kafka,
}

/// What a log folder holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FolderSurvey {
    /// The folder.
    pub folder: PathBuf,
    /// Whether it has a `meta.properties`: a broker has used it, or somebody has formatted it.
    pub has_identity: bool,
    /// The cluster that it belongs to, where it says so.
    pub cluster_id: Option<String>,
    /// How many partitions it holds, without the metadata's own.
    pub partitions: usize,
    /// Whether it has files that only Headwater writes.
    pub has_own_files: bool,
    /// Its metadata log.
    pub metadata: MetadataLog,
}

/// Looks at a log folder and changes nothing. A missing folder is an empty one.
///
/// # Errors
/// When the folder cannot be read.
pub fn survey_folder(disk: &dyn Disk, folder: &Path) -> Result<FolderSurvey, DiskError> {
    let entries = list(disk, folder)?;
    let meta = read_whole(disk, &folder.join(META), SMALL_FILE_BYTES_MAX)?;
    let parsed = meta.as_ref().map(|bytes| MetaProperties::parse(&String::from_utf8_lossy(bytes)));
    let is_partition = |entry: &&FolderEntry| {
        let name = FolderName::parse(&entry.name);
        entry.is_folder
            && matches!(name, FolderName::Partition { topic, .. } if topic != METADATA_TOPIC)
    };
    Ok(FolderSurvey {
        folder: folder.to_owned(),
        has_identity: meta.is_some(),
        cluster_id: parsed.and_then(Result::ok).and_then(|meta| meta.cluster_id),
        partitions: entries.iter().filter(is_partition).count(),
        has_own_files: entries.iter().any(|entry| entry.name.starts_with(OWN_FILES)),
        metadata: metadata_log(disk, folder)?,
    })
}

fn metadata_log(disk: &dyn Disk, folder: &Path) -> Result<MetadataLog, DiskError> {
    let entries = list(disk, &folder.join(format!("{METADATA_TOPIC}-0")))?;
    Ok(if entries.iter().any(|entry| entry.name == KAFKA_QUORUM_STATE) {
        MetadataLog::Kafka
    } else if entries
        .iter()
        .all(|entry| BEFORE_THE_LOG.iter().any(|name| entry.name.starts_with(name)))
    {
        MetadataLog::Missing
    } else {
        MetadataLog::Headwater
    })
}

fn list(disk: &dyn Disk, folder: &Path) -> Result<Vec<FolderEntry>, DiskError> {
    match disk.list(folder) {
        Err(error) if error.is_not_found() => Ok(Vec::new()),
        entries => entries,
    }
}
