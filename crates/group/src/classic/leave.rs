//! Handles LeaveGroup requests, sent by a leaving member or by an administrator who removes members.

use super::{ClassicGroup, Phase, Step};
use crate::api::Response;
use crate::{Cause, Groups, Turn};
use headwater_protocol::messages::leave_group::{
    LeaveGroupRequest, LeaveGroupResponse, MemberIdentity, MemberResponse,
};
use headwater_types::{ErrorCode, Ticket};

impl Groups {
    /// Handles LeaveGroup for a classic group. The request must list the leaving members in `members`, as version 3 and
    /// later do.
    pub(crate) fn leave_classic_group(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: &LeaveGroupRequest,
    ) {
        let members = self
            .classic_step(turn, &request.group_id, |group, step| {
                group.leave(step, &request.members)
            })
            .unwrap_or_else(|| {
                let unknown = |one| member_response(one, Err(ErrorCode::UnknownMemberId));
                request.members.iter().map(unknown).collect()
            });
        let response = LeaveGroupResponse { members, ..Default::default() };
        turn.reply(ticket, Response::LeaveGroup(response));
    }
}

impl ClassicGroup {
    fn leave(
        &mut self,
        step: &mut Step<'_, '_>,
        leaving: &[MemberIdentity],
    ) -> Vec<MemberResponse> {
        let answers: Vec<MemberResponse> = leaving
            .iter()
            .map(|one| member_response(one, self.remove_leaving(step, one)))
            .collect();
        if answers.iter().any(|response| response.error_code == ErrorCode::None.code()) {
            match self.phase {
                Phase::Empty => {}
                Phase::PreparingRebalance { .. }
                | Phase::CompletingRebalance { .. }
                | Phase::Stable { .. } => self.start_or_advance_rebalance(step, Cause::Left),
            }
        }
        answers
    }

    fn remove_leaving(
        &mut self,
        step: &mut Step<'_, '_>,
        leaving: &MemberIdentity,
    ) -> Result<(), ErrorCode> {
        let instance = leaving.group_instance_id.as_deref();
        // An admin client may remove a static member by its instance id alone, leaving the member id empty.
        let member_id = if leaving.member_id.is_empty() {
            let known = instance.and_then(|instance| self.static_members.get(instance));
            known.cloned().ok_or(ErrorCode::UnknownMemberId)?
        } else {
            if !self.pending_members.contains_key(&leaving.member_id) {
                self.check_member(&leaving.member_id, instance)?;
            }
            leaving.member_id.clone()
        };
        self.remove(step, &member_id, ErrorCode::UnknownMemberId);
        Ok(())
    }
}

/// The result for one leaving member.
fn member_response(leaving: &MemberIdentity, outcome: Result<(), ErrorCode>) -> MemberResponse {
    MemberResponse {
        member_id: leaving.member_id.clone(),
        group_instance_id: leaving.group_instance_id.clone(),
        error_code: outcome.err().unwrap_or(ErrorCode::None).code(),
        ..Default::default()
    }
}
