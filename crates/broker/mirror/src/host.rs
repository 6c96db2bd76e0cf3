//! The interface between the mirror tasks and the program that runs them: the broker or the simulation.

use headwater_client::{AdminClient, Security};
use headwater_metadata::command::{Command, CommandOutcome};
use headwater_node::{Now, Outbox};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::Notify;

/// Everything that the tasks need besides the node and tokio's timers.
pub trait Host: Send + Sync {
    /// The node's clock, which a test may advance.
    fn now(&self) -> Now;

    /// Milliseconds on a monotonic clock that no test advances.
    fn elapsed_ms(&self) -> u64;

    /// Carries out the node's effects.
    fn deliver(&self, out: &mut Outbox);

    /// Sends a command to the active controller, and calls `reply` once this node's view has the result. If the
    /// controller cannot be reached, the host may drop `reply`.
    fn submit(&self, command: Command, reply: Box<dyn FnOnce(CommandOutcome) + Send>);

    /// Resolves the secrets in a mirror's client settings, and builds a client for its source cluster.
    ///
    /// # Errors
    /// A setting is invalid or not allowed. The error contains no secret.
    fn source_client(&self, settings: BTreeMap<String, String>) -> Result<AdminClient, String>;

    /// The credentials for connections to the brokers of the local cluster.
    fn local_security(&self) -> Security;

    /// Whether a repeated warning of this kind should be logged now.
    fn should_log(&self, kind: &str) -> bool;

    /// Whether a test has paused the broker.
    fn is_paused(&self) -> bool;
}

/// The state that the tasks share with their host.
#[derive(Default)]
pub struct Status {
    pub(crate) changed: Notify,
    /// Fetch statistics, by mirror name.
    pub(crate) stats: Mutex<BTreeMap<String, FetchStats>>,
    /// The mirrors that this process has seen without a fenced cut-over. Any other one's request for a fence may come
    /// from a backup.
    pub(crate) may_fence: Mutex<BTreeSet<String>>,
}

impl Status {
    /// Tells the supervisor that the metadata has changed, or that a request waits for it.
    pub fn notify(&self) {
        self.changed.notify_one();
    }

    /// The statistics of this broker's fetches for a mirror.
    pub fn fetch_stats(&self, mirror: &str) -> FetchStats {
        self.stats.lock().get(mirror).copied().unwrap_or_default()
    }
}

/// The statistics of one mirror's fetch task.
#[derive(Clone, Copy, Default)]
pub struct FetchStats {
    /// The record bytes fetched so far.
    pub bytes: u64,
    /// The records that this broker has saved from diverged tails, to cut them off.
    pub diverged_records: u64,
    /// The oldest of the partitions' last successful fetch times. `None` while there is nothing to fetch.
    pub oldest_fetch_ms: Option<u64>,
}
