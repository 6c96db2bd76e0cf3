//! DeleteGroups: deletes empty groups and their offsets.

use crate::authorizer::Operation;
use crate::call::{Answer, Call};
use crate::groups::{answer_to, ask_about};
use headwater_group::internal::{Api, Response};
use headwater_protocol::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};

pub(super) fn handle(
    call: &mut Call<'_>,
    request: DeleteGroupsRequest,
) -> Answer<DeleteGroupsResponse> {
    let groups = request.groups_names;
    let api = |groups_names| {
        Api::DeleteGroups(DeleteGroupsRequest { groups_names, ..DeleteGroupsRequest::default() })
    };
    ask_about(call, Operation::Delete, groups, api, deleted, |_, results| DeleteGroupsResponse {
        results,
        ..DeleteGroupsResponse::default()
    })
}

fn deleted(response: Response) -> Vec<DeletableGroupResult> {
    answer_to!(DeleteGroups)(response).map(|answer| answer.results).unwrap_or_default()
}
