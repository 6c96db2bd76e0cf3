//! Moves the groups that have read a diverged tail back to its cut, so that they do not skip the source's records.

use super::{Pass, here};
use headwater_client::admin::{
    AlterGroupOffsets, CommittedOffset, GroupOffsets, GroupType, ListGroupOffsets, PartitionKey,
};
use headwater_client::{AdminError, Outcomes};
use headwater_types::ErrorCode;
use std::collections::BTreeMap;

/// The most groups whose offsets one call reads.
const GROUPS_PER_CALL_MAX: usize = 64;

/// The offset of each partition's cut.
pub(super) type CutOffsets = BTreeMap<PartitionKey, i64>;

/// A group that has to go back.
pub(super) struct Rewind {
    pub group: String,
    has_members: bool,
    offsets: NewOffsets,
}

enum NewOffsets {
    Committed(GroupOffsets),
    ShareStarts(BTreeMap<PartitionKey, i64>),
}

/// Finds the groups that may have read beyond a cut.
pub(super) async fn find(pass: &Pass<'_>, cuts: &CutOffsets) -> Result<Vec<Rewind>, String> {
    let mut listed = Vec::new();
    for groups in pass.local.list_groups(Vec::new(), Vec::new()).await.map_err(here)?.into_values()
    {
        listed.extend(groups.map_err(here)?);
    }
    let mut rewinds = Vec::new();
    for groups in listed.chunks(GROUPS_PER_CALL_MAX) {
        let names = |is_share: bool| -> Vec<String> {
            let chosen = groups.iter().filter(|one| (one.kind == GroupType::Share) == is_share);
            chosen.map(|one| one.group.clone()).collect()
        };
        let mut add = |group: String, offsets| {
            let has_members =
                groups.iter().any(|one| one.group == group && !one.state.is_inactive());
            rewinds.push(Rewind { group, has_members, offsets });
        };
        let call = ListGroupOffsets { groups: names(false), require_stable: false };
        for (group, committed) in existing(pass.local.list_group_offsets(call).await)? {
            let beyond = committed.into_iter().filter_map(|(key, old)| {
                let offset = *cuts.get(&key).filter(|cut| **cut < old.offset)?;
                // Keep the metadata, because sinks and Streams store their own positions there.
                Some((key, CommittedOffset { offset, leader_epoch: None, ..old }))
            });
            let beyond: GroupOffsets = beyond.collect();
            if !beyond.is_empty() {
                add(group, NewOffsets::Committed(beyond));
            }
        }
        for (group, partitions) in existing(pass.local.list_share_group_offsets(names(true)).await)?
        {
            let mut starts = BTreeMap::new();
            for (key, outcome) in partitions {
                let Some(&cut) = cuts.get(&key) else { continue };
                let known = outcome.map_err(here)?;
                // A group may have completed records beyond its start offset. Setting the offset drops that state.
                let was_fetched = known.leader_epoch.is_some();
                let start = known.start.filter(|start| *start > cut || was_fetched);
                starts.extend(start.map(|start| (key, start.min(cut))));
            }
            if !starts.is_empty() {
                add(group, NewOffsets::ShareStarts(starts));
            }
        }
    }
    Ok(rewinds)
}

/// Fails if one of the groups has members, because they would commit their old positions again.
pub(super) fn check_idle(rewinds: &[Rewind]) -> Result<(), String> {
    match rewinds.iter().find(|one| one.has_members) {
        None => Ok(()),
        Some(Rewind { group, .. }) => Err(format!(
            "group '{group}' has read beyond the cut, and has members here. Stop them. Those from \
             before a crash expire after their session timeout"
        )),
    }
}

pub(super) async fn rewind(pass: &Pass<'_>, topic: &str, cuts: &CutOffsets) -> Result<(), String> {
    let rewinds = find(pass, cuts).await?;
    check_idle(&rewinds)?;
    for Rewind { group, offsets, .. } in rewinds {
        let outcomes = match offsets {
            NewOffsets::Committed(offsets) => {
                let call = AlterGroupOffsets { group: group.clone(), offsets };
                pass.local.alter_group_offsets(call).await
            }
            NewOffsets::ShareStarts(starts) => {
                pass.local.alter_share_group_offsets(&group, starts).await
            }
        };
        outcomes.into_values().try_for_each(|outcome| outcome.map_err(here))?;
        tracing::info!(mirror = %pass.mirror.name, topic, group, "a group was moved back to a cut");
    }
    Ok(())
}

/// The values of the groups that still exist.
fn existing<V>(outcomes: Outcomes<String, V>) -> Result<Vec<(String, V)>, String> {
    let is_gone = |error: &AdminError| error.error_code() == Some(ErrorCode::GroupIdNotFound);
    let found = outcomes.into_iter().filter(|(_, outcome)| !outcome.as_ref().is_err_and(is_gone));
    found.map(|(group, outcome)| Ok((group, outcome.map_err(here)?))).collect()
}
