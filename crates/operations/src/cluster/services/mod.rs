//! Judges the registry, Connect and SQL by their groups and topics, and any service by its `/readyz`.
//!
//! A missing permission or a slow answer gives advice, never an error or a warning.

mod probe;
mod records;
mod rules;

pub use probe::not_ready;

use crate::internal::{ServiceTopics, TopicKind};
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

/// The protocol types of the services' groups.
const REGISTRY_PROTOCOL: &str = "sr";
const CONNECT_PROTOCOL: &str = "connect";

/// All that the cluster knows about its services.
#[derive(Debug, Default)]
pub struct Services {
    /// The existing topics of the services.
    pub topics: BTreeMap<String, TopicKind>,
    /// `None` unless each active broker has listed its groups.
    groups: Option<Vec<GroupListing>>,
    /// Connect's status topics and SQL's catalogs, or the reasons why they could not be read.
    records: BTreeMap<String, Result<Records, String>>,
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
        let records = join_all(reads).await.into_iter().collect();
        Self { topics, groups, records }
    }
}

async fn groups(admin: &AdminClient, layout: &Layout) -> Option<Vec<GroupListing>> {
    let call = ListGroups { brokers: layout.active().collect(), ..Default::default() };
    let answers = timeout(READ_TIME_MAX, admin.client().run(call)).await.ok()?;
    answers.into_values().collect::<Result<Vec<_>, _>>().ok().map(|lists| lists.concat())
}
