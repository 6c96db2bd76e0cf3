//! Finds the offsets at which a topic's table continues in a log other than the one that has filled it.
//!
//! Each cluster writes its log in order, so the table has a prefix of each log, apart from dead letters. The prefix ends
//! after the last record that has a row with its partition, offset and timestamp. A valid checkpoint bounds the search
//! from below, and the highest offset that the table ever had bounds it from above.

use crate::commit::{Commit, Positions};
use crate::gaps::{self, Change, GapList};
use crate::lookup::{File, find_readable_rows, row_id};
use crate::offsets::{Offsets, Position};
use crate::table::{Shared, Table};
use headwater_connector::internal::TableSource;
use headwater_connector::{Error, SinkContext, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The search goes back by so many offsets at first. Each further step is longer, up to the limit.
const STEP_MIN: i64 = 256;
const STEP_MAX: i64 = 1 << 17;
/// A record that matches a row counts once so many records before it show no difference.
const CONFIRMED_MIN: usize = 128;
/// The fact that shows the search's progress.
const COMPARED: &str = "compared_records";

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
        // Only a built-in table knows the ends of its former logs.
        let former_end = end.or(Some(0)).filter(|_| table.is_built_in && exact.is_none());
        let (mut end, mut damaged) = (upper.min(log.end), Vec::new());
        let last = loop {
            damaged.clear();
            let last =
                last_row(table, context, &coverage.gaps, partition, lower..end, &mut damaged)
                    .await?;
            let Some(offset) = last.filter(|it| former_end.is_some_and(|end| end <= *it)) else {
                break last;
            };
            match new_epoch_start(source, partition, offset, &stored).await? {
                Some(start) if start <= offset => end = start,
                _ => break last,
            }
        };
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

/// Where the epoch of this record begins, if the only log that has given the table such offsets never had the record.
async fn new_epoch_start(
    source: &dyn TableSource,
    partition: i32,
    offset: i64,
    stored: &[&Position],
) -> Result<Option<i64>, Error> {
    match Vec::from_iter(stored.iter().filter(|it| it.next > offset)).as_slice() {
        [only] => source.new_epoch_start(partition, offset, &only.for_worker()).await,
        _ => Ok(None),
    }
}

/// The highest of these offsets whose record is in the table.
///
/// Two records may have the same offset and timestamp, so a match does not count if the table has another record at one
/// of the offsets shortly before it.
async fn last_row(
    table: &Table,
    context: &SinkContext,
    gaps: &GapList,
    partition: i32,
    mut left: Range<i64>,
    damaged: &mut Vec<(File, String)>,
) -> Result<Option<i64>, Error> {
    let (mut step, mut last, mut confirmed, mut needed) = (STEP_MIN, None, 0, damaged.len());
    while !left.is_empty() && (last.is_none() || confirmed < CONFIRMED_MIN) {
        let start = left.end.saturating_sub(step).max(left.start);
        let records = source(context)?.records(partition, start..left.end).await?;
        let wanted = BTreeSet::from_iter(records.iter().map(|it| (it.0, partition)));
        let (rows, unreadable) = match wanted.is_empty() {
            true => Default::default(),
            false => find_readable_rows(table, &wanted).await?,
        };
        damaged.extend(unreadable);
        // An earlier log may have a row in the place of a dead letter, or of a row that a damaged file has.
        let has_other = |offset: i64| {
            let place = (offset, partition);
            rows.range((place, None)..).next().is_some_and(|it| it.0 == place)
                && !gaps.iter().any(|it| it.partition == partition && it.contains(offset))
                && !damaged.iter().any(|it| it.0.offsets.contains(&offset))
        };
        for &(offset, time_ms) in records.iter().rev() {
            let is_row = rows.contains(&row_id((offset, partition), time_ms));
            match last {
                None if is_row => (last, confirmed, needed) = (Some(offset), 0, damaged.len()),
                Some(_) if confirmed == CONFIRMED_MIN => break,
                Some(_) if !is_row && has_other(offset) => last = None,
                _ => confirmed += 1,
            }
        }
        let before = context.progress.all().get(COMPARED).and_then(serde_json::Value::as_u64);
        context.progress.set(COMPARED, before.unwrap_or(0) + records.len() as u64);
        (left.end, step) = (start, (step * 4).min(STEP_MAX));
    }
    // The files that only the confirmation has read cannot have a later row.
    damaged.truncate(if last.is_some() { needed } else { damaged.len() });
    Ok(last)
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
