//! The errors of building and of processing, and the rule for bad records.

use crate::typed::FormatError;
use std::any::Any;
use std::fmt::Display;
use std::sync::Arc;

/// Any error of the application's own code.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The rule for a record that cannot be decoded or encoded, that a topic rejects, or whose closure fails or panics.
///
/// The rule applies at the operator that failed. Other branches still get the record, and earlier
/// operators keep their changes. An error of a store always stops the application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnError {
    /// The application stops, and does not commit the record.
    #[default]
    Fail,
    /// The application logs the error and counts the record as dropped.
    Skip,
    /// As `Skip`, and the record goes to this topic with the `__streams.errors.*` headers.
    DeadLetter(String),
}

/// Replaces [`OnError`] for rejected records. `Ok` skips the record, and `Err` tells the user how to skip it.
pub(crate) type OnRejected = Arc<dyn Fn(&TaskError) -> Result<(), &'static str> + Send + Sync>;

/// A topology cannot run. The text lists all reasons.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the topology is invalid: {}", .0.join("; "))]
pub struct TopologyError(pub(crate) Vec<String>);

/// A store cannot be read or written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StoreError(String);

impl StoreError {
    /// An error with this text.
    pub fn new(reason: impl Display) -> Self {
        Self(reason.to_string())
    }
}

/// The kind of a [`TaskError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failure {
    /// A key, a value or a timestamp of the input is invalid.
    Decode,
    /// A result has no form as bytes.
    Encode,
    /// The application's code returned an error.
    Process,
    /// The application's code panicked.
    Panic,
    /// A store failed, is full, or holds bytes of another type. No rule skips this.
    Store,
    /// A format needs a service that does not answer, such as a schema registry. No rule skips this.
    Unavailable,
    /// A topic rejects a result or a row of a store because of its size, its timestamp or a missing key.
    Rejected,
}

/// An operator failed. The text names the operator and the record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{}", .0.place, .0.reason)]
pub struct TaskError(pub(crate) Box<Details>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Details {
    pub kind: Failure,
    pub reason: String,
    /// Empty until the task handles the error.
    pub place: String,
}

pub(crate) type Flow<T = ()> = Result<T, TaskError>;

impl TaskError {
    /// The kind of the error.
    pub fn kind(&self) -> Failure {
        self.0.kind
    }

    #[cold]
    pub(crate) fn new(kind: Failure, reason: impl Display) -> Self {
        Self(Box::new(Details { kind, reason: reason.to_string(), place: String::new() }))
    }

    fn of_format(kind: Failure, failed: &str, error: &FormatError) -> Self {
        let kind = if error.is_unavailable() { Failure::Unavailable } else { kind };
        Self::new(kind, format_args!("{failed}: {error}"))
    }

    pub(crate) fn bad_key(error: FormatError) -> Self {
        Self::of_format(Failure::Decode, "the key cannot be decoded", &error)
    }

    pub(crate) fn bad_value(error: FormatError) -> Self {
        Self::of_format(Failure::Decode, "the value cannot be decoded", &error)
    }

    pub(crate) fn bad_state(error: FormatError) -> Self {
        Self::of_format(Failure::Store, "the stored bytes cannot be decoded", &error)
    }

    pub(crate) fn bad_result(error: FormatError) -> Self {
        Self::of_format(Failure::Encode, "the result cannot be encoded", &error)
    }

    /// An error of ours keeps its kind when it passes through the application's code.
    pub(crate) fn returned(error: BoxError) -> Self {
        if error.downcast_ref().is_some_and(FormatError::is_unavailable) {
            return Self::new(Failure::Unavailable, error);
        }
        error.downcast().map_or_else(|other| Self::new(Failure::Process, other), |ours| *ours)
    }

    pub(crate) fn panicked(payload: Box<dyn Any + Send>) -> Self {
        let text = payload.downcast_ref::<String>().map(String::as_str);
        let text = text.or(payload.downcast_ref::<&str>().copied()).unwrap_or("no message");
        Self::new(Failure::Panic, format_args!("panicked: {text}"))
    }
}
