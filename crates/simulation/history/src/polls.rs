//! Checks the order of each consumer's reads for skips and rewinds, and measures its lag.

use crate::anomaly::{Anomaly, Jump, Kind};
use crate::history::{Assignment, Commit, Event, Row, Start, slice};
use crate::log::{Log, NONE};
use crate::operation::{End, Key, OperationId, Process};
use crate::report::{Lag, Report, at};
use headwater_types::Offset;
use std::collections::BTreeMap;

/// Follows every consumer through the history.
pub(crate) fn check(log: &Log<'_>, report: &mut Report) {
    let mut polls =
        Polls { log, report, known_since: known_since(log), consumers: BTreeMap::new() };
    for event in &log.history.events {
        match *event {
            Event::Complete(id) => polls.complete(id),
            Event::Assign(place) => {
                if let Some(assignment) = log.history.assignments.get(place as usize) {
                    polls.assign(assignment);
                }
            }
            Event::Crash(process) => drop(polls.forget(process)),
            Event::Commit(place) => {
                if let Some(commit) = log.history.commits.get(place as usize) {
                    polls.commit(commit);
                }
            }
            Event::Invoke(_)
            | Event::DeletedBelow(..)
            | Event::Damaged(..)
            | Event::Contiguous(_)
            | Event::Compacted(..)
            | Event::FinalPhase => {}
        }
    }
    for process in polls.consumers.keys().copied().collect::<Vec<_>>() {
        polls.forget(process);
    }
}

struct Polls<'h, 'l, 'r> {
    log: &'l Log<'h>,
    report: &'r mut Report,
    /// For each rank, the earliest time at which a client knew that the log holds this rank or a later one.
    known_since: Vec<u64>,
    consumers: BTreeMap<Process, Consumer>,
}

#[derive(Default)]
struct Consumer {
    /// Keyed by the partition's index in the log's `keys`.
    positions: BTreeMap<u32, Position>,
    /// The start time of the last successful poll.
    asked: Option<u64>,
}

/// A consumer's position in one partition.
#[derive(Clone, Copy)]
struct Position {
    /// The position after the last read of a successful operation.
    settled: Option<Read>,
    /// The position after the last read of the current operation.
    inside: Option<Read>,
    subscribed: bool,
}

/// A read, or the beginning of the log.
#[derive(Clone, Copy)]
struct Read {
    /// The rank that comes next.
    next: u32,
    by: Option<(OperationId, Offset)>,
}

impl Polls<'_, '_, '_> {
    fn complete(&mut self, id: OperationId) {
        let history = self.log.history;
        let Some(row) = history.row(id) else { return };
        let polls = slice(&history.parts, &row.parts).len() > row.sends.len();
        if !polls {
            return;
        }
        let mut consumer = self.consumers.remove(&row.process).unwrap_or_default();
        let touched = self.reads(&mut consumer, row, id);
        if row.end == End::Ok {
            consumer.asked = Some(row.invoked_at);
        }
        for key in touched {
            let Some(position) = consumer.positions.get_mut(&key) else { continue };
            let inside = position.inside.take();
            if row.end == End::Ok {
                position.settled = inside;
                position.subscribed = row.flags.subscribed;
                if position.subscribed {
                    self.lag(row.process, key, inside, Some(row.invoked_at));
                }
            }
        }
        // The outcome is unknown, so the consumer's positions may or may not have moved.
        if row.end == End::Info {
            consumer.positions.clear();
        }
        self.consumers.insert(row.process, consumer);
    }

    /// Checks the reads of one operation, and returns the indexes of their keys.
    fn reads(&mut self, consumer: &mut Consumer, row: &Row, id: OperationId) -> Vec<u32> {
        let history = self.log.history;
        let rebalanced = slice(&history.rebalanced, &row.rebalanced);
        let reads = slice(&history.reads, &row.reads).iter();
        let places = slice(&self.log.reads, &row.reads);
        let mut touched: Vec<u32> = Vec::new();
        let mut current: Option<(Key, u32, Position)> = None;
        for (read, place) in reads.zip(places) {
            let (key, index, mut position) = match current.take() {
                Some(known) if known.0 == read.key => known,
                other => {
                    if let Some((_, index, position)) = other {
                        consumer.positions.insert(index, position);
                    }
                    let Some(index) = self.log.index_of(read.key) else { continue };
                    let fresh = Position { settled: None, inside: None, subscribed: false };
                    let position = consumer.positions.get(&index).copied().unwrap_or(fresh);
                    (read.key, index, position)
                }
            };
            let to = (id, read.offset);
            if let Some(before) = position.inside {
                let jump = Jumped { row, key, before, to, rank: place.rank };
                let legal = rebalanced.contains(&key);
                self.jump(&jump, legal, Within::Operation);
            } else {
                touched.push(index);
                if let Some(before) = position.settled.filter(|_| row.end == End::Ok) {
                    if !position.subscribed {
                        self.lag(row.process, index, Some(before), consumer.asked);
                    }
                    let jump = Jumped { row, key, before, to, rank: place.rank };
                    let legal = row.flags.subscribed || position.subscribed;
                    self.jump(&jump, legal, Within::Process);
                }
            }
            let next = if place.rank == NONE { NONE } else { place.rank + 1 };
            position.inside = Some(Read { next, by: Some(to) });
            current = Some((key, index, position));
        }
        if let Some((_, index, position)) = current {
            consumer.positions.insert(index, position);
        }
        touched
    }

    /// Checks the step from one read to the next.
    fn jump(&mut self, step: &Jumped<'_>, legal: bool, within: Within) {
        let log = self.log;
        let jump = |skipped: u64, first: Option<(Offset, crate::Value)>| Jump {
            process: step.row.process,
            key: step.key,
            from: step.before.by,
            to: step.to,
            skipped,
            first,
        };
        let (skip, back) = match within {
            Within::Operation => (Kind::InternalPollSkip, Kind::InternalNonmonotonicPoll),
            Within::Process => (Kind::PollSkip, Kind::NonmonotonicPoll),
        };
        if step.rank < step.before.next {
            self.report.met(back, legal, || match within {
                Within::Operation => Anomaly::InternalNonmonotonicPoll(jump(0, None)),
                Within::Process => Anomaly::NonmonotonicPoll(jump(0, None)),
            });
            return;
        }
        let strict = step.row.flags.read_committed;
        let skipped = log.due(step.before.next..step.rank, strict);
        if skipped > 0 {
            self.report.met(skip, legal, || {
                let due = |rank: &u32| log.due(*rank..rank + 1, strict) > 0;
                let first = (step.before.next..step.rank).find(due);
                let rank = first.and_then(|rank| log.ranks.get(rank as usize));
                let entry = rank.and_then(|rank| log.entries.get(rank.first_entry as usize));
                let jump = jump(skipped.into(), entry.map(|entry| (entry.offset, entry.value)));
                match within {
                    Within::Operation => Anomaly::InternalPollSkip(jump),
                    Within::Process => Anomaly::PollSkip(jump),
                }
            });
        } else if let Some(hole) = self.hole(step) {
            self.report.met(Kind::Hole, legal, || Anomaly::Hole(jump(hole, None)));
        }
    }

    /// How many offsets of a contiguous key a step leaves out.
    fn hole(&self, step: &Jumped<'_>) -> Option<u64> {
        let declared = self.log.declared.get(&step.key).filter(|declared| declared.contiguous)?;
        let before = step.before.by.map_or(0, |(_, offset)| offset.0.saturating_add(1));
        let deleted = declared.deleted_below.map_or(0, |below| below.0);
        let (from, to) = (before.max(deleted), step.to.1);
        let damaged = declared.damage.iter().any(|(from, _)| *from <= to);
        u64::try_from(to.0.saturating_sub(from)).ok().filter(|hole| *hole > 0 && !damaged)
    }

    fn assign(&mut self, assignment: &Assignment) {
        let process = assignment.process;
        let mut before = self.forget(process);
        let mut positions = BTreeMap::new();
        for key in &assignment.keys {
            let Some(index) = self.log.index_of(*key) else { continue };
            let position = match assignment.start {
                Start::Kept => before.remove(&index),
                Start::Beginning => {
                    let first = self.log.keys.get(index as usize).map_or(0, |one| one.ranks.start);
                    let settled = Some(Read { next: first, by: None });
                    Some(Position { settled, inside: None, subscribed: false })
                }
            };
            positions.extend(position.map(|position| (index, position)));
        }
        self.consumers.insert(process, Consumer { positions, asked: None });
    }

    /// Removes a consumer, records its final lag, and returns its positions.
    fn forget(&mut self, process: Process) -> BTreeMap<u32, Position> {
        let consumer = self.consumers.remove(&process).unwrap_or_default();
        for (key, position) in &consumer.positions {
            if !position.subscribed {
                self.lag(process, *key, position.settled, consumer.asked);
            }
        }
        consumer.positions
    }

    /// Records a consumer's lag: for how long the record after `read` had been known when the consumer polled at time
    /// `asked`.
    fn lag(&mut self, process: Process, key: u32, read: Option<Read>, asked: Option<u64>) {
        let (Some(log), Some(read), Some(asked)) = (self.log.keys.get(key as usize), read, asked)
        else {
            return;
        };
        // Deleted records do not count towards the lag.
        let deleted = self.log.declared.get(&log.key).and_then(|declared| declared.deleted_below);
        let mut next = read.next;
        if let Some(below) = deleted
            && self.log.offset_of(next).is_some_and(|offset| offset < below)
        {
            let ranks = slice(&self.log.ranks, &log.ranks);
            next = log.ranks.start + ranks.partition_point(|rank| rank.offset < below) as u32;
        }
        if log.ranks.contains(&next)
            && let Some(since) = self.known_since.get(next as usize)
        {
            let time = asked.saturating_sub(*since);
            self.report.lagged(Lag { time, process, key: log.key, at: asked });
        }
    }

    fn commit(&mut self, commit: &Commit) {
        let Commit { process, key, next, unfinished } = *commit;
        if next > unfinished {
            self.report.met_illegally(Kind::CommittedTooFar, || Anomaly::CommittedTooFar {
                process,
                key,
                committed: next,
                unfinished,
            });
        }
    }
}

/// A step from one read to the next of the same key.
struct Jumped<'h> {
    row: &'h Row,
    key: Key,
    before: Read,
    to: (OperationId, Offset),
    rank: u32,
}

#[derive(Clone, Copy)]
enum Within {
    Operation,
    Process,
}

/// For each rank, the earliest time at which a successful send or a completed poll showed that the log reaches this
/// far.
fn known_since(log: &Log<'_>) -> Vec<u64> {
    let mut since = vec![u64::MAX; log.ranks.len()];
    let mut note = |rank: u32, operation: OperationId| {
        if let Some(row) = log.history.operations.get(at(operation)).filter(|row| row.completed)
            && let Some(since) = since.get_mut(rank as usize)
        {
            *since = row.completed_at.min(*since);
        }
    };
    for (read, place) in log.history.reads.iter().zip(&log.reads) {
        note(place.rank, read.operation);
    }
    for (send, facts) in log.history.sends.iter().zip(&log.sends) {
        if log.history.row(send.operation).is_some_and(|row| row.end == End::Ok) {
            note(facts.told_rank, send.operation);
        }
    }
    for key in &log.keys {
        let range = key.ranks.start as usize..key.ranks.end as usize;
        let mut earliest = u64::MAX;
        for since in since.get_mut(range).unwrap_or_default().iter_mut().rev() {
            earliest = earliest.min(*since);
            *since = earliest;
        }
    }
    since
}
