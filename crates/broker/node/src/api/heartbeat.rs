//! Heartbeat: a member of a classic group renews its session, and learns whether it must rejoin.

use crate::authorizer::Operation;
use crate::call::{Call, HandlerResult};
use crate::groups::{response_of, send_to_group};
use headwater_group::{Api, Response};
use headwater_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use headwater_types::ErrorCode;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: HeartbeatRequest,
) -> HandlerResult<HeartbeatResponse> {
    let group = request.group_id.clone();
    send_to_group(call, Operation::Read, &group, Api::Heartbeat(request), to_response)
}

/// Converts the coordinator's response. As in Kafka, COORDINATOR_LOAD_IN_PROGRESS becomes a success, because the member
/// would only send another heartbeat anyway.
fn to_response(response: Response) -> Option<HeartbeatResponse> {
    let mut answer = response_of!(Heartbeat)(response)?;
    if answer.error_code == ErrorCode::CoordinatorLoadInProgress.code() {
        answer.error_code = ErrorCode::None.code();
    }
    Some(answer)
}
