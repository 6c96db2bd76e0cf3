//! The I/O limit of all cleaners together (`log.cleaner.io.max.bytes.per.second`), and how long they yield to other
//! I/O.

/// Cleaners that have been busy for longer than this many ms stop yielding the disk to other I/O.
const YIELDS_MS_MAX: u64 = 600_000;

/// A token bucket of bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Throttle {
    /// The bytes left in the bucket. Negative if more was used than allowed.
    left_bytes: f64,
    as_of_ms: Option<u64>,
}

impl Throttle {
    /// Refills the bucket for the elapsed time. It holds at most one second's worth of bytes.
    pub fn tick(&mut self, bytes_per_second: f64, now_ms: u64) {
        let passed_ms = self.as_of_ms.map_or(0, |as_of| now_ms.saturating_sub(as_of));
        self.as_of_ms = self.as_of_ms.max(Some(now_ms));
        let gained = bytes_per_second * passed_ms as f64 / 1_000.0;
        self.left_bytes = (self.left_bytes + gained).min(bytes_per_second);
    }

    /// How many bytes may be read and written now, or `None` if there are none left.
    pub fn left_bytes(&self) -> Option<u64> {
        (self.left_bytes > 0.0).then_some(self.left_bytes as u64)
    }

    /// Deducts read or written bytes from the throttle's budget, which may become negative.
    pub fn take(&mut self, bytes: u64) {
        self.left_bytes -= bytes as f64;
    }
}

/// Whether the cleaners are falling behind the writes: one compaction, or the backlog as a whole, has lasted more than
/// `YIELDS_MS_MAX`. All times are in ms on the monotonic clock.
pub(super) fn are_behind(now_ms: u64, began_ms: u64, nothing_due_ms: Option<u64>) -> bool {
    let since_ms = began_ms.min(nothing_due_ms.unwrap_or(began_ms));
    now_ms.saturating_sub(since_ms) > YIELDS_MS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_bytes_are_paid_back() {
        let mut throttle = Throttle::default();
        throttle.tick(100.0, 5_000);
        assert!(throttle.left_bytes().is_none(), "no time has passed");
        throttle.tick(100.0, 5_010);
        assert!(throttle.left_bytes().is_some());
        throttle.take(201);
        throttle.tick(100.0, 7_000);
        assert!(throttle.left_bytes().is_none());
        throttle.tick(100.0, 7_100);
        assert!(throttle.left_bytes().is_some());
    }

    #[test]
    fn unused_allowance_does_not_accumulate() {
        let mut throttle = Throttle::default();
        throttle.tick(100.0, 0);
        throttle.tick(100.0, 1_000_000);
        throttle.take(100);
        assert!(throttle.left_bytes().is_none());
    }

    #[test]
    fn kafkas_default_is_no_limit() {
        let mut throttle = Throttle::default();
        throttle.tick(f64::MAX, 0);
        throttle.tick(f64::MAX, 500);
        throttle.take(u64::MAX);
        throttle.tick(f64::MAX, 1_000);
        assert!(throttle.left_bytes().is_some());
    }

    #[test]
    fn cleaners_that_stay_busy_for_long_are_behind() {
        let (began, late) = (5_000, 5_000 + YIELDS_MS_MAX);
        assert!(!are_behind(late, began, None) && are_behind(late + 1, began, None));
        // This cleaning has just begun, but the cleaners have had a backlog all along.
        assert!(are_behind(late + 1, late, Some(began)));
        assert!(!are_behind(late + 1, late, Some(began + 1)));
        // The cleaners count as behind if one compaction has run too long, even if another cleaner has just found no
        // work.
        assert!(are_behind(late + 1, began, Some(late)));
    }
}
