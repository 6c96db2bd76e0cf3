//! Copies and compares the committed offsets of groups.

use super::confirmation::confirm;
use super::ends::EndOffsets;
use super::findings::{Findings, Side};
use super::groups::{self, GROUPS_AT_ONCE_MAX, Members, TopicNames};
use super::jobs::{EmptyGroup, EmptyGroups};
use super::{Pass, shares, split_outcomes};
use headwater_client::AdminError;
use headwater_client::admin::{
    AlterGroupOffsets, CommittedOffset, GroupListing, GroupOffsets, GroupType, ListGroupOffsets,
    PartitionKey,
};
use headwater_client::internal::calls::InFlightCalls;
use headwater_metadata::extension::MirrorTopic;
use headwater_protocol::extension::mirror::finding;
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;

/// Records a failed call as a blocker, because some offsets may differ.
pub(super) fn check(side: Side, action: &str, error: Option<AdminError>, findings: &mut Findings) {
    if let Some(error) = error {
        findings.record_failure(side, action, &error, true);
    }
}

/// Blocks the cut-over of those `topics` that a group's members at the source read, or that it has offsets in.
pub(super) fn report_active_group<'a>(
    group: &str,
    members: &'a Members,
    offsets: impl Iterator<Item = &'a PartitionKey>,
    topics: &TopicNames,
    findings: &mut Findings,
) {
    let used: BTreeSet<&String> = offsets.map(|key| &key.topic).chain(&members.topics).collect();
    for topic in used.into_iter().filter(|topic| topics.contains(*topic)) {
        let text = format!("Group '{group}' has members at the source, and uses '{topic}'.");
        findings.block(finding::ACTIVE_GROUP, topic, text);
    }
}

/// The purpose of a pass over the groups.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Copy,
    /// Like `Copy`, but it waits for pending transactional commits.
    LastCopy,
    Compare,
}

/// How far this cluster's own clients use a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LocalUse {
    Never,
    Earlier,
    /// The group has members, so its coordinator refuses the mirror's offsets.
    Now,
}

/// How a partition's offset in this cluster relates to the source's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Equal,
    /// The local offset must be set.
    Outdated,
    /// The local offset must be set, but the group has members here.
    Locked,
    /// Members in this cluster have read further. The mirror does not undo their progress.
    Ahead,
}

impl LocalUse {
    /// A reverse mirror also moves offsets back, because local members have read records that the source lacks.
    pub fn judge(self, theirs: i64, ours: Option<i64>, is_reverse: bool) -> Verdict {
        match self {
            _ if ours == Some(theirs) => Verdict::Equal,
            Self::Earlier | Self::Now if ours > Some(theirs) && !is_reverse => Verdict::Ahead,
            Self::Never | Self::Earlier => Verdict::Outdated,
            Self::Now => Verdict::Locked,
        }
    }
}

/// A partition's offsets at the source and in this cluster.
pub(super) struct Compared {
    pub key: PartitionKey,
    pub theirs: i64,
    pub ours: Option<i64>,
    pub verdict: Verdict,
}

/// Reports a group's offsets that differ, except for those that this pass is about to copy.
pub(super) fn report(group: &str, all: &[Compared], mode: Mode, findings: &mut Findings) {
    let listed = |wanted: &[Verdict]| {
        let each = all.iter().filter(|one| wanted.contains(&one.verdict)).map(|one| {
            let Compared { key: PartitionKey { topic, partition }, theirs, ours, .. } = one;
            let ours = ours.map_or_else(|| "none".to_owned(), |ours| ours.to_string());
            format!("{topic}-{partition} has {theirs} at the source and {ours} here")
        });
        Some(each.collect::<Vec<_>>().join("; ")).filter(|text| !text.is_empty())
    };
    if let Some(list) = listed(&[Verdict::Ahead]) {
        let text = format!("Group '{group}' has read further here, and keeps its offsets: {list}.");
        findings.warn(finding::LOCAL_GROUP, group, text);
    }
    if all.iter().any(|one| one.verdict == Verdict::Locked) {
        let text = format!(
            "Group '{group}' has members here, so its offsets cannot be copied. Stop them, or wait for their session timeout."
        );
        findings.warn(finding::LOCAL_GROUP, group, text);
    }
    if mode == Mode::Compare
        && let Some(list) = listed(&[Verdict::Outdated, Verdict::Locked])
    {
        findings.differ(group, format!("The offsets of group '{group}' differ: {list}."));
    }
}

pub(super) fn report_other_type(group: &str, findings: &mut Findings) {
    let text = format!("Group '{group}' has another type here, so its offsets are not copied.");
    findings.warn(finding::LOCAL_GROUP, group, text);
}

/// The groups of the source.
pub(super) struct SourceGroups {
    /// The committed offsets of consumer groups.
    offsets: BTreeMap<String, GroupOffsets>,
    pub shares: Vec<String>,
    /// The groups of all types that have members.
    pub members: BTreeMap<String, Members>,
    /// The groups that have never had members. `None` if a part of the groups could not be read.
    never_joined: Option<BTreeSet<String>>,
}

impl SourceGroups {
    /// The groups with offsets and without members, if all groups were read.
    pub fn empty_groups(&self) -> Option<EmptyGroups> {
        let never_joined = self.never_joined.as_ref()?;
        let empty = self
            .offsets
            .iter()
            .filter(|(name, offsets)| !offsets.is_empty() && !self.members.contains_key(*name));
        let groups = empty.map(|(name, offsets)| {
            let never_had_members = never_joined.contains(name);
            (name.clone(), EmptyGroup { offsets: offsets.clone(), never_had_members })
        });
        Some(groups.collect())
    }
}

/// Reads the source's groups, and their offsets in `topics`.
pub(super) async fn read_source(
    pass: &Pass<'_>,
    topics: &TopicNames,
    require_stable: bool,
    findings: &mut Findings,
) -> SourceGroups {
    let (mut listed, error) = groups::list(pass.source).await;
    let mut is_whole = error.is_none();
    check(Side::Source, "list groups", error, findings);
    listed.retain(|one| pass.config.includes_group(&one.group));
    // Check for members before reading offsets, so that the offsets of a group found empty include its last commit.
    let (members, error) = groups::members(pass.source, &listed).await;
    is_whole &= error.is_none();
    check(Side::Source, "describe groups", error, findings);
    let never_joined = listed.iter().filter(|one| one.protocol_type.is_empty());
    let never_joined: BTreeSet<String> = never_joined.map(|one| one.group.clone()).collect();
    let (mut active, mut idle, mut shares) = (Vec::new(), Vec::new(), Vec::new());
    for GroupListing { group, kind, .. } in listed {
        match kind {
            GroupType::Share => shares.push(group),
            _ if members.contains_key(&group) => active.push(group),
            _ => idle.push(group),
        }
    }
    let mut offsets = BTreeMap::new();
    // Do not wait for the transactions of a group with members, because its offsets are not final anyway.
    for (names, require_stable) in [(active, false), (idle, require_stable)] {
        let (found, error) = groups::offsets(pass.source, &names, topics, require_stable).await;
        is_whole &= error.is_none();
        check(Side::Source, "read the offsets of groups", error, findings);
        offsets.extend(found);
    }
    SourceGroups { offsets, shares, members, never_joined: is_whole.then_some(never_joined) }
}

/// Copies the source groups' committed offsets for `topics` to this cluster. `ends` holds the local high watermarks.
/// Returns the source's [empty groups](SourceGroups::empty_groups).
pub(super) async fn copy(
    pass: &Pass<'_>,
    topics: &[MirrorTopic],
    ends: &EndOffsets,
    require_stable: bool,
    findings: &mut Findings,
) -> Option<EmptyGroups> {
    let mode = if require_stable { Mode::LastCopy } else { Mode::Copy };
    run(pass, topics, ends, mode, findings).await
}

/// Lists the offsets in `topics` that differ between the clusters, and changes nothing.
pub(super) async fn compare(
    pass: &Pass<'_>,
    topics: &[MirrorTopic],
    ends: &EndOffsets,
    findings: &mut Findings,
) {
    run(pass, topics, ends, Mode::Compare, findings).await;
}

async fn run(
    pass: &Pass<'_>,
    topics: &[MirrorTopic],
    ends: &EndOffsets,
    mode: Mode,
    findings: &mut Findings,
) -> Option<EmptyGroups> {
    if topics.is_empty() {
        return Some(EmptyGroups::new());
    }
    let topics: TopicNames = Arc::new(topics.iter().map(|topic| topic.name.clone()).collect());
    let mut source = read_source(pass, &topics, mode != Mode::Copy, findings).await;
    let empty_groups = source.empty_groups();
    if mode != Mode::Copy {
        add_unlisted(pass, &mut source, &topics, findings).await;
    }
    shares::run(pass, &source, &topics, ends, mode, findings).await;
    run_consumer_groups(pass, source, topics, ends, mode, findings).await;
    empty_groups
}

/// Adds the source's offsets of the groups that have offsets here, but are missing from the source's list. No broker
/// lists a group while its coordinator moves.
async fn add_unlisted(
    pass: &Pass<'_>,
    source: &mut SourceGroups,
    topics: &TopicNames,
    findings: &mut Findings,
) {
    let (local, error) = groups::list(pass.local).await;
    check(Side::Local, "list groups", error, findings);
    let names = local.into_iter().filter(|one| one.kind != GroupType::Share).map(|one| one.group);
    let is_listed =
        |name: &String| source.offsets.contains_key(name) || source.shares.contains(name);
    let names = Vec::from_iter(names.filter(|it| pass.config.includes_group(it) && !is_listed(it)));
    let (ours, error) = groups::offsets(pass.local, &names, topics, false).await;
    check(Side::Local, "read the offsets of groups", error, findings);
    let names = Vec::from_iter(ours.into_iter().filter(|it| !it.1.is_empty()).map(|it| it.0));
    let mut outcomes = groups::offsets_by_group(pass.source, &names, topics, true).await;
    // The source does not list a group that the mirror may not see.
    let is_denied =
        |error: &AdminError| error.error_code() == Some(ErrorCode::GroupAuthorizationFailed);
    outcomes.retain(|_, outcome| !outcome.as_ref().is_err_and(is_denied));
    let (mut theirs, error) = groups::existing(outcomes);
    check(Side::Source, "read the offsets of groups", error, findings);
    theirs.retain(|_, offsets| !offsets.is_empty());
    for (group, offsets) in theirs {
        tracing::debug!(mirror = %pass.mirror.name, group, "the source has not listed a group");
        source.offsets.insert(group, offsets);
    }
}

async fn run_consumer_groups(
    pass: &Pass<'_>,
    mut source: SourceGroups,
    topics: TopicNames,
    ends: &EndOffsets,
    mode: Mode,
    findings: &mut Findings,
) {
    for (name, offsets) in &source.offsets {
        let Some(members) = source.members.get(name) else { continue };
        report_active_group(name, members, offsets.keys(), &topics, findings);
        if members.is_rebalancing
            && offsets.is_empty()
            && mode == Mode::Compare
            && has_no_offsets(pass, name).await
        {
            let text =
                format!("Group '{name}' rebalances at the source, so its topics are unknown.");
            findings.block(finding::ACTIVE_GROUP, "", text);
        }
    }
    // The offsets of a group with members keep moving, so a comparison reports only the members.
    let is_moving = |name: &String| mode == Mode::Compare && source.members.contains_key(name);
    source.offsets.retain(|name, offsets| !offsets.is_empty() && !is_moving(name));
    let mut groups = source.offsets;
    if groups.is_empty() {
        return;
    }

    let (local, error) = groups::list(pass.local).await;
    if error.is_some() {
        check(Side::Local, "list groups", error, findings);
        return;
    }
    let mut uses = BTreeMap::new();
    for one in &local {
        if one.kind == GroupType::Share && groups.remove(&one.group).is_some() {
            report_other_type(&one.group, findings);
        }
        uses.insert(&one.group, local_use(one));
    }
    let names: Vec<String> = groups.keys().filter(|it| uses.contains_key(it)).cloned().collect();
    let (existing, error) = groups::offsets(pass.local, &names, &topics, false).await;
    let has_all = error.is_none();
    check(Side::Local, "read the offsets of groups", error, findings);
    let (none, is_reverse) = (GroupOffsets::new(), pass.mirror.settings.is_reverse());
    let mut commits = Vec::new();
    for (group, theirs) in groups {
        // Skip a group whose local offsets could not be read, because they may be ahead.
        let Some(ours) =
            existing.get(&group).or((has_all || !uses.contains_key(&group)).then_some(&none))
        else {
            continue;
        };
        let local = uses.get(&group).copied().unwrap_or(LocalUse::Never);
        let (compared, offsets) = changes(theirs, ours, ends, local, is_reverse);
        report(&group, &compared, mode, findings);
        commits.push(AlterGroupOffsets { group, offsets });
    }
    if mode != Mode::Compare {
        let keys = commits.iter().flat_map(|call| call.offsets.keys());
        let confirmed = confirm(pass, keys, findings).await;
        for call in &mut commits {
            let count = call.offsets.len();
            call.offsets.retain(|key, committed| confirmed.covers(key, committed.offset));
            // The comparison would miss a commit that changes only an offset's metadata.
            if mode == Mode::LastCopy && call.offsets.len() < count {
                let text =
                    format!("The offsets of group '{}' wait for the next fetch.", call.group);
                findings.block(finding::WAITING, "", text);
            }
        }
        let error = commit(pass, commits).await;
        check(Side::Local, "commit offsets", error, findings);
    }
}

/// Whether a group has committed nothing at the source, in any topic. Then nothing but its members tells its topics.
async fn has_no_offsets(pass: &Pass<'_>, group: &str) -> bool {
    let call = ListGroupOffsets { groups: vec![group.to_owned()], require_stable: false };
    let outcomes = pass.source.list_group_offsets(call).await;
    outcomes.into_values().flatten().all(|offsets| offsets.is_empty())
}

/// A group that has had members has a protocol type.
fn local_use(group: &GroupListing) -> LocalUse {
    match (group.state.is_inactive(), group.protocol_type.is_empty()) {
        (true, true) => LocalUse::Never,
        (true, false) => LocalUse::Earlier,
        (false, _) => LocalUse::Now,
    }
}

/// Compares a group's offsets, and returns those to commit. Each is capped at the local high watermark, because a
/// consumer would reset a position beyond it.
fn changes(
    source: GroupOffsets,
    existing: &GroupOffsets,
    ends: &EndOffsets,
    local: LocalUse,
    is_reverse: bool,
) -> (Vec<Compared>, GroupOffsets) {
    let (mut compared, mut commits) = (Vec::new(), GroupOffsets::new());
    // The epoch and the metadata may change while the offset stays.
    let follows_all = local == LocalUse::Never || (local == LocalUse::Earlier && is_reverse);
    for (key, mut committed) in source {
        let Some(end) = end_of(ends, &key) else { continue };
        if committed.offset > end {
            committed = CommittedOffset { offset: end, leader_epoch: None, ..committed };
        }
        let (theirs, ours) = (committed.offset, existing.get(&key).map(|ours| ours.offset));
        let verdict = local.judge(theirs, ours, is_reverse);
        if verdict == Verdict::Outdated || (follows_all && existing.get(&key) != Some(&committed)) {
            commits.insert(key.clone(), committed);
        }
        compared.push(Compared { key, theirs, ours, verdict });
    }
    (compared, commits)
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
        let (_, changed) =
            changes(source, &offsets(&[(2, 4, Some(3))]), &ends, LocalUse::Never, false);
        assert_eq!(changed, offsets(&[(0, 10, Some(3)), (1, 10, None)]));
    }

    #[test]
    fn only_a_reverse_mirror_undoes_the_progress_of_local_members() {
        use Verdict::{Ahead, Equal, Locked, Outdated};
        let judge = |local: LocalUse, is_reverse| {
            [None, Some(4), Some(5), Some(6)].map(|ours| local.judge(5, ours, is_reverse))
        };
        assert_eq!(judge(LocalUse::Never, false), [Outdated, Outdated, Equal, Outdated]);
        assert_eq!(judge(LocalUse::Earlier, false), [Outdated, Outdated, Equal, Ahead]);
        assert_eq!(judge(LocalUse::Earlier, true), [Outdated, Outdated, Equal, Outdated]);
        assert_eq!(judge(LocalUse::Now, false), [Locked, Locked, Equal, Ahead]);
        assert_eq!(judge(LocalUse::Now, true), [Locked, Locked, Equal, Locked]);
    }
}
