//! SyncGroup: the leader of a classic group sends the assignment, and the other members wait for it.

use crate::authorizer::Operation;
use crate::call::{Call, HandlerResult};
use crate::groups::{response_of, send_to_group};
use headwater_group::Api;
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};

pub(super) fn handle(
    call: &mut Call<'_>,
    request: SyncGroupRequest,
) -> HandlerResult<SyncGroupResponse> {
    let group = request.group_id.clone();
    send_to_group(call, Operation::Read, &group, Api::SyncGroup(request), response_of!(SyncGroup))
}
