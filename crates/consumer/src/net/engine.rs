//! The consumer's task. It polls the core, performs its actions, and wakes the waiting callers.
//!
//! This one task polls all calls in flight, so a response makes only one hop between the connection and the
//! application. The core's lock is never held across an await.

use super::added;
use super::meter::ConsumerMetrics;
use super::warnings::Warnings;
use crate::calls::{Connections, execute};
use crate::core::finished::FinishedList;
use crate::core::incidents::Incident;
use crate::core::{
    self, Action, Call, CommitId, CommittedOffset, ConsumerError, ConsumerInterceptor, Outcome,
    Record, Settings, TopicPartition,
};
use headwater_client::admin::PartitionKey;
use headwater_client::internal::calls::InFlightCalls;
use headwater_client::{AdminError, Client};
use headwater_protocol::wire::Records;
use headwater_types::ErrorCode;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Notify, oneshot};

/// A fetch response up to this size is handed to the application before the next fetch is sent.
const FEW_RECORDS_BYTES: usize = 4 << 10;

/// Whether the application's callbacks may block their thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Callbacks {
    /// The callbacks belong to an async program, and must return quickly.
    NonBlocking,
    /// The callbacks belong to a synchronous program, and may block. This requires a multi-threaded runtime.
    MayBlock,
}

/// The state shared by the consumer's handles and its background task.
pub(super) struct Shared {
    pub(super) state: Mutex<State>,
    /// Wakes the task after the application has changed the core.
    pub(super) changed: Notify,
    pub(super) client: Client,
    interceptors: Vec<Arc<dyn ConsumerInterceptor>>,
    callbacks: Callbacks,
    pub(super) metrics: ConsumerMetrics,
    pub(super) warnings: Arc<Warnings>,
    group: Option<String>,
    /// With `reads_added_partitions`: the time of the consumer's start, in milliseconds since 1970.
    reads_added_since_ms: Option<i64>,
}

pub(super) struct State {
    pub(super) core: core::Consumer,
    /// The waker of a poll that waits for records.
    pub(super) reader: Option<Waker>,
    /// The waker of a `group_member` call that waits for a rebalance to end.
    pub(super) awaits_member: Option<Waker>,
    /// The result channel of each pending commit.
    pub(super) commits: BTreeMap<CommitId, oneshot::Sender<Result<(), ConsumerError>>>,
    /// Whether the consumer's background task has ended.
    pub(super) finished: bool,
    /// The waker of a shutdown that waits for acks, or for the task to end.
    pub(super) closer: Option<Waker>,
}

impl Shared {
    pub(super) fn new(client: Client, settings: Settings, callbacks: Callbacks) -> Self {
        let group = settings.group.as_ref().map(|group| group.id.clone());
        let interceptors = settings.interceptors.clone();
        let today_ms = settings.began_ms.saturating_add_unsigned(client.now_ms());
        let reads_added_since_ms = settings.reads_added_partitions.then_some(today_ms);
        let mut core = core::Consumer::new(settings, client.now_ms());
        core.enable_session_check();
        let state = State {
            core,
            reader: None,
            awaits_member: None,
            commits: BTreeMap::new(),
            finished: false,
            closer: None,
        };
        Self {
            state: Mutex::new(state),
            changed: Notify::new(),
            client,
            interceptors,
            callbacks,
            metrics: ConsumerMetrics::default(),
            warnings: Arc::new(Warnings::new(group.clone())),
            group,
            reads_added_since_ms,
        }
    }

    /// The group's id, for consumers that have one.
    pub(super) fn group(&self) -> Option<&str> {
        self.group.as_deref()
    }

    /// Whether the application may run on the thread of the background task.
    pub(super) fn shares_runtime(&self) -> bool {
        self.callbacks == Callbacks::NonBlocking
    }

    /// Counts and logs an incident.
    pub(super) fn report(&self, incident: Incident, count: usize, detail: impl std::fmt::Display) {
        self.warnings.report(self.client.now_ms(), incident, count, detail);
    }

    /// Runs an application callback.
    pub(super) fn run_callback(&self, callback: impl FnOnce()) {
        match self.callbacks {
            Callbacks::NonBlocking => callback(),
            // Without `block_in_place`, a callback with its own runtime, such as a database client, would panic inside
            // ours.
            Callbacks::MayBlock => tokio::task::block_in_place(callback),
        }
    }

    pub(super) fn is_intercepted(&self) -> bool {
        !self.interceptors.is_empty()
    }

    /// Shows records to the interceptors before the application gets them.
    pub(super) fn intercept(&self, records: &mut Vec<Record>) {
        if self.is_intercepted() {
            self.run_callback(|| self.interceptors.iter().for_each(|one| one.on_consume(records)));
        }
    }

    /// Counts a successful commit, and passes the stored offsets to the interceptors.
    fn record_commit(
        &self,
        mut offsets: BTreeMap<PartitionKey, CommittedOffset>,
        outcomes: &BTreeMap<PartitionKey, Result<(), AdminError>>,
    ) {
        if outcomes.values().any(Result::is_ok) {
            self.metrics.commits.add(1);
        }
        offsets.retain(|partition, _| matches!(outcomes.get(partition), Some(Ok(()))));
        if offsets.is_empty() || !self.is_intercepted() {
            return;
        }
        let offsets = offsets.into_iter().map(|(key, offset)| (TopicPartition::from(&key), offset));
        let offsets = offsets.collect();
        self.run_callback(|| self.interceptors.iter().for_each(|one| one.on_commit(&offsets)));
    }

    /// Delivers commit results and wakes the waiting callers. Returns whether a poll or a commit was waiting.
    fn notify_waiters(&self) -> bool {
        let mut waited = false;
        let mut state = self.state.lock();
        let mut incidents = state.core.take_incidents();
        for (id, outcome) in state.core.take_committed() {
            if let Err(error) = &outcome {
                incidents.add(Incident::CommitFailed, 1, error);
            }
            // Some commits, such as automatic ones, have no waiter.
            if let Some(waiter) = state.commits.remove(&id) {
                waited |= waiter.send(outcome).is_ok();
            }
        }
        let has_news = state.core.has_something() || state.core.has_partition_end();
        let reader = if has_news { state.reader.take() } else { None };
        let unknown = state.core.take_unknown_topics();
        let others = [state.awaits_member.take(), state.closer.take()];
        drop(state);
        while let Some((incident, (count, details))) = incidents.pop() {
            self.report(incident, count, details);
        }
        others.into_iter().flatten().for_each(Waker::wake);
        for topic in unknown {
            tracing::warn!(topic, "the topic does not exist; it is read when it does");
        }
        waited |= reader.is_some();
        reader.into_iter().for_each(Waker::wake);
        waited
    }
}

/// Wakes all waiters however the task ends, so that none waits forever.
struct CloseGuard(Arc<Shared>);

impl Drop for CloseGuard {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.finished = true;
        state.core.close();
        let wakers = [state.reader.take(), state.closer.take(), state.awaits_member.take()];
        // Dropping the senders fails the pending commits.
        let commits = std::mem::take(&mut state.commits);
        drop(state);
        drop(commits);
        wakers.into_iter().flatten().for_each(Waker::wake);
    }
}

/// Runs the consumer's background task until the consumer has been closed and has left its group.
pub(super) async fn run(shared: Arc<Shared>) {
    let last = CloseGuard(shared);
    let shared = &last.0;
    let client = &shared.client;
    let connections = Connections {
        plain: client.clone(),
        fetching: client.with_own_connections(),
        group: client.with_own_connections(),
        group_id: shared.group.as_deref().map(Arc::from),
    };
    let mut in_flight = InFlightCalls::default();
    // The offsets of the one commit in flight, kept only for the interceptors.
    let mut committing = BTreeMap::new();
    loop {
        let until_ms = loop {
            let cluster = client.cluster();
            let action = shared.state.lock().core.poll(client.now_ms(), &cluster);
            match action {
                Action::Call(call) => {
                    match &call {
                        Call::Fetch { broker, .. } => {
                            shared.metrics.fetches.add(1);
                            tracing::trace!(%broker, "asking for records");
                        }
                        call => tracing::trace!(?call, "asking"),
                    }
                    if let Call::Commit(call) = &call
                        && shared.is_intercepted()
                    {
                        committing = call.offsets.clone();
                    }
                    let timeout_ms = matches!(call, Call::Group { .. })
                        .then(|| shared.state.lock().core.heartbeat_timeout_ms(client.now_ms()));
                    match (call, shared.reads_added_since_ms) {
                        (Call::FetchOffsets { ticket, call }, Some(since_ms)) => {
                            let client = client.clone();
                            in_flight.push(async move {
                                let starts = added::starts(&client, call, since_ms).await;
                                Outcome::FetchedOffsets(ticket, starts)
                            });
                        }
                        (call, _) => {
                            in_flight.push(execute(connections.clone(), call, timeout_ms.flatten()))
                        }
                    }
                }
                Action::Learn(hint) => client.update_cluster(|cluster| cluster.after_hint(&hint)),
                Action::Wait { until_ms } => break until_ms,
                Action::Finished => {
                    shared.notify_waiters();
                    return;
                }
            }
        };
        if shared.notify_waiters() {
            yield_to_application(false).await;
        }
        let outcome = tokio::select! {
            // `biased` cannot starve any work, because the loop polls the core after every branch.
            biased;
            outcome = poll_fn(|cx| in_flight.poll_next(cx)) => Some(outcome),
            () = shared.changed.notified() => None,
            () = tokio::time::sleep_until(client.at(until_ms)) => None,
        };
        if let Some(outcome) = outcome {
            log_outcome(&outcome);
            if let Outcome::Committed(outcomes) = &outcome {
                shared.record_commit(std::mem::take(&mut committing), outcomes);
            }
            let few = has_few_records(&outcome);
            shared.state.lock().core.handle_response(client.now_ms(), outcome);
            if shared.notify_waiters() {
                yield_to_application(few).await;
            }
        }
    }
}

/// Whether a fetch response is so small that an immediate next fetch is not worthwhile.
fn has_few_records(outcome: &Outcome) -> bool {
    let Outcome::Fetched(_, Ok(answer)) = outcome else { return false };
    let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
    let records = partitions.filter_map(|partition| partition.records.as_ref());
    records.map(Records::length).sum::<usize>() <= FEW_RECORDS_BYTES
}

/// Lets the application, which was just woken, run and take its records.
async fn yield_to_application(has_few_records: bool) {
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        // On a single-threaded runtime, this task and the application cannot run at once. A small response suggests
        // that the consumer is at the log end, so yield to deliver it with low latency. Otherwise send the next fetch
        // first, so that the broker works while the application does.
        if has_few_records {
            tokio::task::yield_now().await;
        }
        return;
    }
    // Tokio runs the just-woken application task next on this thread, possibly for a long time. So yield by waking this
    // task, which lets another worker thread steal it and keep sending heartbeats. With `yield_now`, this task would
    // wait until the application yields.
    let mut has_waited = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Logs the outcome of a request. Errors that the core cannot recover from also reach the application.
fn log_outcome(outcome: &Outcome) {
    match outcome {
        Outcome::Refreshed(Err(error)) => tracing::warn!(%error, "no metadata"),
        Outcome::Fetched(broker, Err(error)) => {
            tracing::warn!(%broker, %error, "a broker cannot be read from");
        }
        Outcome::Group(_, Err(error)) => tracing::warn!(%error, "the coordinator is out of reach"),
        Outcome::Group(_, Ok(answer)) if answer.code() != ErrorCode::None.code() => {
            tracing::debug!(code = answer.code(), "the coordinator refused");
        }
        Outcome::ListedOffsets(_, outcomes) => {
            for error in outcomes.values().filter_map(|outcome| outcome.as_ref().err()) {
                tracing::warn!(%error, "a position cannot be looked up");
            }
        }
        Outcome::FetchedOffsets(_, outcomes) => {
            for (key, _) in outcomes.iter().filter(|(_, outcome)| matches!(outcome, Ok(None))) {
                let partition = TopicPartition::from(key);
                tracing::info!(%partition, "the group has no committed offset");
            }
            for (key, outcome) in outcomes {
                if let Ok(Some(CommittedOffset { offset, metadata, .. })) = outcome
                    && let Some(list) = FinishedList::parse(key.partition, *offset, metadata)
                {
                    let (partition, end) = (TopicPartition::from(key), list.end());
                    tracing::info!(%partition, offset, end, "skipping the records that are finished");
                }
            }
            for error in outcomes.values().filter_map(|outcome| outcome.as_ref().err()) {
                tracing::warn!(%error, "a committed offset cannot be looked up");
            }
        }
        Outcome::Committed(outcomes) => {
            for error in outcomes.values().filter_map(|outcome| outcome.as_ref().err()) {
                // The commit may be retried. If it fails for good, `notify_waiters` warns.
                tracing::debug!(%error, "an offset was not committed");
            }
        }
        Outcome::Group(_, Ok(answer)) => tracing::trace!(?answer, "the coordinator answered"),
        // Never log record contents.
        Outcome::Fetched(broker, Ok(_)) => tracing::trace!(%broker, "a broker answered"),
        Outcome::Refreshed(Ok(())) => tracing::trace!("the metadata is there"),
    }
}
