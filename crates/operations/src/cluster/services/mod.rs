//! Judges the registry, Connect and SQL by their groups and topics, and any service by its `/readyz`.
//!
//! A missing permission or a slow answer gives advice, never an error or a warning.

mod probe;
mod records;
mod rules;

pub use probe::not_ready;

use crate::groups::places::logs;
use crate::internal::{CONNECT_PROTOCOL, REGISTRY_PROTOCOL, ServiceTopics, TopicKind, iceberg};
use crate::layout::Layout;
use futures_util::future::join_all;
use headwater_client::AdminClient;
use headwater_client::core::admin::{GroupListing, ListGroups};
use records::Records;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// The time for the list of groups, and for one topic.
const READ_TIME_MAX: Duration = Duration::from_secs(3);

/// All that the cluster knows about its services.
#[derive(Debug, Default)]
pub struct Services {
    /// The existing topics of the services.
    pub topics: BTreeMap<String, TopicKind>,
    /// `None` unless each active broker has listed its groups.
    groups: Option<Vec<GroupListing>>,
    /// Connect's status topics and SQL's catalogs, or the reasons why they could not be read.
    records: BTreeMap<String, Result<Records, String>>,
    /// The topics that should have an Iceberg table, and that no task reads.
    unserved: Vec<String>,
    /// The topics whose table has dead letters that nobody has replayed or deleted.
    with_dead_letters: Vec<String>,
}

impl Services {
    /// Asks the cluster.
    pub async fn read(admin: &AdminClient, layout: &Layout) -> Self {
        let groups = groups(admin, layout).await;
        let mut names = ServiceTopics::default();
        for one in groups.iter().flatten().filter(|one| one.protocol_type == CONNECT_PROTOCOL) {
            names.add_connect_group(&one.group);
        }
        let topics = layout.partitions.keys().filter(|key| key.partition == 0);
        let topics: BTreeMap<_, _> =
            topics.filter_map(|key| Some((key.topic.clone(), names.kind(&key.topic)?))).collect();
        let mut reads = Vec::new();
        for (topic, kind) in &topics {
            if matches!(kind, TopicKind::ConnectStatus | TopicKind::SqlCatalog) {
                reads.push(async move {
                    let read = timeout(READ_TIME_MAX, records::read(admin, topic)).await;
                    (topic.clone(), read.unwrap_or_else(|_| Err("timed out".to_owned())))
                });
            }
        }
        let tables = async {
            let topics =
                timeout(READ_TIME_MAX, with_tables(admin, layout)).await.unwrap_or_default();
            let (unserved, dead) = tokio::join!(
                timeout(READ_TIME_MAX, unserved(admin, &topics)),
                timeout(READ_TIME_MAX, with_dead_letters(admin, layout, &topics))
            );
            (unserved.unwrap_or_default(), dead.unwrap_or_default())
        };
        let (records, (unserved, with_dead_letters)) =
            tokio::join!(join_all(reads), Box::pin(tables));
        Self { topics, groups, records: records.into_iter().collect(), unserved, with_dead_letters }
    }
}

async fn with_tables(admin: &AdminClient, layout: &Layout) -> Vec<String> {
    let firsts = layout.partitions.keys().filter(|key| key.partition == 0);
    let mut topics: Vec<String> = firsts.map(|key| key.topic.clone()).collect();
    let settings = iceberg::settings(admin, &topics).await;
    topics.retain(|topic| matches!(settings.get(topic), Some(Ok(Some(_)))));
    topics
}

async fn with_dead_letters(admin: &AdminClient, layout: &Layout, topics: &[String]) -> Vec<String> {
    let owners: BTreeMap<String, &String> =
        topics.iter().map(|it| (iceberg::dead_letter_topic(it), it)).collect();
    let partitions =
        layout.partitions.keys().filter(|key| owners.contains_key(&key.topic)).cloned().collect();
    let logs = logs(admin, &partitions, &mut Vec::new()).await;
    let filled = logs.iter().filter(|(_, log)| !log.is_empty());
    let mut found =
        Vec::from_iter(filled.filter_map(|(key, _)| owners.get(&key.topic).copied().cloned()));
    found.dedup();
    found
}

async fn unserved(admin: &AdminClient, topics: &[String]) -> Vec<String> {
    let served = iceberg::served(admin, topics).await;
    served.into_iter().filter(|it| !it.1).map(|it| it.0).collect()
}

async fn groups(admin: &AdminClient, layout: &Layout) -> Option<Vec<GroupListing>> {
    let call = ListGroups { brokers: layout.active().collect(), ..Default::default() };
    let answers = timeout(READ_TIME_MAX, admin.client().run(call)).await.ok()?;
    answers.into_values().collect::<Result<Vec<_>, _>>().ok().map(|lists| lists.concat())
}
