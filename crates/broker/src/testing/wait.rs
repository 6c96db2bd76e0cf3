//! Blocks on a future from any thread, including a runtime's.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use tokio::task::unconstrained;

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
