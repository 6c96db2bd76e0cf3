//! Aggregates: functions that compute one value for a group of rows.
//!
//! Stores and changelogs hold the states. So a later release must read each state in the shape that
//! its type's comment gives, and a new shape needs a new function or a mark of its own.

mod distinct;
mod lists;
mod numbers;
mod tally;

use std::fmt;
use std::sync::Arc;

use headwater_formats::Value;
use headwater_sql_syntax::{Expr, SqlError, SqlType};

use crate::bind::bind_call;
use crate::bounds::WORK_MAX;
use crate::eval::{Arguments, Run};
use crate::functions::Body;
use crate::{Args, EvalError, Functions, Scope};

/// The body of an aggregate function, prepared for one call in a statement.
///
/// The state of a group is a [`Value`] of any shape, which the server stores. A method that fails
/// must leave the state as it was.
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
}

/// The call of an aggregate function, ready for rows.
///
/// An argument that fails counts as NULL. A method that fails leaves the state as it was.
#[derive(Clone)]
pub struct BoundAggregate {
    arguments: Arguments,
    body: Arc<dyn Aggregate>,
    ty: SqlType,
}

/// Checks the call of an aggregate function.
///
/// # Errors
/// The expression is no such call, or its arguments do not fit.
pub fn bind_aggregate(
    call: &Expr,
    scope: &dyn Scope,
    functions: &Functions,
) -> Result<BoundAggregate, SqlError> {
    let bound = bind_call(call, scope, functions).and_then(|mut chosen| {
        let Body::Aggregate(prepare) = chosen.body else {
            return Err(SqlError::new("Expected the call of an aggregate function."));
        };
        let body = chosen.prepare(&**prepare)?.into();
        let (arguments, ty) = chosen.finish()?;
        Ok(BoundAggregate { arguments, body, ty })
    });
    bound.map_err(|error| error.or_at(call.position))
}

impl BoundAggregate {
    /// The type of the result.
    pub fn ty(&self) -> &SqlType {
        &self.ty
    }

    /// Whether [`undo`](Self::undo) works. A query on a table needs it.
    pub fn can_undo(&self) -> bool {
        self.body.can_undo()
    }

    /// The state of a group without rows.
    pub fn init(&self) -> Value {
        self.body.init()
    }

    /// Adds a row.
    pub fn add(&self, state: &mut Value, row: &[Value]) -> Result<(), EvalError> {
        let run = Run::new(WORK_MAX);
        self.arguments.pass(run.on(row), &mut |args| self.body.add(state, args)).map(drop)
    }

    /// Takes back a row that was added before.
    pub fn undo(&self, state: &mut Value, row: &[Value]) -> Result<(), EvalError> {
        let run = Run::new(WORK_MAX);
        self.arguments.pass(run.on(row), &mut |args| self.body.undo(state, args)).map(drop)
    }

    /// Adds the state of a later session.
    pub fn merge(&self, state: &mut Value, later: Value) -> Result<(), EvalError> {
        self.body.merge(state, later).map_err(|error| error.in_function(&self.arguments.function))
    }

    /// The result for a state.
    pub fn result(&self, state: &Value) -> Result<Value, EvalError> {
        self.body.result(state).map_err(|error| error.in_function(&self.arguments.function))
    }
}

impl fmt::Debug for BoundAggregate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BoundAggregate").field("arguments", &self.arguments).finish_non_exhaustive()
    }
}

pub(crate) fn register(functions: &mut Functions) {
    numbers::register(functions);
    lists::register(functions);
    tally::register(functions);
    distinct::register(functions);
}

type Prepared = Result<Box<dyn Aggregate>, EvalError>;

fn damaged() -> EvalError {
    "the stored state has an unknown shape".into()
}
