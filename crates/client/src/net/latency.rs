//! The recent average and maximum of a duration, for metrics.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// The sample window. Latency metrics cover the last one or two windows, as in Java's client by default.
const SAMPLE_WINDOW: Duration = Duration::from_secs(30);

/// Recent latency samples: the previous window and the current one.
#[derive(Debug)]
pub struct Latency(Mutex<[Window; 2]>);

/// The samples of one [`SAMPLE_WINDOW`].
#[derive(Clone, Copy, Debug)]
struct Window {
    since: Instant,
    count: u64,
    total_ms: f64,
    max_ms: f64,
}

impl Window {
    fn new(since: Instant) -> Self {
        Self { since, count: 0, total_ms: 0.0, max_ms: 0.0 }
    }
}

impl Latency {
    /// Starts without samples.
    pub fn new(now: Instant) -> Self {
        Self(Mutex::new([Window::new(now); 2]))
    }

    /// Records the time that has passed since `start`.
    pub fn record_since(&self, start: Instant) {
        let now = Instant::now();
        let took_ms = now.duration_since(start).as_secs_f64() * 1_000.0;
        self.record(now, 1, took_ms, took_ms);
    }

    /// Records `count` samples, given their total and their maximum.
    pub fn record(&self, now: Instant, count: u64, total_ms: f64, max_ms: f64) {
        let [before, current] = &mut *self.0.lock();
        if now.duration_since(current.since) >= SAMPLE_WINDOW {
            *before = std::mem::replace(current, Window::new(now));
        }
        current.count += count;
        current.total_ms += total_ms;
        current.max_ms = current.max_ms.max(max_ms);
    }

    /// The recent average and maximum in milliseconds; 0 if there are no recent samples.
    pub fn recent(&self, now: Instant) -> (f64, f64) {
        let spans = *self.0.lock();
        let late = spans.iter().filter(|span| now.duration_since(span.since) < 2 * SAMPLE_WINDOW);
        let (count, total_ms, max_ms) =
            late.fold((0, 0.0, 0.0_f64), |(count, total, max), span| {
                (count + span.count, total + span.total_ms, max.max(span.max_ms))
            });
        (total_ms / count.max(1) as f64, max_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_metrics_cover_only_recent_samples() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let latency = Latency::new(start);
        assert_eq!(latency.recent(start), (0.0, 0.0));
        latency.record(at(1), 1, 50.0, 50.0);
        latency.record(at(29), 3, 10.0, 6.0);
        assert_eq!(latency.recent(at(29)), (15.0, 50.0));
        latency.record(at(31), 1, 40.0, 40.0);
        assert_eq!(latency.recent(at(59)), (20.0, 50.0));
        assert_eq!(latency.recent(at(61)), (40.0, 40.0));
        assert_eq!(latency.recent(at(91)), (0.0, 0.0));
    }
}
