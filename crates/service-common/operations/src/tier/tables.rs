//! Lets the Iceberg tables continue after a restore or a resume, which asks the workers to take them over.
//!
//! A table's connector starts as soon as its topic has a mode, and normally needs no group offsets. But only those name
//! a cluster before the lost one, whose id the table's positions may carry. Such a topic gets its mode after the offsets.

use super::backup::is_denial;
use super::offsets::{Groups, restored_ends, unless_missing};
use crate::Error;
use crate::iceberg::{self, MODE, REQUEST_GROUP, TakeOverRequest};
use headwater_client::AdminClient;
use headwater_client::admin::{
    AlterConfigs, AlterGroupOffsets, CommittedOffset, ConfigChange, ConfigOperation,
    ConfigResource, ListGroupOffsets, PartitionKey,
};
use headwater_tier::SavedTopic;
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};

/// The modes that are set after the offsets, by topic.
pub(super) type Modes = BTreeMap<String, String>;

pub(super) fn inherited<'a>(
    topics: impl Iterator<Item = &'a SavedTopic>,
    groups: &Groups,
) -> Modes {
    let heirs = groups.iter().filter(|(_, offsets)| {
        offsets.values().any(|it| iceberg::inherited_id(&it.metadata).is_some())
    });
    let heirs: BTreeSet<&String> = heirs.map(|(group, _)| &group.name).collect();
    topics
        .filter(|topic| heirs.contains(&iceberg::group_name(&topic.name)))
        .filter_map(|topic| Some((topic.name.clone(), topic.configs.get(MODE)?.clone())))
        .collect()
}

/// Sets the mode of each topic that has no table yet.
pub(super) async fn enable(admin: &AdminClient, modes: &Modes) -> Result<(), Error> {
    let mut resources = BTreeMap::new();
    for (topic, settings) in iceberg::settings(admin, &Vec::from_iter(modes.keys().cloned())).await
    {
        if let (None, Some(mode)) = (settings?, modes.get(&topic)) {
            let change = ConfigChange {
                name: MODE.to_owned(),
                operation: ConfigOperation::Set(mode.clone()),
            };
            resources.insert(ConfigResource::topic(topic), vec![change]);
        }
    }
    let outcomes = admin.alter_configs(AlterConfigs { resources, validate_only: false }).await;
    outcomes.into_values().find_map(Result::err).map_or(Ok(()), |error| Err(error.into()))
}

/// Asks the workers to take over the tables of these restored topics, of which some were created `empty`.
///
/// The request has the restored logs' ends, because retention may remove the next records before a worker sees them.
pub(super) async fn request_restored(
    admin: &AdminClient,
    broker: BrokerId,
    topics: &[String],
    empty: &[String],
) -> Result<(), Error> {
    let topics = with_tables(admin, topics).await?;
    if topics.is_empty() {
        return Ok(());
    }
    let listed = admin.list_topics().await?;
    let keys = listed.iter().filter(|it| topics.contains(&it.name));
    let keys =
        keys.flat_map(|it| (0..).take(it.partitions).map(|at| PartitionKey::new(&it.name, at)));
    // When the command is repeated, the logs may no longer show their restored ends.
    let mut ends = stored_ends(admin).await?;
    ends.retain(|key, _| topics.contains(&key.topic));
    let (empty, others): (BTreeSet<_>, _) =
        keys.filter(|it| !ends.contains_key(it)).partition(|it| empty.contains(&it.topic));
    ends.extend(empty.into_iter().map(|it| (it, 0)));
    // The tables can continue without the ends, so the request comes before this error.
    let found = restored_ends(admin, broker, others).await.map(|it| ends.extend(it));
    request(admin, &topics, Some(ends)).await.and(found)
}

/// The ends that an earlier restore has stored in this cluster.
async fn stored_ends(admin: &AdminClient) -> Result<BTreeMap<PartitionKey, i64>, Error> {
    let call = ListGroupOffsets { groups: vec![REQUEST_GROUP.to_owned()], require_stable: false };
    let offsets = match admin.list_group_offsets(call).await.into_values().next().transpose() {
        Err(error) if is_denial(&error) => None,
        offsets => unless_missing(offsets)?,
    };
    let cluster_id = cluster_id(admin);
    let is_end = |it: &CommittedOffset| {
        let request = serde_json::from_str::<TakeOverRequest>(&it.metadata);
        request.is_ok_and(|it| it.has_end && it.cluster_id == cluster_id)
    };
    let ends = offsets.into_iter().flatten().filter(|it| is_end(&it.1));
    Ok(ends.map(|(key, it)| (key, it.offset)).collect())
}

fn cluster_id(admin: &AdminClient) -> String {
    admin.client().cluster().cluster_id().unwrap_or_default().to_owned()
}

/// Asks the workers to take over the tables that this cluster, or a later state of it, has written.
pub(super) async fn request_resumed(admin: &AdminClient) -> Result<(), Error> {
    let topics = Vec::from_iter(admin.list_topics().await?.into_iter().map(|it| it.name));
    request(admin, &with_tables(admin, &topics).await?, None).await
}

/// Those of the topics whose tables this cluster may write.
async fn with_tables(admin: &AdminClient, topics: &[String]) -> Result<BTreeSet<String>, Error> {
    let settings = iceberg::settings(admin, topics).await.into_iter();
    let topics = Vec::from_iter(settings.filter(|it| matches!(it.1, Ok(Some(_)))).map(|it| it.0));
    let held = iceberg::held(admin, &topics).await?;
    Ok(topics.into_iter().filter(|it| !held.contains_key(it)).collect())
}

/// A resume without the permission leaves no request. A refused table then names the command that takes it over.
async fn request(
    admin: &AdminClient,
    topics: &BTreeSet<String>,
    restored_ends: Option<BTreeMap<PartitionKey, i64>>,
) -> Result<(), Error> {
    if topics.is_empty() {
        return Ok(());
    }
    let cluster_id = cluster_id(admin);
    let time_ms = headwater_client::environment::wall_time().as_millis().try_into().unwrap_or(0);
    let is_restore = restored_ends.is_some();
    let entry = |end: Option<i64>| {
        let (cluster_id, has_end) = (cluster_id.clone(), end.is_some());
        let request = TakeOverRequest { version: 1, cluster_id, time_ms, is_restore, has_end };
        let metadata = serde_json::json!(request).to_string();
        CommittedOffset { offset: end.unwrap_or(0), leader_epoch: None, metadata }
    };
    let mut offsets =
        BTreeMap::from_iter(topics.iter().map(|it| (PartitionKey::new(it, 0), entry(None))));
    offsets.extend(restored_ends.into_iter().flatten().map(|(key, end)| (key, entry(Some(end)))));
    let call = AlterGroupOffsets { group: REQUEST_GROUP.to_owned(), offsets };
    let mut errors = admin.alter_group_offsets(call).await.into_values().filter_map(Result::err);
    errors.find(|it| is_restore || !is_denial(it)).map_or(Ok(()), |it| Err(it.into()))
}
