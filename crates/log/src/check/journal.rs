//! Reads a log directory's journal without replaying it. After a crash, the journal is more recent than the
//! checkpoints.

use super::finding::{Finding, Meaning};
use super::log_dir::CheckpointedState;
use super::partition::PartitionReport;
use crate::disk::{Disk, DiskError, OpenMode};
use crate::journal::{DurableOffsets, Key, Replay};
use crate::log_dir::parts::Checkpoints;
use headwater_types::{PartitionIndex, TopicId};
use std::collections::BTreeMap;
use std::path::Path;

/// The state of a log directory's logs according to its journal.
#[derive(Debug)]
pub struct JournalReport {
    /// For each log, the durable offsets that the journal recorded, and whether the journal holds any of the log's
    /// records.
    logs: BTreeMap<Key, (DurableOffsets, bool)>,
}

/// Reads the whole journal of a log directory, and changes nothing. A missing journal counts as empty.
///
/// # Errors
/// When a file cannot be read.
pub fn check_journal(disk: &dyn Disk, log_dir: &Path) -> Result<JournalReport, DiskError> {
    Ok(JournalReport { logs: Replay::read(disk, log_dir, OpenMode::Read)?.into_durable_offsets() })
}

/// Finds the files that startup would list in [`LogDir::damaged_files`](crate::LogDir::damaged_files), and
/// changes nothing.
///
/// # Errors
/// When a file cannot be read.
pub fn find_damaged_files(disk: &dyn Disk, log_dir: &Path) -> Result<Vec<Finding>, DiskError> {
    let (_, mut names) = Checkpoints::load(disk, log_dir)?;
    names.extend(Replay::read(disk, log_dir, OpenMode::Read)?.damaged_files());
    let problem =
        "it is damaged, so logs may lack their newest records, or serve deleted records again";
    Ok(names
        .iter()
        .map(|name| Finding::of(log_dir.join(name), Meaning::Damaged, problem))
        .collect())
}

impl JournalReport {
    /// Whether the journal holds records of this partition. After a power cut, the segments may lack them until the
    /// journal is replayed.
    pub fn has_records(&self, topic: TopicId, partition: PartitionIndex) -> bool {
        self.logs.get(&(topic, partition)).is_some_and(|(_, has_records)| *has_records)
    }

    /// Returns `checkpointed_state` with the recovery point updated from the journal. The partition's segments must
    /// hold all records before that point.
    pub fn complete(
        &self,
        partition: &PartitionReport,
        checkpointed_state: CheckpointedState,
    ) -> CheckpointedState {
        let key = partition.topic_id.zip(partition.partition.as_ref().map(|(_, index)| *index));
        let Some((known, has_records)) = key.and_then(|key| self.logs.get(&key)) else {
            return checkpointed_state;
        };
        let end = if *has_records { known.recovery_point } else { known.end };
        // Ignore the checkpointed recovery point if the journal shows a truncation, because the checkpoint may predate
        // the truncation and be too high.
        let checkpointed = checkpointed_state.recovery_point.filter(|_| !known.truncated);
        CheckpointedState { recovery_point: checkpointed.max(Some(end)), ..checkpointed_state }
    }
}
