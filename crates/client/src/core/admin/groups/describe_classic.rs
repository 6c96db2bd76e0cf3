//! DescribeGroups: classic groups, whose members compute the assignment.

use super::{GroupDescription, GroupMember, GroupState, GroupType};
use crate::core::admin::{PartitionKey, text};
use crate::core::operation::{Answers, Operation, key_result};
use crate::core::{Advice, Refusal};
use bytes::Bytes;
use headwater_protocol::Message;
use headwater_protocol::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use headwater_protocol::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};
use headwater_protocol::wire::Reader;
use headwater_types::ErrorCode;

/// The protocol type of consumer groups. The member data of other types is opaque.
const CONSUMER: &str = "consumer";

/// Describes groups of the classic protocol.
#[derive(Clone, Debug, Default)]
pub struct DescribeClassicGroups {
    /// The groups to describe.
    pub groups: Vec<String>,
}

impl Operation for DescribeClassicGroups {
    type Key = String;
    type Value = GroupDescription;
    type Request = DescribeGroupsRequest;

    keyed_by_group!();

    fn request(
        &self,
        keys: &[String],
        _version: i16,
    ) -> Result<DescribeGroupsRequest, &'static str> {
        let groups = keys.iter().map(|group| text(group)).collect();
        Ok(DescribeGroupsRequest { groups, ..Default::default() })
    }

    fn answered(
        &self,
        _keys: &[String],
        response: DescribeGroupsResponse,
        _version: i16,
    ) -> Answers<Self> {
        let each = response.groups.into_iter().map(|group| {
            let id = group.group_id.to_string();
            // Before version 6, a group that does not exist is reported in the state Dead.
            let gone = group.error_code == 0
                && GroupState::from_name(&group.group_state) == GroupState::Dead;
            let code = if gone { ErrorCode::GroupIdNotFound.code() } else { group.error_code };
            let message = group.error_message.clone();
            key_result(self, id, code, message.as_deref(), description(group))
        });
        each.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        super::advice(refusal)
    }
}

fn description(group: DescribedGroup) -> GroupDescription {
    let consumers = &*group.protocol_type == CONSUMER;
    GroupDescription {
        group: group.group_id.to_string(),
        kind: GroupType::Classic,
        protocol_type: group.protocol_type.to_string(),
        state: GroupState::from_name(&group.group_state),
        assignor: group.protocol_data.to_string(),
        epoch: None,
        assignment_epoch: None,
        members: group
            .members
            .into_iter()
            .map(|member| member_description(member, consumers))
            .collect(),
    }
}

fn member_description(member: DescribedGroupMember, consumer: bool) -> GroupMember {
    let (topics, assignment) = if consumer {
        (subscription(member.member_metadata), assignment(member.member_assignment))
    } else {
        (Vec::new(), Vec::new())
    };
    GroupMember {
        id: member.member_id.to_string(),
        instance_id: member.group_instance_id.map(|id| id.to_string()),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        topics,
        assignment,
        ..Default::default()
    }
}

/// Decodes the topic names from a member's subscription. The bytes come from that member and may be malformed, in which
/// case the list is empty.
fn subscription(bytes: Bytes) -> Vec<String> {
    let subscription = decode_versioned::<ConsumerProtocolSubscription>(bytes);
    let topics = subscription.map(|subscription| subscription.topics).unwrap_or_default();
    topics.iter().map(|topic| topic.to_string()).collect()
}

/// The partitions of an assignment. Malformed bytes yield an empty list.
fn assignment(bytes: Bytes) -> Vec<PartitionKey> {
    let assignment = decode_versioned::<ConsumerProtocolAssignment>(bytes);
    let topics = assignment.map(|assignment| assignment.assigned_partitions).unwrap_or_default();
    let each = topics.iter().flat_map(|topic| {
        let name = topic.topic.to_string();
        topic.partitions.iter().map(move |&partition| PartitionKey::new(name.clone(), partition))
    });
    let mut partitions: Vec<_> = each.collect();
    partitions.sort();
    partitions
}

/// Decodes a message that starts with its version. A newer version is decoded as the newest known one, because versions
/// only add fields.
fn decode_versioned<M: Message>(bytes: Bytes) -> Option<M> {
    let version = i16::from_be_bytes(*bytes.first_chunk::<2>()?);
    let newest = *M::VERSIONS.end();
    M::decode(&mut Reader::new(bytes.slice(2..)), version.clamp(0, newest)).ok()
}
