//! LeaveGroup: members leave a group, or are removed from it.

use crate::authorizer::Operation;
use crate::call::{Answer, Call};
use crate::groups::{answer_to, ask};
use headwater_group::internal::{Api, Response};
use headwater_protocol::messages::leave_group::{
    LeaveGroupRequest, LeaveGroupResponse, MemberIdentity,
};

/// First version that names any number of members (KIP-345).
const SEVERAL_FROM: i16 = 3;

pub(super) fn handle(
    call: &mut Call<'_>,
    mut request: LeaveGroupRequest,
) -> Answer<LeaveGroupResponse> {
    let group = request.group_id.clone();
    if call.api_version >= SEVERAL_FROM {
        let api = Api::LeaveGroup(request);
        return ask(call, Operation::Read, &group, api, answer_to!(LeaveGroup));
    }
    let member_id = std::mem::take(&mut request.member_id);
    request.members = vec![MemberIdentity { member_id, ..MemberIdentity::default() }];
    ask(call, Operation::Read, &group, Api::LeaveGroup(request), only_answer)
}

/// Moves the single member's error to the top level, where older clients expect it.
fn only_answer(response: Response) -> Option<LeaveGroupResponse> {
    let mut answer = answer_to!(LeaveGroup)(response)?;
    for member in std::mem::take(&mut answer.members) {
        if answer.error_code == 0 {
            answer.error_code = member.error_code;
        }
    }
    Some(answer)
}
