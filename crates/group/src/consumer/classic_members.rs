//! Members of a consumer group that speak the classic protocol (KIP-848, "Online migration").
//!
//! They join, sync and send heartbeats as usual, and reconcile toward the target assignment like all other members. A
//! JoinGroup acts as a full heartbeat, the generation is the member epoch, and REBALANCE_IN_PROGRESS makes the member
//! rejoin for its next step. Members do not wait for each other, so each request gets an immediate response.

use super::heartbeat::same_subscription;
use super::member_key;
use super::reconcile::MemberState;
use super::state::{ConsumerGroup, Member, by_topic};
use crate::api::{Caller, Response, refused_join};
use crate::classic::{CONSUMER_PROTOCOL_TYPE, check_join, java_address, rebalance_timeout_ms};
use crate::record::Record;
use crate::{ClusterView, Groups, MigrationPolicy, Turn};
use bytes::Bytes;
use headwater_protocol::Message;
use headwater_protocol::messages::consumer_group_records::{
    ClassicMemberMetadata, ClassicProtocol, ConsumerGroupMemberMetadataValue,
};
use headwater_protocol::messages::consumer_protocol::{
    AssignedTopicPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use headwater_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use headwater_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use headwater_protocol::messages::leave_group::{
    LeaveGroupRequest, LeaveGroupResponse, MemberIdentity, MemberResponse,
};
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};
use headwater_protocol::wire::{DecodeError, EncodeError, Reader, Str, Writer};
use headwater_types::{ErrorCode, PartitionIndex, Ticket, TopicPartition};
use std::collections::BTreeSet;

/// From this version of JoinGroup on, a member without an id must rejoin with its assigned id (KIP-394).
const MEMBER_ID_REQUIRED_FROM: i16 = 4;

impl Groups {
    /// Handles JoinGroup from a classic-protocol member for a non-empty consumer group (KIP-848).
    pub(crate) fn join_consumer_group(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        caller: &Caller,
        mut request: JoinGroupRequest,
    ) {
        let member_id = match &*request.member_id {
            "" => Str::from(caller.fresh_id.to_string()),
            _ => request.member_id.clone(),
        };
        if let Err(error) = self.join_as_classic(turn, caller, &request, &member_id) {
            let told =
                if error == ErrorCode::MemberIdRequired { member_id } else { request.member_id };
            return turn.reply(ticket, Response::JoinGroup(refused_join(told, error)));
        }
        let group_id = request.group_id.clone();
        // Check for a downgrade, because this member may have replaced the last static member that used the consumer
        // protocol.
        if self.should_downgrade(turn, &group_id, &BTreeSet::new()) {
            self.downgrade(turn, &group_id, &BTreeSet::new());
            request.member_id = member_id;
            return self.join_classic_group(turn, ticket, caller, request);
        }
        let member = self.consumer(&group_id).and_then(|group| group.member(&member_id));
        let response = JoinGroupResponse {
            generation_id: member.map_or(0, Member::epoch),
            protocol_type: Some(Str::from_static(CONSUMER_PROTOCOL_TYPE)),
            protocol_name: member.and_then(|member| Some(first_protocol(member)?.name.clone())),
            member_id,
            ..Default::default()
        };
        turn.reply(ticket, Response::JoinGroup(response));
    }

    fn join_as_classic(
        &mut self,
        turn: &mut Turn<'_>,
        caller: &Caller,
        request: &JoinGroupRequest,
        member_id: &Str,
    ) -> Result<(), ErrorCode> {
        let settings = turn.world.settings();
        check_join(request, settings)?;
        let group_id = request.group_id.clone();
        let group = self.consumer(&group_id).ok_or(ErrorCode::UnknownMemberId)?;
        if settings.group_consumer_migration_policy == MigrationPolicy::Disabled
            || !group.supports(request)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let is_known = group.member(member_id).is_some();
        let has_place = group.has_place_for(member_id, request.group_instance_id.as_deref());
        if !has_place && group.members_count() >= settings.group_consumer_max_size {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        let is_nameless = request.member_id.is_empty();
        let subscription = request.protocols.first().map(|it| read(it.metadata.clone()));
        let Some(Ok((subscription, _))) = subscription else {
            return Err(ErrorCode::InconsistentGroupProtocol);
        };
        let subscription: ConsumerProtocolSubscription = subscription;
        match &request.group_instance_id {
            None if is_known => {}
            None => self.admit_dynamic(caller, request, member_id, &subscription)?,
            Some(instance) => match group.static_member(instance) {
                Some((former_id, _)) if is_nameless => {
                    let former_id = former_id.clone();
                    self.replace_member(turn, &group_id, &former_id, member_id);
                }
                Some((known_id, _)) if known_id != member_id => {
                    return Err(ErrorCode::FencedInstanceId);
                }
                None if !is_nameless => return Err(ErrorCode::UnknownMemberId),
                _ => {}
            },
        }

        let before = self.consumer(&group_id).and_then(|group| group.member(member_id)?.metadata());
        let wants = metadata_after(before, caller, request, &subscription);
        let changed = before.is_none_or(|before| !same_subscription(before, &wants));
        let is_news = before != Some(&wants);
        if is_news {
            let key = member_key(&group_id, member_id);
            turn.emit(self, Record::ConsumerGroupMemberMetadata(key, Some(wants)));
        }
        self.maybe_bump_consumer_epoch(turn, &group_id, changed);
        self.update_target_assignment(turn, &group_id);
        let owned = owned_partitions(&subscription, turn.world);
        self.reconcile(turn, &group_id, member_id, Some(&owned), changed);

        let heard_until_ms = turn.now.deadline_after(request.session_timeout_ms.into());
        let sync_ms = turn.now.deadline_after(rebalance_timeout_ms(request).into());
        self.set_deadlines(&group_id, member_id, |it| {
            it.session_ms = Some(heard_until_ms);
            it.sync_ms = Some(sync_ms);
            it.join_ms = None;
        });
        Ok(())
    }

    /// Checks the id of a new member without a `group.instance.id`.
    ///
    /// An unknown member that reports owned partitions was removed earlier, and is rejected so that it learns that it
    /// has lost them. Otherwise it would revoke them gracefully, and overwrite the new owners' offsets. A newly issued
    /// member id is accepted, because some clients still report their old partitions with it.
    fn admit_dynamic(
        &mut self,
        caller: &Caller,
        request: &JoinGroupRequest,
        member_id: &Str,
        subscription: &ConsumerProtocolSubscription,
    ) -> Result<(), ErrorCode> {
        let group = self.consumer_mut(&request.group_id).ok_or(ErrorCode::UnknownMemberId)?;
        let claims = subscription.owned_partitions.iter().any(|topic| !topic.partitions.is_empty());
        if !request.member_id.is_empty() {
            let is_new = group.transient.take_pending(member_id) || !claims;
            return is_new.then_some(()).ok_or(ErrorCode::UnknownMemberId);
        }
        if caller.api_version < MEMBER_ID_REQUIRED_FROM {
            return Ok(());
        }
        if claims {
            group.transient.add_pending(member_id.clone());
        }
        Err(ErrorCode::MemberIdRequired)
    }

    /// SyncGroup by a classic member of a consumer group.
    pub(crate) fn sync_consumer_group(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: SyncGroupRequest,
    ) {
        let response = self.sync_as_classic(turn, &request).unwrap_or_else(|error| {
            SyncGroupResponse { error_code: error.code(), ..Default::default() }
        });
        turn.reply(ticket, Response::SyncGroup(response));
    }

    fn sync_as_classic(
        &mut self,
        turn: &mut Turn<'_>,
        request: &SyncGroupRequest,
    ) -> Result<SyncGroupResponse, ErrorCode> {
        let group_id = request.group_id.clone();
        let group = self.consumer(&group_id).ok_or(ErrorCode::UnknownMemberId)?;
        let (member_id, member, classic) =
            group.classic_member(&request.member_id, request.group_instance_id.as_deref())?;
        let member_id = member_id.clone();
        if request.generation_id != member.epoch() {
            return Err(ErrorCode::IllegalGeneration);
        }
        let protocol = first_protocol(member).ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let is_other =
            |told: &Option<Str>, known: &str| told.as_deref().is_some_and(|it| it != known);
        if is_other(&request.protocol_type, CONSUMER_PROTOCOL_TYPE)
            || is_other(&request.protocol_name, &protocol.name)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let current = member.current();
        if group.assignment_epoch() > current.epoch
            && current.state != MemberState::UnrevokedPartitions
        {
            self.schedule_join_timeout(turn, &group_id, &member_id);
            return Err(ErrorCode::RebalanceInProgress);
        }
        let assignment = assignment_of(member, protocol, turn.world)
            .map_err(|_| ErrorCode::UnknownServerError)?;
        let heard_until_ms = turn.now.deadline_after(classic.session_timeout_ms.into());
        self.set_deadlines(&group_id, &member_id, |it| {
            it.session_ms = Some(heard_until_ms);
            it.sync_ms = None;
        });
        Ok(SyncGroupResponse {
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment,
            ..Default::default()
        })
    }

    /// Heartbeat by a classic member of a consumer group.
    pub(crate) fn heartbeat_consumer_group(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: HeartbeatRequest,
    ) {
        let error = self.heartbeat_as_classic(turn, &request).err().unwrap_or(ErrorCode::None);
        let response = HeartbeatResponse { error_code: error.code(), ..Default::default() };
        turn.reply(ticket, Response::Heartbeat(response));
    }

    fn heartbeat_as_classic(
        &mut self,
        turn: &mut Turn<'_>,
        request: &HeartbeatRequest,
    ) -> Result<(), ErrorCode> {
        let group_id = request.group_id.clone();
        self.maybe_bump_consumer_epoch(turn, &group_id, false);
        self.update_target_assignment(turn, &group_id);
        let group = self.consumer(&group_id).ok_or(ErrorCode::UnknownMemberId)?;
        let (member_id, member, classic) =
            group.classic_member(&request.member_id, request.group_instance_id.as_deref())?;
        let member_id = member_id.clone();
        if request.generation_id != member.epoch() {
            return Err(ErrorCode::IllegalGeneration);
        }
        let has_step_to_take = group.assignment_epoch() > member.epoch()
            || match member.current().state {
                MemberState::Stable => false,
                MemberState::UnrevokedPartitions | MemberState::Unknown => true,
                MemberState::UnreleasedPartitions => group.is_target_released(member),
            };
        let heard_until_ms = turn.now.deadline_after(classic.session_timeout_ms.into());
        self.set_deadlines(&group_id, &member_id, |it| it.session_ms = Some(heard_until_ms));
        if has_step_to_take {
            self.schedule_join_timeout(turn, &group_id, &member_id);
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Starts the rebalance timeout within which the member must rejoin.
    fn schedule_join_timeout(&mut self, turn: &Turn<'_>, group_id: &Str, member_id: &Str) {
        let member = self.consumer(group_id).and_then(|group| group.member(member_id)?.metadata());
        let Some(timeout_ms) = member.map(|member| member.rebalance_timeout_ms) else { return };
        let join_ms = turn.now.deadline_after(timeout_ms.into());
        self.set_deadlines(group_id, member_id, |it| {
            it.join_ms.get_or_insert(join_ms);
        });
    }

    /// Handles LeaveGroup for a consumer group. It can remove members of either protocol, because admin clients also
    /// send it.
    pub(crate) fn leave_consumer_group(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: LeaveGroupRequest,
    ) {
        let group_id = request.group_id.clone();
        let Some(group) = self.consumer(&group_id) else { return };
        let found: Vec<Result<Str, ErrorCode>> =
            request.members.iter().map(|leaving| group.leaving_member(leaving)).collect();
        let leaving: BTreeSet<Str> = found.iter().flatten().cloned().collect();
        self.remove_members(turn, &group_id, &leaving);
        let members =
            request.members.into_iter().zip(found).map(|(requested, found)| MemberResponse {
                member_id: requested.member_id,
                group_instance_id: requested.group_instance_id,
                error_code: found.err().unwrap_or(ErrorCode::None).code(),
                ..Default::default()
            });
        let response = LeaveGroupResponse { members: members.collect(), ..Default::default() };
        turn.reply(ticket, Response::LeaveGroup(response));
    }
}

impl ConsumerGroup {
    /// Whether the request has a protocol that all classic members support.
    fn supports(&self, request: &JoinGroupRequest) -> bool {
        let known_to_all = |name: &Str| {
            let mut classic = self.members().filter_map(|(_, member, _)| member.classic());
            classic.all(|it| it.supported_protocols.iter().any(|protocol| protocol.name == *name))
        };
        request.protocol_type == CONSUMER_PROTOCOL_TYPE
            && request.protocols.iter().any(|protocol| known_to_all(&protocol.name))
    }

    /// Looks up the member that a request identifies, and checks that it uses the classic protocol.
    fn classic_member(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<(&Str, &Member, &ClassicMemberMetadata), ErrorCode> {
        let (id, member) = match instance_id {
            None => self.member_entry(member_id),
            Some(instance_id) => self.static_member(instance_id),
        }
        .ok_or(ErrorCode::UnknownMemberId)?;
        if id != member_id {
            return Err(ErrorCode::FencedInstanceId);
        }
        let classic = member.classic().ok_or(ErrorCode::UnknownMemberId)?;
        Ok((id, member, classic))
    }

    /// Finds the member to remove. Administrators identify static members by instance id only.
    fn leaving_member(&self, leaving: &MemberIdentity) -> Result<Str, ErrorCode> {
        let (id, _) = match &leaving.group_instance_id {
            None => self.member_entry(&leaving.member_id),
            Some(instance_id) => self.static_member(instance_id),
        }
        .ok_or(ErrorCode::UnknownMemberId)?;
        if !leaving.member_id.is_empty() && leaving.member_id != *id {
            return Err(ErrorCode::FencedInstanceId);
        }
        Ok(id.clone())
    }

    /// Whether other members have released all partitions in this member's target assignment.
    fn is_target_released(&self, member: &Member) -> bool {
        let assigned = &member.current().assigned;
        member.target().iter().all(|it| assigned.contains_key(it) || self.is_free(it))
    }
}

/// The member's metadata after this request.
fn metadata_after(
    before: Option<&ConsumerGroupMemberMetadataValue>,
    caller: &Caller,
    request: &JoinGroupRequest,
    subscription: &ConsumerProtocolSubscription,
) -> ConsumerGroupMemberMetadataValue {
    let topics: BTreeSet<&Str> = subscription.topics.iter().collect();
    let protocols = request.protocols.iter().map(|protocol| ClassicProtocol {
        name: protocol.name.clone(),
        metadata: protocol.metadata.clone(),
        ..Default::default()
    });
    let rack_id = subscription.rack_id.clone().filter(|rack_id| !rack_id.is_empty());
    let before = before.cloned().unwrap_or_default();
    ConsumerGroupMemberMetadataValue {
        instance_id: request.group_instance_id.clone().or(before.instance_id),
        rack_id: rack_id.or(before.rack_id),
        client_id: caller.client_id.clone(),
        client_host: java_address(caller.host),
        subscribed_topic_names: topics.into_iter().cloned().collect(),
        subscribed_topic_regex: Some(Str::new()),
        rebalance_timeout_ms: rebalance_timeout_ms(request),
        server_assignor: before.server_assignor,
        classic_member_metadata: Some(ClassicMemberMetadata {
            session_timeout_ms: request.session_timeout_ms,
            supported_protocols: protocols.collect(),
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// Returns a classic member's preferred protocol, which is reported to it as the group's protocol. The choice does not
/// matter, because Kafka's clients send the same subscription in every protocol, and the coordinator computes the
/// assignment.
pub(super) fn first_protocol(member: &Member) -> Option<&ClassicProtocol> {
    member.classic()?.supported_protocols.first()
}

/// Decodes a consumer protocol message, and returns it with its version. A future version is decoded as the latest
/// known one.
pub(super) fn read<T: Message>(bytes: Bytes) -> Result<(T, i16), DecodeError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?.min(*T::VERSIONS.end());
    Ok((T::decode(&mut reader, version)?, version))
}

/// The partitions that a joining member reports as owned, without those of deleted topics.
pub(super) fn owned_partitions(
    subscription: &ConsumerProtocolSubscription,
    cluster: &(impl ClusterView + ?Sized),
) -> BTreeSet<TopicPartition> {
    let topics = subscription.owned_partitions.iter();
    let topics = topics.filter_map(|it| Some((cluster.topic(&it.topic)?.id, &it.partitions)));
    let partitions = |(topic, partitions): (_, &Vec<i32>)| {
        let partition = move |&index| TopicPartition { topic, partition: PartitionIndex(index) };
        partitions.iter().map(partition).collect::<Vec<_>>()
    };
    topics.flat_map(partitions).collect()
}

/// A member's current assignment, encoded for the classic protocol.
fn assignment_of(
    member: &Member,
    protocol: &ClassicProtocol,
    cluster: &(impl ClusterView + ?Sized),
) -> Result<Bytes, EncodeError> {
    let version = Reader::new(protocol.metadata.clone()).i16().unwrap_or(0);
    write_assignment(member.current().assigned.keys(), version, cluster)
}

/// Encodes partitions as a `ConsumerProtocolAssignment`, as the leader of a classic group would.
pub(super) fn write_assignment<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    version: i16,
    cluster: &(impl ClusterView + ?Sized),
) -> Result<Bytes, EncodeError> {
    let version = version.clamp(0, *ConsumerProtocolAssignment::VERSIONS.end());
    let topics = by_topic(partitions).into_iter();
    let topics = topics.filter_map(|(topic, partitions)| {
        Some(AssignedTopicPartition { topic: cluster.topic_name(topic)?, partitions })
    });
    let assignment =
        ConsumerProtocolAssignment { assigned_partitions: topics.collect(), user_data: None };
    let mut writer = Writer::new();
    writer.i16(version);
    assignment.encode(&mut writer, version)?;
    writer.into_bytes()
}
