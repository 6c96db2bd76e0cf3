//! AlterReplicaLogDirs: replicas move between the log folders of their broker (KIP-113).

use super::{PartitionKey, by_topic, text};
use crate::core::operation::{Answers, Operation, answer, controller_advice};
use crate::core::{Advice, Destination, Refusal, Subject};
use headwater_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};
use headwater_types::BrokerId;
use std::collections::BTreeMap;

/// Begins to move replicas to other log folders of their brokers. The copying goes on after the
/// answer: [`DescribeLogDirs`](super::DescribeLogDirs) shows it.
#[derive(Clone, Debug, Default)]
pub struct AlterReplicaLogDirs {
    /// The path, on the broker's machine, where each replica shall be.
    pub replicas: BTreeMap<(BrokerId, PartitionKey), String>,
}

impl Operation for AlterReplicaLogDirs {
    type Key = (BrokerId, PartitionKey);
    type Value = ();
    type Request = AlterReplicaLogDirsRequest;

    fn keys(&self) -> Vec<Self::Key> {
        self.replicas.keys().cloned().collect()
    }

    fn subject(&self, (_, partition): &Self::Key) -> Subject {
        partition.subject()
    }

    fn destination(&self, (broker, _): &Self::Key) -> Destination {
        Destination::Broker(*broker)
    }

    fn request(
        &self,
        keys: &[Self::Key],
        _version: i16,
    ) -> Result<AlterReplicaLogDirsRequest, &'static str> {
        let mut folders: BTreeMap<&str, Vec<PartitionKey>> = BTreeMap::new();
        for key in keys {
            if let Some(path) = self.replicas.get(key) {
                folders.entry(path).or_default().push(key.1.clone());
            }
        }
        let dirs = folders.into_iter().map(|(path, partitions)| {
            let topics = by_topic(&partitions).into_iter().map(|(topic, partitions)| {
                let name = text(topic);
                AlterReplicaLogDirTopic { name, partitions, ..Default::default() }
            });
            let topics = topics.collect();
            AlterReplicaLogDir { path: text(path), topics, ..Default::default() }
        });
        Ok(AlterReplicaLogDirsRequest { dirs: dirs.collect(), ..Default::default() })
    }

    fn answered(
        &self,
        keys: &[Self::Key],
        response: AlterReplicaLogDirsResponse,
        _version: i16,
    ) -> Answers<Self> {
        // One request goes to one broker: all keys are that broker's.
        let Some(&(broker, _)) = keys.first() else { return Vec::new() };
        let answers = response.results.iter().flat_map(|topic| {
            topic.partitions.iter().map(move |partition| {
                let key =
                    PartitionKey::new(topic.topic_name.to_string(), partition.partition_index);
                answer(self, (broker, key), partition.error_code, None, ())
            })
        });
        answers.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        controller_advice(refusal)
    }
}
