//! Reads the journal of a log folder without replaying it. After a crash it knows more than the checkpoints.

use super::folder::Surroundings;
use super::partition::PartitionReport;
use crate::disk::{Disk, DiskError};
use crate::journal::{Key, Known, read_known};
use headwater_types::{PartitionIndex, TopicId};
use std::collections::BTreeMap;
use std::path::Path;

/// The journal's knowledge of the logs in its folder.
#[derive(Debug)]
pub struct JournalReport {
    /// With each log: whether the journal holds records of it.
    logs: BTreeMap<Key, (Known, bool)>,
}

/// Reads the whole journal of a log folder, and changes nothing. A missing journal is an empty one.
///
/// # Errors
/// When a file cannot be read.
pub fn check_journal(disk: &dyn Disk, folder: &Path) -> Result<JournalReport, DiskError> {
    Ok(JournalReport { logs: read_known(disk, folder)? })
}

impl JournalReport {
    /// Whether it holds records of a partition. After a power cut the segments may lack them until the journal is replayed.
    pub fn has_records(&self, topic: TopicId, partition: PartitionIndex) -> bool {
        self.logs.get(&(topic, partition)).is_some_and(|(_, has_records)| *has_records)
    }

    /// Moves the recovery point of a checked partition to the end of the records that its own files must have.
    pub fn complete(&self, partition: &PartitionReport, around: Surroundings) -> Surroundings {
        let key = partition.topic_id.zip(partition.partition.as_ref().map(|(_, index)| *index));
        let Some((known, has_records)) = key.and_then(|key| self.logs.get(&key)) else {
            return around;
        };
        let end = if *has_records { known.recovery_point } else { known.end };
        // A checkpoint from before a truncation may be too high.
        let checkpointed = around.recovery_point.filter(|_| !known.truncated);
        Surroundings { recovery_point: checkpointed.max(Some(end)), ..around }
    }
}
