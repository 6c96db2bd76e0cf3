//! A thread pool whose threads exit when there is no work. They are never joined, because a call to the object store
//! may hang.

use crate::host::Runtime;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Pool(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    queue: VecDeque<Box<dyn FnOnce() + Send>>,
    threads: usize,
    threads_max: usize,
}

impl Pool {
    /// Queues `work`, which must not panic. Work starts in submission order.
    pub fn run(
        &self,
        runtime: &dyn Runtime,
        threads_max: usize,
        work: impl FnOnce() + Send + 'static,
    ) {
        let mut state = self.0.lock();
        state.queue.push_back(Box::new(work));
        state.threads_max = threads_max.max(1);
        if state.threads >= state.threads_max {
            return;
        }
        state.threads += 1;
        drop(state);
        let own = Self(Arc::clone(&self.0));
        if let Err(error) = runtime.spawn(Box::new(move || own.work())) {
            self.0.lock().threads -= 1;
            tracing::warn!(%error, "there is no further thread for tiered storage, so its work waits");
        }
    }

    pub fn is_idle(&self) -> bool {
        self.0.lock().threads == 0
    }

    /// Returns the number of queued jobs that have not started yet.
    pub fn waiting(&self) -> usize {
        self.0.lock().queue.len()
    }

    fn work(&self) {
        loop {
            let mut state = self.0.lock();
            let next =
                if state.threads > state.threads_max { None } else { state.queue.pop_front() };
            let Some(work) = next else {
                state.threads -= 1;
                return;
            };
            drop(state);
            work();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;
    use std::time::Duration;

    /// The timeout for waits. It is generous, so that only a failing test reaches it.
    const WAIT_MAX: Duration = Duration::from_secs(120);

    struct Threads;

    impl Runtime for Threads {
        fn now(&self) -> headwater_node::Now {
            headwater_node::Now { wall_ms: 0, monotonic_ms: 0 }
        }

        fn seed(&self) -> u64 {
            0
        }

        fn has_threads(&self) -> bool {
            true
        }

        fn spawn(&self, work: Box<dyn FnOnce() + Send>) -> std::io::Result<()> {
            std::thread::Builder::new().spawn(work).map(drop)
        }

        fn sleep(&self, _: Duration) {}

        fn wait(&self, _: Duration, _: &mut dyn FnMut(Duration) -> bool) {}
    }

    #[test]
    fn work_is_queued_when_all_threads_are_busy() {
        let (pool, (sender, receiver)) = (Pool::default(), channel());
        let gates: Vec<_> = (0..3)
            .map(|number| {
                let ((gate, opened), sender) = (channel::<()>(), sender.clone());
                pool.run(&Threads, 2, move || {
                    sender.send(number).unwrap();
                    let _ = opened.recv();
                });
                gate
            })
            .collect();
        assert_eq!(
            receiver.recv_timeout(WAIT_MAX).unwrap() + receiver.recv_timeout(WAIT_MAX).unwrap(),
            1
        );
        assert_eq!((pool.waiting(), pool.is_idle()), (1, false));
        drop(gates);
        assert_eq!(receiver.recv(), Ok(2));
    }
}
