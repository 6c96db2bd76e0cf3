//! Runs a machine on one partition, and keeps clients from seeing state that may be rolled back.

use crate::open_transactions::OpenTransactions;
use crate::{LogRecord, Machine, Turn};
use headwater_types::{EndOffset, ErrorCode, Now, ProducerId, Ticket};
use std::collections::VecDeque;

/// How long a response may wait for its commit, in ms. This is Apache Kafka's coordinator write timeout. A limit is
/// needed because missing replicas may never return.
const COMMIT_MAX_MS: u64 = 5_000;

/// Responses, each with the ticket of its request.
pub type Replies<R> = Vec<(Ticket, R)>;

/// The result of one step, which the partition's owner must act on.
#[must_use]
#[derive(Debug)]
pub struct Output<R, E> {
    /// If there are any, the owner must append them as one batch before any other input, and then call
    /// [`Shard::appended`] or [`Shard::append_failed`].
    pub records: Vec<LogRecord>,
    /// The responses to send now.
    pub replies: Replies<R>,
    /// Events for the broker's log. They are not rolled back if the append fails.
    pub events: Vec<E>,
}

/// A loaded machine, backed by the log of one partition that this broker leads.
pub struct Shard<M: Machine> {
    machine: M,
    open: OpenTransactions<M::Record>,
    /// The log end offset after the machine's last record.
    written: EndOffset,
    high_watermark: EndOffset,
    /// Responses that depend on uncommitted records, in offset order.
    waiting: VecDeque<Waiting<M::Response>>,
    /// Effects, each with the end offset that must be committed first. They never time out.
    effects: VecDeque<(EndOffset, M::Event)>,
    /// When the last step was taken, on the monotonic clock.
    now_ms: u64,
    /// The last step, while its records are being appended.
    unwritten: Option<Unwritten<M>>,
}

struct Waiting<R> {
    /// The end offset that must be committed first.
    end: EndOffset,
    since_ms: u64,
    replies: Replies<R>,
}

struct Unwritten<M: Machine> {
    undo: Vec<M::Record>,
    replies: Replies<M::Response>,
    effects: Vec<M::Event>,
    /// The producer, if the records belong to its transaction.
    producer: Option<ProducerId>,
    /// The step's records. Kept only if they may affect open transactions.
    records: Vec<LogRecord>,
}

impl<M: Machine> Shard<M> {
    pub(crate) fn new(
        machine: M,
        open: OpenTransactions<M::Record>,
        written: EndOffset,
        high_watermark: EndOffset,
    ) -> Self {
        let (waiting, effects) = (VecDeque::new(), VecDeque::new());
        Self {
            machine,
            open,
            written,
            high_watermark,
            waiting,
            effects,
            now_ms: 0,
            unwritten: None,
        }
    }

    /// Handles a request. Its response carries the ticket, and comes from this step or a later one.
    pub fn handle(
        &mut self,
        now: Now,
        world: &M::World,
        ticket: Ticket,
        request: M::Request,
    ) -> Output<M::Response, M::Event> {
        self.step(now, world, None, |machine, turn| machine.handle(turn, ticket, request))
    }

    /// Handles a request within a producer's transaction. The owner appends its records as a batch of that transaction,
    /// and they take effect with [`Shard::transaction_ended`].
    pub fn handle_in_transaction(
        &mut self,
        now: Now,
        world: &M::World,
        ticket: Ticket,
        request: M::Request,
        producer: ProducerId,
    ) -> Output<M::Response, M::Event> {
        self.step(now, world, Some(producer), |machine, turn| machine.handle(turn, ticket, request))
    }

    /// Reports that the owner has appended a producer's marker, and that the log now ends at `end`. Later responses
    /// wait for its commit.
    pub fn transaction_ended(&mut self, producer: ProducerId, commit: bool, end: EndOffset) {
        assert!(self.unwritten.is_none(), "the last step's records come first");
        for record in self.open.end(producer, commit) {
            self.machine.apply(record);
        }
        self.written = self.written.max(end);
    }

    /// Takes the effects whose records are committed, oldest first.
    pub fn take_effects(&mut self) -> Vec<M::Event> {
        let ready = self.effects.partition_point(|(end, _)| *end <= self.high_watermark);
        self.effects.drain(..ready).map(|(_, effect)| effect).collect()
    }

    /// Notifies the machine of an external change.
    pub fn learn(
        &mut self,
        now: Now,
        world: &M::World,
        news: M::News,
    ) -> Output<M::Response, M::Event> {
        self.step(now, world, None, |machine, turn| machine.learn(turn, news))
    }

    /// Runs the work that is due.
    pub fn tick(&mut self, now: Now, world: &M::World) -> Output<M::Response, M::Event> {
        let late = self.give_up(now.monotonic_ms);
        let mut output = self.step(now, world, None, |machine, turn| machine.tick(turn));
        output.replies.extend(late);
        output
    }

    /// When [`Shard::tick`] has something to do next, on the monotonic clock.
    pub fn next_deadline_ms(&self) -> Option<u64> {
        let late_ms = self.waiting.front().map(Waiting::late_ms);
        self.machine.next_deadline_ms().into_iter().chain(late_ms).min()
    }

    /// Fails the responses that have waited too long for a commit. Their records may still be committed.
    fn give_up(&mut self, now_ms: u64) -> Replies<M::Response> {
        let late = self.waiting.partition_point(|waiting| waiting.late_ms() <= now_ms);
        let late = self.waiting.drain(..late).flat_map(|waiting| waiting.replies);
        let error = ErrorCode::CoordinatorNotAvailable;
        late.map(|(ticket, reply)| (ticket, M::fail(reply, error))).collect()
    }

    fn step(
        &mut self,
        now: Now,
        world: &M::World,
        producer: Option<ProducerId>,
        decide: impl FnOnce(&mut M, &mut Turn<'_, M>),
    ) -> Output<M::Response, M::Event> {
        assert!(self.unwritten.is_none(), "the last step's records come first");
        self.now_ms = self.now_ms.max(now.monotonic_ms);
        let mut turn = Turn::new(now, world, &self.open, producer.is_some());
        decide(&mut self.machine, &mut turn);
        let Turn { records, undo, replies, events, effects, unwritable, .. } = turn;
        if records.is_empty() && unwritable.is_none() {
            self.queue(effects);
            return Output { records, replies: self.release(replies), events };
        }
        let concerns_open = producer.is_some() || !self.open.is_empty();
        let kept = if concerns_open { records.clone() } else { Vec::new() };
        self.unwritten = Some(Unwritten { undo, replies, effects, producer, records: kept });
        match unwritable {
            None => Output { records, replies: Vec::new(), events },
            Some(_) => {
                let replies = self.append_failed(now, world, ErrorCode::UnknownServerError);
                Output { records: Vec::new(), replies, events }
            }
        }
    }

    /// Reports that the last step's records were appended, and that the log now ends at `end`. Returns the responses to
    /// send now.
    pub fn appended(&mut self, end: EndOffset) -> Replies<M::Response> {
        let Some(Unwritten { replies, effects, producer, records, .. }) = self.unwritten.take()
        else {
            return Vec::new();
        };
        debug_assert!(end > self.written, "something was appended");
        self.written = end;
        for LogRecord { key, value } in records {
            match producer {
                // Decode the record as the loader does, so that it does not keep the request's buffer alive.
                Some(producer) => {
                    if let Ok(Some(record)) = M::decode(key.clone(), value) {
                        self.open.add(producer, key, record);
                    }
                }
                None => self.open.overwrite(&key),
            }
        }
        self.queue(effects);
        self.release(replies)
    }

    /// Rolls back the last step's records after a failed append. Returns error responses for the affected requests.
    pub fn append_failed(
        &mut self,
        now: Now,
        world: &M::World,
        error: ErrorCode,
    ) -> Replies<M::Response> {
        let Some(Unwritten { mut undo, replies, .. }) = self.unwritten.take() else {
            return Vec::new();
        };
        undo.reverse();
        let reverted: Vec<M::Record> =
            undo.into_iter().map(|record| self.machine.apply(record)).collect();
        let error = told_for(error);
        let mut failed: Replies<M::Response> =
            replies.into_iter().map(|(ticket, reply)| (ticket, M::fail(reply, error))).collect();
        if !reverted.is_empty() {
            failed.extend(self.machine.reverted(now, world, &reverted));
        }
        failed
    }

    /// Reports that the log is committed up to `high_watermark`. Returns the responses to send now.
    pub fn committed(&mut self, high_watermark: EndOffset) -> Replies<M::Response> {
        self.high_watermark = self.high_watermark.max(high_watermark);
        let ready = self.waiting.partition_point(|waiting| waiting.end <= self.high_watermark);
        self.waiting.drain(..ready).flat_map(|waiting| waiting.replies).collect()
    }

    /// Whether a response or an effect waits for [`Shard::committed`].
    pub fn awaits_commit(&self) -> bool {
        !self.waiting.is_empty()
            || self.effects.back().is_some_and(|(end, _)| *end > self.high_watermark)
    }

    /// Unloads the shard when this broker stops leading the partition. All waiting requests get `NOT_COORDINATOR`, and
    /// may or may not have taken effect.
    pub fn unload(self) -> Replies<M::Response> {
        let unwritten = self.unwritten.into_iter().flat_map(|step| step.replies);
        let answered = self.waiting.into_iter().flat_map(|one| one.replies).chain(unwritten);
        let mut told: Replies<M::Response> = answered
            .map(|(ticket, reply)| (ticket, M::fail(reply, ErrorCode::NotCoordinator)))
            .collect();
        told.extend(self.machine.abandon());
        told
    }

    /// The machine, for metrics. Some of its state may not be committed yet.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    fn queue(&mut self, effects: Vec<M::Event>) {
        self.effects.extend(effects.into_iter().map(|effect| (self.written, effect)));
    }

    /// Returns a step's responses if they can be sent now. Otherwise they wait until all written records are committed.
    fn release(&mut self, replies: Replies<M::Response>) -> Replies<M::Response> {
        if self.written <= self.high_watermark || replies.is_empty() {
            return replies;
        }
        self.waiting.push_back(Waiting { end: self.written, since_ms: self.now_ms, replies });
        Vec::new()
    }
}

impl<R> Waiting<R> {
    fn late_ms(&self) -> u64 {
        self.since_ms.saturating_add(COMMIT_MAX_MS)
    }
}

/// Maps an append error to the error for the coordinator's client. Produce errors that the client would not expect, or
/// would blame on its own request, become coordinator errors.
fn told_for(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge
        | ErrorCode::RecordListTooLarge
        | ErrorCode::InvalidFetchSize => ErrorCode::UnknownServerError,
        other => other,
    }
}
