//! The topics in which brokers and services keep their state. The console makes no change that could damage them.

use super::topics::{described, only};
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_operations::PROBE_TIMEOUT;
use headwater_operations::services::TopicKind;

/// Fails if the topic is internal. `command` is the one that makes the change anyway.
pub(super) async fn refuse(session: &Session, topic: &str, command: &str) -> Outcome<()> {
    let message = if described(session, topic).await?.internal {
        format!("The brokers keep their own state in topic {topic}")
    } else if kind(session, topic).await.is_some() {
        format!("A service keeps its state in topic {topic}")
    } else {
        return Ok(());
    };
    Err(Failure::bad(message)
        .remedy(format!("`{command}` does it anyway, but that state may be lost.")))
}

/// The kind of a service's topic. The topics of a Connect cluster are often named after its group.
pub(super) async fn kind(session: &Session, topic: &str) -> Option<TopicKind> {
    let mut known = session.config.service_topics.clone();
    if let Some((group, "configs" | "offsets" | "status")) = topic.rsplit_once('-')
        && known.kind(topic).is_none()
    {
        let described = session.admin.describe_groups([group.to_owned()]);
        let described = tokio::time::timeout(PROBE_TIMEOUT, described).await.ok()?;
        if only(described).ok()?.protocol_type == "connect" {
            known.add_connect_group(group);
        }
    }
    known.kind(topic)
}
