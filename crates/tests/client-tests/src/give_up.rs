//! Drops a future halfway, as a program with a timeout does.

use headwater_harness::wait::soon;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

/// Polls a future until it has had to wait more often than `waits` times, and drops it then.
pub async fn give_up_after<F: Future>(waits: usize, future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    let mut left = waits;
    soon(poll_fn(|cx| match future.as_mut().poll(cx) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending if left == 0 => Poll::Ready(None),
        Poll::Pending => {
            left -= 1;
            Poll::Pending
        }
    }))
    .await
}
