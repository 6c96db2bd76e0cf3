//! Aggregates: functions that compute one value for a group of rows.
//!
//! Stores and changelogs hold the states. So a later release must read each state in the shape that
//! its type's comment gives, and a new shape needs a new function or a mark of its own.

mod bound;
mod distinct;
mod exact;
mod lists;
mod multiset;
mod numbers;
mod sums;
mod tally;

pub use bound::{BoundAggregate, bind_aggregate};
pub use multiset::{Multiset, NoMultiset, sort_key};

use headwater_formats::Value;

use crate::{Args, EvalError, Functions};

/// The warning of a collection that has left out a value.
pub const LIMIT_WARNING: &str = "A group has more values than the function keeps, so its result is incomplete. \
    For COLLECT_LIST and COLLECT_SET, raise ksql.functions.collect_list.limit or ksql.functions.collect_set.limit. \
    For HISTOGRAM, add its argument to GROUP BY and use COUNT(*).";

/// The body of an aggregate function, prepared for one call in a statement.
///
/// The state of a group is a [`Value`] of any shape but a map, which the server stores. A method that
/// fails must leave the state as it was. An error with a warning only reports that the result is no longer exact.
pub trait Aggregate: Send + Sync {
    /// The state of a group without rows.
    fn init(&self) -> Value;

    /// Adds the arguments of one row.
    fn add(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError>;

    /// Adds the state of a later session, when a row joins two sessions.
    fn merge(&self, state: &mut Value, later: Value) -> Result<(), EvalError>;

    /// The result for a state. By default it is the state itself.
    fn result(&self, state: &Value) -> Result<Value, EvalError> {
        Ok(state.clone())
    }

    /// Whether [`undo`](Self::undo) works. Only then may a query apply the function to a table.
    fn can_undo(&self) -> bool {
        false
    }

    /// Takes back a row that was added before, because the table has changed or deleted it.
    fn undo(&self, _state: &mut Value, _args: Args<'_>) -> Result<(), EvalError> {
        Err("the function cannot take back a row".into())
    }

    /// The body that standard SQL asks for, if ksqlDB's differs.
    fn standard(&self) -> Option<Box<dyn Aggregate>> {
        None
    }

    /// A slower body with another state, if `undo` can leave rounding errors or NaN in this one's.
    fn exact(&self) -> Option<Box<dyn Aggregate>> {
        None
    }
}

pub(crate) fn register(functions: &mut Functions) {
    sums::register(functions);
    numbers::register(functions);
    lists::register(functions);
    tally::register(functions);
    distinct::register(functions);
}

type Prepared = Result<Box<dyn Aggregate>, EvalError>;

fn limit_reached(limit: usize) -> EvalError {
    EvalError::new(format!("the group has reached the limit of {limit} values"))
        .with_warning(LIMIT_WARNING)
}

fn damaged() -> EvalError {
    "the stored state has an unknown shape".into()
}
