//! Finds out whether a running service depends on a topic that nothing can rebuild.
//!
//! A script may delete such a topic to reset a stopped service. So a service counts as running only with evidence.

use crate::login::{self, SQL};
use crate::options::Global;
use headwater_client::AdminClient;
use headwater_client::admin::{GroupListing, GroupState};
use headwater_client::internal::http::Call;
use headwater_operations::PROBE_TIMEOUT;
use headwater_operations::groups::GroupKind;
use headwater_operations::services::TopicKind;
use serde_json::Value;
use std::collections::BTreeMap;

const DEFAULT_CONNECT_GROUP: &str = "connect-cluster";

/// The first of these topics whose service runs.
pub async fn first_in_use<'a>(
    admin: &AdminClient,
    global: &Global,
    kinds: &'a BTreeMap<String, TopicKind>,
) -> Option<(&'a str, TopicKind)> {
    if kinds.is_empty() {
        return None;
    }
    let mut groups = super::groups(admin).await;
    groups.retain(|group| !matches!(group.state, GroupState::Empty | GroupState::Dead));
    for (topic, &kind) in kinds {
        if groups.iter().any(|group| depends_on(group, topic, kind))
            || kind == TopicKind::SqlCatalog
                && catalog_of_server(admin, global).await.as_ref() == Some(topic)
        {
            return Some((topic.as_str(), kind));
        }
    }
    None
}

fn depends_on(group: &GroupListing, topic: &str, kind: TopicKind) -> bool {
    let name = group.group.as_str();
    match (kind, GroupKind::of(name, &group.protocol_type)) {
        (TopicKind::Schemas, Some(GroupKind::Registry)) => true,
        (
            TopicKind::ConnectConfigs | TopicKind::ConnectOffsets,
            Some(GroupKind::ConnectWorkers),
        ) => {
            let start = topic.rsplit_once('-').map(|(start, _)| start);
            start == Some(name) || (start, name) == (Some("connect"), DEFAULT_CONNECT_GROUP)
        }
        (TopicKind::SqlCatalog, Some(GroupKind::SqlQuery)) => {
            let rest = topic.strip_suffix("_catalog").and_then(|start| name.strip_prefix(start));
            rest.is_some_and(|rest| rest.starts_with("query_"))
        }
        _ => false,
    }
}

/// The catalog of the server that `headwater sql` would use, if it serves this cluster. A server without a persistent
/// query has no group.
async fn catalog_of_server(admin: &AdminClient, global: &Global) -> Option<String> {
    // The login for other brokers must not reach the profile's server.
    if global.services.has_other_brokers {
        return None;
    }
    let server = login::client(SQL, None, global).ok()?;
    let answer = server.send(Call { timeout: PROBE_TIMEOUT, ..Call::get("/info") }).await.ok()?;
    let info: Value = serde_json::from_slice(&answer.body).ok()?;
    let field = |name: &str| info.get("KsqlServerInfo")?.get(name)?.as_str();
    let cluster = admin.describe_cluster(Default::default()).await.ok()?.cluster_id?;
    let id =
        field("ksqlServiceId").filter(|_| field("kafkaClusterId") == Some(cluster.as_str()))?;
    Some(format!("_headwater-sql-{id}_catalog"))
}
