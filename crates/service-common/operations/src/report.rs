//! The parts that all reports share.

use crate::Error;
use headwater_client::{AdminError, Disposition};
use serde::Serialize;
use std::fmt;

/// The error of one item, as programs read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ItemError {
    /// Kafka's name of the error, where a broker sent one.
    pub code: Option<&'static str>,
    /// The whole text.
    pub message: String,
    /// Whether trying again can help.
    pub retriable: bool,
}

impl From<&AdminError> for ItemError {
    fn from(error: &AdminError) -> Self {
        Self {
            code: error.error_code().map(headwater_types::ErrorCode::name),
            message: error.to_string(),
            retriable: error.disposition() == Disposition::Retriable,
        }
    }
}

/// Adds an error to those of a report, and gives it as a row shows it.
pub fn noted(errors: &mut Vec<Error>, error: AdminError) -> ItemError {
    let shown = ItemError::from(&error);
    errors.push(error.into());
    shown
}

/// A size for people.
pub fn shown_bytes(bytes: u64) -> String {
    let mut size = bytes as f64;
    for unit in ["bytes", "KiB", "MiB", "GiB"] {
        if size < 1024.0 {
            return match unit {
                "bytes" => format!("{bytes} bytes"),
                unit => format!("{size:.1} {unit}"),
            };
        }
        size /= 1024.0;
    }
    format!("{size:.1} TiB")
}

/// The state of one item of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// The change has not begun.
    Planned,
    /// The new replicas copy.
    Moving,
    /// The move or the deletion is complete.
    Done,
    /// The move was cancelled or replaced.
    Cancelled,
    /// No replica can win the election.
    Unavailable,
    /// The partition has its new leader.
    Elected,
    /// No coordinator will end the transaction.
    Hanging,
    /// The plan leaves the transaction or the partition alone.
    Spared,
    /// The transaction is aborted.
    Aborted,
    /// The cluster has refused the change.
    Failed,
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// One command of the command line for each item, as a remedy quotes them.
pub fn commands<T>(items: impl IntoIterator<Item = T>, words: impl Fn(T) -> String) -> String {
    let quoted = items.into_iter().map(|item| format!("`headwater {}`", words(item)));
    quoted.collect::<Vec<_>>().join(" and ")
}
