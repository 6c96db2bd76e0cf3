//! DescribeGroups: classic groups with their members.

use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::groups::{response_of, send_to_groups};
use headwater_group::{Api, Response};
use headwater_protocol::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup,
};
use headwater_types::ErrorCode;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: DescribeGroupsRequest,
) -> HandlerResult<DescribeGroupsResponse> {
    let says_operations = request.include_authorized_operations;
    let api = |groups| {
        Api::DescribeGroups(DescribeGroupsRequest { groups, ..DescribeGroupsRequest::default() })
    };
    send_to_groups(
        call,
        Operation::Describe,
        request.groups,
        api,
        described_groups,
        move |call, mut groups| {
            let known =
                groups.iter_mut().filter(|group| group.error_code == ErrorCode::None.code());
            for group in known.filter(|_| says_operations) {
                let resource = Resource::Group(&group.group_id);
                let operations = call.authorized_operations(resource);
                group.authorized_operations = operations;
            }
            DescribeGroupsResponse { groups, ..DescribeGroupsResponse::default() }
        },
    )
}

fn described_groups(response: Response) -> Vec<DescribedGroup> {
    response_of!(DescribeGroups)(response).map(|answer| answer.groups).unwrap_or_default()
}
