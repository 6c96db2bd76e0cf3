//! The views that a function's body has: of a call in a statement, and of one row's arguments.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use headwater_formats::{Decimal, Value};
use headwater_sql_syntax::SqlType;

use crate::{Bound, EvalError, Scope};

type Run = dyn Fn(Args<'_>) -> Result<Value, EvalError> + Send + Sync;

/// The body of a scalar function, prepared for one call in a statement.
#[derive(Clone)]
pub struct Scalar(pub(crate) Arc<Run>);

impl Scalar {
    /// A body that runs once for each row.
    pub fn new(run: impl Fn(Args<'_>) -> Result<Value, EvalError> + Send + Sync + 'static) -> Self {
        Self(Arc::new(run))
    }
}

impl fmt::Debug for Scalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scalar").finish_non_exhaustive()
    }
}

/// A call in a statement, before any row is known.
pub struct Call<'a> {
    pub(crate) args: &'a [Bound],
    pub(crate) scope: &'a dyn Scope,
    pub(crate) result: Option<SqlType>,
}

impl<'a> Call<'a> {
    /// The count of arguments.
    pub fn len(&self) -> usize {
        self.args.len()
    }

    /// Whether the call has no arguments.
    pub fn is_empty(&self) -> bool {
        self.args.is_empty()
    }

    /// The type of an argument after widening. A NULL literal may have none.
    pub fn ty(&self, index: usize) -> Option<&'a SqlType> {
        self.args.get(index)?.ty()
    }

    /// The value of an argument, if it is the same for all rows.
    pub fn constant(&self, index: usize) -> Option<&'a Value> {
        self.args.get(index)?.as_constant()
    }

    pub(crate) fn has_standard_functions(&self) -> bool {
        crate::bind::has_standard_functions(self.scope)
    }

    /// Sets the type of the result, in place of the one in the signature.
    pub fn returns(&mut self, ty: SqlType) {
        self.result = Some(ty);
    }

    /// A property of the statement.
    pub fn setting(&self, name: &str) -> Option<String> {
        self.scope.setting(name)
    }

    /// Whether an integer that overflows must wrap around, as in Java.
    pub(crate) fn wraps(&self) -> bool {
        crate::bind::wraps(self.scope)
    }
}

impl fmt::Debug for Call<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("args", &self.args).finish_non_exhaustive()
    }
}

/// The arguments of a call for one row, converted to the types of the signature.
///
/// Indexes count from 0. A getter for one type fails for NULL and for any other type.
#[derive(Clone, Copy, Debug)]
pub struct Args<'a>(pub(crate) &'a [Cow<'a, Value>]);

macro_rules! getters {
    ($($(#[$doc:meta])* $name:ident -> $ty:ty { $($pattern:pat => $result:expr),+ })*) => {$(
        $(#[$doc])*
        pub fn $name(self, index: usize) -> Result<$ty, EvalError> {
            match self.get(index) {
                $($pattern => Ok($result),)+
                other => Err(unexpected(index, other)),
            }
        }
    )*};
}

impl<'a> Args<'a> {
    /// The count of arguments.
    pub fn len(self) -> usize {
        self.0.len()
    }

    /// Whether the call has no arguments.
    pub fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// An argument, or NULL if the call has fewer.
    pub fn get(self, index: usize) -> &'a Value {
        self.0.get(index).map_or(&Value::Null, |value| value)
    }

    /// All arguments.
    pub fn iter(self) -> impl Iterator<Item = &'a Value> + Clone {
        self.0.iter().map(|value| &**value)
    }

    getters! {
        /// A `STRING`.
        str -> &'a str { Value::String(text) => text }
        /// `BYTES`.
        bytes -> &'a Bytes { Value::Bytes(bytes) => bytes }
        /// A `BOOLEAN`.
        bool -> bool { Value::Boolean(flag) => *flag }
        /// An `INT`, the days of a `DATE`, or the milliseconds of a `TIME`.
        int -> i32 { Value::Int32(number) | Value::Date(number) | Value::Time(number) => *number }
        /// An `INT`, a `BIGINT`, or the milliseconds of a `TIMESTAMP` or a `UNIT`.
        bigint -> i64 {
            Value::Int64(number) | Value::Timestamp(number) => *number,
            Value::Int32(number) => (*number).into()
        }
        /// A `DOUBLE`.
        double -> f64 { Value::Float64(number) => *number }
        /// A `DECIMAL`.
        decimal -> &'a Decimal { Value::Decimal(number) => number }
        /// The items of an `ARRAY`, or the fields of a `STRUCT`.
        array -> &'a [Value] { Value::Array(items) | Value::Struct(items) => items }
        /// The entries of a `MAP`.
        map -> &'a [(Value, Value)] { Value::Map(entries) => entries }
    }
}

fn unexpected(index: usize, value: &Value) -> EvalError {
    format!("argument {} must not be {}", index.saturating_add(1), value.type_name()).into()
}
