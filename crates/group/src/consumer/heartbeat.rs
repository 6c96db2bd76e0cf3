//! ConsumerGroupHeartbeat: a member joins, reports its subscription and owned partitions, and receives its assignment.
//!
//! The whole request is validated before anything changes, so a rejected request has no effect.

use super::member_key;
use super::pattern::{InvalidPattern, TopicPattern};
use super::reconcile::{CurrentAssignment, MemberState};
use super::state::{ConsumerGroup, Member, by_topic};
use super::target::{assignment_due_in_ms, assignor_of};
use crate::api::{Caller, Response};
use crate::classic::java_address;
use crate::groups::Members;
use crate::instances::{Admission, Claim, Holder, InstanceError, STATIC_LEAVE_EPOCH};
use crate::record::Record;
use crate::{Groups, Settings, Turn};
use headwater_protocol::extension::group::{asks_for_session_timeout, set_session_timeout};
use headwater_protocol::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use headwater_protocol::messages::consumer_group_records::ConsumerGroupMemberMetadataValue;
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, PartitionIndex, Ticket, TopicPartition};
use std::collections::BTreeSet;
use thiserror::Error;

/// `MemberEpoch` of a member that joins.
const JOIN_EPOCH: i32 = 0;

/// `MemberEpoch` of a member that leaves.
const LEAVE_EPOCH: i32 = -1;

/// The maximum number of distinct regular expressions per group. Matching each against all topics blocks the other
/// groups of the same `__consumer_offsets` partition.
const EXPRESSIONS_MAX: usize = 100;

/// Why a heartbeat is rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum Refusal {
    #[error("group.coordinator.rebalance.protocols has no `consumer`")]
    Disabled,
    #[error("{0}")]
    Invalid(&'static str),
    #[error("no assignor here is called {requested}: there are {}", offered.join(", "))]
    UnsupportedAssignor { requested: Str, offered: Vec<String> },
    #[error(transparent)]
    Pattern(#[from] InvalidPattern),
    #[error("the group subscribes by {EXPRESSIONS_MAX} regular expressions, and may not by more")]
    TooManyPatterns,
    #[error("there is no consumer group {0}")]
    UnknownGroup(Str),
    #[error("Group {0} is not a consumer group.")]
    ShareGroup(Str),
    #[error("{group} stays a classic group: {reason}")]
    NotUpgraded { group: Str, reason: &'static str },
    #[error("the group has {0} members, and may not have more")]
    Full(usize),
    #[error("{0} is not a member of the group")]
    UnknownMember(Str),
    #[error(transparent)]
    Instance(#[from] InstanceError),
    #[error(
        "the member names epoch {received} and is in {expected}: it must give up all partitions and join \
         again"
    )]
    FencedEpoch { received: i32, expected: i32 },
}

impl Refusal {
    pub(super) fn code(&self) -> ErrorCode {
        match self {
            Refusal::Disabled => ErrorCode::UnsupportedVersion,
            Refusal::Invalid(_) => ErrorCode::InvalidRequest,
            Refusal::UnsupportedAssignor { .. } => ErrorCode::UnsupportedAssignor,
            Refusal::Pattern(_) | Refusal::TooManyPatterns => ErrorCode::InvalidRegularExpression,
            Refusal::UnknownGroup(_) | Refusal::ShareGroup(_) | Refusal::NotUpgraded { .. } => {
                ErrorCode::GroupIdNotFound
            }
            Refusal::Full(_) => ErrorCode::GroupMaxSizeReached,
            Refusal::UnknownMember(_) => ErrorCode::UnknownMemberId,
            Refusal::Instance(error) => error.code(),
            Refusal::FencedEpoch { .. } => ErrorCode::FencedMemberEpoch,
        }
    }
}

impl Groups {
    /// Handles a ConsumerGroupHeartbeat request.
    pub(crate) fn consumer_group_heartbeat(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        caller: &Caller,
        request: ConsumerGroupHeartbeatRequest,
    ) {
        let checked = match self.is_share_group(&request.group_id) {
            true => Err(Refusal::ShareGroup(request.group_id.clone())),
            false => check(&request, caller.api_version, turn.world.settings()),
        };
        let response = checked.and_then(|()| match request.member_epoch {
            LEAVE_EPOCH | STATIC_LEAVE_EPOCH => self.handle_leave_heartbeat(turn, &request),
            _ => self.update_consumer_member(turn, caller, &request),
        });
        let response = response.unwrap_or_else(|refusal| ConsumerGroupHeartbeatResponse {
            error_code: refusal.code().code(),
            error_message: Some(refusal.to_string().into()),
            ..Default::default()
        });
        turn.reply(ticket, Response::ConsumerGroupHeartbeat(response));
    }

    /// Handles the heartbeat of a joining or existing member.
    fn update_consumer_member(
        &mut self,
        turn: &mut Turn<'_>,
        caller: &Caller,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
        let group_id = request.group_id.clone();
        let member_id = match &*request.member_id {
            "" => Str::from(caller.fresh_id.to_string()),
            _ => request.member_id.clone(),
        };
        let owned = request.topic_partitions.as_deref().map(partitions_of);
        self.check_pattern(request)?;
        self.prepare_consumer_group(turn, &member_id, request)?;
        self.admit_to_consumer_group(turn, &group_id, &member_id, request, owned.as_ref())?;

        let before = self.member_metadata(&group_id, &member_id);
        let wants = metadata_after(before, caller, request);
        let changed = before.is_none_or(|before| !same_subscription(before, &wants));
        let is_news = before != Some(&wants);
        let mut has_other_assignor = false;
        if is_news {
            let settings = turn.world.settings();
            let assignor = |it: &Self| it.consumer(&group_id).map(|it| assignor_of(it, settings));
            // Counting the votes reads all members, so do it only if this member changes its vote.
            let votes =
                !changed && before.is_some_and(|it| it.server_assignor != wants.server_assignor);
            let former = if votes { assignor(self) } else { None };
            let key = member_key(&group_id, &member_id);
            turn.emit(self, Record::ConsumerGroupMemberMetadata(key, Some(wants)));
            has_other_assignor = votes && assignor(self) != former;
        }
        self.maybe_bump_consumer_epoch(turn, &group_id, changed || has_other_assignor);
        self.update_target_assignment(turn, &group_id);
        let has_other = self.reconcile(turn, &group_id, &member_id, owned.as_ref(), changed);

        let settings = turn.world.group_settings(&group_id);
        let session_ms = settings
            .consumer_session_timeout_ms
            .unwrap_or(turn.world.settings().group_consumer_session_timeout_ms);
        let heard_until_ms = turn.now.deadline_after(session_ms.into());
        self.set_deadlines(&group_id, &member_id, |it| it.session_ms = Some(heard_until_ms));

        // Resend the assignment if the request sets all its fields. A member does that when it may have missed the last
        // response.
        let tells_all = request.rebalance_timeout_ms != -1
            && (request.subscribed_topic_names.is_some()
                || request.subscribed_topic_regex.is_some())
            && owned.is_some();
        let member = self.consumer(&group_id).and_then(|group| group.member(&member_id));
        let assignment = member
            .filter(|_| request.member_epoch == JOIN_EPOCH || tells_all || has_other)
            .map(|member| assignment_of(member.current()));
        let mut response = ConsumerGroupHeartbeatResponse {
            member_epoch: member.map_or(0, Member::epoch),
            member_id: Some(member_id),
            heartbeat_interval_ms: self.next_heartbeat_ms(turn, &group_id),
            assignment,
            ..Default::default()
        };
        if asks_for_session_timeout(&request.unknown_tagged_fields) {
            set_session_timeout(&mut response.unknown_tagged_fields, session_ms);
        }
        Ok(response)
    }

    /// The time until the member's next heartbeat, in ms. It is shorter while a new target assignment is being delayed;
    /// see [`Groups::update_target_assignment`].
    fn next_heartbeat_ms(&self, turn: &Turn<'_>, group_id: &str) -> i32 {
        let own = turn.world.group_settings(group_id).consumer_heartbeat_interval_ms;
        let interval_ms = own.unwrap_or(turn.world.settings().group_consumer_heartbeat_interval_ms);
        let Some(group) = self.consumer(group_id) else { return interval_ms };
        if group.epoch() <= group.assignment_epoch() {
            return interval_ms;
        }
        let due_ms = assignment_due_in_ms(group, group_id, turn).max(1);
        i32::try_from(due_ms).unwrap_or(i32::MAX).min(interval_ms)
    }

    /// Checks that a subscription regex that is new to the group is valid, and would not exceed the group's maximum
    /// number of regexes.
    fn check_pattern(&self, request: &ConsumerGroupHeartbeatRequest) -> Result<(), Refusal> {
        let expression = request.subscribed_topic_regex.as_deref().unwrap_or_default();
        let group = self.consumer(&request.group_id);
        if expression.is_empty() || group.is_some_and(|it| it.resolved(expression).is_some()) {
            return Ok(());
        }
        if group.is_some_and(|group| group.expressions().len() >= EXPRESSIONS_MAX) {
            return Err(Refusal::TooManyPatterns);
        }
        TopicPattern::parse(expression)?;
        Ok(())
    }

    /// Checks that the group can accept the member, and upgrades a classic group if needed.
    fn prepare_consumer_group(
        &mut self,
        turn: &mut Turn<'_>,
        member_id: &Str,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(), Refusal> {
        let (group_id, joins) = (&request.group_id, request.member_epoch == JOIN_EPOCH);
        let members_max = turn.world.settings().group_consumer_max_size;
        match self.groups.get(group_id).map(|group| &group.members) {
            Some(Members::Consumer(group)) => {
                let has_place = group.has_place_for(member_id, request.instance_id.as_deref());
                if !has_place && group.members_count() >= members_max {
                    return Err(Refusal::Full(members_max));
                }
                Ok(())
            }
            _ if !joins => Err(Refusal::UnknownGroup(group_id.clone())),
            Some(Members::Classic(_)) => self.upgrade(turn, group_id),
            Some(Members::Streams(_)) => Err(Refusal::UnknownGroup(group_id.clone())),
            None => Ok(()),
        }
    }

    /// Validates the sender's member id, instance id and epoch. A returning static member replaces its previous
    /// incarnation.
    fn admit_to_consumer_group(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        member_id: &Str,
        request: &ConsumerGroupHeartbeatRequest,
        owned: Option<&BTreeSet<TopicPartition>>,
    ) -> Result<(), Refusal> {
        let joins = request.member_epoch == JOIN_EPOCH;
        let Some(group) = self.consumer(group_id) else { return Ok(()) };
        let Some(instance_id) = &request.instance_id else {
            return match group.member(member_id) {
                Some(member) => check_epoch(member, request.member_epoch, owned),
                None if joins => Ok(()),
                None => Err(Refusal::UnknownMember(member_id.clone())),
            };
        };
        let claim = Claim { instance: instance_id, member: member_id, joins };
        match (claim.check(group.holder(instance_id))?, group.member(member_id)) {
            (Admission::Replaces(former_id), _) => {
                self.replace_member(turn, group_id, &former_id, member_id);
                Ok(())
            }
            (Admission::Holder, Some(member)) => check_epoch(member, request.member_epoch, owned),
            (Admission::Holder | Admission::New, _) => Ok(()),
        }
    }

    /// Handles a member that leaves permanently or temporarily.
    fn handle_leave_heartbeat(
        &mut self,
        turn: &mut Turn<'_>,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
        let group_id = request.group_id.clone();
        let Some(group) = self.consumer(&group_id) else {
            return Err(Refusal::UnknownGroup(group_id));
        };
        let member_id = request.member_id.clone();
        if let Some(instance) = &request.instance_id {
            Claim { instance, member: &member_id, joins: false }.check(group.holder(instance))?;
        } else if group.member(&member_id).is_none() {
            return Err(Refusal::UnknownMember(member_id));
        }
        if request.instance_id.is_some() && request.member_epoch == STATIC_LEAVE_EPOCH {
            self.leave_temporarily(turn, &group_id, &member_id);
        } else {
            self.remove_members(turn, &group_id, &BTreeSet::from([member_id.clone()]));
        }
        Ok(ConsumerGroupHeartbeatResponse {
            member_id: Some(member_id),
            member_epoch: request.member_epoch,
            ..Default::default()
        })
    }

    /// The metadata that a member last sent.
    fn member_metadata(
        &self,
        group_id: &str,
        member_id: &str,
    ) -> Option<&ConsumerGroupMemberMetadataValue> {
        self.consumer(group_id)?.member(member_id)?.metadata()
    }
}

impl ConsumerGroup {
    /// A member with the classic protocol cannot leave temporarily, so it can be replaced at any time.
    fn holder(&self, instance_id: &str) -> Option<Holder<'_>> {
        let (member, state) = self.static_member(instance_id)?;
        let is_replaceable = state.classic().is_some() || state.epoch() == STATIC_LEAVE_EPOCH;
        Some(Holder { member, is_replaceable })
    }

    /// Whether the group has this member or this instance id, so that a join does not add a member.
    pub(super) fn has_place_for(&self, member_id: &str, instance_id: Option<&str>) -> bool {
        self.member(member_id).is_some()
            || instance_id.is_some_and(|id| self.static_member(id).is_some())
    }
}

/// Validates the parts of a request that do not depend on the group's state.
fn check(
    request: &ConsumerGroupHeartbeatRequest,
    version: i16,
    settings: &Settings,
) -> Result<(), Refusal> {
    if !settings.consumer_protocol {
        return Err(Refusal::Disabled);
    }
    let blank = |text: &str| text.trim().is_empty();
    let epoch = request.member_epoch;
    // Since version 1, members generate their own ids (KIP-1082).
    let named = version >= 1 || epoch > JOIN_EPOCH || epoch == LEAVE_EPOCH;
    let subscribes =
        request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    let wrong = if named && blank(&request.member_id) {
        "MemberId is missing"
    } else if blank(&request.group_id) {
        "GroupId is missing"
    } else if request.instance_id.as_deref().is_some_and(blank) {
        "InstanceId is there and says nothing"
    } else if request.rack_id.as_deref().is_some_and(blank) {
        "RackId is there and says nothing"
    } else if epoch == JOIN_EPOCH && request.rebalance_timeout_ms == -1 {
        "a joining member must send its RebalanceTimeoutMs"
    } else if epoch == JOIN_EPOCH
        && request.topic_partitions.as_ref().is_none_or(|it| !it.is_empty())
    {
        "a joining member must send an empty TopicPartitions list"
    } else if epoch == JOIN_EPOCH && !subscribes {
        "a joining member must send SubscribedTopicNames or SubscribedTopicRegex"
    } else if epoch == STATIC_LEAVE_EPOCH && request.instance_id.is_none() {
        "only a member with an InstanceId can leave for a while"
    } else if epoch < STATIC_LEAVE_EPOCH {
        "there is no such MemberEpoch"
    } else {
        let offered = &settings.group_consumer_assignors;
        return match &request.server_assignor {
            Some(requested) if !offered.iter().any(|name| **name == **requested) => {
                let (requested, offered) = (requested.clone(), offered.clone());
                Err(Refusal::UnsupportedAssignor { requested, offered })
            }
            _ => Ok(()),
        };
    };
    Err(Refusal::Invalid(wrong))
}

/// Fences a member whose epoch differs from the one that the coordinator expects.
///
/// The previous epoch is accepted too if the member owns only partitions that are assigned to it, because the response
/// with the new epoch may have been lost.
fn check_epoch(
    member: &Member,
    named: i32,
    owned: Option<&BTreeSet<TopicPartition>>,
) -> Result<(), Refusal> {
    let current = member.current();
    let within = || {
        owned.is_some_and(|owned| owned.iter().all(|owned| current.assigned.contains_key(owned)))
    };
    let lost = current.state == MemberState::Unknown && !owned.is_some_and(BTreeSet::is_empty);
    let known = named == JOIN_EPOCH
        || named == current.epoch
        || (named < current.epoch && named == current.previous_epoch && within());
    if lost || !known {
        return Err(Refusal::FencedEpoch { received: named, expected: current.epoch });
    }
    Ok(())
}

/// The member's metadata after this request. Omitted fields keep their values.
fn metadata_after(
    before: Option<&ConsumerGroupMemberMetadataValue>,
    caller: &Caller,
    request: &ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupMemberMetadataValue {
    let mut wants = before.cloned().unwrap_or_default();
    let newer = |told: &Option<Str>, before: Option<Str>| told.clone().or(before);
    wants.instance_id = newer(&request.instance_id, wants.instance_id);
    wants.rack_id = newer(&request.rack_id, wants.rack_id);
    wants.server_assignor = newer(&request.server_assignor, wants.server_assignor);
    wants.subscribed_topic_regex =
        newer(&request.subscribed_topic_regex, wants.subscribed_topic_regex)
            .or_else(|| Some(Str::new()));
    if request.rebalance_timeout_ms != -1 {
        wants.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(names) = &request.subscribed_topic_names {
        let names: BTreeSet<&Str> = names.iter().collect();
        wants.subscribed_topic_names = names.into_iter().cloned().collect();
    }
    wants.client_id = caller.client_id.clone();
    wants.client_host = java_address(caller.host);
    wants.classic_member_metadata = None;
    wants
}

pub(super) fn same_subscription(
    one: &ConsumerGroupMemberMetadataValue,
    other: &ConsumerGroupMemberMetadataValue,
) -> bool {
    let pattern = |it: &ConsumerGroupMemberMetadataValue| {
        it.subscribed_topic_regex.clone().unwrap_or_default()
    };
    one.subscribed_topic_names == other.subscribed_topic_names && pattern(one) == pattern(other)
}

fn partitions_of(topics: &[TopicPartitions]) -> BTreeSet<TopicPartition> {
    let partitions = |it: &TopicPartitions| {
        let topic = it.topic_id;
        let partition = move |&index| TopicPartition { topic, partition: PartitionIndex(index) };
        it.partitions.iter().map(partition).collect::<Vec<_>>()
    };
    topics.iter().flat_map(partitions).collect()
}

/// A member's current assignment, in the format of the response.
fn assignment_of(current: &CurrentAssignment) -> Assignment {
    let topic =
        |(topic_id, partitions)| TopicPartitions { topic_id, partitions, ..Default::default() };
    let topics = by_topic(current.assigned.keys()).into_iter();
    Assignment { topic_partitions: topics.map(topic).collect(), ..Default::default() }
}
