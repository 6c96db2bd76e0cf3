//! Tests the APIs for committed offsets, in every version.

use super::{code, commit, committed, committing, coordinator, create, fetching};
use headwater_protocol::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use headwater_protocol::messages::describe_groups::DescribeGroupsRequest;
use headwater_protocol::messages::offset_commit::OffsetCommitRequest;
use headwater_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use headwater_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestTopic};
use headwater_types::ErrorCode;

#[test]
fn offsets_are_committed_and_fetched_in_every_version() {
    let mut broker = coordinator();
    let id = broker.image.topic_named("t").expect("there").id;
    for version in 2..=10 {
        let mut request = committing("g", "t", i64::from(version));
        request.topics[0].topic_id = id;
        let response = broker.request(version, &request);
        assert_eq!(code(response.topics[0].partitions[0].error_code), ErrorCode::None);
        if version == 10 {
            assert_eq!(response.topics[0].topic_id, id);
        }
        assert_eq!(committed(&mut broker, "g", "t"), Ok(i64::from(version)));
    }
    for version in 1..=7 {
        let topic = OffsetFetchRequestTopic {
            name: "t".into(),
            partition_indexes: vec![0, 1],
            ..Default::default()
        };
        let request = OffsetFetchRequest {
            group_id: "g".into(),
            topics: Some(vec![topic]),
            ..Default::default()
        };
        let response = broker.request(version, &request);
        let offsets = response.topics[0].partitions.iter();
        let mut offsets: Vec<_> =
            offsets.map(|one| (one.partition_index, one.committed_offset)).collect();
        offsets.sort_unstable();
        assert_eq!(offsets, [(0, 10), (1, -1)], "version {version}");
    }
    for version in 8..=10 {
        let mut request = fetching("g", "t");
        if let Some(topics) = &mut request.groups[0].topics {
            topics[0].topic_id = id;
        }
        let response = broker.request(version, &request);
        assert_eq!(response.groups[0].topics[0].partitions[0].committed_offset, 10);
        request.groups[0].topics = None;
        let all = broker.request(version, &request);
        assert_eq!(all.groups[0].topics[0].partitions[0].metadata.as_deref(), Some("note"));
        if version == 10 {
            assert_eq!(all.groups[0].topics[0].topic_id, id);
        }
    }
}

#[test]
fn a_commit_that_times_out_on_a_slow_disk_may_still_take_effect() {
    let mut broker = coordinator();
    commit(&mut broker, "g", "t", 5);
    broker.hold_disk(true);
    broker.send(8, &committing("g", "t", 6));
    broker.advance_time(4_999);
    assert!(broker.response::<OffsetCommitRequest>(8).is_none());
    broker.advance_time(1);
    let response = broker.response::<OffsetCommitRequest>(8).expect("given up");
    let error = code(response.topics[0].partitions[0].error_code);
    assert_eq!(error, ErrorCode::CoordinatorNotAvailable);
    broker.hold_disk(false);
    assert_eq!(committed(&mut broker, "g", "t"), Ok(6));
}

#[test]
fn unknown_partitions_are_rejected_and_the_rest_is_committed() {
    let mut broker = coordinator();
    let mut request = committing("g", "t", 5);
    request.topics.extend(committing("g", "no-such", 5).topics);
    let mut partition = request.topics[0].partitions[0].clone();
    partition.partition_index = 7;
    request.topics[0].partitions.push(partition);
    let response = broker.request(8, &request);
    let mut told = Vec::new();
    for topic in &response.topics {
        let partitions = topic.partitions.iter();
        told.extend(
            partitions.map(|one| (&*topic.name, one.partition_index, code(one.error_code))),
        );
    }
    told.sort();
    let unknown = ErrorCode::UnknownTopicOrPartition;
    let expected = [("no-such", 0, unknown), ("t", 0, ErrorCode::None), ("t", 7, unknown)];
    assert_eq!(told, expected);
    assert_eq!(committed(&mut broker, "g", "t"), Ok(5));

    request.topics.remove(0);
    let response = broker.request(10, &request);
    assert_eq!(code(response.topics[0].partitions[0].error_code), ErrorCode::UnknownTopicId);
}

#[test]
fn one_request_fetches_the_offsets_of_groups_in_different_partitions() {
    let mut broker = coordinator();
    let groups = ["g0", "g1", "g2", "g3"];
    for (offset, group) in (0..).zip(groups) {
        commit(&mut broker, group, "t", offset);
    }
    let mut request = fetching("g0", "t");
    request.groups = groups.iter().flat_map(|group| fetching(group, "t").groups).collect();
    let response = broker.request(9, &request);
    let mut found: Vec<_> = response
        .groups
        .iter()
        .map(|group| (&*group.group_id, group.topics[0].partitions[0].committed_offset))
        .collect();
    found.sort_unstable();
    assert_eq!(found, [("g0", 0), ("g1", 1), ("g2", 2), ("g3", 3)]);
}

#[test]
fn offsets_are_removed_with_their_topic_and_by_offset_delete() {
    let mut broker = coordinator();
    create(&mut broker, "u", 1);
    commit(&mut broker, "g", "t", 5);
    commit(&mut broker, "g", "u", 6);
    broker.delete_topic("t");
    assert_eq!(committed(&mut broker, "g", "t"), Ok(-1));
    assert_eq!(committed(&mut broker, "g", "u"), Ok(6));
    let topic = |name: &str| OffsetDeleteRequestTopic {
        name: name.into(),
        partitions: vec![OffsetDeleteRequestPartition { partition_index: 0 }],
    };
    let request =
        OffsetDeleteRequest { group_id: "g".into(), topics: vec![topic("u"), topic("t")] };
    let response = broker.request(0, &request);
    let told = response.topics.iter().map(|topic| code(topic.partitions[0].error_code));
    assert_eq!(told.collect::<Vec<_>>(), [ErrorCode::None, ErrorCode::UnknownTopicOrPartition]);
    assert_eq!(committed(&mut broker, "g", "u"), Ok(-1));

    let request = OffsetDeleteRequest { group_id: "missing".into(), topics: vec![topic("t")] };
    let response = broker.request(0, &request);
    assert_eq!(code(response.error_code), ErrorCode::GroupIdNotFound, "before the missing topic");
    assert!(response.topics.is_empty());
}

#[test]
fn repeated_groups_and_partitions_appear_once_in_the_response() {
    let mut broker = coordinator();
    create(&mut broker, "u", 1);
    commit(&mut broker, "g", "t", 5);
    commit(&mut broker, "g", "u", 6);
    let mut request = fetching("g", "t");
    request.groups.extend(fetching("g", "u").groups);
    request.groups.extend(fetching("g", "t").groups);
    if let Some(topics) = &mut request.groups[0].topics {
        topics[0].partition_indexes = vec![0; 1_000];
    }
    let response = broker.request(9, &request);
    assert_eq!(response.groups.len(), 1);
    let offsets = response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
    let mut offsets: Vec<_> = offsets.map(|one| one.committed_offset).collect();
    offsets.sort_unstable();
    assert_eq!(offsets, [5, 6]);

    let groups = vec!["g".into(); 1_000];
    let request = DescribeGroupsRequest { groups: groups.clone(), ..Default::default() };
    assert_eq!(broker.request(5, &request).groups.len(), 1);
    let request = ConsumerGroupDescribeRequest { group_ids: groups, ..Default::default() };
    assert_eq!(broker.request(1, &request).groups.len(), 1);
}

#[test]
fn a_request_for_more_offsets_than_a_response_may_hold_is_rejected() {
    let mut broker = coordinator();
    commit(&mut broker, "g", "t", 5);
    let mut request = fetching("g", "t");
    request.groups.extend(fetching("h", "t").groups);
    if let Some(topics) = &mut request.groups[0].topics {
        topics[0].partition_indexes = (0..1_000_001).collect();
    }
    let response = broker.request(9, &request);
    let mut told: Vec<_> =
        response.groups.iter().map(|one| (&*one.group_id, code(one.error_code))).collect();
    told.sort();
    assert_eq!(told, [("g", ErrorCode::PolicyViolation), ("h", ErrorCode::None)]);
}
