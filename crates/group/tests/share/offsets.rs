//! Tests of resetting and deleting a share group's offsets, and of deleting the group.

use super::{Coordinator, alive, assigned, code, create, deleted, deleting, initialize, joining};
use headwater_group::{Api, Response, Step};
use headwater_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use headwater_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use headwater_types::ErrorCode::{
    self, CoordinatorLoadInProgress, CoordinatorNotAvailable, UnknownTopicOrPartition,
};
use headwater_types::Ticket;

const OK: ErrorCode = ErrorCode::None;

fn altering(starts: &[(&str, i32, i64)]) -> Api {
    let topics = starts.iter().map(|&(name, partition_index, start_offset)| {
        let partition = AlterShareGroupOffsetsRequestPartition {
            partition_index,
            start_offset,
            ..Default::default()
        };
        AlterShareGroupOffsetsRequestTopic {
            topic_name: name.into(),
            partitions: vec![partition],
            ..Default::default()
        }
    });
    Api::AlterShareGroupOffsets(AlterShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: topics.collect(),
        ..Default::default()
    })
}

fn deleting_offsets(names: &[&str]) -> Api {
    let topics = names.iter().map(|&name| DeleteShareGroupOffsetsRequestTopic {
        topic_name: name.into(),
        ..Default::default()
    });
    Api::DeleteShareGroupOffsets(DeleteShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: topics.collect(),
        ..Default::default()
    })
}

/// The error code of each partition or topic in the response, or the error of the whole request.
fn outcome(it: &Coordinator, ticket: Ticket) -> Result<Vec<ErrorCode>, ErrorCode> {
    let (error, items): (i16, Vec<ErrorCode>) = match it.response(ticket) {
        Response::AlterShareGroupOffsets(answer) => {
            let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
            (answer.error_code, partitions.map(|it| code(it.error_code)).collect())
        }
        Response::DeleteShareGroupOffsets(answer) => {
            (answer.error_code, answer.responses.iter().map(|it| code(it.error_code)).collect())
        }
        other => panic!("{other:?}"),
    };
    if error == 0 { Ok(items) } else { Err(code(error)) }
}

/// Creates a coordinator with an empty group in epoch 4. Its only member subscribed to `t` and then left.
fn emptied() -> Coordinator {
    let mut it = Coordinator::new();
    it.join("a", &["t"]);
    assert_eq!(it.beat(alive("a", -1)).member_epoch, -1);
    it
}

#[test]
fn a_group_with_a_member_is_not_changed() {
    let mut it = Coordinator::new();
    it.join("a", &["t"]);
    for api in [altering(&[("t", 0, 5)]), deleting_offsets(&["t"])] {
        let ticket = it.send(api);
        assert_eq!(outcome(&it, ticket), Err(ErrorCode::NonEmptyGroup));
    }
    assert_eq!(deleted(it.request(deleting(&["g"]))), [ErrorCode::NonEmptyGroup]);
    assert!(it.changes.is_empty());
}

#[test]
fn a_reset_has_a_new_epoch_and_keeps_the_group_empty_until_it_ends() {
    let mut it = emptied();
    let starts = [
        ("t", -1, 1),
        ("t", 0, 4),
        ("t", 0, 5),
        ("t", 1, -1),
        ("t", 2, 1),
        ("u", 0, -2),
        ("v", 0, 1),
    ];
    let ticket = it.send(altering(&starts));
    assert!(!it.answers.contains_key(&ticket));
    assert_eq!(code(it.beat(joining("b", &["t"])).error_code), CoordinatorLoadInProgress);
    assert_eq!(deleted(it.request(deleting(&["g"]))), [CoordinatorLoadInProgress]);
    assert_eq!(it.end_change(&[]), [(1, 0, initialize(5, 5)), (1, 1, Step::Delete)]);
    let unknown = UnknownTopicOrPartition;
    assert_eq!(
        outcome(&it, ticket),
        Ok(vec![unknown, OK, OK, unknown, ErrorCode::InvalidRequest, unknown])
    );
    assert_eq!(assigned(&it.beat(joining("b", &["t"]))), Some(vec![(1, 0)]));
    assert_eq!(it.end_change(&[]), [(1, 1, create(6))]);
}

#[test]
fn a_reset_creates_the_group_and_reports_failures_by_topic() {
    let mut it = Coordinator::new();
    let ticket = it.send(altering(&[("t", 0, 5), ("u", 0, 6)]));
    it.end_change(&["t"]);
    assert_eq!(outcome(&it, ticket), Ok(vec![CoordinatorNotAvailable, OK]));
    assert_eq!(it.describe().group_state, "Empty");
}

#[test]
fn a_member_keeps_the_state_of_a_reset_whose_outcome_is_unknown() {
    let mut it = Coordinator::new();
    it.send(altering(&[("t", 0, 5)]));
    it.fail_over();
    assert_eq!(assigned(&it.beat(joining("a", &["t"]))), Some(vec![]));
    assert_eq!(it.end_change(&[]), [(1, 0, initialize(3, -1)), (1, 1, create(3))]);
    assert_eq!(assigned(&it.beat(alive("a", 3))), Some(vec![(1, 0), (1, 1)]));
}

#[test]
fn a_waiting_request_is_always_answered() {
    let mut it = emptied();
    it.append_error = Some(ErrorCode::NotEnoughReplicas);
    let ticket = it.send(altering(&[("t", 0, 5)]));
    assert_eq!((outcome(&it, ticket), it.changes.len()), (Err(CoordinatorNotAvailable), 0));
    it.append_error = None;
    let ticket = it.send(altering(&[("t", 0, 5)]));
    it.advance_time(30_000);
    assert_eq!(outcome(&it, ticket), Err(CoordinatorNotAvailable));
    let ticket = it.send(deleting_offsets(&["t"]));
    it.fail_over();
    assert_eq!(outcome(&it, ticket), Err(ErrorCode::NotCoordinator));
}

#[test]
fn a_failed_deletion_of_offsets_can_be_repeated() {
    let mut it = emptied();
    let ticket = it.send(deleting_offsets(&["t", "t", "u", "v"]));
    it.end_change(&["t"]);
    let unknown = UnknownTopicOrPartition;
    assert_eq!(outcome(&it, ticket), Ok(vec![CoordinatorNotAvailable, unknown, unknown]));
    let ticket = it.send(deleting_offsets(&["t"]));
    assert_eq!(it.end_change(&[]), [(1, 0, Step::Delete), (1, 1, Step::Delete)]);
    assert_eq!(outcome(&it, ticket), Ok(vec![OK]));
    let ticket = it.send(deleting_offsets(&["t"]));
    assert_eq!(outcome(&it, ticket), Ok(vec![unknown]));
}

#[test]
fn a_member_finishes_an_interrupted_deletion_before_it_reads() {
    let mut it = emptied();
    it.send(deleting_offsets(&["t"]));
    it.fail_over();
    let first = it.beat(joining("b", &["t"]));
    assert_eq!(assigned(&first), Some(vec![]));
    assert_eq!(it.end_change(&[]), [(1, 0, Step::Delete), (1, 1, Step::Delete)]);
    assert_eq!(assigned(&it.beat(alive("b", 5))), None);
    assert_eq!(it.end_change(&[]), [(1, 0, create(5)), (1, 1, create(5))]);
    assert_eq!(assigned(&it.beat(alive("b", 5))), Some(vec![(1, 0), (1, 1)]));
}

#[test]
fn a_reset_finishes_an_interrupted_deletion_so_that_it_is_not_lost() {
    let mut it = emptied();
    it.send(deleting_offsets(&["t"]));
    it.end_change(&["t"]);
    it.send(altering(&[("t", 0, 7)]));
    assert_eq!(it.end_change(&[]), [(1, 0, initialize(5, 7)), (1, 1, Step::Delete)]);
    it.advance_time(1_000);
    it.beat(joining("b", &["t"]));
    assert_eq!(it.end_change(&[]), [(1, 0, initialize(6, -1)), (1, 1, super::create_added(6))]);
}

#[test]
fn a_group_is_deleted_only_after_its_share_state() {
    let mut it = emptied();
    let ticket = it.send(deleting(&["none", "g"]));
    it.end_change(&["t"]);
    assert_eq!(deleted(it.response(ticket)), [ErrorCode::GroupIdNotFound, CoordinatorNotAvailable]);
    let Response::DeleteGroups(response) = it.response(ticket) else { panic!("another API") };
    assert!(response.results[1].error_message.as_ref().unwrap().contains("share coordinator"));
    assert_eq!(it.describe().group_state, "Empty");
    let (ticket, written) = (it.send(deleting(&["g"])), it.log.len());
    assert_eq!(it.end_change(&[]), [(1, 0, Step::Delete), (1, 1, Step::Delete)]);
    assert_eq!(deleted(it.response(ticket)), [OK]);
    assert_eq!(it.kinds_from(written), [15, -12, -15, -11]);
    it.fail_over();
    assert_eq!(code(it.describe().error_code), ErrorCode::GroupIdNotFound);
}

#[test]
fn a_group_without_partitions_is_deleted_at_once() {
    let mut it = Coordinator::new();
    it.join("a", &["v"]);
    it.beat(alive("a", -1));
    assert_eq!(deleted(it.request(deleting(&["g"]))), [OK]);
    assert_eq!(code(it.describe().error_code), ErrorCode::GroupIdNotFound);
}

#[test]
fn the_last_member_leaves_a_completed_epoch() {
    let group = emptied().describe();
    assert_eq!(group.assignment_epoch, group.group_epoch);
}
