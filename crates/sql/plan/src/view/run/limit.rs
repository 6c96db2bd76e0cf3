//! `ORDER BY` with `LIMIT`. One task keeps all rows in order, because any of them may move up.
//!
//! A row's prefix is [`ROW`], and then a byte for the place of NULL and the sort key, for each column. The row's own bytes break ties.

use super::delta::Delta;
use super::operator::{Budget, Operator};
use super::rows::{Entry, Output, Rows};
use super::{Builder, Outcome, Relation, Route, changed};
use crate::data::{Row, decode};
use crate::view::graph::SortKey;
use headwater_formats::Value;
use headwater_sql_expr::sort_key;
use headwater_sql_syntax::SqlError;
use std::collections::BTreeMap;
use std::ops::Range;

const ROW: u8 = 1;

impl Builder<'_> {
    pub(super) fn limit(
        &mut self,
        name: &str,
        input: &Relation,
        order: &[SortKey],
        ranks: Range<u64>,
    ) -> Result<Relation, SqlError> {
        let order = input
            .places(order.iter().map(|key| &key.column))?
            .into_iter()
            .zip(order.to_vec())
            .collect();
        let keyed = input.keyed(0, |row| Some((vec![0], row)));
        let changes = self.operate(name, keyed, Route::Single, |state| Limit {
            rows: Rows(state),
            order,
            ranks,
        })?;
        Ok(Relation { branches: vec![changes], scope: input.scope.clone() })
    }
}

struct Limit {
    rows: Rows,
    /// Each key with its place in a row.
    order: Vec<(usize, SortKey)>,
    /// The ranks of the result, counted from 0.
    ranks: Range<u64>,
}

impl Operator for Limit {
    type Key = Row;
    type Value = i64;

    fn apply(
        &self,
        context: &mut Output<'_>,
        _: &[u8],
        [delta, _]: &mut [Delta; 2],
        _: &mut Budget,
    ) -> Outcome {
        let mut changes = BTreeMap::new();
        self.add_result(context, &mut changes, -1)?;
        for (bytes, count) in delta.drain(..) {
            let (row, mut key) = (decode(&bytes)?, vec![ROW]);
            for (place, SortKey { descending, nulls_first, .. }) in &self.order {
                let value = row.get(*place).unwrap_or(&Value::Null);
                key.push(u8::from(value.is_null() != *nulls_first));
                key.extend(sort_key(value, *descending));
            }
            key.extend(&bytes);
            let entry = self.rows.get(context, &key, &bytes)?;
            self.rows.put(context, &key, Entry { count: changed(entry.count, count)?, ..entry })?;
        }
        self.add_result(context, &mut changes, 1)?;
        for (row, count) in changes.into_iter().filter(|(_, count)| *count != 0) {
            context.forward(Row(decode(&row)?), count)?;
        }
        Ok(())
    }
}

impl Limit {
    /// Adds the rows of the current result to `changes`, or subtracts them.
    fn add_result(
        &self,
        context: &mut Output<'_>,
        changes: &mut BTreeMap<Vec<u8>, i64>,
        sign: i64,
    ) -> Outcome {
        let mut rank = 0_u64;
        self.rows.scan(context, [vec![ROW], vec![ROW]], &mut |_, key, entry| {
            let end = rank.saturating_add(entry.count.unsigned_abs());
            let taken = end.min(self.ranks.end).saturating_sub(rank.max(self.ranks.start));
            if taken > 0 {
                *changes.entry(entry.row(key).to_vec()).or_default() +=
                    sign * i64::try_from(taken)?;
            }
            rank = end;
            Ok(rank < self.ranks.end)
        })
    }
}
