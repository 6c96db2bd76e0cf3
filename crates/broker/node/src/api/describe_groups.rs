//! DescribeGroups: classic groups with their members.
//!
//! The subscriptions and assignments of consumers lack the topics that the sender may not describe, as the offsets of
//! OffsetFetch do.

use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::groups::{response_of, send_to_groups};
use bytes::Bytes;
use headwater_group::{Api, Response};
use headwater_protocol::Message;
use headwater_protocol::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use headwater_protocol::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup,
};
use headwater_protocol::wire::{Reader, Writer};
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
            for group in groups.iter_mut().filter(|group| *group.protocol_type == *"consumer") {
                hide_topics(call, group);
            }
            DescribeGroupsResponse { groups, ..DescribeGroupsResponse::default() }
        },
    )
}

/// Leaves a group without hidden topics as it is. Otherwise it also removes the assignor's own data, which may name any
/// topic of the group.
fn hide_topics(call: &Call<'_>, group: &mut DescribedGroup) {
    if call.allows_everything() {
        return;
    }
    let (mut has_hidden, mut shown) = (false, Vec::new());
    let mut is_shown = |topic: &str| {
        let is_allowed = call.may_describe(topic);
        has_hidden |= !is_allowed;
        is_allowed
    };
    for member in &group.members {
        let subscription =
            rewritten(&member.member_metadata, |it: &mut ConsumerProtocolSubscription| {
                it.topics.retain(|topic| is_shown(topic));
                it.owned_partitions.retain(|one| is_shown(&one.topic));
                it.user_data = None;
            });
        let assignment =
            rewritten(&member.member_assignment, |it: &mut ConsumerProtocolAssignment| {
                it.assigned_partitions.retain(|one| is_shown(&one.topic));
                it.user_data = None;
            });
        shown.push((subscription, assignment));
    }
    if has_hidden {
        for (member, (subscription, assignment)) in group.members.iter_mut().zip(shown) {
            member.member_metadata = subscription.unwrap_or_default();
            member.member_assignment = assignment.unwrap_or_default();
        }
    }
}

/// Changes a message of the consumer protocol, which begins with its version. `None` if it cannot be decoded.
fn rewritten<M: Message>(bytes: &Bytes, change: impl FnOnce(&mut M)) -> Option<Bytes> {
    let (mut reader, mut writer) = (Reader::new(bytes.clone()), Writer::new());
    let version = reader.i16().ok()?.clamp(0, *M::VERSIONS.end());
    let mut message = M::decode(&mut reader, version).ok()?;
    change(&mut message);
    writer.i16(version);
    message.encode(&mut writer, version).ok()?;
    writer.into_bytes().ok()
}

fn described_groups(response: Response) -> Vec<DescribedGroup> {
    response_of!(DescribeGroups)(response).map(|answer| answer.groups).unwrap_or_default()
}
