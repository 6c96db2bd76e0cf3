//! Checks a log directory's own files, and lists its partitions.

use super::finding::{Finding, Meaning};
use super::partition::PartitionReport;
use crate::checkpoint::{FILE_BYTES_MAX, Offsets, Topics, parse_offsets, parse_topics};
use crate::disk::{Disk, DiskError, read_whole};
use crate::log::METADATA;
use crate::log_dir::parts::{
    CLEAN_SHUTDOWN, CLEANED, DirName, HIGH_WATERMARKS, LOG_STARTS, META, METADATA_TOPIC,
    MetaProperties, RECOVERY_POINTS, TOPICS, truncated_at_ms, was_retired,
};
use headwater_types::{BrokerId, DirectoryId, EndOffset, Offset, PartitionIndex, TopicId};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The size limit for reading small files.
const SMALL_FILE_BYTES_MAX: u64 = 64 * 1024;

/// Parses a directory name into topic and partition.
pub(super) fn parse_dir_name(name: &str) -> Option<(String, PartitionIndex)> {
    match DirName::parse(crate::disk::names::without_alias(name)) {
        DirName::Partition { topic, partition } => Some((topic, partition)),
        DirName::Deleted | DirName::Other => None,
    }
}

/// A partition's state according to its log directory's checkpoints and clean shutdown marker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckpointedState {
    /// The log directory was shut down cleanly, so no broker is writing to it.
    pub clean_stop: bool,
    /// All records before this offset were on stable storage. `None` if the checkpoint has no entry.
    pub recovery_point: Option<EndOffset>,
    /// The log start offset. Earlier records were deleted.
    pub log_start: Offset,
    /// The checkpointed high watermark, if any.
    pub high_watermark: Option<EndOffset>,
}

/// The identity of a log directory, from `meta.properties`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirIdentity {
    /// The id of the node that the log directory belongs to.
    pub node: BrokerId,
    /// The id of the cluster that the log directory belongs to.
    pub cluster_id: Option<String>,
    /// The directory id.
    pub directory_id: Option<DirectoryId>,
}

/// The result of checking a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirReport {
    /// The directory's identity from `meta.properties`. `None` if that file is missing, because this is not a log
    /// directory or no broker has used it.
    pub identity: Option<LogDirIdentity>,
    /// Whether the clean shutdown marker exists.
    pub clean_stop: bool,
    /// Its partitions, including the metadata log, sorted by name.
    pub partitions: Vec<(String, PartitionIndex, PathBuf)>,
    /// The findings about the directory's own files.
    pub findings: Vec<Finding>,
    recovery_points: Option<Offsets>,
    log_starts: Option<Offsets>,
    high_watermarks: Option<Offsets>,
    topics: Topics,
    lost: Vec<(String, PartitionIndex, PathBuf)>,
}

impl LogDirReport {
    /// Partitions whose directories are missing although they had durable records, with their former paths.
    pub fn lost_partitions(&self) -> &[(String, PartitionIndex, PathBuf)] {
        &self.lost
    }

    /// The topic id that a partition's checkpoint entries belong to, if the log directory records it.
    pub fn topic_id(&self, topic: &str, partition: PartitionIndex) -> Option<TopicId> {
        self.topics.get(&(topic.to_owned(), partition.0)).copied()
    }

    /// Returns a finding if the checkpoints show durable records for this partition, but under a different topic id.
    pub fn check_topic_id(&self, checked: &PartitionReport) -> Option<Finding> {
        let (topic, partition) = checked.partition.as_ref()?;
        let (found, expected) = (checked.topic_id?, self.topic_id(topic, *partition)?);
        let checkpointed_state = self.checkpointed_state(topic, *partition);
        let is_promised =
            checkpointed_state.recovery_point > Some(checkpointed_state.log_start.as_end());
        let is_replica = checked.folder.ends_with(format!("{topic}-{partition}"));
        (is_promised && is_replica && found != expected).then(|| {
            let problem = format!("it names the topic id {found}, and {TOPICS} names {expected}");
            Finding::of(checked.folder.join(METADATA), Meaning::Damaged, problem)
        })
    }

    /// A partition's checkpointed state.
    pub fn checkpointed_state(&self, topic: &str, partition: PartitionIndex) -> CheckpointedState {
        let get = |offsets: &Option<Offsets>| {
            offsets.as_ref()?.get(&(topic.to_owned(), partition.0)).copied()
        };
        CheckpointedState {
            // The log directory's clean shutdown does not cover the metadata log.
            clean_stop: self.clean_stop && topic != METADATA_TOPIC,
            recovery_point: get(&self.recovery_points).map(EndOffset),
            log_start: Offset(get(&self.log_starts).unwrap_or(0)),
            high_watermark: get(&self.high_watermarks).map(EndOffset),
        }
    }
}

/// Reads a log directory's identity; `None` if it has no `meta.properties`.
///
/// # Errors
/// The file exists but cannot be read or parsed.
pub fn log_dir_identity(
    disk: &dyn Disk,
    log_dir: &Path,
) -> Result<Option<LogDirIdentity>, DiskError> {
    let path = log_dir.join(META);
    let Some(bytes) = read_whole(disk, &path, SMALL_FILE_BYTES_MAX)? else { return Ok(None) };
    let meta = MetaProperties::parse(&String::from_utf8_lossy(&bytes))
        .map_err(|problem| DiskError::new("use", &path, std::io::Error::other(problem)))?;
    Ok(Some(LogDirIdentity {
        node: meta.node,
        cluster_id: meta.cluster_id,
        directory_id: meta.directory_id,
    }))
}

/// Checks the files of a log directory, excluding the contents of its partitions.
///
/// # Errors
/// The directory cannot be read.
pub fn check_log_dir(disk: &dyn Disk, log_dir: &Path) -> Result<LogDirReport, DiskError> {
    let mut report = LogDirReport {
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
    match log_dir_identity(disk, log_dir) {
        Ok(identity) => report.identity = identity,
        Err(error) => {
            let finding = Finding::of(log_dir.join(META), Meaning::Damaged, error.to_string());
            report.findings.push(finding);
        }
    }
    let entries = disk.list(log_dir)?;
    report.clean_stop = entries.iter().any(|entry| entry.name == CLEAN_SHUTDOWN);
    let names = entries.iter().map(|entry| entry.name.clone()).collect();
    for entry in entries {
        let path = log_dir.join(&entry.name);
        if !entry.is_folder {
            if entry.name.ends_with(".tmp") {
                let problem = "a file that was being written is left";
                report.findings.push(Finding::of(path, Meaning::Leftover, problem));
            }
            continue;
        }
        match (parse_dir_name(&entry.name), DirName::parse(&entry.name)) {
            (Some((topic, partition)), _) => report.partitions.push((topic, partition, path)),
            // A deleted partition's directory is not a finding, because a broker keeps it for `file.delete.delay.ms`,
            // even across a clean shutdown.
            (None, DirName::Deleted) => {}
            (None, _)
                if ["-stray", "-future", "-damaged"]
                    .iter()
                    .any(|end| entry.name.ends_with(end)) =>
            {
                let problem = "a partition that was moved aside";
                report.findings.push(Finding::of(path, Meaning::Stray, problem));
            }
            (None, _) if truncated_at_ms(&entry.name).is_some() => {
                let problem =
                    "records that a replica has cut; the broker removes them after seven days";
                report.findings.push(Finding::of(path, Meaning::Stray, problem));
            }
            (None, _) => {}
        }
    }
    report.recovery_points = read_offsets(disk, log_dir, RECOVERY_POINTS, &mut report.findings)?;
    report.log_starts = read_offsets(disk, log_dir, LOG_STARTS, &mut report.findings)?;
    report.high_watermarks = read_offsets(disk, log_dir, HIGH_WATERMARKS, &mut report.findings)?;
    read_offsets(disk, log_dir, CLEANED, &mut report.findings)?;
    let topics = read_whole(disk, &log_dir.join(TOPICS), FILE_BYTES_MAX)?.unwrap_or_default();
    report.topics = parse_topics(&String::from_utf8_lossy(&topics)).unwrap_or_default();
    check_entries(log_dir, &names, &mut report);
    Ok(report)
}

/// Checks the checkpoint entries of partitions that have no directory. That is normal for a partition that was never
/// written, whose recovery point equals its start offset. If an entry shows durable records of a known topic, they are
/// reported as missing. The exception is a partition that `names` shows as deleted or moved aside, because the broker
/// may have crashed before it rewrote the checkpoints. The next startup drops the entries that indicate no loss.
fn check_entries(log_dir: &Path, names: &BTreeSet<String>, report: &mut LogDirReport) {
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
                !was_retired(names, topic, partition, *id)
            };
            let is_missed = name == RECOVERY_POINTS
                && report.topics.get(key).is_some_and(is_expected)
                && start < *offset;
            if is_missed && topic != METADATA_TOPIC {
                let path = log_dir.join(format!("{topic}-{partition}"));
                report.lost.push((topic.clone(), PartitionIndex(*partition), path));
            }
            if is_missed && report.clean_stop && topic != METADATA_TOPIC {
                let problem =
                    format!("{topic}-{partition} is gone, with its records up to offset {offset}");
                report.findings.push(Finding::of(log_dir.join(name), Meaning::Missing, problem));
                continue;
            }
            // A checkpoint entry with offset 0 covers no records, so its partition directory need not exist.
            if *offset > 0 && report.clean_stop && topic != METADATA_TOPIC {
                let problem = format!("it speaks of {topic}-{partition}, which is not there");
                let finding = Finding::of(log_dir.join(name), Meaning::Leftover, problem);
                report.findings.push(finding);
            }
        }
    }
}

fn read_offsets(
    disk: &dyn Disk,
    log_dir: &Path,
    name: &str,
    findings: &mut Vec<Finding>,
) -> Result<Option<Offsets>, DiskError> {
    let path = log_dir.join(name);
    let bytes = read_whole(disk, &path, FILE_BYTES_MAX)?;
    // Treat an empty file as missing rather than corrupt, because Apache Kafka creates checkpoint files empty and fills
    // them later.
    let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()) else { return Ok(None) };
    match parse_offsets(&String::from_utf8_lossy(&bytes)) {
        Ok(offsets) => Ok(Some(offsets)),
        Err(problem) => {
            // An unparsable checkpoint counts as rebuildable, because the next startup then checks every log from its
            // beginning.
            findings.push(Finding::of(path, Meaning::Rebuildable, problem));
            Ok(None)
        }
    }
}
