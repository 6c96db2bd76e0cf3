//! JoinGroup: a member joins a classic group, or joins again for the next generation.
//!
//! The response waits until the other members have joined.

use crate::authorizer::Operation;
use crate::call::{Call, HandlerResult};
use crate::groups::{response_of, send_to_group};
use headwater_group::Api;
use headwater_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};

pub(super) fn handle(
    call: &mut Call<'_>,
    request: JoinGroupRequest,
) -> HandlerResult<JoinGroupResponse> {
    let group = request.group_id.clone();
    send_to_group(call, Operation::Read, &group, Api::JoinGroup(request), response_of!(JoinGroup))
}
