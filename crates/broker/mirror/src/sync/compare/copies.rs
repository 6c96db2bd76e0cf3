//! Compares copies with their source, for a fetcher whose last batches have proved nothing, and for a recovery.

use super::records::{RecordComparison, UNRESOLVED_KEYS_MAX};
use super::{NEWEST_OFFSETS, Progress, fetch, rules};
use crate::config::{Config, connect, connect_locally};
use crate::shared::Shared;
use crate::sync::Pass;
use crate::sync::findings::Findings;
use headwater_client::MetadataRequestFor;
use headwater_client::admin::PartitionKey;
use headwater_metadata::extension::{Mirror, MirrorTopic};
use headwater_node::MirrorPosition;
use headwater_types::TopicPartition;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// Each partition's difference if it has one, or the reason why it was not compared.
pub(crate) type CopyOutcomes = Vec<(TopicPartition, Result<Option<String>, String>)>;

/// How much of a copy is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Depth {
    Newest,
    /// All records, because compaction has removed the newest ones from a cluster.
    Whole,
}

/// Compares each copy up to its position.
pub(crate) async fn compare_copies(
    shared: &Arc<Shared>,
    mirror: &Mirror,
    copies: &[(TopicPartition, MirrorPosition)],
    depth: Depth,
) -> CopyOutcomes {
    let mut compared = BTreeMap::new();
    let error = compare(shared, mirror, copies, depth, &mut compared).await.err();
    let cause = error.unwrap_or_else(|| "a cluster sends no batch".to_owned());
    copies.iter().map(|(id, _)| (*id, compared.remove(id).ok_or_else(|| cause.clone()))).collect()
}

async fn compare(
    shared: &Arc<Shared>,
    mirror: &Mirror,
    copies: &[(TopicPartition, MirrorPosition)],
    depth: Depth,
    compared: &mut BTreeMap<TopicPartition, Option<String>>,
) -> Result<(), String> {
    let config = Config::parse(&mirror.settings)?;
    let (source, local) = (connect(shared, &mirror.settings)?, connect_locally(shared)?);
    let pass = Pass { shared, mirror, config: &config, source: &source, local: &local };
    let (image, is_whole, mut due) = (pass.image(), depth == Depth::Whole, BTreeMap::new());
    for &(id, at) in copies {
        let Some(entry) = image.mirror_topic_by_id(id.topic) else { continue };
        let mut rules = rules(&pass, &image, entry);
        // The topic's `cleanup.policy` may have changed at the source.
        rules.is_compacted |= is_whole;
        due.insert(PartitionKey::new(&entry.name, id.partition.0), (id, at, rules));
    }
    let topics: BTreeSet<String> = due.keys().map(|key| key.topic.clone()).collect();
    let topics = MetadataRequestFor::Topics(topics.into_iter().collect());
    for admin in [&source, &local] {
        admin.client().refresh(&topics).await.map_err(|error| error.to_string())?;
    }
    // A divergence is at the end. If older keys have left no room to check that, it is compared again alone.
    let tail = i64::try_from(UNRESOLVED_KEYS_MAX).unwrap_or(i64::MAX);
    let lengths: &[i64] = if is_whole { &[i64::MAX, tail] } else { &[NEWEST_OFFSETS] };
    let (progress, mut findings) = (Progress::default(), Findings::default());
    for &length in lengths {
        let comparisons = due.iter().map(|(key, (_, at, rules))| {
            let (start, end) = (at.log_start.0, at.log_end.0);
            let range = start.max(end.saturating_sub(length))..end;
            (key.clone(), RecordComparison::new(*rules, range, start))
        });
        let mut finished =
            fetch::run(&pass, comparisons.collect(), is_whole, &progress, &mut findings).await;
        due.retain(|key, (id, ..)| {
            let Some(found) = finished.remove(key) else { return false };
            let is_repeated = found.span.is_none() && found.unchecked > 0 && length > tail;
            if !is_repeated {
                compared.insert(*id, found.span.map(|span| describe(span, depth)));
            }
            is_repeated
        });
    }
    check_finished(findings)
}

/// Returns the first offset of each range at which the clusters may differ, or else its end. Each range begins at the
/// local log start.
pub(in crate::sync) async fn first_differences(
    pass: &Pass<'_>,
    entry: &MirrorTopic,
    ranges: BTreeMap<PartitionKey, Range<i64>>,
    progress: &Progress,
) -> Result<BTreeMap<PartitionKey, i64>, String> {
    let (rules, mut findings) = (rules(pass, &pass.image(), entry), Findings::default());
    let comparisons: Vec<_> = ranges
        .iter()
        .map(|(key, range)| (key.clone(), RecordComparison::new(rules, range.clone(), range.start)))
        .collect();
    progress.total.set(comparisons.iter().map(|(_, it)| it.remaining()).sum());
    let finished = fetch::run(pass, comparisons, true, progress, &mut findings).await;
    check_finished(findings)?;
    let firsts = ranges.into_iter().map(|(key, range)| {
        let first = match finished.get(&key).filter(|found| found.unchecked == 0) {
            Some(found) => found.span.map_or(range.end, |(first, _)| first),
            None => range.start,
        };
        (key, first)
    });
    Ok(firsts.collect())
}

fn check_finished(findings: Findings) -> Result<(), String> {
    // The finding that has ended the comparison names no topic.
    let ended = findings.finish().into_iter().find(|one| one.subject.is_empty());
    ended.map_or(Ok(()), |one| Err(one.message))
}

fn describe((first, last): (i64, i64), depth: Depth) -> String {
    let hint = if depth == Depth::Whole { ". The copy may have missed tombstones" } else { "" };
    format!(
        "the source has other records than this cluster between the offsets {first} and {last}{hint}"
    )
}
