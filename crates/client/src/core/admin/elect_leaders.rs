//! The ElectLeaders admin operation, which triggers preferred or unclean leader elections (KIP-183, KIP-460).

use super::{PartitionKey, by_topic, text};
use crate::core::operation::{
    Answers, Operation, controller_advice, key_result, top_level_refusal,
};
use crate::core::{Advice, Destination, Refusal, Subject};
use headwater_protocol::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, TopicPartitions,
};
use headwater_types::ErrorCode;

/// The first ElectLeaders version that has the election type field.
const TYPE_FROM: i16 = 1;

/// Which replica may become the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ElectionType {
    /// The preferred (first) replica, if it is in the ISR.
    #[default]
    Preferred = 0,
    /// If the partition has no leader, elects any live replica, even one outside the ISR. Acknowledged records may be
    /// lost.
    Unclean = 1,
}

/// Elects leaders. A partition that needs no election counts as a success.
#[derive(Clone, Debug, Default)]
pub struct ElectLeaders {
    /// Which replica may become the leader.
    pub election: ElectionType,
    /// The partitions.
    pub partitions: Vec<PartitionKey>,
    /// How long the controller may take, in milliseconds. With 0 the client chooses the timeout.
    pub timeout_ms: i32,
}

impl Operation for ElectLeaders {
    type Key = PartitionKey;
    type Value = ();
    type Request = ElectLeadersRequest;

    fn keys(&self) -> Vec<PartitionKey> {
        self.partitions.clone()
    }

    fn subject(&self, key: &PartitionKey) -> Subject {
        key.subject()
    }

    fn destination(&self, _key: &PartitionKey) -> Destination {
        Destination::Controller
    }

    fn request(
        &self,
        keys: &[PartitionKey],
        version: i16,
    ) -> Result<ElectLeadersRequest, &'static str> {
        if self.election == ElectionType::Unclean && version < TYPE_FROM {
            return Err("unclean elections");
        }
        let topics = by_topic(keys).into_iter().map(|(topic, partitions)| TopicPartitions {
            topic: text(topic),
            partitions,
            ..Default::default()
        });
        Ok(ElectLeadersRequest {
            election_type: self.election as i8,
            topic_partitions: Some(topics.collect()),
            timeout_ms: self.timeout_ms,
            ..Default::default()
        })
    }

    fn answered(
        &self,
        keys: &[PartitionKey],
        response: ElectLeadersResponse,
        _version: i16,
    ) -> Answers<Self> {
        if let Some(refused) = top_level_refusal(self, keys, response.error_code, None) {
            return refused;
        }
        let answers = response.replica_election_results.iter().flat_map(|topic| {
            topic.partition_result.iter().map(|one| {
                let key = PartitionKey::new(topic.topic.to_string(), one.partition_id);
                if one.error_code == ErrorCode::ElectionNotNeeded.code() {
                    return (key, Ok(()));
                }
                key_result(self, key, one.error_code, one.error_message.as_deref(), ())
            })
        });
        answers.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        controller_advice(refusal)
    }
}
