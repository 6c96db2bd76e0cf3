//! The error of a connector, and whether it may pass.

use headwater_formats::FormatError;
use std::fmt::Display;

/// A task cannot go on. The text is shown in the task's status, so it names the cure and holds no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    message: String,
    is_transient: bool,
}

impl Error {
    /// The cause may pass, as a lost connection does. The worker starts the task again after a pause.
    pub fn transient(message: impl Display) -> Self {
        Self { message: message.to_string(), is_transient: true }
    }

    /// A person must act. The task fails until it is restarted.
    pub fn fatal(message: impl Display) -> Self {
        Self { message: message.to_string(), is_transient: false }
    }

    /// Whether the worker starts the task again by itself.
    pub fn is_transient(&self) -> bool {
        self.is_transient
    }
}

impl From<FormatError> for Error {
    fn from(error: FormatError) -> Self {
        Self::fatal(error)
    }
}
