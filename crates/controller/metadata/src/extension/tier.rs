//! Tiered storage metadata: the store's identity, the tiered topics, and the remote data that awaits deletion.

use crate::image::PartitionImage;
use crate::version;
use headwater_types::{LeaderEpoch, Offset, TopicId, TopicPartition, Uuid};
use std::collections::BTreeSet;

/// A topic with tiered storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierTopic {
    pub topic_id: TopicId,
    /// Identifies the topic's directory in the remote store. A new id is generated each time tiering is enabled.
    pub tier_id: Uuid,
    /// The partitions that have uploaded a segment. Their manifests must exist.
    pub uploaded: BTreeSet<i32>,
    /// The leader epoch that began with the last [`TierChange::Resume`].
    pub resume_epoch: Option<LeaderEpoch>,
}

/// The remote directory of a topic that was deleted, or is no longer tiered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierDeletion {
    pub name: String,
    pub tier_id: Uuid,
}

/// The cluster's store, and the generation that tells this cluster from its older copies. A generation is recorded here
/// first, and then written to the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierStore {
    pub id: Uuid,
    pub generation: u64,
    /// A random id of the generation, because two copies of a cluster may count to the same number.
    pub token: Uuid,
    /// The token that the store has until `token` is written there, or zero.
    pub previous_token: Uuid,
}

/// The recorded events that allow a partition's manifest and log to differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TierPartition {
    /// The leader epoch that began with the last unclean election. It may cut a manifest of an earlier epoch.
    pub unclean_epoch: Option<LeaderEpoch>,
    /// A log start offset that the store refused to take, and the epoch of the leader that chose it.
    pub start: Option<(Offset, LeaderEpoch)>,
}

impl TierPartition {
    /// Whether this change gives up the records that the new leader lacks. The return of the last leader does not,
    /// because a copy of its disks looks the same.
    pub fn is_unclean_election(old: &PartitionImage, new: &PartitionImage) -> bool {
        let had_all = |leader| {
            old.isr.contains(&leader)
                || old.elr.contains(&leader)
                || old.last_known_leader() == Some(leader)
        };
        new.leader_recovering && new.leader.is_some_and(|leader| !had_all(leader))
    }
}

/// A change of the tiered storage metadata that a broker requests. Each is safe to repeat.
#[derive(Clone, Debug, PartialEq)]
pub enum TierChange {
    /// Reports partitions that have a segment in the remote store, each as topic id, tier id and partition index. An
    /// entry with an outdated tier id is ignored.
    Uploaded(Vec<(TopicId, Uuid, i32)>),
    /// The remote directory with this tier id is now empty.
    Deleted(Uuid),
    /// Records the store's next generation, unless the recorded token is no longer `replaces`. Zero stands for none.
    Renew { replaces: Uuid, store: TierStore },
    /// Lets a topic's partitions continue behind the end of their manifests, with leader epochs far above `epoch`.
    Resume { topic: TopicId, epoch: LeaderEpoch },
    /// Records a log start offset while the store refuses writes. It is ignored unless `epoch` is the current one.
    MoveStart { partition: TopicPartition, tier_id: Uuid, start: Offset, epoch: LeaderEpoch },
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

impl TierChange {
    /// Under this name, the configs of a `Restore` may have `TOPIC_ID@CLUSTER_ID`: the topic's identity in the lost
    /// cluster. It is not stored as a config, and an earlier controller rejects it.
    pub const IDENTITY: &'static str = "headwater.restored.identity";

    /// The minimum `headwater.version` at which a controller can read this change.
    pub(crate) fn level(&self) -> i16 {
        match self {
            Self::Uploaded(_) | Self::Deleted(_) | Self::Restore { .. } => version::TIERS,
            Self::Renew { .. } | Self::Resume { .. } | Self::MoveStart { .. } => version::RECOVERY,
        }
    }
}
