//! Settings for ksqlDB that the server can ignore or translate without harm.

use crate::config::STREAMS;
use headwater_settings::{Finding, Properties};

/// Settings with these prefixes only tune or monitor Java's Kafka Streams.
const JAVA_ONLY: [&str; 12] = [
    "acceptable.recovery.lag",
    "built.in.metrics.version",
    "confluent.monitoring.",
    "log.summary.interval.ms",
    "max.warmup.replicas",
    "metric.reporters",
    "metrics.",
    "poll.ms",
    "probing.rebalance.interval.ms",
    "rocksdb.",
    "task.timeout.ms",
    "topology.optimization",
];

/// Removes the settings that only Java can use, each with a warning, and updates old values.
pub(crate) fn adapt(properties: &mut Properties, warnings: &mut Vec<Finding>) {
    properties.retain(|name, value| {
        if is_java_only(name, value) {
            warnings.push(Finding::new(name, "it has no effect on the SQL server"));
            return false;
        }
        *value = current_value(name, value).to_owned();
        true
    });
}

/// Replaces the older names of exactly-once processing.
pub(crate) fn current_value<'a>(name: &str, value: &'a str) -> &'a str {
    let is_old = name.strip_prefix(STREAMS).unwrap_or(name) == "processing.guarantee"
        && ["exactly_once", "exactly_once_beta"].contains(&&*value.trim().to_ascii_lowercase());
    if is_old { "exactly_once_v2" } else { value }
}

/// Any other Java class may guard or change data, so it must stop the start.
fn is_java_only(name: &str, value: &str) -> bool {
    let mut classes = value.split(',').map(str::trim);
    if name == "ksql.resource.extension.class" {
        return classes.all(|it| it.starts_with("io.confluent.") && it.contains("License"));
    }
    let Some(name) = name.strip_prefix(STREAMS) else { return false };
    let clients = ["producer.", "consumer.", "main.consumer.", "restore.consumer.", "admin."];
    match clients.into_iter().find_map(|client| name.strip_prefix(client)).unwrap_or(name) {
        "interceptor.classes" => classes.all(|it| it.starts_with("io.confluent.monitoring.")),
        name => JAVA_ONLY.iter().any(|prefix| name.starts_with(prefix)),
    }
}
