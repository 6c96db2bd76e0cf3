//! Finds the offsets at which a topic's table continues in a log other than the one that has filled it.
//!
//! Each cluster writes its log in order, so the table has a prefix of each log, apart from dead letters. The prefix ends
//! after the last record that has a row with its partition, offset and timestamp. A valid checkpoint bounds the search
//! from below, and the highest offset that the table ever had bounds it from above.

mod search;

use crate::commit::{Commit, Positions};
use crate::gaps::{self, Change};
use crate::lookup::File;
use crate::offsets::{Offsets, Position};
use crate::table::{Shared, Table};
use headwater_connector::internal::TableSource;
use headwater_connector::{Error, SinkContext, TopicPartition};
use search::{Found, STEP_MAX, Search};
use std::collections::BTreeMap;
use std::ops::Range;

pub(crate) fn source(context: &SinkContext) -> Result<&dyn TableSource, Error> {
    context.table_source.as_deref().ok_or_else(|| Error::fatal("the table belongs to no topic"))
}

pub(crate) fn key_of(shared: &Shared, partition: i32) -> TopicPartition {
    (shared.config.topic.as_str().into(), partition)
}

/// Fails if a search could not store its result, or if unknown offsets could make it repeat rows.
pub(crate) fn check_offsets(table: &Table, shared: &Shared, is_forced: bool) -> Result<(), Error> {
    table.offsets()?;
    let readers = Offsets::of_all_readers(&table.metadata, &table.scope.branch);
    let latest = Offsets::latest(&table.metadata, &table.scope.branch);
    match readers.iter().find(|(_, it)| it.is_unknown && !latest.is_later_than(it)) {
        Some((key, _)) if !is_forced => Err(Error::transient(format_args!(
            "the table's offsets in {key} are unknown: set the connector's offsets, or accept repeated rows with \
             `headwater iceberg take-over {} --force --execute`",
            shared.config.topic
        ))),
        _ => Ok(()),
    }
}

/// The first offset that the table lacks in each of these logs. `ends` has the offsets from which partitions went back.
/// `limits` has the offsets from which the log was seen to lack the table's records. They count only where retention has left no proof.
///
/// A missing or damaged file is an error unless `is_forced`, because only its rows can tell which records it has.
pub(crate) async fn find(
    table: &Table,
    shared: &Shared,
    context: &SinkContext,
    logs: BTreeMap<i32, Range<i64>>,
    ends: &BTreeMap<i32, i64>,
    limits: &BTreeMap<i32, i64>,
    is_forced: bool,
) -> Result<BTreeMap<i32, i64>, Error> {
    let (source, mut found) = (source(context)?, BTreeMap::new());
    // For each log without a matching row, the offsets that the table may still have.
    let mut unproven = BTreeMap::new();
    let readers = Offsets::of_all_readers(&table.metadata, &table.scope.branch);
    // In a table of release 0.1.3 it would follow from the offsets of any one reader.
    let is_stored = table.metadata.properties.contains_key(gaps::PROPERTY);
    let coverage = table.coverage(shared).ok().filter(|_| is_stored).unwrap_or_default();
    for (partition, log) in logs {
        let key = key_of(shared, partition);
        let stored = Vec::from_iter(readers.values().filter_map(|it| it.get(&key)));
        let end = ends.get(&partition).copied();
        let mut upper = stored.iter().map(|it| it.next).chain(end).max().unwrap_or(0);
        // Other records may have the same timestamps. If one log has filled the table, its epochs are exact.
        let mut exact = None;
        if let ([only], None, Some(topics)) = (stored.as_slice(), end, &context.topics) {
            exact = topics.divergence(&key, &only.for_worker()).await?;
            upper = exact.unwrap_or(upper);
        }
        let mut lower = log.start.min(upper);
        for position in &stored {
            if (lower..=upper.min(log.end)).contains(&position.next)
                && source.has_position(partition, &position.for_worker()).await?
            {
                lower = position.next;
            }
        }
        // Rows below this offset may come from a log that has no stored position. Only a built-in table knows it.
        let former_end = end.or(Some(0)).filter(|_| table.is_built_in && exact.is_none());
        let search = Search { table, context, gaps: &coverage.gaps, partition };
        let Found { last, end, damaged } =
            search.run(lower..upper.min(log.end), &stored, former_end).await?;
        if let Some((file, reason)) = damaged.first().filter(|_| !is_forced) {
            return Err(Error::transient(format_args!(
                "the table's file {} cannot be read, because {reason}: restore it, or continue without it with \
                 `headwater iceberg take-over {} --force --execute`",
                file.location, shared.config.topic
            )));
        }
        let has_proof = last.is_some() || lower > log.start;
        // The highest offset may belong to a deleted topic.
        let passed = shared.config.topic_id.as_ref().and_then(|id| coverage.end_in(partition, id));
        let limit = limits.get(&partition).copied().into_iter().chain(passed).min();
        if let Some(limit) = limit.filter(|it| !has_proof && *it < lower) {
            found.insert(partition, limit);
            continue;
        }
        if let Some(limit) = limit.filter(|_| !has_proof && limits.contains_key(&partition)) {
            unproven.insert(partition, log.start..limit.min(upper));
        }
        let rest = last.map_or(lower, |it| it + 1)..end;
        found.insert(
            partition,
            pass_lacking(table, shared, source, partition, rest, &damaged).await?,
        );
    }
    // Retention may have removed the proof during the search.
    if unproven.values().any(|it| !it.is_empty()) {
        for (partition, now) in source.logs().await? {
            if let Some((next, offsets)) = found.get_mut(&partition).zip(unproven.get(&partition)) {
                *next = now.start.min(offsets.end).max(*next);
            }
        }
    }
    Ok(found)
}

/// The first of these offsets that the table has not passed. It has no row to compare with for any of them.
///
/// A record counts as passed if it is older than the table's last commit, and lies in a gap or in a damaged file. If that
/// is wrong, the table still reports the record as missing.
async fn pass_lacking(
    table: &Table,
    shared: &Shared,
    source: &dyn TableSource,
    partition: i32,
    mut left: Range<i64>,
    damaged: &[(File, String)],
) -> Result<i64, Error> {
    let coverage = table.coverage(shared).unwrap_or_default();
    let last = coverage.generations.get(&partition).and_then(|it| it.last());
    if left.is_empty()
        || last.is_none_or(|it| shared.config.topic_id.as_ref() != Some(&it.topic_id))
    {
        return Ok(left.start);
    }
    let commit_ms = table.metadata.head(&table.scope.branch).map(|it| it.timestamp_ms);
    let is_passed = |&(offset, time_ms): &(i64, Option<i64>)| {
        let generation = coverage.generation_at(partition, offset);
        time_ms <= commit_ms
            && (coverage.gaps.covers(partition, generation, offset..offset + 1)
                || damaged.iter().any(|it| it.0.offsets.contains(&offset)))
    };
    // The group has read the records that compaction has removed before its offset.
    let (committed, mut next) = (source.committed(partition).await?.unwrap_or(0), left.start);
    while !left.is_empty() {
        let end = left.end.min(left.start.saturating_add(STEP_MAX));
        for record in source.records(partition, left.start..end).await? {
            if !is_passed(&record) {
                return Ok(committed.clamp(next, record.0));
            }
            next = record.0 + 1;
        }
        left.start = end;
    }
    Ok(committed.clamp(next, left.end))
}

/// Commits these offsets, unless a task has changed one of them since the table was loaded.
pub(crate) async fn store(
    table: &mut Table,
    shared: &Shared,
    context: &SinkContext,
    offsets: &BTreeMap<i32, i64>,
) -> Result<(), Error> {
    let before = table.offsets()?.into_positions();
    // The positions of partitions that this topic lacks are removed, but only a single owner can know that.
    let others = before.keys().filter(|_| table.is_built_in);
    let mut changes = Positions::from_iter(others.map(|key| (key.clone(), None)));
    let (mut gaps, is_new_topic) =
        (Vec::new(), is_new_topic(table, shared, context, offsets).await?);
    for (partition, it) in source(context)?.restart_at(offsets).await? {
        let key = key_of(shared, partition);
        let first = before.get(&key).map_or(it.next, |old| old.first.min(it.next));
        let (topic_id, next, checkpoint) = (shared.config.topic_id.clone(), it.next, it.checkpoint);
        gaps.extend(topic_id.clone().map(|topic_id| match is_new_topic {
            true => Change::NewTopic { partition, topic_id, next },
            false => Change::TakeOver { partition, topic_id, next },
        }));
        changes.insert(key, Some(Position { topic_id, first, next, checkpoint }));
    }
    // A partition that is added again has a new log.
    for (key, _) in changes.iter().filter(|it| it.1.is_none() && !is_new_topic) {
        let gone = |topic_id| Change::TakeOver { partition: key.1, topic_id, next: 0 };
        gaps.extend(shared.config.topic_id.clone().map(gone));
    }
    let base = changes.keys().map(|key| (key.clone(), before.get(key).cloned())).collect();
    let mut commit = Commit::new(table.scope.clone(), &table.metadata.table_uuid, base, changes);
    commit.gaps = gaps;
    table.append(shared, commit, &[], &mut 0).await
}

/// Whether the table has followed another topic, and this one has none of its records.
async fn is_new_topic(
    table: &Table,
    shared: &Shared,
    context: &SinkContext,
    offsets: &BTreeMap<i32, i64>,
) -> Result<bool, Error> {
    let generations = table.coverage(shared).unwrap_or_default().generations;
    let goes_back = |(partition, next): (&i32, &i64)| {
        let last = generations.get(partition).and_then(|it| it.last());
        last.is_some_and(|it| {
            *next < it.end && shared.config.topic_id.as_ref() != Some(&it.topic_id)
        })
    };
    if !offsets.iter().any(goes_back) {
        return Ok(false);
    }
    let logs = source(context)?.logs().await?;
    Ok(offsets
        .iter()
        .all(|(partition, next)| logs.get(partition).is_some_and(|it| *next <= it.start)))
}

/// The offsets that must change in a table of an external catalog, which has no owner.
///
/// A cluster normally inherits the name under which its source has stored the offsets. Without the source's consumer
/// group it gets another name, and would append all records again.
pub(crate) async fn find_external(
    table: &Table,
    shared: &Shared,
    context: &SinkContext,
    is_forced: bool,
) -> Result<BTreeMap<i32, i64>, Error> {
    let mut others = Offsets::of_all_readers(&table.metadata, &table.scope.branch);
    let own = others.remove(&table.scope.key).unwrap_or_default();
    if others.is_empty() {
        return Ok(BTreeMap::new());
    }
    check_offsets(table, shared, is_forced)?;
    let mut logs = source(context)?.logs().await?;
    logs.retain(|partition, _| {
        let key = key_of(shared, *partition);
        // A position without a checkpoint comes from a person.
        own.get(&key).is_none_or(|it| it.checkpoint.is_some())
            && others.values().any(|it| it.is_unknown || it.get(&key).is_some())
    });
    // Each start searches again, so a damaged file must not stop a cluster that has taken the table over.
    let (is_taken, none) = (others.values().all(|it| own.is_later_than(it)), BTreeMap::new());
    let mut offsets =
        find(table, shared, context, logs, &none, &none, is_forced || is_taken).await?;
    // Only a commit tells the next start that somebody has used force.
    if is_taken || !is_forced {
        offsets.retain(|at, next| own.get(&key_of(shared, *at)).is_none_or(|it| it.next != *next));
    }
    Ok(offsets)
}
