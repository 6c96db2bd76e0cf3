//! Rows with their counts in a sorted store, for joins and top-N.
//!
//! A key is a prefix that the operator chooses, and then the row's bytes. The value is an [`Entry`] as a row.

use super::{Outcome, State};
use crate::data::Row;
use headwater_formats::Value;
use headwater_streams::Context;
use std::ops::Bound;

/// A scan reads at most so many rows at a time. Its first page is small, because most keys have few rows.
const PAGE_ROWS_MAX: usize = 256;
const PAGE_ROWS_FIRST: usize = 8;

pub(super) type Output<'a> = Context<'a, Row, i64>;

type Visit<'a> = dyn FnMut(&mut Output<'_>, &Vec<u8>, Entry) -> Outcome<bool> + 'a;

#[derive(Clone, Copy)]
pub(super) struct Rows(pub State);

#[derive(Clone, Copy, Default)]
pub(super) struct Entry {
    /// The copies of the row.
    pub count: i64,
    /// The distinct rows on the other side of a join that match it, if the join counts them.
    pub matches: i64,
    /// The length of the row at the end of the key.
    pub row_bytes: usize,
}

impl Entry {
    fn parse(Row(values): &Row) -> Outcome<Self> {
        let [Value::Int64(count), Value::Int64(matches), Value::Int64(bytes)] = values[..] else {
            return Err("the stored count of a row is damaged".into());
        };
        Ok(Self { count, matches, row_bytes: bytes.try_into()? })
    }

    pub fn row(self, key: &[u8]) -> &[u8] {
        key.get(key.len().saturating_sub(self.row_bytes)..).unwrap_or_default()
    }
}

impl Rows {
    /// An absent row has the count 0.
    pub fn get(self, context: &mut Output<'_>, key: &Vec<u8>, row: &[u8]) -> Outcome<Entry> {
        let absent = Entry { row_bytes: row.len(), ..Entry::default() };
        self.0.get(context, key)?.map_or(Ok(absent), |value| Entry::parse(&value))
    }

    pub fn put(self, context: &mut Output<'_>, key: &Vec<u8>, entry: Entry) -> Outcome {
        let value = Row(vec![
            entry.count.into(),
            entry.matches.into(),
            i64::try_from(entry.row_bytes)?.into(),
        ]);
        Ok(if entry.count == 0 {
            self.0.delete(context, key)
        } else {
            self.0.put(context, key, &value)
        }?)
    }

    /// Visits the keys from the first one that begins with `first` to the last one that begins with `last`, until the
    /// visitor gives false.
    pub fn scan(
        self,
        context: &mut Output<'_>,
        [first, last]: [Vec<u8>; 2],
        visit: &mut Visit<'_>,
    ) -> Outcome {
        let (mut from, to, mut rows_max) = (Bound::Included(first), end_of(last), PAGE_ROWS_FIRST);
        loop {
            let mut page = self.0.range(context, (from, to.clone()), rows_max)?;
            for (key, value) in &page {
                if !visit(context, key, Entry::parse(value)?)? {
                    return Ok(());
                }
            }
            let is_full = page.len() == rows_max;
            let Some((key, _)) = page.pop().filter(|_| is_full) else { return Ok(()) };
            (from, rows_max) = (Bound::Excluded(key), PAGE_ROWS_MAX.min(rows_max * 4));
        }
    }

    /// The count of distinct rows with a prefix, up to `most`.
    pub fn count(self, context: &mut Output<'_>, prefix: Vec<u8>, most: usize) -> Outcome<usize> {
        Ok(self.0.range(context, (Bound::Included(prefix.clone()), end_of(prefix)), most)?.len())
    }
}

/// The bound behind all keys with a prefix.
fn end_of(mut prefix: Vec<u8>) -> Bound<Vec<u8>> {
    while let Some(last) = prefix.pop() {
        if let Some(next) = last.checked_add(1) {
            prefix.push(next);
            return Bound::Excluded(prefix);
        }
    }
    Bound::Unbounded
}
