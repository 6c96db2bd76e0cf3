//! The partitions of a topic, and which of them have no leader. The client would wait a minute for those.

use crate::failure::{Failure, Outcome};
use headwater_client::AdminClient;
use headwater_types::TopicId;
use std::collections::BTreeSet;
use std::time::Duration;

/// A reading that waits looks so often whether a leader has gone.
pub(super) const LOOK_EVERY: Duration = Duration::from_secs(1);

pub(super) struct Leaders {
    pub id: TopicId,
    pub partitions: BTreeSet<i32>,
    pub offline: BTreeSet<i32>,
}

impl Leaders {
    /// Fails unless the topic and the chosen partition exist.
    pub async fn of(admin: &AdminClient, topic: &str, chosen: Option<i32>) -> Outcome<Leaders> {
        let described = admin.describe_topics([topic.to_owned()]).await.into_values().next();
        let described =
            described.ok_or_else(|| Failure::missing(format!("There is no topic {topic}")))??;
        let all = described.partitions.iter();
        let all = all.filter(|it| chosen.is_none_or(|chosen| chosen == it.index));
        let offline = all.clone().filter(|it| it.leader.is_none()).map(|it| it.index).collect();
        let partitions: BTreeSet<_> = all.map(|it| it.index).collect();
        match chosen {
            Some(chosen) if partitions.is_empty() => {
                Err(Failure::missing(format!("The topic {topic} has no partition {chosen}")))
            }
            _ => Ok(Leaders { id: described.id, partitions, offline }),
        }
    }
}

/// Waits until some of the partitions have no leader, and gives the others.
pub(super) async fn after_loss(
    admin: &AdminClient,
    topic: &str,
    partitions: &BTreeSet<i32>,
) -> BTreeSet<i32> {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        if let Ok(Leaders { offline, .. }) = Leaders::of(admin, topic, None).await
            && !offline.is_disjoint(partitions)
        {
            return partitions - &offline;
        }
    }
}

/// The offsets of a deleted topic mean nothing in its successor.
pub(super) fn require_same(before: TopicId, now: TopicId) -> Outcome<()> {
    if before == now {
        return Ok(());
    }
    Err(created_again().remedy("Reload the page."))
}

pub(super) fn created_again() -> Failure {
    Failure::missing("The topic was deleted and created again")
}
