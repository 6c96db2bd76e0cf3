//! Errors of decoding and encoding messages.

use thiserror::Error;

/// Why bytes cannot be decoded as the expected message and version.
///
/// The peer speaks another protocol or is broken. The connection is unusable afterwards, because the position in the
/// stream is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The frame ends within a field.
    #[error("{needed} more bytes needed where {remaining} are left")]
    Truncated {
        /// Bytes of the field.
        needed: usize,
        /// Bytes that the frame still has.
        remaining: usize,
    },
    /// An array claims more elements than the rest of the frame could hold.
    #[error("{claimed} elements claimed where {remaining} bytes are left")]
    Count {
        /// Elements claimed.
        claimed: usize,
        /// Bytes that the frame still has.
        remaining: usize,
    },
    /// A length or count below -1.
    #[error("a length of {0}")]
    NegativeLength(i32),
    /// A variable-length integer with more bits than its type.
    #[error("a variable-length integer of too many bits")]
    Varint,
    /// A string that is not valid UTF-8.
    #[error("a text that is not UTF-8")]
    Utf8,
    /// Null in a field that is not nullable in this version.
    #[error("null where a value must stand")]
    Null,
    /// The message has no such version.
    #[error("{message} has no version {version}")]
    Version {
        /// The message's name.
        message: &'static str,
        /// The version asked for.
        version: i16,
    },
    /// Tags out of order, or one of them twice.
    #[error("tag {0} does not follow its predecessor in order")]
    TagOrder(u32),
    /// A tagged field's declared size is larger than its value.
    #[error("tag {0} claims more bytes than its value takes")]
    TagSize(u32),
    /// Decoding the message would exceed its frame's memory limit.
    #[error("decoding needs more than {limit_bytes} bytes of memory")]
    Memory {
        /// The bound, see [`Reader::with_memory_limit`](super::Reader::with_memory_limit).
        limit_bytes: usize,
    },
    /// Bytes are left after the last field.
    #[error("{0} bytes left after the message")]
    Trailing(usize),
}

/// Why a message cannot be written at a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum EncodeError {
    /// The message has no such version.
    #[error("{message} has no version {version}")]
    Version {
        /// The message's name.
        message: &'static str,
        /// The version asked for.
        version: i16,
    },
    /// A non-ignorable field is set, but this version does not have it.
    #[error("version {version} has no field {field}, which is set")]
    Absent {
        /// The field's name.
        field: &'static str,
        /// The version asked for.
        version: i16,
    },
    /// Null in a field that is not nullable in this version.
    #[error("null where a value must stand")]
    Null,
    /// A string, array or frame is too long for its length field.
    #[error("{length} is more than the length field holds")]
    TooLong {
        /// The length or count.
        length: usize,
    },
    /// An unknown tagged field has the tag of a known one, or the version has no tagged fields.
    #[error("the unknown tagged field {0} cannot be written here")]
    Tag(u32),
    /// The caller requested the message's bytes, but some record parts are not in memory.
    #[error("the message has parts outside of memory")]
    External,
}
