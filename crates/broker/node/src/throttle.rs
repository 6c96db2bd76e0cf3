//! A token bucket that limits the byte rate of mirror fetches, and of tiered storage uploads and downloads.

/// Unused quota accumulates for at most this long.
const BURST_MS: u64 = 1_000;
/// A mirror fetch requests at most the rate limit divided by this number, so that one second's quota is spread over
/// this many fetches.
const FETCHES_PER_SECOND: u64 = 10;

/// A limit on a byte rate.
#[derive(Default)]
pub struct Throttle {
    /// The rate limit in bytes per second, or `None` for no limit.
    rate: Option<u64>,
    /// The time at which all bytes charged so far would have been transferred at the limited rate. The caller is
    /// throttled until then.
    paid_us: u64,
}

impl Throttle {
    /// Creates an empty bucket.
    pub fn new(rate: Option<u64>, now_ms: u64) -> Self {
        Self { rate: rate.map(|rate| rate.max(1)), paid_us: now_ms * 1_000 }
    }

    /// The time until the next transfer may start.
    pub fn wait_ms(&self, now_ms: u64) -> u64 {
        (self.paid_us / 1_000).saturating_sub(now_ms)
    }

    /// The size limit for one mirror fetch. If a single batch is larger, the source still returns it, and the next
    /// fetch waits longer.
    pub fn bytes_max(&self) -> i32 {
        let bytes = self.rate.map(|rate| rate.div_ceil(FETCHES_PER_SECOND));
        bytes.and_then(|bytes| i32::try_from(bytes).ok()).unwrap_or(i32::MAX)
    }

    /// Charges `bytes` and returns 0 if the rate limit allows. Otherwise charges nothing, and returns the time to wait
    /// in ms. A changed `rate` resets the bucket.
    pub fn admit(&mut self, rate: u64, bytes: u64, now_ms: u64) -> u64 {
        if self.rate != Some(rate.max(1)) {
            *self = Self::new(Some(rate), now_ms);
        }
        let wait_ms = self.wait_ms(now_ms);
        if wait_ms == 0 {
            self.charge(bytes, now_ms);
        }
        wait_ms
    }

    /// Records a transfer of `bytes`.
    pub fn charge(&mut self, bytes: u64, now_ms: u64) {
        if let Some(rate) = self.rate {
            let from_us = self.paid_us.max(now_ms.saturating_sub(BURST_MS) * 1_000);
            self.paid_us = from_us.saturating_add(bytes.saturating_mul(1_000_000) / rate);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn charged_bytes_cause_a_wait_and_the_burst_is_one_second() {
        let mut throttle = Throttle::new(Some(1_000), 0);
        assert_eq!((throttle.wait_ms(0), throttle.bytes_max()), (0, 100));
        throttle.charge(2_500, 0);
        assert_eq!(throttle.wait_ms(500), 2_000);
        throttle.charge(2_500, 60_000);
        assert_eq!(throttle.wait_ms(60_000), 1_500);
    }

    #[test]
    fn a_new_rate_ends_the_wait() {
        let mut throttle = Throttle::default();
        assert_eq!([throttle.admit(1_000, 3_000, 0), throttle.admit(1_000, 1, 1_000)], [0, 2_000]);
        assert_eq!(throttle.admit(9_000, 1, 1_000), 0);
    }

    #[test]
    fn without_a_rate_nothing_waits() {
        let mut throttle = Throttle::new(None, 7);
        throttle.charge(u64::MAX, 7);
        assert_eq!((throttle.wait_ms(7), throttle.bytes_max()), (0, i32::MAX));
    }
}
