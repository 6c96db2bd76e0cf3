//! JoinGroup: a member joins a classic group, or joins again for the next generation.
//!
//! The response waits until the other members have joined.

use crate::authorizer::Operation;
use crate::call::{Answer, Call};
use crate::groups::{answer_to, ask};
use headwater_group::internal::Api;
use headwater_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};

pub(super) fn handle(call: &mut Call<'_>, request: JoinGroupRequest) -> Answer<JoinGroupResponse> {
    let group = request.group_id.clone();
    ask(call, Operation::Read, &group, Api::JoinGroup(request), answer_to!(JoinGroup))
}
