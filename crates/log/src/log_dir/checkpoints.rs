//! The four checkpoint files of a log directory, as one table.
//!
//! Kafka's files identify a partition only by topic name and index. A fifth file, our own, adds each entry's topic id.
//! It distinguishes an entry whose directory was lost from one left by an earlier topic with the same name.

use super::names::was_retired;
use super::{FoundPartition, METADATA_TOPIC, PartitionCheckpoint};
use crate::checkpoint::{
    FILE_BYTES_MAX, Offsets, Topics, parse_offsets, parse_topics, partitions_to_text,
};
use crate::disk::{Disk, DiskError, read_whole, write_whole_durably};
use crate::log::LogIdentity;
use headwater_types::{EndOffset, Offset, PartitionIndex, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub(crate) const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
pub(crate) const LOG_STARTS: &str = "log-start-offset-checkpoint";
pub(crate) const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
pub(crate) const CLEANED: &str = "cleaner-offset-checkpoint";
pub(crate) const TOPICS: &str = ".headwater-topics";

type Key = (String, i32);

/// The checkpoint entries of all partitions.
#[derive(Debug, Default)]
pub(crate) struct Checkpoints {
    by_partition: BTreeMap<Key, PartitionCheckpoint>,
    /// The topic id of each entry, if it is known.
    topics: Topics,
    /// The content of `.headwater-topics` on disk.
    topics_written: String,
    /// Entries that were removed in memory but are still in the files.
    removed: BTreeSet<Key>,
    /// The offset files that were missing or empty at load time.
    empty_files: Vec<&'static str>,
}

impl Checkpoints {
    /// Reads the checkpoint files, treating a damaged one as missing. Also returns the names of damaged recovery point
    /// and log start offset files, because without them a log may end or start too early.
    pub fn load(disk: &dyn Disk, log_dir: &Path) -> Result<(Self, Vec<&'static str>), DiskError> {
        let text_of = |name| -> Result<String, DiskError> {
            let bytes = read_whole(disk, &log_dir.join(name), FILE_BYTES_MAX)?.unwrap_or_default();
            Ok(String::from_utf8_lossy(&bytes).into_owned())
        };
        let (mut damaged, mut empty_files) = (Vec::new(), Vec::new());
        let mut read = |name| -> Result<Offsets, DiskError> {
            let text = text_of(name)?;
            let offsets = parse_offsets(&text);
            empty_files.extend(text.is_empty().then_some(name));
            // An empty file is not damaged: Apache Kafka creates checkpoint files empty, and fills them later.
            if offsets.is_err() && !text.is_empty() && [RECOVERY_POINTS, LOG_STARTS].contains(&name)
            {
                damaged.push(name);
            }
            Ok(offsets.unwrap_or_default())
        };
        let mut loaded = Self::default();
        for (key, offset) in read(RECOVERY_POINTS)? {
            loaded.by_partition.entry(key).or_default().recovery_point = EndOffset(offset);
        }
        for (key, offset) in read(LOG_STARTS)? {
            loaded.by_partition.entry(key).or_default().log_start = Offset(offset);
        }
        for (key, offset) in read(HIGH_WATERMARKS)? {
            loaded.by_partition.entry(key).or_default().high_watermark = EndOffset(offset);
        }
        for (key, offset) in read(CLEANED)? {
            loaded.by_partition.entry(key).or_default().cleaned_to = Offset(offset);
        }
        loaded.empty_files = empty_files;
        loaded.topics_written = text_of(TOPICS)?;
        loaded.topics = parse_topics(&loaded.topics_written).unwrap_or_default();
        Ok((loaded, damaged))
    }

    /// The recovery point and log start files that are missing or empty, although a later file was written.
    pub fn lost_files(&self) -> impl Iterator<Item = &'static str> {
        let was_written = !self.topics.is_empty() || !self.empty_files.contains(&HIGH_WATERMARKS);
        let names = [RECOVERY_POINTS, LOG_STARTS].into_iter();
        names.filter(move |name| was_written && self.empty_files.contains(name))
    }

    /// Uses the high watermarks as recovery points. That is right only if they cover just synced records.
    pub fn restore_recovery_points(&mut self) {
        for known in self.by_partition.values_mut() {
            known.recovery_point = known.high_watermark;
        }
    }

    /// Drops the entries of partitions without a directory, and returns whether any was dropped. A lost partition keeps
    /// its entry. It counts as lost if it had durable records, and no directory in `names` shows that it was deleted or
    /// moved aside.
    pub fn retain(&mut self, found: &[FoundPartition], names: &BTreeSet<String>) -> bool {
        let mut there = BTreeSet::new();
        for found in found {
            let key = (found.topic.clone(), found.partition.0);
            // If the checkpoint entry shows durable records, do not overwrite its topic id with the directory's. A
            // mismatch means that the directory's id is corrupt, or the directory was replaced.
            let is_promised = self.topics.contains_key(&key)
                && self
                    .by_partition
                    .get(&key)
                    .is_some_and(PartitionCheckpoint::has_durable_records);
            if let Some(id) = found.topic_id.filter(|_| !is_promised) {
                self.topics.insert(key.clone(), id);
            }
            there.insert(key);
        }
        let before = self.by_partition.len();
        let topics = &self.topics;
        self.by_partition.retain(|key, checkpoint| {
            let (topic, partition) = (&key.0, PartitionIndex(key.1));
            let is_missed = || {
                checkpoint.has_durable_records()
                    && topics.get(key).is_some_and(|id| !was_retired(names, topic, partition, *id))
            };
            there.contains(key) || topic == METADATA_TOPIC || is_missed()
        });
        let left = &self.by_partition;
        self.topics.retain(|key, _| left.contains_key(key));
        left.len() != before
    }

    /// The topic id of a partition's entry, if the entry shows durable records.
    pub fn topic_with_durable_records(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Option<TopicId> {
        let id = self.topics.get(&(topic.to_owned(), partition.0))?;
        self.get(topic, partition).has_durable_records().then_some(*id)
    }

    /// Whether `.headwater-topics` existed at load time, or was written since.
    pub fn has_topics_file(&self) -> bool {
        !self.topics_written.is_empty()
    }

    pub fn get(&self, topic: &str, partition: PartitionIndex) -> PartitionCheckpoint {
        self.by_partition.get(&(topic.to_owned(), partition.0)).copied().unwrap_or_default()
    }

    /// A partition's entry, if it is known to belong to this topic id.
    pub fn entry_for(&self, identity: &LogIdentity) -> Option<PartitionCheckpoint> {
        let key = (identity.topic.clone(), identity.partition.0);
        self.topics.get(&key).filter(|id| **id == identity.topic_id)?;
        self.by_partition.get(&key).copied()
    }

    pub fn set(&mut self, identity: &LogIdentity, checkpoint: PartitionCheckpoint) {
        let key = (identity.topic.clone(), identity.partition.0);
        self.topics.insert(key.clone(), identity.topic_id);
        self.by_partition.insert(key, checkpoint);
    }

    pub fn remove(&mut self, topic: &str, partition: PartitionIndex) {
        let key = (topic.to_owned(), partition.0);
        self.topics.remove(&key);
        if self.by_partition.remove(&key).is_some() {
            self.removed.insert(key);
        }
    }

    /// Whether the files still have an entry that was removed in memory.
    pub fn has_stale_entry_on_disk(&self, topic: &str, partition: PartitionIndex) -> bool {
        self.removed.contains(&(topic.to_owned(), partition.0))
    }

    /// Serialises the current entries.
    pub fn to_files(&self) -> CheckpointFiles {
        CheckpointFiles {
            // Write the log start offsets first, because a recovery point is meaningless without its log start.
            texts: [
                self.text(LOG_STARTS, |known| Some(known.log_start.0).filter(|start| *start > 0)),
                self.text(RECOVERY_POINTS, |known| Some(known.recovery_point.0)),
                self.text(HIGH_WATERMARKS, |known| Some(known.high_watermark.0)),
                self.text(CLEANED, |known| Some(known.cleaned_to.0).filter(|end| *end > 0)),
            ],
            topics: Some(partitions_to_text(&self.topics))
                .filter(|text| *text != self.topics_written),
            removed: self.removed.clone(),
        }
    }

    fn text(
        &self,
        name: &'static str,
        value: impl Fn(&PartitionCheckpoint) -> Option<i64>,
    ) -> (&'static str, String) {
        let offsets: Offsets = self
            .by_partition
            .iter()
            .filter_map(|(key, known)| Some((key.clone(), value(known)?)))
            .collect();
        (name, partitions_to_text(&offsets))
    }

    /// Records that `files` were written.
    pub fn mark_written(&mut self, files: CheckpointFiles) {
        self.removed.retain(|key| !files.removed.contains(key));
        self.topics_written =
            files.topics.unwrap_or_else(|| std::mem::take(&mut self.topics_written));
    }
}

/// A snapshot of the checkpoint entries, serialised and ready to write.
#[derive(Debug)]
pub(crate) struct CheckpointFiles {
    /// The name and content of each file, in the order in which they are written.
    texts: [(&'static str, String); 4],
    /// The new content of `.headwater-topics`, if it has changed.
    topics: Option<String>,
    /// The entries that were removed in memory. Writing these files removes them from disk too.
    removed: BTreeSet<Key>,
}

impl CheckpointFiles {
    /// Durably writes the checkpoint files.
    pub fn write(&self, disk: &dyn Disk, log_dir: &Path) -> Result<(), DiskError> {
        for (name, text) in &self.texts {
            write_whole_durably(disk, &log_dir.join(name), text.as_bytes())?;
        }
        // Write the topic ids last, so that an old topic's offsets are never attributed to a new topic.
        if let Some(topics) = &self.topics {
            write_whole_durably(disk, &log_dir.join(TOPICS), topics.as_bytes())?;
        }
        Ok(())
    }
}
