//! The error for a record that was fetched intact, but whose key or value cannot be deserialized.

use super::record::Record;
use headwater_client::typed::{FormatError, Part};

/// The key or the value of a record is not in the expected format. [`Unreadable::record`] has the original record: log
/// it, send it to a dead-letter topic, or skip it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: the {part} of the record at offset {} cannot be read: {cause}", .record.source(), .record.offset())]
pub struct Unreadable {
    /// The record.
    pub record: Record,
    /// The part that could not be deserialized: the key or the value.
    pub part: Part,
    /// The deserializer's error.
    pub cause: FormatError,
}

impl Unreadable {
    pub(super) fn new(record: &Record, part: Part, cause: FormatError) -> Self {
        Self { record: record.clone(), part, cause }
    }
}
