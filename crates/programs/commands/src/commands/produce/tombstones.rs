//! Hints at `--schemas` where a tombstone's plain key would miss the keys that have a schema.
//!
//! Only `--tombstone` pays for the lookup. No failure of it stops the command.

use crate::options::Global;
use crate::outages::tell;
use crate::registry;
use headwater_client::AdminClient;
use headwater_operations::services::{ServiceTopics, TopicKind};
use headwater_registry_client::Deleted;
use std::time::Duration;

/// The time that each lookup may take.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Hints if the topic's keys have a schema, or may have one.
pub async fn hint(admin: &AdminClient, global: &Global, topic: &str) {
    let keys = match has_key_schema(global, topic).await {
        Some(true) => format!("the keys of {topic} have a schema, so"),
        None if has_registry(admin).await => format!("if the keys of {topic} have a schema,"),
        _ => return,
    };
    tell(&format!(
        "hint: {keys} a tombstone with a plain key deletes none of them; --schemas encodes the key"
    ));
}

/// `None` unless the user has named a registry for these brokers, and it answers.
async fn has_key_schema(global: &Global, topic: &str) -> Option<bool> {
    global.registry.get(registry::URL).filter(|_| !global.services.has_other_brokers)?;
    let (registry, subject) = (registry::client(global).ok()?, format!("{topic}-key"));
    let lookup = registry.versions(&subject, Deleted::Hidden);
    match tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await.ok()? {
        Ok(_) => Some(true),
        Err(error) => error.is_not_found().then_some(false),
    }
}

/// Whether a registry keeps its schemas in this cluster.
async fn has_registry(admin: &AdminClient) -> bool {
    let Ok(Ok(topics)) = tokio::time::timeout(LOOKUP_TIMEOUT, admin.list_topics()).await else {
        return false;
    };
    let known = ServiceTopics::default();
    topics.iter().any(|topic| known.kind(&topic.name) == Some(TopicKind::Schemas))
}
