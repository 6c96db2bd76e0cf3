//! Keeps repeated events from flooding the log. The first occurrence is logged at once, and later ones are summarised
//! once a minute.

use parking_lot::Mutex;
use std::collections::BTreeMap;

/// How long repeats of a logged event are only counted, in ms.
const COUNTED_MS: u64 = 60_000;

/// The most event kinds that are tracked at once, which also bounds the lines per minute. Further kinds share one
/// counter.
const KNOWN_MAX: usize = 50;
const ALL_OTHERS: &str = "refused connections and failed creations of topics";

/// The recently logged event kinds, and how often each has recurred since.
#[derive(Debug, Default)]
pub(crate) struct Repeats {
    known: Mutex<BTreeMap<String, Known>>,
}

#[derive(Clone, Copy, Debug)]
struct Known {
    told_ms: u64,
    since: u64,
}

impl Repeats {
    /// Records an event, and returns whether the caller should log it now. Otherwise it is only counted. `what` names
    /// the kind of event in the plural. It must contain nothing that a client chooses, because each distinct text gets
    /// a line.
    pub fn is_news(&self, what: &str, now_ms: u64) -> bool {
        let mut known = self.known.lock();
        let is_full = known.len() >= KNOWN_MAX && !known.contains_key(what);
        let what = if is_full { ALL_OTHERS } else { what };
        if let Some(known) = known.get_mut(what) {
            known.since += 1;
            return false;
        }
        let since = u64::from(is_full);
        known.insert(what.to_owned(), Known { told_ms: now_ms, since });
        !is_full
    }

    /// Returns the repeat count of each kind that was last logged at least a minute ago. A kind without repeats is
    /// forgotten, so its next occurrence is logged at once.
    pub fn take_due(&self, now_ms: u64) -> Vec<(String, u64)> {
        let mut due = Vec::new();
        self.known.lock().retain(|what, known| {
            if now_ms.saturating_sub(known.told_ms) < COUNTED_MS {
                return true;
            }
            if known.since == 0 {
                return false;
            }
            due.push((what.clone(), known.since));
            *known = Known { told_ms: now_ms, since: 0 };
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
        let repeats = Repeats::default();
        assert!(repeats.is_news("a", 0));
        assert!(!repeats.is_news("a", 1));
        assert!(!repeats.is_news("a", COUNTED_MS - 1));
        assert!(repeats.is_news("b", 5), "each thing by itself");
        assert_eq!(repeats.take_due(COUNTED_MS - 1), []);
        assert_eq!(repeats.take_due(COUNTED_MS), [("a".to_owned(), 2)]);
        assert!(!repeats.is_news("a", COUNTED_MS + 1), "it goes on");
        assert_eq!(repeats.take_due(2 * COUNTED_MS), [("a".to_owned(), 1)]);
        assert_eq!(repeats.take_due(3 * COUNTED_MS), [], "it is over");
        assert!(repeats.is_news("a", 3 * COUNTED_MS));
    }

    #[test]
    fn the_number_of_tracked_event_kinds_is_bounded() {
        let repeats = Repeats::default();
        for index in 0..KNOWN_MAX {
            assert!(repeats.is_news(&index.to_string(), 0));
        }
        assert!(!repeats.is_news("one more", 0));
        assert!(!repeats.is_news("another one", 0));
        assert_eq!(repeats.take_due(COUNTED_MS), [(ALL_OTHERS.to_owned(), 2)]);
        assert!(repeats.is_news("one more", COUNTED_MS));
    }
}
