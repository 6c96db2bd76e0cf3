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

/// The name and help text of each gauge of a partition, and of its maximum.
const GAUGES: [[&str; 4]; 3] = [
    ["records-lag", "Records still to read.", "records-lag-max", "The largest lag of a partition."],
    [
        "records-unfinished-age-ms",
        "The time since the oldest unfinished record was read.",
        "records-unfinished-age-ms-max",
        "The largest age of an unfinished record.",
    ],
    [
        "records-uncommitted",
        "Offsets between the commit and the position.",
        "records-uncommitted-max",
        "The most uncommitted offsets of a partition.",
    ],
];

/// Counters that only grow.
#[derive(Debug, Default)]
pub(super) struct ConsumerMetrics {
    pub records: Counter,
    pub finished_before: Counter,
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
        let now_ms = shared.client.now_ms();
        let (partitions, rebalances) = {
            let core = &shared.state.lock().core;
            let gauges = core.assignment().into_keys().map(|at| {
                let age_ms = i64::try_from(core.unfinished_age_ms(&at, now_ms)).ok();
                ([core.lag(&at), age_ms, core.uncommitted(&at)], at)
            });
            (gauges.collect::<Vec<_>>(), core.rebalances())
        };
        let (assigned, finished_before) = (partitions.len(), metrics.finished_before.get());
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
            (FETCHING, "records-already-finished-total", "Skipped as finished.", finished_before),
            (COORDINATION, "assigned-partitions", "Partitions that are read.", assigned as f64),
            (COORDINATION, "commit-total", "Commits that were stored.", metrics.commits.get()),
            (COORDINATION, "rebalance-total", "Changes of partitions.", rebalances as f64),
        ];
        let mut of_partitions = Vec::new();
        for (index, [name, help, max_name, max_help]) in GAUGES.into_iter().enumerate() {
            let values = partitions.iter().filter_map(|(all, at)| Some(((*all.get(index)?)?, at)));
            let max = values.clone().map(|(value, _)| value).max().unwrap_or(0);
            of_partitions.push(metric((FETCHING, max_name, max_help, max as f64)));
            of_partitions.extend(values.map(|(value, at)| {
                let mut metric = metric((FETCHING, name, help, value as f64));
                metric.labels.push(("topic", at.topic.to_string()));
                metric.labels.push(("partition", at.partition.to_string()));
                metric
            }));
        }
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
