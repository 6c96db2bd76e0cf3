//! Concurrent calls within one task.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

/// A future on the heap.
///
/// Rust compiles an `async fn`, with all that it awaits, again in each crate that awaits it. To compile a large one only
/// once, box it in a function that is not generic and is `#[inline(never)]`.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A set of futures that yields their results as they complete. Dropping it cancels them all.
pub struct InFlightCalls<T> {
    futures: Vec<BoxFuture<'static, T>>,
}

impl<T> InFlightCalls<T> {
    /// Adds a future. It starts at the next poll.
    pub fn push(&mut self, one: impl Future<Output = T> + Send + 'static) {
        self.futures.push(Box::pin(one));
    }

    /// Returns the output of the first completed future. Stays pending forever if the set is empty.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<T> {
        for at in 0..self.futures.len() {
            let Some(one) = self.futures.get_mut(at) else { break };
            if let Poll::Ready(outcome) = one.as_mut().poll(cx) {
                // Keep the order, so that older futures are polled first.
                drop(self.futures.remove(at));
                return Poll::Ready(outcome);
            }
        }
        Poll::Pending
    }

    /// The number of unfinished futures.
    pub fn len(&self) -> usize {
        self.futures.len()
    }

    /// Whether the set has no futures.
    pub fn is_empty(&self) -> bool {
        self.futures.is_empty()
    }
}

impl<T> Default for InFlightCalls<T> {
    fn default() -> Self {
        Self { futures: Vec::new() }
    }
}

impl<T> std::fmt::Debug for InFlightCalls<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("InFlightCalls").field(&self.futures.len()).finish()
    }
}
