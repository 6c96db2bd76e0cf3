//! ListGroups: the groups that this broker coordinates.

use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::groups::{response_of, send_to_shards};
use crate::memory::LISTED_BYTES;
use headwater_group::{Api, Response};
use headwater_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use headwater_types::ErrorCode;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: ListGroupsRequest,
) -> HandlerResult<ListGroupsResponse> {
    let hosted = call.node.groups.coordinator.all();
    let requests = hosted.iter().map(|one| (one.index(), Api::ListGroups(request.clone())));
    send_to_shards(call, requests.collect(), |call, responses| {
        Some(merge_responses(call, responses))
    })
}

/// Connect names the group of a topic's Iceberg table after the topic.
fn is_of_hidden_table(call: &Call<'_>, group: &str) -> bool {
    let topic = group.strip_prefix("connect-iceberg-");
    topic.is_some_and(|it| call.view.image.topic_id(it).is_some() && !call.may_describe(it))
}

fn merge_responses(call: &Call<'_>, responses: Vec<Response>) -> ListGroupsResponse {
    let mut all = ListGroupsResponse::default();
    for response in responses.into_iter().filter_map(response_of!(ListGroups)) {
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => all.groups.extend(response.groups),
            // This `__consumer_offsets` partition has moved to another broker, which lists its groups.
            Some(ErrorCode::NotCoordinator) => {}
            _ => {
                return ListGroupsResponse {
                    error_code: response.error_code,
                    ..ListGroupsResponse::default()
                };
            }
        }
    }
    let lists_all = call.has_cluster_permission(Operation::Describe);
    all.groups.retain(|group| {
        lists_all && !is_of_hidden_table(call, &group.group_id)
            || call.would_allow(Operation::Describe, Resource::Group(&group.group_id))
    });
    let sizes =
        all.groups.iter().map(|one| LISTED_BYTES + one.group_id.len() + one.protocol_type.len());
    if !call.node.memory.admits_response(&call.view, sizes.sum()) {
        let error_code = ErrorCode::CoordinatorLoadInProgress.code();
        return ListGroupsResponse { error_code, ..ListGroupsResponse::default() };
    }
    all
}
