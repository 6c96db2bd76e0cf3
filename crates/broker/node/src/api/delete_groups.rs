//! DeleteGroups: deletes empty groups and their offsets.

use crate::authorizer::Operation;
use crate::call::{Call, HandlerResult};
use crate::groups::{response_of, send_to_groups};
use headwater_group::{Api, Response};
use headwater_protocol::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};

pub(super) fn handle(
    call: &mut Call<'_>,
    request: DeleteGroupsRequest,
) -> HandlerResult<DeleteGroupsResponse> {
    let groups = request.groups_names;
    let api = |groups_names| {
        Api::DeleteGroups(DeleteGroupsRequest { groups_names, ..DeleteGroupsRequest::default() })
    };
    send_to_groups(call, Operation::Delete, groups, api, deletion_results, |_, results| {
        DeleteGroupsResponse { results, ..DeleteGroupsResponse::default() }
    })
}

fn deletion_results(response: Response) -> Vec<DeletableGroupResult> {
    response_of!(DeleteGroups)(response).map(|answer| answer.results).unwrap_or_default()
}
