//! The error type of tiered storage.

use std::fmt::Display;

/// The cause of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The object does not exist.
    NotFound,
    /// A conditional write failed its condition, possibly because an earlier attempt of the same write succeeded.
    Conflict,
    /// The store did not respond, or returned a transient error. A write may have happened, or may still happen.
    Unavailable,
    /// An error that the operator must fix by changing the credentials, a setting or the store.
    Misconfigured,
    /// The object is corrupt: its content differs from what was uploaded.
    Damaged,
    /// A later leader owns the manifest, or this broker no longer leads.
    Fenced,
    /// The store was written by a later state of this cluster, which is therefore a backup or another older copy.
    Outdated,
    /// The local log cannot be read.
    Local,
}

/// A failure, with a message for the operator that names the object and holds no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The cause.
    pub kind: ErrorKind,
    /// The message for the operator.
    pub message: String,
}

impl Error {
    /// Creates an error with the given kind and message.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    pub(crate) fn damaged(key: &str, reason: impl Display) -> Self {
        Self::new(ErrorKind::Damaged, format!("the object {key} is damaged: {reason}"))
    }

    pub(crate) fn misconfigured(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Misconfigured, message)
    }

    pub(crate) fn newer_format(key: &str, version: u64) -> Self {
        Self::misconfigured(format!(
            "the object {key} has the format version {version}, which needs a newer broker"
        ))
    }
}

/// Converts a `NotFound` error to `Ok(None)`.
pub(crate) fn if_found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
