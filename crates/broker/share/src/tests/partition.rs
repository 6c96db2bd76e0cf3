//! Unit tests of a single share partition.

use super::{ACCEPT, GAP, REJECT, RELEASE, RENEW, data, skipped, stored};
use crate::DeliveryState::{Acknowledged, Archived, Archiving, Available};
use crate::{
    Ack, AcquireRequest, Acquisition, Cause, Counts, Limits, LogBatch, RUNS_MAX, SharePartition,
    ShareState, StateBatch, Undeliverable,
};
use headwater_protocol::extension::share::{ShareLock, ShareProgress};
use headwater_types::{ErrorCode, LeaderEpoch, Offset};
use std::sync::Arc;

const LIMITS: Limits =
    Limits { delivery_count: 5, record_locks: 2_000, lock_ms: 30, has_dead_letters: false };

/// A share partition under test, with a fake log. Requests come from the member "m".
struct Queue {
    core: SharePartition,
    log: Vec<LogBatch>,
    now_ms: u64,
    is_strict: bool,
    batch_size: usize,
    is_response_empty: bool,
}

impl Queue {
    fn new(limits: Limits, log: &[LogBatch]) -> Self {
        Self::load(limits, log, 0, &[])
    }

    fn load(limits: Limits, log: &[LogBatch], start: i64, batches: &[StateBatch]) -> Self {
        let state = ShareState {
            state_epoch: 3,
            leader_epoch: LeaderEpoch(0),
            start: Offset(start),
            delivery_complete_count: 0,
            batches: batches.to_vec(),
        };
        Self {
            core: SharePartition::load(state, LeaderEpoch(4), limits),
            log: log.to_vec(),
            now_ms: 0,
            is_strict: false,
            batch_size: 500,
            is_response_empty: true,
        }
    }

    fn acquire(&mut self, max_records: usize) -> Acquisition {
        let Some(from) = self.core.next_offset() else { return Acquisition::default() };
        let Self { is_strict, batch_size, is_response_empty, .. } = *self;
        let member: Arc<str> = Arc::from("m");
        let request = AcquireRequest {
            member: &member,
            max_records,
            batch_size,
            is_strict,
            is_response_empty,
        };
        let first = self.log.partition_point(|batch| batch.last < from);
        self.core.acquire(&request, from, &self.log[first..], self.now_ms)
    }

    /// Acquires records, and returns the first offset, last offset and delivery count of each acquired range.
    fn fetch(&mut self, max_records: usize) -> Vec<(i64, i64, i16)> {
        let ranges = self.acquire(max_records).ranges;
        ranges.iter().map(|range| (range.first.0, range.last.0, range.delivery_count)).collect()
    }

    fn ack(&mut self, first: i64, last: i64, types: &[i8]) -> u64 {
        self.core.acknowledge("m", &[Ack { first, last, types }], self.now_ms).unwrap()
    }

    /// Completes the pending state write to the share coordinator, and returns its start offset and state batches.
    fn write(&mut self) -> (i64, Vec<StateBatch>) {
        let (_, write) = self.core.take_write().unwrap();
        assert_eq!((write.state_epoch, write.leader_epoch), (3, LeaderEpoch(4)));
        self.core.complete_write(true);
        (write.start.0, write.batches)
    }
}

fn undeliverable(first: i64, last: i64, delivery_count: i16, cause: Cause) -> Undeliverable {
    Undeliverable { first: Offset(first), last: Offset(last), delivery_count, cause }
}

#[test]
fn a_fetch_rounds_up_to_batches_and_splits_at_their_borders() {
    let log = [data(0, 9), data(10, 19), data(20, 29), data(30, 39), data(40, 49)];
    let mut queue = Queue::new(LIMITS, &log);
    queue.batch_size = 15;
    assert_eq!(queue.fetch(0), []);
    assert_eq!(queue.fetch(5), [(0, 9, 1)]);
    assert_eq!(queue.fetch(21), [(10, 29, 1), (30, 39, 1)]);
    assert_eq!(queue.core.take_write(), None, "locks are not stored");
    queue.ack(0, 3, &[RELEASE, ACCEPT, RELEASE, RELEASE]);
    assert_eq!(queue.fetch(1), [(0, 0, 2), (2, 3, 2)]);
}

#[test]
fn a_strict_fetch_is_exact_and_takes_released_records_first() {
    let mut queue = Queue::new(LIMITS, &[data(0, 19)]);
    queue.is_strict = true;
    assert_eq!(queue.fetch(10), [(0, 9, 1)]);
    queue.ack(0, 4, &[RELEASE]);
    assert_eq!(queue.fetch(10), [(0, 4, 2), (10, 14, 1)]);
    assert_eq!(queue.fetch(10), [(15, 19, 1)]);
    assert_eq!(queue.core.next_offset(), Some(Offset(20)));
}

#[test]
fn the_window_begins_at_the_oldest_open_record() {
    let mut queue = Queue::new(Limits { record_locks: 10, ..LIMITS }, &[data(0, 99)]);
    queue.is_strict = true;
    assert_eq!(queue.fetch(50), [(0, 9, 1)]);
    queue.ack(1, 9, &[ACCEPT]);
    assert_eq!(queue.core.next_offset(), None);
    assert!(queue.core.progress(0).is_window_full);
    queue.ack(0, 0, &[RELEASE]);
    assert_eq!(queue.fetch(50), [(0, 0, 2)]);
    queue.ack(0, 0, &[ACCEPT]);
    assert_eq!(queue.fetch(50), [(10, 19, 1)], "the window moves before the write");
}

#[test]
fn offsets_without_records_advance_the_start_and_do_not_count_toward_the_window() {
    let far = 1 << 62;
    let log = [skipped(0, 0), data(1, 2), skipped(3, 500), data(far, far), data(far + 1, far + 1)];
    let mut queue = Queue::new(Limits { record_locks: 3, ..LIMITS }, &log);
    assert_eq!(queue.fetch(50), [(1, 2, 1), (far, far, 1)]);
    assert_eq!(queue.write(), (1, vec![stored(3, far - 1, Archived, 0)]));
    queue.ack(far, far, &[GAP]);
    assert_eq!(queue.fetch(50), [(far + 1, far + 1, 1)]);
    queue.ack(1, 2, &[ACCEPT]);
    assert_eq!(queue.write(), (far + 1, vec![]));
}

#[test]
fn a_released_record_is_archived_if_it_is_gone_or_aborted() {
    let mut queue = Queue::new(LIMITS, &[data(0, 1), data(2, 3), data(4, 5)]);
    queue.fetch(6);
    queue.ack(1, 5, &[RELEASE]);
    queue.log.clear();
    assert_eq!(queue.fetch(6), []);
    assert_eq!(queue.core.next_offset(), Some(Offset(1)), "an empty read is no gap");
    queue.log = vec![skipped(0, 1), data(4, 5)];
    assert_eq!(queue.fetch(6), [(4, 5, 2)]);
    assert_eq!(queue.write(), (0, vec![stored(1, 3, Archived, 1), stored(4, 5, Available, 1)]));
}

#[test]
fn holes_in_a_loaded_state_are_delivered_again() {
    let batches = [
        stored(0, 2, Acknowledged, 1),
        stored(5, 6, Acknowledged, 1),
        stored(7, 7, Available, 2),
        stored(10, 11, Archived, 1),
    ];
    let mut queue = Queue::load(LIMITS, &[data(0, 14)], 2, &batches);
    assert_eq!(queue.fetch(50), [(3, 4, 1), (7, 7, 3), (8, 9, 1), (12, 14, 1)]);
    assert_eq!(queue.write(), (3, batches[1..].to_vec()));
}

#[test]
fn acknowledgements_cannot_make_a_write_too_large() {
    let mut queue = Queue::new(LIMITS, &[data(0, 999_999)]);
    let last = RUNS_MAX as i64 - 1;
    assert_eq!(queue.fetch(1), [(0, last, 1)]);
    queue.ack(0, last, &[RELEASE, ACCEPT].repeat(RUNS_MAX / 2));
    queue.core.set_limits(Limits { record_locks: usize::MAX, ..LIMITS });
    assert_eq!(queue.acquire(usize::MAX).records, RUNS_MAX / 2, "only the released ones");
    assert_eq!(queue.write().1.len(), RUNS_MAX);
}

/// Repeatedly acquires records and releases them. Returns the first offset and the record count of each acquisition.
fn deliveries(delivery_count: i16, log: &[LogBatch]) -> Vec<(i64, usize)> {
    let mut queue = Queue::new(Limits { delivery_count, ..LIMITS }, log);
    let mut deliveries = Vec::new();
    loop {
        let got = queue.acquire(500);
        let Some(head) = got.ranges.first() else { return deliveries };
        deliveries.push((head.first.0, got.records));
        for range in &got.ranges {
            queue.ack(range.first.0, range.last.0, &[RELEASE]);
        }
    }
}

#[test]
fn deliveries_shrink_as_in_kafka() {
    let singly =
        |offsets: std::ops::Range<i64>| offsets.map(|at| (at, 1_usize)).collect::<Vec<_>>();
    let halves = [vec![(0, 100); 3], vec![(0, 50)], singly(0..50), vec![(50, 50)], singly(50..100)];
    assert_eq!(deliveries(5, &[data(0, 99)]), halves.concat());
    assert_eq!(deliveries(5, &[data(0, 9), data(10, 99)]), halves.concat());
    let tree = [
        vec![(0, 512); 5],
        vec![(0, 256), (0, 128), (0, 64), (0, 32)],
        singly(0..32),
        vec![(32, 32)],
        singly(32..64),
        vec![(64, 64), (64, 32)],
    ]
    .concat();
    assert_eq!(deliveries(10, &[data(0, 511)])[..tree.len()], tree[..]);
    assert_eq!(deliveries(2, &[data(0, 511)]), [(0, 512), (0, 512)]);
}

#[test]
fn a_shrunk_or_last_delivery_is_alone_in_its_response() {
    for count in [3, 4] {
        let batches = [stored(0, 0, Available, 1), stored(1, 2, Available, count)];
        let mut queue = Queue::load(LIMITS, &[data(0, 9)], 0, &batches);
        let first = queue.acquire(50);
        assert_eq!((first.records, first.ends_response), (1, false));
        queue.is_response_empty = false;
        assert_eq!(queue.acquire(50), Acquisition::default());
        queue.is_response_empty = true;
        let alone = queue.acquire(50);
        assert_eq!((alone.records, alone.ends_response), (1, true));
        assert_eq!(queue.fetch(50), [(2, 2, count + 1)]);
        assert_eq!(queue.fetch(50), [(3, 9, 1)]);
    }
}

#[test]
fn a_poison_record_is_the_only_record_dropped() {
    for delivery_count in 2..=10 {
        let mut queue = Queue::new(Limits { delivery_count, ..LIMITS }, &[data(0, 99)]);
        while let Some(&(first, last, _)) = queue.fetch(500).first() {
            if !(first..=last).contains(&37) {
                queue.ack(first, last, &[ACCEPT]);
            }
            queue.core.release_member("m");
        }
        let poison = undeliverable(37, 37, delivery_count, Cause::DeliveryLimit);
        assert_eq!(queue.core.take_dropped(), [poison]);
        assert_eq!(queue.core.take_counts().accepted, 99);
    }
}

#[test]
fn bad_acknowledgements_change_nothing() {
    let mut queue = Queue::new(LIMITS, &[data(0, 9)]);
    let ack = |first: i64, last: i64, types: &'static [i8]| Ack { first, last, types };
    let (invalid, bad_state) = (ErrorCode::InvalidRequest, ErrorCode::InvalidRecordState);
    let early = queue.core.acknowledge("m", &[ack(0, 1, &[ACCEPT])], 0);
    assert_eq!(early.unwrap_err().code, bad_state);
    queue.fetch(10);
    queue.ack(5, 5, &[ACCEPT]);
    queue.write();
    for (member, second, code) in [
        ("m", ack(4, 3, &[ACCEPT]), invalid),
        ("m", ack(0, 0, &[ACCEPT]), invalid),
        ("m", ack(1, 3, &[ACCEPT]), invalid),
        ("m", ack(3, 4, &[]), invalid),
        ("m", ack(3, 4, &[ACCEPT; 3]), invalid),
        ("m", ack(3, 4, &[5]), invalid),
        ("m", ack(3, 4, &[ACCEPT, -1]), invalid),
        ("m", ack(6, 10, &[ACCEPT]), invalid),
        ("m", ack(6, i64::MAX, &[ACCEPT]), invalid),
        ("m", ack(i64::MIN, i64::MAX, &[ACCEPT; 2]), invalid),
        ("m", ack(2, 3, &[ACCEPT]), bad_state),
        ("m", ack(3, 6, &[ACCEPT]), bad_state),
        ("other", ack(3, 4, &[ACCEPT]), bad_state),
    ] {
        let result = queue.core.acknowledge(member, &[ack(1, 2, &[ACCEPT]), second], 0);
        assert_eq!(result.unwrap_err().code, code, "{second:?}");
        assert_eq!((queue.core.progress(0).locks, queue.core.take_write()), (9, None));
    }
}

#[test]
fn offsets_before_the_start_are_ignored_but_wait_for_a_write() {
    let mut queue = Queue::load(LIMITS, &[data(0, 9)], 5, &[]);
    assert_eq!(queue.fetch(10), [(5, 9, 1)]);
    assert_eq!(queue.ack(0, 4, &[RELEASE]), 1);
    assert_eq!(queue.write(), (5, vec![]));
    queue.ack(3, 6, &[RELEASE, RELEASE, ACCEPT, RELEASE]);
    assert_eq!(queue.write(), (6, vec![stored(6, 6, Available, 1)]));
}

#[test]
fn a_lock_expires_unless_it_is_renewed() {
    let mut queue = Queue::new(LIMITS, &[data(0, 2)]);
    queue.fetch(3);
    queue.now_ms = 29;
    queue.ack(1, 1, &[RENEW]);
    assert_eq!(queue.core.next_deadline_ms(), Some(30));
    let late = queue.core.acknowledge("m", &[Ack { first: 0, last: 0, types: &[ACCEPT] }], 30);
    assert_eq!(late.unwrap_err().code, ErrorCode::InvalidRecordState);
    assert_eq!(queue.core.next_deadline_ms(), Some(59));
    queue.now_ms = 40;
    assert_eq!(queue.fetch(3), [(0, 0, 2), (2, 2, 2)]);
    let counts =
        Counts { acquired: 5, redelivered: 2, renewed: 1, expired: 2, ..Counts::default() };
    assert_eq!(queue.core.take_counts(), counts);
    assert_eq!(queue.core.take_counts(), Counts::default());
    let oldest = ShareLock { offset: 1, age_ms: 45, delivery_count: 1, member_id: "m".into() };
    let expected = ShareProgress {
        locks: 3,
        redeliveries: 2,
        oldest_lock: Some(oldest),
        ..Default::default()
    };
    assert_eq!(queue.core.progress(45), expected);
}

#[test]
fn acknowledgements_share_the_next_write_and_a_failed_one_is_repeated() {
    let mut queue = Queue::new(LIMITS, &[data(0, 2)]);
    queue.fetch(3);
    assert_eq!((queue.core.next_write_number(), queue.ack(0, 0, &[ACCEPT])), (1, 1));
    assert_eq!(queue.core.take_write().unwrap().0, 1);
    assert_eq!((queue.ack(1, 1, &[ACCEPT]), queue.ack(2, 2, &[ACCEPT])), (2, 2));
    assert_eq!(queue.core.take_write(), None);
    queue.core.complete_write(true);
    assert!(queue.core.is_written(1) && !queue.core.is_written(2));
    assert_eq!(queue.core.take_write().unwrap().0, 2);
    assert!(!queue.core.is_idle());
    queue.core.complete_write(false);
    assert!(!queue.core.is_written(2) && !queue.core.is_idle());
    assert_eq!(queue.core.next_offset(), None);
    assert_eq!(queue.write(), (3, vec![]));
    assert!(queue.core.is_written(2) && queue.core.is_idle());
    assert_eq!(queue.core.next_offset(), Some(Offset(3)));
    queue.core.request_write();
    assert_eq!(queue.write(), (3, vec![]));
}

#[test]
fn a_dead_letter_waits_for_its_state_write_and_holds_back_the_start_offset() {
    let limits = Limits { has_dead_letters: true, ..LIMITS };
    let mut queue = Queue::load(limits, &[data(0, 3)], 0, &[stored(0, 0, Available, 4)]);
    queue.fetch(4);
    queue.core.expire(30);
    assert_eq!(queue.fetch(4), [(1, 3, 1)]);
    queue.ack(1, 3, &[REJECT]);
    assert_eq!(queue.core.dead_letters(9), []);
    let (start, batches) = queue.write();
    assert_eq!(
        (start, &batches),
        (0, &vec![stored(0, 0, Archiving, 5), stored(1, 3, Archiving, 1)])
    );
    let letters =
        [undeliverable(0, 0, 5, Cause::DeliveryLimit), undeliverable(1, 2, 1, Cause::Rejected)];
    assert_eq!(queue.core.dead_letters(3), letters);
    assert_eq!(Queue::load(limits, &[], 0, &batches).core.dead_letters(3), letters);
    queue.core.log_start_moved(Offset(4));
    assert!(!queue.core.is_idle());
    queue.core.dead_letters_written(Offset(0), Offset(2));
    assert_eq!(queue.write(), (3, vec![stored(3, 3, Archiving, 1)]));
    assert_eq!(
        (queue.core.progress(0).dead_letters_waiting, queue.core.take_dropped()),
        (1, vec![])
    );
    queue.core.set_limits(LIMITS);
    assert_eq!(queue.core.take_dropped(), [undeliverable(3, 3, 1, Cause::Rejected)]);
    assert_eq!(queue.write(), (4, vec![]));
    let expected =
        ShareProgress { redeliveries: 1, dropped: 1, dead_letters: 3, ..Default::default() };
    assert_eq!(queue.core.progress(0), expected);
}

#[test]
fn records_beyond_a_lowered_limit_get_a_last_delivery_one_by_one() {
    let mut queue = Queue::load(LIMITS, &[data(0, 1)], 0, &[stored(0, 1, Available, 3)]);
    queue.core.set_limits(Limits { delivery_count: 2, ..LIMITS });
    assert_eq!((queue.fetch(2), queue.fetch(2)), (vec![(0, 0, 4)], vec![(1, 1, 4)]));
    queue.ack(0, 1, &[RELEASE, ACCEPT]);
    assert_eq!(queue.core.take_dropped(), [undeliverable(0, 0, 4, Cause::DeliveryLimit)]);
    assert_eq!(queue.core.start(), Offset(2));
}

#[test]
fn deleted_records_are_never_delivered() {
    let mut queue = Queue::new(LIMITS, &[data(0, 3), data(4, 19)]);
    queue.fetch(1);
    queue.ack(0, 0, &[RELEASE]);
    queue.core.log_start_moved(Offset(10));
    assert_eq!(queue.write(), (1, vec![stored(4, 9, Archived, 0)]));
    queue.ack(1, 3, &[ACCEPT, RELEASE, RELEASE]);
    assert_eq!(queue.fetch(50), [(10, 19, 1)]);
    assert_eq!((queue.core.start(), queue.core.take_counts().deleted), (Offset(10), 9));
}
