//! Runs the mirror thread, and gives the tasks of `headwater-mirror` the broker's clock, controller and secrets.

mod allowed;
mod metrics;

pub(crate) use metrics::render as render_metrics;

use crate::shared::Shared;
use headwater_client::{AdminClient, Security};
use headwater_metadata::command::{Command, CommandOutcome};
use headwater_mirror::{Host, Status, client, supervise};
use headwater_node::{Now, Outbox};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use tokio::sync::oneshot;
use tokio::task::{LocalSet, spawn_local};

/// The state that the other threads share with the mirrors' thread.
#[derive(Default)]
pub(crate) struct Mirrors {
    status: Arc<Status>,
    thread: Mutex<Thread>,
}

#[derive(Default)]
enum Thread {
    #[default]
    NotStarted,
    /// The mirror thread is running. Dropping the sender stops it.
    Running(oneshot::Sender<()>, JoinHandle<io::Result<()>>),
    Stopped,
}

impl Mirrors {
    /// Signals the thread to stop, and returns its handle. No new thread starts afterwards.
    pub fn stop(&self) -> Option<JoinHandle<io::Result<()>>> {
        let before = std::mem::replace(&mut *self.thread.lock(), Thread::Stopped);
        let Thread::Running(stop, thread) = before else { return None };
        drop(stop);
        Some(thread)
    }
}

/// Sets up the mirror thread to start on demand: when a mirror exists, or when a check of a source cluster is
/// requested.
pub(crate) fn start(shared: &Arc<Shared>) {
    let weak = Arc::downgrade(shared);
    shared.node.mirror_state().on_change(Box::new(move || {
        if let Some(shared) = weak.upgrade() {
            wake(&shared);
        }
    }));
    if shared.node.view().image.mirrors().next().is_some() {
        wake(shared);
    }
}

fn wake(shared: &Arc<Shared>) {
    shared.mirrors.status.notify();
    let mut thread = shared.mirrors.thread.lock();
    if !matches!(*thread, Thread::NotStarted) {
        return;
    }
    let (stop, stopped) = oneshot::channel();
    let own = Arc::clone(shared);
    let builder = std::thread::Builder::new().name("headwater-mirror".to_owned());
    match builder.spawn(move || run(&own, stopped)) {
        Ok(started) => *thread = Thread::Running(stop, started),
        Err(error) => {
            tracing::error!(%error, "the thread for mirrors cannot be started");
            shared.set_fatal_error("the thread for mirrors cannot be started");
        }
    }
}

/// The main function of the mirror thread.
fn run(shared: &Arc<Shared>, stopped: oneshot::Receiver<()>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build();
    let runtime =
        runtime.inspect_err(|_| shared.set_fatal_error("mirrors cannot get a runtime"))?;
    LocalSet::new().block_on(&runtime, async {
        let (node, status) = (Arc::clone(&shared.node), Arc::clone(&shared.mirrors.status));
        let host = Box::new(BrokerHost(Arc::clone(shared)));
        let supervisor = spawn_local(supervise(node, host, status));
        tokio::select! {
            _ = supervisor => shared.set_fatal_error("the supervisor of mirrors has panicked"),
            _ = stopped => {}
        }
    });
    // Do not wait for blocking tasks, because a slow DNS lookup must not delay the broker's shutdown.
    runtime.shutdown_background();
    Ok(())
}

struct BrokerHost(Arc<Shared>);

impl Host for BrokerHost {
    fn now(&self) -> Now {
        self.0.clock.now()
    }

    fn elapsed_ms(&self) -> u64 {
        self.0.clock.elapsed_ms()
    }

    fn deliver(&self, out: &mut Outbox) {
        self.0.deliver(out);
    }

    fn submit(&self, command: Command, reply: Box<dyn FnOnce(CommandOutcome) + Send>) {
        let Some(controller) = self.0.controller.get() else { return };
        let shared = Arc::clone(&self.0);
        let reply = move |outcome| shared.applier.then(move || reply(outcome));
        controller.submit_to_leader(command, Box::new(reply));
    }

    fn source_client(&self, given: BTreeMap<String, String>) -> Result<AdminClient, String> {
        let server = self.0.node.server();
        let list = |name: &str| server.setting(name).unwrap_or_default();
        allowed::check_references(&given, &list(allowed::REFERENCES))?;
        let (mut resolved, secrets) = server.resolve_references(&given)?;
        allowed::check_files(&resolved, &list(allowed::PATHS))
            .map_err(|error| secrets.hide(&error))?;
        allowed::require_own_credentials(&mut resolved)?;
        client(resolved).map_err(|error| secrets.hide(&error.to_string()))
    }

    fn local_security(&self) -> Security {
        self.0.peer_security.brokers.clone()
    }

    fn should_log(&self, kind: &str) -> bool {
        self.0.warning_limiter.should_log(kind, self.0.clock.monotonic_ms())
    }

    fn is_paused(&self) -> bool {
        self.0.faults.is_paused()
    }
}
