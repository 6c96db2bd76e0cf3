//! Committed offsets, for groups of any protocol.

mod commit;
mod delete;
mod eviction;
mod expiry;
mod fetch;
mod pending;

pub use eviction::AbandonedGroup;
pub(crate) use pending::PendingOffsets;

use crate::copy::copy_str;
use crate::groups::Groups;
use crate::memory::{OFFSET_BYTES, TOPIC_BYTES};
use crate::record::Record;
use headwater_protocol::messages::classic_group_records::OffsetCommitValue;
use headwater_protocol::messages::group_record_keys::OffsetCommitKey;
use headwater_protocol::wire::Str;
use headwater_types::{TopicId, Uuid};
use std::collections::BTreeMap;

/// The offsets of one group, by topic and partition.
#[derive(Debug, Default)]
pub(crate) struct Offsets {
    topics: BTreeMap<Str, BTreeMap<i32, CommittedOffset>>,
    /// The estimated memory of all topics and offsets.
    bytes: usize,
}

/// A committed offset with its metadata. It is kept small, because there may be millions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommittedOffset {
    /// The offset of the next record that the group will consume.
    pub offset: i64,
    /// The leader epoch of the last consumed record, or -1 if unknown.
    pub leader_epoch: i32,
    /// The client's metadata string, or `None` if it is empty.
    pub metadata: Option<Box<str>>,
    /// The wall-clock time of the commit, in ms.
    pub committed_ms: i64,
    /// The expiry time in wall-clock ms if the client set its own retention, otherwise -1.
    pub expires_ms: i64,
    /// The topic's id, if it was known. The topic may since have been recreated under the same name.
    pub topic_id: TopicId,
}

impl Offsets {
    /// Whether nothing was committed.
    pub fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    pub fn has_topic(&self, topic: &str) -> bool {
        self.topics.contains_key(topic)
    }

    pub fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// The committed offset of a partition.
    pub fn get(&self, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.topics.get(topic)?.get(&partition)
    }

    /// All offsets, with their topics and partitions.
    pub fn iter(&self) -> impl Iterator<Item = (&Str, i32, &CommittedOffset)> {
        self.topics.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(move |(partition, offset)| (topic, *partition, offset))
        })
    }

    fn insert(
        &mut self,
        topic: &Str,
        partition: i32,
        offset: CommittedOffset,
    ) -> Option<CommittedOffset> {
        if !self.topics.contains_key(topic) {
            self.topics.insert(copy_str(topic), BTreeMap::new());
            self.bytes += TOPIC_BYTES + topic.len();
        }
        self.bytes += offset.memory_bytes();
        let replaced = self.topics.entry(topic.clone()).or_default().insert(partition, offset);
        self.bytes -= replaced.as_ref().map_or(0, CommittedOffset::memory_bytes);
        replaced
    }

    fn remove(&mut self, topic: &str, partition: i32) -> Option<CommittedOffset> {
        let partitions = self.topics.get_mut(topic)?;
        let removed = partitions.remove(&partition);
        if partitions.is_empty() {
            self.topics.remove(topic);
            self.bytes -= TOPIC_BYTES + topic.len();
        }
        self.bytes -= removed.as_ref().map_or(0, CommittedOffset::memory_bytes);
        removed
    }
}

impl CommittedOffset {
    fn memory_bytes(&self) -> usize {
        OFFSET_BYTES + self.metadata.as_deref().map_or(0, str::len)
    }

    fn from_value(value: &OffsetCommitValue) -> Self {
        Self {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: (!value.metadata.is_empty()).then(|| (*value.metadata).into()),
            committed_ms: value.commit_timestamp,
            expires_ms: value.expire_timestamp,
            topic_id: value.topic_id,
        }
    }

    fn into_value(self) -> OffsetCommitValue {
        OffsetCommitValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: self.metadata.as_deref().unwrap_or_default().into(),
            commit_timestamp: self.committed_ms,
            expire_timestamp: self.expires_ms,
            topic_id: self.topic_id,
            ..Default::default()
        }
    }

    /// Whether the offset belongs to a different topic with the same name.
    fn has_other_topic_id(&self, topic_id: TopicId) -> bool {
        self.topic_id != Uuid::ZERO && topic_id != Uuid::ZERO && self.topic_id != topic_id
    }
}

impl Groups {
    /// Stores or removes an offset, and returns the record that undoes the change.
    pub(crate) fn apply_offset(
        &mut self,
        key: OffsetCommitKey,
        value: Option<OffsetCommitValue>,
    ) -> Record {
        let before = match value {
            Some(value) => {
                let offset = CommittedOffset::from_value(&value);
                let group = self.group_mut(&key.group);
                group.offsets.insert(&key.topic, key.partition, offset)
            }
            None => {
                let group = self.groups.get_mut(&key.group);
                group.and_then(|group| group.offsets.remove(&key.topic, key.partition))
            }
        };
        Record::OffsetCommit(key, before.map(CommittedOffset::into_value))
    }

    /// The record that removes an offset.
    pub(crate) fn offset_tombstone(group_id: &Str, topic: &Str, partition: i32) -> Record {
        let (group, topic) = (group_id.clone(), topic.clone());
        Record::OffsetCommit(OffsetCommitKey { group, topic, partition }, None)
    }
}
