//! Blocks on a future or a condition from any thread, including a runtime's.

use super::TestResult;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::{Duration, Instant};
use tokio::task::unconstrained;

/// How often a wait checks its condition.
const POLL_EVERY: Duration = Duration::from_millis(2);

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Blocks the thread until the future completes. The awaited work must run on other threads, as a broker's does.
pub(super) fn wait_for<F: Future>(future: F) -> F::Output {
    // A task that has used up tokio's cooperative budget gets a new one only when it returns to its runtime. Without
    // `unconstrained`, tokio's channels would then stay pending forever.
    let mut future = pin!(unconstrained(future));
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut context = Context::from_waker(&waker);
    loop {
        match future.as_mut().poll(&mut context) {
            Poll::Ready(output) => return output,
            Poll::Pending => std::thread::park(),
        }
    }
}

/// Like `wait_for`, but drops the future after `timeout`.
pub(super) fn wait_within<F: Future>(
    timeout: Duration,
    goal: &str,
    future: F,
) -> TestResult<F::Output> {
    let mut future = pin!(unconstrained(future));
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    poll_until(timeout, goal, || match future.as_mut().poll(&mut Context::from_waker(&waker)) {
        Poll::Ready(output) => Ok(Some(output)),
        Poll::Pending => Ok(None),
    })
}

/// Calls `check` until it returns a value or an error, or the time is over.
pub fn poll_until<T>(
    timeout: Duration,
    goal: &str,
    mut check: impl FnMut() -> TestResult<Option<T>>,
) -> TestResult<T> {
    let began = Instant::now();
    loop {
        if let Some(value) = check()? {
            return Ok(value);
        }
        if began.elapsed() > timeout {
            return Err(format!("timed out after {timeout:?} waiting for {goal}").into());
        }
        std::thread::park_timeout(POLL_EVERY);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use tokio::sync::oneshot;
    use tokio::task::coop::{consume_budget, has_budget_remaining};

    #[tokio::test]
    async fn a_task_without_budget_can_wait() {
        let (sender, receiver) = oneshot::channel();
        sender.send(7).unwrap();
        let mut receiver = Some(receiver);
        let received = poll_fn(|context| {
            while has_budget_remaining() {
                let _ = pin!(consume_budget()).poll(context);
            }
            Poll::Ready(wait_for(receiver.take().unwrap()))
        });
        assert_eq!(received.await, Ok(7));
    }
}
