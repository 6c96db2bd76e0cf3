//! StreamsGroupDescribe: streams groups with their topologies, members and tasks (KIP-1071).

use super::consumer_group_describe::TOPICS_HIDDEN;
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::groups::{response_of, send_to_groups};
use headwater_group::Api;
use headwater_protocol::messages::streams_group_describe::{
    DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use headwater_types::ErrorCode;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: StreamsGroupDescribeRequest,
) -> HandlerResult<StreamsGroupDescribeResponse> {
    let says_operations = request.include_authorized_operations;
    let include_topology_description = request.include_topology_description;
    let api = move |group_ids| {
        Api::StreamsGroupDescribe(StreamsGroupDescribeRequest {
            group_ids,
            include_topology_description,
            ..Default::default()
        })
    };
    let pick = |response| {
        response_of!(StreamsGroupDescribe)(response).map(|answer| answer.groups).unwrap_or_default()
    };
    send_to_groups(call, Operation::Describe, request.group_ids, api, pick, move |call, groups| {
        let groups = groups
            .into_iter()
            .map(|group| filter_authorized(call, group, says_operations))
            .collect();
        StreamsGroupDescribeResponse { groups, ..Default::default() }
    })
}

fn filter_authorized(
    call: &Call<'_>,
    mut group: DescribedGroup,
    says_operations: bool,
) -> DescribedGroup {
    let subtopologies =
        group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    let topics = subtopologies.flat_map(|one| {
        let internal = one.repartition_source_topics.iter().chain(&one.state_changelog_topics);
        one.source_topics
            .iter()
            .chain(&one.repartition_sink_topics)
            .chain(internal.map(|topic| &topic.name))
    });
    if !{ topics }.all(|topic| call.allows_on_topic(Operation::Describe, topic)) {
        let error_code = ErrorCode::TopicAuthorizationFailed.code();
        return DescribedGroup {
            group_id: group.group_id,
            error_code,
            error_message: Some(TOPICS_HIDDEN),
            ..Default::default()
        };
    }
    if says_operations && group.error_code == ErrorCode::None.code() {
        group.authorized_operations = call.authorized_operations(Resource::Group(&group.group_id));
    }
    group
}
