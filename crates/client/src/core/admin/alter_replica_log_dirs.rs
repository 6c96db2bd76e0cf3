//! AlterReplicaLogDirs: moves replicas between the log directories of their broker (KIP-113).

use super::{PartitionKey, by_topic, text};
use crate::core::operation::{Answers, Operation, controller_advice, key_result};
use crate::core::{Advice, Destination, Refusal, Subject};
use headwater_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};
use headwater_types::BrokerId;
use std::collections::BTreeMap;

/// Starts moving replicas to other log directories of their brokers. The copying continues after the response, and
/// [`DescribeLogDirs`](super::DescribeLogDirs) shows its progress.
#[derive(Clone, Debug, Default)]
pub struct AlterReplicaLogDirs {
    /// The target log directory of each replica, as a path on the broker's machine.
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
        // A request goes to one broker, so all keys have the same broker.
        let Some(&(broker, _)) = keys.first() else { return Vec::new() };
        let answers = response.results.iter().flat_map(|topic| {
            topic.partitions.iter().map(move |partition| {
                let key =
                    PartitionKey::new(topic.topic_name.to_string(), partition.partition_index);
                key_result(self, (broker, key), partition.error_code, None, ())
            })
        });
        answers.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        controller_advice(refusal)
    }
}
