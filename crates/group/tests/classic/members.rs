//! Tests the classic group protocol with fixed request sequences.

use super::admin::list;
use crate::classic::single_broker;
use crate::harness::Coordinator;
use bytes::Bytes;
use headwater_group::{Api, Cause, Event, Removal, Response};
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
};
use headwater_protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use headwater_protocol::messages::sync_group::{
    SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Ticket};

/// Builds a typical consumer's JoinGroup request for group `g`.
pub fn joining(member_id: &str) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        member_id: member_id.into(),
        protocol_type: "consumer".into(),
        protocols: vec![protocol("range", "topics")],
        ..Default::default()
    }
}

/// A static member's request to join.
fn joining_as(instance: &str) -> JoinGroupRequest {
    JoinGroupRequest { group_instance_id: Some(instance.into()), ..joining("") }
}

fn protocol(name: &str, metadata: &'static str) -> JoinGroupRequestProtocol {
    JoinGroupRequestProtocol { name: name.into(), metadata: metadata.into(), ..Default::default() }
}

impl Coordinator {
    fn join(&mut self, request: JoinGroupRequest) -> Ticket {
        self.send(Api::JoinGroup(request))
    }

    /// Sends a JoinGroup to get a member id, and then another with that id. Returns the id and the second request's
    /// ticket.
    pub fn join_as_new_member(&mut self) -> (Str, Ticket) {
        let asked = self.join(joining(""));
        let answer = self.joined(asked).expect("an id");
        assert_eq!(answer.error_code, ErrorCode::MemberIdRequired.code());
        let ticket = self.join(joining(&answer.member_id));
        (answer.member_id, ticket)
    }

    pub fn joined(&mut self, ticket: Ticket) -> Option<JoinGroupResponse> {
        match self.take_response(ticket)? {
            Response::JoinGroup(answer) => Some(answer),
            other => panic!("{other:?}"),
        }
    }

    fn sync(&mut self, member: &JoinGroupResponse, given: &[(&str, &'static str)]) -> Ticket {
        let assignments = given.iter().map(|(member, assignment)| SyncGroupRequestAssignment {
            member_id: (*member).into(),
            assignment: Bytes::from_static(assignment.as_bytes()),
            ..Default::default()
        });
        self.send(Api::SyncGroup(SyncGroupRequest {
            group_id: "g".into(),
            generation_id: member.generation_id,
            member_id: member.member_id.clone(),
            protocol_type: member.protocol_type.clone(),
            protocol_name: member.protocol_name.clone(),
            assignments: assignments.collect(),
            ..Default::default()
        }))
    }

    fn synced(&mut self, ticket: Ticket) -> Option<SyncGroupResponse> {
        match self.take_response(ticket)? {
            Response::SyncGroup(answer) => Some(answer),
            other => panic!("{other:?}"),
        }
    }

    /// Sends a heartbeat, and returns its error code.
    fn classic_beat(&mut self, member_id: &str, generation_id: i32) -> ErrorCode {
        let request = HeartbeatRequest {
            group_id: "g".into(),
            member_id: member_id.into(),
            generation_id,
            ..Default::default()
        };
        match self.request(Api::Heartbeat(request)) {
            Response::Heartbeat(answer) => ErrorCode::from_code(answer.error_code).expect("known"),
            other => panic!("{other:?}"),
        }
    }

    /// Sends a LeaveGroup for members given by member id and instance id, and returns their error codes.
    fn leave(&mut self, members: &[(&str, Option<&str>)]) -> Vec<i16> {
        let members = members.iter().map(|(member_id, instance)| MemberIdentity {
            member_id: (*member_id).into(),
            group_instance_id: instance.map(Str::from),
            ..Default::default()
        });
        let request = LeaveGroupRequest {
            group_id: "g".into(),
            members: members.collect(),
            ..Default::default()
        };
        match self.request(Api::LeaveGroup(request)) {
            Response::LeaveGroup(answer) => {
                answer.members.iter().map(|one| one.error_code).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    /// Creates a coordinator with a stable group of one member. Also returns that member's JoinGroup response.
    pub fn with_one_member() -> (Self, JoinGroupResponse) {
        let mut coordinator = single_broker();
        let (_, ticket) = coordinator.join_as_new_member();
        coordinator.advance_time(0);
        let leader = coordinator.joined(ticket).expect("alone");
        let ticket = coordinator.sync(&leader, &[(&leader.member_id, "all")]);
        assert_eq!(coordinator.synced(ticket).expect("stable").assignment, "all");
        (coordinator, leader)
    }
}

#[test]
fn two_members_get_their_assignments_from_the_leader() {
    let mut coordinator = single_broker();
    coordinator.cluster.settings.group_initial_rebalance_delay_ms = 3_000;
    let (first, first_join) = coordinator.join_as_new_member();
    let (second, second_join) = coordinator.join_as_new_member();
    coordinator.advance_time(2_999);
    assert_eq!(coordinator.joined(first_join), None, "more may come");
    coordinator.advance_time(3_001);
    let leader = coordinator.joined(first_join).expect("joined");
    let follower = coordinator.joined(second_join).expect("joined");
    assert_eq!((leader.generation_id, follower.generation_id), (1, 1));
    assert_eq!((&leader.leader, &follower.leader), (&first, &first));
    assert_eq!(leader.protocol_name.as_deref(), Some("range"));
    let told: Vec<&Str> = leader.members.iter().map(|member| &member.member_id).collect();
    assert_eq!(told, [&first, &second]);
    assert_eq!(follower.members, [], "only the leader must know");

    let follower_sync = coordinator.sync(&follower, &[]);
    assert_eq!(coordinator.synced(follower_sync), None, "the leader has not assigned");
    let leader_sync =
        coordinator.sync(&leader, &[(&first, "one"), (&second, "two"), ("ghost", "x")]);
    assert_eq!(coordinator.synced(leader_sync).expect("assigned").assignment, "one");
    assert_eq!(coordinator.synced(follower_sync).expect("assigned").assignment, "two");
    assert_eq!(coordinator.classic_beat(&second, 1), ErrorCode::None);
}

#[test]
fn a_joining_member_extends_the_initial_rebalance_delay() {
    let mut coordinator = single_broker();
    coordinator.cluster.settings.group_initial_rebalance_delay_ms = 3_000;
    let (_, first) = coordinator.join_as_new_member();
    coordinator.advance_time(2_000);
    let (_, second) = coordinator.join_as_new_member();
    coordinator.advance_time(1_500);
    assert_eq!(coordinator.joined(first), None, "drawn out by another 3 s");
    coordinator.advance_time(2_500);
    assert_eq!(coordinator.joined(first).map(|it| it.generation_id), Some(1));
    assert_eq!(coordinator.joined(second).map(|it| it.generation_id), Some(1));
}

#[test]
fn old_clients_join_without_member_id_required() {
    let mut coordinator = single_broker();
    let request = JoinGroupRequest { rebalance_timeout_ms: -1, ..joining("") };
    let ticket = coordinator.send_at(0, Api::JoinGroup(request));
    coordinator.advance_time(0);
    let answer = coordinator.joined(ticket).expect("joined");
    assert_eq!((answer.error_code, answer.generation_id), (0, 1));
    assert!(answer.member_id.starts_with("test-"), "{}", answer.member_id);
    assert_eq!(answer.member_id.len(), "test-".len() + 36);
}

#[test]
fn the_group_selects_the_most_preferred_protocol_that_all_members_support() {
    let mut coordinator = single_broker();
    coordinator.cluster.settings.group_initial_rebalance_delay_ms = 10;
    let liked = [["a", "b", "c"], ["b", "a", "d"], ["b", "a", "e"]];
    let tickets = liked.map(|names| {
        let protocols = names.iter().map(|name| protocol(name, "")).collect();
        coordinator.send_at(3, Api::JoinGroup(JoinGroupRequest { protocols, ..joining("") }))
    });
    coordinator.advance_time(100);
    for ticket in tickets {
        let answer = coordinator.joined(ticket).expect("joined");
        assert_eq!(answer.protocol_name.as_deref(), Some("b"));
    }
    let stranger = JoinGroupRequest { protocols: vec![protocol("c", "")], ..joining("") };
    let ticket = coordinator.join(stranger);
    let answer = coordinator.joined(ticket).expect("refused");
    assert_eq!(answer.error_code, ErrorCode::InconsistentGroupProtocol.code());
    let other_type = JoinGroupRequest { protocol_type: "connect".into(), ..joining("") };
    let ticket = coordinator.join(other_type);
    let answer = coordinator.joined(ticket).expect("refused");
    assert_eq!(answer.error_code, ErrorCode::InconsistentGroupProtocol.code());
}

#[test]
fn a_new_member_makes_the_others_rejoin() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    let (second, second_join) = coordinator.join_as_new_member();
    assert_eq!(coordinator.joined(second_join), None);
    assert_eq!(coordinator.classic_beat(&leader.member_id, 1), ErrorCode::RebalanceInProgress);
    let rejoin = coordinator.join(joining(&leader.member_id));
    let again = coordinator.joined(rejoin).expect("all are there");
    assert_eq!((again.generation_id, again.members.len()), (2, 2));
    let newcomer = coordinator.joined(second_join).expect("all are there");
    assert_eq!((newcomer.generation_id, &newcomer.member_id), (2, &second));
    assert_eq!(coordinator.classic_beat(&leader.member_id, 1), ErrorCode::IllegalGeneration);
    let early = coordinator.sync(&leader, &[]);
    assert_eq!(
        coordinator.synced(early).expect("old").error_code,
        ErrorCode::IllegalGeneration.code()
    );
}

#[test]
fn a_member_that_does_not_rejoin_in_time_is_removed() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    let (_, join) = coordinator.join_as_new_member();
    for _ in 0..59 {
        coordinator.advance_time(1_000);
        assert_eq!(coordinator.classic_beat(&leader.member_id, 1), ErrorCode::RebalanceInProgress);
    }
    assert_eq!(coordinator.joined(join), None);
    coordinator.advance_time(1_000);
    let alone = coordinator.joined(join).expect("the rebalance timeout is over");
    assert_eq!((alone.members.len(), &alone.leader), (1, &alone.member_id));
    assert_eq!(coordinator.classic_beat(&leader.member_id, 1), ErrorCode::UnknownMemberId);
}

#[test]
fn a_silent_member_expires_exactly_at_its_session_timeout() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    coordinator.advance_time(9_999);
    assert_eq!(coordinator.classic_beat(&leader.member_id, 1), ErrorCode::None);
    coordinator.advance_time(9_999);
    assert_eq!(coordinator.classic_beat(&leader.member_id, 1), ErrorCode::None);
    coordinator.advance_time(10_000);
    assert_eq!(coordinator.classic_beat(&leader.member_id, 1), ErrorCode::UnknownMemberId);
}

#[test]
fn a_member_that_never_syncs_is_removed_after_the_rebalance_timeout() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    let (idle, _) = coordinator.join_as_new_member();
    let rejoin = coordinator.join(joining(&leader.member_id));
    let leader = coordinator.joined(rejoin).expect("both are there");
    let sync = coordinator.sync(&leader, &[]);
    assert!(coordinator.synced(sync).is_some());
    for _ in 0..59 {
        coordinator.advance_time(1_000);
        assert_eq!(coordinator.classic_beat(&leader.member_id, 2), ErrorCode::None);
        assert_eq!(
            coordinator.classic_beat(&idle, 2),
            ErrorCode::None,
            "heartbeats do not replace the sync"
        );
    }
    coordinator.advance_time(1_000);
    assert_eq!(coordinator.classic_beat(&idle, 2), ErrorCode::UnknownMemberId);
    assert_eq!(coordinator.classic_beat(&leader.member_id, 2), ErrorCode::RebalanceInProgress);
}

#[test]
fn a_retried_join_or_sync_gets_the_same_response() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    let (second, _) = coordinator.join_as_new_member();
    let rejoin = coordinator.join(joining(&leader.member_id));
    let leader = coordinator.joined(rejoin).expect("both are there");
    let repeated = coordinator.join(joining(&second));
    let follower = coordinator.joined(repeated).expect("the same generation");
    assert_eq!((follower.generation_id, follower.error_code), (2, 0));
    let sync = coordinator.sync(&leader, &[(&second, "two")]);
    assert!(coordinator.synced(sync).is_some());
    for _ in 0..2 {
        let sync = coordinator.sync(&follower, &[]);
        assert_eq!(coordinator.synced(sync).expect("stable").assignment, "two");
    }
}

#[test]
fn a_second_join_or_sync_fails_the_one_that_is_waiting() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    let (second, first_try) = coordinator.join_as_new_member();
    let second_try = coordinator.join(joining(&second));
    let answer = coordinator.joined(first_try).expect("given up");
    assert_eq!(answer.error_code, ErrorCode::RebalanceInProgress.code());
    let rejoin = coordinator.join(joining(&leader.member_id));
    assert!(coordinator.joined(rejoin).is_some());
    let follower = coordinator.joined(second_try).expect("joined");
    let first_sync = coordinator.sync(&follower, &[]);
    let _second_sync = coordinator.sync(&follower, &[]);
    let answer = coordinator.synced(first_sync).expect("given up");
    assert_eq!(answer.error_code, ErrorCode::RebalanceInProgress.code());
}

#[test]
fn a_rejoin_by_the_leader_or_with_new_metadata_starts_a_rebalance() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    let ticket = coordinator.join(joining(&leader.member_id));
    assert_eq!(coordinator.joined(ticket).expect("alone").generation_id, 2);

    let request = JoinGroupRequest {
        protocols: vec![protocol("range", "more topics")],
        ..joining(&leader.member_id)
    };
    let ticket = coordinator.join(request);
    assert_eq!(coordinator.joined(ticket).expect("alone").generation_id, 3);
}

#[test]
fn a_static_member_comes_back_without_a_rebalance() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    let ticket = coordinator.join(joining_as("disk-1"));
    let rejoin = coordinator.join(joining(&leader.member_id));
    let leader = coordinator.joined(rejoin).expect("both are there");
    let fixed = coordinator.joined(ticket).expect("both are there");
    assert!(fixed.member_id.starts_with("disk-1-"));
    let sync = coordinator.sync(&leader, &[(&fixed.member_id, "its part")]);
    assert!(coordinator.synced(sync).is_some());
    assert_eq!(coordinator.classic_beat(&fixed.member_id, 2), ErrorCode::None);

    // The member restarts, and knows only its instance id.
    let ticket = coordinator.join(joining_as("disk-1"));
    let back = coordinator.joined(ticket).expect("at once");
    assert_eq!((back.generation_id, back.error_code), (2, 0));
    assert_ne!(back.member_id, fixed.member_id);
    let sync = coordinator.sync(&back, &[]);
    assert_eq!(coordinator.synced(sync).expect("stable").assignment, "its part");
    assert_eq!(
        coordinator.classic_beat(&leader.member_id, 2),
        ErrorCode::None,
        "nobody else notices"
    );
    assert_eq!(coordinator.classic_beat(&fixed.member_id, 2), ErrorCode::UnknownMemberId);
    let fenced = HeartbeatRequest {
        group_id: "g".into(),
        generation_id: 2,
        member_id: fixed.member_id,
        group_instance_id: Some("disk-1".into()),
        ..Default::default()
    };
    let Response::Heartbeat(answer) = coordinator.request(Api::Heartbeat(fenced)) else { panic!() };
    assert_eq!(answer.error_code, ErrorCode::FencedInstanceId.code());
}

#[test]
fn a_failed_write_does_not_fence_a_static_member_that_has_restarted() {
    let mut coordinator = single_broker();
    let join = |coordinator: &mut Coordinator, member_id: &str| {
        let request = JoinGroupRequest { member_id: member_id.into(), ..joining_as("disk-1") };
        let ticket = coordinator.join(request);
        coordinator.advance_time(0);
        coordinator.joined(ticket).expect("alone")
    };
    let first = join(&mut coordinator, "");
    coordinator.sync(&first, &[]);
    // The member restarts during a rebalance, so its new member id is only written to the log together with the next
    // assignment.
    join(&mut coordinator, &first.member_id);
    let second = join(&mut coordinator, "");
    coordinator.append_error = Some(ErrorCode::NotEnoughReplicas);
    coordinator.sync(&second, &[]);
    // Let the member's session expire. The log append that records its removal fails too.
    coordinator.advance_time(10_000);
    assert_eq!(coordinator.refused, 2);
    coordinator.append_error = None;
    let errors = [&second.member_id, "", &second.member_id]
        .map(|member_id| join(&mut coordinator, member_id).error_code);
    let expected = [ErrorCode::UnknownMemberId, ErrorCode::None, ErrorCode::FencedInstanceId];
    assert_eq!(errors, expected.map(ErrorCode::code));
}

#[test]
fn of_two_processes_with_one_instance_id_the_first_is_fenced() {
    let (mut coordinator, _) = Coordinator::with_one_member();
    let first = coordinator.join(joining_as("disk-1"));
    let second = coordinator.join(joining_as("disk-1"));
    let fenced = coordinator.joined(first).expect("fenced");
    assert_eq!(fenced.error_code, ErrorCode::FencedInstanceId.code());
    assert!(fenced.member_id.starts_with("disk-1-"), "it learns who it was");
    assert_eq!(coordinator.joined(second), None, "it waits for the others");
}

#[test]
fn a_returning_static_leader_skips_the_assignment() {
    for (api_version, skips, leads) in [(9, true, true), (8, false, false)] {
        let mut coordinator = single_broker();
        let ticket = coordinator.join(joining_as("disk-1"));
        coordinator.advance_time(0);
        let first = coordinator.joined(ticket).expect("alone");
        let sync = coordinator.sync(&first, &[(&first.member_id, "all")]);
        assert!(coordinator.synced(sync).is_some());
        let ticket = coordinator.send_at(api_version, Api::JoinGroup(joining_as("disk-1")));
        let back = coordinator.joined(ticket).expect("at once");
        assert_eq!(back.skip_assignment, skips);
        assert_eq!(back.leader == back.member_id, leads, "version {api_version}");
        assert_eq!(back.members.len(), usize::from(leads));
        // The static member's new member id was written to the log, so it is still valid after a coordinator failover.
        coordinator.fail_over(0);
        assert_eq!(coordinator.classic_beat(&back.member_id, 1), ErrorCode::None);
    }
}

#[test]
fn static_members_stay_through_a_rebalance_without_joining_again() {
    let mut coordinator = single_broker();
    let ticket = coordinator.join(joining_as("disk-1"));
    coordinator.advance_time(0);
    let fixed = coordinator.joined(ticket).expect("alone");
    let sync = coordinator.sync(&fixed, &[]);
    assert!(coordinator.synced(sync).is_some());
    let (_, join) = coordinator.join_as_new_member();
    for _ in 0..60 {
        coordinator.advance_time(1_000);
        coordinator.classic_beat(&fixed.member_id, 1);
    }
    let leader = coordinator.joined(join).expect("the rebalance timeout is over");
    assert_eq!(leader.leader, leader.member_id, "the other one has not joined");
    assert_eq!(leader.members.len(), 2);
}

#[test]
fn leave_group_reports_a_result_for_each_member() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    let ticket = coordinator.join(joining_as("disk-1"));
    let rejoin = coordinator.join(joining(&leader.member_id));
    let leader = coordinator.joined(rejoin).expect("both are there");
    let fixed = coordinator.joined(ticket).expect("both are there");
    let unknown = ErrorCode::UnknownMemberId.code();
    let fenced = ErrorCode::FencedInstanceId.code();
    let outcome = coordinator.leave(&[
        ("ghost", None),
        ("", Some("disk-2")),
        ("ghost", Some("disk-1")),
        ("", Some("disk-1")),
        (&fixed.member_id, None),
    ]);
    assert_eq!(outcome, [unknown, unknown, fenced, 0, unknown]);
    assert_eq!(coordinator.classic_beat(&leader.member_id, 2), ErrorCode::RebalanceInProgress);
    assert_eq!(coordinator.leave(&[(&leader.member_id, None)]), [0]);
    assert_eq!(coordinator.classic_beat(&leader.member_id, 2), ErrorCode::UnknownMemberId);
    let (_, join) = coordinator.join_as_new_member();
    coordinator.advance_time(0);
    assert_eq!(coordinator.joined(join).expect("alone").generation_id, 4, "3 was the empty one");
}

#[test]
fn a_removed_member_leaves_no_state_in_memory() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    let asked = coordinator.join(joining(""));
    let given = coordinator.joined(asked).expect("an id").member_id;
    let old = coordinator.join(joining_as("disk-1"));
    let new = coordinator.join(joining_as("disk-1"));
    let replaced = coordinator.joined(old).expect("fenced").member_id;
    for member in [&given, &leader.member_id] {
        assert!(coordinator.state_contains(member));
        assert_eq!(coordinator.leave(&[(member, None)]), [0]);
    }
    let leader_now = coordinator.joined(new).expect("nobody else is left");
    coordinator.sync(&leader_now, &[]);
    for member in [&given, &leader.member_id, &replaced] {
        assert!(!coordinator.state_contains(member), "until its session would have ended");
    }
}

#[test]
fn an_unused_member_id_stops_delaying_the_rebalance_when_it_expires() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    let asked = coordinator.join(joining(""));
    assert!(coordinator.joined(asked).is_some());
    let rejoin = coordinator.join(joining(&leader.member_id));
    assert_eq!(coordinator.joined(rejoin), None, "somebody has asked and may come");
    coordinator.advance_time(10_000);
    assert_eq!(coordinator.joined(rejoin).expect("it did not come").generation_id, 2);
}

#[test]
fn a_full_group_rejects_new_members() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    coordinator.cluster.settings.group_max_size = 1;
    let asked = coordinator.join(joining(""));
    let answer = coordinator.joined(asked).expect("refused");
    assert_eq!(answer.error_code, ErrorCode::GroupMaxSizeReached.code());
    assert_eq!(coordinator.classic_beat(&leader.member_id, 1), ErrorCode::None);
}

#[test]
fn a_group_over_a_lowered_size_limit_shrinks_after_a_restart() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    let (second, _) = coordinator.join_as_new_member();
    let rejoin = coordinator.join(joining(&leader.member_id));
    let leader = coordinator.joined(rejoin).expect("both are there");
    let sync = coordinator.sync(&leader, &[]);
    assert!(coordinator.synced(sync).is_some());

    coordinator.cluster.settings.group_max_size = 1;
    coordinator.fail_over(0);
    assert_eq!(coordinator.classic_beat(&second, 2), ErrorCode::RebalanceInProgress);
    let first = coordinator.join(joining(&second));
    let last = coordinator.join(joining(&leader.member_id));
    let answer = coordinator.joined(last).expect("refused");
    assert_eq!(answer.error_code, ErrorCode::GroupMaxSizeReached.code());
    assert_eq!(coordinator.joined(first).expect("alone").members.len(), 1);
}

#[test]
fn invalid_requests_get_the_same_errors_as_in_kafka() {
    let mut coordinator = single_broker();
    let refused = |coordinator: &mut Coordinator, request| {
        let ticket = coordinator.join(request);
        ErrorCode::from_code(coordinator.joined(ticket).expect("refused").error_code)
            .expect("known")
    };
    let limits = [(5_999, false), (6_000, true), (1_800_000, true), (1_800_001, false)];
    for (session_timeout_ms, fine) in limits {
        let request = JoinGroupRequest { session_timeout_ms, ..joining("") };
        let expected =
            if fine { ErrorCode::MemberIdRequired } else { ErrorCode::InvalidSessionTimeout };
        assert_eq!(refused(&mut coordinator, request), expected);
    }
    let no_group = JoinGroupRequest { group_id: "".into(), ..joining("") };
    assert_eq!(refused(&mut coordinator, no_group), ErrorCode::InvalidGroupId);
    let no_protocol = JoinGroupRequest { protocols: Vec::new(), ..joining("") };
    assert_eq!(refused(&mut coordinator, no_protocol), ErrorCode::InconsistentGroupProtocol);
    let elsewhere = JoinGroupRequest { group_id: "other".into(), ..joining("somebody") };
    assert_eq!(refused(&mut coordinator, elsewhere), ErrorCode::UnknownMemberId);
    assert_eq!(coordinator.classic_beat("somebody", 0), ErrorCode::UnknownMemberId);
    assert_eq!(coordinator.leave(&[("somebody", None)]), [ErrorCode::UnknownMemberId.code()]);
}

#[test]
fn a_static_member_that_dies_while_waiting_for_its_assignment_expires() {
    let mut coordinator = single_broker();
    coordinator.cluster.settings.group_initial_rebalance_delay_ms = 10;
    let (_, join) = coordinator.join_as_new_member();
    let fixed = coordinator.join(joining_as("disk-1"));
    coordinator.advance_time(20);
    let leader = coordinator.joined(join).expect("joined");
    let fixed = coordinator.joined(fixed).expect("joined");
    let sync = coordinator.sync(&fixed, &[]);
    for _ in 0..20 {
        coordinator.advance_time(1_000);
        assert_eq!(
            coordinator.classic_beat(&leader.member_id, 1),
            ErrorCode::None,
            "it has not assigned yet"
        );
    }
    let (_, newcomer) = coordinator.join_as_new_member();
    let answer = coordinator.synced(sync).expect("there is a rebalance");
    assert_eq!(answer.error_code, ErrorCode::RebalanceInProgress.code());
    let rejoin = coordinator.join(joining(&leader.member_id));
    coordinator.advance_time(9_999);
    assert_eq!(coordinator.joined(rejoin), None, "its session has begun anew");
    coordinator.advance_time(1);
    assert_eq!(coordinator.joined(rejoin).expect("it is gone").members.len(), 2);
    assert!(coordinator.joined(newcomer).is_some());
}

#[test]
fn thousands_join_at_once() {
    let mut coordinator = single_broker();
    coordinator.cluster.settings.group_initial_rebalance_delay_ms = 3_000;
    let tickets: Vec<Ticket> =
        (0..3_000).map(|_| coordinator.send_at(3, Api::JoinGroup(joining("")))).collect();
    coordinator.advance_time(10_000);
    let mut leaders = 0;
    for ticket in tickets {
        let answer = coordinator.joined(ticket).expect("joined");
        assert_eq!((answer.generation_id, answer.error_code), (1, 0));
        leaders += usize::from(answer.members.len() == 3_000);
    }
    assert_eq!(leaders, 1);
}

#[test]
fn the_first_join_request_creates_the_group_durably() {
    let mut coordinator = single_broker();
    let asked = coordinator.join(joining(""));
    assert!(coordinator.joined(asked).is_some());
    coordinator.fail_over(0);
    assert_eq!(list(&mut coordinator, &[], &[]), ["g classic Empty "]);
}

#[test]
fn newer_clients_must_name_the_protocol_when_they_sync() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    let named = SyncGroupRequest {
        group_id: "g".into(),
        generation_id: 1,
        member_id: leader.member_id,
        protocol_type: Some("consumer".into()),
        protocol_name: Some("range".into()),
        ..Default::default()
    };
    let unnamed = SyncGroupRequest { protocol_name: None, ..named.clone() };
    let other = SyncGroupRequest { protocol_name: Some("sticky".into()), ..named.clone() };
    let inconsistent = ErrorCode::InconsistentGroupProtocol.code();
    for (version, request, expected) in [
        (5, named, 0),
        (4, unnamed.clone(), 0),
        (5, unnamed, inconsistent),
        (5, other, inconsistent),
    ] {
        let ticket = coordinator.send_at(version, Api::SyncGroup(request));
        assert_eq!(coordinator.synced(ticket).expect("stable").error_code, expected);
    }
}

#[test]
fn the_protocols_and_metadata_of_a_member_are_limited() {
    let mut coordinator = single_broker();
    let mut refused = |protocols| {
        let ticket = coordinator.join(JoinGroupRequest { protocols, ..joining("") });
        coordinator.joined(ticket).expect("an answer").error_code
            == ErrorCode::InvalidRequest.code()
    };
    let giant = |metadata_bytes: usize| JoinGroupRequestProtocol {
        name: "range".into(),
        metadata: vec![0; metadata_bytes].into(),
        ..Default::default()
    };
    assert!(!refused(vec![giant(8 << 20)]));
    assert!(refused(vec![giant(8 << 20), giant(1)]));
    assert!(!refused(vec![giant(1); 1_000]));
    assert!(refused(vec![giant(1); 1_001]));
}

#[test]
fn rebalances_and_member_removals_are_reported_as_events() {
    let (mut coordinator, leader) = Coordinator::with_one_member();
    coordinator.events.clear();
    coordinator.join_as_new_member();
    coordinator.advance_time(10_000);
    let group = || Str::from("g");
    let member = leader.member_id;
    assert_eq!(
        coordinator.events,
        [
            Event::RebalanceBegun { group: group(), generation: 1, cause: Cause::Joined },
            Event::MemberRemoved { group: group(), member, removal: Removal::Silent },
        ]
    );
    coordinator.events.clear();
    coordinator.advance_time(1_000_000);
    let begun = |event: &Event| matches!(event, Event::RebalanceBegun { .. });
    assert!(!coordinator.events.iter().any(begun), "nobody is left: {:?}", coordinator.events);
    assert_eq!(Cause::Joined.to_string(), "a member has joined");
    assert_eq!(Removal::Silent.to_string(), "no heartbeat within the session timeout");
}
