//! Moves all replicas away from brokers, and keeps new ones from them.

use crate::Error;
use crate::layout::{Layout, PROBE_TIMEOUT, config_values};
use crate::reassign::planner::{ALL_FOLDERS, CORDONED, Planner};
use crate::reassign::{LISTING_TIMEOUT, Plan, Purpose};
use futures_util::future::join_all;
use headwater_client::AdminClient;
use headwater_client::admin::{ConfigResource, DescribeLogDirs};
use headwater_types::hidden::{id_of_alias, is_alias};
use headwater_types::{BrokerId, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};

/// Plans the moves. The broker is cordoned when they start.
///
/// # Errors
/// The cluster does not answer or does not know the broker, the others are too few or have no room, or the
/// caller may not describe all topics on it.
pub async fn plan(admin: &AdminClient, broker: BrokerId) -> Result<Plan, Error> {
    plan_all(admin, &[broker]).await
}

/// Plans the moves for several brokers, so that no replica is copied from one of them to another.
///
/// # Errors
/// Those of [`plan`].
pub async fn plan_all(admin: &AdminClient, brokers: &[BrokerId]) -> Result<Plan, Error> {
    let mut layout = Layout::read(admin).await?;
    layout.probe(admin).await;
    for &broker in brokers {
        if !layout.brokers.contains_key(&broker) && layout.held_by(broker).next().is_none() {
            return Err(Error::NoSuchNode(broker));
        }
    }
    for &broker in brokers {
        check_unlisted(admin, &layout, broker).await?;
    }
    let targets = Planner::new(admin, &layout).await?.drain(brokers)?;
    Ok(Plan::new(admin, layout, targets, Purpose::Drain(brokers.to_vec())).await)
}

/// Fails if a running broker has replicas of hidden topics that the layout lacks. Apache Kafka and Headwater 0.1.4 leave
/// such topics out of the layout, but list their replicas.
pub(super) async fn check_unlisted(
    admin: &AdminClient,
    layout: &Layout,
    broker: BrokerId,
) -> Result<(), Error> {
    // A layout with one hidden topic has them all.
    if !layout.hidden.is_empty() || !layout.is_active(broker) {
        return Ok(());
    }
    let listed = admin.describe_log_dirs(DescribeLogDirs { brokers: vec![broker], replicas: None });
    let folders = tokio::time::timeout(LISTING_TIMEOUT, listed).await.unwrap_or_default();
    let replicas = folders.into_values().flatten().flatten().flat_map(|it| it.replicas.into_keys());
    let unlisted: Vec<_> = replicas.filter(|key| !layout.partitions.contains_key(key)).collect();
    if unlisted.is_empty() {
        return Ok(());
    }
    // The others belong to topics that were created or deleted a moment ago.
    let names = unlisted.iter().map(|key| key.topic.clone()).filter(|name| !is_alias(name));
    let mut denied = admin.describe_topics(names.collect::<BTreeSet<_>>()).await;
    denied.retain(|_, outcome| {
        outcome
            .as_ref()
            .is_err_and(|it| it.error_code() == Some(ErrorCode::TopicAuthorizationFailed))
    });
    // During an upgrade this broker may give aliases, while an older one has given the layout.
    let is_hidden = |topic: &String| id_of_alias(topic).is_some() || denied.contains_key(topic);
    match unlisted.iter().filter(|key| is_hidden(&key.topic)).count() {
        0 => Ok(()),
        count => Err(Error::HiddenReplicas { broker, count }),
    }
}

/// The number of replicas on each of `brokers` that has any. An unknown broker has none.
///
/// # Errors
/// The cluster does not answer, or it lists only a part of a broker's replicas to the caller.
pub async fn remaining(
    admin: &AdminClient,
    brokers: &[BrokerId],
) -> Result<BTreeMap<BrokerId, usize>, Error> {
    let layout = Layout::read(admin).await?;
    for &broker in brokers.iter().filter(|&&id| layout.held_by(id).next().is_none()) {
        check_unlisted(admin, &layout, broker).await?;
    }
    let counts = brokers.iter().map(|&id| (id, layout.held_by(id).count()));
    Ok(counts.filter(|(_, count)| *count > 0).collect())
}

/// Those of some brokers that get no new replicas. A broker that does not tell in time is left out.
pub async fn cordoned(admin: &AdminClient, brokers: &[BrokerId]) -> BTreeSet<BrokerId> {
    let ask = |id| async move {
        let values = config_values(admin, vec![ConfigResource::broker(id)], CORDONED);
        let values = tokio::time::timeout(PROBE_TIMEOUT, values).await.ok()?.ok()?;
        values.values().any(|folders| folders == ALL_FOLDERS).then_some(id)
    };
    let asked: Vec<_> = brokers.iter().copied().map(ask).collect();
    join_all(asked).await.into_iter().flatten().collect()
}
