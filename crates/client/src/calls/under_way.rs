//! Concurrent calls within one task.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

/// A set of futures that yields their results as they complete. Dropping it cancels them all.
pub struct UnderWay<T> {
    all: Vec<Pin<Box<dyn Future<Output = T> + Send>>>,
}

impl<T> UnderWay<T> {
    /// Adds a future. It starts at the next poll.
    pub fn push(&mut self, one: impl Future<Output = T> + Send + 'static) {
        self.all.push(Box::pin(one));
    }

    /// Returns the output of the first completed future. Stays pending forever if the set is empty.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<T> {
        for at in 0..self.all.len() {
            let Some(one) = self.all.get_mut(at) else { break };
            if let Poll::Ready(outcome) = one.as_mut().poll(cx) {
                // Keep the order, so that older futures are polled first.
                drop(self.all.remove(at));
                return Poll::Ready(outcome);
            }
        }
        Poll::Pending
    }

    /// The number of unfinished futures.
    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// Whether the set has no futures.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }
}

impl<T> Default for UnderWay<T> {
    fn default() -> Self {
        Self { all: Vec::new() }
    }
}

impl<T> std::fmt::Debug for UnderWay<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("UnderWay").field(&self.all.len()).finish()
    }
}
