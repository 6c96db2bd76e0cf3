//! Heartbeat: a member of a classic group renews its session, and learns whether it must rejoin.

use crate::authorizer::Operation;
use crate::call::{Answer, Call};
use crate::groups::{answer_to, ask};
use headwater_group::internal::{Api, Response};
use headwater_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use headwater_types::ErrorCode;

pub(super) fn handle(call: &mut Call<'_>, request: HeartbeatRequest) -> Answer<HeartbeatResponse> {
    let group = request.group_id.clone();
    ask(call, Operation::Read, &group, Api::Heartbeat(request), answer)
}

/// As in Kafka, a heartbeat succeeds while the coordinator is still loading, because the member could only retry
/// anyway.
fn answer(response: Response) -> Option<HeartbeatResponse> {
    let mut answer = answer_to!(Heartbeat)(response)?;
    if answer.error_code == ErrorCode::CoordinatorLoadInProgress.code() {
        answer.error_code = ErrorCode::None.code();
    }
    Some(answer)
}
