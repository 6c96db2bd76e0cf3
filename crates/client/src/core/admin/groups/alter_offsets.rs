//! OffsetCommit from a non-member: sets the offsets of a group without members.

use super::GroupOffsets;
use crate::core::admin::{PartitionKey, by_topic, text};
use crate::core::operation::{Answers, Operation, key_result};
use crate::core::{Advice, Destination, Refusal, Subject};
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse,
};
use headwater_types::LeaderEpoch;

/// The last version that identifies topics by name.
const VERSION_BY_NAME: i16 = 9;

/// Sets the offsets of a group without members. Creates the group if it does not exist.
#[derive(Clone, Debug, Default)]
pub struct AlterGroupOffsets {
    /// The group.
    pub group: String,
    /// The offsets to commit, by partition.
    pub offsets: GroupOffsets,
}

impl Operation for AlterGroupOffsets {
    type Key = PartitionKey;
    type Value = ();
    type Request = OffsetCommitRequest;

    fn keys(&self) -> Vec<PartitionKey> {
        self.offsets.keys().cloned().collect()
    }

    fn subject(&self, key: &PartitionKey) -> Subject {
        key.subject()
    }

    fn destination(&self, _key: &PartitionKey) -> Destination {
        super::coordinator(&self.group)
    }

    fn version_max(&self) -> i16 {
        VERSION_BY_NAME
    }

    fn request(
        &self,
        keys: &[PartitionKey],
        _version: i16,
    ) -> Result<OffsetCommitRequest, &'static str> {
        let mut topics = Vec::new();
        for (topic, partitions) in by_topic(keys) {
            let committed = partitions.into_iter().filter_map(|partition| {
                let place = self.offsets.get(&PartitionKey::new(topic, partition))?;
                Some(OffsetCommitRequestPartition {
                    partition_index: partition,
                    committed_offset: place.offset,
                    committed_leader_epoch: place.leader_epoch.unwrap_or(LeaderEpoch::NONE).0,
                    committed_metadata: Some(text(&place.metadata)),
                    ..Default::default()
                })
            });
            let partitions = committed.collect();
            topics.push(OffsetCommitRequestTopic {
                name: text(topic),
                partitions,
                ..Default::default()
            });
        }
        Ok(OffsetCommitRequest { group_id: text(&self.group), topics, ..Default::default() })
    }

    fn answered(
        &self,
        _keys: &[PartitionKey],
        response: OffsetCommitResponse,
        _version: i16,
    ) -> Answers<Self> {
        let each = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| {
                let key = PartitionKey::new(topic.name.to_string(), partition.partition_index);
                key_result(self, key, partition.error_code, None, ())
            })
        });
        each.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        super::advice(refusal)
    }
}
