//! The CreatePartitions admin operation, which adds partitions to existing topics.

use super::{ids, text};
use crate::core::operation::{Answers, Operation, controller_advice, key_result};
use crate::core::{Advice, Destination, Refusal, Subject};
use headwater_protocol::messages::create_partitions::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsResponse,
    CreatePartitionsTopic,
};
use headwater_types::BrokerId;
use std::collections::BTreeMap;

/// A topic's new partition count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MorePartitions {
    /// The total number of partitions, including the existing ones.
    pub total: i32,
    /// The replicas of each new partition, the preferred leader first. With `None` the cluster assigns them.
    pub assignment: Option<Vec<Vec<BrokerId>>>,
}

/// Adds partitions to topics.
#[derive(Clone, Debug, Default)]
pub struct CreatePartitions {
    /// The requested partition increase for each topic, by topic name.
    pub topics: BTreeMap<String, MorePartitions>,
    /// If true, the controller only validates the request and creates no partitions.
    pub validate_only: bool,
    /// How long the controller may take, in milliseconds. With 0 the client chooses the timeout.
    pub timeout_ms: i32,
}

impl Operation for CreatePartitions {
    type Key = String;
    type Value = ();
    type Request = CreatePartitionsRequest;

    fn keys(&self) -> Vec<String> {
        self.topics.keys().cloned().collect()
    }

    fn subject(&self, key: &String) -> Subject {
        Subject::Topic(key.clone())
    }

    fn destination(&self, _key: &String) -> Destination {
        Destination::Controller
    }

    fn request(
        &self,
        keys: &[String],
        _version: i16,
    ) -> Result<CreatePartitionsRequest, &'static str> {
        let assignment = |brokers: &Vec<BrokerId>| CreatePartitionsAssignment {
            broker_ids: ids(brokers),
            ..Default::default()
        };
        let topics = keys
            .iter()
            .filter_map(|key| self.topics.get_key_value(key))
            .map(|(name, more)| CreatePartitionsTopic {
                name: text(name),
                count: more.total,
                assignments: more
                    .assignment
                    .as_ref()
                    .map(|new| new.iter().map(assignment).collect()),
                ..Default::default()
            })
            .collect();
        Ok(CreatePartitionsRequest {
            topics,
            timeout_ms: self.timeout_ms,
            validate_only: self.validate_only,
            ..Default::default()
        })
    }

    fn answered(
        &self,
        _keys: &[String],
        response: CreatePartitionsResponse,
        _version: i16,
    ) -> Answers<Self> {
        response
            .results
            .into_iter()
            .map(|topic| {
                let name = topic.name.to_string();
                key_result(self, name, topic.error_code, topic.error_message.as_deref(), ())
            })
            .collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        controller_advice(refusal)
    }
}
