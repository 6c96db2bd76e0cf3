//! CreateTopics.

use super::{ids, text};
use crate::core::operation::{Answers, Operation, controller_advice, key_result};
use crate::core::{Advice, Destination, Refusal, Subject};
use headwater_protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
    CreateTopicsResponse,
};
use headwater_types::{BrokerId, TopicId};
use std::collections::BTreeMap;

/// A topic to be created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    /// The number of partitions. `None` uses the cluster's `num.partitions`.
    pub partitions: Option<i32>,
    /// The replication factor. `None` uses the cluster's `default.replication.factor`.
    pub replication_factor: Option<i16>,
    /// The replicas of each partition, the preferred leader first. If this is set, `partitions` and
    /// `replication_factor` must be `None`.
    pub assignment: BTreeMap<i32, Vec<BrokerId>>,
    /// Configs that differ from the cluster's defaults.
    pub configs: BTreeMap<String, String>,
}

/// The properties of a created topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreatedTopic {
    /// The topic id. Zero if the broker sends none (before version 7), or nothing was created.
    pub id: TopicId,
    /// The number of partitions, if the broker reports it (since version 5).
    pub partitions: Option<i32>,
    /// The replication factor, if the broker reports it.
    pub replication_factor: Option<i16>,
}

/// Creates topics.
#[derive(Clone, Debug, Default)]
pub struct CreateTopics {
    /// The topics by name.
    pub topics: BTreeMap<String, NewTopic>,
    /// If true, the controller only validates the request and creates no topics.
    pub validate_only: bool,
    /// How long the controller may take, in milliseconds. With 0 the client chooses the timeout.
    pub timeout_ms: i32,
}

impl Operation for CreateTopics {
    type Key = String;
    type Value = CreatedTopic;
    type Request = CreateTopicsRequest;

    fn keys(&self) -> Vec<String> {
        self.topics.keys().cloned().collect()
    }

    fn subject(&self, key: &String) -> Subject {
        Subject::Topic(key.clone())
    }

    fn destination(&self, _key: &String) -> Destination {
        Destination::Controller
    }

    fn request(&self, keys: &[String], version: i16) -> Result<CreateTopicsRequest, &'static str> {
        let mut topics = Vec::with_capacity(keys.len());
        for (name, topic) in keys.iter().filter_map(|key| self.topics.get_key_value(key)) {
            let defaulted = topic.partitions.is_none() || topic.replication_factor.is_none();
            if defaulted && topic.assignment.is_empty() && version < 4 {
                return Err("the number of partitions and replicas must be given");
            }
            topics.push(creatable(name, topic));
        }
        Ok(CreateTopicsRequest {
            topics,
            timeout_ms: self.timeout_ms,
            validate_only: self.validate_only,
            ..Default::default()
        })
    }

    fn answered(
        &self,
        _keys: &[String],
        response: CreateTopicsResponse,
        version: i16,
    ) -> Answers<Self> {
        let known = |number: i32| (version >= 5 && number >= 0).then_some(number);
        response
            .topics
            .into_iter()
            .map(|topic| {
                let name = topic.name.to_string();
                let created = CreatedTopic {
                    id: topic.topic_id,
                    partitions: known(topic.num_partitions),
                    replication_factor: known(i32::from(topic.replication_factor))
                        .and(Some(topic.replication_factor)),
                };
                key_result(self, name, topic.error_code, topic.error_message.as_deref(), created)
            })
            .collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        controller_advice(refusal)
    }
}

fn creatable(name: &str, topic: &NewTopic) -> CreatableTopic {
    CreatableTopic {
        name: text(name),
        num_partitions: topic.partitions.unwrap_or(-1),
        replication_factor: topic.replication_factor.unwrap_or(-1),
        assignments: topic
            .assignment
            .iter()
            .map(|(&partition, brokers)| CreatableReplicaAssignment {
                partition_index: partition,
                broker_ids: ids(brokers),
                ..Default::default()
            })
            .collect(),
        configs: topic
            .configs
            .iter()
            .map(|(name, value)| CreatableTopicConfig {
                name: text(name),
                value: Some(text(value)),
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    }
}
