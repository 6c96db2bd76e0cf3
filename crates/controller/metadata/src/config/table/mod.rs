//! The table of all configs, with one file per area. The topic configs come from `headwater-settings`, because the
//! tools need them too.
//!
//! Each row lists a config's type, name, default, validator, importance, dynamic update mode, level of support in
//! Headwater, and a one-line description. Everything else about configs is derived from this table: validation,
//! DescribeConfigs, warnings about a server properties file, and `docs/reference/configuration.md`.

mod broker_balancer;
mod broker_cluster;
mod broker_group;
mod broker_log;
mod broker_network;
mod broker_observe;
mod broker_own;
mod broker_remote;
mod broker_replication;
mod broker_schemas;
mod broker_security;
mod broker_transaction;
mod client_metrics;
mod group;

use headwater_settings::config::{ConfigSpec, TOPIC_CONFIGS};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Every config that Headwater knows: all of Apache Kafka 4.4.0, and its own.
#[derive(Debug)]
pub struct ConfigTable {
    topic: BTreeMap<&'static str, &'static ConfigSpec>,
    broker: BTreeMap<&'static str, &'static ConfigSpec>,
    group: BTreeMap<&'static str, &'static ConfigSpec>,
    client_metrics: BTreeMap<&'static str, &'static ConfigSpec>,
}

static TABLE: LazyLock<ConfigTable> = LazyLock::new(|| ConfigTable {
    topic: by_name(&[TOPIC_CONFIGS]),
    broker: by_name(BROKER),
    group: by_name(&[group::ROWS]),
    client_metrics: by_name(&[client_metrics::ROWS]),
});

/// The broker config definitions, grouped under the headings of the reference page and in its order.
pub(super) const BROKER_AREAS: &[(&str, &[ConfigSpec])] = &[
    ("Headwater's own", broker_own::ROWS),
    ("Listeners, connections, requests", broker_network::ROWS),
    ("Directories, segments, retention", broker_log::ROWS),
    ("Identity, controllers, metadata", broker_cluster::ROWS),
    ("Replication", broker_replication::ROWS),
    ("Balancing and self-healing", broker_balancer::ROWS),
    ("Groups", broker_group::ROWS),
    ("Producer ids and transactions", broker_transaction::ROWS),
    ("Security", broker_security::ROWS),
    ("Schema validation", broker_schemas::ROWS),
    ("Quotas, metrics, telemetry", broker_observe::ROWS),
    ("Tiered storage", broker_remote::ROWS),
];

const BROKER: &[&[ConfigSpec]] = &[
    broker_own::ROWS,
    broker_network::ROWS,
    broker_log::ROWS,
    broker_cluster::ROWS,
    broker_replication::ROWS,
    broker_balancer::ROWS,
    broker_group::ROWS,
    broker_transaction::ROWS,
    broker_security::ROWS,
    broker_schemas::ROWS,
    broker_observe::ROWS,
    broker_remote::ROWS,
];

fn by_name(areas: &[&'static [ConfigSpec]]) -> BTreeMap<&'static str, &'static ConfigSpec> {
    areas.iter().flat_map(|rows| rows.iter()).map(|row| (row.name, row)).collect()
}

impl ConfigTable {
    /// Returns the global table.
    pub fn get() -> &'static ConfigTable {
        &TABLE
    }

    /// A topic config by name.
    pub fn topic(&self, name: &str) -> Option<&'static ConfigSpec> {
        self.topic.get(name).copied()
    }

    /// A broker config by name.
    pub fn broker(&self, name: &str) -> Option<&'static ConfigSpec> {
        self.broker.get(name).copied()
    }

    /// A group config by name.
    pub fn group(&self, name: &str) -> Option<&'static ConfigSpec> {
        self.group.get(name).copied()
    }

    /// A client-metrics config by name.
    pub fn client_metrics(&self, name: &str) -> Option<&'static ConfigSpec> {
        self.client_metrics.get(name).copied()
    }

    /// Returns all topic configs, sorted by name.
    pub fn topics(&self) -> impl Iterator<Item = &'static ConfigSpec> + '_ {
        self.topic.values().copied()
    }

    /// Returns all broker configs, sorted by name.
    pub fn brokers(&self) -> impl Iterator<Item = &'static ConfigSpec> + '_ {
        self.broker.values().copied()
    }

    /// Returns all group configs, sorted by name.
    pub fn groups(&self) -> impl Iterator<Item = &'static ConfigSpec> + '_ {
        self.group.values().copied()
    }

    /// Returns all client-metrics configs, sorted by name.
    pub fn client_metrics_all(&self) -> impl Iterator<Item = &'static ConfigSpec> + '_ {
        self.client_metrics.values().copied()
    }
}
