//! Timers for coordinator state machines that have many deadlines.

use std::collections::{BTreeMap, BTreeSet};

/// A set of named timers. Each name has at most one deadline.
///
/// For a deadline that moves often, such as a session that each heartbeat extends, the caller stores the deadline
/// itself and does not reschedule on each change. When the timer fires, the caller checks the stored deadline and
/// reschedules if needed. So extending a deadline costs nothing.
#[derive(Clone, Debug)]
pub struct Timers<K> {
    by_deadline: BTreeSet<(u64, K)>,
    by_name: BTreeMap<K, u64>,
}

impl<K> Default for Timers<K> {
    fn default() -> Self {
        Self { by_deadline: BTreeSet::new(), by_name: BTreeMap::new() }
    }
}

impl<K: Ord + Clone> Timers<K> {
    /// Schedules timer `name` for `at_ms` on the monotonic clock, unless it is already set for an earlier time.
    pub fn schedule(&mut self, name: K, at_ms: u64) {
        match self.by_name.get_mut(&name) {
            Some(before_ms) if *before_ms <= at_ms => return,
            Some(before_ms) => {
                self.by_deadline.remove(&(*before_ms, name.clone()));
                *before_ms = at_ms;
            }
            None => {
                self.by_name.insert(name.clone(), at_ms);
            }
        }
        self.by_deadline.insert((at_ms, name));
    }

    /// Cancels a timer.
    pub fn cancel(&mut self, name: &K) {
        if let Some((name, at_ms)) = self.by_name.remove_entry(name) {
            self.by_deadline.remove(&(at_ms, name));
        }
    }

    /// Whether the timer is scheduled.
    pub fn is_set(&self, name: &K) -> bool {
        self.by_name.contains_key(name)
    }

    /// The earliest deadline of any timer.
    pub fn next_ms(&self) -> Option<u64> {
        self.by_deadline.first().map(|(at_ms, _)| *at_ms)
    }

    /// Removes and returns a timer that is due.
    pub fn pop_due(&mut self, now_ms: u64) -> Option<K> {
        if self.next_ms()? > now_ms {
            return None;
        }
        let (_, name) = self.by_deadline.pop_first()?;
        self.by_name.remove(&name);
        Some(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_keeps_its_earliest_deadline() {
        let mut timers = Timers::default();
        timers.schedule("a", 20);
        timers.schedule("a", 30);
        timers.schedule("b", 15);
        assert_eq!(timers.next_ms(), Some(15));
        timers.schedule("a", 10);
        assert_eq!(timers.pop_due(9), None);
        assert_eq!(timers.pop_due(100), Some("a"));
        assert_eq!(timers.pop_due(100), Some("b"));
        assert_eq!(timers.pop_due(100), None);
        assert_eq!(timers.next_ms(), None);
    }

    #[test]
    fn a_cancelled_timer_never_fires() {
        let mut timers = Timers::default();
        timers.schedule("a", 20);
        timers.schedule("b", 30);
        timers.cancel(&"a");
        timers.cancel(&"never set");
        assert_eq!(timers.next_ms(), Some(30));
        assert_eq!(timers.pop_due(100), Some("b"));
        assert_eq!(timers.pop_due(100), None);
    }
}
