//! Runs the controller's thread, and wakes it for its ticks.
//!
//! A timer of the network's runtime would wake the network thread too, and twice: its timer wheel has slots of 64 ms.

use crate::core::TICK;
use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Instant;

/// The time of the next tick.
pub(super) struct Ticker(Cell<Instant>);

impl Ticker {
    pub fn new() -> Self {
        Self(Cell::new(Instant::now()))
    }

    /// Runs `future` on this thread, and polls it at each tick even if nothing has woken it.
    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let (mut future, waker) = (pin!(future), Waker::from(Arc::new(Unpark(thread::current()))));
        loop {
            let began = Instant::now();
            if let Poll::Ready(outcome) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return outcome;
            }
            // If the future has left a tick that was due, it does not wait for ticks at present.
            let until = Some(self.0.get()).filter(|next| *next > began).unwrap_or(began + TICK);
            thread::park_timeout(until.saturating_duration_since(Instant::now()));
        }
    }

    /// Waits for the next tick, within [`Ticker::block_on`]. Missed ticks are not made up for. Cancel-safe.
    pub async fn tick(&self) {
        poll_fn(|_| {
            let (now, due) = (Instant::now(), self.0.get());
            if now < due {
                return Poll::Pending;
            }
            self.0.set(if now - due < TICK / 2 { due } else { now } + TICK);
            Poll::Ready(())
        })
        .await;
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
