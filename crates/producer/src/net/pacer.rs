//! Makes a busy send loop yield to its runtime, without reordering records.
//!
//! A send never waits while the buffer has space, so a loop would starve the tasks that send batches. But one task may
//! poll several sends, as `join_all` does. So while a send yields, the later sends of its task queue up behind it.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::thread::{self, ThreadId};
use tokio::task::{self, coop};

/// How often a send yields to an earlier one that is not being polled, before it skips that one.
const IDLE_YIELDS_MAX: u8 = 16;

#[derive(Default)]
pub(super) struct Pacer {
    should_yield: AtomicBool,
    /// Lets most sends skip the lock.
    has_queues: AtomicBool,
    /// No queue is empty.
    #[expect(clippy::disallowed_types, reason = "never iterated, and a thread id has no order")]
    queues: Mutex<std::collections::HashMap<Caller, Queue>>,
}

impl Pacer {
    /// Makes the next send yield. Tokio's budget counts calls, which is too coarse if the application computes between
    /// them.
    pub fn request_yield(&self) {
        self.should_yield.store(true, Ordering::Relaxed);
    }

    /// Yields if that is due. The calls of one task return in the order of their first polls. Cancel-safe.
    pub fn pace(&self) -> impl Future<Output = ()> {
        let mut turn = Turn { pacer: self, place: None, progress: 0, idle_yields: 0 };
        poll_fn(move |cx| {
            let poll = turn.poll(cx);
            match poll {
                Poll::Ready(()) => turn.leave(),
                Poll::Pending => turn.enqueue(cx.waker()),
            }
            poll
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Caller {
    Task(task::Id),
    Thread(ThreadId),
}

impl Caller {
    fn current() -> Self {
        task::try_id().map_or_else(|| Self::Thread(thread::current().id()), Self::Task)
    }
}

/// One caller's pending sends, by ticket.
#[derive(Default)]
struct Queue {
    sends: BTreeMap<u64, Waker>,
    next_ticket: u64,
    /// Sends with lower tickets are skipped until one of them is polled again.
    active_from: u64,
    /// How often the first active send was polled or skipped.
    progress: u64,
}

impl Queue {
    fn first_active(&self) -> Option<(&u64, &Waker)> {
        self.sends.range(self.active_from..).next()
    }
}

/// The state of one send.
struct Turn<'a> {
    pacer: &'a Pacer,
    /// The send's queue and ticket, once it has had to wait.
    place: Option<(Caller, u64)>,
    /// The queue's `progress` at the last poll.
    progress: u64,
    idle_yields: u8,
}

impl Turn<'_> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.pacer.has_queues.load(Ordering::Relaxed) && self.must_wait() {
            return pin!(task::yield_now()).poll(cx);
        }
        // A queued send has yielded already. Each further yield would poll the whole queue again.
        if self.place.is_some() {
            return Poll::Ready(());
        }
        if self.pacer.should_yield.load(Ordering::Relaxed) {
            self.pacer.should_yield.store(false, Ordering::Relaxed);
            return pin!(task::yield_now()).poll(cx);
        }
        ready!(coop::poll_proceed(cx)).made_progress();
        Poll::Ready(())
    }

    /// Whether an earlier send is pending. Also skips that send if it has been idle for too long.
    fn must_wait(&mut self) -> bool {
        let (caller, ticket) = self.place.unwrap_or_else(|| (Caller::current(), u64::MAX));
        let mut queues = self.pacer.queues.lock();
        let Some(queue) = queues.get_mut(&caller) else { return false };
        if ticket < queue.active_from {
            queue.active_from = 0;
        }
        let Some((&first, _)) = queue.first_active().filter(|(first, _)| **first < ticket) else {
            queue.progress += 1;
            return false;
        };
        let is_idle = std::mem::replace(&mut self.progress, queue.progress) == queue.progress;
        self.idle_yields = if is_idle { self.idle_yields + 1 } else { 0 };
        if self.idle_yields == IDLE_YIELDS_MAX {
            queue.active_from = first + 1;
            queue.progress += 1;
        }
        true
    }

    fn enqueue(&mut self, waker: &Waker) {
        // An outdated waker does no harm, because each pending poll also schedules its own wake-up.
        if self.place.is_some() {
            return;
        }
        let caller = Caller::current();
        let mut queues = self.pacer.queues.lock();
        let queue = queues.entry(caller).or_default();
        self.place = Some((caller, queue.next_ticket));
        queue.sends.insert(queue.next_ticket, waker.clone());
        queue.next_ticket += 1;
        self.pacer.has_queues.store(true, Ordering::Relaxed);
    }

    fn leave(&mut self) {
        let Some((caller, ticket)) = self.place.take() else { return };
        let mut queues = self.pacer.queues.lock();
        let Some(queue) = queues.get_mut(&caller) else { return };
        let own = queue.sends.remove(&ticket);
        let next = queue.first_active().map(|(_, waker)| waker.clone());
        if queue.sends.is_empty() {
            queues.remove(&caller);
            self.pacer.has_queues.store(!queues.is_empty(), Ordering::Relaxed);
        }
        drop(queues);
        drop(own);
        if let Some(next) = next {
            next.wake();
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.leave();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_ready(future: &mut (impl Future + Unpin)) -> bool {
        pin!(future).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[tokio::test]
    async fn sends_finish_in_the_order_of_their_first_polls() {
        for (count, yield_at) in [(3, 0), (100, 50), (500, 200)] {
            let (pacer, order) = (Pacer::default(), Mutex::new(Vec::new()));
            let send = async |number| {
                if number == yield_at {
                    pacer.request_yield();
                }
                pacer.pace().await;
                order.lock().push(number);
            };
            let mut sends: Vec<_> = (0..count).map(|number| Box::pin(send(number))).collect();
            while !sends.is_empty() {
                sends.retain_mut(|send| !is_ready(send));
                // Tokio wakes the futures that have yielded in reverse order.
                sends.reverse();
                task::yield_now().await;
            }
            assert_eq!(*order.lock(), Vec::from_iter(0..count));
            assert!(pacer.queues.lock().is_empty());
        }
    }

    #[test]
    fn a_cancelled_send_does_not_delay_the_next() {
        let pacer = Pacer::default();
        pacer.request_yield();
        assert!(!is_ready(&mut pacer.pace()));
        assert!(is_ready(&mut pacer.pace()));
    }

    #[test]
    fn sends_that_are_not_polled_are_skipped_and_keep_their_own_order() {
        let pacer = Pacer::default();
        pacer.request_yield();
        let [mut first, mut second, mut third] = [(); 3].map(|()| pacer.pace());
        assert!(!is_ready(&mut first) && !is_ready(&mut second));
        assert!((0..3 * IDLE_YIELDS_MAX).any(|_| is_ready(&mut third)));
        assert!(is_ready(&mut pacer.pace()));
        assert!(!is_ready(&mut second));
        assert!(is_ready(&mut first) && is_ready(&mut second));
    }
}
