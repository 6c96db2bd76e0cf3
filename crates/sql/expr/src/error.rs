//! The error of an expression on one row.

use std::fmt;

use headwater_formats::FormatError;
use headwater_sql_syntax::SqlError;

/// The reason why an expression has no value for a row. The query logs it and goes on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvalError(Box<str>);

impl EvalError {
    /// An error with a reason for the user.
    #[cold]
    pub fn new(message: impl Into<String>) -> Self {
        Self(message.into().into())
    }

    /// The same error, with the name of the function that failed.
    #[cold]
    pub(crate) fn in_function(self, name: &str) -> Self {
        Self::new(format!("{name}: {self}"))
    }
}

impl fmt::Display for EvalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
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
        Self::new(error.0)
    }
}
