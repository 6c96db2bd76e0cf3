//! The ConsumerGroupDescribe API.

use super::ConsumerGroup;
use super::state::{Member, by_topic};
use super::target::assignor_of;
use crate::api::{Api, Response};
use crate::groups::GroupRef;
use crate::{ClusterView, Groups, Turn};
use headwater_protocol::messages::consumer_group_describe::{
    Assignment, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup,
    Member as DescribedMember, TopicPartitions,
};
use headwater_protocol::messages::consumer_group_records::ConsumerGroupMemberMetadataValue;
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Ticket, TopicPartition};

impl Groups {
    /// Handles ConsumerGroupDescribe.
    pub(crate) fn consumer_group_describe(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: ConsumerGroupDescribeRequest,
    ) {
        let cluster = turn.world;
        if !cluster.settings().consumer_protocol {
            let api = Api::ConsumerGroupDescribe(request);
            return turn.reply(ticket, api.refuse(ErrorCode::UnsupportedVersion));
        }
        let groups = request.group_ids.into_iter().map(|group_id| match self.find(&group_id) {
            Some(GroupRef::Consumer(group)) => group.describe(group_id, cluster),
            _ if group_id.is_empty() => DescribedGroup {
                group_id,
                error_code: ErrorCode::InvalidGroupId.code(),
                ..Default::default()
            },
            found => {
                // Use Kafka's exact error messages, because its tools print them.
                let reason = match found {
                    Some(_) => format!("Group {group_id} is not a consumer group."),
                    None => format!("Group {group_id} not found."),
                };
                DescribedGroup {
                    group_id,
                    error_code: ErrorCode::GroupIdNotFound.code(),
                    error_message: Some(reason.into()),
                    ..Default::default()
                }
            }
        });
        let groups = groups.collect();
        let response = ConsumerGroupDescribeResponse { groups, ..Default::default() };
        turn.reply(ticket, Response::ConsumerGroupDescribe(response));
    }
}

impl ConsumerGroup {
    fn describe(&self, group_id: Str, cluster: &(impl ClusterView + ?Sized)) -> DescribedGroup {
        let members = self.members();
        DescribedGroup {
            group_id,
            group_state: Str::from_static(self.state()),
            group_epoch: self.epoch(),
            assignment_epoch: self.assignment_epoch(),
            assignor_name: Str::from_static(assignor_of(self, cluster.settings()).name()),
            members: members.map(|(id, member, it)| describe(id, member, it, cluster)).collect(),
            ..Default::default()
        }
    }
}

fn describe(
    id: &Str,
    member: &Member,
    metadata: &ConsumerGroupMemberMetadataValue,
    cluster: &(impl ClusterView + ?Sized),
) -> DescribedMember {
    DescribedMember {
        member_id: id.clone(),
        instance_id: metadata.instance_id.clone(),
        rack_id: metadata.rack_id.clone(),
        member_epoch: member.epoch(),
        client_id: metadata.client_id.clone(),
        client_host: metadata.client_host.clone(),
        subscribed_topic_names: metadata.subscribed_topic_names.clone(),
        subscribed_topic_regex: metadata.subscribed_topic_regex.clone(),
        assignment: assignment(member.current().assigned.keys(), cluster),
        target_assignment: assignment(member.target(), cluster),
        member_type: i8::from(metadata.classic_member_metadata.is_none()),
        ..Default::default()
    }
}

/// Converts partitions to the response's assignment format, adding topic names. Partitions of deleted topics are
/// omitted.
fn assignment<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    cluster: &(impl ClusterView + ?Sized),
) -> Assignment {
    let topics = by_topic(partitions).into_iter().filter_map(|(topic_id, partitions)| {
        let topic_name = cluster.topic_name(topic_id)?;
        Some(TopicPartitions { topic_id, topic_name, partitions, ..Default::default() })
    });
    Assignment { topic_partitions: topics.collect(), ..Default::default() }
}
