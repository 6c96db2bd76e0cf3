//! Restores the committed offsets of groups. It never replaces an offset that a group has in this cluster.

use super::tables::Modes;
use crate::{Error, iceberg};
use headwater_client::admin::{AlterGroupOffsets, CommittedOffset, ListGroupOffsets, PartitionKey};
use headwater_client::{AdminClient, AdminError};
use headwater_protocol::extension::mirror::action;
use headwater_protocol::extension::tier::RESTORE_ORIGIN;
use headwater_protocol::messages::mirror::MirrorRequest;
use headwater_protocol::wire::Str;
use headwater_tier::SavedOffset;
use headwater_types::{BrokerId, ErrorCode, LeaderEpoch};
use std::collections::{BTreeMap, BTreeSet};

/// One request asks for the offsets of so many groups.
const GROUPS_AT_ONCE_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    pub name: String,
    is_share: bool,
}

/// The offsets of each group, by topic id and partition.
pub(super) type Groups = BTreeMap<Group, BTreeMap<(String, i32), CommittedOffset>>;

/// The names of topics, by their ids in the lost cluster.
type Names = BTreeMap<String, String>;

pub(super) fn add(groups: &mut Groups, saved: SavedOffset) {
    let SavedOffset { group: name, is_share, topic_id, partition, offset, epoch, metadata } = saved;
    let committed = CommittedOffset { offset, leader_epoch: epoch.map(LeaderEpoch), metadata };
    groups.entry(Group { name, is_share }).or_default().insert((topic_id, partition), committed);
}

pub(super) fn retain_topics(groups: &mut Groups, names: &Names, deferred: &Modes) {
    groups.retain(|group, offsets| {
        // A topic's table has its own offsets, and its connector starts as soon as the topic has a mode.
        let is_wanted = |topic: &String| {
            group.name != iceberg::group_name(topic) || deferred.contains_key(topic)
        };
        offsets.retain(|(id, _), _| names.get(id).is_some_and(is_wanted));
        !offsets.is_empty()
    });
}

/// Removes the offsets that the groups have here already, and returns the names of those groups.
pub(super) async fn retain_missing(
    admin: &AdminClient,
    groups: &mut Groups,
    names: &Names,
) -> Result<Vec<String>, Error> {
    let (mut kept, all) = (Vec::new(), Vec::from_iter(groups.keys().cloned()));
    for some in all.chunks(GROUPS_AT_ONCE_MAX) {
        let of_kind = |is_share: bool| {
            Vec::from_iter(
                some.iter().filter(|it| it.is_share == is_share).map(|it| it.name.clone()),
            )
        };
        let mut present = BTreeMap::<_, BTreeSet<PartitionKey>>::new();
        let call = ListGroupOffsets { groups: of_kind(false), require_stable: false };
        for (name, offsets) in admin.list_group_offsets(call).await {
            present.insert(name, unless_missing(offsets)?.into_keys().collect());
        }
        for (name, offsets) in admin.list_share_group_offsets(of_kind(true)).await {
            let offsets = unless_missing(offsets)?.into_iter();
            let started = offsets.filter(|(_, it)| it.as_ref().is_ok_and(|it| it.start.is_some()));
            present.insert(name, started.map(|(key, _)| key).collect());
        }
        for group in some {
            let Some((offsets, present)) = groups.get_mut(group).zip(present.get(&group.name))
            else {
                continue;
            };
            let before = offsets.len();
            offsets.retain(|at, _| key(names, at).is_some_and(|key| !present.contains(&key)));
            kept.extend((offsets.len() < before).then(|| group.name.clone()));
        }
    }
    groups.retain(|_, offsets| !offsets.is_empty());
    Ok(kept)
}

/// Those of the groups that have members.
pub(super) async fn active(admin: &AdminClient, groups: &Groups) -> Result<Vec<String>, Error> {
    if groups.is_empty() {
        return Ok(Vec::new());
    }
    let (names, mut active) = (BTreeSet::from_iter(groups.keys().map(|it| &it.name)), Vec::new());
    for listed in admin.list_groups(Vec::new(), Vec::new()).await?.into_values() {
        let listed = listed?.into_iter().filter(|it| !it.state.is_inactive());
        active.extend(listed.map(|it| it.group).filter(|it| names.contains(it)));
    }
    Ok(active)
}

/// Commits the offsets. It goes on after a group that fails, and returns the first error.
pub(super) async fn restore(
    admin: &AdminClient,
    broker: BrokerId,
    groups: &Groups,
    names: &Names,
    resumed_topics: &BTreeSet<String>,
) -> Result<(), Error> {
    // The plan may be old, or may be carried out again.
    let mut groups = groups.clone();
    retain_missing(admin, &mut groups, names).await?;
    let keys = groups.values().flat_map(|it| it.keys()).filter_map(|at| key(names, at)).collect();
    let ends = restored_ends(admin, broker, keys).await?;
    let mut outcome = Ok(());
    for (Group { name, is_share }, offsets) in groups {
        let offsets = BTreeMap::from_iter(offsets.into_iter().filter_map(|(at, committed)| {
            let key = key(names, &at)?;
            // A topic that was not tiered has no records of the lost cluster.
            let otherwise = if resumed_topics.contains(&key.topic) { committed.offset } else { 0 };
            let end = ends.get(&key).copied().unwrap_or(otherwise);
            Some((key, clamp(committed, end)))
        }));
        let results = match is_share {
            true => {
                let starts = Vec::from_iter(offsets.into_iter().map(|(key, it)| (key, it.offset)));
                admin.alter_share_group_offsets(&name, starts).await
            }
            false => {
                let call = AlterGroupOffsets { group: name, offsets };
                admin.alter_group_offsets(call).await
            }
        };
        let error = results.into_values().find_map(Result::err);
        outcome = outcome.and(error.map_or(Ok(()), |error| Err(error.into())));
    }
    outcome
}

/// The ends that the partitions of restored topics had before this cluster wrote to them.
pub(super) async fn restored_ends(
    admin: &AdminClient,
    broker: BrokerId,
    keys: BTreeSet<PartitionKey>,
) -> Result<BTreeMap<PartitionKey, i64>, Error> {
    let topics = BTreeSet::from_iter(keys.iter().map(|it| it.topic.as_str()));
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }
    // Only the broker that has restored the topics is sure to know them already.
    let topics = topics.into_iter().map(Str::from).collect();
    let request = MirrorRequest { action: action::DESCRIBE_TOPICS, topics, ..Default::default() };
    let origins = admin.mirror(Some(broker), request).await?.mirrors;
    let restored =
        origins.iter().filter(|it| &*it.name == RESTORE_ORIGIN).flat_map(|it| &it.topics);
    let first_epochs = BTreeMap::from_iter(restored.map(|it| (&*it.name, it.stop_epoch)));
    let epochs = BTreeMap::from_iter(keys.into_iter().filter_map(|key| {
        let epoch = first_epochs.get(key.topic.as_str())?.saturating_sub(1);
        Some((key, epoch))
    }));
    let mut ends = BTreeMap::new();
    for (key, end) in admin.epoch_ends(epochs).await {
        let end = end?.ok_or_else(|| Error::NoLog(key.clone()))?;
        ends.insert(key, end);
    }
    Ok(ends)
}

/// It keeps the metadata, because sinks and Streams take an offset without it for a reset.
fn clamp(committed: CommittedOffset, end: i64) -> CommittedOffset {
    match committed.offset > end {
        true => CommittedOffset { offset: end, leader_epoch: None, ..committed },
        false => committed,
    }
}

fn key(names: &Names, (id, partition): &(String, i32)) -> Option<PartitionKey> {
    Some(PartitionKey::new(names.get(id)?, *partition))
}

pub(super) fn unless_missing<T: Default>(outcome: Result<T, AdminError>) -> Result<T, AdminError> {
    outcome.or_else(|error| match error.error_code() {
        Some(ErrorCode::GroupIdNotFound) => Ok(T::default()),
        _ => Err(error),
    })
}
