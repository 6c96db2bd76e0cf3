//! The half of a pull query that groups, sorts and limits the parts of all scans.

use crate::pull::groups::Groups;
use crate::pull::{Ending, PULL_BYTES_MAX, PullError, PullQuery, Row};
use headwater_formats::Value;
use headwater_sql_expr::{compare, weight};
use std::cmp::Ordering;

/// The cost of a row beside its values: the vector, its allocation, and spare room around it.
pub(crate) const ROW_BYTES: usize = 64;

/// Makes the rows of the answer from the parts of all scans.
pub struct Merge<'a> {
    query: &'a PullQuery,
    sent_count: usize,
    groups: Groups,
    kept: Vec<Row>,
    kept_bytes: usize,
}

impl<'a> Merge<'a> {
    pub(crate) fn new(query: &'a PullQuery) -> Self {
        Self { query, sent_count: 0, groups: Groups::default(), kept: Vec::new(), kept_bytes: 0 }
    }

    /// Gives a row to send at once, or keeps the part for `ORDER BY` and `GROUP BY`.
    ///
    /// # Errors
    ///
    /// The query needs more than `PULL_BYTES_MAX`, or an aggregate failed.
    pub fn push(&mut self, mut part: Row) -> Result<Option<Row>, PullError> {
        if self.is_full() {
            return Ok(None);
        }
        if !self.query.needs_all_rows() {
            self.sent_count += 1;
            return Ok(Some(part));
        }
        part.iter_mut().for_each(detach);
        match &self.query.plan.grouping {
            Some(grouping) => self.groups.add(grouping, &part)?,
            None => self.keep(part),
        }
        self.check_bytes().map(|()| None)
    }

    /// Whether the answer has reached `LIMIT`, so that the caller may end all scans.
    pub fn is_full(&self) -> bool {
        self.sent_count >= self.query.plan.limit
    }

    /// The memory of the rows and groups that it keeps.
    pub fn bytes(&self) -> usize {
        self.kept_bytes + self.groups.bytes
    }

    /// Gives the remaining rows. A query on a stream also has a last message.
    ///
    /// # Errors
    ///
    /// As [`push`](Self::push).
    pub fn finish(mut self) -> Result<(Vec<Row>, Option<Ending>), PullError> {
        let query = self.query;
        if let Some(grouping) = &query.plan.grouping {
            self.groups.close(grouping);
            while let Some(group) = self.groups.pop(grouping)? {
                self.keep(query.project(&group));
                self.check_bytes()?;
            }
        }
        self.sort_and_cut();
        self.kept.iter_mut().for_each(|row| row.truncate(query.columns().len()));
        self.sent_count += self.kept.len();
        let ending = if self.is_full() { Ending::LimitReached } else { Ending::Completed };
        Ok((self.kept, query.keeper().is_none().then_some(ending)))
    }

    fn keep(&mut self, row: Row) {
        self.kept_bytes += bytes_of(&row);
        self.kept.push(row);
        // With LIMIT, memory does not grow with the source.
        if self.kept.len() / 2 > self.query.plan.limit {
            self.sort_and_cut();
        }
    }

    fn sort_and_cut(&mut self) {
        let query = self.query;
        self.kept.sort_by(|a, b| {
            let pairs = query.plan.order.iter().filter_map(|key| {
                let (a, b) = a.get(key.index).zip(b.get(key.index))?;
                Some(if key.descending { (b, a) } else { (a, b) })
            });
            pairs.map(|(a, b)| compare(a, b)).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
        });
        self.kept.truncate(query.plan.limit);
        self.kept_bytes = self.kept.iter().map(|row| bytes_of(row)).sum();
    }

    fn check_bytes(&self) -> Result<(), PullError> {
        if self.bytes() <= PULL_BYTES_MAX {
            return Ok(());
        }
        Err(PullError::new(format_args!(
            "ORDER BY and GROUP BY need more than {} MiB for this query. \
             Add LIMIT or a narrower WHERE, or keep the result in a table.",
            PULL_BYTES_MAX >> 20
        )))
    }
}

pub(crate) fn bytes_of(row: &[Value]) -> usize {
    ROW_BYTES + row.iter().map(weight).sum::<usize>()
}

/// Copies texts and bytes. Otherwise a short text would keep its whole record in memory.
fn detach(value: &mut Value) {
    match value {
        Value::String(text) => *text = text.to_string().into(),
        Value::Bytes(bytes) => *bytes = bytes.to_vec().into(),
        Value::Array(items) | Value::Struct(items) => items.iter_mut().for_each(detach),
        Value::Map(entries) => entries.iter_mut().flat_map(|(k, v)| [k, v]).for_each(detach),
        _ => {}
    }
}
