//! The error of an expression on one row.

use std::fmt;

use headwater_formats::FormatError;
use headwater_sql_syntax::{SqlError, SqlType};

/// With this setting, integers wrap around as in Java.
pub(crate) const OVERFLOW_WRAPS: &str = "ksql.query.overflow.wraps";

/// With this setting, a quotient of decimals is rounded. Without it, one that is not exact is an error, as in ksqlDB.
pub(crate) const STANDARD_AGGREGATES: &str = "ksql.query.standard.aggregates";

/// With this setting, a comparison with NULL is NULL, and a double cannot be divided by zero. Without it, they give false
/// and an infinity, as in ksqlDB.
pub(crate) const STANDARD_NULLS: &str = "ksql.query.standard.nulls";

/// With this setting, numbers and texts that hold times compare as times.
pub(crate) const COMPARES_TIMES: &str = "ksql.query.compares.times";

/// With this setting, `ROUND`, `CAST` to an integer and `STDDEV_SAMP` follow PostgreSQL.
pub(crate) const STANDARD_FUNCTIONS: &str = "ksql.query.standard.functions";

/// The warning about a quotient that the query must not round.
pub(crate) const INEXACT_QUOTIENT: &str = "A DECIMAL division is not exact, so the result is NULL. \
    To round it, SET 'ksql.query.standard.aggregates'='true' and run RESET QUERY.";

/// The warning about an aggregate's argument that fails for another reason.
pub(crate) const FAILED_ARGUMENT: &str = "The argument fails for a row, so the aggregate reads NULL. \
    The processing log has the reason. Use CASE to handle such rows.";

/// The warning about a time that does not fit its type.
pub(crate) const TIME_OVERFLOW: &str = "A time is beyond the range of its type, so the result is NULL. \
                                        Check the unit of the numbers that it comes from.";

/// The reason why an expression has no value for a row. The query logs it and goes on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvalError(Box<Details>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Details {
    message: String,
    warning: Option<&'static str>,
}

impl EvalError {
    /// An error with a reason for the user.
    #[cold]
    pub fn new(message: impl Into<String>) -> Self {
        Self(Box::new(Details { message: message.into(), warning: None }))
    }

    /// The error for a result that is too large for its type.
    #[cold]
    pub fn overflow(ty: &SqlType) -> Self {
        Self::new(format!("the number is too large for {ty}")).with_warning(match ty {
            SqlType::Integer => {
                "A number is too large for INT, so the result is NULL. Use CAST(... AS BIGINT) on the operand."
            }
            SqlType::BigInt => {
                "A number is too large for BIGINT, so the result is NULL. \
                 Use CAST(... AS DECIMAL(38, 0)) on the operand."
            }
            SqlType::Decimal { .. } => {
                "A number is too large for its DECIMAL, so the result is NULL. \
                 Use CAST(... AS DECIMAL(precision, scale)) with a larger precision on the operand."
            }
            _ => TIME_OVERFLOW,
        })
    }

    /// The same error, with sentences for the query's status that name the fix.
    #[must_use]
    pub fn with_warning(mut self, warning: &'static str) -> Self {
        self.0.warning = Some(warning);
        self
    }

    /// The sentences for the query's status.
    pub fn warning(&self) -> Option<&'static str> {
        self.0.warning
    }

    /// Whether the error makes a whole aggregate NULL. After other errors, only the argument is NULL.
    pub(crate) fn is_overflow(&self) -> bool {
        self.warning().is_some_and(|it| it != INEXACT_QUOTIENT && it != FAILED_ARGUMENT)
    }

    /// The same error, with the name of the function that failed.
    #[cold]
    pub(crate) fn in_function(mut self, name: &str) -> Self {
        self.0.message = format!("{name}: {self}");
        self
    }
}

impl fmt::Display for EvalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl std::error::Error for EvalError {}

impl From<String> for EvalError {
    fn from(message: String) -> Self {
        Self::new(message)
    }
}

impl From<&str> for EvalError {
    fn from(message: &str) -> Self {
        Self::new(message)
    }
}

impl From<FormatError> for EvalError {
    fn from(error: FormatError) -> Self {
        Self::new(error.to_string())
    }
}

impl From<EvalError> for SqlError {
    fn from(error: EvalError) -> Self {
        Self::new(error.0.message)
    }
}
