//! Tests how share groups interact with other group types and their APIs.

use super::{Coordinator, alive, code, deleted, deleting, joining};
use headwater_group::{Api, Response};
use headwater_protocol::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use headwater_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use headwater_protocol::messages::describe_groups::DescribeGroupsRequest;
use headwater_protocol::messages::join_group::JoinGroupRequest;
use headwater_protocol::messages::list_groups::ListGroupsRequest;
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headwater_protocol::messages::offset_delete::OffsetDeleteRequest;
use headwater_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use headwater_protocol::messages::streams_group_describe::StreamsGroupDescribeRequest;
use headwater_protocol::messages::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use headwater_types::{ErrorCode, ProducerId};

fn committing(group: &str) -> Api {
    let partitions =
        vec![OffsetCommitRequestPartition { committed_offset: 5, ..Default::default() }];
    let topics =
        vec![OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }];
    Api::OffsetCommit(OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() })
}

/// Fetches the group's committed offset for partition 0 of `t`, with `require_stable`.
fn committed(it: &mut Coordinator, group: &str) -> Result<i64, ErrorCode> {
    let topic = OffsetFetchRequestTopics {
        name: "t".into(),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let groups = vec![OffsetFetchRequestGroup {
        group_id: group.into(),
        topics: Some(vec![topic]),
        ..Default::default()
    }];
    let api =
        Api::OffsetFetch(OffsetFetchRequest { groups, require_stable: true, ..Default::default() });
    let Response::OffsetFetch(answer) = it.request(api) else { panic!("another API") };
    let Some(topic) = answer.groups[0].topics.first() else {
        return Err(code(answer.groups[0].error_code));
    };
    match code(topic.partitions[0].error_code) {
        ErrorCode::None => Ok(topic.partitions[0].committed_offset),
        error => Err(error),
    }
}

fn listed(it: &mut Coordinator, types: &[&str], states: &[&str]) -> Vec<String> {
    let request = ListGroupsRequest {
        types_filter: types.iter().map(|it| (*it).into()).collect(),
        states_filter: states.iter().map(|it| (*it).into()).collect(),
        ..Default::default()
    };
    let Response::ListGroups(answer) = it.request(Api::ListGroups(request)) else {
        panic!("another API")
    };
    answer
        .groups
        .iter()
        .map(|it| format!("{} {} {}", it.group_id, it.group_type, it.protocol_type))
        .collect()
}

#[test]
fn an_empty_share_group_is_not_replaced_by_another_kind_of_group() {
    let mut it = Coordinator::new();
    it.join("a", &["t"]);
    it.beat(alive("a", -1));
    let (written, not_found) = (it.log.len(), ErrorCode::GroupIdNotFound);
    let streams = StreamsGroupHeartbeatRequest { group_id: "g".into(), ..Default::default() };
    for (api, error) in [
        (
            Api::JoinGroup(JoinGroupRequest { group_id: "g".into(), ..Default::default() }),
            ErrorCode::InconsistentGroupProtocol,
        ),
        (committing("g"), not_found),
        (
            Api::OffsetDelete(OffsetDeleteRequest { group_id: "g".into(), ..Default::default() }),
            not_found,
        ),
        (Api::StreamsGroupHeartbeat(Box::new(streams)), not_found),
    ] {
        assert_eq!(it.request(api.clone()), api.refuse(error));
    }
    assert_eq!(committed(&mut it, "g"), Err(not_found));
    let request = ConsumerGroupHeartbeatRequest { group_id: "g".into(), ..Default::default() };
    let Response::ConsumerGroupHeartbeat(answer) = it.request(Api::ConsumerGroupHeartbeat(request))
    else {
        panic!("another API")
    };
    assert_eq!(code(answer.error_code), not_found);
    assert_eq!(answer.error_message.as_deref(), Some("Group g is not a consumer group."));
    let request =
        ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    let Response::ConsumerGroupDescribe(answer) = it.request(Api::ConsumerGroupDescribe(request))
    else {
        panic!("another API")
    };
    assert_eq!(answer.groups[0].error_message.as_deref(), Some("Group g is not a consumer group."));
    let request = DescribeGroupsRequest { groups: vec!["g".into()], ..Default::default() };
    let Response::DescribeGroups(answer) = it.request(Api::DescribeGroups(request)) else {
        panic!("another API")
    };
    assert_eq!(answer.groups[0].error_message.as_deref(), Some("Group g is not a classic group."));
    let request = StreamsGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    let Response::StreamsGroupDescribe(answer) = it.request(Api::StreamsGroupDescribe(request))
    else {
        panic!("another API")
    };
    assert_eq!(answer.groups[0].error_message.as_deref(), Some("Group g is not a streams group."));
    it.producer = Some(ProducerId(1));
    assert_eq!(it.request(committing("g")), committing("g").refuse(not_found));
    assert_eq!(it.log.len(), written);
}

#[test]
fn describing_a_share_group_as_a_streams_group_reports_a_disabled_protocol() {
    let mut it = Coordinator::new();
    it.join("a", &["t"]);
    it.cluster.settings.streams.is_enabled = false;
    let request = StreamsGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    let Response::StreamsGroupDescribe(response) = it.request(Api::StreamsGroupDescribe(request))
    else {
        panic!("another API")
    };
    assert_eq!(code(response.groups[0].error_code), ErrorCode::UnsupportedVersion);
    let message = response.groups[0].error_message.as_deref();
    assert_eq!(message, Some("group.coordinator.rebalance.protocols has no `streams`"));
}

#[test]
fn offsets_reserve_a_group_id_even_in_an_open_transaction() {
    for (producer, offset) in
        [(None, Ok(5)), (Some(ProducerId(1)), Err(ErrorCode::UnstableOffsetCommit))]
    {
        let mut it = Coordinator::new();
        it.producer = producer;
        it.request(committing("g"));
        it.producer = None;
        let answer = it.beat(joining("a", &["t"]));
        assert_eq!(code(answer.error_code), ErrorCode::GroupIdNotFound);
        assert_eq!(answer.error_message.as_deref(), Some("Group g is not a share group."));
        assert_eq!(committed(&mut it, "g"), offset);
    }
}

#[test]
fn all_kinds_are_listed_and_deleted_together() {
    let mut it = Coordinator::new();
    it.join("a", &["t"]);
    it.request(committing("other"));
    assert_eq!(committed(&mut it, "other"), Ok(5));
    assert_eq!(listed(&mut it, &[], &[]), ["other classic ", "g share share"]);
    assert_eq!(listed(&mut it, &["Share"], &["stable"]), ["g share share"]);
    assert_eq!(listed(&mut it, &[], &["Empty"]), ["other classic "]);
    it.beat(alive("a", -1));
    let ticket = it.send(deleting(&["g", "other"]));
    it.end_change(&[]);
    assert_eq!(deleted(it.response(ticket)), [ErrorCode::None; 2]);
    assert!(listed(&mut it, &[], &[]).is_empty());
}

#[test]
fn a_failed_commit_is_rolled_back() {
    let mut it = Coordinator::new();
    it.append_error = Some(ErrorCode::NotEnoughReplicas);
    assert_eq!(
        it.request(committing("g")),
        committing("g").refuse(ErrorCode::CoordinatorNotAvailable)
    );
    assert_eq!(committed(&mut it, "g"), Ok(-1));
}

#[test]
fn a_group_that_an_older_release_made_keeps_its_id() {
    let (mut it, mut older) = (Coordinator::new(), Coordinator::new());
    it.join("a", &["t"]);
    older.request(committing("g"));
    it.log.extend(older.log);
    it.fail_over();
    assert_eq!(committed(&mut it, "g"), Ok(5));
    assert_eq!(listed(&mut it, &[], &[]), ["g classic "]);
}
