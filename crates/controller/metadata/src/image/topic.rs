//! The cluster metadata of a topic and its partitions.

use super::{BrokerImage, Configs};
use headwater_types::{BrokerId, DirectoryId, LeaderEpoch, PartitionIndex, TopicId};
use rpds::VectorSync;
use std::sync::Arc;

/// The sentinel value of `min.insync.replicas` when neither the topic nor the brokers set it.
pub const MIN_IN_SYNC_UNSET: u8 = 0;

/// The default `min.insync.replicas` for a replication factor. With three replicas, a value of 2 tolerates one failure
/// and still puts every acknowledged record on two disks.
pub const fn default_min_in_sync(replicas: usize) -> usize {
    if replicas >= 3 { 2 } else { 1 }
}

/// A topic.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicImage {
    /// The topic id.
    pub id: TopicId,
    /// The topic name.
    pub name: Arc<str>,
    /// The topic's config overrides.
    pub configs: Arc<Configs>,
    /// The topic's partitions. The position in the vector is the partition index.
    pub(super) partitions: VectorSync<PartitionImage>,
}

impl TopicImage {
    /// Returns the partition with this index, if the topic has it.
    pub fn partition(&self, index: PartitionIndex) -> Option<&PartitionImage> {
        self.partitions.get(usize::try_from(index.0).ok()?)
    }

    /// All partitions in order.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionIndex, &PartitionImage)> {
        (0..).map(PartitionIndex).zip(self.partitions.iter())
    }

    /// The replica to which a partition's leader is asked to transfer its leadership.
    pub fn next_leader(&self, index: PartitionIndex) -> Option<BrokerId> {
        self.partition(index)?.next_leader
    }

    /// How many partitions it has.
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// The replica count of its first partition, which new partitions also get, as in Kafka. Replicas that a
    /// reassignment removes do not count.
    pub fn replication_factor(&self) -> usize {
        self.partitions.first().map_or(0, |state| state.target_replicas().len())
    }
}

/// A partition's metadata: its replicas, ISR, leader and epochs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionImage {
    /// The assigned replicas, with the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The log directory of each replica, in the order of `replicas`; [`DirectoryId::ZERO`] if the broker has not
    /// chosen one yet.
    pub directories: Vec<DirectoryId>,
    /// The in-sync replicas, a subset of `replicas`.
    pub isr: Vec<BrokerId>,
    /// The eligible leader replicas (KIP-966): replicas outside the ISR that are still safe to elect.
    pub elr: Vec<BrokerId>,
    /// The last leader, if `isr` is empty.
    pub last_known_elr: Vec<BrokerId>,
    /// The replicas that a reassignment adds.
    pub adding_replicas: Vec<BrokerId>,
    /// The replicas that a reassignment removes.
    pub removing_replicas: Vec<BrokerId>,
    /// The leader, if it has one now.
    pub leader: Option<BrokerId>,
    /// Increases with each leader change.
    pub leader_epoch: LeaderEpoch,
    /// Increases with each change of this state. AlterPartition checks it.
    pub partition_epoch: i32,
    /// Whether the leader was elected uncleanly and has not recovered yet.
    pub leader_recovering: bool,
    /// The replicas that have left the ISR and the ELR and still have their logs. The last one to leave comes first,
    /// because it has the most committed records. An unclean election tries them in this order.
    pub former_isr: Vec<BrokerId>,
    /// The in-sync replica to which the leader is asked to transfer its leadership.
    pub next_leader: Option<BrokerId>,
}

impl PartitionImage {
    /// The log directory of one replica.
    pub fn directory_of(&self, broker: BrokerId) -> Option<DirectoryId> {
        let index = self.replicas.iter().position(|&replica| replica == broker)?;
        self.directories.get(index).copied()
    }

    /// Whether a replica may lead and be in sync: its broker is active and has the replica's log directory. A directory
    /// that has not been reported yet counts as online.
    pub fn is_online_on(&self, broker: &BrokerImage) -> bool {
        let directory = self.directory_of(broker.id).unwrap_or(DirectoryId::ZERO);
        let has_folder = directory.is_zero() || broker.log_dirs.contains(&directory);
        broker.is_active() && has_folder
    }

    /// The minimum ISR size for a write with acks=all. `configured` is `min.insync.replicas` or [`MIN_IN_SYNC_UNSET`].
    /// The result is capped at the replica count. That count excludes replicas being added by a reassignment, so that
    /// producers need not wait for them to catch up.
    pub fn min_in_sync(&self, configured: usize) -> usize {
        let replicas = self.replicas.len().saturating_sub(self.adding_replicas.len());
        if configured == usize::from(MIN_IN_SYNC_UNSET) {
            return default_min_in_sync(replicas);
        }
        configured.min(replicas)
    }

    /// Whether `broker` has the partition's only replica. New replicas of a reassignment do not count until they are in
    /// the ISR or ELR.
    pub fn has_only_copy_on(&self, broker: BrokerId) -> bool {
        self.original_replicas() == [broker]
            && self.isr.iter().chain(&self.elr).all(|&id| id == broker)
    }

    /// The last leader of a leaderless partition, unless that replica has lost its log.
    pub fn last_known_leader(&self) -> Option<BrokerId> {
        self.last_known_elr.first().copied()
    }

    /// A copy with the next partition epoch.
    pub(crate) fn with_next_partition_epoch(&self) -> Self {
        let mut next = self.clone();
        next.partition_epoch = self.partition_epoch.saturating_add(1);
        next
    }

    /// Whether a reassignment is in progress.
    pub fn is_reassigning(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// The replicas, excluding those that an ongoing reassignment is adding.
    pub fn original_replicas(&self) -> Vec<BrokerId> {
        self.replicas.iter().copied().filter(|id| !self.adding_replicas.contains(id)).collect()
    }

    /// The replicas without those that a reassignment removes.
    pub fn target_replicas(&self) -> Vec<BrokerId> {
        self.replicas.iter().copied().filter(|id| !self.removing_replicas.contains(id)).collect()
    }

    /// Whether the partition is led by its preferred replica, the first in its assignment.
    pub fn has_preferred_leader(&self) -> bool {
        self.leader.is_some() && self.leader == self.replicas.first().copied()
    }
}
