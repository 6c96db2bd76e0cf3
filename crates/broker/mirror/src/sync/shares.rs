//! Copies and compares the start offsets of share groups. Unless a group has no lag, records above the start offset
//! are delivered again, even if they were completed at the source.

use super::confirmation::confirm;
use super::ends::EndOffsets;
use super::findings::{Findings, Side};
use super::groups::{GROUPS_AT_ONCE_MAX, TopicNames, existing, list};
use super::offsets::{
    Compared, LocalUse, Mode, SourceGroups, Verdict, check, end_of, report, report_active_group,
    report_other_type,
};
use super::{Pass, group_configs, split_outcomes};
use headwater_client::admin::{
    ConfigResource, ConfigResourceKind, DescribeConfigs, GroupType, PartitionKey, ShareOffset,
};
use headwater_client::{AdminClient, AdminError, CallError, SendError};
use headwater_metadata::config::ShareStart;
use headwater_metadata::version::SHARE_FEATURE;
use headwater_protocol::extension::mirror::finding;
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

type Offsets = BTreeMap<PartitionKey, ShareOffset>;

const OFFSET_RESET: &str = "share.auto.offset.reset";

/// Copies or compares the start offsets in `topics`. `ends` has our high watermarks from before this call.
pub(super) async fn run(
    pass: &Pass<'_>,
    source: &SourceGroups,
    topics: &TopicNames,
    ends: &EndOffsets,
    mode: Mode,
    findings: &mut Findings,
) {
    let mut groups = read(pass.source, Side::Source, &source.shares, topics, findings).await;
    for name in &source.shares {
        let Some(members) = source.members.get(name) else { continue };
        let keys = groups.get(name).into_iter().flat_map(Offsets::keys);
        report_active_group(name, members, keys, topics, findings);
        if mode == Mode::Compare {
            groups.remove(name);
        }
    }
    groups.retain(|_, offsets| !offsets.is_empty());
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
        check(Side::Local, "list groups", error, findings);
        return;
    }
    let (mut known, mut active) = (Vec::new(), Vec::new());
    for one in local {
        if one.kind == GroupType::Share && groups.contains_key(&one.group) {
            active.extend((!one.state.is_inactive()).then(|| one.group.clone()));
            known.push(one.group);
        } else if groups.remove(&one.group).is_some() {
            report_other_type(&one.group, findings);
        }
    }
    let ours = read(pass.local, Side::Local, &known, topics, findings).await;
    // Do not overwrite the offsets of a local group that could not be read, because consumers in this cluster may
    // already have used it.
    for name in known.iter().filter(|name| !ours.contains_key(*name)) {
        groups.remove(name);
    }
    let resets = match mode {
        Mode::Copy | Mode::LastCopy => read_resets(pass, &groups, findings).await,
        // The source has no offset that could differ.
        Mode::Compare => BTreeMap::new(),
    };
    let (none, mut updates) = (Offsets::new(), Vec::new());
    for (name, mut theirs) in groups {
        let ours = ours.get(&name).unwrap_or(&none);
        let (is_active, is_reverse) = (active.contains(&name), pass.mirror.settings.is_reverse());
        let mut removals = BTreeMap::new();
        match resets.get(&name) {
            Some(ShareStart::Latest) if !is_active => start_at_ends(&mut theirs, ours, ends),
            Some(_) if !is_active => removals = removals_of_unused_starts(&theirs, ours),
            Some(_) | None => {}
        }
        report_repeated(&name, &theirs, ends, mode, findings);
        let (compared, mut starts) = changes(theirs, ours, ends, is_active, is_reverse);
        starts.append(&mut removals);
        report(&name, &compared, mode, findings);
        updates.push((name, starts));
    }
    if mode == Mode::Compare {
        return;
    }
    let keys = updates.iter().flat_map(|(_, starts)| starts.keys());
    let confirmed = confirm(pass, keys, findings).await;
    for (name, mut starts) in updates {
        let count = starts.len();
        starts.retain(|key, start| confirmed.covers(key, *start));
        // The comparison would miss a start offset that the source lacks.
        if mode == Mode::LastCopy && starts.len() < count {
            let text = format!("The offsets of group '{name}' wait for the next fetch.");
            findings.block(finding::WAITING, "", text);
        }
        starts.retain(|key, _| pass.is_copying(&key.topic));
        let error = split_outcomes(pass.local.alter_share_group_offsets(&name, starts).await).1;
        check(Side::Local, "set the offsets of share groups", error, findings);
    }
}

/// The value of `share.auto.offset.reset` of each group that lacks a start offset in some partition. It is `latest` only
/// if both clusters say so. A group is omitted if the source's value cannot be read.
async fn read_resets(
    pass: &Pass<'_>,
    groups: &BTreeMap<String, Offsets>,
    findings: &mut Findings,
) -> BTreeMap<String, ShareStart> {
    let (mut resets, mut call, image) = (BTreeMap::new(), DescribeConfigs::default(), pass.image());
    for (name, offsets) in groups {
        if offsets.values().all(|offset| offset.start.is_some()) {
            continue;
        }
        let configs = image.configs(&group_configs::resource(name.as_str().into()));
        match configs.and_then(|configs| ShareStart::parse(configs.get(OFFSET_RESET)?)) {
            None | Some(ShareStart::Latest) => {
                let group = ConfigResource { kind: ConfigResourceKind::Group, name: name.clone() };
                call.resources.insert(group, Some(vec![OFFSET_RESET.to_owned()]));
            }
            Some(own) => {
                resets.insert(name.clone(), own);
            }
        }
    }
    let (described, error) = split_outcomes(pass.source.describe_configs(call).await);
    check(Side::Source, "read the configs of share groups", error, findings);
    for (group, entries) in described {
        let entry = entries.iter().find(|entry| entry.name == OFFSET_RESET);
        if let Some(reset) = entry.and_then(|entry| ShareStart::parse(entry.value.as_deref()?)) {
            resets.insert(group.name, reset);
        }
    }
    resets
}

/// Gives our end to each partition that the group has begun in neither cluster. Kafka reports no start offset until the
/// group has received a record. Without one, the group would skip what is written between the cut-over and its first fetch.
fn start_at_ends(source: &mut Offsets, existing: &Offsets, ends: &EndOffsets) {
    for (key, offset) in source {
        if offset.start.is_none() && !existing.get(key).is_some_and(was_fetched) {
            offset.start = end_of(ends, key);
        }
    }
}

/// Undoes [`start_at_ends`] for a group that no longer has `latest`. The start offset -1 stands for none.
fn removals_of_unused_starts(source: &Offsets, existing: &Offsets) -> BTreeMap<PartitionKey, i64> {
    let mut removals = BTreeMap::new();
    for (key, own) in existing {
        let is_unstarted_at_source = source.get(key).is_some_and(|offset| offset.start.is_none());
        if is_unstarted_at_source && own.start.is_some() && !was_fetched(own) {
            removals.insert(key.clone(), -1);
        }
    }
    removals
}

/// Blocks the cut-over if a group would get completed records again. No request reveals which ones they are.
fn report_repeated(
    group: &str,
    source: &Offsets,
    ends: &EndOffsets,
    mode: Mode,
    findings: &mut Findings,
) {
    let count = repeated(source, ends);
    if count > 0 && mode == Mode::Compare {
        let text = format!(
            "Share group '{group}' has completed up to {count} records above its start offsets, and gets them again \
             here. To avoid that, let it finish its lag at the source."
        );
        findings.differ(group, text);
    }
}

fn repeated(source: &Offsets, ends: &EndOffsets) -> i64 {
    let mut count: i64 = 0;
    for (key, offset) in source {
        if let (Some(start), Some(lag @ 1..), Some(end)) =
            (offset.start, offset.lag, end_of(ends, key))
        {
            count = count.saturating_add(end.saturating_sub(start).saturating_sub(lag).max(0));
        }
    }
    count
}

/// Whether a share group member has fetched from the partition since its start offset was last set.
fn was_fetched(offset: &ShareOffset) -> bool {
    offset.leader_epoch.is_some()
}

/// Compares a share group's start offsets, and returns those to set in this cluster.
fn changes(
    source: Offsets,
    existing: &Offsets,
    ends: &EndOffsets,
    is_active: bool,
    is_reverse: bool,
) -> (Vec<Compared>, BTreeMap<PartitionKey, i64>) {
    let (mut compared, mut starts) = (Vec::new(), BTreeMap::new());
    let mut unstarted = Vec::new();
    for (key, offset) in source {
        let own = existing.get(&key);
        if offset.start.is_none() && own.is_none_or(|own| own.start.is_none()) {
            unstarted.push(key);
            continue;
        }
        let Some((start, end)) = offset.start.zip(end_of(ends, &key)) else { continue };
        // Kafka's start offset may stay before the last completed batch. Without lag, the group has completed all that
        // the source had when our end was read.
        let theirs = if offset.lag == Some(0) { end } else { start.min(end) };
        let local = match own.is_some_and(was_fetched) {
            _ if is_active => LocalUse::Now,
            true => LocalUse::Earlier,
            false => LocalUse::Never,
        };
        let ours = own.and_then(|own| own.start);
        let verdict = local.judge(theirs, ours, is_reverse);
        // A reverse mirror also sets an equal offset. That resets the delivery state, which may refer to records that
        // no longer exist.
        if verdict == Verdict::Outdated || (local == LocalUse::Earlier && is_reverse) {
            starts.insert(key.clone(), theirs);
        }
        compared.push(Compared { key, theirs, ours, verdict });
    }
    // Name the topic's other partitions too. The group would take them for added ones, and start them at offset 0.
    let topics: BTreeSet<String> = starts.keys().map(|key| key.topic.clone()).collect();
    unstarted.retain(|key| topics.contains(&key.topic));
    starts.extend(unstarted.into_iter().map(|key| (key, -1)));
    (compared, starts)
}

/// Reads these share groups' offsets in `topics`. A group is omitted if it has an error for one of those topics.
async fn read(
    admin: &AdminClient,
    side: Side,
    names: &[String],
    topics: &TopicNames,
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
        check(side, ACTION, error, findings);
        for (name, mut partitions) in found {
            partitions.retain(|key, _| topics.contains(key.topic.as_str()));
            match split_outcomes(partitions) {
                (offsets, None) => drop(groups.insert(name, offsets)),
                (_, error) => check(side, ACTION, error, findings),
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
        assert_eq!(changes(offsets(&source), &ours, &ends, false, true).1, expected);
    }

    #[test]
    fn a_partition_without_a_start_offset_is_named_with_the_others_of_its_topic() {
        let ends: EndOffsets = [("jobs".to_owned(), vec![10; 2])].into();
        let source = offsets(&[(0, Some(4), Some(2)), (1, None, None)]);
        let (_, starts) = changes(source.clone(), &Offsets::new(), &ends, false, false);
        assert_eq!(starts, [(key(0), 4), (key(1), -1)].into());
        let copied = offsets(&[(0, Some(4), None)]);
        assert_eq!(changes(source, &copied, &ends, false, false).1, BTreeMap::new());
    }

    #[test]
    fn a_group_with_latest_follows_the_end_of_a_partition_that_it_has_not_begun() {
        let ends: EndOffsets = [("jobs".to_owned(), vec![10, 10, 10, 0])].into();
        let mut source = offsets(&[0, 1, 2, 3].map(|partition| (partition, None, None)));
        let ours = offsets(&[(1, Some(7), None), (2, Some(7), Some(0))]);
        start_at_ends(&mut source, &ours, &ends);
        for is_reverse in [false, true] {
            let (_, starts) = changes(source.clone(), &ours, &ends, false, is_reverse);
            assert_eq!(starts, [(key(0), 10), (key(1), 10), (key(3), 0)].into());
        }
    }

    #[test]
    fn a_start_offset_that_the_source_lacks_is_removed_unless_the_group_has_used_it() {
        let source = offsets(&[(0, None, None), (1, None, None)]);
        let ours = offsets(&[(0, Some(10), None), (1, Some(10), Some(0))]);
        assert_eq!(removals_of_unused_starts(&source, &ours), [(key(0), -1)].into());
    }

    #[test]
    fn a_group_without_lag_starts_at_the_end() {
        let ends: EndOffsets = [("jobs".to_owned(), vec![50])].into();
        for (lag, start, again) in [(Some(0), 50, 0), (Some(1), 0, 49), (None, 0, 0)] {
            let mut source = offsets(&[(0, Some(0), Some(2))]);
            source.get_mut(&key(0)).unwrap().lag = lag;
            assert_eq!(repeated(&source, &ends), again);
            let (_, starts) = changes(source, &Offsets::new(), &ends, false, false);
            assert_eq!(starts, [(key(0), start)].into());
        }
    }
}
