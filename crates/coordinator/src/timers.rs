//! Timers for machines that have many deadlines.

use std::collections::{BTreeMap, BTreeSet};

/// Timers by name, at most one each.
///
/// The caller stores a deadline that moves often, such as a member's session with every heartbeat. Its timer only
/// reminds the caller to check that deadline again, so extending the deadline costs nothing.
#[derive(Clone, Debug)]
pub struct Timers<K> {
    due: BTreeSet<(u64, K)>,
    set: BTreeMap<K, u64>,
}

impl<K> Default for Timers<K> {
    fn default() -> Self {
        Self { due: BTreeSet::new(), set: BTreeMap::new() }
    }
}

impl<K: Ord + Clone> Timers<K> {
    /// Schedules timer `name` for `at_ms` on the monotonic clock, unless it is already set for an earlier time.
    pub fn remind(&mut self, name: K, at_ms: u64) {
        match self.set.get_mut(&name) {
            Some(before_ms) if *before_ms <= at_ms => return,
            Some(before_ms) => {
                self.due.remove(&(*before_ms, name.clone()));
                *before_ms = at_ms;
            }
            None => {
                self.set.insert(name.clone(), at_ms);
            }
        }
        self.due.insert((at_ms, name));
    }

    /// Cancels a timer.
    pub fn cancel(&mut self, name: &K) {
        if let Some((name, at_ms)) = self.set.remove_entry(name) {
            self.due.remove(&(at_ms, name));
        }
    }

    /// Whether the timer is scheduled.
    pub fn is_set(&self, name: &K) -> bool {
        self.set.contains_key(name)
    }

    /// The first deadline.
    pub fn next_ms(&self) -> Option<u64> {
        self.due.first().map(|(at_ms, _)| *at_ms)
    }

    /// Removes and returns a timer that is due.
    pub fn pop_due(&mut self, now_ms: u64) -> Option<K> {
        if self.next_ms()? > now_ms {
            return None;
        }
        let (_, name) = self.due.pop_first()?;
        self.set.remove(&name);
        Some(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_keeps_its_earliest_deadline() {
        let mut timers = Timers::default();
        timers.remind("a", 20);
        timers.remind("a", 30);
        timers.remind("b", 15);
        assert_eq!(timers.next_ms(), Some(15));
        timers.remind("a", 10);
        assert_eq!(timers.pop_due(9), None);
        assert_eq!(timers.pop_due(100), Some("a"));
        assert_eq!(timers.pop_due(100), Some("b"));
        assert_eq!(timers.pop_due(100), None);
        assert_eq!(timers.next_ms(), None);
    }

    #[test]
    fn a_cancelled_timer_never_fires() {
        let mut timers = Timers::default();
        timers.remind("a", 20);
        timers.remind("b", 30);
        timers.cancel(&"a");
        timers.cancel(&"never set");
        assert_eq!(timers.next_ms(), Some(30));
        assert_eq!(timers.pop_due(100), Some("b"));
        assert_eq!(timers.pop_due(100), None);
    }
}
