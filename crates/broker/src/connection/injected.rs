//! Applies the faults that a test has injected to a connection.

use super::{CloseReason, Connection};
use crate::testing::intercept::{Action, Interception};
use crate::worker::WorkerShell;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A request waits at most this long for a test's action, which may be queued behind a slow command.
const HOLD_MAX: Duration = Duration::from_secs(10);

impl Connection<'_> {
    /// Waits if a test has paused the broker or delays its requests. Otherwise returns at once.
    pub(super) async fn apply_injected_faults(&self, delay: Duration) -> Result<(), CloseReason> {
        let faults = self.shell.faults();
        if faults.is_paused() || !delay.is_zero() {
            let until = Instant::now() + delay;
            while !self.is_ending() {
                if faults.is_paused() {
                    self.wakeup.notified().await;
                } else if timeout_at(until, self.wakeup.notified()).await.is_err() {
                    break;
                }
            }
            // Notify again, because this wait may have consumed a notification meant for the main loop.
            self.wakeup.notify_one();
        }
        if self.is_cut() { Err(CloseReason::InjectedDisconnect) } else { Ok(()) }
    }

    /// Handles the received requests one by one, each with the fault that the test chooses for it.
    pub(super) async fn handle_intercepted_frames(&mut self) -> Result<(), CloseReason> {
        while self.may_handle()
            && let Some(frame) = self.frames.pop_front()
        {
            let (mut response, mut loss) = (None, None);
            match self.shell.intercept(&frame) {
                None => {}
                Some(Interception::Respond(reply)) => response = Some(reply),
                Some(Interception::LoseResponse(action)) => {
                    // Earlier requests keep their responses, so that one fault hits one request.
                    self.wait_for_responses().await;
                    self.apply_injected_faults(Duration::ZERO).await?;
                    self.flush()?;
                    loss = Some(action);
                }
                Some(Interception::Hold(action)) => {
                    self.wait_for(action).await;
                    self.apply_injected_faults(Duration::ZERO).await?;
                }
            }
            self.handle_frame(frame, response, self.shell.elapsed_us());
            self.shell.end_round();
            if let Some(action) = loss {
                self.wait_for_responses().await;
                if let Some(action) = action {
                    self.wait_for(action).await;
                }
                return Err(CloseReason::InjectedDisconnect);
            }
        }
        Ok(())
    }

    /// Waits until all handled requests have taken effect. It sends nothing.
    async fn wait_for_responses(&mut self) {
        loop {
            self.collect_responses(WorkerShell::elapsed_us);
            let is_done = self.responses_ready == self.in_flight.len();
            if is_done || self.close_reason.is_some() || self.is_ending() {
                return;
            }
            self.wakeup.notified().await;
        }
    }

    async fn wait_for(&self, action: Action) {
        let (mut done, until) = (action(), Instant::now() + HOLD_MAX);
        // The action may kill this broker, and would then wait for the connection to end.
        while !self.is_ending() {
            tokio::select! {
                _ = timeout_at(until, &mut done) => return,
                () = self.wakeup.notified() => {}
            }
        }
    }

    fn is_cut(&self) -> bool {
        self.shell.faults().disconnect_epoch() != self.disconnect_epoch
    }

    fn is_ending(&self) -> bool {
        self.is_cut() || self.shell.is_stopping()
    }
}
