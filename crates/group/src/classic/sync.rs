//! SyncGroup: the leader submits the assignment, and each member gets its part.

use super::member::refused_sync;
use super::{ClassicGroup, Phase, Step};
use crate::api::Response;
use crate::copy::copy_bytes;
use crate::event::CoordinatorEvent;
use crate::{Cause, Event, Groups, Removal, Turn};
use bytes::Bytes;
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Ticket};
use std::collections::BTreeMap;

impl Groups {
    /// Handles a SyncGroup request for a classic group.
    pub(crate) fn sync_classic_group(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: SyncGroupRequest,
    ) {
        let group_id = request.group_id.clone();
        let known = self.classic_step(turn, &group_id, |group, step| {
            if let Err(error) = group.sync(step, ticket, request) {
                step.reply_sync(ticket, refused_sync(error));
            }
        });
        if known.is_none() {
            turn.reply(ticket, Response::SyncGroup(refused_sync(ErrorCode::UnknownMemberId)));
        }
    }
}

impl ClassicGroup {
    fn sync(
        &mut self,
        step: &mut Step<'_, '_>,
        ticket: Ticket,
        request: SyncGroupRequest,
    ) -> Result<(), ErrorCode> {
        let member_id = &request.member_id;
        self.check_member(member_id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        if differs(request.protocol_type.as_ref(), self.protocol_type.as_ref())
            || differs(request.protocol_name.as_ref(), self.protocol.as_ref())
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        match self.phase {
            Phase::Empty => Err(ErrorCode::UnknownMemberId),
            Phase::PreparingRebalance { .. } => Err(ErrorCode::RebalanceInProgress),
            Phase::CompletingRebalance { sync_deadline_ms } => {
                self.wait_for_assignment(step, ticket, member_id);
                if self.is_leader(member_id) {
                    self.assign(step, request, sync_deadline_ms);
                }
                Ok(())
            }
            Phase::Stable { .. } => {
                let Some(member) = self.members.get_mut(member_id) else { return Ok(()) };
                member.synced = true;
                let assignment = member.assignment.clone();
                step.reply_sync(ticket, self.sync_response(assignment));
                Ok(())
            }
        }
    }

    fn wait_for_assignment(&mut self, step: &mut Step<'_, '_>, ticket: Ticket, member_id: &str) {
        let Some(member) = self.members.get_mut(member_id) else { return };
        member.synced = true;
        if let Some(earlier) = member.awaiting_sync.replace(ticket) {
            step.reply_sync(earlier, refused_sync(ErrorCode::RebalanceInProgress));
        }
    }

    /// Applies the leader's assignment. Omitted members get an empty assignment, and unknown member ids are ignored.
    fn assign(
        &mut self,
        step: &mut Step<'_, '_>,
        request: SyncGroupRequest,
        sync_deadline_ms: u64,
    ) {
        let mut given: BTreeMap<Str, Bytes> =
            request.assignments.into_iter().map(|one| (one.member_id, one.assignment)).collect();
        self.transition_to(Phase::Stable { sync_deadline_ms: Some(sync_deadline_ms) }, step.now);
        step.write = true;
        let (group, generation, members) = (step.id.clone(), self.generation, self.members.len());
        step.turn.report(CoordinatorEvent::Group(Event::RebalanceDone {
            group,
            generation,
            members,
        }));
        let ids: Vec<Str> = self.members.keys().cloned().collect();
        for member_id in ids {
            let Some(member) = self.members.get_mut(&member_id) else { continue };
            let assignment = given.remove(&member_id).map(|it| copy_bytes(&it)).unwrap_or_default();
            member.assignment = assignment.clone();
            if let Some(ticket) = member.awaiting_sync.take() {
                step.reply_sync(ticket, self.sync_response(assignment));
                self.renew_session(step, &member_id);
            }
        }
    }

    fn sync_response(&self, assignment: Bytes) -> SyncGroupResponse {
        SyncGroupResponse {
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            assignment,
            ..Default::default()
        }
    }

    /// Handles the sync timer: after the deadline, removes the members that have not sent SyncGroup.
    pub(super) fn handle_sync_timer(&mut self, step: &mut Step<'_, '_>) {
        let deadline_ms = match self.phase {
            Phase::CompletingRebalance { sync_deadline_ms } => sync_deadline_ms,
            Phase::Stable { sync_deadline_ms: Some(deadline_ms) } => deadline_ms,
            Phase::Empty | Phase::PreparingRebalance { .. } | Phase::Stable { .. } => return,
        };
        if step.now.monotonic_ms < deadline_ms {
            return step.schedule_sync_timer(deadline_ms);
        }
        let missing: Vec<Str> = self
            .members
            .iter()
            .filter(|(_, member)| !member.synced)
            .map(|(id, _)| id.clone())
            .collect();
        if missing.is_empty() {
            if let Phase::Stable { sync_deadline_ms } = &mut self.phase {
                *sync_deadline_ms = None;
            }
            return;
        }
        for member_id in missing {
            self.expire_member(step, &member_id, Removal::Unsynced);
        }
        self.prepare_rebalance(step, Cause::Removed);
    }
}

/// Whether a protocol type or name in a SyncGroup differs from the group's. An absent value never differs, because old
/// request versions omit these fields.
fn differs(received: Option<&Str>, known: Option<&Str>) -> bool {
    matches!((received, known), (Some(received), Some(known)) if received != known)
}
