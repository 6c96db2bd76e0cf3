//! The place of a sink in a partition. The sink stores it, and the worker judges it.

use std::fmt::Debug;
use std::sync::Arc;

/// A sink's place in one partition. See [`SinkTask::positions`](crate::SinkTask::positions).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SinkPosition {
    /// The offset of the next record.
    pub next: i64,
    /// The worker's proof of the log and the group that the offset belongs to. It has at most 255 ASCII characters.
    ///
    /// An offset that a person has set, or that an earlier release has stored, has none.
    pub checkpoint: Option<String>,
    /// The result of [`Topics::id`](crate::Topics::id), if an earlier release has stored it. It counts only without a
    /// checkpoint, and the worker never sets it.
    pub topic_id: Option<String>,
}

impl SinkPosition {
    /// A position without a topic id.
    pub fn new(next: i64, checkpoint: Option<String>) -> Self {
        Self { next, checkpoint, topic_id: None }
    }

    /// The sink would have a position if it had the partition's records. The worker gives it those that the group has
    /// already read.
    pub fn missing() -> Self {
        Self::new(i64::MIN, None)
    }
}

/// The worker's decision for one partition. See [`SinkTask::resume`](crate::SinkTask::resume).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SinkStart {
    /// The task gets the records from here on.
    pub position: SinkPosition,
    /// The relation to the records that the sink has got earlier.
    pub reason: StartReason,
}

impl SinkStart {
    /// A decision.
    pub fn new(position: SinkPosition, reason: StartReason) -> Self {
        Self { position, reason }
    }
}

/// The reason for a [`SinkStart`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartReason {
    /// No stored record comes again. The start may lie after the stored position, past skipped or expired records.
    /// It is also the reason if the sink has no position and the worker knows of no change.
    Continued,
    /// A person has reset or replaced the consumer group. The log is the same, so stored records may come again.
    Reset,
    /// The topic was deleted and created again. A position without a checkpoint may also be another cluster's.
    Recreated,
    /// The stored position belongs to another cluster.
    OtherCluster,
    /// The log was restored from a backup, or has lost its end.
    Restored,
}

impl StartReason {
    /// Whether new records may have the offsets of other records that the sink has stored.
    pub fn reuses_offsets(self) -> bool {
        matches!(self, Self::Recreated | Self::OtherCluster | Self::Restored)
    }
}

/// The checkpoints of some records of one partition. The worker implements it.
pub trait Checkpoints: Debug + Send + Sync {
    /// The checkpoint after the record with this offset.
    fn after(&self, offset: i64) -> Option<String>;
}

/// Leaves the checkpoints out of a comparison, because the place alone identifies a record.
#[derive(Clone, Debug, Default)]
pub(crate) struct Proof(pub Option<Arc<dyn Checkpoints>>);

impl PartialEq for Proof {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Proof {}
