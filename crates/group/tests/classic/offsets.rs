//! Tests the validation, fetching and expiry of committed offsets.

use super::admin::list;
use crate::classic::single_broker;
use crate::harness::Coordinator;
use headwater_group::{Api, Notification, Response};
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headwater_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use headwater_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use headwater_types::{ErrorCode, PartitionIndex, TopicId, TopicPartition, Uuid};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// Builds an OffsetCommit request for partition 0 of `orders`.
pub fn committing(group: &str, member_id: &str, generation: i32, offset: i64) -> Api {
    Api::OffsetCommit(commit_of(group, member_id, generation, offset, Uuid::ZERO, None))
}

fn commit_of(
    group: &str,
    member_id: &str,
    generation: i32,
    offset: i64,
    topic_id: TopicId,
    metadata: Option<&str>,
) -> OffsetCommitRequest {
    OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: generation,
        member_id: member_id.into(),
        topics: vec![OffsetCommitRequestTopic {
            name: "orders".into(),
            topic_id,
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: offset,
                committed_metadata: metadata.map(Into::into),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Builds an OffsetFetch request for partition 0 of `orders`.
pub fn fetching(group: &str) -> Api {
    fetching_of(group, Uuid::ZERO)
}

fn fetching_of(group: &str, topic_id: TopicId) -> Api {
    let topics = vec![OffsetFetchRequestTopics {
        name: "orders".into(),
        topic_id,
        partition_indexes: vec![0],
        ..Default::default()
    }];
    Api::OffsetFetch(OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: group.into(),
            topics: Some(topics),
            ..Default::default()
        }],
        ..Default::default()
    })
}

/// The offset in the response to [`fetching`].
pub fn offset_of(response: Option<Response>) -> i64 {
    match response {
        Some(Response::OffsetFetch(it)) => it.groups[0].topics[0].partitions[0].committed_offset,
        other => panic!("{other:?}"),
    }
}

fn committed(response: Response) -> ErrorCode {
    match response {
        Response::OffsetCommit(it) => {
            ErrorCode::from_code(it.topics[0].partitions[0].error_code).expect("known")
        }
        other => panic!("{other:?}"),
    }
}

fn deleting(group: &str) -> Api {
    Api::OffsetDelete(OffsetDeleteRequest {
        group_id: group.into(),
        topics: vec![OffsetDeleteRequestTopic {
            name: "orders".into(),
            partitions: vec![OffsetDeleteRequestPartition { partition_index: 0 }],
        }],
    })
}

#[test]
fn members_of_this_generation_commit_and_others_do_not() {
    let (mut coordinator, member) = Coordinator::with_one_member();
    let id = member.member_id;
    let mut commit = |member: &str, generation| {
        committed(coordinator.request(committing("g", member, generation, 5)))
    };
    assert_eq!(commit(&id, 1), ErrorCode::None);
    assert_eq!(commit(&id, 0), ErrorCode::IllegalGeneration);
    assert_eq!(commit(&id, 2), ErrorCode::IllegalGeneration);
    assert_eq!(commit(&id, -1), ErrorCode::IllegalGeneration);
    assert_eq!(commit("ghost", 1), ErrorCode::UnknownMemberId);
    assert_eq!(commit("", -1), ErrorCode::UnknownMemberId, "the group has members");
}

#[test]
fn a_commit_during_a_rebalance_counts_until_the_next_generation_begins() {
    let (mut coordinator, member) = Coordinator::with_one_member();
    let (_, join) = coordinator.join_as_new_member();
    let commit = committing("g", &member.member_id, 1, 5);
    assert_eq!(committed(coordinator.request(commit)), ErrorCode::None);
    let rejoin = coordinator.send(Api::JoinGroup(super::members::joining(&member.member_id)));
    assert!(coordinator.joined(rejoin).is_some() && coordinator.joined(join).is_some());
    let commit = committing("g", &member.member_id, 2, 6);
    assert_eq!(committed(coordinator.request(commit)), ErrorCode::RebalanceInProgress);
}

#[test]
fn the_first_commit_creates_a_group_without_members() {
    let mut coordinator = single_broker();
    assert_eq!(
        committed(coordinator.request(committing("s", "", 3, 5))),
        ErrorCode::GroupIdNotFound
    );
    assert_eq!(
        committed(coordinator.request_at(8, committing("s", "", 3, 5))),
        ErrorCode::IllegalGeneration
    );
    assert_eq!(committed(coordinator.request(committing("s", "", -1, 5))), ErrorCode::None);
    assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), 5);
    assert_eq!(offset_of(Some(coordinator.request(fetching("unknown")))), -1);
    coordinator.fail_over(0);
    assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), 5);
}

#[test]
fn offset_metadata_has_a_size_limit_and_is_returned_by_fetch() {
    let mut coordinator = single_broker();
    let mut commit = |metadata: &str| {
        let request = commit_of("s", "", -1, 5, Uuid::ZERO, Some(metadata));
        committed(coordinator.request(Api::OffsetCommit(request)))
    };
    assert_eq!(commit(&"x".repeat(4_097)), ErrorCode::OffsetMetadataTooLarge);
    assert_eq!(commit(&"é".repeat(4_097)), ErrorCode::OffsetMetadataTooLarge);
    assert_eq!(commit(&"é".repeat(4_096)), ErrorCode::None, "characters count, not bytes");
    let Response::OffsetFetch(answer) = coordinator.request(fetching("s")) else { panic!() };
    let partition = &answer.groups[0].topics[0].partitions[0];
    assert_eq!(partition.metadata.as_deref(), Some(&*"é".repeat(4_096)));
}

#[test]
fn an_offset_belongs_to_a_topic_id_and_not_to_its_name() {
    let mut coordinator = single_broker();
    let (old, new) = (Uuid([1; 16]), Uuid([2; 16]));
    let request = commit_of("s", "", -1, 5, old, None);
    assert_eq!(committed(coordinator.request(Api::OffsetCommit(request))), ErrorCode::None);
    assert_eq!(offset_of(Some(coordinator.request(fetching_of("s", old)))), 5);
    assert_eq!(offset_of(Some(coordinator.request(fetching_of("s", new)))), -1);
    assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), 5, "old clients do not tell");
    coordinator.notify(Notification::TopicsDeleted(vec![(new, "orders".into())]));
    assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), 5);
    coordinator.notify(Notification::TopicsDeleted(vec![(old, "orders".into())]));
    assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), -1);
}

#[test]
fn fetching_all_offsets_matches_them_to_topics_by_id() {
    let mut coordinator = single_broker();
    coordinator.cluster.put_topic("orders", 1);
    let id = coordinator.cluster.id_of("orders");
    let mut told_after = |topic_id| {
        let request = commit_of("s", "", -1, 5, topic_id, None);
        assert_eq!(committed(coordinator.request(Api::OffsetCommit(request))), ErrorCode::None);
        let groups = vec![OffsetFetchRequestGroup {
            group_id: "s".into(),
            topics: None,
            ..Default::default()
        }];
        let request = OffsetFetchRequest { groups, ..Default::default() };
        let Response::OffsetFetch(answer) = coordinator.request(Api::OffsetFetch(request)) else {
            panic!()
        };
        answer.groups[0].topics.iter().map(|topic| topic.topic_id).collect::<Vec<_>>()
    };
    assert_eq!(told_after(Uuid::ZERO), [id], "committed before offsets had ids");
    assert_eq!(told_after(Uuid([9; 16])), [], "of a topic that had the name before");
    assert_eq!(told_after(id), [id]);
}

#[test]
fn offsets_of_a_deleted_topic_are_removed_in_bounded_batches() {
    let mut coordinator = single_broker();
    for group in 0..30 {
        let mut request = commit_of(&format!("s{group}"), "", -1, 5, Uuid::ZERO, None);
        let one = request.topics[0].partitions[0].clone();
        request.topics[0].partitions = (0..100)
            .map(|partition_index| OffsetCommitRequestPartition { partition_index, ..one.clone() })
            .collect();
        coordinator.request(Api::OffsetCommit(request));
    }
    let before = coordinator.writes();
    coordinator.notify(Notification::TopicsDeleted(vec![(Uuid([1; 16]), "orders".into())]));
    coordinator.advance_time(1_000);
    let batches: Vec<usize> = coordinator.written_after(before);
    assert_eq!(batches, [1_000, 1_000, 1_000]);
    assert_eq!(offset_of(Some(coordinator.request(fetching("s29")))), -1);
}

#[test]
fn removing_offsets_of_a_deleted_topic_is_retried_after_a_failed_append() {
    let mut coordinator = single_broker();
    coordinator.request(committing("s", "", -1, 5));
    coordinator.append_error = Some(ErrorCode::NotEnoughReplicas);
    coordinator.notify(Notification::TopicsDeleted(vec![(Uuid([1; 16]), "orders".into())]));
    assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), 5);
    coordinator.append_error = None;
    coordinator.advance_time(1_000);
    assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), -1);
}

#[test]
fn offsets_of_a_group_without_members_expire() {
    let mut coordinator = single_broker();
    coordinator.request(committing("s", "", -1, 5));
    coordinator.advance_time(6 * DAY_MS);
    assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), 5);
    coordinator.advance_time(DAY_MS + 600_000);
    assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), -1);
    assert!(list(&mut coordinator, &[], &[]).is_empty(), "the group went with them");
}

#[test]
fn offset_retention_starts_when_the_group_becomes_empty() {
    let (mut coordinator, member) = Coordinator::with_one_member();
    coordinator.request(committing("g", &member.member_id, 1, 5));
    // The member's session expires and the group becomes empty. Offset retention starts then, not at the commit.
    coordinator.advance_time(7 * DAY_MS);
    assert_eq!(offset_of(Some(coordinator.request(fetching("g")))), 5);
    coordinator.fail_over(0);
    coordinator.advance_time(DAY_MS / 24);
    assert_eq!(offset_of(Some(coordinator.request(fetching("g")))), -1);
}

/// Commits offsets for the first `partitions` partitions of `orders`. Uses one request for each, because the records
/// would not all fit into one batch.
fn commit_many(coordinator: &mut Coordinator, group: &str, partitions: i32) {
    for partition_index in 0..partitions {
        let mut request = commit_of(group, "", -1, 5, Uuid::ZERO, None);
        request.topics[0].partitions[0].partition_index = partition_index;
        assert_eq!(committed(coordinator.request(Api::OffsetCommit(request))), ErrorCode::None);
    }
}

#[test]
fn offsets_with_huge_group_ids_are_removed_in_batches_that_fit_the_log() {
    let mut coordinator = single_broker();
    let giant = "g".repeat(30_000);
    for deletes in [false, true] {
        commit_many(&mut coordinator, &giant, 100);
        coordinator.request(committing("other", "", -1, 5));
        if deletes {
            coordinator.notify(Notification::TopicsDeleted(vec![(Uuid([1; 16]), "orders".into())]));
            coordinator.advance_time(1_000);
        } else {
            coordinator.advance_time(7 * DAY_MS + 601_000);
        }
        assert_eq!(offset_of(Some(coordinator.request(fetching("other")))), -1);
        assert_eq!(offset_of(Some(coordinator.request(fetching(&giant)))), -1);
        assert_eq!(coordinator.refused, 0);
    }
}

#[test]
fn offset_expiry_does_not_spin_while_appends_fail() {
    let mut coordinator = single_broker();
    commit_many(&mut coordinator, "large", 1_500);
    commit_many(&mut coordinator, "small", 1);
    coordinator.advance_time(7 * DAY_MS - 1_000);
    coordinator.append_error = Some(ErrorCode::NotEnoughReplicas);
    coordinator.advance_time(10_000);
    assert_eq!(coordinator.refused, 2, "some of one group, then the other one");
    coordinator.append_error = None;
    coordinator.advance_time(600_000);
    assert!(list(&mut coordinator, &[], &[]).is_empty());
}

#[test]
fn a_retention_time_from_the_client_is_honored() {
    let mut coordinator = single_broker();
    let mut request = commit_of("s", "", -1, 5, Uuid::ZERO, None);
    request.retention_time_ms = 1_000;
    coordinator.request_at(4, Api::OffsetCommit(request));
    coordinator.fail_over(0);
    coordinator.advance_time(599_999);
    assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), 5, "nobody has looked yet");
    coordinator.advance_time(1);
    assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), -1);
}

#[test]
fn offset_delete_is_rejected_while_the_group_may_subscribe_to_the_topic() {
    let (mut coordinator, member) = Coordinator::with_one_member();
    coordinator.request(committing("g", &member.member_id, 1, 5));
    let delete = |coordinator: &mut Coordinator, group| match coordinator.request(deleting(group)) {
        Response::OffsetDelete(it) => {
            (it.error_code, it.topics.first().map(|topic| topic.partitions[0].error_code))
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(delete(&mut coordinator, "unknown"), (ErrorCode::GroupIdNotFound.code(), None));
    let subscribed = ErrorCode::GroupSubscribedToTopic.code();
    assert_eq!(delete(&mut coordinator, "g"), (0, Some(subscribed)), "what it reads is illegible");
    coordinator.advance_time(10_000);
    assert_eq!(delete(&mut coordinator, "g"), (0, Some(0)));
    assert_eq!(offset_of(Some(coordinator.request(fetching("g")))), -1);
}

#[test]
fn a_commit_above_the_batch_size_gets_its_own_error() {
    let mut coordinator = single_broker();
    coordinator.append_error = Some(ErrorCode::MessageTooLarge);
    let response = coordinator.request(committing("s", "", -1, 5));
    assert_eq!(committed(response), ErrorCode::InvalidCommitOffsetSize, "KAFKA-21583");
}

/// A coordinator whose offsets stay while their records exist.
fn following_log_starts() -> Coordinator {
    let mut coordinator = single_broker();
    coordinator.cluster.settings.offsets_follow_log_start = true;
    coordinator.cluster.put_topic("orders", 2_500);
    coordinator
}

fn report_start(coordinator: &mut Coordinator, start: i64) {
    let topic = coordinator.cluster.id_of("orders");
    let id = TopicPartition { topic, partition: PartitionIndex(0) };
    coordinator.notify(Notification::LogStarts(vec![(id, start)]));
}

#[test]
fn an_idle_offset_stays_until_the_log_start_is_beyond_it() {
    let mut coordinator = following_log_starts();
    coordinator.request(committing("s", "", -1, 5));
    report_start(&mut coordinator, 6);
    assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), 5, "it is young");
    coordinator.advance_time(30 * DAY_MS);
    assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), 5, "no recent report");
    report_start(&mut coordinator, 5);
    assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), 5);
    report_start(&mut coordinator, 6);
    assert!(list(&mut coordinator, &[], &[]).is_empty());
}

#[test]
fn an_idle_offset_of_a_missing_or_recreated_topic_expires() {
    for is_recreated in [false, true] {
        let mut coordinator = following_log_starts();
        let id = coordinator.cluster.id_of("orders");
        coordinator.request(Api::OffsetCommit(commit_of("s", "", -1, 5, id, None)));
        coordinator.cluster.delete_topic("orders");
        if is_recreated {
            coordinator.cluster.put_topic("orders", 1);
        }
        coordinator.advance_time(7 * DAY_MS + 600_000);
        assert!(list(&mut coordinator, &[], &[]).is_empty());
    }
}

#[test]
fn a_retention_time_from_the_client_only_extends_the_default_retention() {
    for (given_days, kept_days) in [(0, 7), (20, 20)] {
        let mut coordinator = following_log_starts();
        let mut request = commit_of("s", "", -1, 5, Uuid::ZERO, None);
        request.retention_time_ms = i64::try_from(given_days * DAY_MS).unwrap();
        coordinator.request_at(4, Api::OffsetCommit(request));
        for (ms, offset) in [(kept_days * DAY_MS - 1, 5), (1, -1)] {
            coordinator.advance_time(ms);
            report_start(&mut coordinator, 6);
            assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), offset);
        }
    }
}

#[test]
fn an_eviction_deletes_only_groups_that_are_still_abandoned() {
    let mut coordinator = following_log_starts();
    commit_many(&mut coordinator, "large", 2_500);
    commit_many(&mut coordinator, "returned", 2);
    coordinator.advance_time(7 * DAY_MS);
    assert_eq!(coordinator.abandoned().len(), 2);
    commit_many(&mut coordinator, "returned", 1);
    let evict = Notification::Evict(vec!["large".into(), "returned".into()]);

    coordinator.append_error = Some(ErrorCode::NotEnoughReplicas);
    coordinator.notify(evict.clone());
    coordinator.advance_time(1_000);
    assert_eq!(coordinator.refused, 1);

    coordinator.append_error = None;
    let before = coordinator.writes();
    coordinator.notify(evict);
    coordinator.advance_time(1_000);
    assert_eq!(coordinator.written_after(before), [1_000, 1_000, 501]);
    assert_eq!(offset_of(Some(coordinator.request(fetching("large")))), -1);
    assert_eq!(offset_of(Some(coordinator.request(fetching("returned")))), 5);
}
