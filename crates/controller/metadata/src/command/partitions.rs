//! Commands about the state of single partitions.

use headwater_types::{BrokerId, DirectoryId, LeaderEpoch, PartitionIndex, TopicPartition};

/// A leader's request to change the ISRs of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterPartition {
    /// The broker id of the leader that sends the request.
    pub broker: BrokerId,
    /// The leader's broker epoch.
    pub broker_epoch: i64,
    /// The partitions.
    pub partitions: Vec<PartitionAlteration>,
}

/// The proposed ISR of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionAlteration {
    /// The partition.
    pub partition: TopicPartition,
    /// The sender's leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the sender last saw.
    pub partition_epoch: i32,
    /// The new ISR. Each replica has the broker epoch that the leader knows, or -1 to skip that check.
    pub new_isr: Vec<(BrokerId, i64)>,
    /// Whether the leader is still recovering from an unclean election.
    pub leader_recovering: bool,
}

/// A partition's state after [`AlterPartition`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlteredPartition {
    /// The leader.
    pub leader: Option<BrokerId>,
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The ISR.
    pub isr: Vec<BrokerId>,
    /// The partition epoch.
    pub partition_epoch: i32,
    /// Whether the leader is still recovering.
    pub leader_recovering: bool,
}

/// A broker's report of the log directories that hold its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignReplicasToDirs {
    /// The reporting broker.
    pub broker: BrokerId,
    /// The reporting broker's epoch.
    pub broker_epoch: i64,
    /// The replicas.
    pub replicas: Vec<ReplicaDirectory>,
}

/// The log directory of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaDirectory {
    /// The partition.
    pub partition: TopicPartition,
    /// The log directory's id.
    pub directory: DirectoryId,
}

/// Moves partitions to other brokers, or cancels such moves (KIP-455).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReassignPartitions {
    /// The partitions.
    pub partitions: Vec<Reassignment>,
    /// Whether a reassignment may change a partition's replication factor (KIP-860).
    pub allow_replication_factor_change: bool,
}

/// The target replicas of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: PartitionIndex,
    /// The target replicas, with the preferred leader first. `None` cancels the reassignment in progress.
    pub replicas: Option<Vec<BrokerId>>,
}

/// Runs leader elections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectLeaders {
    /// The type of election.
    pub election: ElectionType,
    /// The partitions to elect leaders for, or `None` for all.
    pub partitions: Option<Vec<TopicPartition>>,
}

/// The type of a leader election, with Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ElectionType {
    /// Elect the preferred (first) replica, if it is in the ISR.
    Preferred = 0,
    /// Any live replica, if there is no leader; acknowledged records may be lost.
    Unclean = 1,
}
