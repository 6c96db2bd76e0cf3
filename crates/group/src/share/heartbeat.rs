//! ShareGroupHeartbeat: a member joins, stays or leaves, and learns its partitions.
//!
//! All checks come before the first record, so a rejected request changes nothing.

use super::Timer;
use super::assignor::{self, MemberSpec};
use super::refusal::Refusal;
use super::state::{Member, ShareGroup, member_tombstones};
use crate::api::Response;
use crate::classic::java_address;
use crate::consumer::{by_topic, group_key, member_key, target_value};
use crate::copy::copy_str;
use crate::event::CoordinatorEvent;
use crate::metadata_hash::hash_of_topics;
use crate::record::Record;
use crate::{Caller, Event, Groups, Removal, Turn};
use headwater_protocol::messages::consumer_group_records::ConsumerGroupTargetAssignmentMetadataValue;
use headwater_protocol::messages::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicPartitions,
};
use headwater_protocol::messages::share_group_records::{
    ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue, ShareGroupMetadataValue,
    TopicPartitions as CurrentTopicPartitions,
};
use headwater_protocol::wire::Str;
use headwater_types::Ticket;
use std::collections::BTreeSet;

/// The `MemberEpoch` that a member sends to join the group.
const JOIN_EPOCH: i32 = 0;

/// The `MemberEpoch` that a member sends to leave the group.
const LEAVE_EPOCH: i32 = -1;

/// The maximum length of a member id in characters, as in Kafka.
const MEMBER_ID_MAX: usize = 36;

/// The maximum total size of a member's subscribed topic names. It ensures that the member's metadata record fits into
/// one batch.
const SUBSCRIPTION_BYTES_MAX: usize = 512 << 10;

/// The heartbeat interval while members wait for partitions.
const WAITING_INTERVAL_MS: i32 = 250;

/// The approximate size limit of one batch of tombstones for expired members.
const REMOVED_BYTES_MAX: usize = 256 << 10;

impl Groups {
    /// Handles a ShareGroupHeartbeat request.
    pub(crate) fn share_group_heartbeat(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        caller: &Caller,
        request: &ShareGroupHeartbeatRequest,
    ) {
        let response = self.try_share_heartbeat(turn, caller, request);
        let response = response.unwrap_or_else(|refusal| refusal.response_to(request));
        turn.reply(ticket, Response::ShareGroupHeartbeat(response));
    }

    fn try_share_heartbeat(
        &mut self,
        turn: &mut Turn<'_>,
        caller: &Caller,
        request: &ShareGroupHeartbeatRequest,
    ) -> Result<ShareGroupHeartbeatResponse, Refusal> {
        check(request)?;
        let (group_id, member_id) = (&request.group_id, &request.member_id);
        if request.member_epoch != LEAVE_EPOCH {
            self.admit_to_share_group(turn, request)?;
            return Ok(self.update_share_member(turn, caller, request));
        }
        if !self.share_group(group_id)?.members.contains_key(member_id) {
            return Err(Refusal::UnknownMember(member_id.clone()));
        }
        self.remove_share_members(turn, group_id, std::slice::from_ref(member_id));
        Ok(ShareGroupHeartbeatResponse {
            member_id: Some(member_id.clone()),
            member_epoch: LEAVE_EPOCH,
            ..Default::default()
        })
    }

    fn admit_to_share_group(
        &self,
        turn: &Turn<'_>,
        request: &ShareGroupHeartbeatRequest,
    ) -> Result<(), Refusal> {
        let (group_id, received) = (&request.group_id, request.member_epoch);
        let group = match received {
            JOIN_EPOCH => self.share_group_or_free(turn, group_id)?,
            _ => Some(self.share_group(group_id)?),
        };
        let Some(group) = group else { return Ok(()) };
        let max_size = turn.world.share_settings(group_id).max_size;
        match group.members.get(&request.member_id) {
            None if group.members.len() >= max_size => Err(Refusal::Full(max_size)),
            None if received != JOIN_EPOCH => {
                Err(Refusal::UnknownMember(request.member_id.clone()))
            }
            // Reject new members until the offset reset or deletion in flight has ended.
            None if self.shares.has_admin_change_in_flight(group) => Err(Refusal::Busy),
            None => Ok(()),
            Some(member) => {
                // Accept the previous epoch too, because the response with the newest epoch may have been lost.
                let previous =
                    member.current.as_ref().map_or(JOIN_EPOCH, |it| it.previous_member_epoch);
                match [JOIN_EPOCH, previous, member.epoch()].contains(&received) {
                    true => Ok(()),
                    false => Err(Refusal::FencedEpoch { received, expected: member.epoch() }),
                }
            }
        }
    }

    fn update_share_member(
        &mut self,
        turn: &mut Turn<'_>,
        caller: &Caller,
        request: &ShareGroupHeartbeatRequest,
    ) -> ShareGroupHeartbeatResponse {
        let (group_id, member_id) = (&request.group_id, &request.member_id);
        let member = self.share_member(group_id, member_id);
        let has_missed_response = member.is_some_and(|it| it.epoch() != request.member_epoch);
        let before = member.and_then(|it| it.metadata.as_ref());
        let metadata = metadata_after(before, caller, request);
        let resubscribes =
            before.is_none_or(|it| it.subscribed_topic_names != metadata.subscribed_topic_names);
        if before != Some(&metadata) {
            turn.emit(
                self,
                Record::ShareGroupMemberMetadata(member_key(group_id, member_id), Some(metadata)),
            );
        }
        self.check_share_topics(turn, group_id, resubscribes);
        self.initialize_share_partitions(turn, group_id);
        self.assign_share_group(turn, group_id);
        let has_changed = self.reconcile_share_member(turn, group_id, member_id, resubscribes);

        let settings = turn.world.share_settings(group_id);
        let mut response = ShareGroupHeartbeatResponse {
            member_id: Some(member_id.clone()),
            heartbeat_interval_ms: settings.heartbeat_interval_ms,
            ..Default::default()
        };
        let Some(group) = self.shares.groups.get_mut(group_id) else { return response };
        if !group.is_initialized || group.epoch() > group.assignment_epoch() {
            response.heartbeat_interval_ms =
                settings.heartbeat_interval_ms.min(WAITING_INTERVAL_MS);
        }
        let Some(member) = group.members.get_mut(member_id) else { return response };
        let end_ms = turn.now.deadline_after(settings.session_timeout_ms.into());
        member.session_end_ms = Some(end_ms);
        self.shares.timers.schedule(Timer::Sessions(copy_str(group_id)), end_ms);
        response.member_epoch = member.epoch();
        if has_changed || has_missed_response || request.subscribed_topic_names.is_some() {
            let topic = |(topic_id, partitions)| TopicPartitions {
                topic_id,
                partitions,
                ..Default::default()
            };
            let topic_partitions = by_topic(&member.assigned()).into_iter().map(topic).collect();
            response.assignment = Some(Assignment { topic_partitions, ..Default::default() });
        }
        response
    }

    fn share_member(&self, group_id: &str, member_id: &str) -> Option<&Member> {
        self.shares.groups.get(group_id)?.members.get(member_id)
    }

    /// Bumps the group epoch if a subscription or a subscribed topic has changed.
    fn check_share_topics(&mut self, turn: &mut Turn<'_>, group_id: &Str, resubscribes: bool) {
        let Some(group) = self.shares.groups.get_mut(group_id) else { return };
        if group.has_checked_topics && !resubscribes {
            return;
        }
        (group.has_checked_topics, group.is_initialized) = (true, false);
        let stored = group.metadata.as_ref().map(|it| it.metadata_hash);
        if resubscribes || stored != Some(hash_of_topics(group.topics(), turn.world)) {
            self.bump_share_epoch(turn, group_id);
        }
    }

    /// Bumps the group epoch and returns it. Creates the group if it is missing.
    pub(super) fn bump_share_epoch(&mut self, turn: &mut Turn<'_>, group_id: &Str) -> i32 {
        let missing = ShareGroup::default();
        let group = self.shares.groups.get(group_id).unwrap_or(&missing);
        let epoch = group.epoch().saturating_add(1);
        let metadata_hash = hash_of_topics(group.topics(), turn.world);
        let value = ShareGroupMetadataValue { epoch, metadata_hash, ..Default::default() };
        turn.emit(self, Record::ShareGroupMetadata(group_key(group_id), Some(value)));
        epoch
    }

    /// Computes the target assignment for a new epoch, unless the last one is too recent (KIP-1263).
    fn assign_share_group(&mut self, turn: &mut Turn<'_>, group_id: &Str) {
        let Some(group) = self.shares.groups.get(group_id) else { return };
        let (assignment_epoch, cluster) = (group.epoch(), turn.world);
        if assignment_epoch <= group.assignment_epoch() {
            return;
        }
        let assigned_ms = group.target.as_ref().map_or(0, |it| it.assignment_timestamp);
        let interval_ms = i64::from(cluster.share_settings(group_id).assignment_interval_ms);
        let is_young = (0..interval_ms).contains(&turn.now.wall_ms.saturating_sub(assigned_ms));
        let mut targets = group.members.values().filter_map(|it| it.target.as_ref());
        // Delay the assignment if the last one is recent. A group without assigned partitions need not wait, because
        // the delay only serves to avoid partition moves.
        if is_young && targets.any(|it| !it.topic_partitions.is_empty()) {
            return;
        }
        let spec = |it: &Member| MemberSpec {
            topics: it.topic_ids(cluster),
            previous: it.target_partitions(),
        };
        let specs: Vec<MemberSpec> = group.members.values().map(spec).collect();
        let targets = assignor::assign(&specs, &group.state_partitions().initialized);
        let mut records = Vec::new();
        for ((member_id, member), target) in group.members.iter().zip(targets) {
            let value = Some(target_value(&target));
            if member.target != value {
                records.push(Record::ShareGroupTargetAssignmentMember(
                    member_key(group_id, member_id),
                    value,
                ));
            }
        }
        let value = ConsumerGroupTargetAssignmentMetadataValue {
            assignment_epoch,
            assignment_timestamp: turn.now.wall_ms,
            ..Default::default()
        };
        records.push(Record::ShareGroupTargetAssignmentMetadata(group_key(group_id), Some(value)));
        records.into_iter().for_each(|record| turn.emit(self, record));
    }

    /// Gives a member the partitions of its target assignment whose topics it still subscribes to. Returns whether its
    /// partitions have changed.
    fn reconcile_share_member(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        member_id: &Str,
        resubscribes: bool,
    ) -> bool {
        let Some(group) = self.shares.groups.get(group_id) else { return false };
        let Some(member) = group.members.get(member_id) else { return false };
        let member_epoch = group.assignment_epoch();
        if member.epoch() == member_epoch && !resubscribes {
            return false;
        }
        let (topics, mut partitions) = (member.topic_ids(turn.world), member.target_partitions());
        partitions.retain(|it| topics.contains(&it.topic));
        let has_changed = partitions != member.assigned();
        let previous_member_epoch = match &member.current {
            Some(it) if it.member_epoch == member_epoch && !has_changed => return false,
            Some(it) if it.member_epoch == member_epoch => it.previous_member_epoch,
            _ => member.epoch(),
        };
        let topic = |(topic_id, partitions)| CurrentTopicPartitions {
            topic_id,
            partitions,
            ..Default::default()
        };
        let value = ShareGroupCurrentMemberAssignmentValue {
            member_epoch,
            previous_member_epoch,
            assigned_partitions: by_topic(&partitions).into_iter().map(topic).collect(),
            ..Default::default()
        };
        turn.emit(
            self,
            Record::ShareGroupCurrentMemberAssignment(member_key(group_id, member_id), Some(value)),
        );
        has_changed
    }

    /// Removes the members whose sessions have expired. If their tombstones do not fit into one batch, the timer fires
    /// again at once for the rest.
    pub(super) fn expire_share_sessions(&mut self, turn: &mut Turn<'_>, group_id: &Str) {
        let Some(group) = self.shares.groups.get(group_id) else { return };
        let now_ms = turn.now.monotonic_ms;
        let is_silent = |it: &Member| it.session_end_ms.is_some_and(|end_ms| end_ms <= now_ms);
        let fitting = REMOVED_BYTES_MAX / (3 * (group_id.len() + 4 * MEMBER_ID_MAX));
        let silent = group.members.iter().filter(|(_, member)| is_silent(member));
        let silent: Vec<Str> = silent.map(|(id, _)| id.clone()).take(fitting.max(1)).collect();
        for member in &silent {
            let (group, member) = (group_id.clone(), member.clone());
            turn.report(CoordinatorEvent::Group(Event::MemberRemoved {
                group,
                member,
                removal: Removal::Silent,
            }));
        }
        if !silent.is_empty() {
            self.remove_share_members(turn, group_id, &silent);
        }
        self.shares.begin_sessions(turn.now, turn.world, group_id);
    }

    fn remove_share_members(&mut self, turn: &mut Turn<'_>, group_id: &Str, members: &[Str]) {
        for tombstone in members.iter().flat_map(|id| member_tombstones(group_id, id)) {
            turn.emit(self, tombstone);
        }
        self.bump_share_epoch(turn, group_id);
        // No heartbeat follows the last member's, so complete the epoch now.
        if self.shares.groups.get(group_id).is_some_and(|group| group.members.is_empty()) {
            self.assign_share_group(turn, group_id);
        }
    }
}

/// Validates the parts of a request that do not depend on the group's state.
fn check(request: &ShareGroupHeartbeatRequest) -> Result<(), Refusal> {
    let is_blank = |text: &str| text.trim().is_empty();
    let topics = request.subscribed_topic_names.as_deref().unwrap_or_default();
    let problem =
        if is_blank(&request.member_id) || request.member_id.chars().count() > MEMBER_ID_MAX {
            "MemberId must have 1 to 36 characters."
        } else if is_blank(&request.group_id) {
            "GroupId can't be empty."
        } else if request.rack_id.as_deref().is_some_and(is_blank) {
            "RackId can't be empty."
        } else if request.member_epoch == JOIN_EPOCH && topics.is_empty() {
            "SubscribedTopicNames must be set in first request."
        } else if request.member_epoch < LEAVE_EPOCH {
            "MemberEpoch is invalid."
        } else if topics.iter().map(|name| name.len() + 1).sum::<usize>() > SUBSCRIPTION_BYTES_MAX {
            "SubscribedTopicNames must not exceed 512 KiB."
        } else {
            return Ok(());
        };
    Err(Refusal::Invalid(problem))
}

/// Returns the member's metadata after this heartbeat. Omitted fields keep their values.
fn metadata_after(
    before: Option<&ShareGroupMemberMetadataValue>,
    caller: &Caller,
    request: &ShareGroupHeartbeatRequest,
) -> ShareGroupMemberMetadataValue {
    let subscribed_topic_names = match &request.subscribed_topic_names {
        Some(names) => {
            let names: BTreeSet<&Str> = names.iter().collect();
            names.into_iter().map(|name| copy_str(name)).collect()
        }
        None => before.map(|it| it.subscribed_topic_names.clone()).unwrap_or_default(),
    };
    ShareGroupMemberMetadataValue {
        rack_id: request.rack_id.as_deref().map(copy_str).or_else(|| before?.rack_id.clone()),
        client_id: copy_str(&caller.client_id),
        client_host: java_address(caller.host),
        subscribed_topic_names,
        ..Default::default()
    }
}
