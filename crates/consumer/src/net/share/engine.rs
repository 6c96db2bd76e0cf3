//! The share consumer's task. It carries out the core's calls, and wakes the application.

use super::meter::Counts;
use crate::calls::Connections;
use crate::core::share::{Acknowledged, Action, Call, Consumer, Outcome};
use crate::core::{ConsumerError, TopicPartition};
use crate::share_calls::execute;
use headwater_client::Client;
use headwater_client::internal::LogLimiter;
use headwater_client::internal::calls::InFlightCalls;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Waker;
use tokio::sync::Notify;

pub(super) struct Shared {
    pub state: Mutex<State>,
    /// Wakes the task after the application has changed the state.
    pub changed: Notify,
    pub client: Client,
}

pub(super) struct State {
    pub core: Consumer,
    pub counts: Counts,
    /// The outcome of the acknowledgements since the last commit. A partition keeps its first error.
    pub outcomes: BTreeMap<TopicPartition, Result<(), ConsumerError>>,
    /// The waker of a poll that waits for records.
    pub reader: Option<Waker>,
    /// The waker of a `commit` that waits for its outcomes, or of a `close` that waits for the task to end.
    pub committer: Option<Waker>,
    /// The waker of a worker loop that waits until the consumer is idle.
    pub worker: Option<Waker>,
    pub is_finished: bool,
    warnings: Warnings,
}

/// Each kind of warning has its own rate limit, so that a frequent one hides no other.
#[derive(Default)]
struct Warnings {
    locks_lost: LogLimiter,
    unconfirmed: LogLimiter,
    poll_timeout: LogLimiter,
    unreadable: LogLimiter,
    unsupported: LogLimiter,
    other: LogLimiter,
}

impl State {
    /// Polls the core for its next action, and records any outcomes and warnings that come first.
    fn next_action(&mut self, client: &Client, now_ms: u64) -> Action {
        let cluster = client.cluster();
        loop {
            match self.core.poll(now_ms, &cluster) {
                Action::Acknowledged(acknowledged) => {
                    self.record_acknowledged(acknowledged, now_ms);
                }
                Action::LocksLost(partition, count) => {
                    if let Some(suppressed) = self.warnings.locks_lost.allow(now_ms) {
                        tracing::warn!(%partition, count, suppressed, "locks ended before an acknowledgement");
                    }
                    self.counts.locks_lost += count as u64;
                }
                Action::Warn(error) => self.warn(&error, now_ms),
                other => {
                    self.record_poll_timeouts(now_ms);
                    return other;
                }
            }
        }
    }

    /// Fails the pending acknowledgements, by closing the consumer core and polling it as if every deadline had passed.
    pub fn flush(&mut self, client: &Client) {
        self.core.close(0);
        while matches!(self.next_action(client, u64::MAX), Action::Learn(_)) {}
    }

    fn warn(&mut self, error: &ConsumerError, now_ms: u64) {
        let limiter = match error {
            ConsumerError::BatchReleased { .. } => &mut self.warnings.unreadable,
            ConsumerError::Unsupported { .. } => &mut self.warnings.unsupported,
            _ => &mut self.warnings.other,
        };
        if let Some(suppressed) = limiter.allow(now_ms) {
            tracing::warn!(%error, suppressed, "the share consumer met an error");
        }
    }

    fn record_poll_timeouts(&mut self, now_ms: u64) {
        let total = self.core.poll_timeouts();
        if std::mem::replace(&mut self.counts.poll_timeouts, total) < total
            && let Some(suppressed) = self.warnings.poll_timeout.allow(now_ms)
        {
            tracing::warn!(
                suppressed,
                "max.poll.interval.ms has passed, so the share consumer leaves its group until the next poll"
            );
        }
    }

    fn record_acknowledged(&mut self, acknowledged: Acknowledged, now_ms: u64) {
        let Acknowledged { partition, batches, outcome } = acknowledged;
        self.counts.record(&batches, outcome.is_ok());
        if let Err(error) = &outcome
            && let Some(suppressed) = self.warnings.unconfirmed.allow(now_ms)
        {
            tracing::warn!(%partition, %error, suppressed, "acknowledgements were not confirmed");
        }
        let so_far = self.outcomes.entry(partition).or_insert(Ok(()));
        if so_far.is_ok() {
            *so_far = outcome;
        }
    }
}

impl Shared {
    pub fn new(client: Client, core: Consumer) -> Self {
        let state = State {
            core,
            counts: Counts::default(),
            outcomes: BTreeMap::new(),
            reader: None,
            committer: None,
            worker: None,
            is_finished: false,
            warnings: Warnings::default(),
        };
        Self { state: Mutex::new(state), changed: Notify::new(), client }
    }

    /// Calls `change` with the core and the current time, and wakes the task.
    pub fn change<T>(&self, change: impl FnOnce(&mut Consumer, u64) -> T) -> T {
        let result = change(&mut self.state.lock().core, self.client.now_ms());
        self.changed.notify_one();
        result
    }

    fn handle_response(&self, outcome: Outcome) {
        let mut state = self.state.lock();
        // The worker loop divides its slots among the assigned partitions, which a heartbeat may change.
        let reader = state.reader.take_if(|_| matches!(outcome, Outcome::Heartbeat(_)));
        state.core.handle_response(self.client.now_ms(), outcome);
        drop(state);
        reader.into_iter().for_each(Waker::wake);
    }

    fn wake(&self) {
        let mut state = self.state.lock();
        let has_news = state.is_finished || state.core.has_something();
        let is_settled = state.is_finished || state.core.is_settled();
        let is_idle = state.worker.is_some() && state.core.is_idle();
        let wakers = [
            state.reader.take_if(|_| has_news),
            state.committer.take_if(|_| is_settled),
            state.worker.take_if(|_| is_idle),
        ];
        drop(state);
        wakers.into_iter().flatten().for_each(Waker::wake);
    }
}

/// Wakes all waiters when the task ends, even if the runtime drops the task.
struct CloseGuard(Arc<Shared>);

impl Drop for CloseGuard {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.is_finished = true;
        state.flush(&self.0.client);
        drop(state);
        self.0.wake();
    }
}

/// Returns the share consumer's background task. It ends when the consumer was closed and has left its group.
pub(super) fn run(shared: Arc<Shared>) -> impl Future<Output = ()> + Send {
    // Create the guard outside the future, so that it also runs if the future is dropped before its first poll.
    let ending = CloseGuard(shared);
    async move {
        drive(&ending.0).await;
        drop(ending);
    }
}

async fn drive(shared: &Shared) {
    let client = &shared.client;
    let connections = Connections {
        plain: client.clone(),
        fetching: client.with_own_connections(),
        // Heartbeats need no connection of their own. A share group's coordinator responds immediately, so they never
        // block other requests.
        group: client.clone(),
        group_id: None,
    };
    let mut in_flight = InFlightCalls::default();
    loop {
        let action = shared.state.lock().next_action(client, client.now_ms());
        match action {
            Action::Call(call) => {
                if matches!(call, Call::Fetch(..)) {
                    shared.state.lock().counts.fetches += 1;
                }
                in_flight.push(execute(connections.clone(), call));
            }
            Action::Learn(hint) => client.update_cluster(|cluster| cluster.after_hint(&hint)),
            Action::Wait { until_ms } => {
                shared.wake();
                tokio::select! {
                    // No branch starves, because the core is polled after each of them.
                    biased;
                    outcome = poll_fn(|cx| in_flight.poll_next(cx)) => {
                        shared.handle_response(outcome);
                    }
                    () = shared.changed.notified() => {}
                    () = tokio::time::sleep_until(client.at(until_ms)) => {}
                }
            }
            Action::Finished => return,
            Action::Acknowledged(_) | Action::LocksLost(..) | Action::Warn(_) => {}
        }
    }
}
