//! ShareGroupDescribe: groups whose members share partitions (KIP-932).

use super::{GroupDescription, GroupMember, GroupState, GroupType};
use crate::core::admin::{PartitionKey, text};
use crate::core::operation::{Answers, Operation, key_result};
use crate::core::{Advice, Refusal};
use headwater_protocol::messages::share_group_describe::{
    DescribedGroup, Member, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};

/// Describes share groups. Other groups are answered with GROUP_ID_NOT_FOUND.
#[derive(Clone, Debug)]
pub struct DescribeShareGroups {
    groups: Vec<String>,
}

impl DescribeShareGroups {
    /// Creates a call that describes these share groups.
    pub fn new(groups: impl IntoIterator<Item = String>) -> Self {
        Self { groups: groups.into_iter().collect() }
    }
}

impl Operation for DescribeShareGroups {
    type Key = String;
    type Value = GroupDescription;
    type Request = ShareGroupDescribeRequest;

    keyed_by_group!();

    fn request(&self, keys: &[String], _: i16) -> Result<Self::Request, &'static str> {
        let group_ids = keys.iter().map(|group| text(group)).collect();
        Ok(ShareGroupDescribeRequest { group_ids, ..Default::default() })
    }

    fn answered(
        &self,
        _: &[String],
        response: ShareGroupDescribeResponse,
        _: i16,
    ) -> Answers<Self> {
        let each = response.groups.iter().map(|group| {
            let (id, message) = (group.group_id.to_string(), group.error_message.as_deref());
            key_result(self, id, group.error_code, message, description(group))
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
        kind: GroupType::Share,
        protocol_type: "share".to_owned(),
        state: GroupState::from_name(&group.group_state),
        assignor: group.assignor_name.to_string(),
        epoch: Some(group.group_epoch),
        assignment_epoch: Some(group.assignment_epoch),
        members: group.members.iter().map(member_description).collect(),
    }
}

fn member_description(member: &Member) -> GroupMember {
    let each = member.assignment.topic_partitions.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |&index| PartitionKey::new(&*topic.topic_name, index))
    });
    let mut assignment: Vec<PartitionKey> = each.collect();
    assignment.sort();
    GroupMember {
        id: member.member_id.to_string(),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        rack: member.rack_id.as_deref().map(str::to_owned),
        epoch: Some(member.member_epoch),
        topics: member.subscribed_topic_names.iter().map(ToString::to_string).collect(),
        assignment,
        ..Default::default()
    }
}
