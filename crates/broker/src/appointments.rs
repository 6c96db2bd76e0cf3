//! The node's timers. They cost nothing while nobody needs them.

use headwater_node::Due;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use tokio::sync::Notify;

/// Times on the monotonic clock, each with the work that is due then.
///
/// Each is kept, also where the same work has an earlier one: the node counts on it.
#[derive(Default)]
pub(crate) struct Appointments {
    made: Mutex<BTreeSet<(u64, Due)>>,
    /// Rung when there is an earlier one than before.
    changed: Notify,
}

impl Appointments {
    /// Has work done at that time.
    pub fn make(&self, due: Due, at_ms: u64) {
        let mut made = self.made.lock();
        made.insert((at_ms, due));
        let is_first = made.first() == Some(&(at_ms, due));
        drop(made);
        if is_first {
            self.changed.notify_one();
        }
    }

    /// The next time.
    pub fn next_ms(&self) -> Option<u64> {
        self.made.lock().first().map(|(at_ms, _)| *at_ms)
    }

    /// Takes out the work that is due, each once.
    pub fn take_due(&self, now_ms: u64) -> BTreeSet<Due> {
        let mut made = self.made.lock();
        let next = || {
            made.first().filter(|(at_ms, _)| *at_ms <= now_ms)?;
            made.pop_first().map(|(_, due)| due)
        };
        std::iter::from_fn(next).collect()
    }

    /// The clock was put forward, so the wait for the first one is too long.
    pub fn look_again(&self) {
        self.changed.notify_one();
    }

    /// Waits until there may be an earlier one.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_appointment_does_not_take_the_place_of_a_later_one() {
        let appointments = Appointments::default();
        appointments.make(Due::Groups(1), 30);
        appointments.make(Due::Groups(1), 20);
        appointments.make(Due::Groups(2), 20);
        assert_eq!(appointments.next_ms(), Some(20));
        assert!(appointments.take_due(19).is_empty());
        assert_eq!(appointments.take_due(20), [1, 2].map(Due::Groups).into());
        assert_eq!(appointments.next_ms(), Some(30));
        assert_eq!(appointments.take_due(30), [Due::Groups(1)].into());
        assert_eq!(appointments.next_ms(), None);
    }
}
