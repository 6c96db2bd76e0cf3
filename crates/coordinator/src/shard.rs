//! A machine at work on one partition: sees to it that nobody learns what may be taken back.

use crate::open_transactions::OpenTransactions;
use crate::{LogRecord, Machine, Turn};
use headwater_types::{EndOffset, ErrorCode, Now, ProducerId, Ticket};
use std::collections::VecDeque;

/// How long an answer may wait for its commit, in ms: as long as Apache Kafka lets a coordinator's write take. The
/// replicas that are missing may stay away for good.
const COMMIT_MAX_MS: u64 = 5_000;

/// Answers with those who get them.
pub type Replies<R> = Vec<(Ticket, R)>;

/// What one step asks for.
#[must_use]
#[derive(Debug)]
pub struct Output<R, E> {
    /// Where not empty, to be appended to the partition as one batch, before anything else is handed
    /// in; then [`Shard::appended`] or [`Shard::append_failed`] must follow.
    pub records: Vec<LogRecord>,
    /// To be sent now.
    pub replies: Replies<R>,
    /// What has happened, for the broker's log. It is not taken back when an append fails.
    pub events: Vec<E>,
}

/// A loaded machine, the newest record of which stands in the log of one partition that is led here.
pub struct Shard<M: Machine> {
    machine: M,
    open: OpenTransactions<M::Record>,
    /// The end of the log behind the machine's last record.
    written: EndOffset,
    high_watermark: EndOffset,
    /// Answers that rest on records that are not committed yet, in the order of their offsets.
    waiting: VecDeque<Waiting<M::Response>>,
    /// Effects, each with the end that must be committed first. They wait without a limit.
    effects: VecDeque<(EndOffset, M::Event)>,
    /// When the last step was taken, on the monotonic clock.
    now_ms: u64,
    /// The last step, while its records are being appended.
    unwritten: Option<Unwritten<M>>,
}

struct Waiting<R> {
    /// What must be committed first.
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
    /// Empty unless they concern open transactions.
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

    /// Hands a request in. It is answered under its ticket, here or in a later step.
    pub fn handle(
        &mut self,
        now: Now,
        world: &M::World,
        ticket: Ticket,
        request: M::Request,
    ) -> Output<M::Response, M::Event> {
        self.step(now, world, None, |machine, turn| machine.handle(turn, ticket, request))
    }

    /// Hands in a request of a producer's transaction. The owner appends its records as a batch of that transaction, and
    /// they take effect with [`Shard::transaction_ended`].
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

    /// The owner has appended a producer's marker, and the log ends at `end` now. Later answers wait for its commit.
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

    /// Tells what has happened elsewhere.
    pub fn learn(
        &mut self,
        now: Now,
        world: &M::World,
        news: M::News,
    ) -> Output<M::Response, M::Event> {
        self.step(now, world, None, |machine, turn| machine.learn(turn, news))
    }

    /// Does what is due.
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

    /// Takes the answers that have waited too long for a commit. What they say may still be committed.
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

    /// The records of the last step stand in the log, which ends at `end` now. Returns what can be
    /// sent at once.
    pub fn appended(&mut self, end: EndOffset) -> Replies<M::Response> {
        let Some(Unwritten { replies, effects, producer, records, .. }) = self.unwritten.take()
        else {
            return Vec::new();
        };
        debug_assert!(end > self.written, "something was appended");
        self.written = end;
        for LogRecord { key, value } in records {
            match producer {
                // Read as the loader reads it. So the record keeps no request in memory.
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

    /// The records of the last step could not be appended, and are taken back. Returns what those are
    /// told who would have been answered.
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

    /// The log is committed up to `high_watermark`. Returns what can be sent now.
    pub fn committed(&mut self, high_watermark: EndOffset) -> Replies<M::Response> {
        self.high_watermark = self.high_watermark.max(high_watermark);
        let ready = self.waiting.partition_point(|waiting| waiting.end <= self.high_watermark);
        self.waiting.drain(..ready).flat_map(|waiting| waiting.replies).collect()
    }

    /// Whether an answer or an effect waits for [`Shard::committed`].
    pub fn awaits_commit(&self) -> bool {
        !self.waiting.is_empty()
            || self.effects.back().is_some_and(|(end, _)| *end > self.high_watermark)
    }

    /// The partition is not led here any more. Everybody who still waits is sent to the new
    /// coordinator: what they asked for may have been done or not.
    pub fn unload(self) -> Replies<M::Response> {
        let unwritten = self.unwritten.into_iter().flat_map(|step| step.replies);
        let answered = self.waiting.into_iter().flat_map(|one| one.replies).chain(unwritten);
        let mut told: Replies<M::Response> = answered
            .map(|(ticket, reply)| (ticket, M::fail(reply, ErrorCode::NotCoordinator)))
            .collect();
        told.extend(self.machine.abandon());
        told
    }

    /// The machine, for figures: some of what it holds may not be committed yet.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    fn queue(&mut self, effects: Vec<M::Event>) {
        self.effects.extend(effects.into_iter().map(|effect| (self.written, effect)));
    }

    /// Returns the replies of a step that can be sent now. The others wait for the commit of all that stands.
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

/// What a client of the coordinator is told when its partition refuses an append: errors of Produce
/// that it would not expect, or would take for its own, become the coordinator's.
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
