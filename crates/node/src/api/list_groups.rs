//! ListGroups: the groups that this broker coordinates.

use crate::authorizer::{Operation, Resource};
use crate::call::{Answer, Call};
use crate::groups::{answer_to, ask_each};
use headwater_group::internal::{Api, Response};
use headwater_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use headwater_types::ErrorCode;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: ListGroupsRequest,
) -> Answer<ListGroupsResponse> {
    let hosted = call.node.groups.coordinator.all();
    let asked = hosted.iter().map(|one| (one.index(), Api::ListGroups(request.clone())));
    ask_each(call, asked.collect(), |call, responses| Some(listed(call, responses)))
}

fn listed(call: &Call<'_>, responses: Vec<Response>) -> ListGroupsResponse {
    let mut all = ListGroupsResponse::default();
    for answer in responses.into_iter().filter_map(answer_to!(ListGroups)) {
        match ErrorCode::from_code(answer.error_code) {
            Some(ErrorCode::None) => all.groups.extend(answer.groups),
            // The partition has moved, so another broker lists its groups.
            Some(ErrorCode::NotCoordinator) => {}
            _ => {
                return ListGroupsResponse {
                    error_code: answer.error_code,
                    ..ListGroupsResponse::default()
                };
            }
        }
    }
    if !call.has_cluster_right(Operation::Describe) {
        all.groups.retain(|group| {
            call.would_allow(Operation::Describe, Resource::Group(&group.group_id))
        });
    }
    all
}
