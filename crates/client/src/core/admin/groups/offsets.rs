//! OffsetFetch: the committed offsets of groups.

use crate::core::admin::{PartitionKey, text};
use crate::core::operation::{Answers, Operation};
use crate::core::{Advice, Refusal, Subject};
use headwater_protocol::Request;
use headwater_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse,
};
use headwater_types::LeaderEpoch;
use std::collections::BTreeMap;

/// The last version that identifies topics by name.
const VERSION_BY_NAME: i16 = 9;

/// An offset that a group has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The next offset to read, `>= 0`.
    pub offset: i64,
    /// The leader epoch of the last consumed record, if the member committed one.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The metadata that the member committed with the offset. Often empty.
    pub metadata: String,
}

impl CommittedOffset {
    /// An offset without a leader epoch or metadata.
    pub fn new(offset: i64) -> Self {
        Self { offset, leader_epoch: None, metadata: String::new() }
    }
}

/// A group's committed offsets, by partition.
pub type GroupOffsets = BTreeMap<PartitionKey, CommittedOffset>;

/// Reads all committed offsets of some groups. A group that never committed has an empty result.
#[derive(Clone, Debug, Default)]
pub struct ListGroupOffsets {
    /// The groups to query.
    pub groups: Vec<String>,
    /// Whether to wait until pending transactional offset commits have completed (KIP-447).
    pub require_stable: bool,
}

impl Operation for ListGroupOffsets {
    type Key = String;
    type Value = GroupOffsets;
    type Request = OffsetFetchRequest;

    keyed_by_group!();

    fn version_max(&self) -> i16 {
        VERSION_BY_NAME
    }

    /// Sends one group per request, because brokers before Kafka 3.0 accept only one. The extra requests are cheap,
    /// because they are pipelined.
    fn keys_per_request_max(&self) -> usize {
        1
    }

    fn request(&self, keys: &[String], version: i16) -> Result<OffsetFetchRequest, &'static str> {
        let Some(group) = keys.first().map(|group| text(group)) else {
            return Err("offsets of no group");
        };
        if version < 2 {
            return Err("reading all offsets of a group");
        }
        let mut request = OffsetFetchRequest {
            // OffsetFetch supports `require_stable` only from version 7.
            require_stable: self.require_stable && version >= 7,
            ..Default::default()
        };
        if version < 8 {
            request.group_id = group;
            request.topics = None;
        } else {
            let all =
                OffsetFetchRequestGroup { group_id: group, topics: None, ..Default::default() };
            request.groups = vec![all];
        }
        Ok(request)
    }

    fn answered(
        &self,
        keys: &[String],
        response: OffsetFetchResponse,
        version: i16,
    ) -> Answers<Self> {
        let mut outcome = Outcome::default();
        let key = if version < 8 {
            outcome.record_error(Subject::Request, response.error_code);
            for topic in &response.topics {
                for one in &topic.partitions {
                    let key = PartitionKey::new(topic.name.to_string(), one.partition_index);
                    let metadata = one.metadata.as_deref();
                    let committed_offset =
                        (one.committed_offset, one.committed_leader_epoch, metadata);
                    outcome.add_partition(key, one.error_code, committed_offset);
                }
            }
            keys.first().cloned()
        } else {
            let Some(group) = response.groups.into_iter().next() else { return Vec::new() };
            outcome.record_error(super::subject(&group.group_id), group.error_code);
            for topic in &group.topics {
                for one in &topic.partitions {
                    let key = PartitionKey::new(topic.name.to_string(), one.partition_index);
                    let metadata = one.metadata.as_deref();
                    let committed_offset =
                        (one.committed_offset, one.committed_leader_epoch, metadata);
                    outcome.add_partition(key, one.error_code, committed_offset);
                }
            }
            Some(group.group_id.to_string())
        };
        let Some(key) = key else { return Vec::new() };
        vec![(key, outcome.refusal.map_or(Ok(outcome.offsets), Err))]
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        super::advice(refusal)
    }
}

/// One group's result in a response: all its offsets, or the first error.
#[derive(Default)]
struct Outcome {
    offsets: GroupOffsets,
    refusal: Option<Refusal>,
}

impl Outcome {
    fn record_error(&mut self, subject: Subject, code: i16) {
        if self.refusal.is_none() {
            self.refusal = Refusal::from_code(OffsetFetchRequest::KEY, || subject, code, None);
        }
    }

    fn add_partition(
        &mut self,
        key: PartitionKey,
        code: i16,
        committed_offset: (i64, i32, Option<&str>),
    ) {
        self.record_error(key.subject(), code);
        let (offset, epoch, metadata) = committed_offset;
        // -1 stands for "nothing committed".
        if code == 0 && offset >= 0 {
            let leader_epoch = (epoch >= 0).then_some(LeaderEpoch(epoch));
            let metadata = metadata.unwrap_or_default().to_owned();
            self.offsets.insert(key, CommittedOffset { offset, leader_epoch, metadata });
        }
    }
}
