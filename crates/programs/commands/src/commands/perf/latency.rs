//! How long things took: percentiles of any number of times in little memory.

use hdrhistogram::Histogram;
use serde::Serialize;
use std::time::Duration;

/// A time is known to so many decimal digits.
const DIGITS: u8 = 2;

/// Times, counted in buckets that grow with them.
#[derive(Clone, Debug)]
pub struct Latencies {
    times_us: Histogram<u64>,
    /// The histogram knows this only to the end of its bucket.
    max_us: u64,
}

/// What is shown of them, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Percentiles {
    pub p50: f64,
    pub p90: f64,
    pub p99: f64,
    pub p999: f64,
    pub max: f64,
}

impl Default for Latencies {
    #[expect(clippy::expect_used, reason = "no input reaches it")]
    fn default() -> Self {
        Self { times_us: Histogram::new(DIGITS).expect("it takes up to five digits"), max_us: 0 }
    }
}

impl Latencies {
    /// Counts one.
    pub fn add(&mut self, time: Duration) {
        let us = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.times_us += us;
        self.max_us = self.max_us.max(us);
    }

    /// Counts what others have counted.
    pub fn merge(&mut self, other: &Latencies) {
        self.times_us += &other.times_us;
        self.max_us = self.max_us.max(other.max_us);
    }

    /// How many there are.
    pub fn count(&self) -> u64 {
        self.times_us.len()
    }

    /// How long the given share took at most.
    fn at(&self, share: f64) -> f64 {
        self.times_us.value_at_quantile(share).min(self.max_us) as f64 / 1e3
    }

    /// What is shown of them.
    pub fn percentiles(&self) -> Percentiles {
        Percentiles {
            p50: self.at(0.5),
            p90: self.at(0.9),
            p99: self.at(0.99),
            p999: self.at(0.999),
            max: self.max_us as f64 / 1e3,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_those_of_the_times() {
        let mut all = Latencies::default();
        assert_eq!(all.percentiles(), Percentiles::default());
        for part in 0..10 {
            let mut some = Latencies::default();
            for ms in (0..1_000).filter(|ms| ms % 10 == part) {
                some.add(Duration::from_millis(ms + 1));
            }
            all.merge(&some);
        }
        let shown = all.percentiles();
        for (found, wanted) in
            [(shown.p50, 500.0), (shown.p90, 900.0), (shown.p99, 990.0), (shown.p999, 999.0)]
        {
            assert!((found - wanted).abs() <= wanted / 50.0, "{found} for {wanted}");
        }
        assert_eq!(shown.max, 1_000.0);
    }
}
