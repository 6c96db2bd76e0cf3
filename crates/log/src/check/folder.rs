//! A log folder's own files, and what is in it.

use super::finding::{Finding, Meaning};
use super::partition::PartitionReport;
use crate::checkpoint::{FILE_BYTES_MAX, Offsets, Topics, parse_offsets, parse_topics};
use crate::disk::{Disk, DiskError, read_whole};
use crate::folder::parts::{
    CLEAN_STOP, CLEANED, FolderName, HIGH_WATERMARKS, LOG_STARTS, META, METADATA_TOPIC,
    MetaProperties, RECOVERY_POINTS, TOPICS, cut_at_ms, was_given_up,
};
use crate::log::METADATA;
use headwater_types::{BrokerId, DirectoryId, EndOffset, Offset, PartitionIndex, TopicId};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Largest of the small files that is read.
const SMALL_FILE_BYTES_MAX: u64 = 64 * 1024;

/// The topic and partition that a folder's name stands for.
pub(super) fn parse_folder_name(name: &str) -> Option<(String, PartitionIndex)> {
    match FolderName::parse(name) {
        FolderName::Partition { topic, partition } => Some((topic, partition)),
        FolderName::Deleted | FolderName::Other => None,
    }
}

/// What a log folder says about one of its partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Surroundings {
    /// The folder was stopped cleanly: nobody writes to it.
    pub clean_stop: bool,
    /// Everything before it was on stable storage; `None` where no checkpoint says so.
    pub recovery_point: Option<EndOffset>,
    /// Records before it were deleted.
    pub log_start: Offset,
    /// The high watermark, where a checkpoint says one.
    pub high_watermark: Option<EndOffset>,
}

/// Whose folder it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FolderIdentity {
    /// The node.
    pub node: BrokerId,
    /// The cluster.
    pub cluster_id: Option<String>,
    /// The folder.
    pub directory_id: Option<DirectoryId>,
}

/// What a log folder holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FolderReport {
    /// Whose it is; `None` where it has no `meta.properties`: then it is no log folder, or a broker
    /// has never used it.
    pub identity: Option<FolderIdentity>,
    /// Whether the proof of a clean stop is there.
    pub clean_stop: bool,
    /// Its partitions, with the metadata's own, in the order of names.
    pub partitions: Vec<(String, PartitionIndex, PathBuf)>,
    /// What was found about its own files.
    pub findings: Vec<Finding>,
    recovery_points: Option<Offsets>,
    log_starts: Option<Offsets>,
    high_watermarks: Option<Offsets>,
    topics: Topics,
    lost: Vec<(String, PartitionIndex, PathBuf)>,
}

impl FolderReport {
    /// Partitions whose folders are gone though their records were on stable storage, with the
    /// folders that they had.
    pub fn lost_partitions(&self) -> &[(String, PartitionIndex, PathBuf)] {
        &self.lost
    }

    /// The topic that the checkpoints of a partition are about, where the folder says so.
    pub fn topic_id(&self, topic: &str, partition: PartitionIndex) -> Option<TopicId> {
        self.topics.get(&(topic.to_owned(), partition.0)).copied()
    }

    /// Finds a partition that names another topic than the one whose records the checkpoints promise.
    pub fn check_topic_id(&self, checked: &PartitionReport) -> Option<Finding> {
        let (topic, partition) = checked.partition.as_ref()?;
        let (found, expected) = (checked.topic_id?, self.topic_id(topic, *partition)?);
        let around = self.surroundings(topic, *partition);
        let is_promised = around.recovery_point > Some(around.log_start.as_end());
        let is_replica = checked.folder.ends_with(format!("{topic}-{partition}"));
        (is_promised && is_replica && found != expected).then(|| {
            let problem = format!("it names the topic id {found}, and {TOPICS} names {expected}");
            Finding::of(checked.folder.join(METADATA), Meaning::Damaged, problem)
        })
    }

    /// What the checkpoints say about a partition.
    pub fn surroundings(&self, topic: &str, partition: PartitionIndex) -> Surroundings {
        let get = |offsets: &Option<Offsets>| {
            offsets.as_ref()?.get(&(topic.to_owned(), partition.0)).copied()
        };
        Surroundings {
            // The metadata's own log is not part of the folder's clean stop.
            clean_stop: self.clean_stop && topic != METADATA_TOPIC,
            recovery_point: get(&self.recovery_points).map(EndOffset),
            log_start: Offset(get(&self.log_starts).unwrap_or(0)),
            high_watermark: get(&self.high_watermarks).map(EndOffset),
        }
    }
}

/// Reads whose folder it is; `None` where it does not say.
///
/// # Errors
/// When the file is there and cannot be read, or makes no sense.
pub fn folder_identity(
    disk: &dyn Disk,
    folder: &Path,
) -> Result<Option<FolderIdentity>, DiskError> {
    let path = folder.join(META);
    let Some(bytes) = read_whole(disk, &path, SMALL_FILE_BYTES_MAX)? else { return Ok(None) };
    let meta = MetaProperties::parse(&String::from_utf8_lossy(&bytes))
        .map_err(|problem| DiskError::new("use", &path, std::io::Error::other(problem)))?;
    Ok(Some(FolderIdentity {
        node: meta.node,
        cluster_id: meta.cluster_id,
        directory_id: meta.directory_id,
    }))
}

/// Checks what a log folder has besides its partitions.
///
/// # Errors
/// When the folder cannot be read.
pub fn check_folder(disk: &dyn Disk, folder: &Path) -> Result<FolderReport, DiskError> {
    let mut report = FolderReport {
        identity: None,
        clean_stop: false,
        partitions: Vec::new(),
        findings: Vec::new(),
        recovery_points: None,
        log_starts: None,
        high_watermarks: None,
        topics: Topics::default(),
        lost: Vec::new(),
    };
    match folder_identity(disk, folder) {
        Ok(identity) => report.identity = identity,
        Err(error) => {
            let finding = Finding::of(folder.join(META), Meaning::Damaged, error.to_string());
            report.findings.push(finding);
        }
    }
    let entries = disk.list(folder)?;
    report.clean_stop = entries.iter().any(|entry| entry.name == CLEAN_STOP);
    let names = entries.iter().map(|entry| entry.name.clone()).collect();
    for entry in entries {
        let path = folder.join(&entry.name);
        if !entry.is_folder {
            if entry.name.ends_with(".tmp") {
                let problem = "a file that was being written is left";
                report.findings.push(Finding::of(path, Meaning::Leftover, problem));
            }
            continue;
        }
        match (parse_folder_name(&entry.name), FolderName::parse(&entry.name)) {
            (Some((topic, partition)), _) => report.partitions.push((topic, partition, path)),
            // A broker keeps a deleted partition for `file.delete.delay.ms`, also over a clean stop.
            (None, FolderName::Deleted) => {}
            (None, _)
                if ["-stray", "-future", "-damaged"]
                    .iter()
                    .any(|end| entry.name.ends_with(end)) =>
            {
                let problem = "a partition that was moved aside";
                report.findings.push(Finding::of(path, Meaning::Stray, problem));
            }
            (None, _) if cut_at_ms(&entry.name).is_some() => {
                let problem =
                    "records that a replica has cut; the broker removes them after seven days";
                report.findings.push(Finding::of(path, Meaning::Stray, problem));
            }
            (None, _) => {}
        }
    }
    report.recovery_points = offsets(disk, folder, RECOVERY_POINTS, &mut report.findings)?;
    report.log_starts = offsets(disk, folder, LOG_STARTS, &mut report.findings)?;
    report.high_watermarks = offsets(disk, folder, HIGH_WATERMARKS, &mut report.findings)?;
    offsets(disk, folder, CLEANED, &mut report.findings)?;
    let topics = read_whole(disk, &folder.join(TOPICS), FILE_BYTES_MAX)?.unwrap_or_default();
    report.topics = parse_topics(&String::from_utf8_lossy(&topics)).unwrap_or_default();
    check_entries(folder, &names, &mut report);
    Ok(report)
}

/// Checks the checkpoints of partitions that have no folder. A partition that was never written has
/// none, and its recovery point is its first offset. Where a checkpoint promises records of a known
/// topic they are missing, unless one of the `names` in the folder says that the partition was deleted or put
/// aside: the broker may have crashed before it wrote the checkpoints again. Any other checkpoint is forgotten by
/// the next start.
fn check_entries(folder: &Path, names: &BTreeSet<String>, report: &mut FolderReport) {
    for (name, offsets) in
        [(RECOVERY_POINTS, &report.recovery_points), (LOG_STARTS, &report.log_starts)]
    {
        let gone = offsets.iter().flatten().filter(|((topic, partition), _)| {
            let here =
                |one: &(String, PartitionIndex, PathBuf)| one.0 == *topic && one.1.0 == *partition;
            !report.partitions.iter().any(here)
        });
        for (key, offset) in gone {
            let (topic, partition) = key;
            let start = report.log_starts.as_ref().and_then(|starts| starts.get(key));
            let start = start.copied().unwrap_or(0);
            let is_expected = |id: &TopicId| {
                let partition = PartitionIndex(*partition);
                !was_given_up(names, topic, partition, *id)
            };
            let is_missed = name == RECOVERY_POINTS
                && report.topics.get(key).is_some_and(is_expected)
                && start < *offset;
            if is_missed && topic != METADATA_TOPIC {
                let path = folder.join(format!("{topic}-{partition}"));
                report.lost.push((topic.clone(), PartitionIndex(*partition), path));
            }
            if is_missed && report.clean_stop && topic != METADATA_TOPIC {
                let problem =
                    format!("{topic}-{partition} is gone, with its records up to offset {offset}");
                report.findings.push(Finding::of(folder.join(name), Meaning::Missing, problem));
                continue;
            }
            // Where nothing is said to be durable there need not be anything.
            if *offset > 0 && report.clean_stop && topic != METADATA_TOPIC {
                let problem = format!("it speaks of {topic}-{partition}, which is not there");
                let finding = Finding::of(folder.join(name), Meaning::Leftover, problem);
                report.findings.push(finding);
            }
        }
    }
}

fn offsets(
    disk: &dyn Disk,
    folder: &Path,
    name: &str,
    findings: &mut Vec<Finding>,
) -> Result<Option<Offsets>, DiskError> {
    let path = folder.join(name);
    let bytes = read_whole(disk, &path, FILE_BYTES_MAX)?;
    // Apache Kafka makes them empty, and fills them later.
    let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()) else { return Ok(None) };
    match parse_offsets(&String::from_utf8_lossy(&bytes)) {
        Ok(offsets) => Ok(Some(offsets)),
        Err(problem) => {
            // The next start checks every log from its beginning then.
            findings.push(Finding::of(path, Meaning::Rebuildable, problem));
            Ok(None)
        }
    }
}
