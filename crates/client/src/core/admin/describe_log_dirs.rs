//! The DescribeLogDirs admin operation, which lists brokers' log directories and the replicas in them.

use super::{PartitionKey, by_topic, text};
use crate::core::operation::{Answers, Operation, controller_advice};
use crate::core::{Advice, Destination, Refusal, Subject};
use headwater_protocol::Request;
use headwater_protocol::extension::Compaction;
use headwater_protocol::messages::describe_log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsRequest, DescribeLogDirsResponse,
};
use headwater_types::BrokerId;
use std::collections::BTreeMap;

/// A log directory of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirDescription {
    /// Its path on the broker's machine.
    pub path: String,
    /// The error, if the directory cannot be used.
    pub error: Option<Refusal>,
    /// The file system's size in bytes, if the broker reports it (since version 4).
    pub total_bytes: Option<i64>,
    /// The file system's free bytes.
    pub usable_bytes: Option<i64>,
    /// The replicas in this log directory.
    pub replicas: BTreeMap<PartitionKey, ReplicaLog>,
}

/// A replica in a log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaLog {
    /// The total size of the replica's segments.
    pub size_bytes: i64,
    /// A current replica's lag behind the high watermark, or a future replica's lag behind the current one.
    pub offset_lag: i64,
    /// Whether this is a future replica: a copy that is being moved into this directory, and will replace the current
    /// replica.
    pub future: bool,
    /// The compaction progress of a compacted replica. Only Headwater brokers report it.
    pub compaction: Option<Compaction>,
}

/// Describes the log directories of brokers.
#[derive(Clone, Debug, Default)]
pub struct DescribeLogDirs {
    /// The brokers to query.
    pub brokers: Vec<BrokerId>,
    /// The replicas to describe, or `None` for all.
    pub replicas: Option<Vec<PartitionKey>>,
}

impl Operation for DescribeLogDirs {
    type Key = BrokerId;
    type Value = Vec<LogDirDescription>;
    type Request = DescribeLogDirsRequest;

    fn keys(&self) -> Vec<BrokerId> {
        self.brokers.clone()
    }

    fn subject(&self, key: &BrokerId) -> Subject {
        Subject::Broker(*key)
    }

    fn destination(&self, key: &BrokerId) -> Destination {
        Destination::Broker(*key)
    }

    fn request(
        &self,
        _keys: &[BrokerId],
        _version: i16,
    ) -> Result<DescribeLogDirsRequest, &'static str> {
        let topics = self.replicas.as_ref().map(|keys| {
            let topics = by_topic(keys).into_iter().map(|(topic, partitions)| {
                let topic = text(topic);
                DescribableLogDirTopic { topic, partitions, ..Default::default() }
            });
            topics.collect()
        });
        Ok(DescribeLogDirsRequest { topics, ..Default::default() })
    }

    fn answered(
        &self,
        keys: &[BrokerId],
        response: DescribeLogDirsResponse,
        _version: i16,
    ) -> Answers<Self> {
        let api = DescribeLogDirsRequest::KEY;
        // A request goes to one broker, so all keys name that broker.
        let Some(&broker) = keys.first() else { return Vec::new() };
        let subject = || Subject::Broker(broker);
        if let Some(refusal) = Refusal::from_code(api, subject, response.error_code, None) {
            return vec![(broker, Err(refusal))];
        }
        let known = |bytes: i64| (bytes >= 0).then_some(bytes);
        let folders = response
            .results
            .iter()
            .map(|folder| {
                let path = folder.log_dir.to_string();
                let subject = || Subject::LogDir { broker, path: path.clone() };
                let replicas = folder.topics.iter().flat_map(|topic| {
                    topic.partitions.iter().map(|partition| {
                        let key =
                            PartitionKey::new(topic.name.to_string(), partition.partition_index);
                        let replica = ReplicaLog {
                            size_bytes: partition.partition_size,
                            offset_lag: partition.offset_lag,
                            future: partition.is_future_key,
                            compaction: Compaction::find_in(&partition.unknown_tagged_fields),
                        };
                        (key, replica)
                    })
                });
                LogDirDescription {
                    error: Refusal::from_code(api, subject, folder.error_code, None),
                    total_bytes: known(folder.total_bytes),
                    usable_bytes: known(folder.usable_bytes),
                    replicas: replicas.collect(),
                    path,
                }
            })
            .collect();
        vec![(broker, Ok(folders))]
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        controller_advice(refusal)
    }
}
