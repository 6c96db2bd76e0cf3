//! The consumer group metadata that a transactional producer needs.

use super::admin::PartitionKey;
use headwater_types::LeaderEpoch;
use std::collections::BTreeMap;

/// A group member's identity. A consumer provides it, and a transaction commits offsets on that member's behalf.
#[derive(Clone, Debug, Eq)]
#[non_exhaustive]
pub struct GroupMember {
    /// `group.id`
    pub group: String,
    /// The member id at the coordinator.
    pub member_id: String,
    /// The member's epoch, or its group's generation.
    pub epoch: i32,
    /// `group.instance.id`
    pub instance_id: Option<String>,
    /// The consumer's next offsets, each with the leader epoch of the record before it.
    positions: BTreeMap<PartitionKey, (i64, LeaderEpoch)>,
    metadata: BTreeMap<PartitionKey, String>,
}

impl GroupMember {
    /// Creates the identity for a program that commits offsets to a group without joining it. No rebalance can fence
    /// its commits.
    pub fn outside(group: impl Into<String>) -> Self {
        Self {
            group: group.into(),
            member_id: String::new(),
            epoch: -1,
            instance_id: None,
            positions: BTreeMap::new(),
            metadata: BTreeMap::new(),
        }
    }

    /// Records the leader epoch of the record before `offset`. A transaction that commits this offset stores the epoch
    /// with it, so that the next consumer detects a truncation (KIP-320). A consumer does this automatically for its
    /// current positions.
    pub fn set_position(&mut self, partition: PartitionKey, offset: i64, epoch: LeaderEpoch) {
        self.positions.insert(partition, (offset, epoch));
    }

    /// Sets the metadata that a transaction commits with the partition's offset. Kafka Streams keeps its stream time
    /// there.
    pub fn set_metadata(&mut self, partition: PartitionKey, metadata: String) {
        self.metadata.insert(partition, metadata);
    }

    /// The offset metadata that [`GroupMember::set_metadata`] stored for this partition.
    pub fn metadata(&self, partition: &PartitionKey) -> Option<&str> {
        self.metadata.get(partition).map(String::as_str)
    }

    /// The leader epoch of the record before an offset, or [`LeaderEpoch::NONE`] unless `set_position` recorded exactly
    /// this offset.
    pub fn leader_epoch_before(&self, partition: &PartitionKey, offset: i64) -> LeaderEpoch {
        let position = self.positions.get(partition).filter(|(next, _)| *next == offset);
        position.map_or(LeaderEpoch::NONE, |(_, epoch)| *epoch)
    }
}

/// Compares only the member's identity and epoch. Positions and metadata are ignored, because they change as the member
/// consumes.
impl PartialEq for GroupMember {
    fn eq(&self, other: &Self) -> bool {
        let Self { group, member_id, epoch, instance_id, positions: _, metadata: _ } = self;
        (group, member_id, epoch, instance_id)
            == (&other.group, &other.member_id, &other.epoch, &other.instance_id)
    }
}
