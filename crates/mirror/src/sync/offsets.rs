//! Copies the committed offsets of groups.

use super::ends::EndOffsets;
use super::findings::{Findings, Side};
use super::{Pass, shares, split_outcomes};
use headwater_client::admin::{
    AlterGroupOffsets, CommittedOffset, GroupListing, GroupOffsets, GroupState, GroupType,
    ListGroupOffsets, PartitionKey,
};
use headwater_client::calls::InFlightCalls;
use headwater_client::{AdminClient, AdminError, Outcomes};
use headwater_metadata::extension::MirrorTopic;
use headwater_protocol::extension::mirror::finding;
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;

/// The maximum number of in-flight requests. Each request covers one group.
pub(super) const GROUPS_AT_ONCE_MAX: usize = 64;

/// The result of copying offsets.
#[derive(Default)]
pub(super) struct OffsetSyncResult {
    /// Whether a request failed, so that some offsets may not have been copied.
    pub has_failed: bool,
    /// The topics that are still being consumed at the source: a group with active members there has offsets for them.
    pub active: BTreeSet<String>,
}

impl OffsetSyncResult {
    pub fn check(
        &mut self,
        side: Side,
        action: &str,
        error: Option<AdminError>,
        findings: &mut Findings,
    ) {
        if let Some(error) = error {
            findings.record_failure(side, action, &error, true);
            self.has_failed = true;
        }
    }

    /// Blocks the cut-over of these partitions' topics, because the group has members at the source.
    pub fn report_active_group<'a>(
        &mut self,
        group: &str,
        keys: impl Iterator<Item = &'a PartitionKey>,
        findings: &mut Findings,
    ) {
        for topic in keys.map(|key| key.topic.as_str()).collect::<BTreeSet<_>>() {
            let text =
                format!("Group '{group}' has members at the source, and offsets in '{topic}'.");
            findings.block(finding::ACTIVE_GROUP, topic, text);
            self.active.insert(topic.to_owned());
        }
    }
}

/// A consumer group in the source cluster.
pub(super) struct Group {
    has_members: bool,
    offsets: GroupOffsets,
}

/// Returns the source's groups with committed offsets, and its share groups.
///
/// With `require_stable`, it waits until pending transactional offset commits are resolved. Otherwise it reads the last
/// committed offsets.
pub(super) async fn read_source(
    pass: &Pass<'_>,
    require_stable: bool,
    copied: &mut OffsetSyncResult,
    findings: &mut Findings,
) -> (BTreeMap<String, Group>, Vec<GroupListing>) {
    let (listed, error) = list(pass.source).await;
    copied.check(Side::Source, "list groups", error, findings);
    // Check for members before reading offsets, so that the offsets of a group found empty include its last commit.
    let (mut has_members, mut unknown, mut shares) = (BTreeMap::new(), Vec::new(), Vec::new());
    for one in listed.into_iter().filter(|one| pass.config.includes_group(&one.group)) {
        if one.kind == GroupType::Share {
            shares.push(one);
            continue;
        }
        // Before Kafka 2.6, ListGroups returns no group state, so such groups are described separately below.
        if one.state == GroupState::Other(String::new()) {
            unknown.push(one.group.clone());
        }
        has_members.insert(one.group, !one.state.is_inactive());
    }
    for names in unknown.chunks(GROUPS_AT_ONCE_MAX) {
        let (described, error) = existing(pass.source.describe_groups(names.to_vec()).await);
        copied.check(Side::Source, "describe groups", error, findings);
        has_members.extend(described.into_iter().map(|(name, it)| (name, !it.members.is_empty())));
    }
    let names: Vec<String> = has_members.keys().cloned().collect();
    let (offsets, error) = read(pass.source, &names, require_stable).await;
    copied.check(Side::Source, "read the offsets of groups", error, findings);
    let groups = offsets.into_iter().map(|(name, offsets)| {
        let has_members = has_members.get(&name) == Some(&true);
        (name, Group { has_members, offsets })
    });
    (groups.collect(), shares)
}

/// Copies the source groups' committed offsets for `topics` to this cluster. `ends` holds the local high watermarks.
pub(super) async fn copy(
    pass: &Pass<'_>,
    topics: &[MirrorTopic],
    ends: &EndOffsets,
    require_stable: bool,
    findings: &mut Findings,
) -> OffsetSyncResult {
    let mut copied = OffsetSyncResult::default();
    if topics.is_empty() {
        return copied;
    }
    let names: BTreeSet<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    let (mut groups, shared) = read_source(pass, require_stable, &mut copied, findings).await;
    shares::copy(pass, &shared, &names, ends, &mut copied, findings).await;
    groups.retain(|_, group| {
        group.offsets.retain(|key, _| names.contains(key.topic.as_str()));
        !group.offsets.is_empty()
    });
    for (name, group) in groups.iter().filter(|(_, group)| group.has_members) {
        copied.report_active_group(name, group.offsets.keys(), findings);
    }
    if groups.is_empty() {
        return copied;
    }

    let (local, error) = list(pass.local).await;
    if error.is_some() {
        copied.check(Side::Local, "list groups", error, findings);
        return copied;
    }
    for one in local.iter().filter(|one| is_local(one, pass.mirror.settings.is_reverse())) {
        if groups.remove(&one.group).is_some() {
            let text = format!(
                "Group '{}' has had members here, so its offsets are not copied.",
                one.group
            );
            findings.warn(finding::LOCAL_GROUP, &one.group, text);
        }
    }
    let names: Vec<String> = groups.keys().cloned().collect();
    let (existing, error) = read(pass.local, &names, false).await;
    copied.check(Side::Local, "read the offsets of groups", error, findings);
    let none = GroupOffsets::new();
    let commits = groups.into_iter().map(|(name, group)| {
        let offsets = changes(group.offsets, existing.get(&name).unwrap_or(&none), ends);
        AlterGroupOffsets { group: name, offsets }
    });
    let error = commit(pass, commits.collect()).await;
    copied.check(Side::Local, "commit offsets", error, findings);
    copied
}

/// Whether the mirror must not overwrite this local group's offsets. An active group is always protected. Except in a
/// reverse mirror, so is a group that once had members, which a non-empty protocol type shows.
fn is_local(group: &GroupListing, is_reverse: bool) -> bool {
    !group.state.is_inactive() || (!is_reverse && !group.protocol_type.is_empty())
}

/// Returns the source's group offsets that differ from the local ones. Each is capped at the local high watermark,
/// because a consumer would reset a position beyond it.
fn changes(source: GroupOffsets, existing: &GroupOffsets, ends: &EndOffsets) -> GroupOffsets {
    let changed = source.into_iter().filter_map(|(key, mut committed)| {
        let end = end_of(ends, &key)?;
        if committed.offset > end {
            committed = CommittedOffset { offset: end, leader_epoch: None, ..committed };
        }
        (existing.get(&key) != Some(&committed)).then_some((key, committed))
    });
    changed.collect()
}

pub(super) fn end_of(ends: &EndOffsets, key: &PartitionKey) -> Option<i64> {
    ends.get(&key.topic)?.get(usize::try_from(key.partition).ok()?).copied()
}

/// Commits the offsets in this cluster, and returns the first error.
async fn commit(pass: &Pass<'_>, commits: Vec<AlterGroupOffsets>) -> Option<AdminError> {
    let (mut commits, mut first) = (commits.into_iter(), None);
    let mut in_flight: InFlightCalls<Option<AdminError>> = InFlightCalls::default();
    loop {
        while in_flight.len() < GROUPS_AT_ONCE_MAX
            && let Some(mut call) = commits.next()
        {
            call.offsets.retain(|key, _| pass.is_copying(&key.topic));
            if !call.offsets.is_empty() {
                let local = pass.local.clone();
                in_flight
                    .push(async move { split_outcomes(local.alter_group_offsets(call).await).1 });
            }
        }
        if in_flight.is_empty() {
            return first;
        }
        let error = poll_fn(|context| in_flight.poll_next(context)).await;
        first = first.or(error);
    }
}

pub(super) async fn list(admin: &AdminClient) -> (Vec<GroupListing>, Option<AdminError>) {
    match admin.list_groups(Vec::new(), Vec::new()).await {
        Ok(outcomes) => {
            let (by_broker, error) = split_outcomes(outcomes);
            (by_broker.into_values().flatten().collect(), error)
        }
        Err(error) => (Vec::new(), Some(error)),
    }
}

async fn read(
    admin: &AdminClient,
    names: &[String],
    require_stable: bool,
) -> (BTreeMap<String, GroupOffsets>, Option<AdminError>) {
    let mut outcomes = Outcomes::new();
    for groups in names.chunks(GROUPS_AT_ONCE_MAX) {
        let call = ListGroupOffsets { groups: groups.to_vec(), require_stable };
        outcomes.extend(admin.list_group_offsets(call).await);
    }
    existing(outcomes)
}

/// As [`split_outcomes`], but a group that does not exist is no error.
pub(super) fn existing<V>(
    mut outcomes: Outcomes<String, V>,
) -> (BTreeMap<String, V>, Option<AdminError>) {
    let is_gone = |error: &AdminError| error.error_code() == Some(ErrorCode::GroupIdNotFound);
    outcomes.retain(|_, outcome| !outcome.as_ref().is_err_and(is_gone));
    split_outcomes(outcomes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::LeaderEpoch;

    fn offsets(all: &[(i32, i64, Option<i32>)]) -> GroupOffsets {
        let each = all.iter().map(|&(partition, offset, epoch)| {
            let (leader_epoch, metadata) = (epoch.map(LeaderEpoch), "note".to_owned());
            (
                PartitionKey::new("orders", partition),
                CommittedOffset { offset, leader_epoch, metadata },
            )
        });
        each.collect()
    }

    #[test]
    fn an_offset_beyond_our_end_is_clamped_and_loses_its_epoch() {
        let source = offsets(&[(0, 10, Some(3)), (1, 11, Some(3)), (2, 4, Some(3)), (3, 1, None)]);
        let ends: EndOffsets = [("orders".to_owned(), vec![10, 10, 10])].into();
        let changed = changes(source, &offsets(&[(2, 4, Some(3))]), &ends);
        assert_eq!(changed, offsets(&[(0, 10, Some(3)), (1, 10, None)]));
    }

    #[test]
    fn a_group_that_had_local_members_is_overwritten_only_by_a_reverse_mirror() {
        let group = |protocol_type: &str, state| GroupListing {
            group: "billing".to_owned(),
            protocol_type: protocol_type.to_owned(),
            state,
            kind: GroupType::Classic,
        };
        assert!(!is_local(&group("", GroupState::Empty), false));
        assert!(is_local(&group("consumer", GroupState::Empty), false));
        assert!(!is_local(&group("consumer", GroupState::Empty), true));
        assert!(is_local(&group("consumer", GroupState::Stable), true));
    }
}
