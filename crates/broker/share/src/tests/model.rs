//! Tests a share partition's leader and the share coordinator against a reference model that tracks each offset
//! separately.

use super::{ACCEPT, Coordinator, GAP, REJECT, RELEASE, RENEW, data, key, skipped};
use crate::{
    Ack, AcquireRequest, DeliveryState, Limits, LogBatch, SharePartition, StateBatch, StateOp,
    StateWrite,
};
use headwater_types::{ErrorCode, LeaderEpoch, Offset};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const END: usize = 40;
const LOG: &[LogBatch] = &[
    data(0, 4),
    skipped(5, 5),
    data(6, 8),
    data(12, 21),
    skipped(22, 24),
    data(25, 25),
    data(26, 31),
    skipped(32, 32),
    data(33, 39),
];
const MEMBERS: [&str; 2] = ["a", "b"];
const LOCK_MS: u64 = 10;

fn is_record(at: usize) -> bool {
    LOG.iter().any(|batch| !batch.is_skipped && offsets(batch.first, batch.last).contains(&at))
}

fn offsets(first: Offset, last: Offset) -> std::ops::RangeInclusive<usize> {
    first.0 as usize..=last.0 as usize
}

#[derive(Clone, Debug)]
enum Op {
    Fetch {
        member: usize,
        max_records: usize,
        is_strict: bool,
        batches: usize,
    },
    Acknowledge {
        member: usize,
        pick: usize,
        types: Vec<i8>,
    },
    Leave(usize),
    Wait(u64),
    DeleteRecords(usize),
    Configure(i16, bool),
    TakeWrite,
    /// Completes the share state write in flight. The write may reach the coordinator (`arrives`) even if the leader
    /// gets no response (`is_answered`).
    EndWrite {
        arrives: bool,
        is_answered: bool,
    },
    LateWrite(usize),
    WriteDeadLetters(usize),
    Crash,
}

fn any_op() -> impl Strategy<Value = Op> {
    let types = prop::collection::vec(GAP..=RENEW, 1..5);
    let faults = prop_oneof![
        (0..2_usize).prop_map(Op::Leave),
        (0..12_u64).prop_map(Op::Wait),
        (0..4_usize).prop_map(Op::DeleteRecords),
        (2..6_i16, any::<bool>()).prop_map(|(limit, letters)| Op::Configure(limit, letters)),
        (0..99_usize).prop_map(Op::LateWrite),
        Just(Op::Crash),
    ];
    prop_oneof![
        4 => (0..2_usize, 1..9_usize, any::<bool>(), 1..5_usize).prop_map(
            |(member, max_records, is_strict, batches)| Op::Fetch { member, max_records, is_strict, batches }
        ),
        5 => (0..2_usize, 0..END, types)
            .prop_map(|(member, pick, types)| Op::Acknowledge { member, pick, types }),
        3 => Just(Op::TakeWrite),
        3 => (0..6_u8).prop_map(|luck| Op::EndWrite { arrives: luck > 0, is_answered: luck > 1 }),
        1 => (1..4_usize).prop_map(Op::WriteDeadLetters),
        4 => faults,
    ]
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Cell {
    Unlocked(DeliveryState),
    Locked { member: usize, deadline_ms: u64 },
}

const AVAILABLE: Cell = Cell::Unlocked(DeliveryState::Available);
const ACCEPTED: Cell = Cell::Unlocked(DeliveryState::Acknowledged);
const ARCHIVING: Cell = Cell::Unlocked(DeliveryState::Archiving);
const ARCHIVED: Cell = Cell::Unlocked(DeliveryState::Archived);

/// The stored delivery state and delivery count of each offset. Offsets below the start offset are treated as archived.
type Image = Vec<(DeliveryState, i16)>;

fn image_of(start: Offset, batches: &[StateBatch]) -> Image {
    let mut image = vec![(DeliveryState::Archived, 0); start.0 as usize];
    image.resize(END, (DeliveryState::Available, 0));
    for batch in batches {
        image[offsets(batch.first, batch.last)].fill((batch.state, batch.delivery_count));
    }
    image
}

struct Model {
    leader: SharePartition,
    coordinator: Coordinator,
    epoch: LeaderEpoch,
    limits: Limits,
    now_ms: u64,
    log_start: usize,
    cells: Vec<(Cell, i16)>,
    /// All writes that were ever started.
    writes: Vec<(u64, StateWrite)>,
    is_writing: bool,
    has_failed: bool,
    /// The sequence number and content of the current leader's latest state write that reached the coordinator.
    durable: (u64, Image),
    /// Accepted offsets, each with the number of the state write that makes the acceptance durable.
    accepted: Vec<(u64, usize)>,
    confirmed: BTreeSet<usize>,
    /// The offsets that a member has handled, or that were written as dead letters or logged as dropped.
    handled: BTreeSet<usize>,
}

impl Model {
    fn new(delivery_count: i16, has_dead_letters: bool) -> Self {
        let limits =
            Limits { delivery_count, record_locks: 12, lock_ms: LOCK_MS, has_dead_letters };
        let (mut coordinator, epoch) = (Coordinator::new(), LeaderEpoch(0));
        let initialize =
            StateOp::Initialize { state_epoch: 1, start: Offset(0), fence: None, is_first: false };
        coordinator.request(key(1, 0), initialize).unwrap();
        let state = coordinator.request(key(1, 0), StateOp::Read(epoch)).unwrap().unwrap();
        Self {
            leader: SharePartition::load(state, epoch, limits),
            coordinator,
            epoch,
            limits,
            now_ms: 0,
            log_start: 0,
            cells: vec![(AVAILABLE, 0); END],
            writes: Vec::new(),
            is_writing: false,
            has_failed: false,
            durable: (0, image_of(Offset(0), &[])),
            accepted: Vec::new(),
            confirmed: BTreeSet::new(),
            handled: BTreeSet::new(),
        }
    }

    fn start(&self) -> usize {
        self.cells.iter().take_while(|(cell, _)| [ACCEPTED, ARCHIVED].contains(cell)).count()
    }

    fn image(&self) -> Image {
        let mut image = vec![(DeliveryState::Archived, 0); self.start()];
        image.extend(self.cells[self.start()..].iter().map(|&(cell, count)| match cell {
            Cell::Unlocked(state) => (state, count),
            Cell::Locked { .. } => (DeliveryState::Available, count - 1),
        }));
        image
    }

    fn held_by(&self, by: usize) -> Vec<usize> {
        let holds =
            |at: &usize| matches!(self.cells[*at].0, Cell::Locked { member, .. } if member == by);
        (0..END).filter(holds).collect()
    }

    /// The next state of the record at offset `at` if its lock ends without an accept or a reject.
    fn unlocked(&self, at: usize) -> Cell {
        if self.cells[at].1 < self.limits.delivery_count { AVAILABLE } else { ARCHIVING }
    }

    fn give_up(&mut self, log_start: usize) {
        for (at, (cell, _)) in self.cells.iter_mut().enumerate() {
            if *cell == AVAILABLE && at < log_start {
                *cell = ARCHIVED;
            }
            if *cell == ARCHIVING && !self.limits.has_dead_letters {
                *cell = ARCHIVED;
            }
        }
    }

    fn step(&mut self, op: Op) {
        match op {
            Op::Fetch { member, max_records, is_strict, batches } => {
                self.fetch(member, max_records, is_strict, batches);
            }
            Op::Acknowledge { member, pick, types } => self.acknowledge(member, pick, &types),
            Op::Leave(member) => {
                self.leader.release_member(MEMBERS[member]);
                for at in self.held_by(member) {
                    self.cells[at].0 = self.unlocked(at);
                }
            }
            Op::Wait(delay_ms) => {
                self.now_ms += delay_ms;
                self.leader.expire(self.now_ms);
                for at in 0..END {
                    if matches!(self.cells[at].0, Cell::Locked { deadline_ms, .. } if deadline_ms <= self.now_ms)
                    {
                        self.cells[at].0 = self.unlocked(at);
                    }
                }
            }
            Op::DeleteRecords(count) => self.log_start = END.min(self.log_start + count),
            Op::Configure(delivery_count, has_dead_letters) => {
                self.limits = Limits { delivery_count, has_dead_letters, ..self.limits };
                self.leader.set_limits(self.limits);
            }
            Op::TakeWrite => self.take_write(),
            Op::EndWrite { arrives, is_answered } if self.is_writing => {
                if arrives {
                    self.deliver(self.writes.len() - 1);
                }
                self.leader.complete_write(is_answered);
                (self.is_writing, self.has_failed) = (false, !is_answered);
            }
            Op::LateWrite(pick) if !self.writes.is_empty() => {
                self.deliver(pick % self.writes.len())
            }
            Op::EndWrite { .. } | Op::LateWrite(_) => {}
            Op::WriteDeadLetters(records_max) => self.write_dead_letters(records_max),
            Op::Crash => self.crash(),
        }
        self.leader.log_start_moved(Offset(self.log_start as i64));
        self.give_up(self.log_start);
        for dropped in self.leader.take_dropped() {
            self.handled.extend(offsets(dropped.first, dropped.last));
        }
        let confirmed = self.accepted.iter().filter(|(write, _)| self.leader.is_written(*write));
        self.confirmed.extend(confirmed.map(|(_, at)| *at));
        assert_eq!(self.leader.start(), Offset(self.start() as i64));
        let locks = self.held_by(0).len() + self.held_by(1).len();
        assert_eq!(self.leader.progress(self.now_ms).locks, locks as i64);
    }

    fn fetch(&mut self, member: usize, max_records: usize, is_strict: bool, batches: usize) {
        let Some(from) = self.leader.next_offset() else {
            let waits = self.cells.iter().any(|&(cell, count)| cell == AVAILABLE && count > 0);
            assert!(self.has_failed || (!waits && END - self.start() >= self.limits.record_locks));
            return;
        };
        let lowest = self.cells.iter().position(|(cell, _)| *cell == AVAILABLE).unwrap_or(END);
        assert_eq!((from.0, self.has_failed), (lowest as i64, false));
        let read: Vec<_> =
            LOG.iter().copied().filter(|one| one.last >= from).take(batches).collect();
        let id: Arc<str> = Arc::from(MEMBERS[member]);
        let request = AcquireRequest {
            member: &id,
            max_records,
            batch_size: 4,
            is_strict,
            is_response_empty: true,
        };
        let got = self.leader.acquire(&request, from, &read, self.now_ms);
        let mut counts = BTreeMap::<usize, i16>::new();
        for range in &got.ranges {
            counts.extend(offsets(range.first, range.last).map(|at| (at, range.delivery_count)));
        }
        assert_eq!(got.records, counts.len());
        assert!(got.records > 0 || !is_record(lowest), "a fetch makes progress");
        assert!(!is_strict || got.records <= max_records);
        let limit = self.limits.delivery_count;
        assert!(limit == 2 || got.records == 1 || counts.values().all(|count| *count < limit));
        for at in lowest..read.last().map_or(0, |batch| batch.last.0 as usize + 1) {
            let (cell, count) = self.cells[at];
            if cell == AVAILABLE && !is_record(at) {
                self.cells[at].0 = ARCHIVED;
            } else if cell == AVAILABLE {
                let Some(delivered) = counts.remove(&at) else { break };
                assert_eq!(delivered, count + 1);
                assert!(!self.confirmed.contains(&at), "a confirmed acceptance has returned");
                let deadline_ms = self.now_ms + LOCK_MS;
                self.cells[at] = (Cell::Locked { member, deadline_ms }, delivered);
            }
        }
        assert!(counts.is_empty(), "only the lowest available records are delivered");
    }

    fn acknowledge(&mut self, member: usize, pick: usize, types: &[i8]) {
        let (held, start) = (self.held_by(member), self.start());
        let first = if held.is_empty() { pick } else { held[pick % held.len()] };
        let ack = Ack { first: first as i64, last: (first + types.len() - 1) as i64, types };
        let result = self.leader.acknowledge(MEMBERS[member], &[ack], self.now_ms);
        let open: Vec<(usize, i8)> =
            (first..).zip(types.iter().copied()).filter(|(at, _)| *at >= start).collect();
        assert_eq!(result.is_ok(), open.iter().all(|(at, _)| held.contains(at)));
        let Ok(write) = result else { return };
        for (at, kind) in open {
            self.cells[at].0 = match kind {
                ACCEPT => ACCEPTED,
                RELEASE => self.unlocked(at),
                REJECT if self.limits.has_dead_letters => ARCHIVING,
                RENEW => Cell::Locked { member, deadline_ms: self.now_ms + LOCK_MS },
                _ => ARCHIVED,
            };
            if kind == ACCEPT {
                self.accepted.push((write, at));
            }
            if [ACCEPTED, ARCHIVED].contains(&self.cells[at].0) {
                self.handled.insert(at);
            }
        }
    }

    fn take_write(&mut self) {
        match self.leader.take_write() {
            Some((number, write)) => {
                assert!(!std::mem::replace(&mut self.is_writing, true));
                assert_eq!(image_of(write.start, &write.batches), self.image());
                self.writes.push((number, write));
            }
            None => {
                assert!(self.is_writing || self.durable.1 == self.image(), "a write is missing")
            }
        }
    }

    fn deliver(&mut self, index: usize) {
        let (number, write) = self.writes[index].clone();
        let result = self.coordinator.request(key(1, 0), StateOp::Write(write.clone()));
        if write.leader_epoch != self.epoch {
            assert_eq!(result, Err(ErrorCode::FencedLeaderEpoch));
            return;
        }
        assert_eq!(result, Ok(None));
        if number > self.durable.0 {
            self.durable = (number, image_of(write.start, &write.batches));
        }
    }

    fn write_dead_letters(&mut self, records_max: usize) {
        for letters in self.leader.dead_letters(records_max) {
            for at in offsets(letters.first, letters.last) {
                assert_eq!(self.cells[at], (ARCHIVING, letters.delivery_count));
                assert_eq!(self.durable.1[at].0, DeliveryState::Archiving);
                self.cells[at].0 = ARCHIVED;
                self.handled.insert(at);
            }
            self.leader.dead_letters_written(letters.first, letters.last);
        }
    }

    /// Simulates a crash of both the share partition's leader and the share coordinator, and reloads them from the
    /// durable state.
    fn crash(&mut self) {
        let log = std::mem::take(&mut self.coordinator.log);
        self.coordinator = Coordinator::load(log, super::Topics::default());
        self.epoch.0 += 1;
        let state =
            self.coordinator.request(key(1, 0), StateOp::Read(self.epoch)).unwrap().unwrap();
        assert_eq!(image_of(state.start, &state.batches), self.durable.1);
        self.cells =
            self.durable.1.iter().map(|&(one, count)| (Cell::Unlocked(one), count)).collect();
        let open = self.cells.iter().filter(|(cell, _)| [AVAILABLE, ARCHIVING].contains(cell));
        assert_eq!(state.lag(END as i64), Some(open.count() as i64));
        self.leader = SharePartition::load(state, self.epoch, self.limits);
        // Use a log start offset of 0, because the new leader learns the real one only after it has loaded the state.
        self.give_up(0);
        (self.durable.0, self.is_writing, self.has_failed) = (0, false, false);
        self.accepted.clear();
    }

    /// Lets all locks expire, then has one member fetch and accept all remaining records.
    fn drain(&mut self) {
        self.step(Op::Wait(LOCK_MS));
        for _ in 0..END + 4 {
            self.step(Op::TakeWrite);
            self.step(Op::EndWrite { arrives: true, is_answered: true });
            self.step(Op::WriteDeadLetters(END));
            self.step(Op::Fetch { member: 0, max_records: END, is_strict: false, batches: END });
            for _ in self.held_by(0) {
                self.step(Op::Acknowledge { member: 0, pick: 0, types: vec![ACCEPT] });
            }
        }
    }
}

proptest! {
    #[test]
    fn no_record_is_lost_or_redelivered_after_a_confirmed_accept(
        limit in 2..6_i16,
        has_dead_letters in any::<bool>(),
        ops in prop::collection::vec(any_op(), 0..150),
    ) {
        let mut model = Model::new(limit, has_dead_letters);
        for op in ops {
            model.step(op);
        }
        model.drain();
        prop_assert!(model.leader.is_idle());
        model.step(Op::Crash);
        prop_assert_eq!(model.start(), END);
        for at in model.log_start..END {
            prop_assert!(!is_record(at) || model.handled.contains(&at), "{} is lost", at);
        }
    }
}
