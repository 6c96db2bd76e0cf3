//! Renders the metrics in Prometheus' text format. They have the names that Kafka dashboards expect: Kafka's JMX bean
//! names, as the usual Prometheus exporter spells them.

mod acls;
mod balancer;
mod certificates;
mod groups;
mod logins;
mod memory;
mod quotas;
mod raft;
mod replicas;
mod schemas;
mod share_states;
pub(crate) mod shares;
mod transactions;

use crate::latency::{Latencies, TIME_METRICS};
use crate::process;
use crate::shared::Shared;
use headwater_client::internal::Page;
use headwater_node::PartitionStatus;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The limit for per-partition metrics. A broker with more partitions reports only per-topic metrics.
const LISTED_PARTITIONS_MAX: usize = 20_000;

/// One topic's counters since the broker started.
#[derive(Clone, Copy, Default)]
struct TopicSums {
    messages_in: u64,
    bytes_in: u64,
    bytes_out: u64,
    bytes_rejected: u64,
    produce_requests: u64,
    fetch_requests: u64,
    failed_produce: u64,
    failed_fetch: u64,
}

impl TopicSums {
    fn add(&mut self, status: &PartitionStatus) {
        let counters = &status.counters;
        self.messages_in += counters.messages_in;
        self.bytes_in += counters.bytes_in;
        self.bytes_out += counters.bytes_out;
        self.bytes_rejected += counters.bytes_rejected;
        self.produce_requests += counters.produce_requests;
        self.fetch_requests += counters.fetch_requests;
        self.failed_produce += counters.failed_produce;
        self.failed_fetch += counters.failed_fetch;
    }

    fn metrics(&self) -> [(&'static str, u64); 8] {
        [
            ("kafka_server_brokertopicmetrics_messagesin_total", self.messages_in),
            ("kafka_server_brokertopicmetrics_bytesin_total", self.bytes_in),
            ("kafka_server_brokertopicmetrics_bytesout_total", self.bytes_out),
            ("kafka_server_brokertopicmetrics_bytesrejected_total", self.bytes_rejected),
            ("kafka_server_brokertopicmetrics_totalproducerequests_total", self.produce_requests),
            ("kafka_server_brokertopicmetrics_totalfetchrequests_total", self.fetch_requests),
            ("kafka_server_brokertopicmetrics_failedproducerequests_total", self.failed_produce),
            ("kafka_server_brokertopicmetrics_failedfetchrequests_total", self.failed_fetch),
        ]
    }
}

/// Renders the current value of all metrics.
pub(crate) fn render(shared: &Arc<Shared>) -> String {
    let view = shared.node.view();
    let statuses: Vec<_> = view
        .partitions
        .values()
        .map(|partition| (partition.name().clone(), partition.id().partition, partition.status()))
        .collect();
    let mut page = Page::default();
    partitions(&mut page, &statuses);
    cluster(&mut page, shared, &statuses);
    replicas::render(&mut page, shared);
    certificates::render(&mut page, shared);
    logins::render(&mut page, shared);
    raft::render(&mut page, shared);
    transactions::render(&mut page, shared);
    share_states::render(&mut page, shared);
    balancer::render(&mut page, shared);
    acls::render(&mut page, shared);
    quotas::render(&mut page, shared);
    memory::render(&mut page, shared);
    schemas::render(&mut page, shared);
    shares::render(&mut page, shared);
    crate::mirror::render_metrics(&mut page, shared);
    shared.tier.render_metrics(&mut page, &shared.node);
    cleaning(&mut page, shared);
    groups::render(&mut page, shared);
    requests(&mut page, shared);
    latencies(&mut page, shared);
    process(&mut page, shared);
    let mut text = String::new();
    topics(&mut text, &statuses);
    append(&mut text, page);
    text
}

fn append(text: &mut String, mut page: Page) {
    page.describe(include_str!("metrics.md"));
    // Writing to a string cannot fail.
    let _ = write!(text, "{page}");
}

type Statuses = [(Arc<str>, headwater_types::PartitionIndex, PartitionStatus)];

/// Appends the per-topic metrics to `text`, one metric family at a time. The number of topics is unbounded, and
/// collecting all families in one `Page` would double the peak memory.
fn topics(text: &mut String, statuses: &Statuses) {
    let mut all = TopicSums::default();
    let mut by_topic: BTreeMap<&str, TopicSums> = BTreeMap::new();
    for (topic, _, status) in statuses {
        all.add(status);
        by_topic.entry(topic).or_default().add(status);
    }
    for (index, (name, total)) in all.metrics().into_iter().enumerate() {
        let mut page = Page::default();
        let family = page.family(name);
        family.add(&[], total);
        for (topic, sums) in &by_topic {
            if let Some((_, value)) = sums.metrics().get(index) {
                family.add(&[("topic", topic)], *value);
            }
        }
        append(text, page);
    }
}

/// Reads one metric of a partition, if it is known.
type PartitionMetric = fn(&PartitionStatus) -> Option<i64>;

fn partitions(page: &mut Page, statuses: &Statuses) {
    if statuses.len() > LISTED_PARTITIONS_MAX {
        return;
    }
    let gauges: [(&str, PartitionMetric); 5] = [
        ("kafka_log_log_size", |status| i64::try_from(status.size_bytes?).ok()),
        ("kafka_log_log_numlogsegments", |status| i64::try_from(status.segments?).ok()),
        ("kafka_log_log_logstartoffset", |status| Some(status.ends?.log_start.0)),
        ("kafka_log_log_logendoffset", |status| Some(status.ends?.log_end.0)),
        ("kafka_cluster_partition_laststableoffsetlag", |status| {
            status.ends.map(|ends| ends.high_watermark.0 - ends.last_stable.0)
        }),
    ];
    for (name, figure) in gauges {
        let family = page.family(name);
        for (topic, partition, status) in statuses {
            if let Some(value) = figure(status) {
                let partition = partition.to_string();
                family.add(&[("topic", topic), ("partition", &partition)], value);
            }
        }
    }
}

fn cluster(page: &mut Page, shared: &Shared, statuses: &Statuses) {
    let leaders = statuses.iter().filter(|(_, _, status)| status.is_leader).count();
    let damaged = statuses.iter().filter(|(_, _, status)| status.is_damaged).count();
    let offline = statuses.iter().filter(|(_, _, status)| status.is_offline).count();
    let waiting = shared.node.waiting_producers(shared.clock.now()).len();
    let (sessions, session_partitions) = shared.node.fetch_sessions();
    for (name, value) in [
        ("kafka_server_replicamanager_partitioncount", statuses.len()),
        ("kafka_server_replicamanager_leadercount", leaders),
        ("kafka_server_replicamanager_offlinereplicacount", offline),
        ("headwater_log_damaged_partitions", damaged),
        ("headwater_producers_waiting_for_syncs", waiting),
        ("kafka_server_fetchsessioncache_numincrementalfetchsessions", sessions),
        ("kafka_server_fetchsessioncache_numincrementalfetchpartitionscached", session_partitions),
    ] {
        page.add(name, &[], value);
    }
    page.add("headwater_log_evicted_bytes_total", &[], shared.node.evicted_bytes());
    page.add("kafka_server_replicamanager_produceridcount", &[], shared.node.producer_id_count());
    page.add("headwater_producer_ids_max", &[], shared.node.producer_ids_max());
    page.add("headwater_producer_ids_evicted_total", &[], shared.node.evicted_producer_ids());
    page.add("headwater_log_scrubbed_bytes_total", &[], shared.node.scrubbed_bytes());
    let name = "kafka_log_logmanager_offlinelogdirectorycount";
    let failed = shared.node.log_dirs().iter().filter(|log_dir| log_dir.has_failed()).count();
    page.add(name, &[], failed);
    space(page, shared);
}

/// Adds the disk space metrics of each log directory. Skips directories that have failed or whose space cannot be read.
fn space(page: &mut Page, shared: &Shared) {
    let log_dirs = shared.node.log_dirs();
    for log_dir in log_dirs.iter().filter(|log_dir| !log_dir.has_failed()) {
        let labels = [("logdirectory", &*log_dir.path().to_string_lossy())];
        page.add("headwater_log_dir_reserved_bytes", &labels, log_dir.reserved_bytes());
        page.add("headwater_log_dir_full", &labels, u8::from(log_dir.is_full()));
    }
    let known = log_dirs.iter().filter(|log_dir| !log_dir.has_failed()).filter_map(|log_dir| {
        let space = log_dir.storage().space().ok()?;
        Some((log_dir.path().display().to_string(), space))
    });
    let known: Vec<_> = known.collect();
    let family = page.family("headwater_log_dir_total_bytes");
    for (path, space) in &known {
        family.add(&[("logdirectory", path)], space.total_bytes);
    }
    let family = page.family("headwater_log_dir_usable_bytes");
    for (path, space) in &known {
        family.add(&[("logdirectory", path)], space.usable_bytes);
    }
}

/// Adds the compaction metrics, named after Kafka's LogCleaner and LogCleanerManager.
fn cleaning(page: &mut Page, shared: &Shared) {
    let now = shared.clock.now();
    let stats = shared.node.cleaner_metrics();
    let percent = |share: f64| (share * 100.0) as u64;
    let since_look_ms = now.monotonic_ms.saturating_sub(stats.looked_ms);
    for (name, value) in [
        ("kafka_log_logcleanermanager_max_dirty_percent", percent(stats.dirty_ratio_max)),
        ("kafka_log_logcleanermanager_time_since_last_run_ms", since_look_ms),
        ("kafka_log_logcleaner_cleaner_recopy_percent", percent(stats.recopied)),
        ("kafka_log_logcleaner_max_buffer_utilization_percent", percent(stats.buffer_use_max)),
        ("kafka_log_logcleaner_max_clean_time_secs", stats.took_ms_max / 1_000),
        ("kafka_log_logcleaner_max_compaction_delay_secs", stats.overdue_ms_max / 1_000),
        ("kafka_log_logcleaner_deadthreadcount", stats.dead),
    ] {
        page.add(name, &[], value);
    }
    let log_dirs = shared.node.log_dirs();
    let (mut counts, mut bytes) = (vec![0; log_dirs.len()], vec![0; log_dirs.len()]);
    for partition in shared.node.view().partitions.values() {
        let Some(compaction) = partition.compaction(now).filter(|one| one.is_uncleanable) else {
            continue;
        };
        let log_dir = partition.log_dir();
        let index = log_dirs.iter().position(|one| Arc::ptr_eq(one, &log_dir));
        for (sums, more) in [(&mut counts, 1), (&mut bytes, compaction.dirty_bytes)] {
            if let Some(sum) = index.and_then(|index| sums.get_mut(index)) {
                *sum += more;
            }
        }
    }
    for (name, sums) in [
        ("kafka_log_logcleanermanager_uncleanable_partitions_count", counts),
        ("kafka_log_logcleanermanager_uncleanable_bytes", bytes),
    ] {
        let family = page.family(name);
        for (log_dir, sum) in log_dirs.iter().zip(sums) {
            let path = log_dir.path().display().to_string();
            family.add(&[("logdirectory", &path)], sum);
        }
    }
}

fn requests(page: &mut Page, shared: &Shared) {
    let family = page.family("kafka_network_requestmetrics_requests_total");
    for (api, version, count) in shared.node.request_counts_by_version() {
        let version = version.to_string();
        family.add(&[("request", api), ("version", &version)], count);
        // Kafka distinguishes consumer fetches from follower fetches. Here every Fetch is reported as a consumer fetch.
        if api == "Fetch" {
            family.add(&[("request", "FetchConsumer"), ("version", &version)], count);
        }
    }
    let family = page.family("kafka_network_requestmetrics_errors_total");
    for (api, error, count) in shared.node.error_counts() {
        family.add(&[("request", api), ("error", error)], count);
    }
    page.add(
        "headwater_network_refused_connections_total",
        &[],
        shared.refused_connections.load(Relaxed),
    );
    page.add(
        "headwater_topic_auto_creation_failures_total",
        &[],
        shared.failed_auto_creations.load(Relaxed),
    );
    page.add("kafka_network_requestchannel_requestqueuesize", &[], 0);
    // Report the same idle ratio under both names, because a worker thread does the work of both Kafka's network
    // threads and its request handlers.
    let idle = shared.idleness.ratio(Duration::from_micros(shared.clock.elapsed_us()));
    for name in [
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
    ] {
        page.add(name, &[], idle);
    }
    let family = page.family("kafka_server_socketservermetrics_connection_count");
    for (worker, load) in shared.loads.iter().enumerate() {
        let worker = worker.to_string();
        family.add(&[("networkprocessor", &worker)], load.load(Relaxed));
    }
}

/// The reported percentiles of request latency, each with the label text that Kafka's Prometheus exporter uses.
const QUANTILES: [(&str, f64); 6] = [
    ("0.50", 0.5),
    ("0.75", 0.75),
    ("0.95", 0.95),
    ("0.98", 0.98),
    ("0.99", 0.99),
    ("0.999", 0.999),
];

/// Adds Kafka's TotalTimeMs, its components and the number of waiting requests. The total runs from when a request is
/// fully received until its response is written to the socket.
fn latencies(page: &mut Page, shared: &Shared) {
    let mut summaries = Latencies::summaries(&shared.latencies, shared.clock.elapsed_us());
    // Also report the Fetch metrics under Kafka's name `FetchConsumer`. Unlike in Kafka, they include follower fetches.
    let fetches = summaries.iter().find(|(api, _)| *api == "Fetch").cloned();
    summaries.extend(fetches.map(|(_, summary)| ("FetchConsumer", summary)));
    for (of, measured) in TIME_METRICS.into_iter().enumerate() {
        let told = || {
            summaries
                .iter()
                .filter_map(move |(api, all)| Some((*api, all.count, all.histograms.get(of)?)))
        };
        let name = format!("kafka_network_requestmetrics_{measured}");
        let family = page.family(&name);
        for (api, _, measured) in told() {
            for (quantile, share) in QUANTILES {
                let labels = [("request", api), ("quantile", quantile)];
                family.add(&labels, measured.quantile_ms(share));
            }
        }
        let family = page.family(&format!("{name}_mean"));
        for (api, _, measured) in told() {
            family.add(&[("request", api)], measured.mean_ms);
        }
        let family = page.family(&format!("{name}_count"));
        for (api, answered, _) in told() {
            family.add(&[("request", api)], answered);
        }
    }
    let family = page.family("kafka_server_delayedoperationpurgatory_purgatorysize");
    for operation in ["Produce", "Fetch"] {
        let waiting = summaries.iter().find(|(api, _)| *api == operation);
        let waiting = waiting.map_or(0, |(_, summary)| summary.waiting);
        family.add(&[("delayedOperation", operation)], waiting);
    }
}

fn process(page: &mut Page, shared: &Shared) {
    // 3 is Kafka's broker state RUNNING.
    page.add("kafka_server_kafkaserver_brokerstate", &[], 3);
    for (name, value) in process::collect() {
        page.add(name, &[], value);
    }
    let skew_ms = shared.node.clock().skew().map_or(0, |skew| skew.ahead_ms);
    page.add("headwater_clock_skew_seconds", &[], skew_ms as f64 / 1e3);
    page.add("process_start_time_seconds", &[], shared.clock.started_ms() as f64 / 1e3);
    page.add("process_uptime_seconds", &[], shared.clock.monotonic_ms() / 1000);
    page.add("headwater_build_info", &[("version", env!("CARGO_PKG_VERSION"))], 1);
}
