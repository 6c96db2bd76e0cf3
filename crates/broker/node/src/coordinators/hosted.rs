//! The coordinator state machine for one internal topic partition that this broker leads, and its writes to that
//! partition's log.
//!
//! The machine's lock is held while its records are appended, so that the log has them in the order in which they were
//! decided. That lock is taken before the partition's lock, never after. The metadata is also read under the machine's
//! lock, because a machine that was notified of a change must not see the earlier state.

use super::budget::must_postpone;
use super::loading::{self, LoadError};
use super::{CoordinatorKind, Mailbox, OversizedWrite};
use crate::call::Call;
use crate::context::RequestContext;
use crate::error::code_of;
use crate::events::{NodeEvent, NodeEvents};
use crate::node::Node;
use crate::outbox::{Outbox, Pool};
use crate::partition::{
    Partition, PartitionError, PendingAppend, TransactionalBatch, VerificationGuard,
};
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
const LOAD_RETRY_MS: u64 = 50;

/// The maximum backoff, in ms. Each disk failure doubles the backoff.
const LOAD_RETRY_MAX_MS: u64 = 30_000;

/// The state machine of one partition of an internal topic.
pub(crate) struct HostedMachine<K: CoordinatorKind> {
    partition: Arc<Partition>,
    /// The leader epoch in which this broker leads the partition.
    epoch: LeaderEpoch,
    pub(super) events: Arc<NodeEvents>,
    mailbox: Mailbox<K>,
    inner: Mutex<Inner<K>>,
}

struct Inner<K: CoordinatorKind> {
    state: State<K>,
    /// Notifications not yet delivered to the coordinator's state machine.
    notifications: Vec<K::News>,
    /// The deadline of the next scheduled call of [`HostedMachine::poll`], if there is one.
    next_poll_ms: Option<u64>,
    /// The backoff after the next failure to read the log, in ms.
    backoff_ms: u64,
}

enum State<K: CoordinatorKind> {
    /// Loading starts at `until_ms` or later.
    AwaitingLoad { until_ms: u64 },
    /// A task is reading the log to rebuild the coordinator's state.
    Loading,
    /// All of the log was read.
    Loaded(Box<Loader<K>>),
    /// The coordinator must be loaded again: reading the log failed for a possibly transient reason, or the state
    /// machine is broken.
    Failed,
    /// Loaded and serving requests.
    Active(Box<Shard<K>>),
    /// The partition is out of service, or another broker now leads it.
    Unloaded,
    /// Out of service, because the log is damaged or has a record that cannot be decoded.
    Unreadable,
}

/// Why the records of a coordinator's state machine were not appended.
enum WriteError {
    Batch(BatchError),
    Partition(PartitionError),
}

impl WriteError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Batch(error) => code_of(error),
            // The log is being reopened at the end of a move between log directories. This error makes clients retry on
            // the same coordinator.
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
pub(crate) struct TransactionContext {
    pub producer: Producer,
    /// See [`TransactionalBatch::guard`].
    pub guard: Option<VerificationGuard>,
}

/// The context in which a coordinator state machine handles one request, notification or timer.
struct Step<'a, K: CoordinatorKind> {
    node: &'a Node,
    cluster: Arc<K::World>,
    now: Now,
    out: &'a mut Outbox,
}

impl<K: CoordinatorKind> HostedMachine<K> {
    /// Creates the coordinator state machine for a partition that this broker leads in `epoch`. Loading the log begins
    /// with [`HostedMachine::poll`].
    pub(super) fn new(
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
        events: Arc<NodeEvents>,
        mailbox: Mailbox<K>,
    ) -> Self {
        let inner = Inner {
            state: State::AwaitingLoad { until_ms: 0 },
            notifications: Vec::new(),
            next_poll_ms: None,
            backoff_ms: LOAD_RETRY_MS,
        };
        Self { partition, epoch, events, mailbox, inner: Mutex::new(inner) }
    }

    /// Whether this state machine belongs to `partition` in leader epoch `epoch`.
    pub fn belongs_to(&self, partition: &Arc<Partition>, epoch: LeaderEpoch) -> bool {
        Arc::ptr_eq(&self.partition, partition) && self.epoch == epoch
    }

    /// The index of the internal topic partition that this coordinator serves.
    pub fn index(&self) -> i32 {
        self.partition.id().partition.0
    }

    /// The leader epoch of the internal topic partition that this coordinator serves.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The internal topic partition that stores this coordinator's records.
    pub fn partition(&self) -> &Partition {
        &self.partition
    }

    /// Passes a request to the coordinator's state machine. The response is either returned now, or delivered later
    /// through [`CoordinatorKind::wake`].
    pub fn handle_request(
        &self,
        call: &mut Call<'_>,
        ticket: Ticket,
        request: K::Request,
        transaction: Option<TransactionContext>,
    ) -> Option<K::Response> {
        let requested = (ticket, request, transaction);
        self.handle_request_from(call.node, Some(call.context), requested, call.now, call.out)
    }

    /// Like `handle_request`, for the node's own requests. [`CoordinatorKind::RESPONSE_TIMER`] decides where a deferred response goes.
    pub fn handle_internal_request(
        &self,
        node: &Node,
        ticket: Ticket,
        request: K::Request,
        now: Now,
        out: &mut Outbox,
    ) -> Option<K::Response> {
        self.handle_request_from(node, None, (ticket, request, None), now, out)
    }

    fn handle_request_from(
        &self,
        node: &Node,
        sender: Option<&RequestContext>,
        (ticket, mut request, transaction): (Ticket, K::Request, Option<TransactionContext>),
        now: Now,
        out: &mut Outbox,
    ) -> Option<K::Response> {
        let limit = K::coordinator(node).budget_size(&node.view().settings);
        if let Some(limit) = limit {
            let principal = sender.map(|sender| &*sender.principal);
            let fits = |request: &K::Request| {
                K::coordinator(node).admit(
                    self,
                    principal,
                    (request, transaction.is_some()),
                    limit,
                    now,
                )
            };
            let is_admitted = fits(&request) || (K::drop_hints(&mut request) && fits(&request));
            if !is_admitted {
                return Some(K::refuse(&request, K::coordinator(node).refusal()));
            }
        }
        let mut inner = self.inner.lock();
        // Set the state to `Failed` while the request is handled, so that a panic causes the state machine to be
        // reloaded.
        let mut shard = match std::mem::replace(&mut inner.state, State::Failed) {
            State::Active(shard) => shard,
            State::Unloaded => {
                inner.state = State::Unloaded;
                return Some(K::refuse(&request, ErrorCode::NotCoordinator));
            }
            State::Unreadable => {
                inner.state = State::Unreadable;
                return Some(K::refuse(&request, K::UNREADABLE_ERROR));
            }
            other => {
                if matches!(other, State::Failed) {
                    self.schedule_poll_now(out);
                }
                inner.state = other;
                return Some(K::refuse(&request, ErrorCode::CoordinatorLoadInProgress));
            }
        };
        if limit.is_some_and(|limit| must_postpone(&shard, &request, limit)) {
            inner.state = State::Active(shard);
            return Some(K::refuse(&request, ErrorCode::CoordinatorLoadInProgress));
        }
        let step = &mut Step { node, cluster: K::cluster_view(node, sender), now, out };
        let output = match transaction {
            Some(TransactionContext { producer, .. }) => {
                shard.handle_in_transaction(now, &step.cluster, ticket, request, producer.id)
            }
            None => shard.handle(now, &step.cluster, ticket, request),
        };
        let mut replies = self.apply_output(&mut shard, output, transaction, step);
        inner.state = State::Active(shard);
        let own = replies.iter().position(|(to, _)| *to == ticket);
        let own = own.map(|at| replies.remove(at).1);
        self.send(replies, out);
        inner.schedule_poll(self.index(), out);
        own
    }

    /// Begins to verify a producer's transaction before it writes to this partition.
    ///
    /// # Errors
    /// Returns the error code to send to the coordinator's client.
    pub fn begin_verification(
        &self,
        producer: Producer,
        now: Now,
    ) -> Result<VerificationGuard, ErrorCode> {
        self.partition.begin_verification(producer, now).map_err(|error| match error {
            PartitionError::Opening => ErrorCode::CoordinatorLoadInProgress,
            _ => ErrorCode::NotCoordinator,
        })
    }

    /// Appends a transaction marker, and notifies the state machine that the transaction has ended.
    ///
    /// # Errors
    /// Nothing was appended. The error code is the one that a Produce would get.
    pub fn end_transaction(
        &self,
        end: TransactionEnd,
        now: Now,
        out: &mut Outbox,
    ) -> Result<PendingAppend, ErrorCode> {
        // Reject the marker unless the coordinator is active, because one that is still loading the log could miss it.
        let State::Active(shard) = &mut self.inner.lock().state else {
            return Err(ErrorCode::NotLeaderOrFollower);
        };
        let pending_append = self.partition.append_marker(self.epoch, end, now, out).map_err(
            |error| match error {
                PartitionError::FencedEpoch { .. } | PartitionError::UnknownEpoch { .. } => {
                    ErrorCode::NotLeaderOrFollower
                }
                other => code_of(&other),
            },
        )?;
        shard.transaction_ended(end.producer, end.marker.commit, pending_append.end());
        Ok(pending_append)
    }

    /// Does the work that is due: loads the log, delivers notifications, fires timers, and sends the responses whose
    /// records are committed.
    pub fn poll(self: &Arc<Self>, node: &Node, now: Now, out: &mut Outbox) {
        let mut inner = self.inner.lock();
        let step = &mut Step { node, cluster: K::cluster_view(node, None), now, out };
        if inner.next_poll_ms.is_some_and(|at_ms| at_ms <= now.monotonic_ms) {
            inner.next_poll_ms = None;
        }
        match std::mem::replace(&mut inner.state, State::Failed) {
            State::AwaitingLoad { until_ms } if until_ms <= now.monotonic_ms => {
                inner.state = State::Loading;
                let hosted = Arc::clone(self);
                let task = Box::new(move |out: &mut Outbox| hosted.load(now, out));
                step.out.run_task(Pool::Open, task);
            }
            State::Failed => {
                inner.state = State::AwaitingLoad {
                    until_ms: now.monotonic_ms.saturating_add(inner.backoff_ms),
                };
            }
            State::Loaded(loader) => {
                inner.backoff_ms = LOAD_RETRY_MS;
                self.activate(&mut inner, *loader, step);
            }
            State::Active(shard) => self.poll_active(&mut inner, shard, step),
            other @ (State::AwaitingLoad { .. }
            | State::Loading
            | State::Unloaded
            | State::Unreadable) => {
                inner.state = other;
            }
        }
        inner.schedule_poll(self.index(), out);
    }

    fn schedule_poll_now(&self, out: &mut Outbox) {
        out.schedule(K::timer(self.index()), None);
    }

    /// Activates the machine after its log was read.
    fn activate(&self, inner: &mut Inner<K>, loader: Loader<K>, step: &mut Step<'_, K>) {
        let high_watermark = match self.partition.committed_end(self.epoch) {
            Ok(high_watermark) => high_watermark,
            // The replica moved to another log directory during loading, so load it again after a backoff.
            Err(PartitionError::Opening) => {
                inner.state = State::AwaitingLoad {
                    until_ms: step.now.monotonic_ms.saturating_add(LOAD_RETRY_MS),
                };
                return;
            }
            // This broker lost the partition during loading.
            Err(_) => {
                inner.state = State::Unloaded;
                return;
            }
        };
        let shard = Box::new(loader.finish(step.now, &step.cluster, high_watermark));
        K::coordinator(step.node).budget.add_loaded(shard_bytes(&shard));
        self.poll_active(inner, shard, step);
    }

    /// Polls a loaded coordinator: completes committed writes, delivers notifications, and runs due timers.
    fn poll_active(&self, inner: &mut Inner<K>, mut shard: Box<Shard<K>>, step: &mut Step<'_, K>) {
        let Ok(mut replies) = self.complete_committed(&mut shard, step) else {
            // This broker no longer serves the partition, so the pending records will not be committed. Unload the
            // coordinator and fail its waiting requests.
            inner.state = State::Unloaded;
            return self.send(shard.unload(), step.out);
        };
        for news in std::mem::take(&mut inner.notifications) {
            let output = shard.notify(step.now, &step.cluster, news);
            replies.extend(self.apply_output(&mut shard, output, None, step));
        }
        if shard.next_deadline_ms().is_some_and(|due_ms| due_ms <= step.now.monotonic_ms) {
            let output = shard.tick(step.now, &step.cluster);
            replies.extend(self.apply_output(&mut shard, output, None, step));
        }
        inner.state = State::Active(shard);
        self.send(replies, step.out);
    }

    /// Whether the coordinator has an expired timer that has not been handled yet.
    pub fn is_due(&self, now: Now) -> bool {
        match &self.inner.lock().state {
            State::Active(shard) => {
                shard.next_deadline_ms().is_some_and(|due_ms| due_ms <= now.monotonic_ms)
            }
            _ => false,
        }
    }

    /// Queues notifications for the coordinator's state machine.
    pub fn notify(&self, news: &[K::News], out: &mut Outbox) {
        let mut inner = self.inner.lock();
        // Skip notifications that are already queued.
        let fresh = news.iter().filter(|one| !inner.notifications.contains(one)).cloned();
        let fresh: Vec<_> = fresh.collect();
        inner.notifications.extend(fresh);
        if matches!(inner.state, State::Active(_)) {
            self.schedule_poll_now(out);
        }
    }

    /// Calls `look` with the coordinator's state machine, if it is loaded.
    pub fn with_machine(&self, look: impl FnOnce(&K)) {
        if let State::Active(shard) = &self.inner.lock().state {
            look(shard.machine());
        }
    }

    /// The estimated memory of the state machine, if it is loaded.
    pub(super) fn memory_bytes(&self) -> usize {
        match &self.inner.lock().state {
            State::Active(shard) => shard_bytes(shard),
            _ => 0,
        }
    }

    /// The estimated memory of one group or transactional id.
    pub(super) fn bytes_of(&self, key: &str) -> usize {
        let mut bytes = 0;
        self.with_machine(|machine| bytes = machine.bytes_of(key));
        bytes
    }

    /// Unloads the coordinator's state machine, because this broker no longer leads the partition. Waiting requests get
    /// an error that redirects their clients to the new coordinator.
    pub fn unload(&self, out: &mut Outbox) {
        let before = std::mem::replace(&mut self.inner.lock().state, State::Unloaded);
        if let State::Active(shard) = before {
            self.send(shard.unload(), out);
        }
    }

    /// Delivers the events and appends the records that the state machine has produced. Returns the responses that can
    /// be sent now.
    fn apply_output(
        &self,
        shard: &mut Shard<K>,
        output: Output<K::Response, K::Event>,
        transaction: Option<TransactionContext>,
        step: &mut Step<'_, K>,
    ) -> Replies<K::Response> {
        let Output { records, mut replies, events } = output;
        for event in events {
            K::deliver(step.node, self, event, step.out);
        }
        if !records.is_empty() {
            K::coordinator(step.node).budget.add(records.iter().map(K::written_bytes).sum());
            replies.extend(match self.append(&records, transaction, step) {
                Ok(end) => shard.appended(end),
                Err(error) => {
                    let code = error.code();
                    if matches!(code, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) {
                        let write = OversizedWrite::new(self.partition.replica(), &records);
                        self.events.record(NodeEvent::OversizedWrite(write));
                    }
                    shard.append_failed(step.now, &step.cluster, code)
                }
            });
        }
        // Ignore an error here. If the partition has gone out of service, the next `poll` detects and handles that.
        replies.extend(self.complete_committed(shard, step).unwrap_or_default());
        replies
    }

    /// Delivers the effects and returns the responses whose records are committed. If more are still waiting, `poll`
    /// runs again at the next commit.
    fn complete_committed(
        &self,
        shard: &mut Shard<K>,
        step: &mut Step<'_, K>,
    ) -> Result<Replies<K::Response>, PartitionError> {
        let mut replies = committed_responses(shard, self.partition.committed_end(self.epoch))?;
        if shard.awaits_commit() {
            let end = self.partition.watch_commits(self.epoch, K::timer(self.index()));
            replies.extend(committed_responses(shard, end)?);
        }
        for effect in shard.take_effects() {
            K::deliver(step.node, self, effect, step.out);
        }
        Ok(replies)
    }

    fn append(
        &self,
        records: &[LogRecord],
        transaction: Option<TransactionContext>,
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
            Some(TransactionContext { guard, .. }) => {
                let batch = TransactionalBatch {
                    batch,
                    origin: Origin::Coordinator,
                    guard,
                    begins_at_zero: false,
                };
                partition.append_transactional(self.epoch, batch, min_in_sync, step.now, step.out)
            }
            None => {
                partition.append_in_epoch(self.epoch, vec![batch], min_in_sync, step.now, step.out)
            }
        };
        appended.map(|done| EndOffset::after(done.appended.last)).map_err(WriteError::Partition)
    }

    fn send(&self, replies: Replies<K::Response>, out: &mut Outbox) {
        if let Some(timer) = K::RESPONSE_TIMER.filter(|_| !replies.is_empty()) {
            self.mailbox.lock().extend(replies);
            return out.schedule(timer, None);
        }
        for (ticket, response) in replies {
            out.resume(ticket, K::wake(self.index(), response));
        }
    }

    /// Rebuilds the coordinator's state from the partition's log. Runs as a background task.
    fn load(&self, now: Now, out: &mut Outbox) {
        // The guard ends the loading state even after a panic, so that clients do not wait forever.
        let mut load_guard = LoadGuard { hosted: self, state: Some(State::Unloaded), out };
        let loaded = loading::load(&self.partition, self.epoch, now, load_guard.out);
        load_guard.state = Some(match loaded {
            Ok(loader) => {
                let skipped = loader.skipped();
                if let Some((offset, problem)) = &skipped.first {
                    self.events.record(NodeEvent::GroupRecordsSkipped {
                        replica: self.partition.replica(),
                        count: skipped.count,
                        first: *offset,
                        problem: problem.clone(),
                    });
                }
                State::Loaded(Box::new(loader))
            }
            Err(LoadError::Retriable) => State::Failed,
            Err(LoadError::NotLeader) => State::Unloaded,
            Err(LoadError::Disk(problem)) => {
                let mut inner = self.inner.lock();
                inner.backoff_ms = inner.backoff_ms.saturating_mul(2).min(LOAD_RETRY_MAX_MS);
                self.record_load_failure(problem);
                State::Failed
            }
            Err(LoadError::Unreadable(problem)) => {
                self.record_load_failure(problem);
                State::Unreadable
            }
        });
    }

    fn record_load_failure(&self, problem: String) {
        self.events
            .record(NodeEvent::GroupsNotLoaded { replica: self.partition.replica(), problem });
    }
}

fn shard_bytes<K: CoordinatorKind>(shard: &Shard<K>) -> usize {
    let stored: usize = shard.machine().sizes().map(|(_, bytes)| bytes).sum();
    stored + shard.pending_records().map(K::pending_bytes).sum::<usize>()
}

/// Returns the responses whose records are committed up to `end`. Returns none while the log is not open. The log is
/// closed when a move between log directories finishes, and may stay closed until its first record is written.
fn committed_responses<K: CoordinatorKind>(
    shard: &mut Shard<K>,
    end: Result<EndOffset, PartitionError>,
) -> Result<Replies<K::Response>, PartitionError> {
    match end {
        Err(PartitionError::Opening) => Ok(Vec::new()),
        end => Ok(shard.committed(end?)),
    }
}

/// A guard that stores the result of loading when it is dropped.
struct LoadGuard<'a, K: CoordinatorKind> {
    hosted: &'a HostedMachine<K>,
    state: Option<State<K>>,
    out: &'a mut Outbox,
}

impl<K: CoordinatorKind> Drop for LoadGuard<'_, K> {
    fn drop(&mut self) {
        let mut inner = self.hosted.inner.lock();
        if matches!(inner.state, State::Loading)
            && let Some(state) = self.state.take()
        {
            inner.state = state;
            self.hosted.schedule_poll_now(self.out);
        }
    }
}

impl<K: CoordinatorKind> Inner<K> {
    /// Schedules `poll` for the next deadline, unless a poll is already scheduled at or before that time.
    fn schedule_poll(&mut self, partition: i32, out: &mut Outbox) {
        let due_ms = match &self.state {
            State::Active(shard) => shard.next_deadline_ms(),
            State::AwaitingLoad { until_ms } => Some(*until_ms),
            State::Loading
            | State::Loaded(_)
            | State::Failed
            | State::Unloaded
            | State::Unreadable => None,
        };
        if let Some(due_ms) = due_ms
            && self.next_poll_ms.is_none_or(|at_ms| at_ms > due_ms)
        {
            self.next_poll_ms = Some(due_ms);
            out.schedule(K::timer(partition), Some(due_ms));
        }
    }
}
