//! The ConsumerGroupDescribe call, for groups that use the consumer protocol (KIP-848).

use super::{GroupDescription, GroupMember, GroupState, GroupType};
use crate::core::admin::{PartitionKey, text};
use crate::core::operation::{Answers, Operation, key_result};
use crate::core::{Advice, Refusal};
use headwater_protocol::messages::consumer_group_describe::{
    Assignment, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup, Member,
};

/// Describes groups that use the consumer protocol (KIP-848). A classic group gets GROUP_ID_NOT_FOUND.
#[derive(Clone, Debug, Default)]
pub struct DescribeConsumerGroups {
    /// The groups to describe.
    pub groups: Vec<String>,
}

impl Operation for DescribeConsumerGroups {
    type Key = String;
    type Value = GroupDescription;
    type Request = ConsumerGroupDescribeRequest;

    keyed_by_group!();

    fn request(
        &self,
        keys: &[String],
        _version: i16,
    ) -> Result<ConsumerGroupDescribeRequest, &'static str> {
        let group_ids = keys.iter().map(|group| text(group)).collect();
        Ok(ConsumerGroupDescribeRequest { group_ids, ..Default::default() })
    }

    fn answered(
        &self,
        _keys: &[String],
        response: ConsumerGroupDescribeResponse,
        _version: i16,
    ) -> Answers<Self> {
        let each = response.groups.into_iter().map(|group| {
            let id = group.group_id.to_string();
            let (code, message) = (group.error_code, group.error_message.as_deref());
            key_result(self, id, code, message, description(&group))
        });
        each.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        super::advice(refusal)
    }
}

fn description(group: &DescribedGroup) -> GroupDescription {
    GroupDescription {
        group: group.group_id.to_string(),
        kind: GroupType::Consumer,
        protocol_type: "consumer".to_owned(),
        state: GroupState::from_name(&group.group_state),
        assignor: group.assignor_name.to_string(),
        epoch: Some(group.group_epoch),
        assignment_epoch: Some(group.assignment_epoch),
        members: group.members.iter().map(member_description).collect(),
    }
}

fn member_description(member: &Member) -> GroupMember {
    GroupMember {
        id: member.member_id.to_string(),
        instance_id: member.instance_id.as_ref().map(|id| id.to_string()),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        rack: member.rack_id.as_ref().map(|rack| rack.to_string()),
        epoch: Some(member.member_epoch),
        topics: member.subscribed_topic_names.iter().map(|topic| topic.to_string()).collect(),
        topic_regex: member
            .subscribed_topic_regex
            .as_ref()
            .map(|regex| regex.to_string())
            .filter(|regex| !regex.is_empty()),
        assignment: partitions(&member.assignment),
        target: Some(partitions(&member.target_assignment)),
    }
}

fn partitions(assignment: &Assignment) -> Vec<PartitionKey> {
    let each = assignment.topic_partitions.iter().flat_map(|topic| {
        let name = topic.topic_name.to_string();
        topic.partitions.iter().map(move |&partition| PartitionKey::new(name.clone(), partition))
    });
    let mut partitions: Vec<_> = each.collect();
    partitions.sort();
    partitions
}
