//! The state shared by the producer's handles and tasks, and the only code that executes the core's actions.

use super::clock::WallClock;
use super::completion::{Completion, Delivery};
use super::failures::Failures;
use super::metrics::ProducerMetrics;
use super::pacer::Pacer;
use super::queue::{WaitQueue, Waiter};
use super::sender::Sender;
use crate::calls;
use crate::core::{
    self, Accepted, Action, Dispatch, Opening, ProduceError, ProduceOutcome, ProducerInterceptor,
    Record, Refused, Written,
};
use headwater_client::{Client, LeaderHint, MetadataRequestFor, Refusal, Subject};
use headwater_protocol::ApiKey;
use headwater_types::BrokerId;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::Span;
use tracing::field::Empty;
use tracing::level_filters::LevelFilter;

/// While records are pending, a sender yields to the producer's tasks after this many ms.
const BUSY_MS_MAX: u64 = 10;

/// With at most this many bytes pending, the caller of `send` compresses and writes a request itself.
const INLINE_SEND_BYTES_MAX: usize = 16 << 10;

/// Once the timer task is notified, it also wakes after this many ms. Later deadlines then need no notification, such
/// as the one for freeing idle buffers, which follows each response.
const TICK_MS: u64 = 1_000;

pub(super) type Token = Arc<Completion>;

pub(super) struct Shared {
    state: Mutex<State>,
    pub client: Client,
    pub interceptors: Vec<Arc<dyn ProducerInterceptor>>,
    pub metrics: ProducerMetrics,
    pub failures: Arc<Failures>,
    pub pacer: Pacer,
    runtime: Handle,
    threads: ThreadOwner,
    /// Whether the producer shares its client with other users. If so, it must not evict topics from the client's
    /// metadata cache.
    shares_metadata: bool,
    /// Whether a broker may create a missing topic for this producer.
    pub creates_topics: AtomicBool,
    pub started: Instant,
    /// Wakes the timer task when its deadline has moved earlier.
    timer_changed: Notify,
    /// Notified after a metadata refresh, and when batches complete.
    pub progress: Notify,
    /// Notified when batches need the coordinator to add their partitions to the transaction.
    pub partitions_pending: Notify,
}

struct State {
    core: core::Producer<Token>,
    /// Supplies the timestamp for records that were sent without one.
    clock: WallClock,
    /// The wall-clock time at which a sender last found the producer idle or was asked to yield.
    busy_since_ms: i64,
    /// Each broker's sender. Dispatches are enqueued under the lock, which keeps them in order.
    senders: BTreeMap<BrokerId, Arc<Sender>>,
    /// The time at which the timer task wakes next.
    timer_ms: u64,
    queue: WaitQueue,
    /// The serial numbers of the `on_acknowledgement` interceptor calls in progress. A flush waits for those that have
    /// already started.
    notifying: BTreeSet<u64>,
    next_notification: u64,
}

/// Whether the async runtime's threads belong to the application or to the producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ThreadOwner {
    /// The application owns the threads, and also runs other work on them.
    Application,
    /// The producer owns the threads, so it is safe for an interceptor to block one.
    Producer,
}

/// A producer's underlying client.
pub(super) enum UnderlyingClient {
    Own(Client),
    /// A client with other users, so the producer must not evict topics from its metadata cache.
    Shared(Client),
}

/// Identifies which task is calling `poll_core`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    /// The timer task. After the call, it sleeps until the core's next deadline or its next tick. The other
    /// callers wake it if the deadline has moved earlier.
    Timer {
        tick_ms: u64,
    },
    /// A task that has just added a record.
    Send,
    Other,
}

impl Shared {
    /// Starts the producer's tasks.
    pub fn start(
        core: core::Producer<Token>,
        client: UnderlyingClient,
        runtime: Handle,
        threads: ThreadOwner,
    ) -> Arc<Self> {
        let shares_metadata = matches!(client, UnderlyingClient::Shared(_));
        let (UnderlyingClient::Own(client) | UnderlyingClient::Shared(client)) = client;
        let shared = Arc::new(Self {
            interceptors: core.config().interceptors.clone(),
            metrics: ProducerMetrics::new(),
            failures: Arc::new(Failures::new(core.config().client_id.clone())),
            pacer: Pacer::default(),
            state: Mutex::new(State {
                core,
                clock: WallClock::new(),
                busy_since_ms: 0,
                senders: BTreeMap::new(),
                timer_ms: 0,
                queue: WaitQueue::default(),
                notifying: BTreeSet::new(),
                next_notification: 0,
            }),
            client,
            runtime,
            threads,
            shares_metadata,
            creates_topics: AtomicBool::new(true),
            started: Instant::now(),
            timer_changed: Notify::new(),
            progress: Notify::new(),
            partitions_pending: Notify::new(),
        });
        shared.runtime.spawn(run_timer(CloseGuard(Arc::clone(&shared))));
        shared
    }

    /// Appends a record to its batch, if the core accepts it and no sender ahead of `waiter` is waiting for buffer
    /// space.
    pub fn push(
        self: &Arc<Self>,
        record: &Record<'_>,
        waiter: Option<&Waiter>,
    ) -> Result<Delivery, Refused> {
        let opening = || Opening { token: Token::default(), now_ms: self.now_ms() };
        let mut guard = self.state.lock();
        let state = &mut *guard;
        if state.queue.is_ahead_of(waiter) {
            let refused = state.core.stand_back(record);
            self.poll_core(guard, Caller::Other);
            return Err(refused);
        }
        let wall_ms = state.clock.now_ms();
        if state.core.used_bytes() == 0 {
            state.busy_since_ms = wall_ms;
        } else if wall_ms.abs_diff(state.busy_since_ms) >= BUSY_MS_MAX {
            state.busy_since_ms = wall_ms;
            self.pacer.request_yield();
        }
        let timestamp_ms = record.timestamp_ms.unwrap_or(wall_ms);
        match state.core.push(record, timestamp_ms, opening) {
            Ok(Accepted { token, index, poll }) => {
                if poll {
                    self.poll_core(guard, Caller::Send);
                } else {
                    drop(guard);
                }
                Ok(Delivery::new(token, index, timestamp_ms, span_of(record)))
            }
            Err(refused) => {
                state.queue.full_bytes = state.core.used_bytes();
                if !matches!(refused, Refused::Error(_)) {
                    self.poll_core(guard, Caller::Other);
                }
                Err(refused)
            }
        }
    }

    /// Applies `change` to the core, then executes the resulting actions.
    pub fn with<R>(
        self: &Arc<Self>,
        change: impl FnOnce(&mut core::Producer<Token>, u64) -> R,
    ) -> R {
        let mut state = self.state.lock();
        let changed = change(&mut state.core, self.now_ms());
        self.poll_core(state, Caller::Other);
        changed
    }

    /// Reads the core's state under the lock.
    pub fn read_core<R>(&self, look: impl FnOnce(&core::Producer<Token>) -> R) -> R {
        look(&self.state.lock().core)
    }

    /// Modifies the queue of senders that wait for buffer space.
    pub fn queue<R>(&self, change: impl FnOnce(&mut WaitQueue) -> R) -> R {
        change(&mut self.state.lock().queue)
    }

    /// Waits until every batch with a serial number below `end` has its outcome, and the interceptors have been
    /// notified.
    pub async fn wait_for_outcomes(&self, end: u64) {
        self.wait_until(|state| state.core.is_settled(end)).await;
        // Wait only for the interceptor callbacks that have already started, which include those for the flushed
        // batches. Waiting for all callbacks might never end, because under load new ones keep starting.
        let tellings = self.state.lock().next_notification;
        self.wait_until(|state| state.notifying.first().is_none_or(|&first| first >= tellings))
            .await;
    }

    /// Waits until no batch is queued or in flight.
    pub async fn wait_until_idle(&self) {
        self.wait_until(|state| state.core.is_quiet()).await;
    }

    async fn wait_until(&self, is_so: impl Fn(&State) -> bool) {
        loop {
            let mut progress = pin!(self.progress.notified());
            progress.as_mut().enable();
            if is_so(&self.state.lock()) {
                return;
            }
            progress.await;
        }
    }

    /// Passes a Produce request's outcome to the core.
    pub fn handle_response(self: &Arc<Self>, dispatch: Dispatch, outcome: ProduceOutcome) {
        self.with(|core, now_ms| core.handle_response(now_ms, dispatch, outcome));
    }

    /// Polls the core and executes its actions. Returns the deadline for the next poll.
    fn poll_core(self: &Arc<Self>, mut guard: MutexGuard<'_, State>, caller: Caller) -> u64 {
        let mut actions = Vec::new();
        let state = &mut *guard;
        let now_ms = self.now_ms();
        let next_ms = state.core.poll(now_ms, &mut actions);
        let mut wakers = Vec::new();
        let mut told = Vec::new();
        let mut settled = false;
        let mut senders = Vec::new();
        let mut hints = Vec::new();
        for action in actions {
            match action {
                Action::Send(dispatch) => {
                    let sender = state
                        .senders
                        .entry(dispatch.broker())
                        .or_insert_with(|| self.start_sender());
                    sender.enqueue(dispatch);
                    senders.push(Arc::clone(sender));
                }
                Action::Refresh(topics) => {
                    self.runtime.spawn(refresh(Arc::clone(self), topics));
                }
                Action::Identify => {
                    self.runtime.spawn(obtain_producer_id(Arc::clone(self)));
                }
                Action::Hint(hint) => hints.push(hint),
                Action::Settle { token, records, outcome } => {
                    let count = records.end.saturating_sub(records.start);
                    self.metrics.record_outcome(count, &outcome);
                    if !self.interceptors.is_empty() {
                        told.push((count, outcome.clone()));
                    }
                    // Store the outcome under the lock, so that any thread that sees the batch as complete also finds
                    // its outcome.
                    wakers.extend(token.complete(records, outcome, &self.failures));
                    settled = true;
                }
            }
        }
        // Also wake the timer task once the producer has finished, because its exit ends all other tasks and
        // connections.
        let sleeps_too_long = next_ms < state.timer_ms || state.core.is_over();
        let is_timer = matches!(caller, Caller::Timer { .. });
        let wake = !is_timer && sleeps_too_long;
        if let Caller::Timer { tick_ms } = caller {
            state.timer_ms = next_ms.min(tick_ms);
        } else if wake {
            state.timer_ms = next_ms;
        }
        let notification = state.next_notification;
        if !told.is_empty() {
            state.next_notification += 1;
            state.notifying.insert(notification);
        }
        let has_room = state.core.used_bytes() < state.queue.full_bytes || state.core.is_closed();
        let first = if has_room { state.queue.first() } else { None };
        // Always wake waiting callers while the transaction is failed. An abort waits for the responses to batches that
        // were already reported as failed, and those responses produce no `Settle` action that would wake it.
        settled |= state.core.transaction_failure().is_some();
        let has_unadded = state.core.has_partitions_to_add();
        let is_over = state.core.is_over();
        let sends_inline =
            caller == Caller::Send && state.core.used_bytes() <= INLINE_SEND_BYTES_MAX;
        drop(guard);
        for sender in senders {
            if sends_inline && self.is_within_runtime() {
                sender.send_now(self);
            } else {
                sender.wake();
            }
        }
        if is_over {
            self.failures.log();
        } else if settled || is_timer {
            self.failures.log_if_due(now_ms);
        }
        if has_unadded {
            self.partitions_pending.notify_one();
        }
        if let Some(first) = first {
            first.notify_one();
        }
        if wake {
            self.timer_changed.notify_one();
        }
        wakers.into_iter().for_each(Waker::wake);
        if settled {
            self.progress.notify_waiters();
        }
        if !told.is_empty() {
            for (count, outcome) in told {
                self.notify_interceptors(count, outcome.as_ref());
            }
            self.state.lock().notifying.remove(&notification);
            self.progress.notify_waiters();
        }
        if !hints.is_empty() {
            self.apply_leader_hints(&hints);
        }
        next_ms
    }

    /// Reports the outcome of `records` records to the interceptors. Catches their panics to protect the producer's
    /// tasks.
    pub fn notify_interceptors(&self, records: u32, outcome: Result<&Written, &ProduceError>) {
        self.run_callback(|| {
            for interceptor in &self.interceptors {
                let told = AssertUnwindSafe(|| interceptor.on_acknowledgement(records, outcome));
                if catch_unwind(told).is_err() {
                    tracing::error!("an interceptor has panicked");
                }
            }
        });
    }

    /// Runs an application callback. On the producer's own runtime it runs in `block_in_place`, so it can safely block
    /// or use another runtime.
    pub fn run_callback(&self, call: impl FnOnce()) {
        // Check that this thread belongs to the producer's own runtime. The producer may also be called from another
        // runtime, where `block_in_place` could panic.
        if self.threads == ThreadOwner::Producer && self.is_within_runtime() {
            tokio::task::block_in_place(call);
        } else {
            call();
        }
    }

    fn apply_leader_hints(self: &Arc<Self>, hints: &[LeaderHint]) {
        for hint in hints {
            self.client.update_cluster(|cluster| cluster.after_hint(hint));
        }
        let cluster = self.client.cluster();
        self.with(|core, now_ms| core.update_metadata(now_ms, &cluster));
    }

    fn start_sender(self: &Arc<Self>) -> Arc<Sender> {
        let sender = Arc::<Sender>::default();
        self.runtime.spawn(Arc::clone(&sender).serve(Arc::clone(self)));
        sender
    }

    fn is_within_runtime(&self) -> bool {
        Handle::try_current().is_ok_and(|current| current.id() == self.runtime.id())
    }

    /// Converts a topic's metadata error code into an error, if the code is fatal.
    pub fn fatal_topic_error(&self, topic: &str, code: Option<i16>) -> Option<ProduceError> {
        let refusal = Refusal {
            api: ApiKey::Metadata,
            broker: None,
            subject: Subject::Topic(topic.to_owned()),
            code: code?,
            message: None,
        };
        let is_final = refusal.disposition() == headwater_client::Disposition::Fatal;
        is_final.then_some(ProduceError::TopicRefused(refusal))
    }

    pub fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// The timer task. It polls the core at each deadline until the producer has finished.
async fn run_timer(close_guard: CloseGuard) {
    let shared = &close_guard.0;
    // Cap a distant deadline, which never expires anyway, so that it cannot overflow.
    let at = |ms: u64| shared.started + Duration::from_millis(ms.min(u64::from(u32::MAX) * 1_000));
    let mut tick_ms = u64::MAX;
    let mut tick = pin!(tokio::time::sleep_until(at(tick_ms)));
    loop {
        let next_ms = shared.poll_core(shared.state.lock(), Caller::Timer { tick_ms });
        if shared.read_core(core::Producer::is_over) {
            return;
        }
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(at(next_ms)), if next_ms < tick_ms => {}
            () = &mut tick, if tick_ms < u64::MAX => tick_ms = u64::MAX,
            () = shared.timer_changed.notified() => {
                if tick_ms == u64::MAX {
                    tick_ms = shared.now_ms().saturating_add(TICK_MS);
                    tick.as_mut().reset(at(tick_ms));
                }
            }
        }
    }
}

/// Fails all pending records when the timer task ends, even at runtime shutdown, so that no caller waits forever.
struct CloseGuard(Arc<Shared>);

impl Drop for CloseGuard {
    fn drop(&mut self) {
        let shared = &self.0;
        shared.with(|core, _| core.abandon());
        let senders = std::mem::take(&mut shared.state.lock().senders);
        senders.values().for_each(|sender| sender.close());
        shared.progress.notify_waiters();
    }
}

async fn refresh(shared: Arc<Shared>, topics: Vec<String>) {
    // Evict the topics that the producer has forgotten from the client's cache too.
    if !shared.shares_metadata {
        shared.client.update_cluster(|cluster| cluster.with_topics_only(&topics));
    }
    let wanted = match shared.creates_topics.load(Ordering::Relaxed) {
        true => MetadataRequestFor::TopicsToWrite(topics),
        false => MetadataRequestFor::Topics(topics),
    };
    let outcome = shared.client.refresh(&wanted).await;
    if let Err(error) = &outcome {
        tracing::debug!(%error, "the cluster cannot be asked about its topics");
    }
    let cluster = shared.client.cluster();
    shared.with(|core, now_ms| core.refreshed(now_ms, outcome.as_ref().map(|()| &*cluster)));
    shared.progress.notify_waiters();
}

async fn obtain_producer_id(shared: Arc<Shared>) {
    let outcome = calls::request_producer_id(&shared.client).await;
    if let Err(error) = &outcome {
        tracing::debug!(%error, "no producer id");
    }
    shared.with(|core, now_ms| core.handle_producer_id(now_ms, outcome));
}

/// A tracing span from a record's send to its acknowledgement, or `None` if tracing is disabled.
fn span_of(record: &Record<'_>) -> Option<Box<Span>> {
    // Check the level first, because even a disabled span costs time to create and drop.
    if LevelFilter::current() < LevelFilter::DEBUG {
        return None;
    }
    let span = tracing::debug_span!(
        target: "headwater_producer::send",
        "send",
        topic = record.topic,
        partition = Empty,
        offset = Empty,
        error = Empty,
    );
    (!span.is_disabled()).then(|| Box::new(span))
}
