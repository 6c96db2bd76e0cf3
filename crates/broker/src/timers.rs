//! The node's timers. They cost nothing while none is scheduled.

use headwater_node::Timer;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use tokio::sync::Notify;

/// The scheduled timers, ordered by their deadlines on the monotonic clock.
///
/// Scheduling the same work for two different times keeps both timers, because the node relies on each one firing.
#[derive(Default)]
pub(crate) struct Timers {
    scheduled: Mutex<BTreeSet<(u64, Timer)>>,
    /// Notified when a new timer is the earliest.
    changed: Notify,
}

impl Timers {
    /// Schedules `due` for `at_ms`.
    pub fn schedule(&self, due: Timer, at_ms: u64) {
        let mut made = self.scheduled.lock();
        made.insert((at_ms, due));
        let is_first = made.first() == Some(&(at_ms, due));
        drop(made);
        if is_first {
            self.changed.notify_one();
        }
    }

    /// The deadline of the earliest timer.
    pub fn next_ms(&self) -> Option<u64> {
        self.scheduled.lock().first().map(|(at_ms, _)| *at_ms)
    }

    /// Removes the expired timers and returns their work, without duplicates.
    pub fn take_due(&self, now_ms: u64) -> BTreeSet<Timer> {
        let mut made = self.scheduled.lock();
        let next = || {
            made.first().filter(|(at_ms, _)| *at_ms <= now_ms)?;
            made.pop_first().map(|(_, due)| due)
        };
        std::iter::from_fn(next).collect()
    }

    /// Wakes the timer task after the clock was advanced, because it would now sleep too long.
    pub fn wake(&self) {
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
        let timers = Timers::default();
        timers.schedule(Timer::Groups(1), 30);
        timers.schedule(Timer::Groups(1), 20);
        timers.schedule(Timer::Groups(2), 20);
        assert_eq!(timers.next_ms(), Some(20));
        assert!(timers.take_due(19).is_empty());
        assert_eq!(timers.take_due(20), [1, 2].map(Timer::Groups).into());
        assert_eq!(timers.next_ms(), Some(30));
        assert_eq!(timers.take_due(30), [Timer::Groups(1)].into());
        assert_eq!(timers.next_ms(), None);
    }
}
