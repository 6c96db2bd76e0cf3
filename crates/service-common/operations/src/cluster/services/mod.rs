//! Judges the registry, Connect and SQL by their groups and topics, and any service by its `/readyz`.
//!
//! A missing permission or a slow answer gives advice, never an error or a warning.

mod probe;
mod records;
mod registry;
mod rules;
mod tables;

pub use probe::Probes;

use crate::groups::{CONNECT_PROTOCOL, REGISTRY_PROTOCOL};
use crate::layout::Layout;
use crate::services::{ServiceTopics, TopicKind};
use futures_util::future::join_all;
use headwater_client::AdminClient;
use headwater_client::admin::{GroupListing, ListGroups};
use records::Records;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tables::Tables;
use tokio::time::timeout;

/// The time for the list of groups, and for one topic.
const READ_TIME_MAX: Duration = Duration::from_secs(3);

/// All that the cluster knows about its services.
#[derive(Debug, Default)]
pub struct Services {
    /// The existing topics of the services.
    pub topics: BTreeMap<String, TopicKind>,
    /// The topics that only a mirror writes. Their service waits for the cut-over, and their statuses are the source's.
    pub read_only: BTreeSet<String>,
    /// `None` unless each active broker has listed its groups.
    groups: Option<Vec<GroupListing>>,
    /// Connect's status topics and SQL's catalogs, or the reasons why they could not be read.
    records: BTreeMap<String, Result<Records, String>>,
    /// By group: the registries that refuse changes, or the reason why that is unknown.
    registries: BTreeMap<String, Result<Vec<String>, String>>,
    tables: Tables,
}

impl Services {
    /// Asks the cluster.
    pub async fn read(admin: &AdminClient, layout: &Layout) -> Self {
        let groups = groups(admin, layout).await;
        let (mut names, mut registries) = (ServiceTopics::default(), Vec::new());
        for one in groups.iter().flatten() {
            if one.protocol_type == CONNECT_PROTOCOL {
                names.add_connect_group(&one.group);
            } else if one.protocol_type == REGISTRY_PROTOCOL && rules::is_live(one) {
                let group = one.group.clone();
                registries.push(async move {
                    let refusing = in_time(registry::refusing(admin, &group)).await;
                    (group, refusing)
                });
            }
        }
        let topics = layout.partitions.keys().filter(|key| key.partition == 0);
        let topics: BTreeMap<_, _> =
            topics.filter_map(|key| Some((key.topic.clone(), names.kind(&key.topic)?))).collect();
        let mut reads = Vec::new();
        for (topic, kind) in &topics {
            if matches!(kind, TopicKind::ConnectStatus | TopicKind::SqlCatalog) {
                reads.push(
                    async move { (topic.clone(), in_time(records::read(admin, topic)).await) },
                );
            }
        }
        let (records, registries, tables) = tokio::join!(
            join_all(reads),
            join_all(registries),
            Box::pin(Tables::read(admin, layout))
        );
        let (records, registries) =
            (records.into_iter().collect(), registries.into_iter().collect());
        Self { topics, read_only: BTreeSet::new(), groups, records, registries, tables }
    }

    /// Compares the slow tables with their topics' limits. It needs `read_only`, because a copy has foreign statuses.
    pub async fn read_risks(&mut self, admin: &AdminClient) {
        let facts = self.table_facts();
        Box::pin(self.tables.read_risks(admin, &facts)).await;
    }
}

async fn in_time<T>(read: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    timeout(READ_TIME_MAX, read).await.unwrap_or_else(|_| Err("timed out".to_owned()))
}

async fn groups(admin: &AdminClient, layout: &Layout) -> Option<Vec<GroupListing>> {
    let call = ListGroups { brokers: layout.active().collect(), ..Default::default() };
    let answers = timeout(READ_TIME_MAX, admin.client().run(call)).await.ok()?;
    answers.into_values().collect::<Result<Vec<_>, _>>().ok().map(|lists| lists.concat())
}
