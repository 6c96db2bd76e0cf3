//! JoinGroup: joining and rejoining a classic group.

use super::member::{ClassicMember, copy_protocols};
use super::{ClassicGroup, Phase, Step};
use crate::api::{Caller, Response, refused_join};
use crate::copy::copy_str;
use crate::event::CoordinatorEvent;
use crate::{Cause, Event, Groups, Removal, Settings, Turn};
use bytes::Bytes;
use headwater_protocol::Refuse;
use headwater_protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupResponse, JoinGroupResponseMember,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Ticket, Uuid};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// How long a new member's JoinGroup may wait. The member cannot send heartbeats until it gets the response, so only
/// this timeout can detect a new member that has died.
const NEW_MEMBER_JOIN_TIMEOUT_MS: i64 = 5 * 60 * 1_000;

/// The maximum number of pending member ids per group: ids that were issued but not yet used to join.
const PENDING_MAX: usize = 10_000;

/// How many protocols a member may name. Kafka's own clients name one or two.
const PROTOCOLS_MAX: usize = 1_000;

/// The size limit of a member's metadata, summed over its protocols. It is generous: Kafka stores the whole group in
/// one record, of at most 1 MiB by default.
const METADATA_BYTES_MAX: usize = 8 << 20;

/// The first version in which a new member must rejoin with its assigned member id (KIP-394).
const MEMBER_ID_REQUIRED_FROM: i16 = 4;

/// The first version in which the response can make the leader skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_FROM: i16 = 9;

/// Validates the parts of a JoinGroup that do not depend on the group's state.
pub(crate) fn check_join(request: &JoinGroupRequest, settings: &Settings) -> Result<(), ErrorCode> {
    let timeouts = settings.group_min_session_timeout_ms..=settings.group_max_session_timeout_ms;
    if !timeouts.contains(&request.session_timeout_ms) {
        Err(ErrorCode::InvalidSessionTimeout)
    } else if is_too_large(request) {
        Err(ErrorCode::InvalidRequest)
    } else {
        Ok(())
    }
}

impl Groups {
    /// Handles JoinGroup for an existing or new classic group.
    pub(crate) fn join_classic_group(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        caller: &Caller,
        request: JoinGroupRequest,
    ) {
        if self.is_share_group(&request.group_id) {
            let response = request.refused(ErrorCode::InconsistentGroupProtocol, None);
            return turn.reply(ticket, Response::JoinGroup(response));
        }
        let group_id = request.group_id.clone();
        let is_known = request.member_id.is_empty() || self.groups.contains_key(&*group_id);
        let checked = check_join(&request, turn.world.settings());
        let checked = checked.and(if is_known { Ok(()) } else { Err(ErrorCode::UnknownMemberId) });
        if let Err(error) = checked {
            let answer = refused_join(request.member_id, error);
            return turn.reply(ticket, Response::JoinGroup(answer));
        }
        self.make_classic_if_empty(turn, &group_id);
        if !self.groups.contains_key(&group_id) {
            // Write the new group's record now, so that the group exists even if no member completes its join.
            turn.emit(self, ClassicGroup::new_record(&group_id, turn.now));
        }
        let known = self.classic_step(turn, &group_id, |group, step| {
            if let Err(error) = group.join(step, ticket, caller, &request) {
                let member_id = match error {
                    ErrorCode::GroupMaxSizeReached => Str::new(),
                    _ => request.member_id.clone(),
                };
                step.reply_join(ticket, refused_join(member_id, error));
            }
        });
        if known.is_none() {
            let answer = refused_join(Str::new(), ErrorCode::InconsistentGroupProtocol);
            turn.reply(ticket, Response::JoinGroup(answer));
        }
    }
}

impl ClassicGroup {
    fn join(
        &mut self,
        step: &mut Step<'_, '_>,
        ticket: Ticket,
        caller: &Caller,
        request: &JoinGroupRequest,
    ) -> Result<(), ErrorCode> {
        if !self.has_capacity_for(&request.member_id, step.settings.group_max_size) {
            self.remove(step, &request.member_id, ErrorCode::UnknownMemberId);
            self.maybe_complete_join(step);
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        if !self.supports(request) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if !request.member_id.is_empty() {
            return self.rejoin(step, ticket, caller, request);
        }
        let member_id = new_member_id(request.group_instance_id.as_ref(), caller);
        if let Some(instance) = &request.group_instance_id {
            if let Some(known) = self.static_members.get(instance).cloned() {
                self.replace_static(step, ticket, caller, request, &known, member_id);
            } else {
                self.add(step, ticket, caller, request, member_id);
            }
        } else if caller.api_version < MEMBER_ID_REQUIRED_FROM {
            self.add(step, ticket, caller, request, member_id);
        } else {
            if self.pending_members.len() >= PENDING_MAX {
                return Err(ErrorCode::GroupMaxSizeReached);
            }
            let deadline_ms = step.now.deadline_after(request.session_timeout_ms.into());
            step.schedule_session_timer(&member_id, deadline_ms);
            self.pending_members.insert(member_id.clone(), deadline_ms);
            step.reply_join(ticket, refused_join(member_id, ErrorCode::MemberIdRequired));
        }
        Ok(())
    }

    /// Whether the group's size limit allows this member. While preparing a rebalance, only members that have rejoined
    /// count, so an oversized group rejects the last ones to rejoin.
    fn has_capacity_for(&self, member_id: &str, members_max: usize) -> bool {
        let known = self.members.get(member_id);
        match self.phase {
            Phase::Empty => true,
            Phase::PreparingRebalance { .. } => {
                known.is_some_and(|member| member.awaiting_join.is_some())
                    || self.awaiting_join_count < members_max
            }
            Phase::CompletingRebalance { .. } | Phase::Stable { .. } => {
                known.is_some() || self.members.len() < members_max
            }
        }
    }

    /// Whether the request has a protocol that all members support.
    fn supports(&self, request: &JoinGroupRequest) -> bool {
        if self.is_empty() {
            return !request.protocol_type.is_empty() && !request.protocols.is_empty();
        }
        let known_to_all = |name: &str| {
            self.supported_protocols.get(name).copied().unwrap_or(0) == self.members.len()
        };
        self.protocol_type.as_ref() == Some(&request.protocol_type)
            && request.protocols.iter().any(|protocol| known_to_all(&protocol.name))
    }

    /// Handles a JoinGroup that has a member id.
    fn rejoin(
        &mut self,
        step: &mut Step<'_, '_>,
        ticket: Ticket,
        caller: &Caller,
        request: &JoinGroupRequest,
    ) -> Result<(), ErrorCode> {
        let member_id = &request.member_id;
        if self.pending_members.contains_key(member_id) {
            // Reject a static member, because pending member ids are issued only to dynamic members.
            if request.group_instance_id.is_some() {
                return Err(ErrorCode::UnknownMemberId);
            }
            self.add(step, ticket, caller, request, copy_str(member_id));
            return Ok(());
        }
        self.check_member(member_id, request.group_instance_id.as_deref())?;
        let says_the_same = self
            .members
            .get(member_id)
            .is_some_and(|member| member.matches_protocols(&request.protocols));
        let rejoins = match self.phase {
            Phase::Empty => return Err(ErrorCode::UnknownMemberId),
            Phase::PreparingRebalance { .. } => true,
            Phase::CompletingRebalance { .. } => !says_the_same,
            // A JoinGroup from the group leader always triggers a rebalance, because the leader rejoins when topic
            // metadata has changed.
            Phase::Stable { .. } => !says_the_same || self.is_leader(member_id),
        };
        if rejoins {
            self.update(step, ticket, request, member_id);
            self.start_or_advance_rebalance(step, Cause::Rejoined);
            return Ok(());
        }
        // No rebalance is needed. The member has probably missed its last JoinGroup response, so send that again.
        step.reply_join(ticket, self.join_response(member_id));
        Ok(())
    }

    /// Adds a new member, which waits for the generation to begin.
    fn add(
        &mut self,
        step: &mut Step<'_, '_>,
        ticket: Ticket,
        caller: &Caller,
        request: &JoinGroupRequest,
        member_id: Str,
    ) {
        if let Phase::PreparingRebalance { initial: Some(initial), .. } = &mut self.phase {
            initial.new_member_added = true;
        }
        let deadline_ms = step.now.deadline_after(NEW_MEMBER_JOIN_TIMEOUT_MS);
        let member = ClassicMember {
            instance_id: request.group_instance_id.as_deref().map(copy_str),
            client_id: copy_str(&caller.client_id),
            client_host: java_address(caller.host),
            rebalance_timeout_ms: rebalance_timeout_ms(request),
            session_timeout_ms: request.session_timeout_ms,
            protocols: copy_protocols(&request.protocols),
            awaiting_join: Some(ticket),
            is_new: true,
            deadline_ms,
            ..Default::default()
        };
        if self.members.is_empty() {
            self.protocol_type = Some(copy_str(&request.protocol_type));
        }
        self.awaiting_join_count += 1;
        self.pending_members.remove(&member_id);
        step.schedule_session_timer(&member_id, deadline_ms);
        self.insert(member_id, member);
        self.start_or_advance_rebalance(step, Cause::Joined);
    }

    /// Inserts a member into the group and all its indexes.
    pub(super) fn insert(&mut self, member_id: Str, member: ClassicMember) {
        for (protocol, _) in &member.protocols {
            *self.supported_protocols.entry(protocol.clone()).or_default() += 1;
        }
        if let Some(instance) = &member.instance_id {
            self.rolled_back_ids.remove(instance);
            self.static_members.insert(instance.clone(), member_id.clone());
        }
        self.leader.get_or_insert_with(|| member_id.clone());
        self.members.insert(member_id, member);
    }

    /// Replaces a member's protocols. No name may occur twice.
    pub(crate) fn set_protocols(&mut self, member_id: &str, protocols: Vec<(Str, Bytes)>) {
        let Some(member) = self.members.get_mut(member_id) else { return };
        for (protocol, _) in std::mem::replace(&mut member.protocols, protocols) {
            release_protocol(&mut self.supported_protocols, &protocol);
        }
        for (protocol, _) in &member.protocols {
            *self.supported_protocols.entry(protocol.clone()).or_default() += 1;
        }
    }

    /// Updates a rejoining member's protocols and timeouts. The member then waits for the generation to begin.
    fn update(
        &mut self,
        step: &mut Step<'_, '_>,
        ticket: Ticket,
        request: &JoinGroupRequest,
        member_id: &str,
    ) {
        self.set_protocols(member_id, copy_protocols(&request.protocols));
        let Some(member) = self.members.get_mut(member_id) else { return };
        member.rebalance_timeout_ms = rebalance_timeout_ms(request);
        member.session_timeout_ms = request.session_timeout_ms;
        match member.awaiting_join.replace(ticket) {
            None => self.awaiting_join_count += 1,
            // The member has retried its JoinGroup, perhaps on the same connection. Fail the earlier request, because
            // responses are sent in order and it would block the new one.
            Some(earlier) => {
                step.reply_join(
                    earlier,
                    refused_join(copy_str(member_id), ErrorCode::RebalanceInProgress),
                );
            }
        }
    }

    /// Replaces a static member that rejoins with a new member id, perhaps before its old session has expired
    /// (KIP-345).
    fn replace_static(
        &mut self,
        step: &mut Step<'_, '_>,
        ticket: Ticket,
        caller: &Caller,
        request: &JoinGroupRequest,
        known_id: &Str,
        member_id: Str,
    ) {
        let leader_before = self.leader.clone();
        let Some(mut member) = self.take_member(known_id) else { return };
        step.cancel_session_timer(known_id);
        // Fence any request that still waits under the old member id. It comes from another process with the same
        // instance id.
        for (waiting, response) in
            member.fail_waiting(known_id.clone(), ErrorCode::FencedInstanceId)
        {
            step.reply(waiting, response);
        }
        member.is_new = false;
        self.insert(member_id.clone(), member);
        if leader_before.as_ref() == Some(known_id) {
            self.leader = Some(member_id.clone());
        }
        self.update(step, ticket, request, &member_id);
        self.renew_session(step, &member_id);

        match self.phase {
            Phase::Stable { .. } if self.select_protocol() == self.protocol => {
                // No rebalance is needed, but the static member's new member id must be persisted before the response
                // is sent.
                step.write = true;
                let skips = caller.api_version >= SKIP_ASSIGNMENT_FROM;
                let mut response = self.join_response(&member_id);
                if skips {
                    response.skip_assignment = self.is_leader(&member_id);
                } else {
                    // This JoinGroup version has no `skip_assignment`, so report the leader's member id from before
                    // this rejoin. If the member saw itself as leader, it would compute an assignment that no member
                    // fetches.
                    response.leader = leader_before.unwrap_or_default();
                    response.members.clear();
                }
                self.take_awaiting_join(&member_id);
                step.reply_join(ticket, response);
            }
            // Rebalance even in CompletingRebalance, because the leader may be about to assign partitions to the old
            // member id.
            Phase::Stable { .. } | Phase::CompletingRebalance { .. } => {
                self.prepare_rebalance(step, Cause::Rejoined);
            }
            Phase::PreparingRebalance { .. } | Phase::Empty => {
                self.start_or_advance_rebalance(step, Cause::Rejoined);
            }
        }
    }

    /// The JoinGroup response for a member of this generation. Only the leader's response lists the members.
    pub(super) fn join_response(&self, member_id: &str) -> JoinGroupResponse {
        let protocol = self.protocol.clone().unwrap_or_default();
        let members = if self.is_leader(member_id) {
            let members = self.members.iter().map(|(id, member)| JoinGroupResponseMember {
                member_id: id.clone(),
                group_instance_id: member.instance_id.clone(),
                metadata: member.metadata(&protocol),
                ..Default::default()
            });
            members.collect()
        } else {
            Vec::new()
        };
        JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol_name: Some(protocol),
            leader: self.leader.clone().unwrap_or_default(),
            member_id: Str::from(member_id),
            members,
            ..Default::default()
        }
    }

    pub(super) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    /// Takes the ticket of the member's waiting JoinGroup, if there is one.
    pub(super) fn take_awaiting_join(&mut self, member_id: &str) -> Option<Ticket> {
        let ticket = self.members.get_mut(member_id)?.awaiting_join.take()?;
        self.awaiting_join_count -= 1;
        Some(ticket)
    }

    /// Removes a member from the group and all its indexes. If it was the leader, another member takes over.
    pub(super) fn take_member(&mut self, member_id: &str) -> Option<ClassicMember> {
        let member = self.members.remove(member_id)?;
        for (protocol, _) in &member.protocols {
            release_protocol(&mut self.supported_protocols, protocol);
        }
        if let Some(instance) = &member.instance_id {
            self.static_members.remove(instance);
        }
        if member.awaiting_join.is_some() {
            self.awaiting_join_count -= 1;
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        Some(member)
    }

    /// Removes a member that missed a deadline, and reports the removal.
    pub(super) fn expire_member(
        &mut self,
        step: &mut Step<'_, '_>,
        member_id: &Str,
        removal: Removal,
    ) {
        let (group, member) = (step.id.clone(), member_id.clone());
        step.turn.report(CoordinatorEvent::Group(Event::MemberRemoved { group, member, removal }));
        self.remove(step, member_id, ErrorCode::UnknownMemberId);
    }

    /// Removes a member or a pending member id. Its waiting requests fail with `error`.
    pub(super) fn remove(&mut self, step: &mut Step<'_, '_>, member_id: &str, error: ErrorCode) {
        self.pending_members.remove(member_id);
        step.cancel_session_timer(member_id);
        if let Some(mut member) = self.take_member(member_id) {
            for (ticket, response) in member.fail_waiting(Str::new(), error) {
                step.reply(ticket, response);
            }
        }
    }
}

fn release_protocol(supported: &mut BTreeMap<Str, usize>, protocol: &str) {
    if let Some(count) = supported.get_mut(protocol) {
        *count -= 1;
        if *count == 0 {
            supported.remove(protocol);
        }
    }
}

fn is_too_large(request: &JoinGroupRequest) -> bool {
    let metadata_bytes: usize = request.protocols.iter().map(|one| one.metadata.len()).sum();
    request.protocols.len() > PROTOCOLS_MAX || metadata_bytes > METADATA_BYTES_MAX
}

/// Returns the request's rebalance timeout. JoinGroup version 0 has none, so its session timeout is used instead.
pub(crate) fn rebalance_timeout_ms(request: &JoinGroupRequest) -> i32 {
    match request.rebalance_timeout_ms {
        -1 => request.session_timeout_ms,
        given => given,
    }
}

/// A member id in Kafka's format: the instance id or client id, followed by a random UUID.
fn new_member_id(instance: Option<&Str>, caller: &Caller) -> Str {
    let Uuid(bytes) = caller.fresh_id;
    let bits = format!("{:032x}", u128::from_be_bytes(bytes));
    let mut id = format!("{}-", instance.unwrap_or(&caller.client_id));
    for (place, digit) in bits.chars().enumerate() {
        if matches!(place, 8 | 12 | 16 | 20) {
            id.push('-');
        }
        id.push(digit);
    }
    id.into()
}

/// Formats an IP address as Java does, because Kafka's tools show that form: `/127.0.0.1`, `/0:0:0:0:0:0:0:1`.
pub(crate) fn java_address(host: IpAddr) -> Str {
    match host {
        IpAddr::V4(host) => format!("/{host}"),
        IpAddr::V6(host) => {
            let parts: Vec<String> =
                host.segments().iter().map(|part| format!("{part:x}")).collect();
            format!("/{}", parts.join(":"))
        }
    }
    .into()
}
