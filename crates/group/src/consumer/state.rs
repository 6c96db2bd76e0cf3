//! A consumer group's state: its latest records, and the indexes derived from them.
//!
//! Each record type has a field, and a function that applies a record and returns the previous value. So a failed write
//! can be rolled back, and loading uses the same code as request handling. The functions accept records in any order,
//! because compaction leaves tombstones whose originals are gone.

use super::reconcile::{CurrentAssignment, MemberState, PartitionEpochs};
use super::subscriptions::Subscriptions;
use crate::copy::{copy_bytes, copy_str};
use crate::deadlines::Deadlines;
use crate::memory::{ENTRY_BYTES, MEMBER_BYTES, MEMBERS_BYTES, protocols_bytes, texts_bytes};
use headwater_protocol::messages::consumer_group_records::{
    ClassicMemberMetadata, ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataValue,
    ConsumerGroupPartitionMetadataValue, ConsumerGroupRegularExpressionValue,
    ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataValue,
    CurrentTopicPartitions, TargetTopicPartitions,
};
use headwater_protocol::wire::Str;
use headwater_types::{PartitionIndex, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;

/// The maximum number of pending member ids per group. A member whose id was evicted requests a new one.
const PENDING_IDS_MAX: usize = 1_000;

/// A consumer group (KIP-848). Its members may use the consumer protocol or the classic protocol.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConsumerGroup {
    /// The group epoch, and the hash of the subscribed topics' metadata.
    metadata: Option<ConsumerGroupMetadataValue>,
    /// The epoch of the latest target assignment, and when it was computed.
    target: Option<ConsumerGroupTargetAssignmentMetadataValue>,
    /// The subscribed topics' metadata, which Kafka before 4.1 stored instead of a metadata hash. The record is deleted
    /// at the next epoch bump.
    partition_metadata: Option<ConsumerGroupPartitionMetadataValue>,
    members: BTreeMap<Str, Member>,
    /// The topics that match each regular expression that members subscribe by.
    resolved: BTreeMap<Str, ConsumerGroupRegularExpressionValue>,

    /// Maps each static member's `group.instance.id` to its member id.
    instances: BTreeMap<Str, Str>,
    /// The member that owns, or may still own, each partition. It remains the owner until its heartbeat confirms the
    /// revocation, or its session or rebalance timeout expires.
    owners: BTreeMap<TopicPartition, Str>,
    subscriptions: Subscriptions,
    /// The number of members that have both metadata and a target assignment.
    members_with_target: usize,
    /// State that is only in memory.
    pub(crate) transient: TransientState,
}

/// In-memory state that a new coordinator can rebuild.
#[derive(Clone, Debug)]
pub(crate) struct TransientState {
    /// Whether topics may have changed since the group last checked them.
    pub(crate) topics_changed: bool,
    /// Whether topics may have changed since the regular expressions were last resolved.
    pub(crate) expressions_stale: bool,
    /// When the regular expressions were last matched against all topics, on the monotonic clock.
    pub(crate) resolved_ms: Option<u64>,
    /// The cached hash of the subscribed topics. A change of topics or subscriptions clears it; one of racks does not.
    pub(crate) topics_hash: Option<i64>,
    /// Recently issued member ids that classic members have not used to join yet. Only ids of members that reported
    /// owned partitions are kept, so that their join is not mistaken for that of a removed member.
    pending_ids: VecDeque<Str>,
}

impl Default for TransientState {
    fn default() -> Self {
        Self {
            topics_changed: true,
            expressions_stale: true,
            resolved_ms: None,
            topics_hash: None,
            pending_ids: VecDeque::new(),
        }
    }
}

impl TransientState {
    /// Remembers a member id returned with MEMBER_ID_REQUIRED, so that the client can rejoin with it.
    pub(crate) fn add_pending(&mut self, member_id: Str) {
        self.pending_ids.push_front(member_id);
        self.pending_ids.truncate(PENDING_IDS_MAX);
    }

    /// Removes a pending member id, and returns whether it was pending.
    pub(crate) fn take_pending(&mut self, member_id: &Str) -> bool {
        let index = self.pending_ids.iter().position(|pending| pending == member_id);
        index.and_then(|index| self.pending_ids.remove(index)).is_some()
    }

    /// Makes the group recheck its topics at its next heartbeat.
    pub(crate) fn request_metadata_refresh(&mut self) {
        self.topics_changed = true;
        self.topics_hash = None;
        self.expressions_stale = true;
    }
}

/// One member's state, from its metadata, target assignment and current assignment records.
#[derive(Clone, Debug, Default)]
pub(crate) struct Member {
    /// The member's identity and subscription. An entry without this record does not count as a group member.
    metadata: Option<ConsumerGroupMemberMetadataValue>,
    /// Its target assignment.
    target: Option<BTreeSet<TopicPartition>>,
    /// The member's current assignment.
    current: Option<CurrentAssignment>,
    /// Its session and rebalance deadlines.
    pub(crate) deadlines: Deadlines,
}

/// Each `put_` method applies a record, and returns the previous value.
impl ConsumerGroup {
    pub(crate) fn put_metadata(
        &mut self,
        value: Option<ConsumerGroupMetadataValue>,
    ) -> Option<ConsumerGroupMetadataValue> {
        mem::replace(&mut self.metadata, value)
    }

    pub(crate) fn put_partition_metadata(
        &mut self,
        value: Option<ConsumerGroupPartitionMetadataValue>,
    ) -> Option<ConsumerGroupPartitionMetadataValue> {
        mem::replace(&mut self.partition_metadata, value)
    }

    pub(crate) fn put_target_metadata(
        &mut self,
        value: Option<ConsumerGroupTargetAssignmentMetadataValue>,
    ) -> Option<ConsumerGroupTargetAssignmentMetadataValue> {
        mem::replace(&mut self.target, value)
    }

    pub(crate) fn put_resolved(
        &mut self,
        expression: &Str,
        value: Option<ConsumerGroupRegularExpressionValue>,
    ) -> Option<ConsumerGroupRegularExpressionValue> {
        self.transient.topics_hash = None;
        let Some(mut value) = value else { return self.resolved.remove(expression) };
        value.topics.iter_mut().for_each(replace_with_copy);
        self.resolved.insert(copy_str(expression), value)
    }

    pub(crate) fn put_member(
        &mut self,
        id: &Str,
        value: Option<ConsumerGroupMemberMetadataValue>,
    ) -> Option<ConsumerGroupMemberMetadataValue> {
        let value = value.map(copy_metadata);
        let instance_id = value.as_ref().and_then(|value| value.instance_id.clone());
        let adds_topics = value.as_ref().is_some_and(|it| self.subscriptions.count(it, 1));
        let before = self.change_member(id, |member| mem::replace(&mut member.metadata, value));
        let removes_topics = before.as_ref().is_some_and(|it| self.subscriptions.count(it, -1));
        if adds_topics || removes_topics {
            self.transient.topics_hash = None;
        }
        if let Some(before) = before.as_ref().and_then(|before| before.instance_id.as_ref())
            && self.instances.get(before) == Some(id)
        {
            self.instances.remove(before);
        }
        if let Some(instance_id) = instance_id {
            self.instances.insert(instance_id, copy_str(id));
        }
        before
    }

    pub(crate) fn put_target(
        &mut self,
        id: &Str,
        value: Option<ConsumerGroupTargetAssignmentMemberValue>,
    ) -> Option<ConsumerGroupTargetAssignmentMemberValue> {
        let value = value.map(|value| partitions_of(&value));
        let before = self.change_member(id, |member| mem::replace(&mut member.target, value));
        before.map(|before| target_value(&before))
    }

    pub(crate) fn put_current(
        &mut self,
        id: &Str,
        value: Option<ConsumerGroupCurrentMemberAssignmentValue>,
    ) -> Option<ConsumerGroupCurrentMemberAssignmentValue> {
        let value = value.as_ref().map(current_of);
        let held = |current: &Option<CurrentAssignment>| -> Vec<TopicPartition> {
            let all = current.iter().flat_map(|it| it.assigned.keys().chain(it.revoking.keys()));
            all.copied().collect()
        };
        let now = held(&value);
        let before = self.change_member(id, |member| mem::replace(&mut member.current, value));
        for partition in held(&before) {
            if self.owners.get(&partition) == Some(id) {
                self.owners.remove(&partition);
            }
        }
        // Clone the member id from `members`, so that all of the member's entries in `owners` share that allocation.
        if let Some((id, _)) = self.members.get_key_value(id) {
            self.owners.extend(now.into_iter().map(|partition| (partition, id.clone())));
        }
        before.map(|before| current_value(&before))
    }

    fn change_member<T>(&mut self, id: &Str, change: impl FnOnce(&mut Member) -> T) -> T {
        if !self.members.contains_key(id) {
            self.members.insert(copy_str(id), Member::default());
        }
        let member = self.members.entry(id.clone()).or_default();
        let with_target = |it: &Member| usize::from(it.metadata.is_some() && it.has_target());
        self.members_with_target -= with_target(member);
        let before = change(member);
        self.members_with_target += with_target(member);
        if member.metadata.is_none() && member.target.is_none() && member.current.is_none() {
            self.members.remove(id);
        }
        before
    }

    /// Whether all of the group's records have been deleted.
    pub(crate) fn has_no_records(&self) -> bool {
        self.metadata.is_none()
            && self.target.is_none()
            && self.partition_metadata.is_none()
            && self.members.is_empty()
            && self.resolved.is_empty()
    }
}

/// Read access to the group's state.
impl ConsumerGroup {
    /// The group epoch, which increases whenever a new target assignment is needed.
    pub(crate) fn epoch(&self) -> i32 {
        self.metadata.as_ref().map_or(0, |metadata| metadata.epoch)
    }

    /// The hash of the subscribed topics' metadata, as stored at the last epoch bump.
    pub(crate) fn metadata_hash(&self) -> i64 {
        self.metadata.as_ref().map_or(0, |metadata| metadata.metadata_hash)
    }

    /// The group epoch of the latest target assignment.
    pub(crate) fn assignment_epoch(&self) -> i32 {
        self.target.as_ref().map_or(0, |target| target.assignment_epoch)
    }

    /// When the target assignment was computed, in wall-clock ms; 0 if unknown.
    pub(crate) fn assignment_wall_ms(&self) -> i64 {
        self.target.as_ref().map_or(0, |target| target.assignment_timestamp)
    }

    /// Whether the group still has the partition metadata record that Kafka wrote before 4.1.
    pub(crate) fn has_partition_metadata(&self) -> bool {
        self.partition_metadata.is_some()
    }

    /// The members, in id order.
    pub(crate) fn members(
        &self,
    ) -> impl Iterator<Item = (&Str, &Member, &ConsumerGroupMemberMetadataValue)> {
        self.members.iter().filter_map(|(id, member)| Some((id, member, member.metadata.as_ref()?)))
    }

    /// The ids of all members that have a record of any type, including those without a member metadata record.
    pub(crate) fn member_ids(&self) -> impl Iterator<Item = &Str> {
        self.members.keys()
    }

    pub(crate) fn members_count(&self) -> usize {
        self.subscriptions.members
    }

    /// Whether any member has a target assignment, even an empty one.
    pub(crate) fn has_targets(&self) -> bool {
        self.members_with_target > 0
    }

    pub(crate) fn member(&self, id: &str) -> Option<&Member> {
        self.members.get(id).filter(|member| member.metadata.is_some())
    }

    /// Looks up a member, and also returns the stored copy of its id.
    pub(crate) fn member_entry(&self, id: &str) -> Option<(&Str, &Member)> {
        self.members.get_key_value(id).filter(|(_, member)| member.metadata.is_some())
    }

    pub(crate) fn deadlines_mut(&mut self, id: &str) -> Option<&mut Deadlines> {
        self.members.get_mut(id).map(|member| &mut member.deadlines)
    }

    /// The member with that `group.instance.id`.
    pub(crate) fn static_member(&self, instance_id: &str) -> Option<(&Str, &Member)> {
        let id = self.instances.get(instance_id)?;
        Some((id, self.member(id)?))
    }

    /// Whether the partition has no owner.
    pub(crate) fn is_free(&self, partition: &TopicPartition) -> bool {
        !self.owners.contains_key(partition)
    }

    /// The names of the topics that match a regular expression, or `None` if it has not been resolved yet.
    pub(crate) fn resolved(&self, expression: &str) -> Option<&[Str]> {
        self.resolved.get(expression).map(|value| &value.topics[..])
    }

    /// The subscription regexes that have been resolved to topic names.
    pub(crate) fn resolved_expressions(&self) -> impl Iterator<Item = &Str> {
        self.resolved.keys()
    }

    /// The resolved regular expressions that no member subscribes with any more.
    pub(crate) fn unused_expressions(&self) -> impl Iterator<Item = &Str> {
        let used = self.expressions();
        self.resolved_expressions().filter(move |expression| !used.contains(expression))
    }

    /// The regular expressions in the members' subscriptions.
    pub(crate) fn expressions(&self) -> BTreeSet<&Str> {
        self.subscriptions.expressions.keys().collect()
    }

    /// The names of the topics that a member subscribes to, either directly or through its regex.
    pub(crate) fn topics_of<'a>(
        &'a self,
        member: &'a ConsumerGroupMemberMetadataValue,
    ) -> impl Iterator<Item = &'a Str> {
        let resolved = member.subscribed_topic_regex.as_ref().and_then(|it| self.resolved.get(it));
        member.subscribed_topic_names.iter().chain(resolved.into_iter().flat_map(|it| &it.topics))
    }

    /// The names of the topics that any member subscribes to.
    pub(crate) fn topics(&self) -> BTreeSet<&Str> {
        self.subscriptions.names.keys().chain(self.matched_topics()).collect()
    }

    /// The names of the topics that match any member's regular expression.
    fn matched_topics(&self) -> impl Iterator<Item = &Str> {
        self.subscriptions.expressions.keys().filter_map(|it| self.resolved(it)).flatten()
    }

    /// Whether the group has no members.
    pub(crate) fn is_empty(&self) -> bool {
        self.members().next().is_none()
    }

    /// Whether any member subscribes to `topic`. Committed offsets of a subscribed topic do not expire.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscriptions.names.contains_key(topic)
            || self.matched_topics().any(|name| name == topic)
    }

    /// The group's state name, as ListGroups reports it.
    pub(crate) fn state(&self) -> &'static str {
        let is_settled = |member: &Member| {
            let current = member.current();
            current.state == MemberState::Stable && current.epoch == self.assignment_epoch()
        };
        if self.is_empty() {
            "Empty"
        } else if self.epoch() > self.assignment_epoch() {
            "Assigning"
        } else if self.members().all(|(_, member, _)| is_settled(member)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }
}

impl Member {
    /// The epoch that the member must send, or 0 if it has none yet.
    pub(crate) fn epoch(&self) -> i32 {
        self.current.as_ref().map_or(0, |current| current.epoch)
    }

    /// The member's identity and subscription.
    pub(crate) fn metadata(&self) -> Option<&ConsumerGroupMemberMetadataValue> {
        self.metadata.as_ref()
    }

    /// The classic protocol metadata, if the member uses that protocol.
    pub(crate) fn classic(&self) -> Option<&ClassicMemberMetadata> {
        self.metadata.as_ref()?.classic_member_metadata.as_ref()
    }

    /// Whether the member has a target assignment, even an empty one.
    pub(crate) fn has_target(&self) -> bool {
        self.target.is_some()
    }

    /// The member's target assignment.
    pub(crate) fn target(&self) -> &BTreeSet<TopicPartition> {
        const NOTHING: &BTreeSet<TopicPartition> = &BTreeSet::new();
        self.target.as_ref().unwrap_or(NOTHING)
    }

    /// The member's current assignment.
    pub(crate) fn current(&self) -> &CurrentAssignment {
        const NOTHING: &CurrentAssignment = &CurrentAssignment::EMPTY;
        self.current.as_ref().unwrap_or(NOTHING)
    }
}

/// Copies all fields that are slices of a request or log batch; see [`crate::copy`].
fn copy_metadata(mut value: ConsumerGroupMemberMetadataValue) -> ConsumerGroupMemberMetadataValue {
    replace_with_copy(&mut value.client_id);
    replace_with_copy(&mut value.client_host);
    value.subscribed_topic_names.iter_mut().for_each(replace_with_copy);
    let optional = [
        &mut value.instance_id,
        &mut value.rack_id,
        &mut value.subscribed_topic_regex,
        &mut value.server_assignor,
    ];
    optional.into_iter().flatten().for_each(replace_with_copy);
    for protocol in
        value.classic_member_metadata.iter_mut().flat_map(|it| &mut it.supported_protocols)
    {
        replace_with_copy(&mut protocol.name);
        protocol.metadata = copy_bytes(&protocol.metadata);
    }
    value
}

fn replace_with_copy(text: &mut Str) {
    *text = copy_str(text);
}

/// Groups partitions by topic, which is the layout of Kafka's messages and records. A topic's partitions must be
/// adjacent in the input.
pub(crate) fn by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> Vec<(TopicId, Vec<i32>)> {
    let mut topics: Vec<(TopicId, Vec<i32>)> = Vec::new();
    for TopicPartition { topic, partition } in partitions {
        match topics.last_mut() {
            Some((last, all)) if last == topic => all.push(partition.0),
            _ => topics.push((*topic, vec![partition.0])),
        }
    }
    topics
}

/// The record value for a member's target assignment.
pub(crate) fn target_value(
    partitions: &BTreeSet<TopicPartition>,
) -> ConsumerGroupTargetAssignmentMemberValue {
    let topic = |(topic_id, partitions)| TargetTopicPartitions {
        topic_id,
        partitions,
        ..Default::default()
    };
    ConsumerGroupTargetAssignmentMemberValue {
        topic_partitions: by_topic(partitions).into_iter().map(topic).collect(),
        ..Default::default()
    }
}

fn partitions_of(value: &ConsumerGroupTargetAssignmentMemberValue) -> BTreeSet<TopicPartition> {
    let partition = |topic: TopicId| {
        move |&index: &i32| TopicPartition { topic, partition: PartitionIndex(index) }
    };
    let topics = value.topic_partitions.iter();
    topics.flat_map(|it| it.partitions.iter().map(partition(it.topic_id))).collect()
}

/// The record value for a member's current assignment.
pub(super) fn current_value(
    current: &CurrentAssignment,
) -> ConsumerGroupCurrentMemberAssignmentValue {
    let topics = |owned: &PartitionEpochs| {
        let mut epochs = owned.values().copied();
        let mut topic = |(topic_id, partitions): (TopicId, Vec<i32>)| CurrentTopicPartitions {
            topic_id,
            assignment_epochs: Some(epochs.by_ref().take(partitions.len()).collect()),
            partitions,
            ..Default::default()
        };
        by_topic(owned.keys()).into_iter().map(&mut topic).collect()
    };
    ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state.code(),
        assigned_partitions: topics(&current.assigned),
        partitions_pending_revocation: topics(&current.revoking),
        ..Default::default()
    }
}

fn current_of(value: &ConsumerGroupCurrentMemberAssignmentValue) -> CurrentAssignment {
    // Kafka before 4.3 stored no assignment epochs. A missing one defaults to the member epoch, the latest epoch in
    // which the partition can have been assigned.
    let owned = |topics: &[CurrentTopicPartitions]| -> PartitionEpochs {
        let mut owned = PartitionEpochs::new();
        for topic in topics {
            let mut epochs = topic.assignment_epochs.iter().flatten();
            for &index in &topic.partitions {
                let partition =
                    TopicPartition { topic: topic.topic_id, partition: PartitionIndex(index) };
                owned.insert(partition, epochs.next().copied().unwrap_or(value.member_epoch));
            }
        }
        owned
    };
    CurrentAssignment {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: MemberState::from_code(value.state),
        assigned: owned(&value.assigned_partitions),
        revoking: owned(&value.partitions_pending_revocation),
    }
}

impl ConsumerGroup {
    /// The estimated memory of the members.
    pub(crate) fn memory_bytes(&self) -> usize {
        let members = self.members.iter().map(|(id, member)| {
            let current = member.current();
            let partitions =
                member.target().len() + current.assigned.len() + current.revoking.len();
            let client_id = member.metadata().map(|metadata| &metadata.client_id);
            let texts =
                texts_bytes(client_id.into_iter().chain([id])) + member.subscription_bytes();
            MEMBER_BYTES + texts + partitions * ENTRY_BYTES
        });
        let resolved = self.resolved.iter().flat_map(|(text, it)| it.topics.iter().chain([text]));
        let texts = texts_bytes(resolved.chain(&self.transient.pending_ids));
        MEMBERS_BYTES + members.sum::<usize>() + texts + self.owners.len() * ENTRY_BYTES
    }
}

impl Member {
    /// The estimated memory of the texts that the member has sent.
    pub(crate) fn subscription_bytes(&self) -> usize {
        let Some(sent) = self.metadata() else { return 0 };
        let others = [&sent.subscribed_topic_regex, &sent.instance_id, &sent.rack_id];
        let protocols = self.classic().into_iter().flat_map(|it| &it.supported_protocols);
        texts_bytes(sent.subscribed_topic_names.iter().chain(others.into_iter().flatten()))
            + protocols_bytes(protocols.map(|one| (&one.name, one.metadata.len())))
    }
}
