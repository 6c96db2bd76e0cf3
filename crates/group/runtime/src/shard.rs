//! Runs a coordinator's state machine on one partition, and keeps clients from seeing state that may be rolled back.

use crate::open_transactions::OpenTransactions;
use crate::{LogRecord, Machine, Turn};
use headwater_types::{EndOffset, ErrorCode, Now, ProducerId, Ticket};
use std::collections::VecDeque;

/// How long a response may wait for its commit, in ms. This is Apache Kafka's coordinator write timeout. A limit is
/// needed because missing replicas may never return.
const COMMIT_TIMEOUT_MS: u64 = 5_000;

/// Responses, each with the ticket of its request.
pub type Replies<R> = Vec<(Ticket, R)>;

/// The result of handling one input: records to append, responses to send and events to log. The partition's owner must
/// act on it.
#[must_use]
#[derive(Debug)]
pub struct Output<R, E> {
    /// The records to append. If there are any, the owner must append them as one batch before it passes in any other
    /// input, and then call [`Shard::appended`] or [`Shard::append_failed`].
    pub records: Vec<LogRecord>,
    /// The responses to send now.
    pub replies: Replies<R>,
    /// Events for the broker to log. They are not rolled back if the append fails.
    pub events: Vec<E>,
}

/// A loaded machine, backed by the log of one partition that this broker leads.
pub struct Shard<M: Machine> {
    machine: M,
    open_transactions: OpenTransactions<M::Record>,
    /// The offset after the last record that the state machine has loaded or written.
    log_end: EndOffset,
    high_watermark: EndOffset,
    /// Responses that depend on uncommitted records, in offset order.
    deferred: VecDeque<DeferredReplies<M::Response>>,
    /// Actions that the machine has requested from the broker, each with the end offset that must be committed first.
    /// They never time out.
    effects: VecDeque<(EndOffset, M::Event)>,
    /// When the machine last handled an input, on the monotonic clock.
    now_ms: u64,
    /// The undo records, responses and effects of the last input, held until the owner reports whether its records were
    /// appended.
    pending_append: Option<PendingAppend<M>>,
}

struct DeferredReplies<R> {
    /// The replies are sent once the high watermark reaches this offset.
    end: EndOffset,
    since_ms: u64,
    replies: Replies<R>,
}

struct PendingAppend<M: Machine> {
    undo: Vec<M::Record>,
    replies: Replies<M::Response>,
    effects: Vec<M::Event>,
    /// The producer, if the records belong to its transaction.
    producer: Option<ProducerId>,
    /// The records being appended. Kept only if they may add to or supersede the records of open transactions.
    records: Vec<LogRecord>,
}

impl<M: Machine> Shard<M> {
    pub(crate) fn new(
        machine: M,
        open_transactions: OpenTransactions<M::Record>,
        log_end: EndOffset,
        high_watermark: EndOffset,
    ) -> Self {
        let (deferred, effects) = (VecDeque::new(), VecDeque::new());
        Self {
            machine,
            open_transactions,
            log_end,
            high_watermark,
            deferred,
            effects,
            now_ms: 0,
            pending_append: None,
        }
    }

    /// Handles a request. Its response carries the ticket, and comes from this step or a later one.
    pub fn handle(
        &mut self,
        now: Now,
        cluster: &M::World,
        ticket: Ticket,
        request: M::Request,
    ) -> Output<M::Response, M::Event> {
        self.step(now, cluster, None, |machine, turn| machine.handle(turn, ticket, request))
    }

    /// Handles a request within a producer's transaction. The owner appends its records as a batch of that transaction,
    /// and they take effect with [`Shard::transaction_ended`].
    pub fn handle_in_transaction(
        &mut self,
        now: Now,
        cluster: &M::World,
        ticket: Ticket,
        request: M::Request,
        producer: ProducerId,
    ) -> Output<M::Response, M::Event> {
        self.step(now, cluster, Some(producer), |machine, turn| {
            machine.handle(turn, ticket, request)
        })
    }

    /// Reports that the partition's owner has appended a producer's commit or abort marker, and that the log now ends
    /// at `end`. Later responses wait until the high watermark passes the marker.
    pub fn transaction_ended(&mut self, producer: ProducerId, commit: bool, end: EndOffset) {
        assert!(self.pending_append.is_none(), "the last step's records come first");
        for record in self.open_transactions.end(producer, commit) {
            self.machine.apply(record);
        }
        self.log_end = self.log_end.max(end);
    }

    /// Removes and returns the effects that the state machine requested with `Turn::effect`, oldest first. An effect is
    /// returned only once its records are committed.
    pub fn take_effects(&mut self) -> Vec<M::Event> {
        let ready = self.effects.partition_point(|(end, _)| *end <= self.high_watermark);
        self.effects.drain(..ready).map(|(_, effect)| effect).collect()
    }

    /// Notifies the machine of an external change.
    pub fn notify(
        &mut self,
        now: Now,
        cluster: &M::World,
        notification: M::News,
    ) -> Output<M::Response, M::Event> {
        self.step(now, cluster, None, |machine, turn| machine.learn(turn, notification))
    }

    /// Runs the work that is due.
    pub fn tick(&mut self, now: Now, cluster: &M::World) -> Output<M::Response, M::Event> {
        let expired = self.expire_deferred(now.monotonic_ms);
        let mut output = self.step(now, cluster, None, |machine, turn| machine.tick(turn));
        output.replies.extend(expired);
        output
    }

    /// When [`Shard::tick`] has something to do next, on the monotonic clock.
    pub fn next_deadline_ms(&self) -> Option<u64> {
        let deadline_ms = self.deferred.front().map(DeferredReplies::deadline_ms);
        self.machine.next_deadline_ms().into_iter().chain(deadline_ms).min()
    }

    /// Fails the responses that have waited too long for a commit. Their records may still be committed later.
    fn expire_deferred(&mut self, now_ms: u64) -> Replies<M::Response> {
        let expired = self.deferred.partition_point(|deferred| deferred.deadline_ms() <= now_ms);
        let expired = self.deferred.drain(..expired).flat_map(|deferred| deferred.replies);
        let error = ErrorCode::CoordinatorNotAvailable;
        expired.map(|(ticket, reply)| (ticket, M::fail(reply, error))).collect()
    }

    fn step(
        &mut self,
        now: Now,
        cluster: &M::World,
        producer: Option<ProducerId>,
        decide: impl FnOnce(&mut M, &mut Turn<'_, M>),
    ) -> Output<M::Response, M::Event> {
        assert!(self.pending_append.is_none(), "the last step's records come first");
        self.now_ms = self.now_ms.max(now.monotonic_ms);
        let mut turn = Turn::new(now, cluster, &self.open_transactions, producer.is_some());
        decide(&mut self.machine, &mut turn);
        let Turn { records, undo, replies, events, effects, encode_error, .. } = turn;
        if records.is_empty() && encode_error.is_none() {
            self.defer_effects(effects);
            return Output { records, replies: self.release_or_defer(replies), events };
        }
        let concerns_open = producer.is_some() || !self.open_transactions.is_empty();
        let kept = if concerns_open { records.clone() } else { Vec::new() };
        self.pending_append =
            Some(PendingAppend { undo, replies, effects, producer, records: kept });
        match encode_error {
            None => Output { records, replies: Vec::new(), events },
            Some(_) => {
                let replies = self.append_failed(now, cluster, ErrorCode::UnknownServerError);
                Output { records: Vec::new(), replies, events }
            }
        }
    }

    /// Reports that the last step's records were appended, and that the log now ends at `end`. Returns the responses to
    /// send now.
    pub fn appended(&mut self, end: EndOffset) -> Replies<M::Response> {
        let Some(PendingAppend { replies, effects, producer, records, .. }) =
            self.pending_append.take()
        else {
            return Vec::new();
        };
        debug_assert!(end > self.log_end, "something was appended");
        self.log_end = end;
        for LogRecord { key, value } in records {
            match producer {
                // Decode the record from its encoded bytes, as the loader does. The original record may point into the
                // request's buffer, and storing it would keep that buffer alive.
                Some(producer) => {
                    if let Ok(Some(record)) = M::decode(key.clone(), value) {
                        self.open_transactions.add(producer, key, record);
                    }
                }
                None => self.open_transactions.overwrite(&key),
            }
        }
        self.defer_effects(effects);
        self.release_or_defer(replies)
    }

    /// Rolls back the last step's records after a failed append. Returns error responses for the affected requests.
    pub fn append_failed(
        &mut self,
        now: Now,
        cluster: &M::World,
        error: ErrorCode,
    ) -> Replies<M::Response> {
        let Some(PendingAppend { mut undo, replies, .. }) = self.pending_append.take() else {
            return Vec::new();
        };
        undo.reverse();
        let reverted: Vec<M::Record> =
            undo.into_iter().map(|record| self.machine.apply(record)).collect();
        let fail = |reply| match error {
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => M::fail_oversized(reply),
            _ => M::fail(reply, coordinator_error(error)),
        };
        let mut failed: Replies<M::Response> =
            replies.into_iter().map(|(ticket, reply)| (ticket, fail(reply))).collect();
        if !reverted.is_empty() {
            failed.extend(self.machine.reverted(now, cluster, &reverted));
        }
        failed
    }

    /// Reports that the log is committed up to `high_watermark`. Returns the responses to send now.
    pub fn committed(&mut self, high_watermark: EndOffset) -> Replies<M::Response> {
        self.high_watermark = self.high_watermark.max(high_watermark);
        let ready = self.deferred.partition_point(|deferred| deferred.end <= self.high_watermark);
        self.deferred.drain(..ready).flat_map(|deferred| deferred.replies).collect()
    }

    /// Whether a response or an effect waits for [`Shard::committed`].
    pub fn awaits_commit(&self) -> bool {
        !self.deferred.is_empty()
            || self.effects.back().is_some_and(|(end, _)| *end > self.high_watermark)
    }

    /// Unloads the shard when this broker stops leading the partition. All waiting requests get `NOT_COORDINATOR`, and
    /// may or may not have taken effect.
    pub fn unload(self) -> Replies<M::Response> {
        let unwritten = self.pending_append.into_iter().flat_map(|step| step.replies);
        let answered = self.deferred.into_iter().flat_map(|one| one.replies).chain(unwritten);
        let mut replies: Replies<M::Response> = answered
            .map(|(ticket, reply)| (ticket, M::fail(reply, ErrorCode::NotCoordinator)))
            .collect();
        replies.extend(self.machine.abandon());
        replies
    }

    /// The machine, for metrics. Some of its state may not be committed yet.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// The records of open transactions, which the machine has not applied.
    pub fn pending_records(&self) -> impl Iterator<Item = &M::Record> {
        self.open_transactions.records()
    }

    /// The responses that wait for a commit.
    pub fn deferred_responses(&self) -> impl Iterator<Item = &M::Response> {
        self.deferred.iter().flat_map(|deferred| &deferred.replies).map(|(_, response)| response)
    }

    fn defer_effects(&mut self, effects: Vec<M::Event>) {
        self.effects.extend(effects.into_iter().map(|effect| (self.log_end, effect)));
    }

    /// Returns a step's responses if they can be sent now. Otherwise they wait until all written records are committed.
    fn release_or_defer(&mut self, replies: Replies<M::Response>) -> Replies<M::Response> {
        if self.log_end <= self.high_watermark || replies.is_empty() {
            return replies;
        }
        self.deferred.push_back(DeferredReplies {
            end: self.log_end,
            since_ms: self.now_ms,
            replies,
        });
        Vec::new()
    }
}

impl<R> DeferredReplies<R> {
    fn deadline_ms(&self) -> u64 {
        self.since_ms.saturating_add(COMMIT_TIMEOUT_MS)
    }
}

/// Maps an append error to the error for the coordinator's client. Produce errors that the client would not expect, or
/// would blame on its own request, become coordinator errors.
fn coordinator_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::InvalidFetchSize => ErrorCode::UnknownServerError,
        other => other,
    }
}
