//! The ListOffsets admin operation, which looks up offsets in partitions' logs.

use super::{PartitionKey, by_topic, text};
use crate::core::operation::{Answers, Operation, key_result};
use crate::core::{Destination, Subject};
use headwater_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use headwater_types::LeaderEpoch;
use std::collections::BTreeMap;

/// The offset to look up in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The offset after the last readable record.
    Latest,
    /// The first record whose timestamp is at least this, in milliseconds since 1970 (`>= 0`).
    Timestamp(i64),
    /// The record with the highest timestamp.
    MaxTimestamp,
    /// The first record on the broker's local disk, as opposed to remote storage.
    EarliestLocal,
    /// The last record that was uploaded to remote storage.
    LatestTiered,
    /// The first record that still awaits upload to remote storage.
    EarliestPendingUpload,
}

impl OffsetSpec {
    /// The value for the request's timestamp field, and the first ListOffsets version that supports it.
    fn wire(self) -> (i64, i16) {
        match self {
            Self::Timestamp(ms) => (ms.max(0), 1),
            Self::Latest => (-1, 1),
            Self::Earliest => (-2, 1),
            Self::MaxTimestamp => (-3, 7),
            Self::EarliestLocal => (-4, 8),
            Self::LatestTiered => (-5, 9),
            Self::EarliestPendingUpload => (-6, 11),
        }
    }
}

/// The result of an offset lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// The offset, or `None` if no record matches, e.g. because all are older than the timestamp.
    pub offset: Option<i64>,
    /// The record's timestamp, if the lookup returns one.
    pub timestamp: Option<i64>,
    /// The epoch of the leader that wrote the record, if known.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Looks up offsets in partitions' logs.
#[derive(Clone, Debug, Default)]
pub struct ListOffsets {
    /// The offset to look up in each partition.
    pub partitions: BTreeMap<PartitionKey, OffsetSpec>,
    /// Whether to use the `read_committed` isolation level, which hides the records of open transactions.
    pub read_committed: bool,
    /// How long a broker may take for a lookup in remote storage, in milliseconds. With 0 the client chooses the
    /// timeout.
    pub timeout_ms: i32,
}

impl Operation for ListOffsets {
    type Key = PartitionKey;
    type Value = ListedOffset;
    type Request = ListOffsetsRequest;

    fn keys(&self) -> Vec<PartitionKey> {
        self.partitions.keys().cloned().collect()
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
        version: i16,
    ) -> Result<ListOffsetsRequest, &'static str> {
        if self.read_committed && version < 2 {
            return Err("reading committed records only");
        }
        let mut topics = Vec::new();
        for (topic, partitions) in by_topic(keys) {
            let mut wanted = Vec::with_capacity(partitions.len());
            for partition in partitions {
                let key = PartitionKey::new(topic, partition);
                let Some(spec) = self.partitions.get(&key) else { continue };
                let (timestamp, since) = spec.wire();
                if version < since {
                    return Err("that kind of place in a log");
                }
                wanted.push(ListOffsetsPartition {
                    partition_index: partition,
                    current_leader_epoch: LeaderEpoch::NONE.0,
                    timestamp,
                    ..Default::default()
                });
            }
            topics.push(ListOffsetsTopic {
                name: text(topic),
                partitions: wanted,
                ..Default::default()
            });
        }
        Ok(ListOffsetsRequest {
            replica_id: -1,
            isolation_level: i8::from(self.read_committed),
            topics,
            timeout_ms: self.timeout_ms,
            ..Default::default()
        })
    }

    fn answered(
        &self,
        _keys: &[PartitionKey],
        response: ListOffsetsResponse,
        _version: i16,
    ) -> Answers<Self> {
        let known = |number: i64| (number >= 0).then_some(number);
        let mut results = Vec::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                let key = PartitionKey::new(topic.name.to_string(), partition.partition_index);
                let epoch = LeaderEpoch(partition.leader_epoch);
                let listed = ListedOffset {
                    offset: known(partition.offset),
                    timestamp: known(partition.timestamp),
                    leader_epoch: (epoch != LeaderEpoch::NONE).then_some(epoch),
                };
                results.push(key_result(self, key, partition.error_code, None, listed));
            }
        }
        results
    }
}
