//! Counts the answers, and writes the counts in Prometheus' text format.

use axum::http::StatusCode;
use headwater_client::internal::Page;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const FIRST_STATUS: usize = 100;
const STATUS_COUNT: usize = 500;
/// The upper ends of the buckets, in microseconds. One more bucket takes the rest.
const BUCKETS_US: [u64; 10] =
    [100, 250, 1_000, 2_500, 10_000, 25_000, 100_000, 250_000, 1_000_000, 10_000_000];

pub(crate) struct Metrics {
    by_status: [AtomicU64; STATUS_COUNT],
    by_time: [AtomicU64; BUCKETS_US.len() + 1],
    total_us: AtomicU64,
}

/// Figures that the server keeps elsewhere.
pub(crate) struct Gauges {
    pub connections: usize,
    pub buffered_bytes: usize,
}

impl Metrics {
    pub fn new() -> Metrics {
        Metrics {
            by_status: [const { AtomicU64::new(0) }; STATUS_COUNT],
            by_time: Default::default(),
            total_us: AtomicU64::new(0),
        }
    }

    pub fn count(&self, status: StatusCode, time: Duration) {
        let us = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let of_status = self.by_status.get(usize::from(status.as_u16()) - FIRST_STATUS);
        let of_time = self.by_time.get(BUCKETS_US.partition_point(|end| *end < us));
        for counter in of_status.into_iter().chain(of_time) {
            counter.fetch_add(1, Relaxed);
        }
        self.total_us.fetch_add(us, Relaxed);
    }

    pub fn page(&self, service: &str, gauges: &Gauges) -> Page {
        let (mut page, service) = (Page::default(), ("service", service));
        let requests = page.family("headwater_http_requests_total");
        for (status, count) in (FIRST_STATUS..).zip(&self.by_status) {
            let count = count.load(Relaxed);
            if count > 0 {
                requests.add(&[service, ("status", status.to_string().as_str())], count);
            }
        }

        let times = page.family("headwater_http_request_duration_seconds");
        let seconds = |us: u64| us as f64 / 1e6;
        let ends = BUCKETS_US.iter().map(|us| seconds(*us).to_string()).chain(["+Inf".into()]);
        let mut count = 0;
        for (end, bucket) in ends.zip(&self.by_time) {
            count += bucket.load(Relaxed);
            times.add_with_suffix("_bucket", &[service, ("le", end.as_str())], count);
        }
        times.add_with_suffix("_sum", &[service], seconds(self.total_us.load(Relaxed)));
        times.add_with_suffix("_count", &[service], count);

        page.add("headwater_http_connections", &[service], gauges.connections);
        page.add("headwater_http_buffered_body_bytes", &[service], gauges.buffered_bytes);
        page
    }
}
