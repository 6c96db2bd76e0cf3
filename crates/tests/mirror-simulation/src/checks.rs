//! The invariants on data. They judge what plain fetches return, and use none of the product's comparisons.

use crate::context::{self, Checked, ensure, pause, violation};
use crate::load::{FIRST_DELETED_KEY, GROUPS, Ledger, SharedHistory, copy_of};
use crate::site::{Entry, Log, Logs, Site};
use crate::topics::{AGING, CONSUMED, LOSSY, TABLE, may_be_tiered};
use headwater_client::admin::PartitionKey;
use headwater_simulation::Micros;
use headwater_simulation::internal::SECOND;
use std::collections::{BTreeMap, BTreeSet};

pub const KEEPS_RECORDS: &str = "each acknowledged record within retention is readable";
const SKIPS_NOTHING: &str = "no group offset skips a record";
const OWN_RECORDS: &str = "a site has no record that was written to a copy";
const SAVES_TAIL: &str = "a failback saves the records that it cuts off";

const DIVERGED_PREFIX: &str = "__diverged.";
const ABORT: Entry = Entry::Marker(0);

/// The time in which faults end, and the clusters elect new leaders.
pub const SETTLING_TIME: Micros = 12 * SECOND;

/// Runs a check. If it fails, it runs again once the faults are over, because a deposed leader may have answered.
pub async fn confirmed<T>(check: impl AsyncFn() -> Checked<T>) -> Checked<T> {
    let first = check().await;
    if let Err(violation) = &first {
        tracing::info!("CHECK is repeated: {}: {}", violation.rule, violation.what);
        context::calm(3 * SETTLING_TIME);
        pause(SETTLING_TIME).await;
        return check().await;
    }
    first
}

/// Checks that a site has the records of the ledger, and that no group has skipped a record there.
pub async fn check_site(site: Site, history: &SharedHistory, ledger: &Ledger) -> Checked<Logs> {
    // Read the offsets first, because the groups may still run.
    let mut offsets = Vec::new();
    for group in GROUPS {
        offsets.push((group, site.offsets(group).await?));
    }
    let logs = site.read_all().await?;
    check_ledger(KEEPS_RECORDS, ledger, &logs)?;
    check_origin(&logs)?;
    let history = history.borrow();
    for (group, offsets) in offsets {
        for (key, committed) in offsets {
            let Some(log) = logs.get(&key) else { continue };
            let start = history.starts.get(&(group, key.clone())).copied().unwrap_or(0);
            let is_skipped = |(offset, entry): &(&i64, &Entry)| match entry {
                Entry::Record { value: Some(value), .. } => {
                    **offset >= start && !history.processed.contains(&(group, *value))
                }
                Entry::Record { .. } | Entry::Marker(_) => false,
            };
            let skipped = log.entries.range(..committed).find(is_skipped).map(|(at, _)| *at);
            let skipped = skipped.or((committed > log.end).then_some(log.end));
            ensure(skipped.is_none(), SKIPS_NOTHING, || {
                let (site, end) = (site.index, log.end);
                format!(
                    "{group} is at {committed} of {end} in {key} at site {site}, but has not read {skipped:?}"
                )
            })?;
        }
    }
    context::count("sites checked");
    Ok(logs)
}

/// Checks that no record of a copy has reached a site. Only the owner of a bucket may add records to tiered topics.
fn check_origin(logs: &Logs) -> Checked {
    let owners = context::with(|context| context.former_owners.clone());
    for (key, log) in logs {
        let is_foreign = |entry: &Entry| match entry {
            Entry::Record { value: Some(value), .. } => copy_of(*value)
                .is_some_and(|copy| !(owners.contains(&copy) && may_be_tiered(&key.topic))),
            Entry::Record { .. } | Entry::Marker(_) => false,
        };
        let foreign = log.entries.iter().find(|(_, entry)| is_foreign(entry));
        ensure(foreign.is_none(), OWN_RECORDS, || format!("{key} has {foreign:?}"))?;
    }
    Ok(())
}

/// Checks that the logs have all records of the ledger that were not deleted on purpose.
pub fn check_ledger(rule: &'static str, ledger: &Ledger, logs: &Logs) -> Checked {
    for (key, entries) in
        ledger.iter().filter(|(key, entries)| key.topic != LOSSY && !entries.is_empty())
    {
        let log = logs.get(key).ok_or_else(|| violation(rule, format!("{key} is missing")))?;
        let deleted = context::with(|context| context.deleted_before.get(key).copied());
        let first =
            if key.topic == AGING { log.start } else { deleted.unwrap_or(0).min(log.start) };
        let table = table_of(log);
        let has_reused_epochs = context::with(|context| context.has_reused_epochs);
        for (offset, entry) in entries.range(first..) {
            let is_obsolete = |entry: &Entry| match entry {
                Entry::Record { key: record_key, .. } if key.topic == TABLE => {
                    *record_key >= FIRST_DELETED_KEY
                        || table.get(record_key).is_some_and(|(newest, _)| newest > offset)
                }
                Entry::Record { .. } | Entry::Marker(_) => false,
            };
            // Once a restored source has compacted an offset away, nothing shows that the copy has another record there.
            // That record must be obsolete too.
            let found = log.entries.get(offset);
            let is_compacted =
                is_obsolete(entry) && found.is_none_or(|it| has_reused_epochs && is_obsolete(it));
            ensure(found == Some(entry) || is_compacted, rule, || {
                let range = log.start..log.end;
                format!("{key} has {range:?}, and {found:?} at {offset} instead of {entry:?}")
            })?;
        }
    }
    Ok(())
}

/// Checks that a failback has kept the old primary's records: in their topic, or in a topic of diverged records.
pub async fn check_saved(site: Site, ledger: &Ledger) -> Checked {
    let is_wanted = |topic: &str| CONSUMED.contains(&topic) || topic.starts_with(DIVERGED_PREFIX);
    let logs = site.read_topics(is_wanted).await?;
    let kept: BTreeSet<_> = logs.values().flat_map(|log| log.entries.values()).collect();
    for (key, entries) in ledger.iter().filter(|(key, _)| CONSUMED.contains(&&*key.topic)) {
        let deleted = context::with(|context| context.deleted_before.get(key).copied());
        let mut records = entries.range(deleted.unwrap_or(0)..);
        let lost = records.find(|(_, it)| matches!(it, Entry::Record { .. }) && !kept.contains(it));
        ensure(lost.is_none(), SAVES_TAIL, || format!("{key} has lost {lost:?}"))?;
    }
    Ok(())
}

/// The offset and the value of each key that is not deleted.
fn table_of(log: &Log) -> BTreeMap<u8, (i64, u64)> {
    let mut table = BTreeMap::new();
    for (offset, entry) in &log.entries {
        match *entry {
            Entry::Record { key, value: Some(value) } => table.insert(key, (*offset, value)),
            Entry::Record { key, value: None } => table.remove(&key),
            Entry::Marker(_) => None,
        };
    }
    table
}

/// Checks that the target has the source's topics, records and group offsets, except in the topics that `is_exempt`.
/// No application may run. With `may_abort`, the target may have aborted transactions that are open at the source.
pub async fn check_equal(
    rule: &'static str,
    source: Site,
    target: Site,
    may_abort: bool,
    is_exempt: impl Fn(&str) -> bool,
) -> Checked {
    let (originals, mut copies) = (source.read_all().await?, target.read_all().await?);
    for (key, original) in originals.iter().filter(|(key, _)| !is_exempt(&key.topic)) {
        let copy =
            copies.get_mut(key).ok_or_else(|| violation(rule, format!("{key} has no copy")))?;
        while may_abort
            && copy.end > original.end
            && copy.entries.get(&(copy.end - 1)) == Some(&ABORT)
        {
            copy.end -= 1;
            copy.entries.remove(&copy.end);
        }
        if let Some(difference) = difference(key, original, copy) {
            let (theirs, ours) = (original.start..original.end, copy.start..copy.end);
            let text = format!("{key} has {theirs:?}, and its copy {ours:?}: {difference}");
            return Err(violation(rule, text));
        }
    }
    for group in GROUPS {
        let copies = target.offsets(group).await?;
        for (key, offset) in source.offsets(group).await? {
            let copy = copies.get(&key);
            ensure(copy == Some(&offset) || is_exempt(&key.topic), rule, || {
                format!("{group} is at {offset} in {key}, and at {copy:?} in its copy")
            })?;
        }
    }
    context::count("sites compared");
    Ok(())
}

fn difference(key: &PartitionKey, original: &Log, copy: &Log) -> Option<String> {
    if copy.end > original.end {
        let (last, more) =
            (original.entries.last_key_value(), copy.entries.range(original.end..).next());
        return Some(format!("the copy has {more:?} after {last:?}"));
    }
    if key.topic == TABLE {
        let (theirs, ours) = (table_of(original), table_of(copy));
        return (theirs != ours).then(|| format!("the tables are {theirs:?} and {ours:?}"));
    }
    // Each site applies retention itself.
    let start = if key.topic == AGING { original.start.max(copy.start) } else { original.start };
    let offsets = original.entries.range(start..).chain(copy.entries.range(start..));
    offsets.map(|(offset, _)| *offset).find_map(|offset| {
        let (theirs, ours) = (original.entries.get(&offset), copy.entries.get(&offset));
        // The source may still end a transaction that has no record.
        let is_late_marker = offset >= copy.end && matches!(theirs, Some(Entry::Marker(_)));
        (theirs != ours && !is_late_marker).then(|| format!("{theirs:?} and {ours:?} at {offset}"))
    })
}
