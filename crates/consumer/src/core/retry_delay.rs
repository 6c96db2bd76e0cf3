//! The backoff for a record whose processing has failed.

use std::time::Duration;

/// A delay that doubles with each failure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetryDelay {
    pub first: Duration,
    pub max: Duration,
}

impl RetryDelay {
    /// The default delays are 1, 2, 4 and 8 s, so five attempts outlast a 15 s outage. The maximum is below Kafka's
    /// minimum lock duration for share groups.
    pub const DEFAULT: Self = Self { first: Duration::from_secs(1), max: Duration::from_secs(10) };

    /// When the next attempt is due.
    pub fn due_ms(self, now_ms: u64, failures: u32) -> u64 {
        now_ms.saturating_add(u64::try_from(self.after(failures).as_millis()).unwrap_or(u64::MAX))
    }

    pub fn after(self, failures: u32) -> Duration {
        let factor = 2_u32.saturating_pow(failures.saturating_sub(1));
        self.first.saturating_mul(factor).min(self.max.max(self.first))
    }
}
