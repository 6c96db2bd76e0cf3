//! The event queue, ordered by virtual time.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// Virtual time in microseconds: either an instant since the start of the simulation, or a duration.
pub type Micros = u64;

/// A millisecond of virtual time.
pub const MS: Micros = 1_000;
/// A second of virtual time.
pub const SECOND: Micros = 1_000 * MS;

/// A queue of events ordered by time. Events with the same time keep their insertion order.
#[derive(Debug)]
pub struct EventQueue<E> {
    now: Micros,
    added: u64,
    events: BinaryHeap<Entry<E>>,
}

#[derive(Debug)]
struct Entry<E> {
    at: Micros,
    number: u64,
    event: E,
}

impl<E> PartialEq for Entry<E> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<E> Eq for Entry<E> {}

impl<E> PartialOrd for Entry<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> Ord for Entry<E> {
    fn cmp(&self, other: &Self) -> Ordering {
        // Reverse the order, because `BinaryHeap` is a max-heap.
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

impl<E> Default for EventQueue<E> {
    fn default() -> Self {
        Self { now: 0, added: 0, events: BinaryHeap::new() }
    }
}

impl<E> EventQueue<E> {
    /// The current time, which is the time of the last event taken.
    pub fn now(&self) -> Micros {
        self.now
    }

    /// Schedules an event. A time in the past counts as now.
    pub fn at(&mut self, at: Micros, event: E) {
        self.added += 1;
        self.events.push(Entry { at: at.max(self.now), number: self.added, event });
    }

    /// Schedules an event after `delay`.
    pub fn after(&mut self, delay: Micros, event: E) {
        self.at(self.now.saturating_add(delay), event);
    }

    /// Takes the next event, and advances the clock to its time.
    pub fn take(&mut self) -> Option<E> {
        let Entry { at, event, .. } = self.events.pop()?;
        self.now = at;
        Some(event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_ordered_by_time_and_then_by_insertion() {
        let mut queue = EventQueue::default();
        queue.at(20, "c");
        queue.at(10, "a");
        queue.at(10, "b");
        assert_eq!(queue.take(), Some("a"));
        queue.at(3, "late");
        assert_eq!(queue.take(), Some("b"));
        assert_eq!((queue.take(), queue.now()), (Some("late"), 10));
        queue.after(5, "d");
        assert_eq!((queue.take(), queue.now()), (Some("d"), 15));
        assert_eq!((queue.take(), queue.take()), (Some("c"), None));
    }
}
