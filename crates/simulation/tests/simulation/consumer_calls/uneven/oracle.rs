//! The rules of the worker loop, judged by what the handlers and the rebalance hooks saw.

use crate::consumer_calls::NAME;
use headwater_consumer::Rebalance;
use headwater_consumer::client::environment::wall_time;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The longest time for which a partition's oldest record may wait although a handler is free.
const IDLE_TIME_MAX: Duration = Duration::from_secs(3);
/// The worker learns of a stop or of a handler's end within this time.
const REACTION_TIME: Duration = Duration::from_millis(10);
/// The number of events that a failure report shows.
const EVENTS_SHOWN: usize = 25;

pub type MemberId = usize;
type Position = (i32, i64);

#[derive(Clone, Default)]
pub struct Oracle(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Whether the group uses the classic protocol, once the topics exist.
    is_classic: Option<bool>,
    is_closed: bool,
    members: Vec<Member>,
    /// Each assignment of a partition to a member, in the order of time.
    assignments: Vec<Assignment>,
    records: BTreeMap<Position, Record>,
    rejections: usize,
    events: Vec<String>,
    /// The first violation of each rule.
    violations: BTreeMap<&'static str, String>,
}

#[derive(Default)]
struct Member {
    name: &'static str,
    /// `None` for a poll loop.
    concurrency: Option<usize>,
    running: usize,
    /// When all its handlers were last busy.
    busy_until: Duration,
    /// Whether it was ever cut off or killed.
    is_disturbed: bool,
    stopped: Option<Duration>,
    has_left: bool,
}

struct Assignment {
    member: MemberId,
    partition: i32,
    began: Duration,
    end: Option<End>,
}

#[derive(Clone, Copy, PartialEq)]
enum End {
    Revoked,
    Lost,
}

#[derive(Default)]
struct Record {
    key: Option<u64>,
    is_bad: bool,
    needs_dead_letter: bool,
    produced: Duration,
    attempts: u32,
    /// The assignment of the last attempt.
    started_in: Option<usize>,
    is_running: bool,
    /// The assignment in which it last finished, and when.
    finished: Option<(usize, Duration)>,
    /// Whether a commit has succeeded that began after it finished.
    is_committed: bool,
}

/// A running handler.
pub struct Attempt {
    pub number: u32,
    oracle: Oracle,
    member: MemberId,
    assignment: Option<usize>,
    at: Position,
}

impl State {
    fn note(&mut self, member: MemberId, event: &str) {
        let (seconds, name) = (wall_time().as_secs_f64() % 1000.0, self.members[member].name);
        self.events.push(format!("{seconds:.3} {name}: {event}"));
    }

    fn fail(&mut self, rule: &'static str, violation: &str) {
        let events = self.events.rchunks(EVENTS_SHOWN).next().unwrap_or_default().join("\n");
        let seconds = wall_time().as_secs_f64() % 1000.0;
        let text = || format!("RULE {rule}: {violation} at {seconds:.3}, after\n{events}");
        self.violations.entry(rule).or_insert_with(text);
    }

    fn before(&self, (partition, offset): Position) -> impl Iterator<Item = &Record> + Clone {
        self.records.range((partition, 0)..(partition, offset)).map(|(_, record)| record)
    }

    /// The rule that this start breaks, if any.
    fn check_start(&self, id: MemberId, current: usize, at: Position) -> Option<&'static str> {
        let (member, record, now) = (&self.members[id], &self.records[&at], wall_time());
        let assignment = &self.assignments[current];
        let ended_cleanly =
            |it: &Assignment| it.end == Some(End::Revoked) && !self.members[it.member].is_disturbed;
        let is_repeat = record.finished.is_some_and(|(earlier, _)| {
            record.is_committed || earlier == current || ended_cleanly(&self.assignments[earlier])
        });
        let mut of_key = self.before(at).filter(|it| it.key.is_some() && it.key == record.key);
        // The record is the partition's oldest since the last earlier one has finished.
        let mut finished = self.before(at).map(|it| it.finished.filter(|_| !it.is_running));
        let since = [assignment.began, record.produced, member.busy_until].into_iter().max()?;
        let oldest_since = finished.try_fold(since, |since, it| Some(since.max(it?.1)));
        if assignment.member != id || assignment.end.is_some() {
            Some("one owner")
        } else if is_repeat && !record.is_bad {
            Some("no repeat")
        } else if member.concurrency.is_none() {
            None
        } else if of_key.any(|it| it.finished.is_none() || it.is_running) || record.is_running {
            Some("order of a key")
        } else if member.stopped.is_some_and(|stopped| now > stopped + REACTION_TIME) {
            Some("a stop waits only for running handlers")
        } else if !member.is_disturbed
            && record.started_in != Some(current)
            && oldest_since.is_some_and(|since| now > since + IDLE_TIME_MAX)
        {
            Some("a slow key delays only its partition")
        } else {
            None
        }
    }
}

impl Oracle {
    pub fn open(&self, is_classic: bool) {
        self.0.lock().is_classic = Some(is_classic);
    }

    /// While the group is closed, its members stop and none joins.
    pub fn set_closed(&self, is_closed: bool) {
        self.0.lock().is_closed = is_closed;
    }

    pub fn is_closed(&self) -> bool {
        self.0.lock().is_closed
    }

    pub fn has_members(&self) -> bool {
        self.0.lock().members.iter().any(|it| !it.has_left)
    }

    pub fn produce(&self, partition: i32, key: Option<u64>, is_bad: bool) {
        let mut state = self.0.lock();
        let offset = state.before((partition, i64::MAX)).count() as i64;
        let record = Record { key, is_bad, produced: wall_time(), ..Record::default() };
        state.records.insert((partition, offset), record);
    }

    /// Adds a member if the group is open. Also returns whether the group is classic.
    pub fn join(&self, name: &'static str, concurrency: Option<usize>) -> Option<(MemberId, bool)> {
        let mut state = self.0.lock();
        let is_classic = state.is_classic.filter(|_| !state.is_closed)?;
        let id = state.members.len();
        state.members.push(Member { name, concurrency, ..Member::default() });
        state.note(id, &format!("start, classic: {is_classic}, concurrency: {concurrency:?}"));
        Some((id, is_classic))
    }

    pub fn disturb(&self, id: MemberId, how: &str) {
        let mut state = self.0.lock();
        state.members[id].is_disturbed = true;
        state.note(id, how);
    }

    pub fn stop(&self, id: MemberId) {
        let mut state = self.0.lock();
        state.members[id].stopped = Some(wall_time());
        state.note(id, "stop");
    }

    pub fn leave(&self, id: MemberId) {
        let mut state = self.0.lock();
        state.members[id].has_left = true;
        state.note(id, "ended");
    }

    pub fn rebalance(&self, id: MemberId, rebalance: &Rebalance) {
        let (end, partitions) = match rebalance {
            Rebalance::Assigned(partitions) => (None, partitions),
            Rebalance::Revoked(partitions) => (Some(End::Revoked), partitions),
            Rebalance::Lost(partitions) => (Some(End::Lost), partitions),
        };
        let ours = partitions.iter().filter(|it| &*it.topic == NAME).map(|it| it.partition);
        let (ours, mut state) = (Vec::from_iter(ours), self.0.lock());
        let change = end.map_or("assigned", |it| if it == End::Lost { "lost" } else { "revoked" });
        state.note(id, &format!("{change} {ours:?}"));
        if end == Some(End::Lost) && !state.members[id].is_disturbed {
            state.fail("no needless loss", "a connected member has lost partitions");
        }
        for partition in ours {
            let mut all = state.assignments.iter_mut().rev();
            match (end, all.find(|it| (it.member, it.partition) == (id, partition))) {
                (Some(_), Some(assignment)) => assignment.end = end,
                _ => {
                    let new = Assignment { member: id, partition, began: wall_time(), end };
                    state.assignments.push(new);
                }
            }
        }
    }

    pub fn start(&self, member: MemberId, partition: i32, offset: i64) -> Attempt {
        let (mut state, at) = (self.0.lock(), (partition, offset));
        let assignment = state.assignments.iter().rposition(|it| it.partition == partition);
        let broken = assignment.map_or(Some("one owner"), |it| state.check_start(member, it, at));
        if let Some(rule) = broken {
            let name = state.members[member].name;
            state.fail(rule, &format!("{name} started {partition}@{offset}"));
        }
        state.members[member].running += 1;
        let record = state.records.get_mut(&at).unwrap();
        (record.attempts, record.started_in) = (record.attempts + 1, assignment);
        record.is_running = true;
        Attempt { number: record.attempts, oracle: self.clone(), member, assignment, at }
    }

    /// The records that a commit must cover if this member begins it now.
    pub fn finished_by(&self, id: MemberId) -> Vec<Position> {
        let (state, now) = (self.0.lock(), wall_time());
        let is_covered = |record: &Record| {
            record.finished.is_some_and(|(assignment, time)| {
                let Assignment { member, end, .. } = state.assignments[assignment];
                member == id && end.is_none() && time + REACTION_TIME < now
            })
        };
        let is_worker = state.members[id].concurrency.is_some();
        state.records.iter().filter(|it| is_worker && is_covered(it.1)).map(|it| *it.0).collect()
    }

    pub fn commit(&self, finished: &[Position]) {
        let mut state = self.0.lock();
        finished.iter().for_each(|at| state.records.get_mut(at).unwrap().is_committed = true);
    }

    /// After a reset, the records from `offset` on must run again.
    pub fn reset(&self, partition: i32, offset: i64) {
        let mut state = self.0.lock();
        state.events.push(format!("reset of {partition} to {offset}"));
        for (_, record) in state.records.range_mut((partition, offset)..(partition, i64::MAX)) {
            (record.finished, record.is_committed) = (None, false);
        }
    }

    pub fn check_commit(&self, partition: i32, committed: i64) {
        let mut state = self.0.lock();
        let unfinished = state.before((partition, committed)).position(|it| it.finished.is_none());
        if let Some(offset) = unfinished {
            let violation = format!("the commit of {committed} passes {partition}@{offset}");
            state.fail("every record", &violation);
        }
    }

    pub fn rejections(&self) -> usize {
        self.0.lock().rejections
    }

    pub fn check_dead_letters(&self, count: usize, originals: &BTreeSet<Position>) {
        let mut state = self.0.lock();
        let mut wanted = state.records.iter().filter(|(_, record)| record.needs_dead_letter);
        if let Some((&at, _)) = wanted.find(|(at, _)| !originals.contains(at)) {
            state.fail("a dead letter for each", &format!("{at:?} has none"));
        }
        if count > state.rejections {
            state.fail("no loop", "there are more dead letters than rejections");
        }
    }

    pub fn fail(&self, rule: &'static str, violation: &str) {
        self.0.lock().fail(rule, violation);
    }

    pub fn verdict(&self) -> Result<(), String> {
        let violations: Vec<_> = self.0.lock().violations.values().cloned().collect();
        if violations.is_empty() { Ok(()) } else { Err(violations.join("\n\n")) }
    }
}

impl Attempt {
    pub fn finish(self) {
        let mut state = self.oracle.0.lock();
        let is_worker = state.members[self.member].concurrency.is_some();
        let record = state.records.get_mut(&self.at).unwrap();
        record.finished = self.assignment.map(|assignment| (assignment, wall_time()));
        // If a worker is killed before its dead letter, a poll loop may get the record instead.
        record.needs_dead_letter = record.is_bad && is_worker;
        let is_rejected = record.needs_dead_letter;
        state.rejections += usize::from(is_rejected);
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let mut state = self.oracle.0.lock();
        state.records.get_mut(&self.at).unwrap().is_running = false;
        let member = &mut state.members[self.member];
        if Some(member.running) == member.concurrency {
            member.busy_until = wall_time();
        }
        member.running -= 1;
    }
}
