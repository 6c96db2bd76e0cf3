//! Finds the files and rows that have outlived the topic's retention. It has no I/O and no clock.
//!
//! A row's age counts from `_kafka.timestamp`. A row without one stays.

use super::entries::Statistics;
use super::rewrite::{BATCH_ENTRIES, invalid};
use crate::config::Config;
use crate::layout::Layout;
use crate::schema::Kind;
use parquet::column::reader::ColumnReader;
use parquet::errors::Result as Parquet;
use parquet::file::reader::RowGroupReader;

/// The table's property with the highest cutoff of a removal. It only grows.
pub(crate) const REMOVED_BEFORE: &str = "headwater.rows.removed-before-ms";
const TIME_COLUMN: &str = "_kafka.timestamp";
/// An old row may wait for this part of the retention, so that a file with newer rows is rewritten rarely.
const GRACE_DIVISOR: i64 = 10;
const GRACE_MS_MAX: i64 = 86_400_000;

/// The retention of a table's rows.
#[derive(Clone, Copy)]
pub(super) struct RowRetention {
    column_id: i32,
    age_ms: i64,
}

impl RowRetention {
    /// The error is the reason why the table cannot follow the topic's setting.
    pub fn of(config: &Config, layout: &Layout) -> Result<Option<Self>, &'static str> {
        let Some(age_ms) = config.retention_ms else { return Ok(None) };
        let mut columns = layout.leaves.iter();
        let column = columns.find(|it| it.path == TIME_COLUMN && it.kind == Kind::TimestampTz);
        if config.is_compacted {
            Err("the topic is compacted, and an old row may be the last one of its key")
        } else if !config.is_built_in {
            Err("the table is in an external catalog; delete them with your engine")
        } else {
            let column_id = column.ok_or("the table lacks the column _kafka.timestamp")?.id;
            Ok(Some(Self { column_id, age_ms }))
        }
    }

    pub fn grace_ms(self) -> i64 {
        GRACE_MS_MAX.min(self.age_ms / GRACE_DIVISOR)
    }

    /// It moves in steps, and holds for all files. Otherwise a key's delete could leave before its insert.
    pub fn at(self, now_ms: i64) -> Cutoff {
        let exact_ms = now_ms.saturating_sub(self.age_ms);
        let before_ms = exact_ms.saturating_sub(exact_ms.rem_euclid(self.grace_ms().max(1)));
        Cutoff { column_id: self.column_id, before_ms }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Cutoff {
    pub column_id: i32,
    /// Earlier rows are removed.
    pub before_ms: i64,
}

#[derive(Debug, PartialEq)]
pub(super) enum Verdict {
    Keep,
    Remove,
    Rewrite,
}

impl Cutoff {
    /// A file without bounds is rewritten once, which gives it some.
    pub fn judge(self, rows: i64, times: Statistics) -> Verdict {
        match times.bounds {
            _ if times.nulls == Some(rows) => Verdict::Keep,
            Some((lower, upper)) if times.nulls == Some(0) && self.is_old(lower.max(upper)) => {
                Verdict::Remove
            }
            Some((lower, _)) if !self.is_old(lower) => Verdict::Keep,
            _ => Verdict::Rewrite,
        }
    }

    fn is_old(self, time_us: i64) -> bool {
        time_us.div_euclid(1000) < self.before_ms
    }
}

/// For each row of a row group, whether it stays.
pub(super) struct KeptRows(Vec<bool>);

impl KeptRows {
    pub fn find(group: &dyn RowGroupReader, cutoff: Cutoff) -> Parquet<Self> {
        let rows = group.metadata().num_rows() as usize;
        let columns = group.metadata().columns().iter().map(|it| it.column_descr());
        let found = columns.enumerate().find(|(_, it)| {
            let info = it.self_type().get_basic_info();
            info.has_id() && info.id() == cutoff.column_id
        });
        let Some((index, column)) = found else { return Ok(Self(vec![true; rows])) };
        let ColumnReader::Int64ColumnReader(mut reader) = group.get_column_reader(index)? else {
            return Err(invalid("its timestamps have another type"));
        };
        let mut kept = Vec::new();
        while kept.len() < rows {
            let (mut levels, mut times) = (Vec::new(), Vec::new());
            let wanted = (rows - kept.len()).min(BATCH_ENTRIES as usize);
            let (read, ..) = reader.read_records(wanted, Some(&mut levels), None, &mut times)?;
            if read == 0 {
                return Err(invalid("a column has the wrong row count"));
            }
            // A required column has no levels.
            levels.resize(read, 0);
            let mut times = times.into_iter();
            kept.extend(levels.into_iter().map(|level| {
                level < column.max_def_level() || times.next().is_none_or(|it| !cutoff.is_old(it))
            }));
        }
        Ok(Self(kept))
    }

    pub fn count(&self) -> i64 {
        self.0.iter().filter(|it| **it).count() as i64
    }

    /// Filters a batch of a column that begins with the row `first`. An entry at the level `defined` has a value.
    pub fn retain<T>(
        &self,
        first: usize,
        defined: i16,
        values: &mut Vec<T>,
        [definitions, repetitions]: [&mut Vec<i16>; 2],
    ) {
        let (mut rows, mut is_kept) = (self.0.iter().skip(first), false);
        let entries = Vec::from_iter(repetitions.iter().map(|level| {
            if *level == 0 {
                is_kept = rows.next() == Some(&true);
            }
            is_kept
        }));
        let mut with_values = definitions.iter().zip(&entries).filter(|it| *it.0 == defined);
        values.retain(|_| with_values.next().is_some_and(|it| *it.1));
        for levels in [definitions, repetitions] {
            let mut entries = entries.iter();
            levels.retain(|_| entries.next() == Some(&true));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_rewritten_only_for_an_old_row_or_unknown_bounds() {
        let cutoff = RowRetention { column_id: 1, age_ms: 100 }.at(1009);
        for (nulls, bounds, verdict) in [
            (Some(0), Some((0, 899_999)), Verdict::Remove),
            (Some(0), Some((0, 900_000)), Verdict::Rewrite),
            (Some(0), Some((899_999, 900_000)), Verdict::Rewrite),
            (Some(0), Some((900_000, 900_001)), Verdict::Keep),
            (Some(0), Some((900_000, 0)), Verdict::Keep),
            (Some(1), Some((0, 0)), Verdict::Rewrite),
            (Some(5), None, Verdict::Keep),
            (None, None, Verdict::Rewrite),
        ] {
            assert_eq!(cutoff.judge(5, Statistics { nulls, bounds }), verdict, "{bounds:?}");
        }
    }
}
