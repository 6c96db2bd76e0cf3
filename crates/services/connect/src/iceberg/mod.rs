//! Keeps one Iceberg sink for each topic that has `headwater.iceberg.mode`.
//!
//! The leader compares the topics' settings with the stored connectors in each round, so it needs no memory. A marker in
//! the config tells these connectors from those of users, and the REST API refuses a config with it. The catalog's
//! settings are never stored: each worker adds its own when it reads such a config.
//!
//! A drill keeps its connectors as they are. A standby gets no new ones, and its copied ones wait for the cut-over.

mod catalog;
mod config;
mod life;
mod location;
mod metrics;
mod stopped;

pub(crate) use catalog::{Catalog, WAREHOUSE, WAREHOUSE_ID, add_catalog, keep_warehouse};
pub(crate) use config::{
    COMPACTED, HELD, SETTINGS, TableRules, converter, is_managed, refuse_marker,
};
pub(crate) use life::{Identity, Life};
pub(crate) use location::Location;
pub(crate) use metrics::TableMetrics;
pub(crate) use stopped::check_stopped_tables;

use crate::config::WorkerConfig;
use crate::herder::{Herder, HerderError};
use headwater_client::{AdminClient, AdminError};
use headwater_connector::Properties;
use headwater_operations::iceberg::{self, connector_name};
use headwater_types::drill::is_drill;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The leader measures the tables' delay once in so many rounds, because that costs a fetch from each broker.
const ROUNDS_PER_MEASUREMENT: u32 = 5;

/// The loop of a worker that has a catalog.
pub(crate) struct Tables {
    rules: TableRules,
    admin: AdminClient,
    herder: Herder,
    metrics: TableMetrics,
    measured_at: Option<Instant>,
    /// The problems of the last round. The log gets each of them once.
    problems: BTreeSet<String>,
}

impl Tables {
    pub fn new(config: &WorkerConfig, herder: Herder, metrics: TableMetrics) -> Option<Self> {
        let rules = config.tables.clone()?;
        let admin = AdminClient::on(config.connect.client().with_own_connections());
        Some(Self { rules, admin, herder, metrics, measured_at: None, problems: BTreeSet::new() })
    }

    /// Runs until it is dropped.
    pub async fn run(mut self) {
        loop {
            let mut problems = BTreeSet::new();
            if !self.herder.is_leader() {
                self.metrics.clear();
            } else if let Err(error) = self.round(&mut problems).await {
                problems.insert(format!("the topics cannot be listed: {error}"));
            }
            for problem in problems.difference(&self.problems) {
                tracing::warn!(problem, "the worker cannot keep all Iceberg tables");
            }
            self.problems = problems;
            sleep(self.rules.interval).await;
        }
    }

    async fn round(&mut self, problems: &mut BTreeSet<String>) -> Result<(), AdminError> {
        let listed = self.admin.list_topics().await?;
        if self.admin.client().cluster().cluster_id().is_some_and(is_drill) {
            return Ok(());
        }
        let listings: BTreeMap<&str, _> = listed.iter().map(|it| (it.name.as_str(), it)).collect();
        // The list also lacks the topics that the worker may not see, so it does not prove a deletion.
        let mut topics: BTreeSet<String> = listed.iter().map(|it| it.name.clone()).collect();
        topics.extend(self.managed_topics());
        let (mut kept, mut unread) = (BTreeMap::new(), Vec::new());
        let all = iceberg::settings(&self.admin, &Vec::from_iter(topics)).await;
        let mirrored = all.iter().filter(|it| matches!(it.1, Ok(Some(it)) if it.is_mirrored));
        let mirrored = Vec::from_iter(mirrored.map(|it| it.0.clone()));
        let held = iceberg::held(&self.admin, &mirrored).await?;
        for (topic, outcome) in all {
            let is_held = held.contains_key(&topic);
            let wanted = match (&outcome, listings.get(topic.as_str())) {
                (Ok(Some(_)), _) if is_held => {
                    let Some(mut stored) = self.stored(&connector_name(&topic)) else { continue };
                    stored.insert(HELD.to_owned(), "true".to_owned());
                    Some(stored)
                }
                (Ok(Some(settings)), Some(listing)) => Some(self.rules.config(listing, settings)),
                (Ok(None), _) => None,
                (Ok(Some(_)), None) => continue,
                (Err(error), _) => {
                    unread.push(error.to_string());
                    continue;
                }
            };
            let applied = self.apply(&connector_name(&topic), wanted).await;
            if let (Ok(Some(settings)), false) = (outcome, is_held) {
                kept.insert(topic.clone(), (settings, applied.is_ok()));
            }
            match applied {
                Ok(()) => {}
                Err(HerderError::NotLeader(_) | HerderError::Rebalancing) => return Ok(()),
                Err(error) => drop(problems.insert(format!("topic {topic}: {error}"))),
            }
        }
        if let Some(first) = unread.first() {
            let count = unread.len();
            problems.insert(format!("the settings of {count} topics cannot be read: {first}"));
        }
        let pause: Duration = self.rules.interval * ROUNDS_PER_MEASUREMENT;
        if self.measured_at.is_none_or(|it| it.elapsed() >= pause) {
            self.metrics.measure(&self.admin, &self.herder, &listed, kept).await;
            self.measured_at = Some(Instant::now());
        }
        Ok(())
    }

    fn managed_topics(&self) -> Vec<String> {
        let names = self.herder.connectors().into_iter();
        let configs = names.filter_map(|name| Some(self.herder.connector(&name)?.config));
        configs.filter(is_managed).filter_map(|mut it| it.remove("topics")).collect()
    }

    fn stored(&self, name: &str) -> Option<Properties> {
        self.herder.connector(name).map(|it| it.config).filter(is_managed)
    }

    async fn apply(&self, name: &str, wanted: Option<Properties>) -> Result<(), HerderError> {
        let stored = self.stored(name);
        if stored == wanted.clone().map(|it| keep_warehouse(it, stored.as_ref())) {
            return Ok(());
        }
        let is_on = wanted.is_some();
        self.herder.manage(name, wanted).await?;
        tracing::info!(connector = name, is_on, "the topic's settings have changed its connector");
        Ok(())
    }
}
