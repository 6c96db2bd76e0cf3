//! Compares a table's files with its topic, and finds its gaps anew.
//!
//! It marks each row's offset in a bitmap. Only the offsets without a row are then read from the topic.

mod bitmap;

use crate::gaps::{Change, Coverage, Gap, GapList, Reason};
use crate::lookup::{self, Failure, File, Reader, find_readable_rows, row_id};
use crate::maintenance::REMOVED_BEFORE;
use crate::store::READ_BYTES_MAX;
use crate::table::{Shared, Table};
use bitmap::Bitmap;
use headwater_connector::internal::TableSource;
use headwater_connector::{Error, Progress, json};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const GENERATION: &str = "_kafka.generation";
/// One pass over the files covers so many offsets, with one bit for each.
const PASS_OFFSETS_MAX: i64 = 1 << 27;
/// The topic is read in steps of so many offsets.
const STEP_MAX: i64 = 1 << 16;
/// A pass lists the files so often if merges keep replacing those that it wants to read.
const LISTINGS_MAX: usize = 5;

/// The offsets of one generation that a pass compares.
struct Part {
    partition: i32,
    generation: i64,
    offsets: Range<i64>,
    /// Those of them that the topic still has.
    in_log: Range<i64>,
    unchecked: Range<i64>,
}

pub(crate) struct Verification<'a> {
    table: &'a mut Table,
    shared: &'a Shared,
    source: &'a dyn TableSource,
    progress: &'a Progress,
    /// The state at the start. The table only gains rows meanwhile.
    before: Coverage,
    /// The offsets of each partition that the topic has, and that the table has passed.
    logs: BTreeMap<i32, Range<i64>>,
    /// The rows that were read in all passes, and their final number.
    work: (u64, u64),
    pub found: Found,
}

#[derive(Default)]
pub(crate) struct Found {
    pub files: u64,
    pub rows: u64,
    pub records: u64,
    /// The rows that repeat an earlier one.
    pub duplicates: u64,
    /// The missing records that the topic still has, and whose gap is not accepted.
    pub fillable: u64,
    /// Their offsets. It also has the accepted ones, so that no merge of neighbours covers them.
    pub to_fill: GapList,
    /// Each with the reason.
    pub damaged: Vec<(File, String)>,
    pub changes: Vec<Change>,
    /// The missing records that the topic still has, and that may have been in a damaged file.
    explained: u64,
    gaps: GapList,
    /// The offsets that have no record any more, and may have been in a damaged file.
    suspects: GapList,
    /// The known gaps in which the topic has no record.
    empty: GapList,
}

impl<'a> Verification<'a> {
    pub fn new(
        table: &'a mut Table,
        shared: &'a Shared,
        source: &'a dyn TableSource,
        progress: &'a Progress,
        before: Coverage,
        logs: BTreeMap<i32, Range<i64>>,
    ) -> Self {
        Self {
            table,
            shared,
            source,
            progress,
            before,
            logs,
            work: (0, 0),
            found: Found::default(),
        }
    }

    pub async fn run(mut self) -> Result<Found, Error> {
        let passes = self.passes();
        let (count, mut compared) = (passes.len() as u64, Vec::new());
        for (index, parts) in passes.into_iter().enumerate() {
            let rows = self.read_files(&parts, index == 0, count).await?;
            for (part, rows) in parts.iter().zip(rows) {
                self.compare(part, &rows).await?;
            }
            compared.extend(parts);
        }
        // A reader skips the records that retention removes meanwhile, so their offsets have looked empty.
        let (logs, found) = (self.source.logs().await?, &mut self.found);
        let expired = |it: &Gap| it.clip(0..logs.get(&it.partition)?.start);
        found.empty.iter().filter_map(expired).for_each(|it| found.gaps.add(it));
        if found.explained < found.damaged.iter().map(|it| it.0.rows).sum() {
            found.suspects.iter().for_each(|it| found.gaps.add(*it));
        }
        for Part { partition, generation, offsets, .. } in compared {
            let gaps = found.gaps.within(partition, generation, offsets.clone());
            found.changes.push(Change::Replace { partition, generation, offsets, gaps });
        }
        found.changes.push(Change::Checked);
        Ok(self.found)
    }

    /// There is at least one pass, so that each file is read.
    fn passes(&self) -> Vec<Vec<Part>> {
        let (mut passes, mut parts, mut room) = (Vec::new(), Vec::new(), PASS_OFFSETS_MAX);
        for (&partition, all) in &self.before.generations {
            let log = self.logs.get(&partition).cloned().unwrap_or_default();
            for (it, (_, visible)) in all.iter().rev().zip(self.before.visible(partition)) {
                let generation = it.generation;
                let in_log = log.start.max(visible.start)..log.end.min(visible.end);
                // A topic may have lost far more records than the table has.
                let first =
                    self.before.gaps.within(partition, generation, it.start..it.end.min(log.start));
                let is_lost = |gap: &&Gap| {
                    gap.start == it.start && gap.reason == Reason::Retention && !gap.is_merged
                };
                let mut start = first.first().filter(is_lost).map_or(it.start, |gap| gap.end);
                while start < it.end {
                    let offsets = start..it.end.min(start.saturating_add(room));
                    (start, room) = (offsets.end, room - (offsets.end - offsets.start));
                    let (in_log, unchecked) =
                        (in_log.clone(), it.unchecked_start..it.unchecked_end);
                    parts.push(Part { partition, generation, offsets, in_log, unchecked });
                    if room == 0 {
                        passes.push(std::mem::take(&mut parts));
                        room = PASS_OFFSETS_MAX;
                    }
                }
            }
        }
        passes.push(parts);
        passes
    }

    /// The offsets of each part that have a row. The first pass checks each file's whole content.
    async fn read_files(
        &mut self,
        parts: &[Part],
        is_first: bool,
        passes: u64,
    ) -> Result<Vec<Bitmap>, Error> {
        let mut rows = Vec::from_iter(parts.iter().map(|it| Bitmap::new(it.offsets.clone())));
        let places = BTreeMap::from_iter(
            parts.iter().zip(0..).map(|(it, at)| ((it.partition, it.generation), at)),
        );
        let repeated = AtomicU64::new(0);
        let mut visit = |(offset, partition), generation: Option<i64>| {
            let place = places.get(&(partition, generation.unwrap_or(0)));
            // Rows without a generation may come from several logs.
            let rows = place.and_then(|it: &usize| rows.get_mut(*it));
            if rows.is_some_and(|it| it.set(offset)) && generation.is_some() {
                repeated.fetch_add(1, Relaxed);
            }
        };
        let is_wanted = |offsets: &RangeInclusive<i64>| {
            is_first
                || parts.iter().any(|it| {
                    it.offsets.start <= *offsets.end() && *offsets.start() < it.offsets.end
                })
        };
        let mut read =
            BTreeSet::from_iter(self.found.damaged.iter().map(|it| it.0.location.clone()));
        for listing in 0..LISTINGS_MAX {
            let files = lookup::files(self.table, |_| true).await?;
            let live = BTreeSet::from_iter(files.iter().map(|it| &it.location));
            self.found.damaged.retain(|it| live.contains(&it.0.location));
            if is_first {
                (self.found.files, self.found.rows) =
                    (files.len() as u64, files.iter().map(|it| it.rows).sum());
                self.work.1 = self.found.rows.saturating_mul(passes);
            }
            let damaged = self.found.damaged.len();
            for file in files.iter().filter(|it| read.insert(it.location.clone())) {
                match read_file(self.table, file, is_first, is_wanted, &mut visit).await {
                    Ok(()) => {}
                    Err(Failure::Damaged(reason)) => {
                        self.found.damaged.push((file.clone(), reason))
                    }
                    Err(Failure::Other(error)) => return Err(error),
                }
                self.work.0 += if listing == 0 { file.rows } else { 0 };
                self.progress.set(
                    "progress",
                    json!({"done": self.work.0.min(self.work.1), "total": self.work.1}),
                );
            }
            // A later listing has merged files with the same rows.
            self.found.duplicates += if listing == 0 { repeated.load(Relaxed) } else { 0 };
            if self.found.damaged.len() == damaged {
                return Ok(rows);
            }
            // A merge may have replaced the file since the listing, and a cleanup may have removed it.
            self.table.reload(self.shared).await?;
        }
        Err(self.table.interrupted("its files keep changing"))
    }

    async fn compare(&mut self, part: &Part, rows: &Bitmap) -> Result<(), Error> {
        let end = part.offsets.end.min(part.in_log.end);
        let start = part.in_log.start.max(part.offsets.start).min(end);
        for gone in [part.offsets.start..start, end.max(part.offsets.start)..part.offsets.end] {
            rows.absent(gone).for_each(|it| self.note_gone(part, it));
        }
        for first in (start..end).step_by(STEP_MAX as usize) {
            let step = first..end.min(first.saturating_add(STEP_MAX));
            let (mut records, mut absent_count) = (Vec::new(), 0);
            for absent in rows.absent(step.clone()) {
                absent_count += absent.end.abs_diff(absent.start);
                let found = self.source.records(part.partition, absent.clone()).await?;
                let compacted_end = self.source.compacted_end(part.partition).await;
                let mut next = absent.start;
                for offset in found.iter().map(|it| it.0).chain([absent.end]) {
                    // Markers and aborted records are no gap, but only a log without compaction proves them.
                    let sure = compacted_end.clamp(next, offset);
                    self.note_gone(part, next..sure);
                    let known =
                        self.before.gaps.within(part.partition, part.generation, sure..offset);
                    known.into_iter().for_each(|it| self.found.empty.add(it));
                    next = offset.saturating_add(1);
                }
                records.extend(found);
            }
            self.found.records +=
                step.end.abs_diff(step.start) - absent_count + records.len() as u64;
            self.note_missing(part, records).await?;
        }
        Ok(())
    }

    /// Notes offsets without a row, of which the topic tells nothing any more.
    fn note_gone(&mut self, part: &Part, offsets: Range<i64>) {
        let Part { partition, generation, .. } = *part;
        let known = self.before.gaps.within(partition, generation, offsets.clone());
        let mut next = offsets.start;
        // A damaged file may have had rows within a merged gap.
        let exact = known.iter().filter(|it| !it.is_merged);
        for (start, end) in exact.map(|it| (it.start, it.end)).chain([(offsets.end, offsets.end)]) {
            let new = Gap::new(partition, generation, next..start, Reason::DamagedFile);
            for (file, _) in &self.found.damaged {
                new.clip(exclusive(&file.offsets))
                    .into_iter()
                    .for_each(|it| self.found.suspects.add(it));
            }
            // A single offset is most likely a transaction's marker.
            let unchecked = new.clip(part.unchecked.clone()).filter(|it| it.end - it.start > 1);
            if let Some(gap) = unchecked.filter(|_| self.removed_before_ms().is_none()) {
                self.found.gaps.add(Gap { reason: Reason::Unknown, ..gap });
            }
            next = end;
        }
        known.into_iter().for_each(|it| self.found.gaps.add(Gap { is_merged: false, ..it }));
    }

    /// Notes records of the topic that have no row in their generation.
    async fn note_missing(
        &mut self,
        part: &Part,
        mut records: Vec<(i64, Option<i64>)>,
    ) -> Result<(), Error> {
        let Part { partition, generation, .. } = *part;
        let removed_before_ms = self.removed_before_ms();
        // A record may be older than the cutoff and yet have come after the removal.
        let was_removed = |&(offset, time_ms): &(i64, Option<i64>)| {
            let Some(time_ms) = time_ms.filter(|it| Some(*it) < removed_before_ms) else {
                return false;
            };
            let had_it = |it: &File| {
                it.offsets.contains(&offset) && it.times_us.contains(&time_ms.saturating_mul(1_000))
            };
            !self.found.damaged.iter().any(|it| had_it(&it.0))
                && !self.before.gaps.covers(partition, generation, offset..offset.saturating_add(1))
        };
        records.retain(|it| !was_removed(it));
        // A table that has changed hands may have the record in another generation.
        if !records.is_empty()
            && self.before.generations.get(&partition).is_some_and(|it| it.len() > 1)
        {
            let wanted = records.iter().map(|it| (it.0, partition)).collect();
            let (rows, _) = find_readable_rows(self.table, &wanted).await?;
            // A damaged file may still give some of its rows.
            records.retain(|it| {
                self.is_damaged(it.0) || !rows.contains(&row_id((it.0, partition), it.1))
            });
        }
        for (offset, _) in records {
            let offsets = offset..offset.saturating_add(1);
            let is_damaged = self.is_damaged(offset);
            let reason = if is_damaged { Reason::DamagedFile } else { Reason::Unknown };
            let known = self.before.gaps.within(partition, generation, offsets.clone()).pop();
            // The acceptance of a merged gap does not cover the rows within it.
            let is_doubtful = is_damaged && known.is_some_and(|it| it.is_merged);
            let known = known.filter(|_| !is_doubtful);
            let gap = known.unwrap_or(Gap::new(partition, generation, offsets, reason));
            self.found.explained +=
                u64::from(is_damaged && !is_doubtful && gap.reason == Reason::DamagedFile);
            self.found.fillable += u64::from(!gap.is_accepted);
            self.found.to_fill.add(Gap { generation: 0, reason: Reason::Unknown, ..gap });
            self.found.gaps.add(Gap { is_merged: false, ..gap });
        }
        Ok(())
    }

    /// Whether a damaged file may have had a row with this offset.
    fn is_damaged(&self, offset: i64) -> bool {
        self.found.damaged.iter().any(|it| it.0.offsets.contains(&offset))
    }

    fn removed_before_ms(&self) -> Option<i64> {
        self.table.metadata.properties.get(REMOVED_BEFORE)?.parse().ok()
    }
}

fn exclusive(offsets: &RangeInclusive<i64>) -> Range<i64> {
    *offsets.start()..offsets.end().saturating_add(1)
}

async fn read_file(
    table: &Table,
    file: &File,
    is_whole: bool,
    is_wanted: impl Fn(&RangeInclusive<i64>) -> bool,
    visit: &mut impl FnMut(lookup::Place, Option<i64>),
) -> Result<(), Failure> {
    if !is_wanted(&file.offsets) {
        return Ok(());
    }
    let content = match is_whole && file.bytes <= READ_BYTES_MAX {
        true => Some(file.read(table).await?),
        false => None,
    };
    // A damaged file leaves the table whole, so none of its rows may count.
    let reader = Reader { table, file, content };
    if is_whole && !table.is_built_in {
        reader.read(GENERATION, |_| true, |_, _| ()).await?;
    }
    reader.read(GENERATION, is_wanted, visit).await
}
