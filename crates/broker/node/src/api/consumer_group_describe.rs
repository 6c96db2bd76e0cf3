//! ConsumerGroupDescribe: describes consumer groups of the KIP-848 protocol, with their members.

use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::groups::{response_of, send_to_groups};
use headwater_group::{Api, Response};
use headwater_protocol::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup, Member,
};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;

/// Kafka's message for a client that may describe a group, but not all of its topics.
pub(super) const TOPICS_HIDDEN: Str = Str::from_static(
    "The group has described topic(s) that the client is not authorized to describe.",
);

pub(super) fn handle(
    call: &mut Call<'_>,
    request: ConsumerGroupDescribeRequest,
) -> HandlerResult<ConsumerGroupDescribeResponse> {
    let says_operations = request.include_authorized_operations;
    let api = |group_ids| {
        Api::ConsumerGroupDescribe(ConsumerGroupDescribeRequest {
            group_ids,
            ..ConsumerGroupDescribeRequest::default()
        })
    };
    let groups = request.group_ids;
    send_to_groups(
        call,
        Operation::Describe,
        groups,
        api,
        described_groups,
        move |call, mut groups| {
            for group in groups.iter_mut().filter(|one| one.error_code == ErrorCode::None.code()) {
                if group.members.iter().any(|member| !may_see_topics(call, member)) {
                    *group = DescribedGroup {
                        group_id: std::mem::take(&mut group.group_id),
                        error_code: ErrorCode::TopicAuthorizationFailed.code(),
                        error_message: Some(TOPICS_HIDDEN),
                        ..DescribedGroup::default()
                    };
                } else if says_operations {
                    let resource = Resource::Group(&group.group_id);
                    group.authorized_operations = call.authorized_operations(resource);
                }
            }
            ConsumerGroupDescribeResponse { groups, ..ConsumerGroupDescribeResponse::default() }
        },
    )
}

fn described_groups(response: Response) -> Vec<DescribedGroup> {
    response_of!(ConsumerGroupDescribe)(response).map(|answer| answer.groups).unwrap_or_default()
}

fn may_see_topics(call: &Call<'_>, member: &Member) -> bool {
    let assigned = [&member.assignment, &member.target_assignment].into_iter();
    let assigned = assigned.flat_map(|some| &some.topic_partitions).map(|topic| &topic.topic_name);
    let mut topics = member.subscribed_topic_names.iter().chain(assigned);
    topics.all(|topic| call.allows(Operation::Describe, Resource::Topic(topic)))
}
