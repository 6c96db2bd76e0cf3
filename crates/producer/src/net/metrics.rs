//! The producer's metrics. They are updated per batch, not per record.

use crate::core::{ProduceError, Sealed, Written};
use headwater_client::internal::Latency;
use headwater_client::metrics::{Metric, Metrics};
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::time::Instant;

const GROUP: &str = "producer-metrics";

#[derive(Debug)]
pub(super) struct ProducerMetrics {
    request_latency: Latency,
    queue_time: Latency,
    requests: AtomicU64,
    batches: AtomicU64,
    records: AtomicU64,
    retried_records: AtomicU64,
    bytes: AtomicU64,
    failed: AtomicU64,
}

fn add(counter: &AtomicU64, count: u64) {
    counter.fetch_add(count, Ordering::Relaxed);
}

impl ProducerMetrics {
    pub fn new() -> Self {
        let now = Instant::now();
        Self {
            request_latency: Latency::new(now),
            queue_time: Latency::new(now),
            requests: AtomicU64::default(),
            batches: AtomicU64::default(),
            records: AtomicU64::default(),
            retried_records: AtomicU64::default(),
            bytes: AtomicU64::default(),
            failed: AtomicU64::default(),
        }
    }

    /// Records the latency of an answered request that was sent at `since`.
    pub fn record_response(&self, since: Instant) {
        self.request_latency.record_since(since);
    }

    /// Counts a request that is being sent.
    pub fn record_request(&self, now: Instant, sealed: &Sealed) {
        let (total_ms, max_ms) = (sealed.waited_ms as f64, sealed.waited_ms_max as f64);
        self.queue_time.record(now, sealed.batches, total_ms, max_ms);
        add(&self.requests, 1);
        add(&self.batches, sealed.batches);
        add(&self.records, sealed.records);
        add(&self.retried_records, sealed.records_again);
        add(&self.bytes, sealed.bytes);
    }

    /// Counts the records as errors if they have failed.
    pub fn record_outcome(&self, records: u32, outcome: &Result<Written, ProduceError>) {
        if outcome.is_err() {
            add(&self.failed, u64::from(records));
        }
    }

    pub fn snapshot(&self, client_id: &str, buffer_bytes: usize, used_bytes: usize) -> Metrics {
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed) as f64;
        let free_bytes = buffer_bytes.saturating_sub(used_bytes);
        let now = Instant::now();
        let (latency_ms, latency_ms_max) = self.request_latency.recent(now);
        let (queued_ms, queued_ms_max) = self.queue_time.recent(now);
        let figures = [
            ("request-latency-avg", "Milliseconds to an answer of late.", latency_ms),
            ("request-latency-max", "The most milliseconds to an answer of late.", latency_ms_max),
            ("record-queue-time-avg", "Milliseconds that batches waited of late.", queued_ms),
            ("record-queue-time-max", "The most that a batch waited of late.", queued_ms_max),
            ("record-send-total", "Records sent to brokers.", count(&self.records)),
            ("record-retry-total", "Records sent again.", count(&self.retried_records)),
            ("record-error-total", "Records that were not written.", count(&self.failed)),
            ("batch-total", "Batches sent to brokers.", count(&self.batches)),
            ("request-total", "Produce requests sent.", count(&self.requests)),
            ("outgoing-byte-total", "Bytes of the batches sent.", count(&self.bytes)),
            ("buffer-total-bytes", "buffer.memory", buffer_bytes as f64),
            ("buffer-available-bytes", "Bytes of buffer.memory not in use.", free_bytes as f64),
        ];
        let metric = |(name, help, value)| {
            let labels = vec![("client-id", client_id.to_owned())];
            Metric { group: GROUP, name, help, labels, value }
        };
        figures.into_iter().map(metric).collect()
    }
}
