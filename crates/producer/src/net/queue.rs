//! The queue of senders that wait for buffer space. It is first in, first out, so that small records cannot starve a
//! large one.

use super::shared::Shared;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::Notify;

/// The waiting senders, oldest first. Only the first is woken; it wakes the next when it leaves.
#[derive(Default)]
pub(super) struct WaitQueue {
    waiting: VecDeque<Arc<Notify>>,
    /// The buffer usage in bytes when the first waiting sender's record did not fit. That sender may retry once usage
    /// drops below this.
    pub full_bytes: usize,
}

impl WaitQueue {
    /// Whether another sender is ahead of `waiter`. `None` stands for a sender that has not queued yet.
    pub fn is_ahead_of(&self, waiter: Option<&Waiter>) -> bool {
        let first = self.waiting.front();
        first.is_some_and(|first| waiter.is_none_or(|waiter| !Arc::ptr_eq(first, &waiter.wake)))
    }

    /// The sender to wake when there is space.
    pub fn first(&self) -> Option<Arc<Notify>> {
        self.waiting.front().cloned()
    }

    /// Removes a sender from the queue. If that sender was at the head, returns the new head so that the caller can
    /// wake it.
    fn leave(&mut self, turn: &Arc<Notify>) -> Option<Arc<Notify>> {
        let at = self.waiting.iter().position(|waiting| Arc::ptr_eq(waiting, turn))?;
        self.waiting.remove(at);
        if at == 0 { self.first() } else { None }
    }
}

/// A sender's entry in the queue for buffer space. Dropping the entry at the head wakes the next sender, so a send that
/// is cancelled after being woken does not stall the queue.
pub(super) struct Waiter {
    shared: Arc<Shared>,
    wake: Arc<Notify>,
}

impl Waiter {
    /// Joins the queue. The caller must retry once before it waits, because space may have just been freed.
    pub fn enqueue(shared: &Arc<Shared>) -> Self {
        let turn = Arc::new(Notify::new());
        shared.queue(|queue| queue.waiting.push_back(Arc::clone(&turn)));
        Self { shared: Arc::clone(shared), wake: turn }
    }

    /// Waits until this sender is woken to retry.
    pub async fn wait(&self) {
        self.wake.notified().await;
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        if let Some(next) = self.shared.queue(|queue| queue.leave(&self.wake)) {
            next.notify_one();
        }
    }
}
