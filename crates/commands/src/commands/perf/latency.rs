//! How long things took: percentiles of any number of times in little memory.

use serde::Serialize;
use std::time::Duration;

/// Buckets of each doubling: a time is known to a 64th.
const STEPS: u64 = 64;

/// Times, counted in buckets that grow with them.
#[derive(Clone, Debug, Default)]
pub struct Latencies {
    buckets: Vec<u64>,
    count: u64,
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

impl Latencies {
    /// Counts one.
    pub fn add(&mut self, time: Duration) {
        let us = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let bucket = usize::try_from(bucket_of(us)).unwrap_or(usize::MAX);
        if self.buckets.len() <= bucket {
            self.buckets.resize(bucket + 1, 0);
        }
        if let Some(count) = self.buckets.get_mut(bucket) {
            *count += 1;
        }
        self.count += 1;
        self.max_us = self.max_us.max(us);
    }

    /// Counts what others have counted.
    pub fn merge(&mut self, other: &Latencies) {
        let length = self.buckets.len().max(other.buckets.len());
        self.buckets.resize(length, 0);
        self.buckets.iter_mut().zip(&other.buckets).for_each(|(ours, theirs)| *ours += theirs);
        self.count += other.count;
        self.max_us = self.max_us.max(other.max_us);
    }

    /// How many there are.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// How long the given share took at most.
    fn at(&self, share: f64) -> f64 {
        let wanted = (self.count as f64 * share).ceil() as u64;
        let mut seen = 0;
        for (bucket, count) in (0..).zip(&self.buckets) {
            seen += count;
            if seen >= wanted && seen > 0 {
                return end_of(bucket).min(self.max_us) as f64 / 1e3;
            }
        }
        0.0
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

/// Times below [`STEPS`] have a bucket each, then each doubling has as many.
fn bucket_of(us: u64) -> u64 {
    if us < STEPS {
        return us;
    }
    let doublings = u64::from(us.ilog2() - STEPS.ilog2());
    doublings * STEPS + (us >> doublings)
}

/// The longest time of a bucket.
fn end_of(bucket: u64) -> u64 {
    if bucket < 2 * STEPS {
        return bucket;
    }
    let doublings = bucket / STEPS - 1;
    ((bucket - doublings * STEPS + 1) << doublings) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_lies_in_its_bucket_and_that_is_narrow() {
        for us in (0..10_000).chain([1 << 20, (1 << 20) + 12_345, 3_600_000_000]) {
            let (bucket, end) = (bucket_of(us), end_of(bucket_of(us)));
            assert!(end >= us && end - us <= us / STEPS, "{us}: {end}");
            assert_eq!(bucket_of(end), bucket);
            assert_eq!(bucket_of(end + 1), bucket + 1);
        }
    }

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
