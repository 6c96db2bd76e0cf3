//! DescribeProducers: which producers a partition remembers (KIP-664).

use super::{PartitionKey, by_topic, text};
use crate::core::operation::{Answers, Operation, key_result};
use crate::core::{Destination, Subject};
use headwater_protocol::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, TopicRequest,
};
use headwater_types::ProducerId;

/// A producer that has written to a partition lately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    /// The producer id.
    pub id: ProducerId,
    /// The producer epoch.
    pub epoch: i32,
    /// The sequence number of the producer's last record.
    pub last_sequence: i32,
    /// The timestamp of the producer's last record, in ms since the Unix epoch.
    pub last_timestamp_ms: i64,
    /// The coordinator epoch in the producer's last transaction marker, if it has one.
    pub coordinator_epoch: Option<i32>,
    /// The first offset of its open transaction, if there is one.
    pub transaction_start: Option<i64>,
}

/// Describes the producers of partitions.
#[derive(Clone, Debug, Default)]
pub struct DescribeProducers {
    /// The partitions to describe.
    pub partitions: Vec<PartitionKey>,
}

impl Operation for DescribeProducers {
    type Key = PartitionKey;
    type Value = Vec<ActiveProducer>;
    type Request = DescribeProducersRequest;

    fn keys(&self) -> Vec<PartitionKey> {
        self.partitions.clone()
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
    ) -> Result<DescribeProducersRequest, &'static str> {
        let topics = by_topic(keys).into_iter().map(|(topic, partition_indexes)| TopicRequest {
            name: text(topic),
            partition_indexes,
            ..Default::default()
        });
        Ok(DescribeProducersRequest { topics: topics.collect(), ..Default::default() })
    }

    fn answered(
        &self,
        _keys: &[PartitionKey],
        response: DescribeProducersResponse,
        _version: i16,
    ) -> Answers<Self> {
        let mut answers = Vec::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                let key = PartitionKey::new(topic.name.to_string(), partition.partition_index);
                let (code, message) = (partition.error_code, partition.error_message.as_deref());
                let producers = partition.active_producers.iter().map(|producer| ActiveProducer {
                    id: ProducerId(producer.producer_id),
                    epoch: producer.producer_epoch,
                    last_sequence: producer.last_sequence,
                    last_timestamp_ms: producer.last_timestamp,
                    coordinator_epoch: (producer.coordinator_epoch >= 0)
                        .then_some(producer.coordinator_epoch),
                    transaction_start: (producer.current_txn_start_offset >= 0)
                        .then_some(producer.current_txn_start_offset),
                });
                answers.push(key_result(self, key, code, message, producers.collect()));
            }
        }
        answers
    }
}
