//! Stops a consumer within a time limit.

use super::Consumer;
use super::engine::State;
use crate::core::{ConsumerError, Rebalance};
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;
use tokio::time::timeout_at;

/// The time limit if the caller gives none. It is below the 30 s that Kubernetes gives a pod.
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(25);

/// The most time that a shutdown reserves for its commit and for leaving the group, in ms.
const CLOSING_MS_MAX: u64 = 5_000;

/// The deadlines of a shutdown, on the client's clock.
#[derive(Clone, Copy)]
pub(super) struct Deadlines {
    /// When the consumer stops waiting for the application.
    pub work_ms: u64,
    pub end_ms: u64,
}

impl Deadlines {
    pub(super) fn new(now_ms: u64, timeout: Duration) -> Self {
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        let end_ms = now_ms.saturating_add(timeout_ms);
        Self { work_ms: end_ms - (timeout_ms / 2).min(CLOSING_MS_MAX), end_ms }
    }
}

impl Consumer {
    /// Stops the consumer within `timeout`, and commits only finished records.
    ///
    /// It runs the rebalance callbacks, waits for open [acks](super::Ack), commits if auto-commit is on, and leaves the
    /// group. Half of the timeout, but at most 5 s, is reserved for the last two steps.
    ///
    /// Records of the last poll that have no ack count as unfinished. If you have processed them all, call
    /// [`Consumer::commit`] first.
    ///
    /// If the future is dropped early, the consumer commits and leaves in the background.
    ///
    /// # Errors
    /// [`ConsumerError::ShutdownTimedOut`], or the final commit failed. Some records are then read again.
    pub async fn shutdown(self, timeout: Duration) -> Result<(), ConsumerError> {
        let deadlines = Deadlines::new(self.client().now_ms(), timeout);
        self.shutdown_by(deadlines).await
    }

    /// Closes the consumer within 25 s, unless a callback takes most of that. Prefer [`Consumer::shutdown`].
    ///
    /// Unless the consumer uses acks, this **counts all records of the last poll as processed**, as Java's client does.
    /// It commits if auto-commit is on, and leaves the group. It does not wait for open acks.
    ///
    /// If the future is dropped early, closing continues in the background.
    ///
    /// # Errors
    /// The final commit failed or timed out. The consumer still leaves the group.
    pub async fn close(mut self) -> Result<(), ConsumerError> {
        let deadlines = Deadlines::new(self.client().now_ms(), SHUTDOWN_TIMEOUT);
        self.handle.shared.state.lock().core.mark_processed_without_acks();
        let callbacks = self.run_last_callbacks(deadlines).await;
        // A listener that blocks must not use up the time for the commit.
        let end_ms = deadlines.end_ms.max(self.client().now_ms().saturating_add(CLOSING_MS_MAX));
        self.leave(self.is_auto_commit_enabled(), end_ms).await.and(callbacks)
    }

    pub(super) async fn shutdown_by(mut self, deadlines: Deadlines) -> Result<(), ConsumerError> {
        let callbacks = self.run_last_callbacks(deadlines).await;
        let acks = self.wait_until(|state| state.finished || state.core.open_acks() == 0);
        // The count below shows whether this timed out.
        let _ = timeout_at(self.client().at(deadlines.work_ms), acks).await;
        let (unfinished, commits) =
            self.handle.change(|core| (core.open_acks(), core.commits_on_release()));
        self.leave(commits, deadlines.end_ms).await?;
        let has_timed_out = self.handle.shared.state.lock().core.has_close_timed_out();
        if unfinished > 0 || has_timed_out {
            Err(ConsumerError::ShutdownTimedOut { unfinished })
        } else {
            callbacks
        }
    }

    async fn run_last_callbacks(&mut self, deadlines: Deadlines) -> Result<(), ConsumerError> {
        self.handle.change(|core| {
            core.stop_poll_timer();
            core.begin_callbacks();
        });
        self.revoke_all(Rebalance::Revoked);
        // Start no timer without need, because `close` may be awaited outside of a tokio runtime.
        if self.hook.is_idle() {
            return Ok(());
        }
        // The hook gets half of the reserve, because a worker's handlers may have used all other time.
        let deadline = self.client().at(deadlines.work_ms.midpoint(deadlines.end_ms));
        let finished = timeout_at(deadline, poll_fn(|cx| self.poll_callbacks(cx))).await;
        finished.map_err(|_| {
            let group = self.handle.shared.group();
            tracing::warn!(
                group,
                "the rebalance hook was cancelled, because the shutdown timed out"
            );
            ConsumerError::ShutdownTimedOut { unfinished: 0 }
        })
    }

    async fn leave(&self, commits: bool, end_ms: u64) -> Result<(), ConsumerError> {
        let committing = commits.then(|| self.handle.commit());
        let now_ms = self.client().now_ms();
        self.handle.change(|core| core.close_by(now_ms, end_ms));
        self.wait_until(|state| state.finished).await;
        let Some(committing) = committing else { return Ok(()) };
        let has_timed_out = self.handle.shared.state.lock().core.has_close_timed_out();
        committing.await.map_err(|error| match error {
            ConsumerError::Closed if has_timed_out => {
                ConsumerError::ShutdownTimedOut { unfinished: 0 }
            }
            error => error,
        })
    }

    async fn wait_until(&self, condition: fn(&State) -> bool) {
        poll_fn(|cx| {
            let mut state = self.handle.shared.state.lock();
            if condition(&state) {
                return Poll::Ready(());
            }
            state.closer = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }
}
