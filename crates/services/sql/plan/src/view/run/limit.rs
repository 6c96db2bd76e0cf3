//! `ORDER BY` with `LIMIT`. One task keeps all rows in order, because any of them may move up.
//!
//! A row's prefix is [`ROW`], and then a byte for the place of NULL and the sort key, for each column. The row's own bytes break ties.

use super::changes::Delta;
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
        let state = self.state(name, true);
        let changes = self.operate(
            name,
            keyed,
            Route::Single,
            state,
            Limit { rows: Rows(state), order, ranks },
        )?;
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
        let keys = delta.iter().map(|(row, _)| self.key(row)).collect::<Outcome<Vec<_>>>()?;
        let (first, mut changes) =
            (keys.iter().min().cloned().unwrap_or_default(), BTreeMap::new());
        let is_affected = self.add_result(context, &first, &mut changes, -1)?;
        for (key, (row, count)) in keys.iter().zip(delta.drain(..)) {
            let entry = self.rows.get(context, key, &row)?;
            self.rows.put(context, key, Entry { count: changed(entry.count, count)?, ..entry })?;
        }
        if is_affected {
            self.add_result(context, &first, &mut changes, 1)?;
        }
        for (row, count) in changes.into_iter().filter(|(_, count)| *count != 0) {
            context.forward(Row(decode(&row)?), count)?;
        }
        Ok(())
    }
}

impl Limit {
    fn key(&self, bytes: &[u8]) -> Outcome<Vec<u8>> {
        let (row, mut key) = (decode(bytes)?, vec![ROW]);
        for (place, SortKey { descending, nulls_first, .. }) in &self.order {
            let value = row.get(*place).unwrap_or(&Value::Null);
            key.push(u8::from(value.is_null() != *nulls_first));
            key.extend(sort_key(value, *descending));
        }
        key.extend(bytes);
        Ok(key)
    }

    /// Adds the result's rows from the key `first` on to `changes`, or subtracts them. Gives false if the result is
    /// complete before that key.
    fn add_result(
        &self,
        context: &mut Output<'_>,
        first: &[u8],
        changes: &mut BTreeMap<Vec<u8>, i64>,
        sign: i64,
    ) -> Outcome<bool> {
        let (mut rank, mut is_reached) = (0_u64, false);
        self.rows.scan(context, [vec![ROW], vec![ROW]], &mut |_, key, entry| {
            let end = rank.saturating_add(entry.count.unsigned_abs());
            let taken = end.min(self.ranks.end).saturating_sub(rank.max(self.ranks.start));
            is_reached = key.as_slice() >= first;
            if taken > 0 && is_reached {
                *changes.entry(entry.row(key).to_vec()).or_default() +=
                    sign * i64::try_from(taken)?;
            }
            rank = end;
            Ok(rank < self.ranks.end)
        })?;
        Ok(is_reached || rank < self.ranks.end)
    }
}
