//! Tests a classic group member step by step as it joins, both as the group leader and as a follower.

use super::*;
use headwater_protocol::messages::heartbeat::HeartbeatResponse;
use headwater_protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupResponse, JoinGroupResponseMember,
};
use headwater_protocol::messages::metadata::{
    MetadataResponse, MetadataResponsePartition, MetadataResponseTopic,
};
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};

impl ClassicMember {
    fn wait_ms(&self) -> u64 {
        self.member.settings().rebalance_ms_max()
    }
}

fn cluster(partitions: i32) -> Cluster {
    let partition =
        |index| MetadataResponsePartition { partition_index: index, ..Default::default() };
    Cluster::default().after_all_topics(&MetadataResponse {
        topics: vec![MetadataResponseTopic {
            name: Some(Str::from_static("t")),
            partitions: (0..partitions).map(partition).collect(),
            ..Default::default()
        }],
        ..Default::default()
    })
}

fn topics() -> Topics {
    Topics::Names([Arc::from("t")].into())
}

fn set(partitions: &[i32]) -> BTreeSet<TopicPartition> {
    partitions.iter().map(|&at| TopicPartition::new("t", at)).collect()
}

fn member(assignors: &[Assignor]) -> ClassicMember {
    let group = GroupSettings { assignors: assignors.to_vec(), ..GroupSettings::new("g") };
    ClassicMember::new(group, &Settings::default())
}

fn sent(member: &mut ClassicMember, now_ms: u64) -> GroupCall {
    match member.poll(now_ms, &topics(), &cluster(4)) {
        Step::Send(call) => call,
        other => panic!("{other:?}"),
    }
}

fn joining(member: &mut ClassicMember, now_ms: u64) -> JoinGroupRequest {
    match sent(member, now_ms) {
        GroupCall::Join { request, .. } => request,
        other => panic!("{other:?}"),
    }
}

fn syncing(member: &mut ClassicMember, now_ms: u64) -> SyncGroupRequest {
    match sent(member, now_ms) {
        GroupCall::Sync { request, .. } => request,
        other => panic!("{other:?}"),
    }
}

fn joined(member: &mut ClassicMember, leader: &'static str, members: &[(&'static str, Bytes)]) {
    let members = members.iter().map(|(id, metadata)| JoinGroupResponseMember {
        member_id: Str::from_static(id),
        metadata: metadata.clone(),
        ..Default::default()
    });
    let response = JoinGroupResponse {
        generation_id: 5,
        protocol_name: Some(Str::from_static(member.group.assignors[0].name())),
        leader: Str::from_static(leader),
        member_id: Str::from_static("me"),
        members: members.collect(),
        ..Default::default()
    };
    member.handle_response(0, Ok(GroupResponse::Join(response)));
}

fn synced(member: &mut ClassicMember, share: &[i32]) {
    let assignment = user_data::encode_assignment(&set(share)).unwrap();
    let response = SyncGroupResponse { assignment, ..Default::default() };
    member.handle_response(0, Ok(GroupResponse::Sync(response)));
}

fn own(member: &mut ClassicMember) -> BTreeSet<TopicPartition> {
    match member.poll(0, &topics(), &cluster(4)) {
        Step::Reconcile(target) => target,
        other => panic!("{other:?}"),
    }
}

/// Builds a group member that is not the group's leader and has been assigned `partitions`.
fn with(assignor: Assignor, partitions: &[i32]) -> ClassicMember {
    let mut member = member(&[assignor]);
    joining(&mut member, 0);
    joined(&mut member, "other", &[]);
    assert!(syncing(&mut member, 0).assignments.is_empty(), "only the leader shares out");
    synced(&mut member, partitions);
    let target = own(&mut member);
    member.set_owned(0, &target);
    member
}

fn heartbeat_with(member: &mut ClassicMember, code: ErrorCode) {
    let call = sent(member, 3_000);
    assert!(matches!(call, GroupCall::Heartbeat(_)), "{call:?}");
    let response = HeartbeatResponse { error_code: code.code(), ..Default::default() };
    member.handle_response(3_000, Ok(GroupResponse::Heartbeat(response)));
}

#[test]
fn an_unreadable_assignment_is_reported() {
    let mut member = member(&[Assignor::Range]);
    joining(&mut member, 0);
    joined(&mut member, "other", &[]);
    syncing(&mut member, 0);
    let assignment = Bytes::from_static(&[0, 0, 0x7f]);
    member.handle_response(
        0,
        Ok(GroupResponse::Sync(SyncGroupResponse { assignment, ..Default::default() })),
    );
    assert!(matches!(member.poll(0, &topics(), &cluster(4)), Step::Failed(_)));
}

#[test]
fn the_first_join_response_assigns_the_member_id() {
    let mut member = member(&[Assignor::Range]);
    assert!(joining(&mut member, 0).member_id.is_empty());
    let response = JoinGroupResponse {
        error_code: ErrorCode::MemberIdRequired.code(),
        member_id: Str::from_static("me"),
        ..Default::default()
    };
    member.handle_response(0, Ok(GroupResponse::Join(response)));
    assert_eq!(joining(&mut member, 0).member_id, "me");
}

#[test]
fn the_leader_refreshes_metadata_and_assigns_the_partitions() {
    let mut member = member(&[Assignor::Range]);
    let mine = joining(&mut member, 0).protocols[0].metadata.clone();
    joined(&mut member, "me", &[("me", mine.clone()), ("you", mine)]);
    let step = member.poll(0, &topics(), &Cluster::default());
    assert!(matches!(step, Step::Refresh(_)), "{step:?}");
    let shares = syncing(&mut member, 0).assignments;
    let share = |at: usize| user_data::decode_assignment(shares[at].assignment.clone()).unwrap();
    assert_eq!((share(0), share(1)), (set(&[0, 1]), set(&[2, 3])));
    synced(&mut member, &[0, 1]);
    member.set_owned(0, &set(&[0, 1]));
}

#[test]
fn a_leader_rejoins_when_partitions_are_added() {
    let mut member = member(&[Assignor::CooperativeSticky]);
    let mine = joining(&mut member, 0).protocols[0].metadata.clone();
    joined(&mut member, "me", &[("me", mine)]);
    member.poll(0, &topics(), &cluster(4));
    syncing(&mut member, 0);
    synced(&mut member, &[0, 1, 2, 3]);
    let target = own(&mut member);
    member.set_owned(0, &target);
    assert!(matches!(member.poll(0, &topics(), &cluster(4)), Step::Wait(3_000)));
    let step = member.poll(0, &topics(), &cluster(5));
    assert!(matches!(step, Step::Send(GroupCall::Join { .. })), "{step:?}");
}

#[test]
fn a_returning_static_leader_still_watches_for_new_partitions() {
    let mut member = member(&[Assignor::CooperativeSticky]);
    let metadata = joining(&mut member, 0).protocols[0].metadata.clone();
    let me = Str::from_static("me");
    let mine = JoinGroupResponseMember { member_id: me.clone(), metadata, ..Default::default() };
    let response = JoinGroupResponse {
        generation_id: 5,
        protocol_name: Some(Str::from_static(Assignor::CooperativeSticky.name())),
        leader: me.clone(),
        member_id: me,
        skip_assignment: true,
        members: vec![mine],
        ..Default::default()
    };
    member.handle_response(0, Ok(GroupResponse::Join(response)));
    member.poll(0, &topics(), &cluster(4));
    assert!(syncing(&mut member, 0).assignments.is_empty(), "everybody keeps what there is");
    synced(&mut member, &[0, 1, 2, 3]);
    let target = own(&mut member);
    member.set_owned(0, &target);
    let step = member.poll(0, &topics(), &cluster(5));
    assert!(matches!(step, Step::Send(GroupCall::Join { .. })), "{step:?}");
}

#[test]
fn a_leader_watches_for_topics_that_do_not_exist_yet() {
    let mut member = with(Assignor::Range, &[]);
    member.assignment_snapshot = Some([(Arc::from("t"), 0)].into());
    assert_eq!(member.missing_topics(&cluster(0)), ["t"]);
    assert!(member.missing_topics(&cluster(1)).is_empty());
    let step = member.poll(0, &topics(), &cluster(1));
    assert!(matches!(step, Step::Send(GroupCall::Join { .. })), "{step:?}");
}

#[test]
fn an_eager_member_gives_everything_up_before_it_joins_again() {
    let mut member = with(Assignor::Range, &[0, 1]);
    heartbeat_with(&mut member, ErrorCode::RebalanceInProgress);
    assert_eq!(own(&mut member), set(&[]));
    // The member keeps sending heartbeats until the application has released the revoked partitions.
    heartbeat_at(&mut member, 6_000, ErrorCode::RebalanceInProgress);
    member.set_owned(7_000, &set(&[]));
    joining(&mut member, 7_000);
}

fn heartbeat_at(member: &mut ClassicMember, now_ms: u64, code: ErrorCode) {
    assert!(matches!(sent(member, now_ms), GroupCall::Heartbeat(_)));
    let response = HeartbeatResponse { error_code: code.code(), ..Default::default() };
    member.handle_response(now_ms, Ok(GroupResponse::Heartbeat(response)));
}

#[test]
fn a_cooperative_member_keeps_its_partitions_and_joins_once_more_after_it_lost_some() {
    let mut member = with(Assignor::CooperativeSticky, &[0, 1]);
    heartbeat_with(&mut member, ErrorCode::RebalanceInProgress);
    let request = joining(&mut member, 3_000);
    let metadata = request.protocols[0].metadata.clone();
    let subscription =
        user_data::decode_subscription(Assignor::CooperativeSticky, metadata, None).unwrap();
    assert_eq!(subscription.owned, set(&[0, 1]));
    joined(&mut member, "other", &[]);
    syncing(&mut member, 3_000);
    synced(&mut member, &[0]);
    assert_eq!(own(&mut member), set(&[0]));
    member.set_owned(3_000, &set(&[0]));
    joining(&mut member, 3_000);
}

#[test]
fn a_removed_member_loses_all_partitions() {
    let mut member = with(Assignor::CooperativeSticky, &[0]);
    heartbeat_with(&mut member, ErrorCode::UnknownMemberId);
    let step = member.poll(3_000, &topics(), &cluster(4));
    assert!(matches!(step, Step::PartitionsLost), "{step:?}");
    member.set_owned(3_000, &set(&[]));
    let Step::Wait(until_ms) = member.poll(3_000, &topics(), &cluster(4)) else { panic!() };
    assert!(joining(&mut member, until_ms).member_id.is_empty());
}

#[test]
fn a_cooperative_member_that_has_missed_a_rebalance_loses_everything() {
    let mut member = with(Assignor::CooperativeSticky, &[0]);
    heartbeat_with(&mut member, ErrorCode::RebalanceInProgress);
    let error_code = ErrorCode::NotCoordinator.code();
    let moved = || Ok(GroupResponse::Join(JoinGroupResponse { error_code, ..Default::default() }));
    joining(&mut member, 3_000);
    member.handle_response(4_000, moved());
    joining(&mut member, 10_000);
    let late_ms = 3_000 + member.wait_ms();
    member.handle_response(late_ms, moved());
    let step = member.poll(late_ms, &topics(), &cluster(4));
    assert!(matches!(step, Step::PartitionsLost), "{step:?}");
}

#[test]
fn a_static_member_sends_no_leave_group() {
    let mut member = with(Assignor::Range, &[0]);
    assert!(matches!(member.leave(), Some(GroupCall::Leave(_))));
    let mut fixed = with(Assignor::Range, &[0]);
    fixed.group.instance_id = Some("i".to_owned());
    assert!(fixed.leave().is_none());
}
