//! Runs the group commits (batched fsyncs) of a busy log directory on one disk thread. The node chooses the delay
//! between two commits.
//!
//! The thread that finishes a commit also runs the next one, or answers the requests that waited for it. Both save
//! waking another thread.

use crate::shared::Shared;
use headwater_log::{Completion, CompletionSink};
use headwater_node::Outbox;
use parking_lot::{Condvar, Mutex};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock, Weak};
use std::task::Wake;
use std::time::{Duration, Instant};

/// Returns the callback that reports finished disk operations to the broker. It does nothing until `to` is set.
pub(crate) fn completion_sink(to: Arc<OnceLock<Weak<Shared>>>) -> CompletionSink {
    Arc::new(move |completion: Completion| {
        let Some(broker) = to.get() else { return };
        if catch_unwind(AssertUnwindSafe(|| commit_while_dirty(broker, completion))).is_err()
            && let Some(shared) = broker.upgrade()
        {
            shared.set_fatal_error("the end of a sync could not be told");
        }
    })
}

/// Runs one group commit after another until nothing is left to sync. The thread holds no strong reference to the
/// broker while it waits, because that would keep the log directories of a stopped broker locked.
fn commit_while_dirty(broker: &Weak<Shared>, mut completion: Completion) -> Option<()> {
    let (token, mut took, mut out) = (completion.token, None, Outbox::new());
    let signal = SIGNAL.with(Arc::clone);
    loop {
        *signal.is_set.lock() = false;
        let mut shared = broker.upgrade()?;
        let delay = shared.node.end_commit(completion, took, Arc::clone(&signal).into(), &mut out);
        shared.report_failed_log_dirs();
        // The workers answer if another commit follows, so that it waits for none of their requests.
        if delay.is_some() || shared.node.is_commit_due(token) {
            shared.deliver(&mut out);
        }
        if let Some(delay) = delay {
            drop(shared);
            signal.wait(delay);
            shared = broker.upgrade()?;
        }
        let Some((disk, task)) = shared.node.next_commit(token, &mut out) else {
            shared.deliver_inline(&mut out);
            return Some(());
        };
        shared.deliver(&mut out);
        drop(shared);
        let began = Instant::now();
        completion = Completion { token, result: disk.run(&task) };
        took = Some(began.elapsed());
    }
}

thread_local! {
    static SIGNAL: Arc<Signal> = Arc::default();
}

/// Wakes the disk thread early from its delay between two commits.
#[derive(Default)]
struct Signal {
    is_set: Mutex<bool>,
    changed: Condvar,
}

impl Signal {
    fn wait(&self, time_max: Duration) {
        self.changed.wait_while_for(&mut self.is_set.lock(), |is_set| !*is_set, time_max);
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        *self.is_set.lock() = true;
        self.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{Receiver, channel};
    use std::task::Waker;

    /// The timeout for waits. It is generous, so that only a failing test reaches it.
    const WAIT_MAX: Duration = Duration::from_secs(60);

    /// Spawns a thread that waits on `signal` without a timeout. When the wait ends, the returned channel reports
    /// whether the signal was set.
    fn wait_for(signal: &Arc<Signal>) -> Receiver<bool> {
        let (signal, (sender, receiver)) = (Arc::clone(signal), channel());
        std::thread::spawn(move || {
            signal.wait(Duration::MAX);
            let is_set = *signal.is_set.lock();
            sender.send(is_set).unwrap();
        });
        receiver
    }

    #[test]
    fn a_wake_ends_a_wait() {
        let signal = Arc::new(Signal::default());
        let ended = wait_for(&signal);
        // Cause a spurious wakeup, after which the thread must wait again. `notify_one` returns true only once the
        // thread is waiting.
        while !signal.changed.notify_one() {
            assert!(ended.try_recv().is_err(), "the wait has ended without a wake");
            std::thread::yield_now();
        }
        Waker::from(signal).wake();
        assert_eq!(ended.recv_timeout(WAIT_MAX), Ok(true));
    }

    #[test]
    fn a_wake_before_the_wait_is_kept() {
        let signal = Arc::new(Signal::default());
        Waker::from(Arc::clone(&signal)).wake();
        assert_eq!(wait_for(&signal).recv_timeout(WAIT_MAX), Ok(true));
    }

    #[test]
    fn a_wait_without_a_wake_ends_at_its_limit() {
        let signal = Signal::default();
        signal.wait(Duration::from_millis(1));
        assert!(!*signal.is_set.lock());
    }
}
