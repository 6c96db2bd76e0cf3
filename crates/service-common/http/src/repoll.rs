//! Polls a future again at once if it wakes itself.
//!
//! hyper hands each request's body to the handler through a channel, which wakes the connection's own task. Tokio takes
//! that for a yield, and wakes another thread to steal the task. That costs a system call and a context switch.

use parking_lot::Mutex;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

/// After so many polls in a row, other tasks get their turn.
const POLLS_MAX: usize = 3;

/// The waker that the future gets.
struct Relay(Mutex<State>);

enum State {
    Polling,
    Woken,
    Waiting(Waker),
}

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let before = std::mem::replace(&mut *self.0.lock(), State::Woken);
        if let State::Waiting(task) = before {
            task.wake();
        }
    }
}

/// Awaits `future`. A wake-up during a poll leads to another poll, and does not reach the runtime.
pub(crate) async fn repolling<F: Future>(mut future: Pin<&mut F>) -> F::Output {
    let relay = Arc::new(Relay(Mutex::new(State::Polling)));
    let waker = Waker::from(Arc::clone(&relay));
    poll_fn(|task| {
        for _ in 0..POLLS_MAX {
            *relay.0.lock() = State::Polling;
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return Poll::Ready(output);
            }
            let mut state = relay.0.lock();
            if matches!(*state, State::Polling) {
                *state = State::Waiting(task.waker().clone());
                return Poll::Pending;
            }
        }
        task.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::{Cell, RefCell};
    use std::pin::pin;
    use std::sync::atomic::AtomicUsize;
    use std::sync::atomic::Ordering::Relaxed;

    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Relaxed);
        }
    }

    #[test]
    fn only_a_later_wake_up_or_a_busy_future_wakes_the_task() {
        let (polls, own_wakes, kept) = (Cell::new(0), Cell::new(1), RefCell::new(None));
        let future = pin!(poll_fn(|context| {
            polls.set(polls.get() + 1);
            *kept.borrow_mut() = Some(context.waker().clone());
            if own_wakes.get() > 0 {
                own_wakes.set(own_wakes.get() - 1);
                context.waker().wake_by_ref();
            }
            Poll::<()>::Pending
        }));
        let (mut outer, count) = (pin!(repolling(future)), Arc::new(Count(AtomicUsize::new(0))));
        let task = Waker::from(Arc::clone(&count));
        let seen = || (polls.get(), count.0.load(Relaxed));

        assert!(outer.as_mut().poll(&mut Context::from_waker(&task)).is_pending());
        assert_eq!(seen(), (2, 0));
        kept.take().unwrap().wake();
        assert_eq!(seen(), (2, 1));
        own_wakes.set(100);
        assert!(outer.as_mut().poll(&mut Context::from_waker(&task)).is_pending());
        assert_eq!(seen(), (2 + POLLS_MAX, 2));
    }
}
