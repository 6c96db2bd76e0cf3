//! How much all cleaners together may read and write (`log.cleaner.io.max.bytes.per.second`), and for how
//! long they let others go first.

/// For so long, in ms, cleaners leave the disk to who waits for it.
const YIELDS_MS_MAX: u64 = 600_000;

/// An allowance that grows with time.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Throttle {
    /// Below zero where more was taken than allowed.
    left_bytes: f64,
    as_of_ms: Option<u64>,
}

impl Throttle {
    /// Time has passed. What was not used within a second is not made up for.
    pub fn tick(&mut self, bytes_per_second: f64, now_ms: u64) {
        let passed_ms = self.as_of_ms.map_or(0, |as_of| now_ms.saturating_sub(as_of));
        self.as_of_ms = self.as_of_ms.max(Some(now_ms));
        let gained = bytes_per_second * passed_ms as f64 / 1_000.0;
        self.left_bytes = (self.left_bytes + gained).min(bytes_per_second);
    }

    /// How much may be read and written now; `None` where that is nothing.
    pub fn left_bytes(&self) -> Option<u64> {
        (self.left_bytes > 0.0).then_some(self.left_bytes as u64)
    }

    /// So much was read and written.
    pub fn take(&mut self, bytes: u64) {
        self.left_bytes -= bytes as f64;
    }
}

/// Whether what is written outruns the cleaners: one log takes very long, or there was always another one
/// for a long time. All in ms on the monotonic clock.
pub(super) fn are_behind(now_ms: u64, began_ms: u64, nothing_due_ms: Option<u64>) -> bool {
    let since_ms = began_ms.min(nothing_due_ms.unwrap_or(began_ms));
    now_ms.saturating_sub(since_ms) > YIELDS_MS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_taken_too_much_is_paid_back() {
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
    fn nothing_is_saved_up() {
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
    fn who_has_no_end_is_behind() {
        let (began, late) = (5_000, 5_000 + YIELDS_MS_MAX);
        assert!(!are_behind(late, began, None) && are_behind(late + 1, began, None));
        // It has only begun, but there was always another one before it.
        assert!(are_behind(late + 1, late, Some(began)));
        assert!(!are_behind(late + 1, late, Some(began + 1)));
        // Another cleaner has nothing to do.
        assert!(are_behind(late + 1, began, Some(late)));
    }
}
