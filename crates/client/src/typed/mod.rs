//! Typed keys and values: serialization to a record's bytes, and deserialization from them.
//!
//! Strings, bytes, integers, floats and booleans use the same encoding as Kafka's own serializers, so that programs in
//! other languages can read them. [`Text`] does the same for any type with a text form (a UUID, an address), and `Json`
//! (feature `json`) for any serde type.
//!
//! | here | in Java |
//! |---|---|
//! | `str`, `String` | `StringSerializer` |
//! | `[u8]`, `Vec<u8>`, `Bytes` | `ByteArraySerializer`, `BytesSerializer` |
//! | `i16`, `i32`, `i64` | `ShortSerializer`, `IntegerSerializer`, `LongSerializer` |
//! | `f32`, `f64`, `bool` | `FloatSerializer`, `DoubleSerializer`, `BooleanSerializer` |
//! | `Text<Uuid>` | `UUIDSerializer` |
//! | `()` | `VoidSerializer` |
//! | `Option<T>` | `null`, or the serializer of `T` |

mod deserialize;
#[cfg(feature = "json")]
mod json;
mod serialize;
mod text;

pub use deserialize::Deserialize;
#[cfg(feature = "json")]
pub use json::Json;
pub use serialize::{Encoded, Serialize};
pub use text::Text;

use std::fmt;

/// A value cannot be serialized, or bytes are not in the expected format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct FormatError {
    reason: String,
    is_unavailable: bool,
}

impl FormatError {
    /// An error with its reason, e.g. `4 bytes are expected, 3 are there`.
    pub fn new(reason: impl fmt::Display) -> Self {
        Self { reason: reason.to_string(), is_unavailable: false }
    }

    /// An error for when the format needs a service that does not respond, such as a schema registry. The record itself
    /// may be valid.
    pub fn unavailable(reason: impl fmt::Display) -> Self {
        Self { reason: reason.to_string(), is_unavailable: true }
    }

    /// Whether a required service, such as a schema registry, was unavailable. The record itself may then be valid, so
    /// a consumer must not skip it.
    pub fn is_unavailable(&self) -> bool {
        self.is_unavailable
    }
}

/// Whether an error concerns a record's key or its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The record's key.
    Key,
    /// The record's value.
    Value,
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key => "key",
            Self::Value => "value",
        })
    }
}

#[cfg(test)]
mod tests;
