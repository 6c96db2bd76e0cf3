//! Keeps repeated events from flooding the log. The first occurrence is logged at once, and later ones are summarised
//! once a minute.

use parking_lot::Mutex;
use std::collections::BTreeMap;

/// After an event is logged, its repeats are counted instead of logged for this many ms.
const SUPPRESS_MS: u64 = 60_000;

/// The most event kinds that are tracked at once, which also bounds the lines per minute. Further kinds share one
/// counter.
const KINDS_MAX: usize = 50;
const ALL_OTHERS: &str = "refused connections and failed creations of topics";

/// The recently logged event kinds, and how often each has recurred since.
#[derive(Debug, Default)]
pub(crate) struct WarningLimiter {
    recent: Mutex<BTreeMap<String, RecentWarning>>,
}

#[derive(Clone, Copy, Debug)]
struct RecentWarning {
    logged_ms: u64,
    suppressed: u64,
}

impl WarningLimiter {
    /// Records an event, and returns whether the caller should log it now. Otherwise it is only counted. `what` names
    /// the kind of event in the plural. It must not contain client-supplied text, because each distinct value gets its
    /// own log line.
    pub fn should_log(&self, what: &str, now_ms: u64) -> bool {
        let mut recent = self.recent.lock();
        let is_full = recent.len() >= KINDS_MAX && !recent.contains_key(what);
        let what = if is_full { ALL_OTHERS } else { what };
        if let Some(recent) = recent.get_mut(what) {
            recent.suppressed += 1;
            return false;
        }
        let since = u64::from(is_full);
        recent.insert(what.to_owned(), RecentWarning { logged_ms: now_ms, suppressed: since });
        !is_full
    }

    /// Returns the repeat count of each kind that was last logged at least a minute ago. A kind without repeats is
    /// forgotten, so its next occurrence is logged at once.
    pub fn take_due(&self, now_ms: u64) -> Vec<(String, u64)> {
        let mut due = Vec::new();
        self.recent.lock().retain(|what, recent| {
            if now_ms.saturating_sub(recent.logged_ms) < SUPPRESS_MS {
                return true;
            }
            if recent.suppressed == 0 {
                return false;
            }
            due.push((what.clone(), recent.suppressed));
            *recent = RecentWarning { logged_ms: now_ms, suppressed: 0 };
            true
        });
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_are_counted_and_logged_together() {
        let limiter = WarningLimiter::default();
        assert!(limiter.should_log("a", 0));
        assert!(!limiter.should_log("a", 1));
        assert!(!limiter.should_log("a", SUPPRESS_MS - 1));
        assert!(limiter.should_log("b", 5), "each thing by itself");
        assert_eq!(limiter.take_due(SUPPRESS_MS - 1), []);
        assert_eq!(limiter.take_due(SUPPRESS_MS), [("a".to_owned(), 2)]);
        assert!(!limiter.should_log("a", SUPPRESS_MS + 1), "it goes on");
        assert_eq!(limiter.take_due(2 * SUPPRESS_MS), [("a".to_owned(), 1)]);
        assert_eq!(limiter.take_due(3 * SUPPRESS_MS), [], "it is over");
        assert!(limiter.should_log("a", 3 * SUPPRESS_MS));
    }

    #[test]
    fn the_number_of_tracked_event_kinds_is_bounded() {
        let limiter = WarningLimiter::default();
        for index in 0..KINDS_MAX {
            assert!(limiter.should_log(&index.to_string(), 0));
        }
        assert!(!limiter.should_log("one more", 0));
        assert!(!limiter.should_log("another one", 0));
        assert_eq!(limiter.take_due(SUPPRESS_MS), [(ALL_OTHERS.to_owned(), 2)]);
        assert!(limiter.should_log("one more", SUPPRESS_MS));
    }
}
