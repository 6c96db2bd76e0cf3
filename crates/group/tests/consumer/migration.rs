//! Tests online migration between the classic and consumer group protocols.

use super::classic_members::{join, sync};
use super::*;
use headwater_group::MigrationPolicy;
use headwater_protocol::Message;
use headwater_protocol::messages::consumer_protocol::{
    AssignedTopicPartition, ConsumerProtocolAssignment,
};
use headwater_protocol::messages::describe_groups::DescribeGroupsRequest;
use headwater_protocol::messages::join_group::JoinGroupRequest;
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use headwater_protocol::wire::Writer;

/// Returns a coordinator with a classic group in generation 1, whose only member owns both partitions of topic `a`.
fn classic(policy: MigrationPolicy) -> Coordinator {
    let mut coordinator = coordinator(&[("a", 2)]);
    coordinator.cluster.settings.group_consumer_migration_policy = policy;
    coordinator.cluster.settings.group_initial_rebalance_delay_ms = 0;
    // Before version 4, a new member joins with a single request.
    let ticket = coordinator.send_at(3, Api::JoinGroup(join("", &["a"], &Partitions::new())));
    coordinator.advance_time(0);
    coordinator.commit_all();
    let Some(Response::JoinGroup(joined)) = coordinator.take_response(ticket) else { panic!() };
    assert_eq!((joined.error_code, joined.generation_id), (0, 1));
    let all = lead(&mut coordinator, &joined.member_id, 1, &[0, 1]);
    assert_eq!(all, Ok(partitions(&[("a", &[0, 1])])));
    coordinator
}

/// Sends SyncGroup as the leader of a classic group, assigning these partitions of topic `a` to itself. Returns the
/// assignment in the response.
fn lead(
    coordinator: &mut Coordinator,
    member: &str,
    generation: i32,
    partitions: &[i32],
) -> Result<Partitions, ErrorCode> {
    let topic = AssignedTopicPartition { topic: "a".into(), partitions: partitions.to_vec() };
    let assignment =
        ConsumerProtocolAssignment { assigned_partitions: vec![topic], user_data: None };
    let mut writer = Writer::new();
    writer.i16(0);
    assignment.encode(&mut writer, 0).unwrap();
    let assignment = writer.into_bytes().unwrap();
    let own =
        SyncGroupRequestAssignment { member_id: member.into(), assignment, ..Default::default() };
    coordinator
        .classic_sync(SyncGroupRequest { assignments: vec![own], ..sync(member, generation) })
}

/// The id of the only classic member.
fn old(coordinator: &mut Coordinator) -> String {
    let members = coordinator.describe().members;
    members.iter().find(|member| member.member_type == 0).unwrap().member_id.to_string()
}

#[test]
fn the_first_consumer_protocol_member_upgrades_a_classic_group() {
    for policy in [MigrationPolicy::Upgrade, MigrationPolicy::Bidirectional] {
        let mut coordinator = classic(policy);
        assert_eq!(coordinator.beat(joining("new", &["a"])), (2, Some(Partitions::new())));
        let old = old(&mut coordinator);
        assert_eq!(coordinator.classic_heartbeat(&old, 1), ErrorCode::RebalanceInProgress);
        let all = partitions(&[("a", &[0, 1])]);
        let joined = coordinator.classic_join(join(&old, &["a"], &all));
        assert_eq!(joined.generation_id, 1, "it must give something up first");
        let kept = coordinator.classic_sync(sync(&old, 1)).unwrap();
        assert_eq!(kept["a"].len(), 1);
        assert_eq!(coordinator.classic_join(join(&old, &["a"], &kept)).generation_id, 2);
        assert_eq!(coordinator.classic_sync(sync(&old, 2)), Ok(kept));
        assert_eq!(coordinator.beat(alive("new", 2)).1.unwrap()["a"].len(), 1);
        coordinator.fail_over(0);
        assert_eq!(coordinator.state(), "Stable");
    }
}

#[test]
fn a_group_stays_classic_if_the_policy_forbids_upgrades() {
    for policy in [MigrationPolicy::Downgrade, MigrationPolicy::Disabled] {
        let mut coordinator = classic(policy);
        let writes = coordinator.writes();
        assert_eq!(coordinator.refusal(joining("new", &["a"])), ErrorCode::GroupIdNotFound);
        assert_eq!(coordinator.writes(), writes);
    }
}

#[test]
fn an_empty_group_adopts_the_protocol_of_the_joining_member() {
    let mut coordinator = classic(MigrationPolicy::Disabled);
    coordinator.advance_time(20_000);
    assert_eq!(coordinator.beat(joining("new", &["a"])).1, Some(partitions(&[("a", &[0, 1])])));
    let refused = coordinator.classic_join(join("old", &["a"], &Partitions::new()));
    assert_eq!(refused.error_code, ErrorCode::InconsistentGroupProtocol.code());
    coordinator.beat(alive("new", -1));
    let joined = coordinator.classic_join(join("", &["a"], &Partitions::new()));
    assert_eq!(joined.error_code, ErrorCode::MemberIdRequired.code());
    let ticket =
        coordinator.send(Api::JoinGroup(join(&joined.member_id, &["a"], &Partitions::new())));
    coordinator.advance_time(0);
    coordinator.commit_all();
    let Some(Response::JoinGroup(joined)) = coordinator.take_response(ticket) else { panic!() };
    assert_eq!(joined.members.len(), 1, "it leads a classic group");
    assert_eq!(coordinator.describe().error_code, ErrorCode::GroupIdNotFound.code());
}

#[test]
fn an_upgrade_makes_waiting_classic_members_rejoin() {
    let mut coordinator = classic(MigrationPolicy::Bidirectional);
    let id = coordinator.classic_join(join("", &["a"], &Partitions::new())).member_id;
    let waiting = coordinator.send(Api::JoinGroup(join(&id, &["a"], &Partitions::new())));
    assert_eq!(coordinator.take_response(waiting), None);
    coordinator.beat(joining("new", &["a"]));
    let Some(Response::JoinGroup(answer)) = coordinator.take_response(waiting) else { panic!() };
    assert_eq!(answer.error_code, ErrorCode::RebalanceInProgress.code());
    assert_eq!(coordinator.classic_join(join(&id, &["a"], &Partitions::new())).error_code, 0);
}

#[test]
fn a_group_is_downgraded_when_its_last_consumer_protocol_member_leaves() {
    for policy in [MigrationPolicy::Bidirectional, MigrationPolicy::Upgrade] {
        let mut coordinator = classic(policy);
        coordinator.beat(joining("new", &["a"]));
        let old = old(&mut coordinator);
        coordinator.beat(alive("new", -1));
        let is_classic = coordinator.describe().error_code != 0;
        assert_eq!(is_classic, policy == MigrationPolicy::Bidirectional);
        if !is_classic {
            continue;
        }
        // The classic member rejoins, becomes the group leader, and assigns both partitions to itself.
        let again = coordinator.send(Api::JoinGroup(join(&old, &["a"], &Partitions::new())));
        coordinator.commit_all();
        let Some(Response::JoinGroup(joined)) = coordinator.take_response(again) else { panic!() };
        assert_eq!((joined.error_code, joined.members.len()), (0, 1));
        let got = lead(&mut coordinator, &old, joined.generation_id, &[0, 1]);
        assert_eq!(got, Ok(partitions(&[("a", &[0, 1])])));
        coordinator.fail_over(0);
        assert_eq!(coordinator.classic_heartbeat(&old, joined.generation_id), ErrorCode::None);
    }
}

#[test]
fn a_downgraded_group_accepts_a_member_that_shares_only_the_second_protocol() {
    let mut coordinator = classic(MigrationPolicy::Bidirectional);
    coordinator.beat(joining("new", &["a"]));
    coordinator.beat(alive("new", -1));
    let mut request = join("", &["a"], &Partitions::new());
    request.protocols.remove(0);
    assert_eq!(coordinator.classic_join(request).error_code, ErrorCode::MemberIdRequired.code());
}

#[test]
fn the_rebalance_after_a_downgrade_survives_a_new_coordinator_and_a_failed_write() {
    let mut coordinator = classic(MigrationPolicy::Bidirectional);
    coordinator.beat(joining("new", &["a"]));
    let (old, generation) = (old(&mut coordinator), coordinator.describe().group_epoch);
    coordinator.beat(alive("new", -1));
    coordinator.fail_over(0);
    assert_eq!(coordinator.classic_heartbeat(&old, generation), ErrorCode::RebalanceInProgress);
    // The member times out without rejoining, but the log append that would remove it fails. The group must still be
    // rebalancing afterwards.
    coordinator.append_error = Some(ErrorCode::NotEnoughReplicas);
    coordinator.advance_time(600_000);
    assert!(coordinator.refused > 0);
    assert_eq!(coordinator.classic_heartbeat(&old, generation), ErrorCode::RebalanceInProgress);
}

#[test]
fn a_static_member_that_returns_with_the_classic_protocol_downgrades_its_group() {
    let mut coordinator = coordinator(&[("a", 2)]);
    let instance_id = Some("one".into());
    let first = ConsumerGroupHeartbeatRequest { instance_id, ..joining("new", &["a"]) };
    coordinator.beat(first);
    let request = JoinGroupRequest {
        group_instance_id: Some("one".into()),
        protocols: join("", &["a"], &Partitions::new()).protocols.split_off(1),
        ..join("", &["a"], &Partitions::new())
    };
    let joined = coordinator.classic_join(request);
    assert_eq!((joined.error_code, joined.protocol_name.as_deref()), (0, Some("range")));
    assert_eq!(coordinator.describe().error_code, ErrorCode::GroupIdNotFound.code());
}

/// KAFKA-21719.
#[test]
fn a_member_may_sync_with_the_selected_protocol_after_an_upgrade() {
    let mut coordinator = classic(MigrationPolicy::Upgrade);
    let given = coordinator.classic_join(join("", &["a"], &Partitions::new()));
    let mut only_range = join(&given.member_id, &["a"], &Partitions::new());
    only_range.protocols.remove(0);
    let second = coordinator.send(Api::JoinGroup(only_range));
    let first = first_member(&mut coordinator, &given.member_id);
    let joined = coordinator.classic_join(join(&first, &["a"], &Partitions::new()));
    assert_eq!((joined.protocol_name.as_deref(), joined.generation_id), (Some("range"), 2));
    assert!(coordinator.take_response(second).is_some());
    coordinator.beat(joining("new", &["a"]));
    let request = SyncGroupRequest { protocol_name: joined.protocol_name, ..sync(&first, 2) };
    assert_eq!(coordinator.classic_sync(request), Err(ErrorCode::RebalanceInProgress));
}

/// The member of a classic group that is not `other`.
fn first_member(coordinator: &mut Coordinator, other: &str) -> String {
    let request = DescribeGroupsRequest { groups: vec!["group".into()], ..Default::default() };
    let Response::DescribeGroups(it) = coordinator.request(Api::DescribeGroups(request)) else {
        panic!()
    };
    it.groups[0].members.iter().find(|it| &*it.member_id != other).unwrap().member_id.to_string()
}
