//! All transactional ids of one partition of `__transaction_state`, with their timers.

mod deletion;

use crate::decide::{Verdict, decide, fenced};
use crate::{
    Answer, Change, ClusterView, Decision, Event, Markers, Notification, Partitions, Producer,
    Record, Request, Response, State, Transaction,
};
use bytes::Bytes;
use deletion::DELETION_MARK;
use headwater_coordinator::{LogRecord, Machine, Replies, Timers};
use headwater_protocol::wire::{DecodeError, EncodeError, Str};
use headwater_types::{ErrorCode, Now, Ticket};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The pause before a rejected append is retried, in ms.
const RETRY_MS: u64 = 100;

/// The maximum number of requests per transactional id that may wait for its transaction markers to be written. Each
/// partition leader that the producer writes to sends one such request.
const HELD_MAX: usize = 64;

/// Once a transaction's markers have been pending this long, in ms, requests get CONCURRENT_TRANSACTIONS instead of
/// waiting. Partition leaders batch the requests of several producers, so one waiting request delays the others.
const STUCK_AFTER_MS: i64 = 1_000;

/// The number of ids that one step of the expiry scan checks.
const EXPIRY_SCAN_IDS_MAX: usize = 1_000;

/// The maximum total length of the transactional ids that one step of the expiry scan deletes. The last id may exceed
/// it by 32 KiB, which still fits Kafka's default batch limit of 1 MiB.
const EXPIRED_BYTES_MAX: usize = 512 << 10;

/// The pause between two steps of the expiry scan, in ms.
const EXPIRY_SCAN_PAUSE_MS: u64 = 10;

/// The estimated memory of a transactional id without its text, of a topic in its transaction, and of a partition.
const ID_BYTES: usize = 1 << 10;
const TOPIC_BYTES: usize = 256;
const PARTITION_BYTES: usize = 16;

/// A transaction's partitions may take this much memory without a reservation, so that a full budget stops no ordinary
/// producer.
const FREE_BYTES: usize = 8 << 10;

type Turn<'a> = headwater_coordinator::Turn<'a, Transactions>;

/// The transaction coordinator's state for one `__transaction_state` partition.
#[derive(Debug, Default)]
pub struct Transactions {
    by_id: BTreeMap<Str, Transaction>,
    /// The transactional ids that have an unfinished transaction.
    open: BTreeSet<Str>,
    /// For each transactional id, the requests that wait until its markers are written, oldest first.
    held: BTreeMap<Str, Vec<HeldChange>>,
    timers: Timers<Timer>,
    /// When each open transaction times out, on the monotonic clock. A failed append does not reset the deadline.
    deadlines_ms: BTreeMap<Str, u64>,
    /// The expiry scan resumes after this id.
    expiry_cursor: Option<Str>,
}

#[derive(Debug)]
struct HeldChange {
    ticket: Ticket,
    change: Change,
    until_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// An open transaction needs attention: it has timed out, or its markers or its Complete record are missing.
    Open(Str),
    /// A request for this transactional id has timed out while it waited for the transaction markers to be written.
    Held(Str),
    /// The scan for expired transactional ids is due.
    Expiry,
}

impl Transactions {
    /// Creates a coordinator without any transactional ids.
    pub fn new() -> Self {
        Self::default()
    }

    /// All transactional ids with their states. A state's record may not be committed in the transaction log yet.
    pub fn iter(&self) -> impl Iterator<Item = (&Str, &Transaction)> {
        self.by_id.iter().filter(|(id, _)| ***id != *DELETION_MARK)
    }

    /// The number of transactional ids.
    pub fn count(&self) -> usize {
        self.by_id.len() - usize::from(self.by_id.contains_key(DELETION_MARK))
    }

    /// The ids whose transaction is not complete, with their states.
    pub fn open(&self) -> impl Iterator<Item = (&Str, &Transaction)> {
        self.open.iter().filter_map(|id| self.by_id.get_key_value(id))
    }

    /// Each transactional id with its estimated memory.
    pub fn sizes(&self) -> impl Iterator<Item = (&str, usize)> {
        self.by_id.iter().map(|(id, transaction)| {
            let name = if **id == *DELETION_MARK { "(marks of deleted ids)" } else { id };
            (name, bytes_of(id, transaction))
        })
    }

    /// The estimated memory of one transactional id.
    pub fn id_bytes(&self, id: &str) -> usize {
        self.by_id.get(id).map_or(0, |transaction| bytes_of(id, transaction))
    }

    /// The transactional id of a request that may add memory, and the estimated bytes.
    pub fn growth<'r>(&self, request: &'r Request) -> Option<(&'r str, usize)> {
        let Request::Change(id, change) = request else { return None };
        let bytes = match change {
            Change::Init { .. } if !self.by_id.contains_key(id) => ID_BYTES + id.len(),
            Change::Add { partitions, .. } => {
                let known = partitions_bytes(&self.by_id.get(id)?.partitions);
                (known + partitions_bytes(partitions)).saturating_sub(known.max(FREE_BYTES))
            }
            _ => 0,
        };
        (bytes > 0).then_some((&**id, bytes))
    }

    /// Handles a producer's request for a transactional id. Either responds, or holds the request until the previous
    /// transaction's markers are written.
    fn handle_change(&mut self, turn: &mut Turn<'_>, id: &Str, held: HeldChange) {
        if self.may_be_deleted_producer(id, &held.change) {
            return turn.reply(held.ticket, refusal(id, ErrorCode::ProducerFenced));
        }
        let current = self.by_id.get(id);
        let outcome = match decide(current, &held.change, turn.world, turn.now.wall_ms) {
            Ok(Verdict::Unchanged(producer)) => Ok(producer),
            Ok(Verdict::Next(next)) => {
                let producer = next.next_producer();
                self.transition_to(turn, id, next);
                Ok(producer)
            }
            Ok(Verdict::Hold) => return self.hold(turn, id, held),
            Ok(Verdict::Fence) => {
                turn.effect(Event::Fenced { id: id.clone() });
                self.fence(turn, id);
                return self.handle_change(turn, id, held);
            }
            Err(error) => Err(error),
        };
        turn.reply(held.ticket, Response { id: id.clone(), outcome: outcome.map(Answer::Changed) });
    }

    fn hold(&mut self, turn: &mut Turn<'_>, id: &Str, held: HeldChange) {
        let waiting = self.held.get(id).map_or(0, Vec::len);
        let age_ms = |current: &Transaction| turn.now.wall_ms.saturating_sub(current.updated_ms);
        let is_stuck = self.by_id.get(id).is_some_and(|current| age_ms(current) >= STUCK_AFTER_MS);
        if is_stuck || waiting == HELD_MAX || held.until_ms <= turn.now.monotonic_ms {
            return turn.reply(held.ticket, refusal(id, ErrorCode::ConcurrentTransactions));
        }
        self.timers.schedule(Timer::Held(id.clone()), held.until_ms);
        self.held.entry(id.clone()).or_default().push(held);
    }

    /// Retries the requests that were waiting for this transactional id's commit or abort markers to be written.
    fn retry_held(&mut self, turn: &mut Turn<'_>, id: &Str) {
        self.timers.cancel(&Timer::Held(id.clone()));
        let mut held = self.held.remove(id).unwrap_or_default();
        // Handle EndTxn requests first. A retried EndTxn belongs to the previous transaction, even if it arrived after
        // the request that begins the next one.
        held.sort_by_key(|one| !matches!(one.change, Change::End { .. }));
        for held in held {
            self.handle_change(turn, id, held);
        }
    }

    fn fence(&mut self, turn: &mut Turn<'_>, id: &Str) {
        let protocol = turn.world.settings().protocol;
        if let Some(next) =
            self.by_id.get(id).map(|current| fenced(current, protocol, turn.now.wall_ms))
        {
            self.transition_to(turn, id, next);
        }
    }

    /// Writes a transactional id's next state to the log, and updates the id's timer. For PrepareCommit or
    /// PrepareAbort, also asks for the transaction markers to be written.
    fn transition_to(&mut self, turn: &mut Turn<'_>, id: &Str, next: Transaction) {
        let state = next.state;
        match state {
            State::Ongoing => self.schedule_timer(id, &next, turn.now, turn.world, 0),
            _ => self.timers.cancel(&Timer::Open(id.clone())),
        }
        if !state.is_open() {
            self.deadlines_ms.remove(id);
        }
        turn.emit(self, Record { id: id.clone(), transaction: Some(next) });
        if state.is_prepared() {
            self.advance(turn, id);
        }
    }

    /// Sets the timer of an open transaction, at least `pause_ms` from now. An existing timer is left unchanged.
    fn schedule_timer(
        &mut self,
        id: &Str,
        transaction: &Transaction,
        now: Now,
        cluster: &dyn ClusterView,
        pause_ms: u64,
    ) {
        let earliest_ms = now.monotonic_ms.saturating_add(pause_ms);
        let at_ms = match transaction.state {
            State::Ongoing => {
                let deadline_ms = self.deadlines_ms.entry(id.clone()).or_insert_with(|| {
                    // Clamp the elapsed time, because the wall clock may have jumped, or the start time may come from
                    // another broker's clock.
                    let timeout_ms = i64::from(transaction.timeout_ms).max(0);
                    let now_ms = cluster.expiry_ms(now, timeout_ms);
                    let passed_ms =
                        now_ms.saturating_sub(transaction.started_ms).clamp(0, timeout_ms);
                    now.deadline_after(timeout_ms - passed_ms + 1)
                });
                let due_ms = earliest_ms.max(*deadline_ms);
                let interval_ms = cluster.settings().timeout_check_interval_ms.max(1);
                due_ms.checked_next_multiple_of(interval_ms).unwrap_or(due_ms)
            }
            _ => earliest_ms,
        };
        let timer = Timer::Open(id.clone());
        if transaction.state.is_open() && !self.timers.is_set(&timer) {
            self.timers.schedule(timer, at_ms);
        }
    }

    /// Advances an open transaction without a client request: completes it, requests the writing of its commit or abort
    /// markers, or aborts it after a timeout.
    fn advance(&mut self, turn: &mut Turn<'_>, id: &Str) {
        let Some(current) = self.by_id.get(id) else { return };
        match decision_of(id, current) {
            Some(_) if current.has_markers || current.partitions.is_empty() => {
                let completed = current.completed(turn.now.wall_ms);
                self.transition_to(turn, id, completed);
                self.retry_held(turn, id);
            }
            Some(decision) => {
                turn.effect(Event::WriteMarkers(Markers {
                    decision,
                    partitions: current.partitions.clone(),
                }));
            }
            None if current.state == State::Ongoing => {
                turn.effect(Event::TimedOut { id: id.clone(), timeout_ms: current.timeout_ms });
                self.fence(turn, id);
            }
            None => {}
        }
    }

    /// Runs one bounded step of the scan that deletes expired transactional ids.
    fn expire(&mut self, turn: &mut Turn<'_>) {
        let settings = turn.world.settings();
        let now_ms = turn.world.expiry_ms(turn.now, settings.expiration_ms);
        let behind = self.expiry_cursor.take().map_or(Bound::Unbounded, Bound::Excluded);
        let (mut expired, mut bytes) = (Vec::new(), 0);
        let rest = self.by_id.range::<Str, _>((behind, Bound::Unbounded));
        for (count, (id, current)) in (1..).zip(rest) {
            let idle_ms = now_ms.saturating_sub(current.updated_ms);
            if !current.state.is_open() && idle_ms >= settings.expiration_ms {
                bytes += id.len();
                expired.push(id.clone());
            }
            if count == EXPIRY_SCAN_IDS_MAX || bytes >= EXPIRED_BYTES_MAX {
                self.expiry_cursor = Some(id.clone());
                break;
            }
        }
        let pause_ms = match self.expiry_cursor {
            Some(_) => EXPIRY_SCAN_PAUSE_MS,
            None => settings.expiration_check_interval_ms.max(1),
        };
        self.timers.schedule(Timer::Expiry, turn.now.monotonic_ms.saturating_add(pause_ms));
        for id in expired {
            turn.emit(self, Record { id, transaction: None });
        }
    }
}

/// Returns the commit or abort decision of a transaction in PrepareCommit or PrepareAbort, and `None` in any other
/// state.
fn decision_of(id: &Str, current: &Transaction) -> Option<Decision> {
    Some(Decision {
        id: id.clone(),
        producer: current.producer,
        commit: current.state.commits().filter(|_| current.state.is_prepared())?,
        protocol: current.protocol,
        decided_ms: current.updated_ms,
    })
}

fn bytes_of(id: &str, transaction: &Transaction) -> usize {
    ID_BYTES + id.len() + partitions_bytes(&transaction.partitions)
}

fn partitions_bytes(partitions: &Partitions) -> usize {
    let bytes = |(topic, indexes): (&Str, &BTreeSet<i32>)| {
        TOPIC_BYTES + topic.len() + indexes.len() * PARTITION_BYTES
    };
    partitions.iter().map(bytes).sum()
}

fn refusal(id: &Str, error: ErrorCode) -> Response {
    Response { id: id.clone(), outcome: Err(error) }
}

impl Machine for Transactions {
    type Record = Record;
    type Request = Request;
    type Response = Response;
    type World = dyn ClusterView;
    type News = Notification;
    type Event = Event;

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Record>, DecodeError> {
        Record::decode(key, value).map(Some)
    }

    fn encode(record: &Record) -> Result<LogRecord, EncodeError> {
        record.encode()
    }

    fn apply(&mut self, Record { id, transaction }: Record) -> Record {
        if transaction.as_ref().is_some_and(|next| next.state.is_open()) {
            self.open.insert(id.clone());
        } else {
            self.open.remove(&id);
        }
        let before = match transaction {
            Some(transaction) => self.by_id.insert(id.clone(), transaction),
            None => self.by_id.remove(&id),
        };
        Record { id, transaction: before }
    }

    fn loaded(&mut self, now: Now, cluster: &dyn ClusterView) {
        let open: Vec<_> = self.open().map(|(id, current)| (id.clone(), current.clone())).collect();
        for (id, current) in open {
            self.schedule_timer(&id, &current, now, cluster, 0);
        }
        let interval_ms = cluster.settings().expiration_check_interval_ms;
        self.timers.schedule(Timer::Expiry, now.monotonic_ms.saturating_add(interval_ms));
    }

    fn handle(&mut self, turn: &mut Turn<'_>, ticket: Ticket, request: Request) {
        match request {
            Request::Change(id, _) | Request::Describe(id) | Request::Delete(id, _)
                if id.is_empty() =>
            {
                turn.reply(ticket, refusal(&id, ErrorCode::InvalidRequest));
            }
            Request::Change(id, change) => {
                // Reuse the stored transactional id or copy it, because `id` is a slice that would keep the whole
                // request buffer in memory.
                let stored_id =
                    self.by_id.get_key_value(&id).map(|(stored_id, _)| stored_id.clone());
                let id = stored_id.unwrap_or_else(|| Str::from(&*id));
                let until_ms =
                    turn.now.monotonic_ms.saturating_add(turn.world.settings().hold_max_ms);
                self.handle_change(turn, &id, HeldChange { ticket, change, until_ms });
            }
            Request::Describe(id) => {
                let current = self.by_id.get(&id).ok_or(ErrorCode::TransactionalIdNotFound);
                let outcome = current.map(|current| Answer::Described(Box::new(current.clone())));
                turn.reply(ticket, Response { id, outcome });
            }
            Request::Delete(id, deletion) => {
                let outcome = self.delete(turn, &id, deletion).map(Answer::Deleted);
                turn.reply(ticket, Response { id, outcome });
            }
            Request::List(filter) => {
                let now_ms = turn.now.wall_ms;
                let passed =
                    self.iter().filter(|(id, current)| filter.matches(id, current, now_ms));
                let listed =
                    passed.map(|(id, current)| (id.clone(), current.producer.id, current.state));
                turn.reply(
                    ticket,
                    Response { id: Str::new(), outcome: Ok(Answer::Listed(listed.collect())) },
                );
            }
        }
    }

    fn learn(&mut self, turn: &mut Turn<'_>, notification: Notification) {
        let (Notification::MarkersWritten(decision) | Notification::MarkersStale(decision)) =
            &notification;
        let id = &decision.id;
        let current = self.by_id.get_mut(id);
        let Some(current) =
            current.filter(|current| decision_of(id, current).as_ref() == Some(decision))
        else {
            return;
        };
        if matches!(notification, Notification::MarkersWritten(_)) {
            current.has_markers = true;
            return self.advance(turn, id);
        }
        // A partition rejected the marker's producer epoch, so the transaction log has lost records. Set the epoch to
        // its maximum, which forces a new producer id. Otherwise the next producer could commit a transaction that the
        // coordinator has lost track of.
        let producer = Producer::new(current.producer.id.0, i16::MAX);
        let retired =
            Transaction { producer, previous_epoch: None, ..current.completed(turn.now.wall_ms) };
        self.transition_to(turn, id, retired);
        self.retry_held(turn, id);
    }

    fn tick(&mut self, turn: &mut Turn<'_>) {
        // Run only one timer per tick. A failed append discards all of the tick's effects, such as writing transaction
        // markers, and must not discard those of other timers.
        match self.timers.pop_due(turn.now.monotonic_ms) {
            Some(Timer::Open(id)) => self.advance(turn, &id),
            Some(Timer::Held(id)) => self.retry_held(turn, &id),
            Some(Timer::Expiry) => self.expire(turn),
            None => {}
        }
    }

    fn next_deadline_ms(&self) -> Option<u64> {
        self.timers.next_ms()
    }

    fn reverted(
        &mut self,
        now: Now,
        cluster: &dyn ClusterView,
        reverted: &[Record],
    ) -> Replies<Response> {
        for Record { id, .. } in reverted {
            self.timers.cancel(&Timer::Open(id.clone()));
            match self.by_id.get(id).filter(|current| current.state.is_open()).cloned() {
                Some(current) => self.schedule_timer(id, &current, now, cluster, RETRY_MS),
                None => drop(self.deadlines_ms.remove(id)),
            }
        }
        Vec::new()
    }

    fn abandon(self) -> Replies<Response> {
        let refuse = |(id, held): (Str, Vec<HeldChange>)| {
            held.into_iter().map(move |held| (held.ticket, refusal(&id, ErrorCode::NotCoordinator)))
        };
        self.held.into_iter().flat_map(refuse).collect()
    }

    fn refuse(request: &Request, error: ErrorCode) -> Response {
        request.refuse(error)
    }

    fn fail(response: Response, error: ErrorCode) -> Response {
        refusal(&response.id, error)
    }
}
