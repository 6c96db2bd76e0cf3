//! Google's types that have a form of their own in JSON, and the checks of both directions of JSON.

use super::WRAPPERS;
use crate::FormatError;
use crate::limits::PROTOBUF_JSON_DEPTH_MAX;
use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};

/// The member of an `Any` that names the type of its content.
pub(super) const ANY_TYPE: &str = "@type";

/// The member that holds the content in Base64, if the schema cannot read it. No field can have this name.
pub(super) const ANY_BYTES: &str = "@value";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum WellKnown {
    Any,
    Empty,
    /// A `Timestamp`, a `Duration` or a `FieldMask`. prost-reflect converts these strings.
    Text,
    /// A wrapper, a `Struct` or a `ListValue`. The JSON is that of its only field.
    OneField,
    /// Any JSON value. It has one field for each kind.
    Value,
}

impl WellKnown {
    pub fn of(kind: &MessageDescriptor) -> Option<Self> {
        match kind.full_name().strip_prefix("google.protobuf.")? {
            "Any" => Some(Self::Any),
            "Empty" => Some(Self::Empty),
            "Timestamp" | "Duration" | "FieldMask" => Some(Self::Text),
            "Struct" | "ListValue" => Some(Self::OneField),
            "Value" => Some(Self::Value),
            name => WRAPPERS.iter().any(|(_, wrapper)| *wrapper == name).then_some(Self::OneField),
        }
    }
}

/// The type that the URL in an `Any` names. Google's own types need no import.
pub(super) fn content_type(any: &MessageDescriptor, url: &str) -> Option<MessageDescriptor> {
    let (_, name) = url.rsplit_once('/')?;
    any.parent_pool().get_message_by_name(name).or_else(|| {
        let found = DescriptorPool::global().get_message_by_name(name);
        found.filter(|found| WellKnown::of(found).is_some())
    })
}

pub(super) fn is_null_value(kind: &Kind) -> bool {
    kind.as_enum().is_some_and(|kind| kind.full_name() == "google.protobuf.NullValue")
}

/// The depth of the fields of a message at `depth`.
pub(super) fn deeper(depth: usize) -> Result<usize, FormatError> {
    if depth < PROTOBUF_JSON_DEPTH_MAX {
        return Ok(depth + 1);
    }
    let reason = format!("the record nests more than {PROTOBUF_JSON_DEPTH_MAX} messages deep");
    Err(FormatError::data(reason))
}

pub(super) fn lacks_required(field: &str) -> FormatError {
    FormatError::data("the record lacks this required field").in_field(field)
}

/// A schema may declare a type of its own under one of Google's names.
pub(super) fn not_googles(kind: &MessageDescriptor) -> FormatError {
    FormatError::schema(format_args!("{} lacks the fields of Google's type", kind.full_name()))
}
