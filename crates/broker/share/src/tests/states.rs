//! Tests of the share coordinator.

use super::{Coordinator, Topics, key, stored};
use crate::DeliveryState::{Acknowledged, Archived, Archiving, Available};
use crate::{
    RUNS_MAX, ShareKey, ShareState, ShareStates, StateBatch, StateEvent, StateNotification,
    StateOp, StateWrite,
};
use bytes::Bytes;
use headwater_coordinator::{LogRecord, Machine};
use headwater_protocol::extension::share::Fence;
use headwater_types::{ErrorCode, LeaderEpoch, Offset, Uuid};

const DELETE: StateOp = StateOp::Delete { fence: None };

fn initialize(state_epoch: i32, start: i64) -> StateOp {
    StateOp::Initialize { state_epoch, start: Offset(start), fence: None, is_first: false }
}

fn at(end: i64) -> Fence {
    Fence { topic: Uuid([5; 16]), leader_epoch: 1, end }
}

fn initialize_at(fence: Fence, state_epoch: i32, start: i64) -> StateOp {
    StateOp::Initialize { state_epoch, start: Offset(start), fence: Some(fence), is_first: false }
}

fn create_at(fence: Fence) -> StateOp {
    StateOp::Initialize { state_epoch: 2, start: Offset(-1), fence: Some(fence), is_first: true }
}

fn delete_at(fence: Fence) -> StateOp {
    StateOp::Delete { fence: Some(fence) }
}

fn read(epoch: i32) -> StateOp {
    StateOp::Read(LeaderEpoch(epoch))
}

fn write(state_epoch: i32, leader: i32, start: i64, batches: &[StateBatch]) -> StateOp {
    let (leader_epoch, start) = (LeaderEpoch(leader), Offset(start));
    StateOp::Write(StateWrite { state_epoch, leader_epoch, start, batches: batches.to_vec() })
}

fn state(epochs: (i32, i32), start: i64, done: i32, batches: &[StateBatch]) -> ShareState {
    ShareState {
        state_epoch: epochs.0,
        leader_epoch: LeaderEpoch(epochs.1),
        start: Offset(start),
        delivery_complete_count: done,
        batches: batches.to_vec(),
    }
}

/// Creates a coordinator in which `key(1, 2)` has state epoch 3, leader epoch 4 and start offset 5.
fn with_a_leader() -> Coordinator {
    let mut coordinator = Coordinator::new();
    assert_eq!(coordinator.request(key(1, 2), initialize(3, 5)), Ok(None));
    assert_eq!(coordinator.request(key(1, 2), read(4)), Ok(Some(state((3, 4), 5, 0, &[]))));
    coordinator
}

/// Returns `count` state batches of one acknowledged offset each, at every second offset from `first`.
fn scattered(first: i64, count: usize) -> Vec<StateBatch> {
    (first..).step_by(2).take(count).map(|at| stored(at, at, Acknowledged, 1)).collect()
}

fn hex(text: &str) -> Bytes {
    let digits = text.replace(' ', "");
    let pairs = (0..digits.len()).step_by(2);
    pairs.map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

/// The bytes of `key(1, 2)`.
fn key_bytes(kind: u8) -> Bytes {
    hex(&format!("000{kind} 0001 67 {} 00000002", "01".repeat(16)))
}

/// A ShareUpdate record with leader epoch 6 and start offset 7, in which offsets 8 and 9 have `delivery_state` and
/// delivery count 2.
fn update(delivery_state: u8) -> LogRecord {
    let batch = format!("0000000000000008 0000000000000009 0{delivery_state} 0002 00");
    let value = hex(&format!("0000 00000002 00000006 0000000000000007 02 {batch} 00"));
    LogRecord { key: key_bytes(1), value: Some(value) }
}

#[test]
fn snapshots_and_tombstones_have_the_bytes_of_kafkas_schema() {
    let mut coordinator = with_a_leader();
    coordinator.request(key(1, 2), write(3, 4, 5, &[stored(6, 8, Acknowledged, 1)])).unwrap();
    coordinator.request(key(1, 2), DELETE).unwrap();
    let value = [
        "0000 00000002 00000003 00000004 0000000000000005",
        "0000000000000007 0000000000000007",
        "02 0000000000000006 0000000000000008 02 0001 00",
        "01 00 04 00000003",
    ];
    let snapshot = LogRecord { key: key_bytes(0), value: Some(hex(&value.concat())) };
    assert_eq!(coordinator.log[2..], [snapshot, LogRecord { key: key_bytes(0), value: None }]);
}

#[test]
fn kafkas_updates_are_merged_at_loading() {
    let mut coordinator = with_a_leader();
    coordinator.request(key(1, 2), write(3, 4, 5, &[stored(6, 8, Available, 1)])).unwrap();
    let loaded = |log| Coordinator::load(log, Topics::default()).request(key(1, 2), read(-1));
    let mut log = coordinator.log;
    log.push(update(4));
    let batches = [stored(7, 7, Available, 1), stored(8, 9, Archived, 2)];
    assert_eq!(loaded(log.clone()), Ok(Some(state((3, 6), 7, 2, &batches))));
    assert_eq!(loaded(vec![update(4)]), Ok(Some(state((0, 6), 7, 2, &batches[1..]))));
    log.push(LogRecord { key: key_bytes(1), value: None });
    assert_eq!(loaded(log), Err(ErrorCode::InvalidRequest));
    assert!(ShareStates::decode(key_bytes(2), None).is_err(), "an unknown kind");
    assert!(ShareStates::decode(key_bytes(1), update(9).value).is_err(), "an unknown state");
}

#[test]
fn the_order_of_writes_does_not_matter() {
    let writes = [
        write(3, 4, 5, &[stored(5, 12, Available, 1), stored(20, 21, Archiving, 1)]),
        write(
            3,
            4,
            6,
            &[
                stored(6, 6, Available, 0),
                stored(7, 8, Acknowledged, 1),
                stored(10, 14, Available, 2),
            ],
        ),
        write(3, 4, -1, &[stored(21, 1 << 30, Archived, 1)]),
    ];
    let merged = [
        stored(6, 6, Available, 1),
        stored(7, 8, Acknowledged, 1),
        stored(9, 9, Available, 1),
        stored(10, 14, Available, 2),
        stored(20, 20, Archiving, 1),
        stored(21, 1 << 30, Archived, 1),
    ];
    let done = 2 + (1 << 30) - 20;
    for order in [[0, 1, 2, 0], [2, 1, 0, 1], [1, 0, 2, 2]] {
        let mut coordinator = with_a_leader();
        for index in order {
            assert_eq!(coordinator.request(key(1, 2), writes[index].clone()), Ok(None));
        }
        assert_eq!(coordinator.log.len(), 6, "a repeated write has a record too");
        assert_eq!(
            coordinator.request(key(1, 2), read(4)),
            Ok(Some(state((3, 4), 6, done, &merged)))
        );
        assert_eq!(coordinator.log.len(), 7, "and so has a repeated read");
        let summary = state((3, 4), 6, done, &[]);
        assert_eq!(coordinator.request(key(1, 2), StateOp::Summary), Ok(Some(summary.clone())));
        assert_eq!(coordinator.shard.machine().summaries(), [(key(1, 2), summary)]);
    }
}

#[test]
fn rejected_and_repeated_requests_write_nothing() {
    let mut coordinator = with_a_leader();
    let accepted = |first, last| stored(first, last, Acknowledged, 1);
    let invalid = Err(ErrorCode::InvalidRequest);
    let unknown = Err(ErrorCode::UnknownTopicOrPartition);
    for (key, op, result) in [
        (key(1, 2), read(3), Err(ErrorCode::FencedLeaderEpoch)),
        (key(1, 2), write(3, 3, 9, &[]), Err(ErrorCode::FencedLeaderEpoch)),
        (key(1, 2), write(3, 5, 9, &[]), Err(ErrorCode::FencedLeaderEpoch)),
        (key(1, 2), write(2, 4, 9, &[]), Err(ErrorCode::FencedStateEpoch)),
        (key(1, 2), write(4, 4, 9, &[]), Err(ErrorCode::FencedStateEpoch)),
        (key(1, 2), initialize(2, 0), Err(ErrorCode::FencedStateEpoch)),
        (key(1, 2), initialize(3, 0), Ok(None)),
        (key(1, 2), initialize(9, -1), Ok(None)),
        (key(1, 2), initialize(9, -2), invalid.clone()),
        (key(1, 2), write(3, 4, -2, &[]), invalid.clone()),
        (key(1, 2), write(3, 4, 5, &[accepted(7, 6)]), invalid.clone()),
        (key(1, 2), write(3, 4, 5, &[accepted(6, 7), accepted(7, 8)]), invalid.clone()),
        (key(1, 2), write(3, 4, 5, &[accepted(6, i64::MAX)]), invalid.clone()),
        (key(1, 2), write(3, 4, 5, &scattered(6, 2 * RUNS_MAX + 1)), invalid.clone()),
        (key(1, 2), read(-1), Ok(Some(state((3, 4), 5, 0, &[])))),
        (key(1, 0), read(4), invalid.clone()),
        (key(1, 0), write(3, 4, 9, &[]), invalid.clone()),
        (key(1, 0), StateOp::Summary, Ok(None)),
        (key(1, -1), initialize(3, 0), invalid.clone()),
        (ShareKey { group: "".into(), ..key(1, 2) }, initialize(3, 0), invalid.clone()),
        (key(9, 0), initialize(3, 0), unknown.clone()),
        (key(9, 0), StateOp::Summary, unknown.clone()),
        (key(9, 0), DELETE, Ok(None)),
    ] {
        assert_eq!(coordinator.request(key, op), result);
        assert_eq!(coordinator.log.len(), 2);
    }
    assert_eq!(coordinator.request(key(1, 2), write(-1, -1, 9, &[])), Ok(None), "-1 skips a check");
}

#[test]
fn a_reset_or_deletion_fences_the_leader_until_it_reads_again() {
    let mut coordinator = with_a_leader();
    let mut ask = |op| coordinator.request(key(1, 2), op);
    ask(write(3, 4, 9, &[stored(10, 11, Acknowledged, 1)])).unwrap();
    ask(initialize(4, 0)).unwrap();
    assert_eq!(ask(write(3, 4, 12, &[])), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(ask(read(4)), Ok(Some(state((4, 4), 0, 0, &[]))));
    ask(DELETE).unwrap();
    ask(initialize(4, -1)).unwrap();
    assert_eq!(ask(write(4, 4, 12, &[])), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(ask(read(4)), Ok(Some(state((4, 4), -1, 0, &[]))));
}

#[test]
fn a_late_deletion_or_reset_leaves_a_recreated_group_alone() {
    let mut coordinator = with_a_leader();
    let (reset, created) = (initialize_at(at(10), 9, 0), initialize_at(at(30), 2, -1));
    for op in [reset.clone(), delete_at(at(20)), created, read(4), write(2, 4, 7, &[])] {
        coordinator.request(key(1, 2), op).unwrap();
    }
    let mut loaded = Coordinator::load(coordinator.log, Topics::default());
    for late in [reset, delete_at(at(20)), delete_at(at(30))] {
        assert_eq!(loaded.request(key(1, 2), late), Err(ErrorCode::FencedStateEpoch));
    }
    assert_eq!(loaded.request(key(1, 2), read(-1)), Ok(Some(state((2, 4), 7, 0, &[]))));
    assert_eq!(loaded.request(key(1, 2), delete_at(at(31))), Ok(None));
    assert_eq!(loaded.request(key(1, 2), StateOp::Summary), Ok(None));
}

#[test]
fn a_failed_reset_cannot_take_effect_after_a_member_has_joined() {
    let mut coordinator = with_a_leader();
    let mut ask = |op| coordinator.request(key(1, 2), op);
    assert_eq!(ask(initialize_at(at(20), 6, -1)), Ok(None));
    assert_eq!(ask(initialize_at(at(10), 5, 0)), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(ask(read(-1)), Ok(Some(state((3, 4), 5, 0, &[]))));
    // A reset with a newer fence (`at(30)`) applies even though its state epoch is lower. Repeating that reset changes
    // nothing.
    assert_eq!(ask(initialize_at(at(30), 2, 1)), Ok(None));
    ask(read(4)).unwrap();
    assert_eq!(ask(initialize_at(at(30), 2, 1)), Ok(None));
    assert_eq!(ask(read(-1)), Ok(Some(state((2, 4), 1, 0, &[]))));
}

#[test]
fn a_new_group_does_not_inherit_a_reset_that_came_after_the_deletion() {
    let mut coordinator = with_a_leader();
    let mut ask = |op| coordinator.request(key(1, 2), op);
    for op in [delete_at(at(20)), initialize_at(at(10), 9, 7), create_at(at(30))] {
        assert_eq!(ask(op), Ok(None));
    }
    assert_eq!(ask(read(-1)), Ok(Some(state((2, -1), -1, 0, &[]))));
    // Reset the start offset to 6. A late duplicate of the earlier `create_at` request must not undo that reset.
    ask(initialize_at(at(40), 3, 6)).unwrap();
    assert_eq!(ask(create_at(at(30))), Ok(None));
    assert_eq!(ask(read(-1)), Ok(Some(state((3, -1), 6, 0, &[]))));
}

#[test]
fn a_group_that_has_lost_its_records_keeps_its_progress() {
    let mut coordinator = with_a_leader();
    assert_eq!(coordinator.request(key(1, 2), create_at(at(30))), Ok(None));
    let (start, fence) = (Offset(0), Some(at(40)));
    let as_added = StateOp::Initialize { state_epoch: 2, start, fence, is_first: true };
    assert_eq!(coordinator.request(key(1, 2), as_added), Ok(None));
    assert_eq!(coordinator.request(key(1, 2), read(-1)), Ok(Some(state((3, 4), 5, 0, &[]))));
}

#[test]
fn changes_go_on_after_the_groups_log_has_lost_its_tail_or_was_deleted() {
    let elected = Fence { leader_epoch: 2, ..at(3) };
    let recreated = Fence { topic: Uuid([4; 16]), leader_epoch: 0, end: 3 };
    for fence in [elected, recreated] {
        let mut coordinator = Coordinator::new();
        let mut ask = |op| coordinator.request(key(1, 2), op);
        ask(initialize_at(at(100), 9, 5)).unwrap();
        assert_eq!(ask(initialize_at(fence, 2, 1)), Ok(None));
        assert_eq!(ask(read(-1)), Ok(Some(state((2, -1), 1, 0, &[]))));
        assert_eq!(ask(delete_at(fence)), Err(ErrorCode::FencedStateEpoch));
        assert_eq!(ask(delete_at(Fence { end: 4, ..fence })), Ok(None));
    }
}

#[test]
fn a_deposed_group_coordinator_with_a_longer_log_is_fenced() {
    let mut coordinator = Coordinator::new();
    let mut ask = |op| coordinator.request(key(1, 2), op);
    ask(initialize_at(Fence { leader_epoch: 2, ..at(3) }, 2, 1)).unwrap();
    for late in [initialize_at(at(100), 9, 5), delete_at(at(100))] {
        assert_eq!(ask(late), Err(ErrorCode::FencedStateEpoch));
    }
}

#[test]
fn the_largest_state_fits_into_a_batch() {
    let key = ShareKey { group: "g".repeat(32_767).into(), ..key(1, 2) };
    let mut coordinator = Coordinator::new();
    coordinator.request(key.clone(), initialize(3, 0)).unwrap();
    coordinator.request(key.clone(), write(3, -1, 0, &scattered(1, 2 * RUNS_MAX))).unwrap();
    let record = &coordinator.log[1];
    assert!(record.key.len() + record.value.as_ref().unwrap().len() < 1_000_000);
    let one_more = write(3, -1, 0, &scattered(1 << 20, 1));
    assert_eq!(coordinator.request(key, one_more), Err(ErrorCode::InvalidRequest));
}

#[test]
fn a_failed_append_is_rolled_back() {
    let mut coordinator = with_a_leader();
    coordinator.is_disk_full = true;
    for op in [write(3, 4, 9, &[]), read(8), initialize(7, 0), DELETE] {
        assert_eq!(coordinator.request(key(1, 2), op), Err(ErrorCode::NotCoordinator));
        assert_eq!(coordinator.request(key(1, 2), read(-1)), Ok(Some(state((3, 4), 5, 0, &[]))));
    }
}

#[test]
fn deleted_topics_lose_their_state() {
    let mut coordinator = with_a_leader();
    coordinator.request(key(2, 0), initialize(1, 0)).unwrap();
    let keys = |one: &Coordinator| -> Vec<ShareKey> {
        one.shard.machine().summaries().into_iter().map(|(key, _)| key).collect()
    };
    let mut loaded = Coordinator::load(coordinator.log.clone(), Topics { deleted: Some(1) });
    assert_eq!(loaded.shard.next_deadline_ms(), Some(100));
    loaded.tick();
    assert_eq!((keys(&loaded), loaded.shard.next_deadline_ms()), (vec![key(2, 0)], None));

    coordinator.topics.deleted = Some(2);
    coordinator.is_disk_full = true;
    coordinator.notify(StateNotification::TopicsDeleted);
    assert_eq!((keys(&coordinator).len(), coordinator.shard.next_deadline_ms()), (2, Some(1_100)));
    coordinator.is_disk_full = false;
    coordinator.now.monotonic_ms = 1_100;
    coordinator.tick();
    assert_eq!((keys(&coordinator), coordinator.shard.next_deadline_ms()), (vec![key(1, 2)], None));
}

/// Creates a coordinator with three share partitions of 200 KB of state each, stored in six log records. They are so
/// large that a checkpoint takes three steps.
fn with_large_states() -> Coordinator {
    let mut coordinator = Coordinator::new();
    for partition in 0..3 {
        coordinator.request(key(1, partition), initialize(3, 0)).unwrap();
        coordinator.request(key(1, partition), write(3, -1, 0, &scattered(1, 10_000))).unwrap();
    }
    coordinator
}

#[test]
fn a_checkpoint_makes_the_log_before_it_redundant() {
    let mut coordinator = with_large_states();
    assert_eq!(coordinator.shard.next_deadline_ms(), None);
    coordinator.notify(StateNotification::Checkpoint(Offset(6)));
    for records in [7, 8] {
        assert_eq!((coordinator.log.len(), coordinator.shard.take_effects()), (records, vec![]));
        assert_eq!(coordinator.shard.next_deadline_ms(), Some(100));
        coordinator.tick();
    }
    assert_eq!(coordinator.shard.take_effects(), [StateEvent::Prunable(Offset(6))]);
    let mut pruned = Coordinator::load(coordinator.log[6..].to_vec(), Topics::default());
    for partition in 0..3 {
        let expected = state((3, -1), 0, 10_000, &scattered(1, 10_000));
        assert_eq!(pruned.request(key(1, partition), read(-1)), Ok(Some(expected)));
    }
    coordinator.notify(StateNotification::Checkpoint(Offset(9)));
    assert_eq!((coordinator.log.len(), coordinator.shard.next_deadline_ms()), (9, None), "idle");
}

#[test]
fn a_failed_append_cancels_the_checkpoint() {
    for good_ticks in 0..2 {
        let mut coordinator = with_large_states();
        coordinator.notify(StateNotification::Checkpoint(Offset(6)));
        (0..good_ticks).for_each(|_| coordinator.tick());
        coordinator.is_disk_full = true;
        coordinator.tick();
        coordinator.is_disk_full = false;
        coordinator.tick();
        assert_eq!(coordinator.shard.take_effects(), []);
        coordinator.notify(StateNotification::Checkpoint(Offset(7)));
        (0..2).for_each(|_| coordinator.tick());
        assert_eq!(coordinator.shard.take_effects(), [StateEvent::Prunable(Offset(7))]);
    }
}
