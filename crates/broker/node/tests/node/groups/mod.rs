//! Tests the broker as a group coordinator, from the first FindCoordinator request to committed offsets that survive a
//! crash.

mod changes;
mod finding;
mod loading;
mod members;
mod memory;
mod offsets;
mod retention;
mod rights;
mod share;
mod streams;

use crate::support::{Broker, Options};
use headwater_metadata::command::{Command, CreateTopics, NewTopic};
use headwater_protocol::messages::find_coordinator::FindCoordinatorRequest;
use headwater_protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
};
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headwater_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use headwater_types::ErrorCode;

/// Disables the initial rebalance delay, so that a new group forms at once.
const AT_ONCE: [(&str, &str); 1] = [("group.initial.rebalance.delay.ms", "0")];

/// Starts a broker, creates topic `t` with two partitions, and sends FindCoordinator for group `g`.
fn coordinator() -> Broker {
    coordinator_with(Options { settings: AT_ONCE.to_vec(), ..Options::default() })
}

fn coordinator_with(options: Options) -> Broker {
    let mut broker = Broker::start_with(options);
    create(&mut broker, "t", 2);
    find_group_coordinator(&mut broker, "g");
    broker
}

fn create(broker: &mut Broker, name: &str, partitions: i32) {
    broker.command(creating(name, partitions));
}

fn creating(name: &str, partitions: i32) -> Command {
    let topic = NewTopic { name: name.to_owned(), partitions, ..NewTopic::default() };
    Command::CreateTopics(CreateTopics { topics: vec![topic], validate_only: false })
}

/// Sends FindCoordinator for a group, and returns the error code.
fn find_group_coordinator(broker: &mut Broker, group: &str) -> ErrorCode {
    let request =
        FindCoordinatorRequest { coordinator_keys: vec![group.into()], ..Default::default() };
    code(broker.request(4, &request).coordinators[0].error_code)
}

fn code(number: i16) -> ErrorCode {
    ErrorCode::from_code(number).expect("a code of Kafka's")
}

/// Builds a consumer's JoinGroup request with the `range` assignor.
fn joining(group: &str, member: &str) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol {
        name: "range".into(),
        metadata: b"topics".as_slice().into(),
        ..Default::default()
    };
    JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 20_000,
        member_id: member.into(),
        protocol_type: "consumer".into(),
        protocols: vec![protocol],
        ..Default::default()
    }
}

/// Creates a stable classic group with one member, through JoinGroup and SyncGroup. Returns the member's JoinGroup
/// response.
fn member_of(broker: &mut Broker, group: &str) -> JoinGroupResponse {
    let given = broker.request(5, &joining(group, ""));
    assert_eq!(code(given.error_code), ErrorCode::MemberIdRequired);
    let joined = broker.request(5, &joining(group, &given.member_id));
    assert_eq!((code(joined.error_code), joined.generation_id), (ErrorCode::None, 1));
    let assignment = SyncGroupRequestAssignment {
        member_id: joined.member_id.clone(),
        assignment: b"all".as_slice().into(),
        ..Default::default()
    };
    let synced = broker.request(3, &syncing(group, &joined, vec![assignment]));
    assert_eq!((code(synced.error_code), &*synced.assignment), (ErrorCode::None, &b"all"[..]));
    joined
}

fn syncing(
    group: &str,
    joined: &JoinGroupResponse,
    assignments: Vec<SyncGroupRequestAssignment>,
) -> SyncGroupRequest {
    SyncGroupRequest {
        group_id: group.into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments,
        ..Default::default()
    }
}

/// Builds an OffsetCommit request for partition 0 of a topic, from a client that is not a group member.
fn committing(group: &str, topic: &str, offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition {
        partition_index: 0,
        committed_offset: offset,
        committed_metadata: Some("note".into()),
        ..Default::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: topic.into(),
        partitions: vec![partition],
        ..Default::default()
    };
    OffsetCommitRequest { group_id: group.into(), topics: vec![topic], ..Default::default() }
}

/// Commits an offset, and asserts that the commit succeeds.
fn commit(broker: &mut Broker, group: &str, topic: &str, offset: i64) {
    let response = broker.request(8, &committing(group, topic, offset));
    assert_eq!(code(response.topics[0].partitions[0].error_code), ErrorCode::None);
}

fn fetching(group: &str, topic: &str) -> OffsetFetchRequest {
    let topic = OffsetFetchRequestTopics {
        name: topic.into(),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: group.into(),
        topics: Some(vec![topic]),
        ..Default::default()
    };
    OffsetFetchRequest { groups: vec![group], ..Default::default() }
}

/// A group's committed offset for partition 0 of a topic, or -1 if there is none.
fn committed(broker: &mut Broker, group: &str, topic: &str) -> Result<i64, ErrorCode> {
    let response = broker.request(8, &fetching(group, topic)).groups.remove(0);
    match code(response.error_code) {
        ErrorCode::None => Ok(response.topics[0].partitions[0].committed_offset),
        error => Err(error),
    }
}

/// Like `committed`, with OffsetFetch version 1, which has no group-level error code.
fn committed_v1(broker: &mut Broker, group: &str, topic: &str) -> Result<i64, ErrorCode> {
    let topic = OffsetFetchRequestTopic {
        name: topic.into(),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let request = OffsetFetchRequest {
        group_id: group.into(),
        topics: Some(vec![topic]),
        ..Default::default()
    };
    let response = broker.request(1, &request);
    let partition = &response.topics[0].partitions[0];
    match code(partition.error_code) {
        ErrorCode::None => Ok(partition.committed_offset),
        error => {
            assert_eq!(partition.committed_offset, -1);
            Err(error)
        }
    }
}
