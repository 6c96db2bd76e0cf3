//! Gives committed metadata to the node, on a thread of its own.
//!
//! The node takes the lock of each partition that has changed, and a partition may hold its lock while it
//! cuts its log. The controller's thread must not wait for that: a leader that sends no heartbeats is deposed.
//! Answers of the controller take the same way as its metadata, so a request that is resumed sees what was
//! decided for it.

use crate::replica_changes::ReplicaChanges;
use crate::shared::Shared;
use headwater_controller::Committed;
use parking_lot::Mutex;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;

/// What the thread does, in the order in which it was asked.
enum Work {
    Apply(Committed),
    Then(Box<dyn FnOnce() + Send>),
}

/// The thread, if this broker has one: a broker that decides alone needs none.
#[derive(Default)]
pub(crate) struct Applier {
    thread: Mutex<Option<(Sender<Work>, JoinHandle<()>)>>,
    pub replica_changes: ReplicaChanges,
}

impl Applier {
    /// Starts the thread. `follow` gives metadata to the node.
    pub fn start(
        &self,
        shared: &Arc<Shared>,
        follow: impl Fn(&Arc<Shared>, &Committed) + Send + 'static,
    ) -> std::io::Result<()> {
        let (sender, work) = channel();
        let weak = Arc::downgrade(shared);
        let thread = std::thread::Builder::new()
            .name("headwater-metadata".to_owned())
            .spawn(move || run(&weak, &work, follow))?;
        *self.thread.lock() = Some((sender, thread));
        Ok(())
    }

    /// Has the node learn of metadata.
    pub fn apply(&self, committed: Committed) {
        if let Some((sender, _)) = &*self.thread.lock() {
            // The thread ends only when it is stopped, or by a panic that was told.
            let _ = sender.send(Work::Apply(committed));
        }
    }

    /// Runs `work` once the node knows all metadata that was committed before.
    pub fn then(&self, work: impl FnOnce() + Send + 'static) {
        let sender = self.thread.lock().as_ref().map(|(sender, _)| sender.clone());
        match sender {
            Some(sender) => drop(sender.send(Work::Then(Box::new(work)))),
            None => work(),
        }
    }

    /// Ends the thread when it has done what waits.
    pub fn stop(&self) {
        let running = self.thread.lock().take();
        if let Some((sender, thread)) = running {
            drop(sender);
            let _ = thread.join();
        }
    }
}

fn run(shared: &Weak<Shared>, work: &Receiver<Work>, follow: impl Fn(&Arc<Shared>, &Committed)) {
    for work in work {
        let Some(shared) = shared.upgrade() else { return };
        let done = catch_unwind(AssertUnwindSafe(|| match work {
            Work::Apply(committed) => {
                shared.applier.replica_changes.note(&shared.node, &committed.delta);
                follow(&shared, &committed);
            }
            Work::Then(work) => work(),
        }));
        if done.is_err() {
            return shared.cannot_go_on("committed metadata could not be applied");
        }
    }
}
