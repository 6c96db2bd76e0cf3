//! All groups of one partition of `__consumer_offsets`, and the dispatch of their requests.
//!
//! A group id belongs to only one type of group at a time. The id of a share group cannot be reused by another type
//! until that group is deleted, even if it is empty.

use crate::api::{Api, Request, Response};
use crate::classic::ClassicGroup;
use crate::consumer::ConsumerGroup;
use crate::copy::copy_str;
use crate::event::{CoordinatorEvent, Notification};
use crate::offsets::Offsets;
use crate::record::Record;
use crate::share::{ShareGroup, ShareGroups};
use crate::streams::StreamsGroup;
use crate::timer::Timer;
use crate::{ClusterView, Turn};
use bytes::Bytes;
use headwater_coordinator::{LogRecord, Machine, Replies, Timers};
use headwater_protocol::messages::classic_group_records::GroupMetadataValue;
use headwater_protocol::messages::group_record_keys::GroupMetadataKey;
use headwater_protocol::wire::{DecodeError, EncodeError, Str};
use headwater_types::{ErrorCode, Now, Ticket, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The first version of SyncGroup that must name the protocol (KIP-559).
const SYNC_NAMES_PROTOCOL_FROM: i16 = 5;

/// The groups of all kinds in one partition of `__consumer_offsets`.
#[derive(Debug, Default)]
pub struct Groups {
    /// The groups that commit offsets: classic, consumer and streams groups.
    pub(crate) groups: BTreeMap<Str, Group>,
    /// The share groups. They are separate from `groups`, because the log may hold a share group and a group of another
    /// kind with the same id. [`Self::find`] then returns the other group.
    pub(crate) shares: ShareGroups,
    pub(crate) timers: Timers<Timer>,
    /// The group id at which an interrupted offset expiry scan resumes.
    pub(crate) expiry_cursor: Option<Bound<Str>>,
    /// The log start offsets for the running or next expiry scan.
    pub(crate) log_starts: BTreeMap<TopicPartition, i64>,
    /// The ids of deleted topics whose committed offsets must still be removed, by topic name.
    pub(crate) deleted_topics: BTreeMap<Str, BTreeSet<TopicId>>,
    /// Error responses for the JoinGroup and SyncGroup requests that were waiting when their classic group was replaced
    /// or deleted. They are sent once the current input has been handled.
    displaced_replies: Replies<Response>,
}

/// One group: its members and its committed offsets.
#[derive(Debug, Default)]
pub(crate) struct Group {
    pub members: Members,
    pub offsets: Offsets,
    /// When the epoch of a consumer or streams group last changed, in wall-clock ms. In an empty group, that is when
    /// the last member left.
    pub epoch_changed_ms: i64,
}

/// The members of a group, by the protocol that they speak. A group that only commits offsets is a classic
/// one that never had members.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "most groups are of the larger kind")]
pub(crate) enum Members {
    Classic(ClassicGroup),
    Consumer(ConsumerGroup),
    Streams(Box<StreamsGroup>),
}

/// A reference to a group of any type.
#[derive(Clone, Copy)]
pub(crate) enum GroupRef<'a> {
    Classic(&'a ClassicGroup),
    Consumer(&'a ConsumerGroup),
    Streams(&'a StreamsGroup),
    Share(&'a ShareGroup),
}

impl Default for Members {
    fn default() -> Self {
        Self::Classic(ClassicGroup::default())
    }
}

impl Members {
    /// Whether the group has no members, so that it may change its protocol or be deleted.
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_empty(),
            Self::Consumer(group) => group.is_empty(),
            Self::Streams(group) => group.is_empty(),
        }
    }

    /// Whether any member subscribes to a topic.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Self::Classic(group) => group.is_subscribed_to(topic),
            Self::Consumer(group) => group.is_subscribed_to(topic),
            Self::Streams(group) => group.is_subscribed_to(topic),
        }
    }

    /// See [`ClassicGroup::retention_start_ms`].
    pub fn retention_start_ms(&self, committed_ms: i64) -> Option<i64> {
        match self {
            Self::Classic(group) => group.retention_start_ms(committed_ms),
            Self::Consumer(_) | Self::Streams(_) => Some(committed_ms),
        }
    }

    /// The records that remove the group from the log.
    pub fn tombstones(&self, group_id: &Str) -> Vec<Record> {
        match self {
            Self::Classic(_) => vec![Groups::classic_tombstone(group_id)],
            Self::Consumer(group) => group.tombstones(group_id),
            Self::Streams(group) => group.tombstones(group_id),
        }
    }
}

impl Group {
    /// The group's membership state, if it is a classic group.
    pub fn classic_mut(&mut self) -> Option<&mut ClassicGroup> {
        match &mut self.members {
            Members::Classic(group) => Some(group),
            Members::Consumer(_) | Members::Streams(_) => None,
        }
    }
}

impl Groups {
    /// Creates an empty set of groups.
    pub fn new() -> Self {
        Self::default()
    }

    /// Looks up a group of any kind. If a share group and another group have the same id, the other group wins. That
    /// can happen if a Headwater release without share groups ran on a log from Kafka, and reused the id.
    pub(crate) fn find(&self, group_id: &str) -> Option<GroupRef<'_>> {
        match self.groups.get(group_id).map(|group| &group.members) {
            Some(Members::Classic(group)) => Some(GroupRef::Classic(group)),
            Some(Members::Consumer(group)) => Some(GroupRef::Consumer(group)),
            Some(Members::Streams(group)) => Some(GroupRef::Streams(group)),
            None => self.shares.get(group_id).map(GroupRef::Share),
        }
    }

    /// Whether [`Self::find`] returns a share group. For speed, this checks the usually empty share group table first.
    pub(crate) fn is_share_group(&self, group_id: &str) -> bool {
        self.shares.get(group_id).is_some() && !self.groups.contains_key(group_id)
    }

    /// The group with this id, which is created if it is missing.
    pub(crate) fn group_mut(&mut self, group_id: &Str) -> &mut Group {
        // Copy the key of a new entry, or it would keep the request's buffer alive.
        if !self.groups.contains_key(group_id) {
            self.groups.insert(copy_str(group_id), Group::default());
        }
        self.groups.entry(group_id.clone()).or_default()
    }

    /// Removes a group from memory if it has no members, offsets or stored record.
    pub(crate) fn remove_if_unused(&mut self, group_id: &str) {
        if let Some(Group { members: Members::Classic(group), offsets, .. }) =
            self.groups.get(group_id)
            && group.is_unused()
            && offsets.is_empty()
            && let Some((group, _)) = self.groups.remove_entry(group_id)
        {
            for timer in [
                Timer::Join { group: group.clone() },
                Timer::Sync { group: group.clone() },
                Timer::Consumer { group: group.clone() },
                Timer::Streams { group },
            ] {
                self.timers.cancel(&timer);
            }
        }
    }

    /// The record that removes a classic group.
    pub(crate) fn classic_tombstone(group_id: &Str) -> Record {
        Record::GroupMetadata(GroupMetadataKey { group: group_id.clone() }, None)
    }

    /// Applies a classic group's record, and returns the record that undoes it. A value replaces only the stored
    /// metadata. A tombstone also removes the in-memory members.
    fn apply_classic(
        &mut self,
        key: GroupMetadataKey,
        value: Option<GroupMetadataValue>,
    ) -> Record {
        let before = match value {
            Some(value) => {
                if self.is_classic_group(&key.group) == Some(false) {
                    self.replace_members(&key.group, Members::default());
                }
                self.group_mut(&key.group).classic_mut().and_then(|it| it.stored.replace(value))
            }
            None => {
                let group = self.groups.get_mut(&key.group);
                let before = group.and_then(Group::classic_mut).and_then(|it| it.stored.take());
                if self.is_classic_group(&key.group) == Some(true) {
                    self.replace_members(&key.group, Members::default());
                }
                self.remove_if_unused(&key.group);
                before
            }
        };
        Record::GroupMetadata(key, before)
    }

    /// Replaces a group's members. Their waiting requests get `REBALANCE_IN_PROGRESS` once the current input has been
    /// handled.
    pub(crate) fn replace_members(&mut self, group_id: &Str, members: Members) {
        let before = std::mem::replace(&mut self.group_mut(group_id).members, members);
        if let Members::Classic(mut group) = before {
            for member in group.issued_ids().cloned() {
                self.timers.cancel(&Timer::Session { group: group_id.clone(), member });
            }
            self.displaced_replies.extend(group.fail_waiting(ErrorCode::RebalanceInProgress));
        }
    }

    fn send_displaced_replies(&mut self, turn: &mut Turn<'_>) {
        for (ticket, response) in std::mem::take(&mut self.displaced_replies) {
            turn.reply(ticket, response);
        }
    }

    /// Resets a classic group to its state in the log, and starts its members' sessions. The caller must first respond
    /// to the group's waiting requests.
    pub(crate) fn restore_classic(&mut self, group_id: &str, now: Now) {
        let Some((id, _)) = self.groups.get_key_value(group_id) else { return };
        let id = id.clone();
        let group = self.groups.get_mut(group_id);
        let Some(classic) = group.and_then(Group::classic_mut) else { return };
        *classic = classic.restored(now);
        for (member, state) in classic.members() {
            let timer = Timer::Session { group: id.clone(), member: member.clone() };
            self.timers.schedule(timer, state.deadline_ms);
        }
    }

    /// Begins the rebalance that a classic group may need after [`Self::restore_classic`].
    fn resume_rebalance(&mut self, group_id: &Str, now: Now, cluster: &dyn ClusterView) {
        let Some(classic) = self.groups.get_mut(group_id).and_then(Group::classic_mut) else {
            return;
        };
        if let Some(until_ms) = classic.rebalance_after_load(cluster.settings().group_max_size, now)
        {
            self.timers.schedule(Timer::Join { group: group_id.clone() }, until_ms);
        }
    }

    /// Returns whether the group uses the classic protocol, or `None` if `groups` has no such group.
    fn is_classic_group(&self, group_id: &str) -> Option<bool> {
        self.groups.get(group_id).map(|group| matches!(group.members, Members::Classic(_)))
    }

    /// Deletes an empty group of another protocol, so that a classic member can join under its id.
    pub(crate) fn make_classic_if_empty(&mut self, turn: &mut Turn<'_>, group_id: &Str) {
        let members = self.groups.get(group_id).map(|group| &group.members);
        let replaced =
            members.filter(|members| members.is_empty() && !matches!(members, Members::Classic(_)));
        for record in replaced.map(|members| members.tombstones(group_id)).unwrap_or_default() {
            turn.emit(self, record);
        }
    }

    /// Whether a consumer group with this id exists. An empty one counts only if `may_be_empty` is set.
    fn is_consumer_group(&self, group_id: &str, may_be_empty: bool) -> bool {
        match self.groups.get(group_id).map(|group| &group.members) {
            Some(Members::Consumer(group)) => may_be_empty || !group.is_empty(),
            Some(Members::Classic(_) | Members::Streams(_)) | None => false,
        }
    }
}

impl Machine for Groups {
    type Record = Record;
    type Request = Request;
    type Response = Response;
    type World = dyn ClusterView;
    type News = Notification;
    type Event = CoordinatorEvent;

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Record>, DecodeError> {
        Record::decode(key, value)
    }

    fn encode(record: &Record) -> Result<LogRecord, EncodeError> {
        record.encode()
    }

    fn apply(&mut self, record: Record) -> Record {
        match record {
            Record::OffsetCommit(key, value) => self.apply_offset(key, value),
            Record::GroupMetadata(key, value) => self.apply_classic(key, value),
            Record::ConsumerGroupMetadata(..)
            | Record::ConsumerGroupPartitionMetadata(..)
            | Record::ConsumerGroupMemberMetadata(..)
            | Record::ConsumerGroupTargetAssignmentMetadata(..)
            | Record::ConsumerGroupTargetAssignmentMember(..)
            | Record::ConsumerGroupCurrentMemberAssignment(..)
            | Record::ConsumerGroupRegularExpression(..) => self.apply_consumer(record),
            Record::StreamsGroupMetadata(..)
            | Record::StreamsGroupMemberMetadata(..)
            | Record::StreamsGroupTargetAssignmentMetadata(..)
            | Record::StreamsGroupTargetAssignmentMember(..)
            | Record::StreamsGroupCurrentMemberAssignment(..)
            | Record::StreamsGroupTopology(..) => self.apply_streams(record),
            Record::ShareGroupMemberMetadata(..)
            | Record::ShareGroupMetadata(..)
            | Record::ShareGroupTargetAssignmentMetadata(..)
            | Record::ShareGroupTargetAssignmentMember(..)
            | Record::ShareGroupCurrentMemberAssignment(..)
            | Record::ShareGroupStatePartitionMetadata(..) => self.shares.apply(record),
        }
    }

    fn apply_at(&mut self, record: Record, wall_ms: i64) -> Record {
        let (Record::ConsumerGroupMetadata(key, Some(_))
        | Record::StreamsGroupMetadata(key, Some(_))) = &record
        else {
            return self.apply(record);
        };
        let group_id = key.group_id.clone();
        let undo = self.apply(record);
        if let Some(group) = self.groups.get_mut(&group_id) {
            group.epoch_changed_ms = wall_ms;
        }
        undo
    }

    fn loaded(&mut self, now: Now, cluster: &dyn ClusterView) {
        let ids: Vec<Str> = self.groups.keys().cloned().collect();
        for group_id in ids {
            self.restore_classic(&group_id, now);
            self.restore_streams_deadlines(now, cluster, &group_id);
            self.resume_rebalance(&group_id, now, cluster);
        }
        self.consumer_groups_loaded(now, cluster);
        self.schedule_expiry(now, cluster.settings().offsets_retention_check_interval_ms);
        self.shares.loaded(now, cluster);
    }

    fn handle(&mut self, turn: &mut Turn<'_>, ticket: Ticket, request: Request) {
        self.shares.begin_turn();
        let Request { caller, api } = request;
        if api.member_group().is_some_and(|group_id| group_id.is_empty()) {
            let error = match api {
                Api::ConsumerGroupHeartbeat(_) | Api::StreamsGroupHeartbeat(_) => {
                    ErrorCode::InvalidRequest
                }
                _ => ErrorCode::InvalidGroupId,
            };
            return turn.reply(ticket, api.refuse(error));
        }
        if let Api::SyncGroup(it) = &api
            && caller.api_version >= SYNC_NAMES_PROTOCOL_FROM
            && (it.protocol_type.is_none() || it.protocol_name.is_none())
        {
            return turn.reply(ticket, api.refuse(ErrorCode::InconsistentGroupProtocol));
        }
        match api {
            // An empty consumer group takes the classic path below, because an empty group adopts the protocol of the
            // first member that joins.
            Api::JoinGroup(it) if self.is_consumer_group(&it.group_id, false) => {
                self.join_consumer_group(turn, ticket, &caller, it);
            }
            Api::JoinGroup(it) => self.join_classic_group(turn, ticket, &caller, it),
            Api::SyncGroup(it) if self.is_consumer_group(&it.group_id, true) => {
                self.sync_consumer_group(turn, ticket, it);
            }
            Api::SyncGroup(it) => self.sync_classic_group(turn, ticket, it),
            Api::Heartbeat(it) if self.is_consumer_group(&it.group_id, true) => {
                self.heartbeat_consumer_group(turn, ticket, it);
            }
            Api::Heartbeat(it) => self.heartbeat_classic_group(turn, ticket, &it),
            Api::LeaveGroup(it) if self.is_consumer_group(&it.group_id, true) => {
                self.leave_consumer_group(turn, ticket, it);
            }
            Api::LeaveGroup(it) => self.leave_classic_group(turn, ticket, &it),
            Api::OffsetCommit(it) => self.offset_commit(turn, ticket, &caller, &it),
            Api::OffsetFetch(it) => self.offset_fetch(turn, ticket, &it),
            Api::OffsetDelete(it) => self.offset_delete(turn, ticket, it),
            Api::ListGroups(it) => self.list_groups(turn, ticket, &it),
            Api::DescribeGroups(it) => self.describe_groups(turn, ticket, &caller, &it),
            Api::DeleteGroups(it) => self.delete_groups(turn, ticket, &it),
            Api::ConsumerGroupHeartbeat(it) => {
                self.consumer_group_heartbeat(turn, ticket, &caller, it);
            }
            Api::ConsumerGroupDescribe(it) => self.consumer_group_describe(turn, ticket, it),
            Api::StreamsGroupHeartbeat(it) => {
                self.streams_group_heartbeat(turn, ticket, &caller, &it)
            }
            Api::StreamsGroupDescribe(it) => self.streams_group_describe(turn, ticket, it),
            Api::ShareGroupHeartbeat(it) => self.share_group_heartbeat(turn, ticket, &caller, &it),
            Api::ShareGroupDescribe(ids) => self.share_group_describe(turn, ticket, &ids),
            Api::ShareGroupPartitions(ids) => self.share_group_partitions(turn, ticket, ids),
            Api::AlterShareGroupOffsets(it) => self.alter_share_group_offsets(turn, ticket, &it),
            Api::DeleteShareGroupOffsets(it) => self.delete_share_group_offsets(turn, ticket, &it),
        }
        self.send_displaced_replies(turn);
    }

    fn learn(&mut self, turn: &mut Turn<'_>, notification: Notification) {
        self.shares.begin_turn();
        match notification {
            Notification::TopicsChanged => {
                self.consumer_groups_topics_changed();
                self.streams_groups_topics_changed();
                self.shares.topics_changed();
            }
            Notification::TopicsDeleted(topics) => {
                self.shares.topics_deleted(turn.now, &topics);
                self.topics_deleted(turn.now, topics);
            }
            Notification::StatesChanged(number, failures) => {
                self.end_change(turn, number, &failures)
            }
            Notification::LogStarts(starts) => {
                self.log_starts.extend(starts);
                self.schedule_expiry(turn.now, 0);
            }
            Notification::Evict(groups) => {
                for group in groups {
                    self.timers.schedule(Timer::Eviction { group }, turn.now.monotonic_ms);
                }
            }
        }
    }

    fn tick(&mut self, turn: &mut Turn<'_>) {
        self.shares.begin_turn();
        self.tick_share_groups(turn);
        // Stop after the first timer that emits records, because each tick writes only one batch. The other due timers
        // run in the next tick.
        while turn.records() == 0
            && let Some(timer) = self.timers.pop_due(turn.now.monotonic_ms)
        {
            match timer {
                Timer::Session { group, member } => {
                    self.handle_classic_session_timer(turn, &group, &member);
                }
                Timer::Join { group } => self.handle_classic_join_timer(turn, &group),
                Timer::Sync { group } => self.handle_classic_sync_timer(turn, &group),
                Timer::Consumer { group } => self.handle_consumer_timer(turn, &group),
                Timer::Streams { group } => self.handle_streams_timer(turn, &group),
                Timer::Expiry => self.expire_offsets(turn),
                Timer::Eviction { group } => self.evict(turn, group),
                Timer::DeletedTopics => self.remove_deleted_topic_offsets(turn),
            }
            self.send_displaced_replies(turn);
        }
    }

    fn next_deadline_ms(&self) -> Option<u64> {
        self.timers.next_ms().into_iter().chain(self.shares.next_deadline_ms()).min()
    }

    fn reverted(
        &mut self,
        now: Now,
        cluster: &dyn ClusterView,
        reverted: &[Record],
    ) -> Replies<Response> {
        // Make the offset expiry scan skip its current group, in case the scan caused the failed write and would repeat
        // it. A write of only share group records cannot have come from the scan.
        if reverted.iter().any(|record| record.share_group().is_none()) {
            self.skip_failed_expiry();
        }
        let mut replies = self.shares.reverted(now, cluster, reverted);
        replies.append(&mut self.displaced_replies);
        for record in reverted {
            // The broker repeats an eviction if memory is still short.
            if let Record::OffsetCommit(key, _) = record {
                self.timers.cancel(&Timer::Eviction { group: key.group.clone() });
            }
            let Record::GroupMetadata(key, _) = record else { continue };
            let group = self.groups.get_mut(&key.group);
            if let Some(classic) = group.and_then(Group::classic_mut) {
                replies.extend(classic.fail_waiting(ErrorCode::CoordinatorNotAvailable));
                self.restore_classic(&key.group, now);
                self.resume_rebalance(&key.group, now, cluster);
                self.remove_if_unused(&key.group);
            }
        }
        self.consumer_groups_reverted(now, cluster, reverted);
        self.streams_groups_reverted(now, cluster, reverted);
        replies
    }

    fn abandon(self) -> Replies<Response> {
        let mut replies = Vec::new();
        for group in self.groups.into_values() {
            match group.members {
                Members::Classic(mut group) => {
                    replies.extend(group.fail_waiting(ErrorCode::NotCoordinator));
                }
                // Consumer and streams groups never have waiting requests.
                Members::Consumer(_) | Members::Streams(_) => {}
            }
        }
        replies.extend(self.shares.fail_waiting());
        replies
    }

    fn refuse(request: &Request, error: ErrorCode) -> Response {
        request.api.refuse(error)
    }

    fn fail(response: Response, error: ErrorCode) -> Response {
        response.failed(error)
    }

    fn fail_oversized(response: Response) -> Response {
        match response {
            // KAFKA-21583.
            Response::OffsetCommit(_) => response.failed(ErrorCode::InvalidCommitOffsetSize),
            _ => response.failed(ErrorCode::UnknownServerError),
        }
    }
}
