//! OffsetDelete: deletes a group's committed offsets for some partitions.

use crate::core::admin::{PartitionKey, by_topic, text};
use crate::core::operation::{Answers, Operation, key_result};
use crate::core::{Advice, Destination, Refusal, Subject};
use headwater_protocol::Request;
use headwater_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
    OffsetDeleteResponse,
};

/// Deletes offsets of a group, in topics that no member is subscribed to.
#[derive(Clone, Debug, Default)]
pub struct DeleteGroupOffsets {
    /// The group.
    pub group: String,
    /// The partitions whose offsets are deleted.
    pub partitions: Vec<PartitionKey>,
}

impl Operation for DeleteGroupOffsets {
    type Key = PartitionKey;
    type Value = ();
    type Request = OffsetDeleteRequest;

    fn keys(&self) -> Vec<PartitionKey> {
        self.partitions.clone()
    }

    fn subject(&self, key: &PartitionKey) -> Subject {
        key.subject()
    }

    fn destination(&self, _key: &PartitionKey) -> Destination {
        super::coordinator(&self.group)
    }

    fn request(
        &self,
        keys: &[PartitionKey],
        _version: i16,
    ) -> Result<OffsetDeleteRequest, &'static str> {
        let partition = |partition_index| OffsetDeleteRequestPartition { partition_index };
        let topics = by_topic(keys).into_iter().map(|(topic, partitions)| {
            let partitions = partitions.into_iter().map(partition).collect();
            OffsetDeleteRequestTopic { name: text(topic), partitions }
        });
        Ok(OffsetDeleteRequest { group_id: text(&self.group), topics: topics.collect() })
    }

    fn answered(
        &self,
        keys: &[PartitionKey],
        response: OffsetDeleteResponse,
        _version: i16,
    ) -> Answers<Self> {
        let api = OffsetDeleteRequest::KEY;
        let group = || super::subject(&self.group);
        if let Some(refusal) = Refusal::from_code(api, group, response.error_code, None) {
            return keys.iter().map(|key| (key.clone(), Err(refusal.clone()))).collect();
        }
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
