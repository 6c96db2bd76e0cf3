//! The state of a group, and the row that it gives.
//!
//! A state is a [`Row`] with one value for each aggregate, in the order of their first uses in
//! SELECT and HAVING. A result has the key's values, the aggregates, and the bounds of the window.

use crate::Calculation;
use crate::binder::{Reporter, RowSize};
use crate::data::{Key, Row};
use headwater_formats::Value;
use headwater_sql_expr::{BoundAggregate, EvalError, weight};
use std::sync::Arc;

/// The aggregates of a query. If one fails, it keeps its state, and the log gets a line.
pub(super) struct Aggregates(pub Vec<(BoundAggregate, Reporter)>);

impl Aggregates {
    pub fn init(&self) -> Row {
        Row(self.0.iter().map(|(call, _)| call.init()).collect())
    }

    pub fn add(&self, state: Row, row: &Row) -> Row {
        self.change(state, &row.0, |call, state| call.add(state, &row.0))
    }

    pub fn undo(&self, state: Row, row: &Row) -> Row {
        self.change(state, &row.0, |call, state| call.undo(state, &row.0))
    }

    /// Combines two sessions.
    pub fn merge(&self, state: Row, later: Row) -> Row {
        let mut later = later.0.into_iter();
        self.change(state, &[], |call, state| {
            later.next().map_or(Ok(()), |later| call.merge(state, later))
        })
    }

    fn change(
        &self,
        mut state: Row,
        row: &[Value],
        mut change: impl FnMut(&BoundAggregate, &mut Value) -> Result<(), EvalError>,
    ) -> Row {
        let mut size = RowSize::default();
        for ((call, reporter), state) in self.0.iter().zip(&mut state.0) {
            change(call, state).unwrap_or_else(|error| reporter.failed_on(row, &error));
            if !size.add(weight(state), reporter) {
                break;
            }
        }
        state
    }
}

/// The way from a state to a result.
pub(super) struct Results {
    pub aggregates: Arc<Aggregates>,
    pub having: Option<Calculation>,
}

impl Results {
    pub fn row(&self, key: &Key, state: &Row) -> Row {
        let Aggregates(calls) = &*self.aggregates;
        let mut values = Vec::with_capacity(key.values.len() + calls.len() + 2);
        values.extend_from_slice(&key.values);
        for (index, (call, reporter)) in calls.iter().enumerate() {
            let result = state.0.get(index).map_or(Ok(Value::Null), |state| call.result(state));
            values.push(result.unwrap_or_else(|error| reporter.failed(&error)));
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
