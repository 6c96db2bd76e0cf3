//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455): moving partitions to other brokers.

use super::{PartitionKey, brokers, by_topic, ids, text};
use crate::core::operation::{
    Answers, Operation, controller_advice, key_result, single_key, top_level_refusal,
};
use crate::core::{Advice, Destination, Refusal, Subject};
use headwater_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignableTopic,
};
use headwater_protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
    ListPartitionReassignmentsTopics,
};
use headwater_types::BrokerId;
use std::collections::BTreeMap;

/// Starts or cancels partition reassignments. The response does not wait for the data to move.
/// [`ListPartitionReassignments`] lists those still in progress.
#[derive(Clone, Debug, Default)]
pub struct AlterPartitionReassignments {
    /// The target replicas of each partition, the preferred leader first. `None` cancels its reassignment.
    pub partitions: BTreeMap<PartitionKey, Option<Vec<BrokerId>>>,
    /// How long the controller may take, in milliseconds. With 0 the client chooses the timeout.
    pub timeout_ms: i32,
}

impl Operation for AlterPartitionReassignments {
    type Key = PartitionKey;
    type Value = ();
    type Request = AlterPartitionReassignmentsRequest;

    fn keys(&self) -> Vec<PartitionKey> {
        self.partitions.keys().cloned().collect()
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
        _version: i16,
    ) -> Result<AlterPartitionReassignmentsRequest, &'static str> {
        let partition = |topic: &str, partition_index| {
            let replicas = self.partitions.get(&PartitionKey::new(topic, partition_index))?;
            let replicas = replicas.as_deref().map(ids);
            Some(ReassignablePartition { partition_index, replicas, ..Default::default() })
        };
        let topics = by_topic(keys).into_iter().map(|(topic, partitions)| ReassignableTopic {
            name: text(topic),
            partitions: partitions.into_iter().filter_map(|at| partition(topic, at)).collect(),
            ..Default::default()
        });
        Ok(AlterPartitionReassignmentsRequest {
            timeout_ms: self.timeout_ms,
            topics: topics.collect(),
            ..Default::default()
        })
    }

    fn answered(
        &self,
        keys: &[PartitionKey],
        response: AlterPartitionReassignmentsResponse,
        _version: i16,
    ) -> Answers<Self> {
        let message = response.error_message.as_deref();
        if let Some(refused) = top_level_refusal(self, keys, response.error_code, message) {
            return refused;
        }
        let topics = response.responses.iter();
        let answers = topics.flat_map(|topic| {
            topic.partitions.iter().map(|partition| {
                let key = PartitionKey::new(topic.name.to_string(), partition.partition_index);
                key_result(self, key, partition.error_code, partition.error_message.as_deref(), ())
            })
        });
        answers.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        controller_advice(refusal)
    }
}

/// A partition reassignment in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reassignment {
    /// The current replicas, including those being added.
    pub replicas: Vec<BrokerId>,
    /// The replicas being added.
    pub adding: Vec<BrokerId>,
    /// The replicas that are removed once the new ones have caught up.
    pub removing: Vec<BrokerId>,
}

/// Lists the partition reassignments in progress.
#[derive(Clone, Debug, Default)]
pub struct ListPartitionReassignments {
    /// The partitions to list, or `None` for all.
    pub partitions: Option<Vec<PartitionKey>>,
    /// How long the controller may take, in milliseconds. With 0 the client chooses the timeout.
    pub timeout_ms: i32,
}

impl Operation for ListPartitionReassignments {
    type Value = BTreeMap<PartitionKey, Reassignment>;
    type Request = ListPartitionReassignmentsRequest;

    single_key!(Controller, |_| Subject::Cluster);

    fn request(
        &self,
        _keys: &[()],
        _version: i16,
    ) -> Result<ListPartitionReassignmentsRequest, &'static str> {
        let topics = self.partitions.as_ref().map(|keys| {
            let topics = by_topic(keys).into_iter().map(|(topic, partition_indexes)| {
                let name = text(topic);
                ListPartitionReassignmentsTopics { name, partition_indexes, ..Default::default() }
            });
            topics.collect()
        });
        let timeout_ms = self.timeout_ms;
        Ok(ListPartitionReassignmentsRequest { timeout_ms, topics, ..Default::default() })
    }

    fn answered(
        &self,
        _keys: &[()],
        response: ListPartitionReassignmentsResponse,
        _version: i16,
    ) -> Answers<Self> {
        let message = response.error_message.as_deref();
        let under_way = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| {
                let key = PartitionKey::new(topic.name.to_string(), partition.partition_index);
                let reassignment = Reassignment {
                    replicas: brokers(&partition.replicas),
                    adding: brokers(&partition.adding_replicas),
                    removing: brokers(&partition.removing_replicas),
                };
                (key, reassignment)
            })
        });
        vec![key_result(self, (), response.error_code, message, under_way.collect())]
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        controller_advice(refusal)
    }
}
