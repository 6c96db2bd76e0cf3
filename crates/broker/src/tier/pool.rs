//! A thread pool whose threads exit when there is no work. They are never joined, because a call to the object store
//! may hang.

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
    pub fn run(&self, threads_max: usize, work: impl FnOnce() + Send + 'static) {
        let mut state = self.0.lock();
        state.queue.push_back(Box::new(work));
        state.threads_max = threads_max.max(1);
        if state.threads >= state.threads_max {
            return;
        }
        state.threads += 1;
        drop(state);
        let own = Self(Arc::clone(&self.0));
        let thread = std::thread::Builder::new().name("headwater-tier".to_owned());
        if let Err(error) = thread.spawn(move || own.work()) {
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

    /// The timeout for waits. It is generous, so that only a failing test reaches it.
    const WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(120);

    #[test]
    fn work_is_queued_when_all_threads_are_busy() {
        let (pool, (sender, receiver)) = (Pool::default(), channel());
        let gates: Vec<_> = (0..3)
            .map(|number| {
                let ((gate, opened), sender) = (channel::<()>(), sender.clone());
                pool.run(2, move || {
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
