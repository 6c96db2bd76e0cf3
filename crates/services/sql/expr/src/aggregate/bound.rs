//! The call of an aggregate function, with its `DISTINCT` and its `FILTER`.
//!
//! While the arguments of some rows overflow, the state is a map with one entry: the count of these
//! rows, and the state of the other rows. A count of -1 stays: a row has left that entered while numbers
//! wrapped around, so the state still holds its wrong value.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use headwater_formats::Value;
use headwater_sql_syntax::{Expr, SourceKind, SqlError, SqlType};

use super::multiset::{self, Multiset, sort_key};
use super::{Aggregate, sums};
use crate::bind::bind_call;
use crate::bounds::WORK_MAX;
use crate::error::FAILED_ARGUMENT;
use crate::eval::{Arguments, Node, Run};
use crate::functions::Body;
use crate::{Args, Bound, EvalError, Functions, Scope, bind_condition, equal};

/// The call of an aggregate function, ready for rows.
///
/// An argument that fails counts as NULL, with a warning. If it overflows, the result is NULL until its row leaves.
#[derive(Clone)]
pub struct BoundAggregate {
    arguments: Arguments,
    filter: Option<Bound>,
    body: Arc<dyn Aggregate>,
    values: Values,
    ty: SqlType,
    /// A second calculation for a row may give another value, as `RANDOM()` does.
    is_volatile: bool,
    /// A row whose argument overflows is only left out, as in ksqlDB.
    skips_overflows: bool,
    /// The call takes back rows of a table, and its state can keep traces of them.
    is_inexact: bool,
}

/// The way in which a call remembers its values.
#[derive(Clone, Copy, PartialEq)]
enum Values {
    /// The body gets each row.
    Unused,
    /// The state lists the distinct values, and the body gets them for each result.
    Listed,
    /// The body gets a value when it enters or leaves the multiset.
    Distinct,
    /// The multiset has the successor of a minimum or a maximum.
    Extreme(Ordering),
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
    let (plain, is_distinct, filter) = call.without_modifiers();
    let is_volatile = call.walk().any(|node| functions.is_volatile(node));
    let bound = bind_call(&plain, scope, functions).and_then(|mut chosen| {
        let Body::Aggregate(prepare) = chosen.body else {
            return Err(SqlError::new("Expected the call of an aggregate function."));
        };
        let body = chosen.prepare(&**prepare)?.into();
        let skips_overflows = chosen.prepare(&|call| Ok(call.wraps()))?;
        let (arguments, ty) = chosen.finish()?;
        let values = match (is_distinct, &*arguments.function) {
            (false, _) | (true, "MIN" | "MAX") => Values::Unused,
            (true, "COUNT" | "SUM" | "AVG") => Values::Listed,
            _ => return Err(SqlError::new("Only COUNT, SUM, AVG, MIN and MAX take DISTINCT.")),
        };
        let filter = filter.map(|it| bind_condition(it, scope, functions)).transpose()?;
        Ok(BoundAggregate {
            arguments,
            filter,
            body,
            values,
            ty,
            is_volatile,
            skips_overflows,
            is_inexact: false,
        })
    });
    bound.map_err(|error| error.or_at(call.position))
}

impl BoundAggregate {
    /// Follows standard SQL, in which the sum and the mean of no numbers are NULL. The state may get another shape.
    #[must_use]
    pub fn standard(self) -> Self {
        Self { body: self.body.standard().map_or(self.body.clone(), Arc::from), ..self }
    }

    /// Keeps values in the caller's [`Multiset`], if the call needs them for this kind of input.
    #[must_use]
    pub fn with_multiset(mut self, input: SourceKind) -> Self {
        self.values = match (self.values, input, &*self.arguments.function) {
            (Values::Listed, ..) => Values::Distinct,
            (_, SourceKind::Table, "MIN") => Values::Extreme(Ordering::Less),
            (_, SourceKind::Table, "MAX") => Values::Extreme(Ordering::Greater),
            (_, SourceKind::Table, "COUNT_DISTINCT") => {
                self.body = Arc::new(sums::count());
                Values::Distinct
            }
            (values, ..) => values,
        };
        self.is_inexact = input == SourceKind::Table && self.body.exact().is_some();
        self
    }

    /// Whether the result for a table can depend on rows that have left.
    pub fn is_inexact(&self) -> bool {
        self.is_inexact
    }

    /// Sums doubles without rounding, so that a row leaves no trace. The state gets another shape.
    #[must_use]
    pub fn exact(self) -> Self {
        let body = self.body.exact().map_or(self.body.clone(), Arc::from);
        Self { body, is_inexact: false, ..self }
    }

    /// Whether the caller must use [`add_with`](Self::add_with) and [`undo_with`](Self::undo_with).
    pub fn uses_multiset(&self) -> bool {
        matches!(self.values, Values::Distinct | Values::Extreme(_))
    }

    /// The type of the result.
    pub fn ty(&self) -> &SqlType {
        &self.ty
    }

    /// Whether the call leaves out a row whose calculation overflows, and counts it.
    pub fn counts_overflows(&self) -> bool {
        let is_calculated = |(node, _): &(Node, _)| !matches!(node, Node::Column(_));
        !self.skips_overflows
            && (self.filter.is_some() || self.arguments.nodes.iter().any(is_calculated))
    }

    /// Whether [`undo`](Self::undo) works. A query on a table needs it.
    pub fn can_undo(&self) -> bool {
        match self.values {
            Values::Unused => self.body.can_undo() && !(self.is_volatile && self.filter.is_some()),
            Values::Listed => false,
            Values::Distinct | Values::Extreme(_) => !self.is_volatile,
        }
    }

    /// The state of a group without rows.
    pub fn init(&self) -> Value {
        if self.values == Values::Listed { Value::Array(Vec::new()) } else { self.body.init() }
    }

    /// Adds a row.
    pub fn add(&self, state: &mut Value, row: &[Value]) -> Result<(), EvalError> {
        self.add_with(state, row, &mut multiset::NoMultiset)
    }

    /// Takes back a row that was added before.
    pub fn undo(&self, state: &mut Value, row: &[Value]) -> Result<(), EvalError> {
        self.undo_with(state, row, &mut multiset::NoMultiset)
    }

    /// As [`add`](Self::add), with the values of this call in the row's group.
    pub fn add_with(
        &self,
        state: &mut Value,
        row: &[Value],
        values: &mut dyn Multiset,
    ) -> Result<(), EvalError> {
        self.change(state, row, 1, |state, args| {
            let value = args.get(0);
            let is_taken = match self.values {
                Values::Unused => true,
                Values::Listed => return multiset::list(state, std::slice::from_ref(value)),
                Values::Distinct => values.insert(&self.key(value), &Value::Null),
                Values::Extreme(_) => values.insert(&self.key(value), value),
            };
            if is_taken { self.body.add(state, args) } else { Ok(()) }
        })
    }

    /// As [`undo`](Self::undo), with the values of this call in the row's group.
    pub fn undo_with(
        &self,
        state: &mut Value,
        row: &[Value],
        values: &mut dyn Multiset,
    ) -> Result<(), EvalError> {
        self.change(state, row, -1, |state, args| {
            if !self.uses_multiset() {
                return self.undo_in_body(state, args);
            }
            let key = self.key(args.get(0));
            match (values.remove(&key), self.values) {
                (true, Values::Distinct) => self.undo_in_body(state, args)?,
                (true, _) if equal(state, args.get(0)) => *state = values.next(&key),
                _ => {}
            }
            Ok(())
        })
    }

    fn undo_in_body(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        self.body.undo(state, args)?;
        if self.is_inexact && args.iter().any(leaves_trace) {
            return Err(EvalError::new("the state cannot take back this number").with_warning(
                "A result can be wrong, because NaN or a huge DOUBLE has left its group. \
                 RESET QUERY computes it again, with exact sums.",
            ));
        }
        Ok(())
    }

    /// As [`undo_with`](Self::undo_with), for a row that may have entered while numbers wrapped around.
    pub fn undo_unchecked(
        &self,
        state: &mut Value,
        row: &[Value],
        values: &mut dyn Multiset,
    ) -> Result<(), EvalError> {
        // The count belongs to other rows. Without it, an overflow of this row gives -1.
        let overflows = take_overflows(state);
        let outcome = self.undo_with(state, row, values);
        if !matches!(state, Value::Map(_)) {
            put_overflows(state, overflows);
        }
        outcome
    }

    /// Adds the state of a later session.
    pub fn merge(&self, state: &mut Value, mut later: Value) -> Result<(), EvalError> {
        let overflows = take_overflows(state).saturating_add(take_overflows(&mut later));
        let outcome = match self.values {
            Values::Listed => multiset::merge_lists(state, later),
            _ => self.body.merge(state, later),
        };
        put_overflows(state, overflows);
        outcome.map_err(|error| error.in_function(&self.arguments.function))
    }

    /// The result for a state.
    pub fn result(&self, state: &Value) -> Result<Value, EvalError> {
        let result = match (state, self.values) {
            (Value::Map(entries), _) if entries.iter().any(|it| it.0.as_i64() == Some(-1)) => {
                Err(EvalError::new("the state holds a number that has wrapped around").with_warning(
                    "An aggregate is NULL, because its state holds a number that has wrapped around. \
                     Compute it again with RESET QUERY.",
                ))
            }
            (Value::Map(_), _) => Err(EvalError::new("the calculation for a row has overflowed")
                .with_warning(
                    "An aggregate is NULL, because the calculation for one of its rows overflows. \
                     CAST an operand to a wider type.",
                )),
            (_, Values::Listed) => multiset::result_of_list(state, &*self.body),
            _ => self.body.result(state),
        };
        result.map_err(|error| error.in_function(&self.arguments.function))
    }

    /// The winner of a minimum or a maximum comes first.
    fn key(&self, value: &Value) -> Vec<u8> {
        sort_key(value, self.values == Values::Extreme(Ordering::Greater))
    }

    /// Gives the row's arguments to `apply`, unless the filter or a NULL leaves the row out. `rows` is 1 or -1.
    fn change(
        &self,
        state: &mut Value,
        row: &[Value],
        rows: i64,
        mut apply: impl FnMut(&mut Value, Args<'_>) -> Result<(), EvalError>,
    ) -> Result<(), EvalError> {
        let mut overflows = take_overflows(state);
        let (is_wanted, mut error) = match self.filter.as_ref().map(|it| it.eval_or_null(row)) {
            Some((truth, error)) => (truth == Value::Boolean(true), error),
            None => (true, None),
        };
        let mut outcome = Ok(None);
        if is_wanted {
            let run = Run::new(WORK_MAX);
            // It stays NULL if an argument is NULL. Otherwise a function has handled any failure.
            let mut result = Value::Null;
            outcome = self.arguments.pass(run.on(row), &mut |args| {
                if !args.0.iter().any(|it| it.is_null()) {
                    result = Value::Boolean(true);
                }
                apply(state, args)
            });
            let failure = run.into_error(&result).map(|failure| match failure.warning() {
                Some(_) => failure,
                None => failure.with_warning(FAILED_ARGUMENT),
            });
            error = error.filter(|it| it.is_overflow() || failure.is_none()).or(failure);
        }
        if matches!(outcome, Ok(None))
            && error.as_ref().is_some_and(EvalError::is_overflow)
            && !self.skips_overflows
            && overflows >= 0
        {
            overflows = overflows.saturating_add(rows);
        }
        put_overflows(state, overflows);
        outcome?;
        // The caller got the same error when the row was added.
        error.filter(|_| rows > 0).map_or(Ok(()), Err)
    }
}

/// Whether a sum of doubles loses whole numbers beside this value.
fn leaves_trace(value: &Value) -> bool {
    match value {
        Value::Float64(number) => {
            number.is_nan() || number.abs() > (1_u64 << f64::MANTISSA_DIGITS) as f64
        }
        Value::Array(items) => items.iter().any(leaves_trace),
        _ => false,
    }
}

fn take_overflows(state: &mut Value) -> i64 {
    let Value::Map(entries) = state else { return 0 };
    let (count, others) = entries.pop().unwrap_or_default();
    *state = others;
    count.as_i64().unwrap_or(0)
}

fn put_overflows(state: &mut Value, count: i64) {
    if count != 0 {
        *state = Value::Map(vec![(count.into(), std::mem::take(state))]);
    }
}

impl fmt::Debug for BoundAggregate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BoundAggregate").field("arguments", &self.arguments).finish_non_exhaustive()
    }
}
