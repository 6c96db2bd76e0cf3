//! Tests classic group membership through the broker's request handling and timers.

use super::{JoinGroupRequest, code, coordinator, coordinator_with, joining, member_of, syncing};
use crate::support::{Broker, Options};
use headwater_node::NodeEvent;
use headwater_protocol::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use headwater_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use headwater_protocol::messages::describe_groups::DescribeGroupsRequest;
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::leave_group::{
    LeaveGroupRequest, LeaveGroupResponse, MemberIdentity,
};
use headwater_protocol::messages::list_groups::ListGroupsRequest;
use headwater_types::ErrorCode;

#[test]
fn a_new_group_waits_exactly_the_initial_rebalance_delay() {
    let mut broker = coordinator_with(Options::default());
    let given = broker.request(5, &joining("g", ""));
    broker.send(5, &joining("g", &given.member_id));
    broker.advance_time(2_999);
    assert!(broker.response::<JoinGroupRequest>(5).is_none(), "3 s by default");
    broker.advance_time(1);
    let joined = broker.response::<JoinGroupRequest>(5).expect("the time is over");
    assert_eq!((code(joined.error_code), joined.generation_id), (ErrorCode::None, 1));
}

#[test]
fn a_silent_member_is_removed_by_its_session_timer() {
    let mut broker = coordinator();
    let silent = member_of(&mut broker, "g");
    let second = broker.connect();
    let given = broker.request_on(second, 5, &joining("g", ""));
    broker.send_on(second, 5, &joining("g", &given.member_id));
    assert!(broker.response_on::<JoinGroupRequest>(second, 5).is_none(), "the first is awaited");
    broker.advance_time(9_999);
    assert!(broker.response_on::<JoinGroupRequest>(second, 5).is_none());
    broker.advance_time(1);
    let joined = broker.response_on::<JoinGroupRequest>(second, 5).expect("alone now");
    assert_eq!((joined.generation_id, joined.members.len()), (2, 1));
    let heartbeat = HeartbeatRequest {
        group_id: "g".into(),
        generation_id: 1,
        member_id: silent.member_id,
        ..Default::default()
    };
    assert_eq!(code(broker.request(3, &heartbeat).error_code), ErrorCode::UnknownMemberId);
}

#[test]
fn a_member_that_disconnects_while_joining_expires_after_the_usual_timeout() {
    let mut broker = coordinator();
    let first = member_of(&mut broker, "g");
    let second = broker.connect();
    let given = broker.request_on(second, 5, &joining("g", ""));
    broker.send_on(second, 5, &joining("g", &given.member_id));
    broker.disconnect(second);
    let joined = broker.request(5, &joining("g", &first.member_id));
    assert_eq!((joined.generation_id, joined.members.len()), (2, 2));
    assert_eq!(
        code(broker.request(3, &syncing("g", &joined, Vec::new())).error_code),
        ErrorCode::None
    );
    broker.advance_time(9_000);
    let heartbeat = HeartbeatRequest {
        group_id: "g".into(),
        generation_id: 2,
        member_id: first.member_id.clone(),
        ..Default::default()
    };
    assert_eq!(code(broker.request(3, &heartbeat).error_code), ErrorCode::None);
    broker.advance_time(1_000);
    let told = code(broker.request(3, &heartbeat).error_code);
    assert_eq!(told, ErrorCode::RebalanceInProgress);
    let joined = broker.request(5, &joining("g", &first.member_id));
    assert_eq!((joined.generation_id, joined.members.len()), (3, 1));
}

#[test]
fn groups_of_all_partitions_are_listed_and_described_together() {
    let mut broker = coordinator();
    let groups = ["g0", "g1", "g2"];
    for group in groups {
        member_of(&mut broker, group);
    }
    let listed = broker.request(5, &ListGroupsRequest::default());
    let mut names: Vec<_> = listed.groups.iter().map(|group| group.group_id.to_string()).collect();
    names.sort();
    assert_eq!(names, groups);
    let request = DescribeGroupsRequest {
        groups: groups.iter().map(|&group| group.into()).collect(),
        include_authorized_operations: true,
        ..Default::default()
    };
    let described = broker.request(5, &request).groups;
    assert_eq!(described.len(), 3);
    for group in described {
        assert_eq!((&*group.group_state, group.members.len()), ("Stable", 1));
        assert_eq!(&*group.members[0].client_id, "test");
        assert_eq!(group.authorized_operations, 3400, "as Apache Kafka says without an authorizer");
    }
}

#[test]
fn a_member_leaves_in_every_version_and_the_group_is_empty() {
    let mut broker = coordinator();
    for version in 0..=5 {
        let member = member_of(&mut broker, &format!("g{version}"));
        let mut request =
            LeaveGroupRequest { group_id: format!("g{version}").into(), ..Default::default() };
        if version < 3 {
            request.member_id = member.member_id;
        } else {
            let leaving = MemberIdentity { member_id: member.member_id, ..Default::default() };
            request.members = vec![leaving];
        }
        let outcome = |response: LeaveGroupResponse| match version < 3 {
            true => code(response.error_code),
            false => code(response.members[0].error_code),
        };
        assert_eq!(outcome(broker.request(version, &request)), ErrorCode::None);
        assert_eq!(outcome(broker.request(version, &request)), ErrorCode::UnknownMemberId);
    }
    let filter = ListGroupsRequest { states_filter: vec!["Empty".into()], ..Default::default() };
    assert_eq!(broker.request(5, &filter).groups.len(), 6);
}

#[test]
fn a_classic_member_that_is_silent_after_a_restart_still_expires() {
    let mut broker = coordinator();
    member_of(&mut broker, "g");
    broker.kill_and_restart();
    let state = |broker: &mut Broker| {
        let listed = broker.request(5, &ListGroupsRequest::default());
        listed.groups[0].group_state.to_string()
    };
    broker.advance_time(9_999);
    assert_eq!(state(&mut broker), "Stable");
    broker.advance_time(1);
    assert_eq!(state(&mut broker), "Empty");
}

#[test]
fn a_consumer_protocol_member_that_is_silent_after_a_restart_still_expires() {
    let mut broker = coordinator();
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        member_epoch: 0,
        rebalance_timeout_ms: 300_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let joined = broker.request(1, &request);
    assert_eq!(code(joined.error_code), ErrorCode::None);
    broker.kill_and_restart();
    let members = |broker: &mut Broker| {
        let request =
            ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
        broker.request(1, &request).groups[0].members.len()
    };
    broker.advance_time(44_999);
    assert_eq!(members(&mut broker), 1);
    broker.advance_time(1);
    assert_eq!(members(&mut broker), 0);
}

#[test]
fn a_group_that_is_too_large_to_store_is_reported() {
    let mut broker = coordinator();
    let given = broker.request(5, &joining("wide", ""));
    let mut join = joining("wide", &given.member_id);
    join.protocols[0].metadata = vec![0; 1_400_000].into();
    let joined = broker.request(5, &join);
    let oversized = |broker: &Broker| {
        broker.node.take_events().into_iter().find_map(|event| match event {
            NodeEvent::OversizedWrite(write) => Some(write),
            _ => None,
        })
    };
    assert_eq!(oversized(&broker), None);
    let synced = broker.request(3, &syncing("wide", &joined, Vec::new()));
    assert_eq!(code(synced.error_code), ErrorCode::UnknownServerError, "as in Kafka");
    let write = oversized(&broker).unwrap();
    assert_eq!((&*write.replica.topic, &*write.id), ("__consumer_offsets", "wide"));
    assert!(write.bytes > 1_400_000);
}
