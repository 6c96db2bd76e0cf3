//! Tests how classic groups handle failed appends and coordinator failovers.

use super::members::joining;
use super::offsets::{committing, fetching, offset_of};
use crate::harness::Coordinator;
use headwater_group::{Api, Response};
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use headwater_types::ErrorCode;

fn syncing(member_id: &str, generation_id: i32, assignment: &'static str) -> Api {
    Api::SyncGroup(SyncGroupRequest {
        group_id: "g".into(),
        generation_id,
        member_id: member_id.into(),
        protocol_type: Some("consumer".into()),
        protocol_name: Some("range".into()),
        assignments: vec![SyncGroupRequestAssignment {
            member_id: member_id.into(),
            assignment: assignment.into(),
            ..Default::default()
        }],
        ..Default::default()
    })
}

fn heartbeat_request(member_id: &str, generation_id: i32) -> Api {
    Api::Heartbeat(HeartbeatRequest {
        group_id: "g".into(),
        generation_id,
        member_id: member_id.into(),
        ..Default::default()
    })
}

fn error_of(response: Option<Response>) -> Option<ErrorCode> {
    let code = match response? {
        Response::JoinGroup(it) => it.error_code,
        Response::SyncGroup(it) => it.error_code,
        Response::Heartbeat(it) => it.error_code,
        Response::OffsetCommit(it) => it.topics[0].partitions[0].error_code,
        other => panic!("{other:?}"),
    };
    ErrorCode::from_code(code)
}

#[test]
fn responses_never_expose_uncommitted_state() {
    let (mut coordinator, member) = Coordinator::with_one_member();
    coordinator.commits_at_once = false;
    let commit = coordinator.send(committing("g", &member.member_id, 1, 7));
    let read = coordinator.send(fetching("g"));
    let beat = coordinator.send(heartbeat_request(&member.member_id, 1));
    assert_eq!(coordinator.take_response(commit), None);
    assert_eq!(coordinator.take_response(read), None, "reads wait too");
    assert_eq!(coordinator.take_response(beat), None);
    coordinator.commit_all();
    assert_eq!(error_of(coordinator.take_response(commit)), Some(ErrorCode::None));
    assert_eq!(offset_of(coordinator.take_response(read)), 7);
    assert_eq!(error_of(coordinator.take_response(beat)), Some(ErrorCode::None));
    let read = coordinator.request(fetching("g"));
    assert_eq!(offset_of(Some(read)), 7, "nothing is left to wait for");
}

#[test]
fn an_offset_commit_that_cannot_be_written_is_rolled_back() {
    let (mut coordinator, member) = Coordinator::with_one_member();
    coordinator.request(committing("g", &member.member_id, 1, 7));
    coordinator.append_error = Some(ErrorCode::NotEnoughReplicas);
    let commit = coordinator.send(committing("g", &member.member_id, 1, 8));
    assert_eq!(
        error_of(coordinator.take_response(commit)),
        Some(ErrorCode::CoordinatorNotAvailable)
    );
    assert_eq!(offset_of(Some(coordinator.request(fetching("g")))), 7);
    coordinator.append_error = None;
    let commit = coordinator.send(committing("g", &member.member_id, 1, 8));
    assert_eq!(error_of(coordinator.take_response(commit)), Some(ErrorCode::None));
}

#[test]
fn an_assignment_that_cannot_be_written_reaches_nobody_and_the_group_recovers() {
    let (mut coordinator, member) = Coordinator::with_one_member();
    let ticket = coordinator.send(Api::JoinGroup(joining(&member.member_id)));
    assert_eq!(coordinator.joined(ticket).expect("alone").generation_id, 2);
    coordinator.append_error = Some(ErrorCode::MessageTooLarge);
    let sync = coordinator.send(syncing(&member.member_id, 2, "giant"));
    assert_eq!(error_of(coordinator.take_response(sync)), Some(ErrorCode::UnknownServerError));
    coordinator.append_error = None;
    let beat = coordinator.send(heartbeat_request(&member.member_id, 2));
    assert_eq!(error_of(coordinator.take_response(beat)), Some(ErrorCode::IllegalGeneration));
    let ticket = coordinator.send(Api::JoinGroup(joining(&member.member_id)));
    let again = coordinator.joined(ticket).expect("alone");
    let sync = coordinator.send(syncing(&member.member_id, again.generation_id, "small"));
    assert_eq!(error_of(coordinator.take_response(sync)), Some(ErrorCode::None));
}

#[test]
fn waiting_requests_get_not_coordinator_at_failover() {
    let (mut coordinator, member) = Coordinator::with_one_member();
    let (_, join) = coordinator.join_as_new_member();
    coordinator.commits_at_once = false;
    let commit = coordinator.send(committing("g", &member.member_id, 1, 7));
    coordinator.fail_over(0);
    assert_eq!(error_of(coordinator.take_response(join)), Some(ErrorCode::NotCoordinator));
    assert_eq!(error_of(coordinator.take_response(commit)), Some(ErrorCode::NotCoordinator));
    let beat = coordinator.send(heartbeat_request(&member.member_id, 1));
    assert_eq!(
        error_of(coordinator.take_response(beat)),
        Some(ErrorCode::None),
        "the generation goes on"
    );
    assert_eq!(offset_of(Some(coordinator.request(fetching("g")))), -1, "the commit was lost");
}

#[test]
fn the_new_coordinator_expires_a_member_that_died_during_failover() {
    let (mut coordinator, member) = Coordinator::with_one_member();
    coordinator.fail_over(0);
    coordinator.advance_time(10_000);
    let beat = coordinator.send(heartbeat_request(&member.member_id, 1));
    assert_eq!(error_of(coordinator.take_response(beat)), Some(ErrorCode::UnknownMemberId));
}
