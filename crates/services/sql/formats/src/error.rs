//! The error of this crate. Its kind tells the caller whether it may skip a row.

use headwater_formats::FormatError;
use std::fmt;

/// A failure, with a text for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// A statement asks for something that the format or the registry refuses.
    Statement(String),
    /// One record is damaged, or one row does not fit its schema. The caller may skip it.
    Record(String),
    /// The registry did not answer, or it refused the caller. The caller must not skip a row for
    /// this error, because a later attempt may succeed.
    Registry(String),
}

impl Error {
    #[cold]
    pub(crate) fn statement(reason: impl fmt::Display) -> Self {
        Self::Statement(reason.to_string())
    }

    /// Whether only this record or row is at fault.
    pub fn is_bad_record(&self) -> bool {
        matches!(self, Self::Record(_))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Statement(text) | Self::Record(text) | Self::Registry(text)) = self;
        f.write_str(text)
    }
}

impl std::error::Error for Error {}

impl From<FormatError> for Error {
    fn from(error: FormatError) -> Self {
        Self::Record(error.to_string())
    }
}
