//! The partitions of a fetch session that have an update, and the fetch that waits for one.
//!
//! A partition queues itself, so a fetch need not visit the idle ones. The sessions of followers and of consumers both
//! work this way.

use crate::outbox::Outbox;
use headwater_types::Ticket;
use parking_lot::Mutex;
use std::collections::VecDeque;

/// An empty queue keeps memory for this many partitions.
const KEPT_CAPACITY_MAX: usize = 1_024;

/// How soon a session needs an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// The update can wait for the next fetch response.
    Later,
    /// The update must be sent at once, so it completes the waiting fetch.
    Now,
}

/// A queue of partitions, each named by a `K`. Lock order: a partition's lock first, then this lock.
#[derive(Debug)]
pub(crate) struct UpdateQueue<K>(Mutex<Updates<K>>);

#[derive(Debug)]
struct Updates<K> {
    partitions: VecDeque<K>,
    is_urgent: bool,
    /// `None` while `is_urgent` is set.
    parked: Option<Ticket>,
}

impl<K> Default for UpdateQueue<K> {
    fn default() -> Self {
        Self(Mutex::new(Updates { partitions: VecDeque::new(), is_urgent: false, parked: None }))
    }
}

impl<K> UpdateQueue<K> {
    /// Queues a partition that has an update, and wakes the parked fetch if the update is urgent. Pass `None` if the
    /// partition is already queued.
    pub fn notify(&self, partition: Option<K>, urgency: Urgency, out: &mut Outbox) {
        let updates = &mut *self.0.lock();
        updates.partitions.extend(partition);
        updates.is_urgent |= urgency == Urgency::Now;
        if let Some(ticket) = updates.parked.take_if(|_| updates.is_urgent) {
            out.wake(ticket);
        }
    }

    /// Registers `ticket` to be woken by an urgent update. Returns false if an urgent update is already queued.
    pub fn park(&self, ticket: Ticket) -> bool {
        let updates = &mut *self.0.lock();
        updates.parked = (!updates.is_urgent).then_some(ticket);
        !updates.is_urgent
    }

    /// Removes and returns the partitions that are queued for the next fetch response.
    pub fn take_updates(&self) -> VecDeque<K> {
        let updates = &mut *self.0.lock();
        (updates.is_urgent, updates.parked) = (false, None);
        std::mem::take(&mut updates.partitions)
    }

    /// Returns partitions to the front of the queue, because the response did not include them.
    pub fn requeue(&self, mut partitions: VecDeque<K>, urgency: Urgency) {
        let updates = &mut *self.0.lock();
        updates.is_urgent |= urgency == Urgency::Now && !partitions.is_empty();
        // An empty `partitions` returns its memory this way.
        partitions.append(&mut updates.partitions);
        updates.partitions = partitions;
    }

    pub fn take_parked(&self) -> Option<Ticket> {
        self.0.lock().parked.take()
    }

    /// Passes each queued partition to `visit`, which must take no lock. Also unregisters the parked fetch.
    pub fn drain(&self, visit: impl FnMut(K)) {
        let updates = &mut *self.0.lock();
        (updates.is_urgent, updates.parked) = (false, None);
        updates.partitions.drain(..).for_each(visit);
        updates.partitions.shrink_to(KEPT_CAPACITY_MAX);
    }
}
