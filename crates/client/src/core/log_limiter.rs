//! Limits how often a client logs a warning that can repeat.

/// The minimum time between two log lines about one kind of event, in ms.
const INTERVAL_MS: u64 = 10_000;

/// The rate limit of one kind of warning. The first event is always logged.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogLimiter {
    next_ms: u64,
    suppressed: u64,
}

impl LogLimiter {
    /// Counts an event. If the caller should log it, returns how many events were suppressed since the last log line.
    pub fn allow(&mut self, now_ms: u64) -> Option<u64> {
        if now_ms < self.next_ms {
            self.suppressed += 1;
            return None;
        }
        self.next_ms = now_ms.saturating_add(INTERVAL_MS);
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_event_per_interval_is_logged_with_the_count_of_the_others() {
        let mut limiter = LogLimiter::default();
        let times = [0, 1, INTERVAL_MS - 1, INTERVAL_MS, 5 * INTERVAL_MS];
        assert_eq!(times.map(|ms| limiter.allow(ms)), [Some(0), None, None, Some(2), Some(0)]);
    }
}
