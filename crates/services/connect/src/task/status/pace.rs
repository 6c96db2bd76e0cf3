//! Estimates the time that a sink needs for its lag. It does no I/O.

/// The estimate uses the records of the last one to two windows.
const WINDOW_MS: u64 = 30_000;

#[derive(Clone, Copy)]
struct Sample {
    time_ms: u64,
    read: u64,
}

/// The counts of read records at two earlier times. It has none while the sink has no lag.
#[derive(Default)]
pub(in crate::task) struct Pace(Option<[Sample; 2]>);

impl Pace {
    /// It is `None` without a lag, or if the sink has read nothing for a whole window.
    pub fn backlog_ms(&mut self, time_ms: u64, read: u64, lag: u64) -> Option<u64> {
        if lag == 0 {
            self.0 = None;
            return None;
        }
        let now = Sample { time_ms, read };
        let [older, newer] = self.0.get_or_insert([now; 2]);
        if time_ms.abs_diff(newer.time_ms) >= WINDOW_MS {
            *older = std::mem::replace(newer, now);
        }
        let elapsed_ms = time_ms.saturating_sub(older.time_ms);
        // A start or a commit can take some seconds, so a shorter time proves nothing.
        if elapsed_ms < WINDOW_MS {
            return Some(0);
        }
        lag.saturating_mul(elapsed_ms).checked_div(read.saturating_sub(older.read))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backlog_follows_the_recent_pace() {
        let mut pace = Pace::default();
        assert_eq!(pace.backlog_ms(0, 0, 9_000), Some(0));
        assert_eq!(pace.backlog_ms(30_000, 3_000, 6_000), Some(60_000));
        assert_eq!(pace.backlog_ms(45_000, 3_000, 6_000), Some(90_000));
        assert_eq!(pace.backlog_ms(60_000, 3_000, 6_000), None);
        assert_eq!(pace.backlog_ms(70_000, 7_000, 2_000), Some(20_000));
    }

    #[test]
    fn an_idle_time_does_not_count() {
        let mut pace = Pace::default();
        assert_eq!(pace.backlog_ms(0, 0, 5), Some(0));
        assert_eq!(pace.backlog_ms(900_000, 5, 0), None);
        assert_eq!(pace.backlog_ms(901_000, 5, 1_000), Some(0));
    }
}
