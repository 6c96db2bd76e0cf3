//! Keeps a node's heartbeats going while the controller's thread decides or applies a large change.
//!
//! At each tick the controller's thread stores its keep-alive messages here. If it misses ticks, the network thread
//! sends them. They refer to no log entry, so Raft treats them like any delayed or duplicate message.

use super::handle::{SessionAnswer, Shared, lock};
use super::links::Links;
use crate::core::TICK;
use crate::driver::Driver;
use crate::grpc::RaftMessage;
use crate::sessions::Heartbeat;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::Instant;

/// The controller's thread counts as busy if its last tick is at least this old.
const BUSY_MIN: Duration = TICK.saturating_mul(2);

/// After this long without a tick, the controller's thread counts as stuck, and the node stops sending heartbeats. For
/// comparison, changing a million partitions takes about 10 s.
const BUSY_MAX: Duration = Duration::from_secs(30);

/// Sends heartbeats while the controller's thread is busy. It holds the connections to the other members, which the
/// controller's thread and the network thread share.
pub(super) struct KeepAlive {
    links: Mutex<Links>,
    state: Mutex<Option<ThreadState>>,
    runtime: Handle,
}

/// A snapshot of the controller thread's state.
struct ThreadState {
    at: Instant,
    /// The current Raft term, and the leader's Raft id if it is known.
    leadership: (u64, Option<u64>),
    raft_id: u64,
    messages: Vec<RaftMessage>,
}

impl KeepAlive {
    /// Starts the task that sends heartbeats while the controller's thread is busy. Must be called within the network
    /// thread's runtime.
    pub(super) fn start(links: Links, shared: &Arc<Shared>) -> Arc<Self> {
        let (links, state) = (Mutex::new(links), Mutex::default());
        let keep_alive = Arc::new(Self { links, state, runtime: Handle::current() });
        *lock(&shared.keep_alive) = Arc::downgrade(&keep_alive);
        tokio::spawn(send_while_busy(Arc::downgrade(&keep_alive), Arc::clone(shared)));
        keep_alive
    }

    /// Locks the connections to the other members. The caller must not process commands or apply metadata under this
    /// lock, because that would block heartbeats.
    pub(super) fn links(&self) -> MutexGuard<'_, Links> {
        lock(&self.links)
    }

    /// Records that the controller's thread is making progress, and stores new keep-alive messages.
    pub(super) fn renew<T>(&self, driver: &Driver<T>) {
        let (leadership, messages) = (driver.leadership(), driver.keep_alive_messages());
        let state =
            ThreadState { at: Instant::now(), leadership, raft_id: driver.raft_id(), messages };
        *lock(&self.state) = Some(state);
    }

    /// Refreshes the stored keep-alive messages if the term or leader has changed. This cannot wait for the next tick,
    /// because a large metadata change often follows an election and keeps the thread busy.
    pub(super) fn renew_after_election<T>(&self, driver: &Driver<T>) {
        if lock(&self.state).as_ref().is_some_and(|state| state.leadership != driver.leadership()) {
            self.renew(driver);
        }
    }

    /// Stops the keep-alive messages at shutdown, so that the other nodes do not wait for this one.
    pub(super) fn stop(&self) {
        *lock(&self.state) = None;
    }

    /// The Raft id of the active controller, if that is another node. `None` if this node's state has not been
    /// refreshed within `BUSY_MAX`.
    pub(super) fn other_leader(&self) -> Option<u64> {
        let state = lock(&self.state);
        let state = state.as_ref().filter(|state| state.at.elapsed() < BUSY_MAX)?;
        state.leadership.1.filter(|leader| *leader != state.raft_id)
    }

    /// Sends the broker's heartbeat to the active controller. It may be called from any thread.
    pub(super) fn heartbeat(&self, leader: u64, heartbeat: &Heartbeat, answer: SessionAnswer) {
        let (sender, outcome) = tokio::sync::oneshot::channel();
        let _entered = self.runtime.enter();
        self.links().heartbeat(leader, heartbeat, Box::new(|state| drop(sender.send(state))));
        // Run the callback in its own task, outside the lock on `links`, because it may send the next heartbeat.
        tokio::spawn(async { outcome.await.map(answer) });
    }
}

async fn send_while_busy(keep_alive: Weak<KeepAlive>, shared: Arc<Shared>) {
    let mut pause = TICK;
    loop {
        tokio::time::sleep(pause).await;
        let Some(keep_alive) = keep_alive.upgrade() else { return };
        // Look again when the controller's thread could first count as busy, but not more often than it ticks.
        let age = lock(&keep_alive.state).as_ref().map_or(BUSY_MIN, |state| state.at.elapsed());
        pause = BUSY_MIN.saturating_sub(age).max(TICK);
        // Send no keep-alives while the disk hangs. The controller's thread may then be blocked on the disk, for
        // example to write a log line, and not merely busy.
        if lock(&shared.disk).hangs() {
            continue;
        }
        let messages = match &*lock(&keep_alive.state) {
            Some(state) if (BUSY_MIN..BUSY_MAX).contains(&state.at.elapsed()) => {
                state.messages.clone()
            }
            _ => continue,
        };
        messages.into_iter().for_each(|message| keep_alive.links().send(message));
    }
}
