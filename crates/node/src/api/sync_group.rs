//! SyncGroup: the leader of a classic group sends the assignment, and the other members wait for it.

use crate::authorizer::Operation;
use crate::call::{Answer, Call};
use crate::groups::{answer_to, ask};
use headwater_group::internal::Api;
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};

pub(super) fn handle(call: &mut Call<'_>, request: SyncGroupRequest) -> Answer<SyncGroupResponse> {
    let group = request.group_id.clone();
    ask(call, Operation::Read, &group, Api::SyncGroup(request), answer_to!(SyncGroup))
}
