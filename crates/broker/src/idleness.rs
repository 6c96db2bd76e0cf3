//! Measures the fraction of time that the worker threads are idle, which is Kafka's RequestHandlerAvgIdlePercent.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::runtime::RuntimeMetrics;

/// Two scrapes within this interval get the same value, so that several scrapers do not distort each other's samples.
const SAMPLE_EVERY: Duration = Duration::from_secs(1);

/// The worker threads' runtimes, and how busy they were at the last sample.
#[derive(Debug, Default)]
pub(crate) struct Idleness {
    runtimes: Mutex<Vec<RuntimeMetrics>>,
    last: Mutex<Sample>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    at: Duration,
    /// The total busy time of all workers since startup.
    busy: Duration,
    idle_ratio: f64,
}

impl Sample {
    fn next(self, at: Duration, busy: Duration, workers: u32) -> Sample {
        let passed = at.saturating_sub(self.at) * workers;
        if passed.is_zero() {
            return self;
        }
        let busy_share = busy.saturating_sub(self.busy).as_secs_f64() / passed.as_secs_f64();
        Sample { at, busy, idle_ratio: (1.0 - busy_share).clamp(0.0, 1.0) }
    }
}

impl Idleness {
    /// Registers a worker's single-threaded runtime.
    pub fn watch(&self, runtime: RuntimeMetrics) {
        self.runtimes.lock().push(runtime);
    }

    /// The idle ratio since the last sample, from 0 (all busy) to 1 (all idle). `elapsed` is the time since the
    /// broker's start.
    pub fn ratio(&self, elapsed: Duration) -> f64 {
        let runtimes = self.runtimes.lock();
        let mut last = self.last.lock();
        if last.at.is_zero() || elapsed.saturating_sub(last.at) >= SAMPLE_EVERY {
            let busy = runtimes.iter().map(|runtime| runtime.worker_total_busy_duration(0)).sum();
            *last = last.next(elapsed, busy, u32::try_from(runtimes.len()).unwrap_or(u32::MAX));
        }
        last.idle_ratio
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_idle_ratio_covers_the_time_since_the_last_sample() {
        let seconds = Duration::from_secs;
        let first = Sample::default().next(seconds(10), seconds(5), 2);
        assert!((first.idle_ratio - 0.75).abs() < 1e-9, "{first:?}");
        let second = first.next(seconds(20), seconds(25), 2);
        assert!(second.idle_ratio.abs() < 1e-9, "{second:?}");
        let third = second.next(seconds(21), seconds(25), 2);
        assert!((third.idle_ratio - 1.0).abs() < 1e-9, "{third:?}");
    }
}
