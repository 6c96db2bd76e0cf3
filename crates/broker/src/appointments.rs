//! The node's timers. They cost nothing while none is scheduled.

use headwater_node::Due;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use tokio::sync::Notify;

/// Times on the monotonic clock, each with the work that is due then.
///
/// A timer is kept even if the same work has an earlier one, because the node relies on that.
#[derive(Default)]
pub(crate) struct Appointments {
    made: Mutex<BTreeSet<(u64, Due)>>,
    /// Notified when a new timer is the earliest.
    changed: Notify,
}

impl Appointments {
    /// Schedules `due` for `at_ms`.
    pub fn make(&self, due: Due, at_ms: u64) {
        let mut made = self.made.lock();
        made.insert((at_ms, due));
        let is_first = made.first() == Some(&(at_ms, due));
        drop(made);
        if is_first {
            self.changed.notify_one();
        }
    }

    /// The deadline of the earliest timer.
    pub fn next_ms(&self) -> Option<u64> {
        self.made.lock().first().map(|(at_ms, _)| *at_ms)
    }

    /// Removes the expired timers and returns their work, without duplicates.
    pub fn take_due(&self, now_ms: u64) -> BTreeSet<Due> {
        let mut made = self.made.lock();
        let next = || {
            made.first().filter(|(at_ms, _)| *at_ms <= now_ms)?;
            made.pop_first().map(|(_, due)| due)
        };
        std::iter::from_fn(next).collect()
    }

    /// Wakes the timer task after the clock was advanced, because it would now sleep too long.
    pub fn look_again(&self) {
        self.changed.notify_one();
    }

    /// Waits until the earliest deadline may have changed.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_timer_does_not_replace_a_later_one() {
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
