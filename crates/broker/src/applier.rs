//! Applies committed metadata to the node, on a dedicated thread.
//!
//! To apply metadata, the node locks each changed partition, and that lock may be held during a log truncation. The
//! controller's thread must not wait for it, because a quorum leader that sends no heartbeats loses its leadership. The
//! controller's responses pass through the same queue as the metadata, so a request resumes only after the node has
//! applied the result of its command.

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

/// The maximum number of metadata images that wait to be applied. Of any further images, only the newest is kept.
const WAITING_MAX: usize = 1024;

/// The thread's work items, which run in submission order. Each [`Work::Then`] belongs to an in-flight request.
enum Work {
    Apply(Committed),
    /// Apply [`Applier::newest`], the latest image that did not fit into the queue.
    CatchUp,
    Then(Box<dyn FnOnce() + Send>),
}

/// The handle of the thread that applies committed metadata to the node. A standalone broker does not start that
/// thread.
#[derive(Default)]
pub(crate) struct Applier {
    thread: Mutex<Option<(Sender<Work>, JoinHandle<()>)>>,
    /// The number of queued [`Work::Apply`] items.
    waiting: AtomicUsize,
    /// The newest image, if the queue had no room for it.
    newest: Mutex<Option<Committed>>,
    pub replica_changes: ReplicaChanges,
}

impl Applier {
    /// Starts the thread. `follow` applies metadata to the node.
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

    /// Queues committed metadata for the node.
    pub fn apply(&self, committed: Committed) {
        if let Some((sender, _)) = &*self.thread.lock()
            && let Some(work) = self.work_for(committed)
        {
            // Ignore a failed send. The metadata thread ends only when it is stopped, or after a panic that it has
            // already reported.
            let _ = sender.send(work);
        }
    }

    /// Returns the work item that applies `committed`, or `None` if a catch-up is already queued.
    fn work_for(&self, committed: Committed) -> Option<Work> {
        let mut newest = self.newest.lock();
        if newest.is_none() && self.waiting.load(Ordering::Relaxed) < WAITING_MAX {
            self.waiting.fetch_add(1, Ordering::Relaxed);
            return Some(Work::Apply(committed));
        }
        newest.replace(committed).is_none().then_some(Work::CatchUp)
    }

    /// Runs `work` once the node has applied all metadata committed before this call.
    pub fn then(&self, work: impl FnOnce() + Send + 'static) {
        let sender = self.thread.lock().as_ref().map(|(sender, _)| sender.clone());
        match sender {
            Some(sender) => drop(sender.send(Work::Then(Box::new(work)))),
            None => work(),
        }
    }

    /// Stops the thread after it has drained its queue.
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
            shared.applier.replica_changes.record(&shared.node, &committed.delta);
            follow(&shared, &committed);
            shared.metadata_applied.notify_one();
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
            return shared.set_fatal_error("committed metadata could not be applied");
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
