//! Reads a log backwards, up to the last record that the table has.
//!
//! A record matches a row with its offset and timestamp. Different records can have the same event time, so the records
//! before a match must confirm it. Where their timestamps are too uniform for that, the leader epochs decide.

use super::source;
use crate::gaps::GapList;
use crate::lookup::{File, find_readable_rows, row_id};
use crate::offsets::Position;
use crate::table::Table;
use headwater_connector::{Error, SinkContext};
use std::collections::BTreeSet;
use std::ops::Range;

/// The search goes back by so many offsets at first. Each further step is longer, up to the limit.
const STEP_MIN: i64 = 256;
pub(super) const STEP_MAX: i64 = 1 << 17;
/// A series of matches with so many different timestamps is no accident.
const TIMESTAMPS_MIN: usize = 8;
/// The search looks for them among so many offsets before a match.
const CONFIRMING_MAX: i64 = 10_000;
/// The fact that shows the search's progress.
const COMPARED: &str = "compared_records";

pub(super) struct Search<'a> {
    pub table: &'a Table,
    pub context: &'a SinkContext,
    pub gaps: &'a GapList,
    pub partition: i32,
}

pub(super) struct Found {
    /// The highest offset whose record is in the table.
    pub last: Option<i64>,
    /// The table has passed no record from here on.
    pub end: i64,
    /// The unreadable files that may have later rows, each with the reason.
    pub damaged: Vec<(File, String)>,
}

/// Matching records without a differing one between them.
struct Series {
    first: i64,
    last: i64,
    timestamps: BTreeSet<Option<i64>>,
}

impl Series {
    fn is_confirmed(&self) -> bool {
        self.timestamps.len() >= TIMESTAMPS_MIN
    }

    fn needs(&self, offset: i64) -> bool {
        !self.is_confirmed() && self.last - offset <= CONFIRMING_MAX
    }
}

impl Search<'_> {
    /// Epochs count only from `former_end` on, and only where exactly one of the `stored` positions has passed.
    pub async fn run(
        &self,
        Range { start, mut end }: Range<i64>,
        stored: &[&Position],
        former_end: Option<i64>,
    ) -> Result<Found, Error> {
        loop {
            let mut damaged = Vec::new();
            let Some(series) = self.last_series(start..end, &mut damaged).await? else {
                return Ok(Found { last: None, end, damaged });
            };
            let passed = Vec::from_iter(stored.iter().filter(|it| it.next > series.last));
            if let [only] = passed.as_slice()
                && former_end.is_some_and(|it| it <= series.last)
                && let Some(new) = source(self.context)?
                    .new_epoch_start(self.partition, series.last, &only.for_worker())
                    .await?
                && new <= series.last
                && !(series.is_confirmed() && new <= series.first)
            {
                end = new;
                continue;
            }
            damaged.retain(|it| *it.0.offsets.end() > series.last);
            return Ok(Found { last: Some(series.last), end, damaged });
        }
    }

    async fn last_series(
        &self,
        mut left: Range<i64>,
        damaged: &mut Vec<(File, String)>,
    ) -> Result<Option<Series>, Error> {
        let Self { table, context, gaps, partition } = *self;
        let (mut step, mut series) = (STEP_MIN, None::<Series>);
        while !left.is_empty() && series.as_ref().is_none_or(|it| it.needs(left.end - 1)) {
            let lowest = series.as_ref().map_or(0, |it| it.last - CONFIRMING_MAX);
            let start = left.end.saturating_sub(step).max(left.start).max(lowest);
            let records = source(context)?.records(partition, start..left.end).await?;
            let wanted = BTreeSet::from_iter(records.iter().map(|it| (it.0, partition)));
            let (rows, unreadable) = match wanted.is_empty() {
                true => Default::default(),
                false => find_readable_rows(table, &wanted).await?,
            };
            damaged.extend(unreadable);
            // An earlier log may have a row in the place of a dead letter, or of a row in a damaged file.
            let has_other_row = |offset: i64| {
                let place = (offset, partition);
                rows.range((place, None)..).next().is_some_and(|it| it.0 == place)
                    && !gaps.iter().any(|it| it.partition == partition && it.contains(offset))
                    && !damaged.iter().any(|it| it.0.offsets.contains(&offset))
            };
            for &(offset, time_ms) in records.iter().rev() {
                if series.as_ref().is_some_and(|it| !it.needs(offset)) {
                    return Ok(series);
                } else if rows.contains(&row_id((offset, partition), time_ms)) {
                    let new = Series { first: offset, last: offset, timestamps: BTreeSet::new() };
                    let series = series.get_or_insert(new);
                    series.first = offset;
                    series.timestamps.insert(time_ms);
                } else {
                    series.take_if(|_| has_other_row(offset));
                }
            }
            let before = context.progress.all().get(COMPARED).and_then(serde_json::Value::as_u64);
            context.progress.set(COMPARED, before.unwrap_or(0) + records.len() as u64);
            (left.end, step) = (start, (step * 4).min(STEP_MAX));
        }
        Ok(series)
    }
}
