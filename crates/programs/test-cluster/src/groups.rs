//! Looks at the cluster's groups, and at their members' requests.

use crate::cluster::{Cluster, WAIT_MAX};
use crate::watch::{Member, Sign};
use headwater_broker::internal::testing::{
    ClientRequest, GroupView, TestResult, call, describe_group, healthy_broker, healthy_ids,
    poll_until,
};
use headwater_broker::testing::TestCluster;
use headwater_node::{Node, coordinator_of};
use headwater_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::join_group::JoinGroupRequest;
use headwater_protocol::messages::leave_group::LeaveGroupRequest;
use headwater_protocol::messages::list_groups::{ListGroupsRequest, ListedGroup};
use headwater_protocol::messages::offset_commit::OffsetCommitRequest;
use headwater_protocol::messages::sync_group::SyncGroupRequest;
use headwater_types::{BrokerId, ErrorCode};
use parking_lot::Mutex;
use std::time::Duration;

/// The protocol type of an application's consumer group.
const CONSUMER: &str = "consumer";

const EMPTY: &str = "Empty";

/// The states in which a classic group has changes that are not stored yet.
const REBALANCING: [&str; 2] = ["PreparingRebalance", "CompletingRebalance"];

/// Each look at a group opens a connection, so a long wait looks only this often.
const DESCRIBE_EVERY: Duration = Duration::from_millis(20);

/// The groups of a coordinator, once it has loaded them.
pub(crate) fn list(cluster: &TestCluster, coordinator: BrokerId) -> TestResult<Vec<ListedGroup>> {
    poll_until(WAIT_MAX, "the groups' coordinator", || {
        let response =
            call(healthy_broker(cluster)?.0, coordinator, &ListGroupsRequest::default())?;
        let is_loading =
            ErrorCode::from_code(response.error_code).is_some_and(ErrorCode::is_retriable);
        Ok((!is_loading).then_some(response.groups))
    })
}

/// Returns `None` while the group has no working coordinator.
pub(crate) fn describe(cluster: &TestCluster, group: &str) -> TestResult<Option<GroupView>> {
    let (broker, image) = healthy_broker(cluster)?;
    let coordinator = coordinator_of(&image, group).filter(|id| healthy_ids(cluster).contains(id));
    coordinator.map_or(Ok(None), |id| describe_group(broker, id, group))
}

/// Whether the next coordinator would load a group's former members, and wait for their session timeout.
pub(crate) fn is_rebalancing(group: &ListedGroup) -> bool {
    REBALANCING.contains(&&*group.group_state)
}

/// The consumers in these groups that leave when they close. Static members do not.
pub(crate) fn dynamic_members(
    cluster: &TestCluster,
    groups: &[ListedGroup],
) -> TestResult<Vec<Member>> {
    let mut members = Vec::new();
    for group in
        groups.iter().filter(|it| *it.protocol_type == *CONSUMER && *it.group_state != *EMPTY)
    {
        let view = describe(cluster, &group.group_id)?.unwrap_or_default();
        let dynamic = view.members.into_iter().filter(|it| !it.is_static);
        members.extend(dynamic.map(|it| Member { group: group.group_id.to_string(), id: it.id }));
    }
    Ok(members)
}

/// Waits until a group is stable and has partitions, and returns its member ids. It does not hold the lock meanwhile,
/// because the members' requests may wait for tasks.
pub(crate) fn wait_for_assignment(
    cluster: &Mutex<Cluster>,
    group: &str,
    members: Option<u32>,
    timeout: Duration,
) -> TestResult<Vec<String>> {
    let mut last = GroupView::default();
    let waited = poll_until(timeout, &format!("the assignment of group {group}"), || {
        let view = describe(&cluster.lock().brokers, group)?;
        last = view.unwrap_or_default();
        let is_assigned = last.is_stable
            && members.is_none_or(|count| count as usize == last.members.len())
            && last.members.iter().any(|it| it.has_partitions);
        if !is_assigned {
            std::thread::park_timeout(DESCRIBE_EVERY);
        }
        Ok(is_assigned.then_some(()))
    });
    waited.map_err(|error| format!("{error}; members: {}", last.members.len()))?;
    Ok(last.members.into_iter().map(|it| it.id).collect())
}

/// The member that has sent a request, and what the request shows.
pub(crate) fn sender_of(node: &Node, request: &ClientRequest) -> Option<(Member, Sign)> {
    let (group, id, sign) = if let Some(it) = request.decode::<HeartbeatRequest>() {
        (it.group_id, it.member_id, Sign::AtCoordinator)
    } else if let Some(it) = request.decode::<OffsetCommitRequest>() {
        (it.group_id, it.member_id, Sign::AtCoordinator)
    } else if let Some(it) = request.decode::<SyncGroupRequest>() {
        (it.group_id, it.member_id, Sign::AtCoordinator)
    } else if let Some(it) = request.decode::<JoinGroupRequest>() {
        (it.group_id, it.member_id, Sign::Joins)
    } else if let Some(it) = request.decode::<ConsumerGroupHeartbeatRequest>() {
        (
            it.group_id,
            it.member_id,
            if it.member_epoch < 0 { Sign::Leaves } else { Sign::AtCoordinator },
        )
    } else {
        let LeaveGroupRequest { group_id, member_id, members, .. } = request.decode()?;
        (group_id, members.into_iter().next().map_or(member_id, |it| it.member_id), Sign::Leaves)
    };
    let is_coordinator = coordinator_of(&node.view().image, &group) == Some(node.me());
    let sign =
        if is_coordinator || matches!(sign, Sign::Leaves) { sign } else { Sign::AtOtherBroker };
    Some((Member { group: group.to_string(), id: id.to_string() }, sign))
}
