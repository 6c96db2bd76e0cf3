//! Copies the start offsets of share groups. Records above the start offset are delivered again, even if they were
//! completed at the source.

use super::ends::EndOffsets;
use super::findings::{Findings, Side};
use super::offsets::{GROUPS_AT_ONCE_MAX, OffsetSyncResult, end_of, existing, list};
use super::{Pass, split_outcomes};
use headwater_client::admin::{GroupListing, GroupType, PartitionKey, ShareOffset};
use headwater_client::{AdminClient, AdminError, CallError, SendError};
use headwater_metadata::version::SHARE_FEATURE;
use headwater_protocol::extension::mirror::finding;
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

type Offsets = BTreeMap<PartitionKey, ShareOffset>;

/// Copies the start offsets that the source's `listed` groups have in `topics`. `ends` has our high watermarks.
pub(super) async fn copy(
    pass: &Pass<'_>,
    listed: &[GroupListing],
    topics: &BTreeSet<&str>,
    ends: &EndOffsets,
    copied: &mut OffsetSyncResult,
    findings: &mut Findings,
) {
    let names: Vec<String> = listed.iter().map(|one| one.group.clone()).collect();
    let mut groups = read(pass.source, Side::Source, &names, topics, copied, findings).await;
    groups.retain(|_, offsets| !offsets.is_empty());
    for one in listed.iter().filter(|one| !one.state.is_inactive()) {
        if let Some(offsets) = groups.get(&one.group) {
            copied.report_active_group(&one.group, offsets.keys(), findings);
        }
    }
    if groups.is_empty() {
        return;
    }
    if pass.image().feature_level(SHARE_FEATURE) == 0 {
        for name in groups.keys() {
            let text =
                format!("Share group '{name}' is not copied, because share.version is 0 here.");
            findings.warn(finding::UNSUPPORTED, name, text);
        }
        return;
    }

    let (local, error) = list(pass.local).await;
    if error.is_some() {
        copied.check(Side::Local, "list groups", error, findings);
        return;
    }
    let mut known = Vec::new();
    for one in local {
        if one.kind == GroupType::Share && one.state.is_inactive() {
            known.extend(groups.contains_key(&one.group).then_some(one.group));
        } else if groups.remove(&one.group).is_some() {
            report_local(&one.group, findings);
        }
    }
    let ours = read(pass.local, Side::Local, &known, topics, copied, findings).await;
    // Do not overwrite the offsets of a local group that could not be read, because consumers in this cluster may
    // already have used it.
    for name in known.iter().filter(|name| !ours.contains_key(*name)) {
        groups.remove(name);
    }
    let none = Offsets::new();
    for (name, theirs) in groups {
        let ours = ours.get(&name).unwrap_or(&none);
        if !pass.mirror.settings.is_reverse() && ours.values().any(was_fetched) {
            report_local(&name, findings);
            continue;
        }
        let mut starts = changes(theirs, ours, ends);
        starts.retain(|key, _| pass.is_copying(&key.topic));
        let error = split_outcomes(pass.local.alter_share_group_offsets(&name, starts).await).1;
        copied.check(Side::Local, "set the offsets of share groups", error, findings);
    }
}

fn report_local(group: &str, findings: &mut Findings) {
    let text = format!("Group '{group}' is in use here, so its offsets are not copied.");
    findings.warn(finding::LOCAL_GROUP, group, text);
}

/// Whether a share group member has fetched from the partition since its start offset was last set.
fn was_fetched(offset: &ShareOffset) -> bool {
    offset.leader_epoch.is_some()
}

/// Returns the share group start offsets to set in this cluster. If local members have fetched from a partition, its
/// offset is set even if unchanged. That resets the delivery state, which may refer to records that no longer exist.
fn changes(source: Offsets, ours: &Offsets, ends: &EndOffsets) -> BTreeMap<PartitionKey, i64> {
    let changed = source.into_iter().filter_map(|(key, offset)| {
        let start = offset.start?.min(end_of(ends, &key)?);
        let is_same = ours.get(&key).is_some_and(|it| it.start == Some(start) && !was_fetched(it));
        (!is_same).then_some((key, start))
    });
    changed.collect()
}

/// Reads these share groups' offsets in `topics`. A group is omitted if it has an error for one of those topics.
async fn read(
    admin: &AdminClient,
    side: Side,
    names: &[String],
    topics: &BTreeSet<&str>,
    copied: &mut OffsetSyncResult,
    findings: &mut Findings,
) -> BTreeMap<String, Offsets> {
    const ACTION: &str = "read the offsets of share groups";
    let mut groups = BTreeMap::new();
    for names in names.chunks(GROUPS_AT_ONCE_MAX) {
        let mut outcomes = admin.list_share_group_offsets(names.to_vec()).await;
        outcomes.retain(|name, outcome| {
            let is_off = outcome.as_ref().is_err_and(is_unsupported);
            if is_off {
                let text = format!(
                    "The offsets of share group '{name}' cannot be read, so they are not copied."
                );
                findings.warn(finding::UNSUPPORTED, name, text);
            }
            !is_off
        });
        let (found, error) = existing(outcomes);
        copied.check(side, ACTION, error, findings);
        for (name, mut partitions) in found {
            partitions.retain(|key, _| topics.contains(key.topic.as_str()));
            match split_outcomes(partitions) {
                (offsets, None) => drop(groups.insert(name, offsets)),
                (_, error) => copied.check(side, ACTION, error, findings),
            }
        }
    }
    groups
}

/// Whether `error` means that the cluster has share groups disabled, or is older than Kafka 4.1.
fn is_unsupported(error: &AdminError) -> bool {
    error.error_code() == Some(ErrorCode::UnsupportedVersion)
        || matches!(
            error,
            AdminError::Call(CallError::Send { cause: SendError::Unsupported(_), .. })
        )
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::LeaderEpoch;

    fn key(partition: i32) -> PartitionKey {
        PartitionKey::new("jobs", partition)
    }

    fn offsets(all: &[(i32, Option<i64>, Option<i32>)]) -> Offsets {
        let each = all.iter().map(|&(partition, start, epoch)| {
            let mut offset = ShareOffset::default();
            (offset.start, offset.leader_epoch) = (start, epoch.map(LeaderEpoch));
            (key(partition), offset)
        });
        each.collect()
    }

    #[test]
    fn a_start_offset_is_clamped_to_our_end_and_set_only_if_the_state_differs() {
        let source = [Some(11), Some(4), Some(4), None, Some(1)];
        let source: Vec<_> = (0..).zip(source).map(|(at, start)| (at, start, Some(2))).collect();
        let ours = offsets(&[(1, Some(4), None), (2, Some(4), Some(0)), (3, Some(2), None)]);
        let ends: EndOffsets = [("jobs".to_owned(), vec![10; 4])].into();
        let expected = BTreeMap::from([(key(0), 10), (key(2), 4)]);
        assert_eq!(changes(offsets(&source), &ours, &ends), expected);
    }
}
