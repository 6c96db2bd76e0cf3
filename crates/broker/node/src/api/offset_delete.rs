//! OffsetDelete: deletes a group's committed offsets for some partitions.

use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::groups::{response_of, send_to_shards};
use headwater_group::Api;
use headwater_protocol::Refuse;
use headwater_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestTopic, OffsetDeleteResponse,
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use headwater_types::ErrorCode;

pub(super) fn handle(
    call: &mut Call<'_>,
    mut request: OffsetDeleteRequest,
) -> HandlerResult<OffsetDeleteResponse> {
    if !call.allows(Operation::Delete, Resource::Group(&request.group_id)) {
        return HandlerResult::Now(request.refused(ErrorCode::GroupAuthorizationFailed, None));
    }
    let mut refused = Vec::new();
    request.topics.retain(|topic| match refusal_of(call, topic) {
        Some(error) => {
            refused.push(refused_topic(topic, error));
            false
        }
        None => true,
    });
    // Ask the coordinator even if no topic is left, because the error for a missing group takes precedence.
    let partition = call.group_partition(&request.group_id);
    send_to_shards(call, [(partition, Api::OffsetDelete(request))].into(), move |_, responses| {
        let mut response = responses.into_iter().find_map(response_of!(OffsetDelete))?;
        // Add the per-topic errors only if there is no group-level error, which would cover the whole request.
        if response.error_code == ErrorCode::None.code() {
            response.topics.extend(refused);
        }
        Some(response)
    })
}

fn refusal_of(call: &Call<'_>, topic: &OffsetDeleteRequestTopic) -> Option<ErrorCode> {
    if !call.allows(Operation::Read, Resource::Topic(&topic.name)) {
        return Some(ErrorCode::TopicAuthorizationFailed);
    }
    let known = call.view.image.topic_named(&topic.name).is_some();
    (!known).then_some(ErrorCode::UnknownTopicOrPartition)
}

fn refused_topic(topic: &OffsetDeleteRequestTopic, error: ErrorCode) -> OffsetDeleteResponseTopic {
    let partitions = topic.partitions.iter().map(|one| OffsetDeleteResponsePartition {
        partition_index: one.partition_index,
        error_code: error.code(),
    });
    OffsetDeleteResponseTopic { name: topic.name.clone(), partitions: partitions.collect() }
}
