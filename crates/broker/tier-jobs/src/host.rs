//! The interface between tiered storage and the program that runs it: the broker or the simulation.

use headwater_metadata::command::{Command, CommandOutcome};
use headwater_node::{Node, Now, Outbox};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// The broker around the node. Tiered storage holds it only while it uses the node.
pub trait Host: Send + Sync {
    /// The broker's core.
    fn node(&self) -> &Arc<Node>;

    /// Carries out the node's effects.
    fn deliver(self: Arc<Self>, out: &mut Outbox);

    /// Sends a command to the active controller, and calls `reply` once this node's view has the result. If the
    /// controller cannot be reached, the host may drop `reply`.
    fn submit(self: Arc<Self>, command: Command, reply: Box<dyn FnOnce(CommandOutcome) + Send>);

    /// Whether a repeated warning of this kind should be logged now.
    fn should_log(&self, kind: &str) -> bool;

    /// Stops the broker.
    fn set_fatal_error(&self, why: &'static str);

    /// Ids of the broker's directories that stay over restarts and moves, but that a copy of the files does not keep.
    /// They are empty if the host cannot tell.
    fn disk_ids(&self) -> Vec<String> {
        Vec::new()
    }
}

/// Threads, clocks and randomness. It holds no reference to the node.
pub trait Runtime: Send + Sync {
    /// The node's clock.
    fn now(&self) -> Now;

    /// The monotonic part of `now`.
    fn monotonic_ms(&self) -> u64 {
        self.now().monotonic_ms
    }

    /// A new random number.
    fn seed(&self) -> u64;

    /// Whether jobs run on real threads. If not, the host must call `Tier::tick`.
    fn has_threads(&self) -> bool;

    /// Runs `work` in the background.
    ///
    /// # Errors
    /// No thread can be started.
    fn spawn(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()>;

    /// Blocks the calling job.
    fn sleep(&self, time: Duration);

    /// Blocks the calling job until `poll` returns true, or until `timeout` has passed. `poll` gets the time for which
    /// it may block.
    fn wait(&self, timeout: Duration, poll: &mut dyn FnMut(Duration) -> bool);
}

/// A job's access to the broker. The broker cannot finish its shutdown while one exists.
pub(crate) struct Shared {
    pub node: Arc<Node>,
    pub runtime: Arc<dyn Runtime>,
    pub host: Arc<dyn Host>,
}

impl Shared {
    pub fn deliver(&self, out: &mut Outbox) {
        Arc::clone(&self.host).deliver(out);
    }
}
