//! Makes a busy poll loop yield to its runtime.
//!
//! A poll is ready for as long as prefetched records last. Without a yield, heartbeats, commits and timers on the same
//! thread would wait for the whole backlog. Tokio's own budget counts calls, which is too coarse for slow handlers.

use std::pin::pin;
use std::task::{Context, Poll};

/// How long the application may run without a yield, in ms.
const SLICE_MS: u64 = 10;

/// The number of yields after a slice. The first fires timers and polls sockets, and the others run the tasks that this
/// woke.
const YIELDS: u8 = 3;

/// Tracks how long a task has run without a yield.
#[derive(Debug, Default)]
pub(super) struct Pacer {
    slice_start_ms: Option<u64>,
    yields_left: u8,
}

impl Pacer {
    /// Yields if the time slice is used up.
    pub(super) fn poll_yield(&mut self, cx: &mut Context<'_>, now_ms: u64) -> Poll<()> {
        if !self.is_due(now_ms) {
            return Poll::Ready(());
        }
        self.yields_left = self.yields_left.checked_sub(1).unwrap_or(YIELDS - 1);
        self.slice_start_ms = None;
        // Unlike a plain wake, this lets the runtime poll its timers and sockets first.
        pin!(tokio::task::yield_now()).poll(cx)
    }

    /// Whether `poll_yield` would yield. Starts a slice if none is running.
    pub(super) fn is_due(&mut self, now_ms: u64) -> bool {
        self.yields_left > 0
            || now_ms.saturating_sub(*self.slice_start_ms.get_or_insert(now_ms)) >= SLICE_MS
    }

    /// Ends the slice, because the task waits anyway.
    pub(super) fn reset(&mut self) {
        *self = Self::default();
    }

    /// Skips the remaining yields, so that a caller that polls each future only once gets records at its next call.
    pub(super) fn cancel(&mut self) {
        self.yields_left = 0;
    }
}
