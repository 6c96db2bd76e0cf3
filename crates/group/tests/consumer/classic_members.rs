//! Tests members that use the classic protocol in a KIP-848 consumer group.

use super::*;
use headwater_protocol::Message;
use headwater_protocol::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, SubscribedTopicPartition,
};
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
};
use headwater_protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use headwater_protocol::messages::sync_group::SyncGroupRequest;
use headwater_protocol::wire::{Reader, Writer};

/// Builds a consumer's JoinGroup request.
pub fn join(member: &str, topics: &[&str], has: &Partitions) -> JoinGroupRequest {
    let owned = has.iter().map(|(topic, partitions)| SubscribedTopicPartition {
        topic: topic.as_str().into(),
        partitions: partitions.clone(),
    });
    let subscription = ConsumerProtocolSubscription {
        topics: topics.iter().map(|&topic| topic.into()).collect(),
        owned_partitions: owned.collect(),
        ..Default::default()
    };
    let mut writer = Writer::new();
    writer.i16(3);
    subscription.encode(&mut writer, 3).unwrap();
    let metadata = writer.into_bytes().unwrap();
    let protocol = |name: &str| JoinGroupRequestProtocol {
        name: name.into(),
        metadata: metadata.clone(),
        ..Default::default()
    };
    JoinGroupRequest {
        group_id: "group".into(),
        member_id: member.into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".into(),
        protocols: vec![protocol("cooperative-sticky"), protocol("range")],
        ..Default::default()
    }
}

pub fn sync(member: &str, generation: i32) -> SyncGroupRequest {
    SyncGroupRequest {
        group_id: "group".into(),
        member_id: member.into(),
        generation_id: generation,
        ..Default::default()
    }
}

pub fn read_assignment(bytes: &bytes::Bytes) -> Partitions {
    let mut reader = Reader::new(bytes.clone());
    let version = reader.i16().unwrap();
    let assignment = ConsumerProtocolAssignment::decode(&mut reader, version).unwrap();
    let topics = assignment.assigned_partitions.into_iter();
    topics.map(|it| (it.topic.to_string(), it.partitions)).collect()
}

impl Coordinator {
    pub fn classic_join(&mut self, request: JoinGroupRequest) -> JoinGroupResponse {
        let Response::JoinGroup(answer) = self.request(Api::JoinGroup(request)) else { panic!() };
        answer
    }

    /// Sends a SyncGroup, and returns the member's assignment or the error.
    pub fn classic_sync(&mut self, request: SyncGroupRequest) -> Result<Partitions, ErrorCode> {
        let Response::SyncGroup(answer) = self.request(Api::SyncGroup(request)) else { panic!() };
        match ErrorCode::from_code(answer.error_code).unwrap() {
            ErrorCode::None => Ok(read_assignment(&answer.assignment)),
            error => Err(error),
        }
    }

    pub fn classic_heartbeat(&mut self, member: &str, generation: i32) -> ErrorCode {
        let request = HeartbeatRequest {
            group_id: "group".into(),
            member_id: member.into(),
            generation_id: generation,
            ..Default::default()
        };
        let Response::Heartbeat(answer) = self.request(Api::Heartbeat(request)) else { panic!() };
        ErrorCode::from_code(answer.error_code).unwrap()
    }
}

/// Returns a coordinator with a stable group of two members: `old` uses the classic protocol, and `new` the consumer
/// protocol. Each owns one partition.
fn mixed() -> Coordinator {
    let mut coordinator = coordinator(&[("a", 2)]);
    coordinator.beat(joining("new", &["a"]));
    let joined = coordinator.classic_join(join("old", &["a"], &Partitions::new()));
    assert_eq!((joined.error_code, joined.generation_id), (0, 2));
    assert_eq!(joined.protocol_name.as_deref(), Some("cooperative-sticky"));
    assert_eq!(coordinator.classic_sync(sync("old", 2)), Ok(Partitions::new()));
    let kept = coordinator.beat(alive("new", 1)).1.unwrap();
    assert_eq!(coordinator.classic_heartbeat("old", 2), ErrorCode::None, "nothing is free yet");
    let owned = coordinator.owned(&[("a", &kept["a"])]);
    coordinator.beat(ConsumerGroupHeartbeatRequest { topic_partitions: owned, ..alive("new", 1) });
    assert_eq!(coordinator.classic_heartbeat("old", 2), ErrorCode::RebalanceInProgress);
    coordinator.classic_join(join("old", &["a"], &Partitions::new()));
    assert_eq!(coordinator.classic_sync(sync("old", 2)).unwrap()["a"].len(), 1);
    assert_eq!(coordinator.state(), "Stable");
    coordinator
}

#[test]
fn a_classic_member_gets_its_share() {
    let mut coordinator = mixed();
    assert_eq!(coordinator.classic_heartbeat("old", 2), ErrorCode::None);
    let described = coordinator.describe();
    let types: Vec<_> =
        described.members.iter().map(|it| (&*it.member_id, it.member_type)).collect();
    assert_eq!(types, [("new", 1), ("old", 0)]);
}

#[test]
fn a_classic_member_revokes_before_its_epoch_advances() {
    let mut coordinator = mixed();
    let has = coordinator.classic_sync(sync("old", 2)).unwrap();
    // The other member switches to a new topic, which bumps the group epoch.
    coordinator.cluster.put_topic("b", 3);
    let more = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: Some(vec!["b".into()]),
        ..alive("new", 2)
    };
    coordinator.beat(more);
    assert_eq!(coordinator.classic_heartbeat("old", 2), ErrorCode::RebalanceInProgress);
    let joined = coordinator.classic_join(join("old", &["a"], &has));
    assert!(coordinator.classic_sync(sync("old", joined.generation_id)).is_ok());
    assert_eq!(joined.generation_id, 3);

    // The classic member changes its subscription to `b`, but reports that it still owns partitions of `a`.
    let joined = coordinator.classic_join(join("old", &["b"], &has));
    assert_eq!(joined.generation_id, 3, "it has not given it up");
    assert_eq!(coordinator.classic_sync(sync("old", 3)), Ok(Partitions::new()));
    assert_eq!(coordinator.classic_heartbeat("old", 3), ErrorCode::RebalanceInProgress);
    assert_eq!(coordinator.classic_join(join("old", &["b"], &Partitions::new())).generation_id, 4);
}

#[test]
fn invalid_requests_of_classic_members_get_the_right_errors() {
    let mut coordinator = mixed();
    assert_eq!(coordinator.classic_heartbeat("old", 1), ErrorCode::IllegalGeneration);
    assert_eq!(coordinator.classic_heartbeat("who", 2), ErrorCode::UnknownMemberId);
    assert_eq!(coordinator.classic_heartbeat("new", 2), ErrorCode::UnknownMemberId);
    assert_eq!(coordinator.classic_sync(sync("old", 1)), Err(ErrorCode::IllegalGeneration));
    let other = SyncGroupRequest { protocol_name: Some("range".into()), ..sync("old", 2) };
    assert_eq!(coordinator.classic_sync(other), Err(ErrorCode::InconsistentGroupProtocol));

    let nobody = join("", &["a"], &Partitions::new());
    let refused = coordinator.classic_join(nobody.clone());
    assert_eq!(refused.error_code, ErrorCode::MemberIdRequired.code());
    assert!(!refused.member_id.is_empty());
    let foreign = JoinGroupRequest { protocol_type: "connect".into(), ..nobody.clone() };
    let inconsistent = ErrorCode::InconsistentGroupProtocol.code();
    assert_eq!(coordinator.classic_join(foreign).error_code, inconsistent);
    let mut illegible = join("x", &["a"], &Partitions::new());
    illegible.protocols[0].metadata = bytes::Bytes::from_static(b"\0");
    assert_eq!(coordinator.classic_join(illegible).error_code, inconsistent);
    let mut stranger = join("x", &["a"], &Partitions::new());
    stranger.protocols.iter_mut().for_each(|protocol| protocol.name = "mine".into());
    assert_eq!(coordinator.classic_join(stranger).error_code, inconsistent);
    coordinator.cluster.settings.group_consumer_max_size = 2;
    let one_more = coordinator.classic_join(join("x", &["a"], &Partitions::new()));
    assert_eq!(one_more.error_code, ErrorCode::GroupMaxSizeReached.code());
}

#[test]
fn a_classic_member_that_does_not_sync_or_rejoin_in_time_is_removed() {
    let mut coordinator = mixed();
    let quick = JoinGroupRequest {
        rebalance_timeout_ms: 15_000,
        ..join("old", &["a"], &Partitions::new())
    };
    // The member joins, but sends no SyncGroup.
    coordinator.classic_join(quick.clone());
    coordinator.advance_time(9_000);
    assert_eq!(coordinator.classic_heartbeat("old", 2), ErrorCode::None);
    coordinator.advance_time(6_000);
    assert_eq!(coordinator.classic_heartbeat("old", 2), ErrorCode::UnknownMemberId);

    // The member is told to rejoin but only sends heartbeats, so it is removed after the rebalance timeout.
    let generation = coordinator.classic_join(quick).generation_id;
    coordinator.classic_sync(sync("old", generation)).unwrap();
    coordinator.beat(joining("newer", &["a"]));
    for _ in 0..2 {
        let told = coordinator.classic_heartbeat("old", generation);
        assert_eq!(told, ErrorCode::RebalanceInProgress);
        coordinator.advance_time(7_500);
    }
    assert_eq!(coordinator.classic_heartbeat("old", generation), ErrorCode::UnknownMemberId);
}

#[test]
fn leave_group_removes_members_of_both_protocols() {
    let mut coordinator = mixed();
    coordinator.beat(joining("third", &["a"]));
    let identity = |member: &str| MemberIdentity { member_id: member.into(), ..Default::default() };
    let members = vec![identity("old"), identity("who"), identity("third")];
    let request = LeaveGroupRequest { group_id: "group".into(), members, ..Default::default() };
    let Response::LeaveGroup(answer) = coordinator.request(Api::LeaveGroup(request)) else {
        panic!()
    };
    let errors: Vec<i16> = answer.members.iter().map(|member| member.error_code).collect();
    assert_eq!(errors, [0, ErrorCode::UnknownMemberId.code(), 0]);
    assert_eq!(coordinator.describe().members.len(), 1);
}

#[test]
fn a_removed_member_learns_that_it_has_lost_its_partitions() {
    let mut coordinator = mixed();
    let has = coordinator.classic_sync(sync("old", 2)).unwrap();
    let mut id = "old".to_owned();
    // The second round checks that the member id issued in the first round is also rejected after its removal.
    for _ in 0..2 {
        let members = vec![MemberIdentity { member_id: id.as_str().into(), ..Default::default() }];
        let removal = LeaveGroupRequest { group_id: "group".into(), members, ..Default::default() };
        coordinator.request(Api::LeaveGroup(removal));
        let refused = coordinator.classic_join(join(&id, &["a"], &has));
        assert_eq!(refused.error_code, ErrorCode::UnknownMemberId.code());
        assert_eq!(coordinator.describe().members.len(), 1);

        // The client still reports its old partitions when it joins with a new member id.
        id = coordinator.classic_join(join("", &["a"], &has)).member_id.to_string();
        assert_eq!(coordinator.classic_join(join(&id, &["a"], &has)).error_code, 0);
    }
}
