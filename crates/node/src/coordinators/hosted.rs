//! The state machine of one partition that this broker leads, and its writes to the log.
//!
//! The machine's lock is held while its records are appended, so that the log has them in the order in which they were
//! decided. It is taken before the partition's own lock, never after. The metadata is also read under it, because a
//! machine that was notified of a change must not see the earlier state.

use super::loading::{self, LoadError};
use super::{Kind, Mailbox};
use crate::call::Call;
use crate::context::RequestContext;
use crate::error::code_of;
use crate::facts::{Fact, Facts};
use crate::node::Node;
use crate::outbox::{Outbox, Pool};
use crate::partition::{Partition, PartitionError, Promise, Proof, TransactionalBatch};
use headwater_coordinator::{Loader, LogRecord, Output, Replies, Shard};
use headwater_log::{Origin, TransactionEnd};
use headwater_protocol::records::{
    BatchBuilder, BatchError, BatchOptions, Compression, NewRecord, ProducerStamp,
};
use headwater_transaction::Producer;
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch, Now, Ticket};
use parking_lot::Mutex;
use std::sync::Arc;

/// The backoff before retrying a log that cannot be read at the moment, in ms.
const LOAD_AGAIN_MS: u64 = 50;

/// The maximum backoff, in ms. Each disk failure doubles the backoff.
const LOAD_AGAIN_MAX_MS: u64 = 30_000;

/// The state machine of one partition of an internal topic.
pub(crate) struct Hosted<K: Kind> {
    partition: Arc<Partition>,
    /// The leader epoch in which this broker leads the partition.
    epoch: LeaderEpoch,
    facts: Arc<Facts>,
    mailbox: Mailbox<K>,
    inner: Mutex<Inner<K>>,
}

struct Inner<K: Kind> {
    state: State<K>,
    /// Notifications that the machine has not received yet.
    news: Vec<K::News>,
    /// The deadline of the next scheduled call of [`Hosted::attend`], if there is one.
    attended_ms: Option<u64>,
    /// The backoff after the next failure to read the log, in ms.
    pause_ms: u64,
}

enum State<K: Kind> {
    /// Loading starts at `until_ms` or later.
    Waits { until_ms: u64 },
    /// A task reads the log.
    Loading,
    /// All of the log was read.
    Loaded(Box<Loader<K>>),
    /// The log could not be read for a possibly transient reason, or the machine is broken.
    Failed,
    /// Loaded and serving requests.
    Active(Box<Shard<K>>),
    /// Another broker now leads the partition, or it is out of service.
    Left,
    /// Out of service, because the log is damaged or has a record that cannot be decoded.
    Unreadable,
}

/// Why a machine's records were not appended.
enum WriteError {
    Batch(BatchError),
    Partition(PartitionError),
}

impl WriteError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Batch(error) => code_of(error),
            // A move between log directories is finishing. Clients retry with this coordinator.
            Self::Partition(PartitionError::Opening) => ErrorCode::CoordinatorLoadInProgress,
            Self::Partition(
                PartitionError::NotLeader
                | PartitionError::FencedEpoch { .. }
                | PartitionError::UnknownEpoch { .. },
            ) => ErrorCode::NotCoordinator,
            Self::Partition(error) => code_of(error),
        }
    }
}

/// The transaction to which the records of a request belong.
#[derive(Clone, Copy)]
pub(crate) struct InTransaction {
    pub producer: Producer,
    /// See [`TransactionalBatch::proof`].
    pub proof: Option<Proof>,
}

/// The context in which a machine runs a step.
struct Step<'a, K: Kind> {
    node: &'a Node,
    world: Arc<K::World>,
    now: Now,
    out: &'a mut Outbox,
}

impl<K: Kind> Hosted<K> {
    /// The machine of a partition that this broker leads since `epoch`. Nothing is read before
    /// [`Hosted::attend`].
    pub(super) fn new(
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
        facts: Arc<Facts>,
        mailbox: Mailbox<K>,
    ) -> Self {
        let inner = Inner {
            state: State::Waits { until_ms: 0 },
            news: Vec::new(),
            attended_ms: None,
            pause_ms: LOAD_AGAIN_MS,
        };
        Self { partition, epoch, facts, mailbox, inner: Mutex::new(inner) }
    }

    /// Whether this machine belongs to `partition` in leader epoch `epoch`.
    pub fn is_of(&self, partition: &Arc<Partition>, epoch: LeaderEpoch) -> bool {
        Arc::ptr_eq(&self.partition, partition) && self.epoch == epoch
    }

    /// The number of its partition.
    pub fn index(&self) -> i32 {
        self.partition.id().partition.0
    }

    /// The leader epoch of its partition.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The partition that holds its records.
    pub fn partition(&self) -> &Partition {
        &self.partition
    }

    /// Passes a request to the machine. The response is returned now, or delivered later as [`Kind::wake`].
    pub fn ask(
        &self,
        call: &mut Call<'_>,
        ticket: Ticket,
        request: K::Request,
        transaction: Option<InTransaction>,
    ) -> Option<K::Response> {
        let asked = (ticket, request, transaction);
        self.ask_for(call.node, Some(call.context), asked, call.now, call.out)
    }

    /// Like `ask`, for the node's own requests. [`Kind::ANSWERS_DUE`] decides where a deferred response goes.
    pub fn ask_as_node(
        &self,
        node: &Node,
        ticket: Ticket,
        request: K::Request,
        now: Now,
        out: &mut Outbox,
    ) -> Option<K::Response> {
        self.ask_for(node, None, (ticket, request, None), now, out)
    }

    fn ask_for(
        &self,
        node: &Node,
        sender: Option<&RequestContext>,
        (ticket, request, transaction): (Ticket, K::Request, Option<InTransaction>),
        now: Now,
        out: &mut Outbox,
    ) -> Option<K::Response> {
        let mut inner = self.inner.lock();
        // If the machine panics, the state stays `Failed` and the machine is reloaded.
        let mut shard = match std::mem::replace(&mut inner.state, State::Failed) {
            State::Active(shard) => shard,
            State::Left => {
                inner.state = State::Left;
                return Some(K::refuse(&request, ErrorCode::NotCoordinator));
            }
            State::Unreadable => {
                inner.state = State::Unreadable;
                return Some(K::refuse(&request, K::UNREADABLE_ERROR));
            }
            other => {
                if matches!(other, State::Failed) {
                    self.attend_now(out);
                }
                inner.state = other;
                return Some(K::refuse(&request, ErrorCode::CoordinatorLoadInProgress));
            }
        };
        let step = &mut Step { node, world: K::world(node, sender), now, out };
        let output = match transaction {
            Some(InTransaction { producer, .. }) => {
                shard.handle_in_transaction(now, &step.world, ticket, request, producer.id)
            }
            None => shard.handle(now, &step.world, ticket, request),
        };
        let mut replies = self.carry_out(&mut shard, output, transaction, step);
        inner.state = State::Active(shard);
        let own = replies.iter().position(|(to, _)| *to == ticket);
        let own = own.map(|at| replies.remove(at).1);
        self.send(replies, out);
        inner.ask_for_attention(self.index(), out);
        own
    }

    /// Begins the verification of a transaction that is to write to this partition.
    ///
    /// # Errors
    /// The code for a client of this coordinator.
    pub fn begin_verification(&self, producer: Producer, now: Now) -> Result<Proof, ErrorCode> {
        self.partition.begin_verification(producer, now).map_err(|error| match error {
            PartitionError::Opening => ErrorCode::CoordinatorLoadInProgress,
            _ => ErrorCode::NotCoordinator,
        })
    }

    /// Appends a marker, and notifies the machine.
    ///
    /// # Errors
    /// Nothing was appended. The code is that of a Produce.
    pub fn end_transaction(
        &self,
        end: TransactionEnd,
        now: Now,
        out: &mut Outbox,
    ) -> Result<Promise, ErrorCode> {
        // A machine that is being loaded could miss the marker.
        let State::Active(shard) = &mut self.inner.lock().state else {
            return Err(ErrorCode::NotLeaderOrFollower);
        };
        let promise =
            self.partition.append_marker(self.epoch, end, now, out).map_err(
                |error| match error {
                    PartitionError::FencedEpoch { .. } | PartitionError::UnknownEpoch { .. } => {
                        ErrorCode::NotLeaderOrFollower
                    }
                    other => code_of(&other),
                },
            )?;
        shard.transaction_ended(end.producer, end.marker.commit, promise.end());
        Ok(promise)
    }

    /// Does the work that is due: loads the log, delivers notifications, fires timers, and sends the responses whose
    /// records are committed.
    pub fn attend(self: &Arc<Self>, node: &Node, now: Now, out: &mut Outbox) {
        let mut inner = self.inner.lock();
        let step = &mut Step { node, world: K::world(node, None), now, out };
        if inner.attended_ms.is_some_and(|at_ms| at_ms <= now.monotonic_ms) {
            inner.attended_ms = None;
        }
        match std::mem::replace(&mut inner.state, State::Failed) {
            State::Waits { until_ms } if until_ms <= now.monotonic_ms => {
                inner.state = State::Loading;
                let hosted = Arc::clone(self);
                let task = Box::new(move |out: &mut Outbox| hosted.load(now, out));
                step.out.run_task(Pool::Open, task);
            }
            State::Failed => {
                inner.state =
                    State::Waits { until_ms: now.monotonic_ms.saturating_add(inner.pause_ms) };
            }
            State::Loaded(loader) => {
                inner.pause_ms = LOAD_AGAIN_MS;
                self.begin(&mut inner, *loader, step);
            }
            State::Active(shard) => self.work(&mut inner, shard, step),
            other @ (State::Waits { .. } | State::Loading | State::Left | State::Unreadable) => {
                inner.state = other;
            }
        }
        inner.ask_for_attention(self.index(), out);
    }

    fn attend_now(&self, out: &mut Outbox) {
        out.schedule(K::due(self.index()), None);
    }

    /// Activates the machine after its log was read.
    fn begin(&self, inner: &mut Inner<K>, loader: Loader<K>, step: &mut Step<'_, K>) {
        let high_watermark = match self.partition.committed_end(self.epoch) {
            Ok(high_watermark) => high_watermark,
            // The replica has moved to another log directory meanwhile.
            Err(PartitionError::Opening) => {
                inner.state =
                    State::Waits { until_ms: step.now.monotonic_ms.saturating_add(LOAD_AGAIN_MS) };
                return;
            }
            // The broker has lost the partition meanwhile.
            Err(_) => {
                inner.state = State::Left;
                return;
            }
        };
        let shard = Box::new(loader.finish(step.now, &step.world, high_watermark));
        self.work(inner, shard, step);
    }

    /// Does a loaded machine's background work.
    fn work(&self, inner: &mut Inner<K>, mut shard: Box<Shard<K>>, step: &mut Step<'_, K>) {
        let Ok(mut replies) = self.settle(&mut shard, step) else {
            // None of the pending records will be committed now.
            inner.state = State::Left;
            return self.send(shard.unload(), step.out);
        };
        for news in std::mem::take(&mut inner.news) {
            let output = shard.learn(step.now, &step.world, news);
            replies.extend(self.carry_out(&mut shard, output, None, step));
        }
        if shard.next_deadline_ms().is_some_and(|due_ms| due_ms <= step.now.monotonic_ms) {
            let output = shard.tick(step.now, &step.world);
            replies.extend(self.carry_out(&mut shard, output, None, step));
        }
        inner.state = State::Active(shard);
        self.send(replies, step.out);
    }

    /// Whether the machine has an expired timer that was not handled yet.
    pub fn is_due(&self, now: Now) -> bool {
        match &self.inner.lock().state {
            State::Active(shard) => {
                shard.next_deadline_ms().is_some_and(|due_ms| due_ms <= now.monotonic_ms)
            }
            _ => false,
        }
    }

    /// Queues notifications for the machine.
    pub fn tell(&self, news: &[K::News], out: &mut Outbox) {
        let mut inner = self.inner.lock();
        // Skip notifications that are already queued.
        let fresh = news.iter().filter(|one| !inner.news.contains(one)).cloned();
        let fresh: Vec<_> = fresh.collect();
        inner.news.extend(fresh);
        if matches!(inner.state, State::Active(_)) {
            self.attend_now(out);
        }
    }

    /// Calls `look` with the machine, if it is loaded.
    pub fn with_machine(&self, look: impl FnOnce(&K)) {
        if let State::Active(shard) = &self.inner.lock().state {
            look(shard.machine());
        }
    }

    /// Unloads the machine, because this broker no longer leads the partition. Waiting requests get an error that
    /// redirects their clients to the new coordinator.
    pub fn leave(&self, out: &mut Outbox) {
        let before = std::mem::replace(&mut self.inner.lock().state, State::Left);
        if let State::Active(shard) = before {
            self.send(shard.unload(), out);
        }
    }

    /// Appends the records of a step. Returns the responses that need not wait for the commit.
    fn carry_out(
        &self,
        shard: &mut Shard<K>,
        output: Output<K::Response, K::Event>,
        transaction: Option<InTransaction>,
        step: &mut Step<'_, K>,
    ) -> Replies<K::Response> {
        let Output { records, mut replies, events } = output;
        for event in events {
            K::deliver(step.node, self, event, step.out);
        }
        if !records.is_empty() {
            replies.extend(match self.append(&records, transaction, step) {
                Ok(end) => shard.appended(end),
                Err(error) => shard.append_failed(step.now, &step.world, error.code()),
            });
        }
        // If the partition went out of service meanwhile, `attend` runs anyway and handles the error.
        replies.extend(self.settle(shard, step).unwrap_or_default());
        replies
    }

    /// Delivers the effects and returns the responses whose records are committed. If others remain, `attend` runs
    /// again at the next commit.
    fn settle(
        &self,
        shard: &mut Shard<K>,
        step: &mut Step<'_, K>,
    ) -> Result<Replies<K::Response>, PartitionError> {
        let mut replies = committed(shard, self.partition.committed_end(self.epoch))?;
        if shard.awaits_commit() {
            let end = self.partition.watch_commits(self.epoch, K::due(self.index()));
            replies.extend(committed(shard, end)?);
        }
        for effect in shard.take_effects() {
            K::deliver(step.node, self, effect, step.out);
        }
        Ok(replies)
    }

    fn append(
        &self,
        records: &[LogRecord],
        transaction: Option<InTransaction>,
        step: &mut Step<'_, K>,
    ) -> Result<EndOffset, WriteError> {
        let stamp = |Producer { id, epoch }| ProducerStamp { id, epoch, base_sequence: 0 };
        let mut batch = BatchBuilder::new(BatchOptions {
            compression: Compression { codec: K::codec(step.node), level: None },
            producer: transaction.map(|one| stamp(one.producer)),
            transactional: transaction.is_some(),
            ..BatchOptions::default()
        });
        for LogRecord { key, value } in records {
            let record = NewRecord {
                timestamp: step.now.wall_ms,
                key: Some(key),
                value: value.as_deref(),
                ..NewRecord::default()
            };
            batch.push(record).map_err(WriteError::Batch)?;
        }
        let batch = batch.finish().map_err(WriteError::Batch)?;
        let (partition, min_in_sync) = (&self.partition, Some(self.partition.min_in_sync()));
        let appended = match transaction {
            Some(InTransaction { proof, .. }) => {
                let batch = TransactionalBatch {
                    batch,
                    origin: Origin::Coordinator,
                    proof,
                    begins_at_zero: false,
                };
                partition.append_transactional(self.epoch, batch, min_in_sync, step.now, step.out)
            }
            None => {
                partition.append_in_epoch(self.epoch, vec![batch], min_in_sync, step.now, step.out)
            }
        };
        appended.map(|appended| EndOffset::after(appended.last)).map_err(WriteError::Partition)
    }

    fn send(&self, replies: Replies<K::Response>, out: &mut Outbox) {
        if let Some(due) = K::ANSWERS_DUE.filter(|_| !replies.is_empty()) {
            self.mailbox.lock().extend(replies);
            return out.schedule(due, None);
        }
        for (ticket, response) in replies {
            out.resume(ticket, K::wake(self.index(), response));
        }
    }

    /// Reads the log. Runs as a task.
    fn load(&self, now: Now, out: &mut Outbox) {
        // The guard ends the loading state even after a panic, so that clients do not wait forever.
        let mut ends = EndsLoading { hosted: self, state: Some(State::Left), out };
        let loaded = loading::load(&self.partition, self.epoch, now, ends.out);
        ends.state = Some(match loaded {
            Ok(loader) => {
                let skipped = loader.skipped();
                if let Some((offset, problem)) = &skipped.first {
                    self.facts.note(Fact::GroupRecordsSkipped {
                        replica: self.partition.replica(),
                        count: skipped.count,
                        first: *offset,
                        problem: problem.clone(),
                    });
                }
                State::Loaded(Box::new(loader))
            }
            Err(LoadError::Later) => State::Failed,
            Err(LoadError::NotLeader) => State::Left,
            Err(LoadError::Disk(problem)) => {
                let mut inner = self.inner.lock();
                inner.pause_ms = inner.pause_ms.saturating_mul(2).min(LOAD_AGAIN_MAX_MS);
                self.note_not_loaded(problem);
                State::Failed
            }
            Err(LoadError::Unreadable(problem)) => {
                self.note_not_loaded(problem);
                State::Unreadable
            }
        });
    }

    fn note_not_loaded(&self, problem: String) {
        self.facts.note(Fact::GroupsNotLoaded { replica: self.partition.replica(), problem });
    }
}

/// The responses whose records are committed up to `end`. There is no open log for a moment while a move between log
/// directories finishes, and after it until the first record.
fn committed<K: Kind>(
    shard: &mut Shard<K>,
    end: Result<EndOffset, PartitionError>,
) -> Result<Replies<K::Response>, PartitionError> {
    match end {
        Err(PartitionError::Opening) => Ok(Vec::new()),
        end => Ok(shard.committed(end?)),
    }
}

/// A guard that stores the result of loading when it is dropped.
struct EndsLoading<'a, K: Kind> {
    hosted: &'a Hosted<K>,
    state: Option<State<K>>,
    out: &'a mut Outbox,
}

impl<K: Kind> Drop for EndsLoading<'_, K> {
    fn drop(&mut self) {
        let mut inner = self.hosted.inner.lock();
        if matches!(inner.state, State::Loading)
            && let Some(state) = self.state.take()
        {
            inner.state = state;
            self.hosted.attend_now(self.out);
        }
    }
}

impl<K: Kind> Inner<K> {
    /// Schedules `attend` for the next deadline, unless it is already scheduled by then.
    fn ask_for_attention(&mut self, partition: i32, out: &mut Outbox) {
        let due_ms = match &self.state {
            State::Active(shard) => shard.next_deadline_ms(),
            State::Waits { until_ms } => Some(*until_ms),
            State::Loading | State::Loaded(_) | State::Failed | State::Left | State::Unreadable => {
                None
            }
        };
        if let Some(due_ms) = due_ms
            && self.attended_ms.is_none_or(|at_ms| at_ms > due_ms)
        {
            self.attended_ms = Some(due_ms);
            out.schedule(K::due(partition), Some(due_ms));
        }
    }
}
