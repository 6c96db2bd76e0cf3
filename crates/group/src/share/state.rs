//! One share group: the values of its records, and its in-memory state.

use crate::ClusterView;
use crate::consumer::{by_topic, group_key, member_key};
use crate::copy::copy_str;
use crate::memory::{GROUP_BYTES, MEMBER_BYTES, MEMBERS_BYTES, message_bytes, texts_bytes};
use crate::record::Record;
use headwater_protocol::messages::consumer_group_records::{
    ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataValue,
};
use headwater_protocol::messages::share_group_records::{
    ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue, ShareGroupMetadataValue,
    ShareGroupStatePartitionMetadataValue, TopicInfo, TopicPartitionsInfo,
};
use headwater_protocol::wire::Str;
use headwater_types::{PartitionIndex, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::replace;

/// The group epoch before the group's metadata record is first written, as in Kafka.
const FIRST_EPOCH: i32 = 1;

pub(super) type Partitions = BTreeSet<TopicPartition>;

#[derive(Debug, Default)]
pub(crate) struct ShareGroup {
    pub metadata: Option<ShareGroupMetadataValue>,
    pub target: Option<ConsumerGroupTargetAssignmentMetadataValue>,
    pub partitions: Option<ShareGroupStatePartitionMetadataValue>,
    pub members: BTreeMap<Str, Member>,
    /// Whether the subscribed topics' metadata hash has been compared with the group's stored hash since the cluster's
    /// topics last changed.
    pub has_checked_topics: bool,
    /// Whether all subscribed partitions are known to be initialised.
    pub is_initialized: bool,
    /// Identifies this group's in-flight `StateChange` at the share coordinator, if any.
    pub change: Option<u64>,
    /// After a failed share coordinator request, heartbeats do not retry before this time.
    pub retry_ms: u64,
    /// When a heartbeat next verifies that the initialised partitions have state at the share coordinator.
    pub verify_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Member {
    pub metadata: Option<ShareGroupMemberMetadataValue>,
    pub target: Option<ConsumerGroupTargetAssignmentMemberValue>,
    pub current: Option<ShareGroupCurrentMemberAssignmentValue>,
    pub session_end_ms: Option<u64>,
}

/// The partitions that may have a state at the share coordinator.
#[derive(Debug, Default)]
pub(crate) struct StatePartitions {
    pub initializing: Partitions,
    pub initialized: Partitions,
    /// The partitions of `initializing` whose offset reset may have taken effect. The stored record marks them by
    /// listing them as both initializing and initialized.
    pub resetting: Partitions,
    /// Topics whose share state is being deleted. Any of their partitions may still have state at the share
    /// coordinator.
    pub deleting: BTreeSet<TopicId>,
}

impl ShareGroup {
    /// Applies a record, and returns the record that undoes it.
    pub fn apply(&mut self, mut record: Record) -> Record {
        match &mut record {
            Record::ShareGroupMetadata(_, value) => {
                *value = replace(&mut self.metadata, value.take())
            }
            Record::ShareGroupTargetAssignmentMetadata(_, value) => {
                *value = replace(&mut self.target, value.take())
            }
            Record::ShareGroupStatePartitionMetadata(_, value) => {
                *value = replace(&mut self.partitions, value.take())
            }
            Record::ShareGroupMemberMetadata(key, value) => {
                *value = self
                    .change_member(&key.member_id, |it| replace(&mut it.metadata, value.take()));
            }
            Record::ShareGroupTargetAssignmentMember(key, value) => {
                *value =
                    self.change_member(&key.member_id, |it| replace(&mut it.target, value.take()));
            }
            Record::ShareGroupCurrentMemberAssignment(key, value) => {
                *value =
                    self.change_member(&key.member_id, |it| replace(&mut it.current, value.take()));
            }
            _ => {}
        }
        record
    }

    /// Applies `change` to a member, creating the member if needed. Removes the member if it has no metadata or
    /// assignment record left.
    fn change_member<T>(&mut self, member_id: &str, change: impl FnOnce(&mut Member) -> T) -> T {
        let member = self.members.entry(copy_str(member_id)).or_default();
        let before = change(member);
        if member.metadata.is_none() && member.target.is_none() && member.current.is_none() {
            self.members.remove(member_id);
        }
        before
    }

    /// Whether all of the group's coordinator records have been tombstoned.
    pub fn has_no_records(&self) -> bool {
        self.metadata.is_none()
            && self.target.is_none()
            && self.partitions.is_none()
            && self.members.is_empty()
    }

    pub fn epoch(&self) -> i32 {
        self.metadata.as_ref().map_or(FIRST_EPOCH, |it| it.epoch)
    }

    pub fn assignment_epoch(&self) -> i32 {
        self.target.as_ref().map_or(FIRST_EPOCH, |it| it.assignment_epoch)
    }

    /// The group's state, as Kafka names it.
    pub fn state(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// The names of all topics that at least one member subscribes to.
    pub fn topics(&self) -> BTreeSet<&Str> {
        self.members.values().flat_map(Member::topics).collect()
    }

    pub fn state_partitions(&self) -> StatePartitions {
        let Some(value) = &self.partitions else { return StatePartitions::default() };
        let read = |topics: &[TopicPartitionsInfo]| -> Partitions {
            topics.iter().flat_map(|it| partitions(it.topic_id, &it.partitions)).collect()
        };
        let initializing = read(&value.initializing_topics);
        let (resetting, initialized): (Partitions, Partitions) =
            read(&value.initialized_topics).into_iter().partition(|it| initializing.contains(it));
        StatePartitions {
            initializing,
            initialized,
            resetting,
            deleting: value.deleting_topics.iter().map(|it| it.topic_id).collect(),
        }
    }
}

impl Member {
    pub fn topics(&self) -> &[Str] {
        self.metadata.as_ref().map(|it| it.subscribed_topic_names.as_slice()).unwrap_or_default()
    }

    /// The subscribed topics that exist.
    pub fn topic_ids(&self, cluster: &dyn ClusterView) -> BTreeSet<TopicId> {
        self.topics().iter().filter_map(|name| Some(cluster.topic(name)?.id)).collect()
    }

    pub fn epoch(&self) -> i32 {
        self.current.as_ref().map_or(0, |it| it.member_epoch)
    }

    pub fn target_partitions(&self) -> Partitions {
        let topics = self.target.iter().flat_map(|it| &it.topic_partitions);
        topics.flat_map(|it| partitions(it.topic_id, &it.partitions)).collect()
    }

    pub fn assigned(&self) -> Partitions {
        let topics = self.current.iter().flat_map(|it| &it.assigned_partitions);
        topics.flat_map(|it| partitions(it.topic_id, &it.partitions)).collect()
    }
}

impl StatePartitions {
    pub fn topics(&self) -> BTreeSet<TopicId> {
        let partitions = self.initializing.iter().chain(&self.initialized);
        partitions.map(|it| it.topic).chain(self.deleting.iter().copied()).collect()
    }

    pub fn mark_deleting(&mut self, topics: &BTreeSet<TopicId>) {
        self.initializing.retain(|it| !topics.contains(&it.topic));
        self.initialized.retain(|it| !topics.contains(&it.topic));
        self.resetting.retain(|it| !topics.contains(&it.topic));
        self.deleting.extend(topics);
    }

    /// Builds the value of the ShareGroupStatePartitionMetadata record, without topics that no longer exist.
    pub fn value(&self, cluster: &dyn ClusterView) -> ShareGroupStatePartitionMetadataValue {
        let write = |all: &Partitions| -> Vec<TopicPartitionsInfo> {
            let named = by_topic(all).into_iter().filter_map(|(topic_id, partitions)| {
                let topic_name = cluster.topic_name(topic_id)?;
                Some(TopicPartitionsInfo { topic_id, topic_name, partitions, ..Default::default() })
            });
            named.collect()
        };
        let deleting = self.deleting.iter().filter_map(|&topic_id| {
            let topic_name = cluster.topic_name(topic_id)?;
            Some(TopicInfo { topic_id, topic_name, ..Default::default() })
        });
        ShareGroupStatePartitionMetadataValue {
            initializing_topics: write(&self.initializing),
            initialized_topics: write(&(&self.initialized | &self.resetting)),
            deleting_topics: deleting.collect(),
            ..Default::default()
        }
    }
}

fn partitions(topic: TopicId, indexes: &[i32]) -> impl Iterator<Item = TopicPartition> {
    indexes.iter().map(move |&index| TopicPartition { topic, partition: PartitionIndex(index) })
}

/// All partitions of a topic; none if it does not exist.
pub(super) fn partitions_of(
    cluster: &dyn ClusterView,
    topic: TopicId,
) -> impl Iterator<Item = TopicPartition> + use<> {
    let count = cluster
        .topic_name(topic)
        .and_then(|name| cluster.topic(&name))
        .map_or(0, |it| it.partitions);
    (0..count).map(move |index| TopicPartition { topic, partition: PartitionIndex(index) })
}

/// The records that remove a member, in Kafka's order.
pub(super) fn member_tombstones(group_id: &Str, member_id: &Str) -> [Record; 3] {
    let key = || member_key(group_id, member_id);
    [
        Record::ShareGroupCurrentMemberAssignment(key(), None),
        Record::ShareGroupTargetAssignmentMember(key(), None),
        Record::ShareGroupMemberMetadata(key(), None),
    ]
}

/// The records that remove a group without members, in Kafka's order.
pub(super) fn group_tombstones(group_id: &Str) -> [Record; 3] {
    let key = || group_key(group_id);
    [
        Record::ShareGroupTargetAssignmentMetadata(key(), None),
        Record::ShareGroupStatePartitionMetadata(key(), None),
        Record::ShareGroupMetadata(key(), None),
    ]
}

impl ShareGroup {
    /// The estimated memory of the group and its members.
    pub fn memory_bytes(&self, id: &str) -> usize {
        let members = self.members.iter().map(|(id, member)| {
            let client_id = member.metadata.as_ref().map(|metadata| &metadata.client_id);
            let texts =
                texts_bytes(client_id.into_iter().chain([id])) + member.subscription_bytes();
            MEMBER_BYTES + texts + 2 * member.target.as_ref().map_or(0, message_bytes)
        });
        let partitions = self.partitions.as_ref().map_or(0, message_bytes);
        GROUP_BYTES + MEMBERS_BYTES + 2 * id.len() + partitions + members.sum::<usize>()
    }
}

impl Member {
    /// The estimated memory of the texts that the member has sent.
    pub fn subscription_bytes(&self) -> usize {
        let rack = self.metadata.as_ref().and_then(|metadata| metadata.rack_id.as_ref());
        texts_bytes(self.topics().iter().chain(rack))
    }
}
