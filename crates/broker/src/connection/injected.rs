//! Applies the faults that a test has injected to a connection.

use super::{CloseReason, Connection};
use crate::testing::intercept::{Action, Interception};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A request waits at most this long for a test's action, which may be queued behind a slow command.
const HOLD_MAX: Duration = Duration::from_secs(10);

impl Connection<'_> {
    /// Waits if a test has paused the broker or delays its requests. Otherwise returns at once.
    pub(super) async fn apply_injected_faults(&self, delay: Duration) -> Result<(), CloseReason> {
        let faults = &self.shell.shared.faults;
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

    /// Handles the received requests after the injected delay, each with the fault that the test chooses for it.
    pub(super) async fn handle_frames_with_faults(&mut self) -> Result<(), CloseReason> {
        let (shell, shared) = (self.shell, &self.shell.shared);
        self.apply_injected_faults(shared.faults.delay()).await?;
        if !shared.faults.intercepts() {
            let state = &mut *shell.lock();
            let first = self.next_frame(state)?;
            return self.handle_frames(state, first);
        }
        loop {
            let Some(frame) = self.next_frame(&mut shell.lock())? else { return Ok(()) };
            let (mut response, mut loss) = (None, None);
            match shared.faults.intercept(&shared.node, &frame) {
                None => {}
                Some(Interception::Respond(reply)) => response = Some(reply),
                Some(Interception::LoseResponse(action)) => {
                    // Earlier requests keep their responses, so that one fault hits one request.
                    self.wait_for_responses().await?;
                    self.apply_injected_faults(Duration::ZERO).await?;
                    self.parts(&mut shell.lock())?.output.flush(shared)?;
                    loss = Some(action);
                }
                Some(Interception::Hold(action)) => {
                    self.wait_for(action).await;
                    self.apply_injected_faults(Duration::ZERO).await?;
                }
            }
            {
                let state = &mut *shell.lock();
                self.handle_frame(state, frame, response, shared.clock.elapsed_us())?;
                state.end_round(shared);
            }
            if let Some(action) = loss {
                self.wait_for_responses().await?;
                if let Some(action) = action {
                    self.wait_for(action).await;
                }
                return Err(CloseReason::InjectedDisconnect);
            }
        }
    }

    /// Waits until all handled requests have taken effect. It sends nothing.
    async fn wait_for_responses(&mut self) -> Result<(), CloseReason> {
        let shell = self.shell;
        loop {
            let is_done = {
                let state = &mut *shell.lock();
                let parts = &mut self.parts(state)?;
                self.collect_responses(parts, || shell.shared.clock.elapsed_us());
                parts.output.has_all_responses()
            };
            if is_done || self.close_reason.is_some() || self.is_ending() {
                return Ok(());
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

    pub(super) fn is_cut(&self) -> bool {
        self.shell.shared.faults.disconnect_epoch() != self.disconnect_epoch
    }

    fn is_ending(&self) -> bool {
        self.is_cut() || self.shell.is_stopping()
    }
}
