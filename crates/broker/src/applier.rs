//! Gives committed metadata to the node, on a thread of its own.
//!
//! The node takes the lock of each partition that has changed, and a partition may hold its lock while it
//! cuts its log. The controller's thread must not wait for that: a leader that sends no heartbeats is deposed.
//! Answers of the controller take the same way as its metadata, so a request that is resumed sees what was
//! decided for it.

use crate::replica_changes::ReplicaChanges;
use crate::shared::Shared;
use headwater_controller::Committed;
use headwater_metadata::image::delta;
use parking_lot::Mutex;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;

/// Images that wait one by one. Beyond that a newer image replaces the last one, as a snapshot would.
const WAITING_MAX: usize = 1024;

/// The thread's work, in the order in which it was asked for. Each [`Work::Then`] belongs to a request under way.
enum Work {
    Apply(Committed),
    /// Apply [`Applier::newest`].
    CatchUp,
    Then(Box<dyn FnOnce() + Send>),
}

/// The thread, if this broker has one: a broker that decides alone needs none.
#[derive(Default)]
pub(crate) struct Applier {
    thread: Mutex<Option<(Sender<Work>, JoinHandle<()>)>>,
    /// How many [`Work::Apply`] wait.
    waiting: AtomicUsize,
    /// The newest image, if it found no place among them.
    newest: Mutex<Option<Committed>>,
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
        if let Some((sender, _)) = &*self.thread.lock()
            && let Some(work) = self.work_for(committed)
        {
            // The thread ends only when it is stopped, or by a panic that was told.
            let _ = sender.send(work);
        }
    }

    /// The work that makes the node learn of metadata. `None` if such work waits already.
    fn work_for(&self, committed: Committed) -> Option<Work> {
        let mut newest = self.newest.lock();
        if newest.is_none() && self.waiting.load(Ordering::Relaxed) < WAITING_MAX {
            self.waiting.fetch_add(1, Ordering::Relaxed);
            return Some(Work::Apply(committed));
        }
        newest.replace(committed).is_none().then_some(Work::CatchUp)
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
        let apply = |committed: Committed| {
            shared.applier.replica_changes.note(&shared.node, &committed.delta);
            follow(&shared, &committed);
        };
        let done = catch_unwind(AssertUnwindSafe(|| match work {
            Work::Apply(committed) => {
                shared.applier.waiting.fetch_sub(1, Ordering::Relaxed);
                apply(committed);
            }
            Work::CatchUp => {
                let newest = shared.applier.newest.lock().take();
                if let Some(Committed { image, .. }) = newest {
                    apply(Committed {
                        delta: Arc::new(delta(&shared.node.view().image, &image)),
                        image,
                    });
                }
            }
            Work::Then(work) => work(),
        }));
        if done.is_err() {
            return shared.cannot_go_on("committed metadata could not be applied");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_beyond_the_bound_replace_each_other() {
        let applier = Applier::default();
        let new = || Committed { image: Arc::default(), delta: Arc::default() };
        assert!((0..WAITING_MAX).all(|_| matches!(applier.work_for(new()), Some(Work::Apply(_)))));
        assert!(matches!(applier.work_for(new()), Some(Work::CatchUp)));
        applier.waiting.store(0, Ordering::Relaxed);
        let last = new();
        assert!(applier.work_for(last.clone()).is_none(), "the thread has not caught up yet");
        assert!(
            applier.newest.lock().take().is_some_and(|kept| Arc::ptr_eq(&kept.image, &last.image))
        );
    }
}
