//! Describes a consumer group, and expels its members.

use super::calls::call;
use super::wait::poll_until;
use super::{TestBroker, TestResult, must};
use bytes::Bytes;
use headwater_node::{OFFSETS_TOPIC, coordinator_of};
use headwater_protocol::Message;
use headwater_protocol::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use headwater_protocol::messages::consumer_protocol::ConsumerProtocolAssignment;
use headwater_protocol::messages::describe_groups::DescribeGroupsRequest;
use headwater_protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use headwater_protocol::wire::Reader;
use headwater_types::{BrokerId, ErrorCode};

const STABLE: &str = "Stable";

impl TestBroker {
    /// Removes one member from a consumer group, as if its session had expired, and returns its member id. The member's
    /// next commit or heartbeat fails, and it must join again. Any running broker of a cluster can do this.
    ///
    /// # Panics
    /// The group has no member, or the broker is stopped.
    #[track_caller]
    pub fn expel_member(&self, group: &str) -> String {
        must("expel a member", expel_member(self, group, None))
    }
}

/// Expels the given member, or else the one with the lowest id.
pub fn expel_member(broker: &TestBroker, group: &str, member: Option<&str>) -> TestResult<String> {
    let no_members = || format!("consumer group {group} has no members");
    poll_until(broker.timeout, "the group's coordinator", || {
        let image = broker.running_state()?.node.view().image.clone();
        image.topic_named(OFFSETS_TOPIC).ok_or_else(no_members)?;
        let Some(coordinator) = coordinator_of(&image, group) else { return Ok(None) };
        let Some(found) = describe_group(broker, coordinator, group)? else { return Ok(None) };
        let lowest = found.members.iter().map(|it| it.id.as_str()).min();
        let chosen = member.or(lowest).ok_or_else(no_members)?;
        let leave = LeaveGroupRequest {
            group_id: group.into(),
            members: vec![MemberIdentity { member_id: chosen.into(), ..Default::default() }],
            ..Default::default()
        };
        let response = call(broker, coordinator, &leave)?;
        let code = response.members.iter().map(|it| it.error_code).find(|code| *code != 0);
        match ErrorCode::from_code(code.unwrap_or(response.error_code)) {
            Some(ErrorCode::UnknownMemberId) => {
                Err(format!("consumer group {group} has no member {chosen}").into())
            }
            code => Ok(is_final(code)?.then(|| chosen.to_owned())),
        }
    })
}

/// A consumer group with either protocol.
#[derive(Debug, Default)]
pub struct GroupView {
    /// Whether no rebalance is under way.
    pub is_stable: bool,
    /// It is empty if the group does not exist.
    pub members: Vec<MemberView>,
}

/// A member of a consumer group.
#[derive(Debug)]
pub struct MemberView {
    /// The member id.
    pub id: String,
    /// Whether it has a `group.instance.id`.
    pub is_static: bool,
    /// Whether it is assigned a partition.
    pub has_partitions: bool,
}

/// Returns `None` while the coordinator loads or moves.
pub fn describe_group(
    broker: &TestBroker,
    coordinator: BrokerId,
    group: &str,
) -> TestResult<Option<GroupView>> {
    let classic = DescribeGroupsRequest { groups: vec![group.into()], ..Default::default() };
    let mut view = GroupView::default();
    // The metadata may still name a coordinator that was just killed.
    let Ok(response) = call(broker, coordinator, &classic) else { return Ok(None) };
    for described in response.groups {
        let code = ErrorCode::from_code(described.error_code);
        if code != Some(ErrorCode::GroupIdNotFound) && !is_final(code)? {
            return Ok(None);
        }
        view.is_stable = *described.group_state == *STABLE;
        view.members.extend(described.members.iter().map(|it| MemberView {
            id: it.member_id.to_string(),
            is_static: it.group_instance_id.is_some(),
            has_partitions: has_partitions(&it.member_assignment),
        }));
    }
    if view.members.is_empty() {
        let consumer =
            ConsumerGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
        for described in call(broker, coordinator, &consumer)?.groups {
            view.is_stable = *described.group_state == *STABLE;
            view.members.extend(described.members.iter().map(|it| MemberView {
                id: it.member_id.to_string(),
                is_static: it.instance_id.is_some(),
                has_partitions: !it.assignment.topic_partitions.is_empty(),
            }));
        }
    }
    Ok(Some(view))
}

/// A classic assignment begins with its version. All versions have the same fields.
fn has_partitions(assignment: &Bytes) -> bool {
    let fields = assignment.slice(size_of::<i16>().min(assignment.len())..);
    ConsumerProtocolAssignment::decode(&mut Reader::new(fields), 0)
        .is_ok_and(|it| it.assigned_partitions.iter().any(|topic| !topic.partitions.is_empty()))
}

/// Returns true for success, and false for an error that a retry may fix.
fn is_final(code: Option<ErrorCode>) -> TestResult<bool> {
    match code.unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(true),
        code if code.is_retriable() => Ok(false),
        code => Err(format!("the group's coordinator returned {}", code.name()).into()),
    }
}
