//! Heartbeats and session expiry.

use super::{ClassicGroup, Phase, Step};
use crate::api::Response;
use crate::{Cause, Groups, Removal, Turn};
use headwater_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use headwater_protocol::messages::offset_commit::OffsetCommitRequest;
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Ticket};

impl Groups {
    /// Handles a Heartbeat request for a classic group.
    pub(crate) fn heartbeat_classic_group(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: &HeartbeatRequest,
    ) {
        let outcome = self
            .classic_step(turn, &request.group_id, |group, step| group.heartbeat(step, request))
            .unwrap_or(Err(ErrorCode::UnknownMemberId));
        let error_code = outcome.err().unwrap_or(ErrorCode::None).code();
        let response = HeartbeatResponse { error_code, ..Default::default() };
        turn.reply(ticket, Response::Heartbeat(response));
    }

    /// Checks whether a classic group accepts an OffsetCommit. The commit also counts as a heartbeat.
    pub(crate) fn check_classic_commit(
        &mut self,
        turn: &mut Turn<'_>,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        self.classic_step(turn, &request.group_id, |group, step| {
            group.check_commit(request)?;
            group.renew_session(step, &request.member_id);
            Ok(())
        })
        .unwrap_or(Err(ErrorCode::GroupIdNotFound))
    }
}

impl ClassicGroup {
    fn heartbeat(
        &mut self,
        step: &mut Step<'_, '_>,
        request: &HeartbeatRequest,
    ) -> Result<(), ErrorCode> {
        self.check_member(&request.member_id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        self.renew_session(step, &request.member_id);
        match self.phase {
            Phase::Empty => Err(ErrorCode::UnknownMemberId),
            Phase::PreparingRebalance { .. } => Err(ErrorCode::RebalanceInProgress),
            Phase::CompletingRebalance { .. } | Phase::Stable { .. } => Ok(()),
        }
    }

    /// Checks whether the sender may commit offsets. Members of the current generation may, and so may a client without
    /// a generation while the group is empty.
    pub(crate) fn check_commit(&self, request: &OffsetCommitRequest) -> Result<(), ErrorCode> {
        let generation = request.generation_id_or_member_epoch;
        if generation < 0 && self.is_empty() {
            return Ok(());
        }
        let instance = request.group_instance_id.as_deref();
        if generation < 0 && request.member_id.is_empty() && instance.is_none() {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.check_member(&request.member_id, instance)?;
        if generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        match self.phase {
            Phase::CompletingRebalance { .. } => Err(ErrorCode::RebalanceInProgress),
            Phase::Empty | Phase::PreparingRebalance { .. } | Phase::Stable { .. } => Ok(()),
        }
    }

    /// Handles the session timer of a member or of a pending member id.
    pub(super) fn handle_session_timer(&mut self, step: &mut Step<'_, '_>, member_id: &Str) {
        let now_ms = step.now.monotonic_ms;
        if let Some((id, &deadline_ms)) = self.pending_members.get_key_value(member_id) {
            if now_ms < deadline_ms {
                return step.schedule_session_timer(id, deadline_ms);
            }
            self.pending_members.remove(member_id);
            return self.maybe_complete_join(step);
        }
        let Some((id, member)) = self.members.get_key_value(member_id) else { return };
        if now_ms < member.deadline_ms {
            return step.schedule_session_timer(id, member.deadline_ms);
        }
        // Do not expire a member that waits for a JoinGroup or SyncGroup response. That response will restart its
        // session.
        if member.is_exempt_from_heartbeats() {
            return;
        }
        self.expire_member(step, member_id, Removal::Silent);
        self.start_or_advance_rebalance(step, Cause::Removed);
    }
}
