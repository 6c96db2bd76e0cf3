//! Tests one member against scripted responses.

use super::*;
use bytes::Bytes;
use headwater_client::internal::core::Backoff;
use headwater_client::{AdminError, BackoffPolicy, CallError};
use headwater_protocol::messages::heartbeat::HeartbeatResponse;
use headwater_protocol::messages::join_group::{JoinGroupResponse, JoinGroupResponseMember};
use headwater_protocol::messages::sync_group::SyncGroupResponse;
use headwater_types::ErrorCode;

fn joining(settings: Settings) -> Member {
    let backoff = Backoff::new(BackoffPolicy { initial_ms: 100, max_ms: 100 }, 1);
    let mut member = Member::new(settings, backoff);
    assert_eq!((member.due_ms(), member.request()), (u64::MAX, None));
    member.join(0, [("v2".into(), "new".into()), ("v1".into(), "old".into())]);
    member
}

fn joined(leader: &str, protocol: &str) -> JoinGroupResponse {
    let me = JoinGroupResponseMember {
        member_id: "me".into(),
        metadata: "old".into(),
        ..Default::default()
    };
    JoinGroupResponse {
        generation_id: 5,
        protocol_name: Some(protocol.into()),
        leader: leader.into(),
        member_id: "me".into(),
        members: vec![me],
        ..Default::default()
    }
}

/// Answers the member's request with a code.
fn answer(member: &mut Member, now_ms: u64, code: ErrorCode) -> Result<Option<Change>, AdminError> {
    let error_code = code.code();
    let answer = match member.request().unwrap() {
        Call::Join { .. } => Answer::Join(JoinGroupResponse { error_code, ..joined("you", "v1") }),
        Call::Sync { .. } => Answer::Sync(SyncGroupResponse {
            error_code,
            assignment: "work".into(),
            ..Default::default()
        }),
        _ => Answer::Heartbeat(HeartbeatResponse { error_code, ..Default::default() }),
    };
    member.answered(now_ms, Ok(answer))
}

fn stable(settings: Settings) -> Member {
    let mut member = joining(settings);
    assert_eq!(answer(&mut member, 0, ErrorCode::None), Ok(None));
    assert_eq!(answer(&mut member, 0, ErrorCode::None), Ok(Some(Change::Assigned("work".into()))));
    member
}

fn settings() -> Settings {
    Settings::new("g", "sr")
}

#[test]
fn a_leader_assigns_by_the_protocol_that_the_coordinator_chose() {
    let mut member = joining(settings());
    assert_eq!(answer(&mut member, 0, ErrorCode::MemberIdRequired), Ok(None));
    let Some(Call::Join { request, .. }) = member.request() else { panic!() };
    assert_eq!((&*request.member_id, &*request.protocol_type), ("me", "sr"));
    assert_eq!(request.protocols.len(), 2);
    let change = member.answered(0, Ok(Answer::Join(joined("me", "v1"))));
    let members = vec![Candidate::new("me", "old")];
    assert_eq!(change, Ok(Some(Change::Lead { members, skip_assignment: false })));
    assert_eq!(member.request(), None);
    member.assign([("me".into(), Bytes::from("all"))]);
    let Some(Call::Sync { request, .. }) = member.request() else { panic!() };
    assert_eq!((request.generation_id, request.protocol_name), (5, Some("v1".into())));
    assert_eq!(request.assignments[0].assignment, "all");
}

#[test]
fn a_protocol_that_was_not_offered_is_an_error() {
    let error = joining(settings()).answered(0, Ok(Answer::Join(joined("me", "v9")))).unwrap_err();
    assert_eq!(error.error_code(), Some(ErrorCode::InconsistentGroupProtocol));
}

#[test]
fn heartbeats_go_on_until_the_caller_joins_the_rebalance() {
    let mut member = stable(settings());
    let code = ErrorCode::RebalanceInProgress;
    assert_eq!(answer(&mut member, 3_000, code), Ok(Some(Change::Rebalancing)));
    assert_eq!(answer(&mut member, 6_000, code), Ok(None));
    assert_eq!((member.due_ms(), member.expires_ms()), (9_000, 16_000));
    member.join(7_000, [("v1".into(), Bytes::new())]);
    assert!(matches!(member.request(), Some(Call::Join { .. })));
}

#[test]
fn only_an_answered_heartbeat_extends_the_session() {
    let mut member = stable(settings());
    assert_eq!(answer(&mut member, 3_000, ErrorCode::NotCoordinator), Ok(None));
    let unreachable = CallError::NoBootstrap { reasons: String::new() };
    assert_eq!(member.answered(3_100, Err(unreachable)), Ok(None));
    assert_eq!((member.due_ms(), member.expires_ms()), (3_200, 10_000));
    assert_eq!(answer(&mut member, 9_000, ErrorCode::None), Ok(None));
    assert_eq!(member.expires_ms(), 13_200, "a slow answer counts from its request");
}

#[test]
fn heartbeats_during_a_join_extend_the_session() {
    let mut member = stable(settings());
    member.join(1_000, [("v1".into(), Bytes::new())]);
    let mut beat = |code: ErrorCode| {
        let (due_ms, _) = member.heartbeat();
        let answer = HeartbeatResponse { error_code: code.code(), ..Default::default() };
        member.answered_beside(due_ms, Ok(Answer::Heartbeat(answer)));
        assert!(matches!(member.request(), Some(Call::Join { .. })));
        (due_ms, member.session_ends_ms())
    };
    for now_ms in [3_000, 6_000, 9_000, 12_000] {
        assert_eq!(beat(ErrorCode::RebalanceInProgress), (now_ms, now_ms + 10_000));
    }
    assert_eq!(beat(ErrorCode::IllegalGeneration), (15_000, 22_000));
    let (now_ms, ends_ms) = beat(ErrorCode::UnknownMemberId);
    assert_eq!(ends_ms, now_ms);
}

#[test]
fn a_removed_member_keeps_its_id_only_if_the_coordinator_knows_it() {
    for (code, id) in [(ErrorCode::UnknownMemberId, ""), (ErrorCode::IllegalGeneration, "me")] {
        let mut member = stable(settings());
        assert_eq!(answer(&mut member, 3_000, code), Ok(Some(Change::Lost)));
        assert_eq!((&**member.id(), member.generation(), member.request()), (id, -1, None));
    }
}

#[test]
fn a_failed_sync_rejoins_and_a_missed_rebalance_loses_the_assignment() {
    let mut member = joining(settings());
    assert_eq!(answer(&mut member, 0, ErrorCode::NotCoordinator), Ok(None));
    assert_eq!(answer(&mut member, 64_999, ErrorCode::NotCoordinator), Ok(None));
    assert_eq!(answer(&mut member, 65_000, ErrorCode::NotCoordinator), Ok(Some(Change::Lost)));

    let mut member = joining(settings());
    assert_eq!(answer(&mut member, 0, ErrorCode::None), Ok(None));
    assert_eq!(answer(&mut member, 50, ErrorCode::RebalanceInProgress), Ok(None));
    assert!(matches!(member.request(), Some(Call::Join { .. })));
    assert_eq!(member.due_ms(), 150);
}

#[test]
fn a_static_member_sends_no_leave_group() {
    let mut member = stable(settings());
    assert_eq!(member.leave(), Some(Call::Leave { group: "g".into(), member_id: "me".into() }));
    assert_eq!(member.leave(), None);
    assert_eq!(stable(Settings { instance_id: Some("i".into()), ..settings() }).leave(), None);
}
