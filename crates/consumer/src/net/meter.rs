//! The consumer's metrics.

use super::engine::Shared;
use headwater_client::internal::BrokerMeter;
use headwater_client::metrics::{Metric, Metrics};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const GENERAL: &str = "consumer-metrics";
const BROKERS: &str = "consumer-node-metrics";
const FETCHING: &str = "consumer-fetch-manager-metrics";
const COORDINATION: &str = "consumer-coordinator-metrics";

/// Counters that only grow.
#[derive(Debug, Default)]
pub(super) struct ConsumerMetrics {
    pub records: Counter,
    pub bytes: Counter,
    pub fetches: Counter,
    pub commits: Counter,
}

#[derive(Debug, Default)]
pub(super) struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }

    fn get(&self) -> f64 {
        self.0.load(Ordering::Relaxed) as f64
    }
}

/// Reads a consumer's metrics, even while it is polling. Created by [`Consumer::meter`](super::Consumer::meter); clones
/// read the same consumer.
#[derive(Clone)]
pub struct Meter {
    pub(super) shared: Arc<Shared>,
}

impl Meter {
    /// The consumer's metrics, named as in Java's client: records, bytes, lag, commits, rebalances. It also has
    /// statistics for each broker, and counts the events that lose, skip or repeat records. See
    /// [`metrics`](headwater_client::metrics) for how to export them.
    pub fn metrics(&self) -> Metrics {
        let shared = &self.shared;
        let metrics = &shared.metrics;
        let (lags, assigned, rebalances) = {
            let core = &shared.state.lock().core;
            let assigned = core.assignment();
            let lag = |at| core.lag(at).map(|lag| lag as f64);
            let lags: Vec<_> =
                assigned.keys().filter_map(|at| Some((at.clone(), lag(at)?))).collect();
            (lags, assigned.len(), core.rebalances())
        };
        let lag_max = lags.iter().map(|(_, lag)| *lag).fold(0.0, f64::max);
        let client_id = shared.client.config().connection.client_id.as_deref().unwrap_or_default();
        let metric = |(group, name, help, value)| Metric {
            group,
            name,
            help,
            labels: vec![("client-id", client_id.to_owned())],
            value,
        };
        let of_client = [
            (FETCHING, "records-consumed-total", "Records handed out.", metrics.records.get()),
            (FETCHING, "bytes-consumed-total", "Bytes they came in.", metrics.bytes.get()),
            (FETCHING, "fetch-total", "Requests for records.", metrics.fetches.get()),
            (FETCHING, "records-lag-max", "The largest lag of a partition.", lag_max),
            (COORDINATION, "assigned-partitions", "Partitions that are read.", assigned as f64),
            (COORDINATION, "commit-total", "Commits that were stored.", metrics.commits.get()),
            (COORDINATION, "rebalance-total", "Changes of partitions.", rebalances as f64),
        ];
        let of_partitions = lags.into_iter().map(|(at, lag)| {
            let mut metric = metric((FETCHING, "records-lag", "Records still to read.", lag));
            metric.labels.push(("topic", at.topic.to_string()));
            metric.labels.push(("partition", at.partition.to_string()));
            metric
        });
        let incidents =
            shared.warnings.totals().map(|(name, help, total)| (GENERAL, name, help, total));
        let of_brokers = BrokerMeter::of(&shared.client).metrics(BROKERS);
        let of_client = of_client.into_iter().chain(incidents).map(metric);
        of_client.chain(of_partitions).chain(of_brokers).collect()
    }
}

impl std::fmt::Debug for Meter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Meter").field(&self.shared.metrics).finish()
    }
}
