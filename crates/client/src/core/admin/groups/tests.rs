//! Tests the admin calls for groups: which request versions can encode each call, and how responses are interpreted.

use super::*;
use crate::core::admin::PartitionKey;
use crate::core::admin::tests::encodable_versions;
use crate::core::operation::Operation;
use bytes::Bytes;
use headwater_protocol::messages::consumer_protocol::{
    AssignedTopicPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use headwater_protocol::messages::describe_groups::{
    DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};
use headwater_protocol::messages::leave_group::{LeaveGroupResponse, MemberResponse};
use headwater_protocol::messages::offset_delete::OffsetDeleteResponse;
use headwater_protocol::messages::offset_fetch::{
    OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use headwater_protocol::wire::{Segment, Str, Writer};
use headwater_protocol::{Message, Request};
use headwater_types::{BrokerId, LeaderEpoch};

fn groups() -> Vec<String> {
    vec!["g".to_owned()]
}

fn key(partition: i32) -> PartitionKey {
    PartitionKey::new("t", partition)
}

fn all<O: Operation>() -> Vec<i16> {
    <O::Request as Request>::VERSIONS.collect()
}

#[test]
fn every_call_can_be_sent_in_every_version_that_can_express_it() {
    let listing = ListGroups { brokers: vec![BrokerId(1)], ..Default::default() };
    assert_eq!(encodable_versions(&listing), all::<ListGroups>());
    let by_state = ListGroups { states: vec![GroupState::Stable], ..listing.clone() };
    assert_eq!(encodable_versions(&by_state), [4, 5]);
    let by_type = ListGroups { types: vec![GroupType::Consumer], ..listing };
    assert_eq!(encodable_versions(&by_type), [5]);
    assert_eq!(
        encodable_versions(&DescribeClassicGroups { groups: groups() }),
        all::<DescribeClassicGroups>()
    );
    let consumers = DescribeConsumerGroups { groups: groups() };
    assert_eq!(encodable_versions(&consumers), all::<DescribeConsumerGroups>());
    let offsets = ListGroupOffsets { groups: groups(), require_stable: true };
    assert_eq!(encodable_versions(&offsets).first(), Some(&2));
    assert_eq!(offsets.version_max(), 9, "version 10 knows no names");
    let offset = CommittedOffset { leader_epoch: Some(LeaderEpoch(1)), ..CommittedOffset::new(7) };
    let alteration =
        AlterGroupOffsets { group: "g".to_owned(), offsets: [(key(0), offset)].into() };
    assert_eq!(encodable_versions(&alteration), all::<AlterGroupOffsets>());
    let deletion = DeleteGroupOffsets { group: "g".to_owned(), partitions: vec![key(0)] };
    assert_eq!(encodable_versions(&deletion), all::<DeleteGroupOffsets>());
    assert_eq!(encodable_versions(&DeleteGroups { groups: groups() }), all::<DeleteGroups>());
    let removal = RemoveGroupMembers {
        group: "g".to_owned(),
        members: vec![MemberToRemove::Instance("i".to_owned())],
        reason: "gone".to_owned(),
    };
    assert_eq!(encodable_versions(&removal), [3, 4, 5]);
}

/// Encodes member data: a version, followed by the message in that version.
fn versioned<M: Message>(version: i16, message: &M) -> Bytes {
    let mut writer = Writer::new();
    message.encode(&mut writer, version).unwrap();
    let mut bytes = version.to_be_bytes().to_vec();
    for segment in writer.finish_frame().unwrap() {
        let Segment::Memory(part) = segment else { panic!("no files here") };
        bytes.extend_from_slice(&part);
    }
    // Remove the 4-byte length prefix that `finish_frame` added. An encoded subscription or assignment has no such
    // prefix.
    bytes.drain(2..6);
    bytes.into()
}

fn classic(protocol_type: &'static str, state: &'static str, assignment: Bytes) -> DescribedGroup {
    let subscription =
        ConsumerProtocolSubscription { topics: vec![Str::from_static("t")], ..Default::default() };
    let member = DescribedGroupMember {
        member_id: Str::from_static("m"),
        member_metadata: versioned(1, &subscription),
        member_assignment: assignment,
        ..Default::default()
    };
    DescribedGroup {
        group_id: Str::from_static("g"),
        group_state: Str::from_static(state),
        protocol_type: Str::from_static(protocol_type),
        members: vec![member],
        ..Default::default()
    }
}

fn described(group: DescribedGroup) -> Result<GroupDescription, Refusal> {
    let call = DescribeClassicGroups { groups: groups() };
    let response = DescribeGroupsResponse { groups: vec![group], ..Default::default() };
    call.answered(&groups(), response, 5).remove(0).1
}

#[test]
fn a_classic_consumers_assignment_is_decoded_and_a_malformed_one_is_empty() {
    let topic = AssignedTopicPartition { topic: Str::from_static("t"), partitions: vec![2, 0] };
    let assignment =
        ConsumerProtocolAssignment { assigned_partitions: vec![topic], ..Default::default() };
    let bytes = versioned(0, &assignment);
    let group = described(classic("consumer", "Stable", bytes.clone())).unwrap();
    assert_eq!(group.members[0].assignment, [key(0), key(2)]);
    assert_eq!(group.members[0].topics, ["t"]);
    for nonsense in [&b""[..], b"x", b"\0\0\xff\xff\xff\xff"] {
        let group = classic("consumer", "Stable", Bytes::from_static(nonsense));
        assert_eq!(described(group).unwrap().members[0].assignment, []);
    }
    let group = described(classic("connect", "Stable", bytes)).unwrap();
    assert_eq!(group.members[0].assignment, [], "its members write what they like");
}

#[test]
fn a_dead_classic_group_does_not_exist() {
    let refusal = described(classic("consumer", "Dead", Bytes::new())).unwrap_err();
    assert_eq!(refusal.error_code(), Some(ErrorCode::GroupIdNotFound));
}

#[test]
fn offsets_are_read_from_old_and_new_response_versions() {
    let call = ListGroupOffsets { groups: groups(), require_stable: false };
    let old = |partitions| OffsetFetchResponse {
        topics: vec![OffsetFetchResponseTopic {
            name: Str::from_static("t"),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };
    let partition = OffsetFetchResponsePartition {
        partition_index: 1,
        committed_offset: 7,
        ..Default::default()
    };
    let nothing = OffsetFetchResponsePartition {
        partition_index: 2,
        committed_offset: -1,
        ..Default::default()
    };
    let unstable = OffsetFetchResponsePartition {
        error_code: ErrorCode::UnstableOffsetCommit.code(),
        ..Default::default()
    };
    let answer = call.answered(&groups(), old(vec![partition, nothing]), 5);
    let expected: GroupOffsets = [(key(1), CommittedOffset::new(7))].into();
    assert_eq!(answer, [("g".to_owned(), Ok(expected.clone()))]);
    let answer = call.answered(&groups(), old(vec![unstable]), 7).remove(0).1;
    assert_eq!(call.advice(&answer.unwrap_err()), Advice::Again);

    let partition = OffsetFetchResponsePartitions {
        partition_index: 1,
        committed_offset: 7,
        ..Default::default()
    };
    let topic = OffsetFetchResponseTopics {
        name: Str::from_static("t"),
        partitions: vec![partition],
        ..Default::default()
    };
    let group = OffsetFetchResponseGroup {
        group_id: Str::from_static("g"),
        topics: vec![topic],
        ..Default::default()
    };
    let new = OffsetFetchResponse { groups: vec![group], ..Default::default() };
    assert_eq!(call.answered(&groups(), new, 9), [("g".to_owned(), Ok(expected))]);
}

#[test]
fn a_group_error_applies_to_each_of_its_partitions() {
    let call = DeleteGroupOffsets { group: "g".to_owned(), partitions: vec![key(0), key(1)] };
    let code = ErrorCode::GroupIdNotFound.code();
    let response = OffsetDeleteResponse { error_code: code, ..Default::default() };
    let answers = call.answered(&call.keys(), response, 0);
    assert_eq!(answers.len(), 2);
    for (_, answer) in answers {
        assert_eq!(call.advice(&answer.unwrap_err()), Advice::GiveUp);
    }
}

#[test]
fn removal_results_are_matched_by_member_id_or_instance_id() {
    let members =
        vec![MemberToRemove::Member("m".to_owned()), MemberToRemove::Instance("i".to_owned())];
    let call = RemoveGroupMembers {
        group: "g".to_owned(),
        members: members.clone(),
        ..Default::default()
    };
    let member = |id: &'static str, instance: Option<&'static str>, error_code| MemberResponse {
        member_id: Str::from_static(id),
        group_instance_id: instance.map(Str::from_static),
        error_code,
        ..Default::default()
    };
    let unknown = ErrorCode::UnknownMemberId.code();
    let response = LeaveGroupResponse {
        members: vec![member("m", None, 0), member("", Some("i"), unknown)],
        ..Default::default()
    };
    let answers = call.answered(&members, response, 5);
    assert_eq!(answers[0], (members[0].clone(), Ok(())));
    assert_eq!(answers[1].0, members[1]);
    assert_eq!(answers[1].1.as_ref().unwrap_err().error_code(), Some(ErrorCode::UnknownMemberId));
}
