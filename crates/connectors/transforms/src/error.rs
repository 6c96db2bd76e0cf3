//! The error of a record that a transform cannot handle.

use headwater_connector::formats::FormatError;
use std::fmt::{self, Display};

/// A transform failed on a record. The text names fields and types, and never shows a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransformError {
    /// The transform's name in the setting `transforms`.
    pub alias: String,
    /// The transform's class.
    pub class: &'static str,
    /// The reason.
    pub reason: String,
}

impl Display for TransformError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the transform {} ({}) failed: {}", self.alias, self.class, self.reason)
    }
}

impl std::error::Error for TransformError {}

/// The reason of a [`TransformError`].
#[derive(Debug)]
pub(crate) struct Failure(pub String);

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

impl Failure {
    pub fn in_field(self, name: &str) -> Self {
        Self(format!("field {name}: {}", self.0))
    }
}

impl From<FormatError> for Failure {
    fn from(error: FormatError) -> Self {
        Self(error.to_string())
    }
}

/// A [`Failure`] with the arguments of `format!`.
macro_rules! failure {
    ($($argument:tt)*) => { $crate::error::Failure(format!($($argument)*)) };
}
pub(crate) use failure;
