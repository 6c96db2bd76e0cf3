//! Measures the delay and the condition of the topics' tables, for the leader's metrics.

use crate::herder::Herder;
use headwater_client::AdminClient;
use headwater_client::admin::TopicListing;
use headwater_client::internal::Page;
use headwater_operations::cluster::tables::{self, Pace, TableFacts};
use headwater_operations::iceberg::{self, TableProgress, TableSettings, connector_name};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The leader's last measurement of each table, by topic. It is empty on the other workers.
#[derive(Clone, Default)]
pub(crate) struct TableMetrics(Arc<Mutex<BTreeMap<String, Measured>>>);

struct Measured {
    settings: TableSettings,
    progress: TableProgress,
    facts: TableFacts,
    is_served: bool,
    is_at_risk: bool,
}

type Condition = fn(&Measured) -> bool;

/// Each counts the tables with a condition.
const COUNTS: [(&str, Condition); 5] = [
    ("headwater_connect_iceberg_late_tables", |it| {
        it.progress.delay_ms > Some(it.settings.target_lag_ms)
    }),
    ("headwater_connect_iceberg_unserved_topics", |it| !it.is_served),
    ("headwater_connect_iceberg_incomplete_tables", |it| it.facts.gaps.is_some()),
    ("headwater_connect_iceberg_damaged_tables", |it| it.facts.damaged_files > 0),
    ("headwater_connect_iceberg_at_risk_tables", |it| it.is_at_risk),
];

impl TableMetrics {
    pub fn add_to(&self, page: &mut Page) {
        let tables = self.0.lock();
        for (topic, Measured { progress, facts, .. }) in tables.iter() {
            let topic = ("topic", topic.as_str());
            if let Some(lag) = progress.lag {
                page.add("headwater_connect_iceberg_lag_records", &[topic], lag);
            }
            if let Some(delay_ms) = progress.delay_ms {
                page.add("headwater_connect_iceberg_delay_ms", &[topic], delay_ms);
            }
            for (reason, count) in facts.missing(false) {
                let labels = [topic, ("reason", reason)];
                page.add("headwater_connect_iceberg_missing_offsets", &labels, count);
            }
            page.add("headwater_connect_iceberg_damaged_files", &[topic], facts.damaged_files);
        }
        for (name, applies) in COUNTS {
            page.add(name, &[], tables.values().filter(|it| applies(it)).count());
        }
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }

    /// `kept` has each table's settings, and whether it has its connector.
    pub(super) async fn measure(
        &self,
        admin: &AdminClient,
        herder: &Herder,
        listed: &[TopicListing],
        kept: BTreeMap<String, (TableSettings, bool)>,
    ) {
        let (topics, mut errors) = (Vec::from_iter(kept.keys().cloned()), Vec::new());
        let mut found = iceberg::progress(admin, listed, &topics, &mut errors).await;
        let mut measured = BTreeMap::new();
        for (topic, (settings, has_connector)) in kept {
            let progress = found.remove(&topic).unwrap_or_default();
            let is_served = has_connector && progress.is_served != Some(false);
            let tasks = herder.status(&connector_name(&topic)).into_iter().flat_map(|it| it.tasks);
            let mut facts = tasks
                .map(|(_, it)| TableFacts::of_task(it.state.name(), it.details.as_ref()))
                .fold(TableFacts::default(), TableFacts::merge);
            if !is_served {
                facts.pace = Pace::Stalled;
            }
            let is_at_risk = false;
            measured.insert(topic, Measured { settings, progress, facts, is_served, is_at_risk });
        }
        let paces = measured.iter().map(|(topic, it)| (topic, &it.settings, it.facts.pace));
        let paces = Vec::from_iter(paces);
        let risks = Box::pin(tables::risks(admin, paces, &mut errors)).await;
        for (topic, it) in &mut measured {
            it.is_at_risk = risks.contains_key(topic);
        }
        if let Some(error) = errors.first() {
            tracing::debug!(%error, "some metrics of the Iceberg tables are missing");
        }
        *self.0.lock() = measured;
    }
}
