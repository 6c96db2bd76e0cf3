//! Handles ConsumerGroupHeartbeat, with which a member joins, stays in or leaves a KIP-848 consumer group.

use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::groups::{response_of, send_to_group};
use headwater_group::Api;
use headwater_protocol::Refuse;
use headwater_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use headwater_types::ErrorCode;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: ConsumerGroupHeartbeatRequest,
) -> HandlerResult<ConsumerGroupHeartbeatResponse> {
    let topics = request.subscribed_topic_names.as_deref().unwrap_or_default();
    let may_read_group = call.would_allow(Operation::Read, Resource::Group(&request.group_id));
    let mut hidden =
        topics.iter().filter(|topic| !call.allows(Operation::Describe, Resource::Topic(topic)));
    if may_read_group && hidden.next().is_some() {
        return HandlerResult::Now(request.refused(ErrorCode::TopicAuthorizationFailed, None));
    }
    let group = request.group_id.clone();
    let api = Api::ConsumerGroupHeartbeat(request);
    send_to_group(call, Operation::Read, &group, api, response_of!(ConsumerGroupHeartbeat))
}
