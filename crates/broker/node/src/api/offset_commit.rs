//! Handles OffsetCommit, which stores a group's committed offsets.

use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::groups::{response_of, send_to_shards_until};
use headwater_group::Api;
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestTopic, OffsetCommitResponse, OffsetCommitResponseTopic,
};
use headwater_protocol::wire::Str;
use headwater_protocol::{ApiKey, Refuse};
use headwater_types::{ErrorCode, PartitionIndex};

/// First version that names topics by id alone.
const BY_ID_FROM: i16 = 10;

pub(super) fn handle(
    call: &mut Call<'_>,
    mut request: OffsetCommitRequest,
) -> HandlerResult<OffsetCommitResponse> {
    if !call.allows(Operation::Read, Resource::Group(&request.group_id)) {
        return HandlerResult::Now(request.refused(ErrorCode::GroupAuthorizationFailed, None));
    }
    let mut refused = Vec::new();
    let by_id = call.api_version >= BY_ID_FROM;
    let topics = std::mem::take(&mut request.topics);
    request.topics = topics
        .into_iter()
        .filter_map(|topic| resolve_topic(call, topic, by_id, &mut refused))
        .collect();
    if request.topics.is_empty() {
        return HandlerResult::Now(OffsetCommitResponse { topics: refused, ..Default::default() });
    }
    let partition = call.group_partition(&request.group_id);
    let timeout_ms = call.view.settings.offsets_commit_timeout_ms;
    let deadline_ms = Some(call.now.deadline_after(timeout_ms.into()));
    let api = Api::OffsetCommit(request);
    // Let the connection's next OffsetCommit requests start before this one completes. A consumer may commit
    // asynchronously after each record, and one disk sync then covers many commits.
    call.allow_pipelining(ApiKey::OffsetCommit);
    // Keep a copy of the request to build the error response if it times out. The offsets may still be committed after
    // that.
    let requested = api.clone();
    send_to_shards_until(call, deadline_ms, [(partition, api)].into(), move |_, responses| {
        let response = responses.into_iter().next();
        let response =
            response.unwrap_or_else(|| requested.refuse(ErrorCode::CoordinatorNotAvailable));
        let mut response = response_of!(OffsetCommit)(response)?;
        response.topics.extend(refused);
        Some(response)
    })
}

/// Resolves a topic's name and id, and returns it with the partitions whose offsets may be committed. Errors for the
/// other partitions go into `refused`.
pub(super) fn resolve_topic(
    call: &Call<'_>,
    mut topic: OffsetCommitRequestTopic,
    by_id: bool,
    refused: &mut Vec<OffsetCommitResponseTopic>,
) -> Option<OffsetCommitRequestTopic> {
    let image = &call.view.image;
    let found = if by_id { image.topic(topic.topic_id) } else { image.topic_named(&topic.name) };
    if by_id {
        topic.name = found.map_or(Str::from_static(""), |found| Str::from(&*found.name));
    }
    let refusal = match found {
        None if by_id => Some(ErrorCode::UnknownTopicId),
        _ if !call.allows(Operation::Read, Resource::Topic(&topic.name)) => {
            Some(ErrorCode::TopicAuthorizationFailed)
        }
        None => Some(ErrorCode::UnknownTopicOrPartition),
        Some(_) => None,
    };
    let exists = |partition: i32| {
        found.is_some_and(|found| found.partition(PartitionIndex(partition)).is_some())
    };
    let partitions = std::mem::take(&mut topic.partitions);
    let (taken, left): (Vec<_>, Vec<_>) =
        partitions.into_iter().partition(|one| refusal.is_none() && exists(one.partition_index));
    if let Some(found) = found {
        topic.topic_id = found.id;
    }
    if !left.is_empty() {
        let error = refusal.unwrap_or(ErrorCode::UnknownTopicOrPartition);
        let topics = vec![OffsetCommitRequestTopic { partitions: left, ..topic.clone() }];
        let request = OffsetCommitRequest { topics, ..OffsetCommitRequest::default() };
        refused.extend(request.refused(error, None).topics);
    }
    topic.partitions = taken;
    (!topic.partitions.is_empty()).then_some(topic)
}
