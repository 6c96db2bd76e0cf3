//! Handles ShareGroupDescribe, which returns the members and assignments of share groups.

use super::consumer_group_describe::TOPICS_HIDDEN;
use super::share_group_heartbeat::TURNED_OFF;
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::features::has_share_groups;
use crate::groups::send_to_groups_then;
use headwater_group::{Api, Response};
use headwater_protocol::messages::share_group_describe::{
    DescribedGroup, Member, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use std::collections::BTreeSet;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: ShareGroupDescribeRequest,
) -> HandlerResult<ShareGroupDescribeResponse> {
    let (ids, says_operations) = (request.group_ids, request.include_authorized_operations);
    if !has_share_groups(&call.view.image) {
        let ids: BTreeSet<Str> = ids.into_iter().collect();
        let groups =
            ids.into_iter().map(|id| refused_group(id, ErrorCode::UnsupportedVersion, TURNED_OFF));
        return respond(groups.collect());
    }
    send_to_groups_then(
        call,
        Operation::Describe,
        ids,
        Api::ShareGroupDescribe,
        described_groups,
        move |call, mut groups| {
            for group in groups.iter_mut().filter(|one| one.error_code == ErrorCode::None.code()) {
                if group.members.iter().any(|member| !may_see_topics(call, member)) {
                    *group = refused_group(
                        group.group_id.clone(),
                        ErrorCode::TopicAuthorizationFailed,
                        TOPICS_HIDDEN,
                    );
                } else if says_operations {
                    let resource = Resource::Group(&group.group_id);
                    group.authorized_operations = call.authorized_operations(resource);
                }
            }
            respond(groups)
        },
    )
}

fn described_groups(response: Response) -> Vec<DescribedGroup> {
    match response {
        Response::ShareGroupDescribe(groups) => groups,
        _ => Vec::new(),
    }
}

fn may_see_topics(call: &Call<'_>, member: &Member) -> bool {
    let assigned = member.assignment.topic_partitions.iter().map(|topic| &topic.topic_name);
    let mut topics = member.subscribed_topic_names.iter().chain(assigned);
    topics.all(|topic| call.allows(Operation::Describe, Resource::Topic(topic)))
}

fn refused_group(group_id: Str, error: ErrorCode, message: Str) -> DescribedGroup {
    DescribedGroup {
        group_id,
        error_code: error.code(),
        error_message: Some(message),
        ..Default::default()
    }
}

fn respond(groups: Vec<DescribedGroup>) -> HandlerResult<ShareGroupDescribeResponse> {
    HandlerResult::Now(ShareGroupDescribeResponse { groups, ..Default::default() })
}
