//! Counts a client's requests, bytes and failures for each broker, and logs the failures.

use super::Client;
use super::latency::Latency;
use crate::core::Broker;
use crate::core::log_limiter::LogLimiter;
use crate::metrics::{Metric, Metrics};
use headwater_types::BrokerId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use tokio::time::Instant;

/// With this many brokers, the meter forgets those that have no connection.
const BROKERS_MAX: usize = 1_024;

/// The per-broker statistics of a client and of those that share its metadata. It keeps no connection open.
#[derive(Clone, Debug, Default)]
pub struct BrokerMeter {
    client_id: Arc<str>,
    logs_failures: Arc<AtomicBool>,
    /// The key `None` stands for all bootstrap addresses.
    brokers: Arc<Mutex<BTreeMap<Option<BrokerId>, Arc<BrokerStats>>>>,
}

impl BrokerMeter {
    pub(super) fn new(client_id: &str) -> Self {
        Self { client_id: client_id.into(), ..Self::default() }
    }

    /// The client's meter.
    pub fn of(client: &Client) -> Self {
        client.meter().clone()
    }

    /// Makes the client warn when a connection fails. A client that retries in the background needs this, because no
    /// caller sees its errors.
    pub fn log_failures(&self) {
        self.logs_failures.store(true, Relaxed);
    }

    /// A snapshot in the given metric group.
    pub fn metrics(&self, group: &'static str) -> Metrics {
        let brokers = self.brokers.lock().clone();
        let metrics = brokers.into_iter().flat_map(|(id, stats)| {
            let node = id.map_or_else(|| "bootstrap".to_owned(), |id| id.0.to_string());
            stats.samples().map(|(name, help, value)| {
                let labels =
                    vec![("client-id", self.client_id.to_string()), ("node-id", node.clone())];
                Metric { group, name, help, labels, value }
            })
        });
        metrics.collect()
    }

    pub(super) fn broker(&self, id: Option<BrokerId>) -> Arc<BrokerStats> {
        let mut brokers = self.brokers.lock();
        if brokers.len() >= BROKERS_MAX {
            brokers.retain(|_, stats| Arc::strong_count(stats) > 1);
        }
        let new = || Arc::new(BrokerStats::new(Arc::clone(&self.logs_failures)));
        Arc::clone(brokers.entry(id).or_insert_with(new))
    }
}

/// The statistics of all connections to one broker.
#[derive(Debug)]
pub(super) struct BrokerStats {
    pub connections: AtomicU64,
    pub requests: AtomicU64,
    pub failed_requests: AtomicU64,
    pub outgoing_bytes: AtomicU64,
    pub incoming_bytes: AtomicU64,
    responses: AtomicU64,
    failed_connections: AtomicU64,
    latency: Latency,
    started: Instant,
    logs_failures: Arc<AtomicBool>,
    limiter: Mutex<LogLimiter>,
}

impl BrokerStats {
    pub fn new(logs_failures: Arc<AtomicBool>) -> Self {
        let started = Instant::now();
        Self {
            connections: AtomicU64::default(),
            requests: AtomicU64::default(),
            failed_requests: AtomicU64::default(),
            outgoing_bytes: AtomicU64::default(),
            incoming_bytes: AtomicU64::default(),
            responses: AtomicU64::default(),
            failed_connections: AtomicU64::default(),
            latency: Latency::new(started),
            started,
            logs_failures,
            limiter: Mutex::default(),
        }
    }

    pub fn record_response(&self, sent: Instant) {
        self.responses.fetch_add(1, Relaxed);
        self.latency.record_since(sent);
    }

    /// Counts a connection that could not be opened, or that broke with requests in flight.
    pub fn record_failure(&self, broker: &Broker, error: &dyn Display) {
        self.failed_connections.fetch_add(1, Relaxed);
        if !self.logs_failures.load(Relaxed) {
            return;
        }
        let now_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let allowed = self.limiter.lock().allow(now_ms);
        if let Some(suppressed) = allowed {
            tracing::warn!(%broker, %error, suppressed, "a connection to a broker failed");
        }
    }

    /// Each name has a prefix, because `Metrics::get` would otherwise add it to the client's total of the same name.
    fn samples(&self) -> [(&'static str, &'static str, f64); 9] {
        let count = |counter: &AtomicU64| counter.load(Relaxed) as f64;
        let (latency_ms, latency_ms_max) = self.latency.recent(Instant::now());
        [
            ("broker-connection-count", "Open connections.", count(&self.connections)),
            (
                "broker-connection-error-total",
                "Failed connections.",
                count(&self.failed_connections),
            ),
            ("broker-request-total", "Requests sent.", count(&self.requests)),
            ("broker-response-total", "Responses received.", count(&self.responses)),
            (
                "broker-request-error-total",
                "Requests that got no response.",
                count(&self.failed_requests),
            ),
            ("broker-outgoing-byte-total", "Bytes sent.", count(&self.outgoing_bytes)),
            ("broker-incoming-byte-total", "Bytes received.", count(&self.incoming_bytes)),
            ("broker-request-latency-avg", "Recent average latency in ms.", latency_ms),
            ("broker-request-latency-max", "Recent maximum latency in ms.", latency_ms_max),
        ]
    }
}
