//! Table functions, which turn one row into many.

use std::fmt;

use headwater_formats::Value;
use headwater_sql_syntax::{Expr, SqlError, SqlType};

use crate::bind::bind_call;
use crate::bounds::WORK_MAX;
use crate::eval::{Arguments, Run};
use crate::functions::{Body, Rows};
use crate::{Args, Category, EvalError, Functions, Scope, check_bytes, check_items, weight};

/// The call of a table function, ready for rows.
#[derive(Clone)]
pub struct BoundTable {
    arguments: Arguments,
    rows: Rows,
    ty: SqlType,
}

/// Checks the call of a table function.
///
/// # Errors
/// The expression is no such call, or its arguments do not fit.
pub fn bind_table(
    call: &Expr,
    scope: &dyn Scope,
    functions: &Functions,
) -> Result<BoundTable, SqlError> {
    let bound = bind_call(call, scope, functions).and_then(|chosen| {
        let Body::Table(rows) = chosen.body else {
            return Err(SqlError::new("Expected the call of a table function."));
        };
        let (arguments, ty) = chosen.finish()?;
        Ok(BoundTable { arguments, rows: rows.clone(), ty })
    });
    bound.map_err(|error| error.or_at(call.position))
}

impl BoundTable {
    /// The type of each value.
    pub fn ty(&self) -> &SqlType {
        &self.ty
    }

    /// The values for a row. A NULL argument gives none.
    ///
    /// # Errors
    /// An argument or the function fails.
    pub fn eval(&self, row: &[Value]) -> Result<Vec<Value>, EvalError> {
        let run = Run::new(WORK_MAX);
        match self.arguments.pass(run.on(row), &mut |args| (self.rows)(args))? {
            Some(values) => Ok(values),
            None => run.into_error(&Value::Null).map_or(Ok(Vec::new()), Err),
        }
    }
}

impl fmt::Debug for BoundTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BoundTable").field("arguments", &self.arguments).finish_non_exhaustive()
    }
}

pub(crate) fn register(functions: &mut Functions) {
    functions
        .define("EXPLODE", Category::Table, "Gives one row for each item of an array.")
        .table("(array ARRAY<T>) -> T", |args| Ok(args.array(0)?.to_vec()));
    let cube = "Gives one row for each way to replace items of an array by NULL.";
    functions
        .define("CUBE_EXPLODE", Category::Table, cube)
        .table("(array ARRAY<T>) -> ARRAY<T>", cube_explode);
}

fn cube_explode(args: Args<'_>) -> Result<Vec<Value>, EvalError> {
    let items = args.array(0)?;
    // An item that is NULL already would only repeat rows.
    let free = items.iter().filter(|item| !item.is_null()).count();
    let count = 2_usize.saturating_pow(free.try_into().unwrap_or(u32::MAX));
    check_items(count)?;
    check_bytes(count.saturating_mul(weight(args.get(0))))?;
    let row = |kept: usize| {
        let mut bits = (0..free).rev().map(|bit| kept >> bit & 1 == 1);
        let mut keeps = |item: &Value| !item.is_null() && bits.next() == Some(true);
        Value::Array(items.iter().map(|v| if keeps(v) { v.clone() } else { Value::Null }).collect())
    };
    Ok((0..count).map(row).collect())
}
