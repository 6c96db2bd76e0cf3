//! Handles LeaveGroup, sent by a leaving member or by an administrator who removes members.

use crate::authorizer::Operation;
use crate::call::{Call, HandlerResult};
use crate::groups::{response_of, send_to_group};
use headwater_group::{Api, Response};
use headwater_protocol::messages::leave_group::{
    LeaveGroupRequest, LeaveGroupResponse, MemberIdentity,
};

/// The first version in which one request can list several members (KIP-345).
const BATCHED_FROM: i16 = 3;

pub(super) fn handle(
    call: &mut Call<'_>,
    mut request: LeaveGroupRequest,
) -> HandlerResult<LeaveGroupResponse> {
    let group = request.group_id.clone();
    if call.api_version >= BATCHED_FROM {
        let api = Api::LeaveGroup(request);
        return send_to_group(call, Operation::Read, &group, api, response_of!(LeaveGroup));
    }
    let member_id = std::mem::take(&mut request.member_id);
    request.members = vec![MemberIdentity { member_id, ..MemberIdentity::default() }];
    send_to_group(call, Operation::Read, &group, Api::LeaveGroup(request), single_member_response)
}

/// Moves the single member's error to the top level, where older clients expect it.
fn single_member_response(response: Response) -> Option<LeaveGroupResponse> {
    let mut answer = response_of!(LeaveGroup)(response)?;
    for member in std::mem::take(&mut answer.members) {
        if answer.error_code == 0 {
            answer.error_code = member.error_code;
        }
    }
    Some(answer)
}
