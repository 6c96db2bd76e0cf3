//! DeleteRecords: advances the log start offsets of partitions.

use super::{PartitionKey, by_topic, text};
use crate::core::operation::{Answers, Operation, key_result};
use crate::core::{Destination, Subject};
use headwater_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
};
use headwater_types::{EndOffset, Offset};
use std::collections::BTreeMap;

/// Deletes the records at the start of partitions.
#[derive(Clone, Debug, Default)]
pub struct DeleteRecords {
    /// For each partition, the offset before which records are deleted. `None` deletes everything below the high
    /// watermark.
    pub before: BTreeMap<PartitionKey, Option<EndOffset>>,
    /// How long the leader waits for its followers to delete the records, in milliseconds. With 0 the client chooses
    /// the timeout.
    pub timeout_ms: i32,
}

impl Operation for DeleteRecords {
    type Key = PartitionKey;
    /// The new log start offset.
    type Value = Offset;
    type Request = DeleteRecordsRequest;

    fn keys(&self) -> Vec<PartitionKey> {
        self.before.keys().cloned().collect()
    }

    fn subject(&self, key: &PartitionKey) -> Subject {
        key.subject()
    }

    fn destination(&self, key: &PartitionKey) -> Destination {
        key.leader()
    }

    fn request(
        &self,
        keys: &[PartitionKey],
        _version: i16,
    ) -> Result<DeleteRecordsRequest, &'static str> {
        let topics = by_topic(keys)
            .into_iter()
            .map(|(topic, partitions)| DeleteRecordsTopic {
                name: text(topic),
                partitions: partitions
                    .into_iter()
                    .filter_map(|partition| {
                        let before = self.before.get(&PartitionKey::new(topic, partition))?;
                        Some(DeleteRecordsPartition {
                            partition_index: partition,
                            offset: before.map_or(-1, |end| end.0),
                            ..Default::default()
                        })
                    })
                    .collect(),
                ..Default::default()
            })
            .collect();
        Ok(DeleteRecordsRequest { topics, timeout_ms: self.timeout_ms, ..Default::default() })
    }

    fn answered(
        &self,
        _keys: &[PartitionKey],
        response: DeleteRecordsResponse,
        _version: i16,
    ) -> Answers<Self> {
        let mut results = Vec::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                let key = PartitionKey::new(topic.name.to_string(), partition.partition_index);
                let start = Offset(partition.low_watermark);
                results.push(key_result(self, key, partition.error_code, None, start));
            }
        }
        results
    }
}
