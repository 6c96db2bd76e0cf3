//! Expels a member from its group.

use super::calls::call;
use super::wait::poll_until;
use super::{TestBroker, TestResult, must};
use headwater_node::{OFFSETS_TOPIC, coordinator_of};
use headwater_protocol::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use headwater_protocol::messages::describe_groups::DescribeGroupsRequest;
use headwater_protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use headwater_types::{BrokerId, ErrorCode};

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
        let Some(members) = members_of(broker, coordinator, group)? else { return Ok(None) };
        let chosen = member.or(members.iter().map(String::as_str).min()).ok_or_else(no_members)?;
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

/// The member ids of a group with either protocol. `None` while the coordinator loads or moves.
fn members_of(
    broker: &TestBroker,
    coordinator: BrokerId,
    group: &str,
) -> TestResult<Option<Vec<String>>> {
    let consumer =
        ConsumerGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
    let classic = DescribeGroupsRequest { groups: vec![group.into()], ..Default::default() };
    let mut members = Vec::new();
    // The metadata may still name a coordinator that was just killed.
    let Ok(response) = call(broker, coordinator, &classic) else { return Ok(None) };
    for described in response.groups {
        let code = ErrorCode::from_code(described.error_code);
        if code != Some(ErrorCode::GroupIdNotFound) && !is_final(code)? {
            return Ok(None);
        }
        members.extend(described.members.iter().map(|it| it.member_id.to_string()));
    }
    if members.is_empty() {
        let groups = call(broker, coordinator, &consumer)?.groups;
        members.extend(groups.iter().flat_map(|it| &it.members).map(|it| it.member_id.to_string()));
    }
    Ok(Some(members))
}

/// Returns true for success, and false for an error that a retry may fix.
fn is_final(code: Option<ErrorCode>) -> TestResult<bool> {
    match code.unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(true),
        code if code.is_retriable() => Ok(false),
        code => Err(format!("the group's coordinator returned {}", code.name()).into()),
    }
}
