//! The state of a group, and the row that it gives.
//!
//! A state is a [`Row`] with one value for each aggregate, in the order of their first uses in
//! SELECT and HAVING. If the query deletes empty groups, the count of rows follows. A result has the
//! key's values, the aggregates, and the bounds of the window.

use super::values::Values;
use crate::Calculation;
use crate::binder::{Reporter, RowSize};
use crate::data::{Key, Row};
use headwater_formats::Value;
use headwater_sql_expr::{BoundAggregate, EvalError, LIMIT_WARNING, Multiset, NoMultiset, weight};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The aggregates of a query. If one fails, it keeps its state, and the log gets a line.
pub(crate) struct Aggregates {
    pub calls: Vec<Call>,
    pub deletes_empty_groups: bool,
    /// The fields of a row that the calls read.
    pub arguments_count: usize,
}

pub(crate) struct Call {
    pub bound: BoundAggregate,
    reporter: Reporter,
    /// A full collection would log each further row.
    has_hit_limit: AtomicBool,
}

impl Call {
    pub fn new(bound: BoundAggregate, reporter: Reporter) -> Self {
        Self { bound, reporter, has_hit_limit: AtomicBool::new(false) }
    }

    fn report(&self, row: &[Value], outcome: Result<(), EvalError>) {
        if let Err(error) = outcome
            && !(error.warning() == Some(LIMIT_WARNING)
                && self.has_hit_limit.swap(true, Ordering::Relaxed))
        {
            self.reporter.failed_with::<()>(row, &error);
        }
    }
}

impl Aggregates {
    pub fn init(&self) -> Row {
        let rows_count = self.deletes_empty_groups.then_some(Value::Int64(0));
        Row(self.calls.iter().map(|call| call.bound.init()).chain(rows_count).collect())
    }

    pub fn uses_values(&self) -> bool {
        self.calls.iter().any(|call| call.bound.uses_multiset())
    }

    /// Adds a row of a stream.
    pub fn add(&self, state: Row, row: &Row, values: Option<&mut Values<'_, '_>>) -> Row {
        self.change(state, values, |call, state, values| {
            call.report(&row.0, call.bound.add_with(state, &row.0, values));
        })
    }

    /// Whether the rows of a table need a mark: one more field behind the arguments.
    ///
    /// A stored row without it may have entered its group while numbers wrapped around.
    pub fn marks_rows(&self) -> bool {
        self.calls.iter().any(|call| call.bound.counts_overflows())
    }

    /// Replaces a row of a table. `None` stands for a row, or a group, that does not exist.
    pub fn update<K, V>(
        &self,
        state: Option<Row>,
        [old, new]: [Option<Row>; 2],
        values: Option<&mut Values<'_, '_, K, V>>,
    ) -> Option<Row> {
        let old = old.filter(|_| state.is_some());
        let state = state.or_else(|| new.is_some().then(|| self.init()))?;
        let mut state = self.change(state, values, |call, state, values| {
            // A maximum that grows then needs no search for a successor.
            let (bound, adds_first) = (&call.bound, call.bound.uses_multiset());
            if let Some(Row(new)) = new.as_ref().filter(|_| adds_first) {
                call.report(new, bound.add_with(state, new, values));
            }
            if let Some(Row(old)) = &old {
                let outcome = match old.len() > self.arguments_count {
                    true => bound.undo_with(state, old, values),
                    false => bound.undo_unchecked(state, old, values),
                };
                call.report(old, outcome);
            }
            if let Some(Row(new)) = new.as_ref().filter(|_| !adds_first) {
                call.report(new, bound.add_with(state, new, values));
            }
        });
        if let Some(Value::Int64(rows_count)) = state.0.get_mut(self.calls.len()) {
            *rows_count += i64::from(new.is_some()) - i64::from(old.is_some());
            if *rows_count <= 0 {
                return None;
            }
        }
        Some(state)
    }

    /// Combines two sessions.
    pub fn merge(&self, state: Row, later: Row) -> Row {
        let mut later = later.0.into_iter();
        self.change::<(), ()>(state, None, |call, state, _| {
            call.report(&[], later.next().map_or(Ok(()), |later| call.bound.merge(state, later)));
        })
    }

    fn change<K, V>(
        &self,
        mut state: Row,
        mut values: Option<&mut Values<'_, '_, K, V>>,
        mut change: impl FnMut(&Call, &mut Value, &mut dyn Multiset),
    ) -> Row {
        let mut size = RowSize::default();
        for (index, (call, state)) in self.calls.iter().zip(&mut state.0).enumerate() {
            match &mut values {
                Some(values) => change(call, state, values.of(index)),
                None => change(call, state, &mut NoMultiset),
            }
            if !size.add(weight(state), &call.reporter) {
                break;
            }
        }
        state
    }
}

/// The way from a state to a result.
pub(crate) struct Results {
    pub keys_count: usize,
    pub aggregates: Arc<Aggregates>,
    pub having: Option<Calculation>,
}

impl Results {
    pub fn row(&self, key: &Key, state: &Row) -> Row {
        let calls = &self.aggregates.calls;
        let mut values = Vec::with_capacity(self.keys_count + calls.len() + 2);
        values.extend(key.values.iter().take(self.keys_count).cloned());
        for (index, Call { bound, reporter, .. }) in calls.iter().enumerate() {
            let result = state.0.get(index).map_or(Ok(Value::Null), |state| bound.result(state));
            values.push(result.unwrap_or_else(|error| reporter.failed_with(&[], &error)));
        }
        values
            .extend(key.window.into_iter().flat_map(|(start, end)| [start, end]).map(Value::Int64));
        Row(values)
    }

    /// Whether the row passes HAVING.
    pub fn admits(&self, row: &Row) -> bool {
        self.having.as_ref().is_none_or(|having| having.holds(&row.0))
    }
}
