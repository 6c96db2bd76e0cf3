//! Measures request latency per API: Kafka's TotalTimeMs from RequestMetrics, and its components.
//!
//! Each worker has its own counters, so recording is a few additions to memory that only the holder of the
//! worker's lock writes. A scrape adds them up.

use headwater_protocol::ApiKey;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// The histogram has eight buckets per power of two, so a reported time is off by at most 6 %.
const SUB_BUCKETS_LOG2: u32 = 3;
/// The number of histogram buckets. They cover latencies up to `u32::MAX` microseconds (71 minutes), and longer ones go
/// into the last bucket.
const BUCKETS: usize = ((u32::BITS - SUB_BUCKETS_LOG2 + 1) << SUB_BUCKETS_LOG2) as usize;
/// The length of a histogram's time window. Percentiles cover the current window and the previous one.
const WINDOW_US: u64 = 120_000_000;
/// The upper bound on Kafka's API keys. Headwater's own APIs are not measured.
const API_KEY_MAX: usize = 127;

/// The times measured for each request, named as in Kafka's Prometheus exporter. The first is the sum of the others.
/// Kafka's ResponseQueueTimeMs is missing, because here the thread that builds a response also sends it.
pub(crate) const TIME_METRICS: [&str; 5] =
    ["totaltimems", "requestqueuetimems", "localtimems", "remotetimems", "responsesendtimems"];

/// One worker's counters, by API key. An API that was never called allocates nothing.
pub(crate) struct Latencies([OnceLock<Box<ApiLatencies>>; API_KEY_MAX + 1]);

/// The timestamps of an in-flight request, in us since the broker's start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestTimestamps {
    /// The request's API key.
    pub api_key: i16,
    /// When the request was fully received.
    pub received_us: u64,
    /// When the request's handler started.
    pub begun_us: u64,
    /// When its handler returned, either with a response or to park the request.
    pub handled_us: u64,
    /// When the request's response was ready and no earlier response on the connection was outstanding.
    pub ready_us: u64,
}

impl RequestTimestamps {
    /// The times of a request whose response has just been sent, in the order of [`TIME_METRICS`].
    fn times_us(&self, sent_us: u64) -> [u64; TIME_METRICS.len()] {
        let Self { received_us, begun_us, handled_us, ready_us, .. } = *self;
        [
            (received_us, sent_us),
            (received_us, begun_us),
            (begun_us, handled_us),
            (handled_us, ready_us),
            (ready_us, sent_us),
        ]
        .map(|(from, to)| to.saturating_sub(from))
    }
}

/// The request latency statistics of one API.
struct ApiLatencies {
    count: AtomicU64,
    /// The number of requests that wait for a response.
    waiting: AtomicU64,
    /// Which time window (time divided by `WINDOW_US`) each entry of [`Histogram::windows`] currently holds. Entry 0 is
    /// reused for even-numbered windows, and entry 1 for odd-numbered ones.
    window_numbers: [AtomicU64; 2],
    /// One histogram per measured time, in the order of [`TIME_METRICS`].
    histograms: [Histogram; TIME_METRICS.len()],
}

/// The distribution of one of the [`TIME_METRICS`] times.
struct Histogram {
    sum_us: AtomicU64,
    /// The request counts of each window, indexed by [`bucket_of`].
    windows: [[AtomicU32; BUCKETS]; 2],
}

/// The statistics of one API, summed over all workers.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Summary {
    /// Requests completed since startup.
    pub count: u64,
    /// Requests that currently wait for a response.
    pub waiting: u64,
    /// One histogram per measured time, in the order of [`TIME_METRICS`].
    pub histograms: [HistogramSnapshot; TIME_METRICS.len()],
}

/// The distribution of one of the [`TIME_METRICS`] times, summed over all workers.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct HistogramSnapshot {
    /// The mean since the broker started, in ms.
    pub mean_ms: f64,
    /// The counts of recent requests, indexed by [`bucket_of`].
    buckets: Vec<u64>,
}

impl Default for Latencies {
    fn default() -> Self {
        Self([const { OnceLock::new() }; API_KEY_MAX + 1])
    }
}

impl Latencies {
    /// Records a request whose response has just been sent.
    pub fn record(&self, request: RequestTimestamps, now_us: u64) {
        if let Some(times) = self.of(request.api_key) {
            times.record(request, now_us);
        }
    }

    /// Counts a request as waiting for its response.
    pub fn begin_wait(&self, api_key: i16) {
        if let Some(times) = self.of(api_key) {
            add(&times.waiting, 1);
        }
    }

    /// Stops counting a request as waiting, because its response is ready or its connection has closed.
    pub fn end_wait(&self, api_key: i16) {
        if let Some(times) = self.of(api_key) {
            let waiting = times.waiting.load(Ordering::Relaxed);
            times.waiting.store(waiting.saturating_sub(1), Ordering::Relaxed);
        }
    }

    fn of(&self, api_key: i16) -> Option<&ApiLatencies> {
        let cell = usize::try_from(api_key).ok().and_then(|key| self.0.get(key))?;
        Some(cell.get_or_init(Box::default))
    }

    /// Sums the counters of all workers, by API name.
    pub fn summaries(workers: &[Self], now_us: u64) -> Vec<(&'static str, Summary)> {
        let summary = |key: &ApiKey| {
            let index = usize::try_from(key.code()).ok()?;
            let times: Vec<&ApiLatencies> =
                workers.iter().filter_map(|worker| Some(&**worker.0.get(index)?.get()?)).collect();
            Some((key.name(), Summary::of(&times, now_us)?))
        };
        ApiKey::ALL.iter().filter_map(summary).collect()
    }
}

/// Adds to a counter that no other thread writes meanwhile.
fn add(counter: &AtomicU64, more: u64) {
    counter.store(counter.load(Ordering::Relaxed).wrapping_add(more), Ordering::Relaxed);
}

impl Default for ApiLatencies {
    fn default() -> Self {
        Self {
            count: AtomicU64::new(0),
            waiting: AtomicU64::new(0),
            window_numbers: [const { AtomicU64::new(0) }; 2],
            histograms: [const {
                Histogram {
                    sum_us: AtomicU64::new(0),
                    windows: [const { [const { AtomicU32::new(0) }; BUCKETS] }; 2],
                }
            }; TIME_METRICS.len()],
        }
    }
}

impl ApiLatencies {
    fn record(&self, request: RequestTimestamps, now_us: u64) {
        add(&self.count, 1);
        let number = now_us / WINDOW_US;
        let index = usize::from(!number.is_multiple_of(2));
        if let Some(of_span) = self.window_numbers.get(index)
            && of_span.load(Ordering::Relaxed) != number
        {
            of_span.store(number, Ordering::Relaxed);
            // A new time window begins, so clear the buckets that it reuses. A concurrent scrape may still see some old
            // counts, which is harmless because they are real samples too.
            let buckets = self
                .histograms
                .iter()
                .filter_map(|histogram| histogram.windows.get(index))
                .flatten();
            buckets.for_each(|bucket| bucket.store(0, Ordering::Relaxed));
        }
        for (histogram, took_us) in self.histograms.iter().zip(request.times_us(now_us)) {
            add(&histogram.sum_us, took_us);
            if let Some(bucket) =
                histogram.windows.get(index).and_then(|window| window.get(bucket_of(took_us)))
            {
                bucket.store(bucket.load(Ordering::Relaxed).wrapping_add(1), Ordering::Relaxed);
            }
        }
    }

    /// Returns the indexes into `Histogram::windows` that hold the current or the previous time window.
    fn recent_windows(&self, now_us: u64) -> impl Iterator<Item = usize> + '_ {
        let is_late =
            move |number: &AtomicU64| number.load(Ordering::Relaxed) + 1 >= now_us / WINDOW_US;
        let places = self.window_numbers.iter().enumerate();
        places.filter(move |(_, number)| is_late(number)).map(|(index, _)| index)
    }
}

impl Summary {
    /// Returns `None` if no request has completed and none is waiting.
    fn of(workers: &[&ApiLatencies], now_us: u64) -> Option<Self> {
        let sum = |figure: fn(&ApiLatencies) -> &AtomicU64| -> u64 {
            workers.iter().map(|times| figure(times).load(Ordering::Relaxed)).sum()
        };
        let (count, waiting) = (sum(|times| &times.count), sum(|times| &times.waiting));
        let measured = std::array::from_fn(|of| {
            let (mut sum_us, mut buckets) = (0, vec![0; BUCKETS]);
            for times in workers {
                let Some(histogram) = times.histograms.get(of) else { continue };
                sum_us += histogram.sum_us.load(Ordering::Relaxed);
                for window in
                    times.recent_windows(now_us).filter_map(|index| histogram.windows.get(index))
                {
                    for (sum, bucket) in buckets.iter_mut().zip(window) {
                        *sum += u64::from(bucket.load(Ordering::Relaxed));
                    }
                }
            }
            HistogramSnapshot { mean_ms: sum_us as f64 / count.max(1) as f64 / 1_000.0, buckets }
        });
        (count + waiting > 0).then_some(Self { count, waiting, histograms: measured })
    }
}

impl HistogramSnapshot {
    /// The latency of recent requests at the given quantile, in ms, or 0 if there were none.
    pub fn quantile_ms(&self, quantile: f64) -> f64 {
        let all: u64 = self.buckets.iter().sum();
        let wanted = ((all as f64 * quantile).ceil() as u64).max(1);
        let mut so_far = 0;
        let bucket = self.buckets.iter().position(|count| {
            so_far += count;
            so_far >= wanted
        });
        bucket.map_or(0.0, |bucket| middle_us(bucket) / 1_000.0)
    }
}

/// Returns the histogram bucket for a latency. Up to 2^[`SUB_BUCKETS_LOG2`], each microsecond has its own bucket.
fn bucket_of(took_us: u64) -> usize {
    let took_us = u32::try_from(took_us).unwrap_or(u32::MAX);
    let octave = took_us.checked_ilog2().unwrap_or(0).saturating_sub(SUB_BUCKETS_LOG2);
    ((octave << SUB_BUCKETS_LOG2) + (took_us >> octave)) as usize
}

/// The midpoint of a histogram bucket, in microseconds.
fn middle_us(bucket: usize) -> f64 {
    let octave = (bucket >> SUB_BUCKETS_LOG2).saturating_sub(1);
    let first = ((bucket - (octave << SUB_BUCKETS_LOG2)) as u64) << octave;
    first as f64 + ((1_u64 << octave) - 1) as f64 / 2.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(workers: &[Latencies], now_us: u64) -> Summary {
        let mut all = Latencies::summaries(workers, now_us);
        assert_eq!(all.len(), 1);
        let (name, summary) = all.remove(0);
        assert_eq!(name, "Fetch");
        summary
    }

    #[test]
    fn a_bucket_is_at_most_an_eighth_of_a_power_of_two_wide() {
        for time in (0..100_000).chain((5..32).map(|power| (1 << power) - 1)) {
            let middle = middle_us(bucket_of(time));
            assert!(
                (middle - time as f64).abs() <= time as f64 / 16.0,
                "{time} is told as {middle}"
            );
        }
        assert_eq!(bucket_of(u64::MAX), BUCKETS - 1);
    }

    /// A fetch that took `took_us` and completed at `now_us`.
    fn fetch(took_us: u64, now_us: u64) -> (RequestTimestamps, u64) {
        let received_us = now_us - took_us;
        let taken = RequestTimestamps {
            api_key: 1,
            received_us,
            begun_us: received_us,
            handled_us: received_us,
            ready_us: now_us,
        };
        (taken, now_us)
    }

    #[test]
    fn a_summary_combines_the_counts_of_all_workers() {
        let workers = [Latencies::default(), Latencies::default()];
        for took_ms in 1..=1_000 {
            let (request, now_us) = fetch(took_ms * 1_000, 1_000_000);
            workers[took_ms as usize % 2].record(request, now_us);
        }
        let all = summary(&workers, 1_000_000);
        let [total, ..] = &all.histograms;
        assert_eq!((all.count, total.mean_ms), (1_000, 500.5));
        for (quantile, ms) in [(0.5, 500.0), (0.99, 990.0), (0.999, 999.0)] {
            let told = total.quantile_ms(quantile);
            assert!((told - ms).abs() < ms / 16.0, "{quantile}: {told}");
        }
    }

    #[test]
    fn percentiles_cover_only_recent_requests() {
        let worker = [Latencies::default()];
        let count = |(request, now_us)| worker[0].record(request, now_us);
        let total = |now_us| summary(&worker, now_us).histograms[0].clone();
        count(fetch(1_000_000, WINDOW_US - 1));
        assert!(total(2 * WINDOW_US - 1).quantile_ms(0.5) > 900.0);
        assert_eq!(total(2 * WINDOW_US).quantile_ms(0.5), 0.0, "none of late");
        count(fetch(1_000, 2 * WINDOW_US));
        let after = total(2 * WINDOW_US);
        assert!(after.quantile_ms(0.999) < 2.0, "the old one has made room");
        assert_eq!((summary(&worker, 2 * WINDOW_US).count, after.mean_ms), (2, 500.5));
    }

    #[test]
    fn the_parts_of_a_request_add_up() {
        let worker = [Latencies::default()];
        worker[0].begin_wait(1);
        assert_eq!((summary(&worker, 0).waiting, summary(&worker, 0).count), (1, 0));
        worker[0].end_wait(1);
        let taken = RequestTimestamps {
            api_key: 1,
            received_us: 1_000,
            begun_us: 2_000,
            handled_us: 5_000,
            ready_us: 20_000,
        };
        worker[0].record(taken, 30_000);
        let told = summary(&worker, 30_000);
        assert_eq!(told.histograms.map(|one| one.mean_ms), [29.0, 1.0, 3.0, 15.0, 10.0]);
        assert_eq!(told.waiting, 0);
    }
}
