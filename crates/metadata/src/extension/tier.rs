//! Tiered storage metadata: the tiered topics, and the remote data that awaits deletion.

use headwater_types::{LeaderEpoch, TopicId, Uuid};
use std::collections::BTreeSet;

/// A topic with tiered storage.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TierTopic {
    pub topic_id: TopicId,
    /// Identifies the topic's directory in the remote store. A new id is generated each time tiering is enabled.
    pub tier_id: Uuid,
    /// The partitions that have uploaded a segment. Their manifests must exist.
    pub uploaded: BTreeSet<i32>,
}

/// The remote directory of a topic that was deleted, or is no longer tiered.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TierDeletion {
    pub name: String,
    pub tier_id: Uuid,
}

/// A change of the tiered storage metadata that a broker requests. Each is safe to repeat.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum TierChange {
    /// Reports partitions that have a segment in the remote store, each as topic id, tier id and partition index. An
    /// entry with an outdated tier id is ignored.
    Uploaded(Vec<(TopicId, Uuid, i32)>),
    /// The remote directory with this tier id is now empty.
    Deleted(Uuid),
    /// Creates a topic from a directory in the remote store, with leader epochs of at least `epoch`. The tier id must
    /// not be in use by another topic, or being deleted.
    Restore {
        name: String,
        tier_id: Uuid,
        partitions: i32,
        replication_factor: i16,
        epoch: LeaderEpoch,
        uploaded: Vec<i32>,
        configs: Vec<(String, String)>,
    },
}
