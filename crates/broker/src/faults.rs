//! Fault injection into a running broker. Every broker has these hooks, but only [`crate::testing`] injects faults. A
//! broker with a hung disk also uses them to drop its own connections.

use crate::testing::{Api, refuse};
use bytes::Bytes;
use headwater_node::Reply;
use headwater_types::ErrorCode;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// How often a paused task checks whether it may resume.
const POLL_EVERY: Duration = Duration::from_millis(5);

/// The faults that a test has injected. They outlive the broker, so they still apply after a restart on the same
/// directory.
#[derive(Debug, Default)]
pub(crate) struct InjectedFaults {
    /// How far the clocks are ahead of the machine's, in ms.
    pub ahead_ms: Arc<AtomicU64>,
    /// How much longer than usual each step of a controlled shutdown may take, in ms.
    pub shutdown_grace_ms: AtomicU64,
    /// Whether reads and writes on connections are paused.
    paused: AtomicBool,
    /// Whether a test has killed the broker, so that it stops without notifying other nodes.
    killed: AtomicBool,
    /// How long requests wait before they are handled, in ms.
    delay_ms: AtomicU64,
    /// The number of times that all connections were dropped.
    disconnect_epoch: AtomicU64,
    /// Whether `refusals` has entries. While it has none, requests need not take its lock.
    has_refusals: AtomicBool,
    refusals: Mutex<Vec<Refusal>>,
}

/// An injected error for the next requests of an API.
#[derive(Debug)]
struct Refusal {
    api: Api,
    code: ErrorCode,
    requests: usize,
}

impl InjectedFaults {
    pub fn advance(&self, by: Duration) {
        let by_ms = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        self.ahead_ms.fetch_add(by_ms, Ordering::Relaxed);
    }

    /// How far the broker's clocks are ahead of the machine's.
    pub fn ahead(&self) -> Duration {
        Duration::from_millis(self.ahead_ms.load(Ordering::Relaxed))
    }

    pub fn pause(&self, paused: bool) {
        self.paused.store(paused, Ordering::Release);
    }

    pub fn is_paused(&self) -> bool {
        self.paused.load(Ordering::Acquire)
    }

    /// Waits while the broker is paused.
    pub async fn until_resumed(&self) {
        while self.is_paused() {
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    pub fn kill(&self, killed: bool) {
        self.killed.store(killed, Ordering::Release);
    }

    pub fn is_killed(&self) -> bool {
        self.killed.load(Ordering::Acquire)
    }

    pub fn set_delay(&self, delay: Duration) {
        let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
        self.delay_ms.store(delay_ms, Ordering::Relaxed);
    }

    pub fn delay(&self) -> Duration {
        Duration::from_millis(self.delay_ms.load(Ordering::Relaxed))
    }

    pub fn shutdown_grace(&self) -> Duration {
        Duration::from_millis(self.shutdown_grace_ms.load(Ordering::Relaxed))
    }

    pub fn disconnect_all(&self) {
        self.disconnect_epoch.fetch_add(1, Ordering::Release);
    }

    /// How many times all connections have been dropped. A connection closes itself once this count has changed since
    /// it opened.
    pub fn disconnect_epoch(&self) -> u64 {
        self.disconnect_epoch.load(Ordering::Acquire)
    }

    pub fn refuse(&self, api: Api, code: ErrorCode, requests: usize) {
        let mut refusals = self.refusals.lock();
        refusals.push(Refusal { api, code, requests });
        self.has_refusals.store(true, Ordering::Release);
    }

    /// Returns the error response if a test has injected an error for this request.
    pub fn refusal_of(&self, frame: &Bytes) -> Option<Reply> {
        if !self.has_refusals.load(Ordering::Acquire) {
            return None;
        }
        let mut refusals = self.refusals.lock();
        let api = Api::of(frame)?;
        let at = refusals.iter().position(|one| one.api == api && one.requests > 0)?;
        let refusal = refusals.get_mut(at)?;
        let refused = refuse(api, frame.clone(), refusal.code)?;
        if refused.has_code {
            refusal.requests -= 1;
        }
        refusals.retain(|one| one.requests > 0);
        self.has_refusals.store(!refusals.is_empty(), Ordering::Release);
        Some(refused.reply)
    }
}
