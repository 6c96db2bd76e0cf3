//! The fetches that wait for records of one share partition.
//!
//! New records wake only the first fetch. The next fetch is woken when the first leaves the queue or cannot acquire
//! those records.

use crate::outbox::Outbox;
use headwater_types::{EndOffset, Offset, Ticket};
use std::collections::VecDeque;

/// A share partition's first acquirable offset, and the end offset of the records that the group may read.
pub(super) type Position = (Offset, EndOffset);

#[derive(Default)]
pub(super) struct Queue(VecDeque<Waiter>);

struct Waiter {
    ticket: Ticket,
    /// The share partition's position when this fetch last failed to acquire records. The fetch is not woken again for
    /// the same position.
    declined: Option<Position>,
    is_woken: bool,
}

impl Queue {
    /// Adds a fetch. A fetch that is already waiting keeps its position in the queue.
    pub fn wait(&mut self, ticket: Ticket, declined: Option<Position>) {
        let waiter = Waiter { ticket, declined, is_woken: false };
        match self.0.iter_mut().find(|one| one.ticket == ticket) {
            Some(known) => *known = waiter,
            None => self.0.push_back(waiter),
        }
    }

    /// Removes a fetch from the queue. Returns whether it was queued.
    pub fn remove(&mut self, ticket: Ticket) -> bool {
        let index = self.0.iter().position(|one| one.ticket == ticket);
        index.and_then(|index| self.0.remove(index)).is_some()
    }

    /// Whether a fetch is queued, and was not woken since.
    pub fn is_asleep(&self, ticket: Ticket) -> bool {
        self.0.iter().any(|one| one.ticket == ticket && !one.is_woken)
    }

    pub fn head(&self) -> Option<Ticket> {
        self.0.front().map(|waiter| waiter.ticket)
    }

    /// If there are records to acquire at `position`, wakes the first waiting fetch that has not yet tried that
    /// position without success. Returns whether it found such a fetch.
    pub fn offer(&mut self, position: Option<Position>, out: &mut Outbox) -> bool {
        if !position.is_some_and(|(next, end)| end.covers(next)) {
            return false;
        }
        let Some(waiter) = self.0.iter_mut().find(|one| one.declined != position) else {
            return false;
        };
        if !std::mem::replace(&mut waiter.is_woken, true) {
            out.wake(waiter.ticket);
        }
        true
    }

    pub fn wake_all(&mut self, out: &mut Outbox) {
        self.0.drain(..).for_each(|waiter| out.wake(waiter.ticket));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outbox::Effect;
    use headwater_types::WorkerId;

    fn ticket(index: u32) -> Ticket {
        Ticket { worker: WorkerId(0), place: index, generation: 0 }
    }

    fn woken(queue: &mut Queue, next: i64, end: i64) -> Vec<u32> {
        let mut out = Outbox::new();
        queue.offer(Some((Offset(next), EndOffset(end))), &mut out);
        let indexes = out.take_effects().filter_map(|effect| match effect {
            Effect::Wake(ticket, _) => Some(ticket.place),
            _ => None,
        });
        indexes.collect()
    }

    #[test]
    fn records_wake_one_fetch_after_the_other() {
        let mut queue = Queue::default();
        (1..=3).for_each(|index| queue.wait(ticket(index), None));
        assert!(woken(&mut queue, 0, 0).is_empty(), "there are no records");
        assert_eq!(woken(&mut queue, 0, 5), [1]);
        assert!(woken(&mut queue, 0, 6).is_empty(), "the first has not looked yet");
        queue.wait(ticket(1), Some((Offset(0), EndOffset(6))));
        assert_eq!(woken(&mut queue, 0, 6), [2], "the first has declined");
        assert!(queue.remove(ticket(2)));
        assert_eq!(woken(&mut queue, 3, 6), [1], "it has kept its place");
    }
}
