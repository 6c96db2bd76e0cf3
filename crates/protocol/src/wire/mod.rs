//! Reads and writes Kafka's primitive types for the generated messages.
//!
//! A [`Reader`] returns slices of its frame, and never allocates more than a fixed multiple of the frame's size. A
//! [`Writer`] collects the segments of an outgoing frame without copying large record batches. Both have a flag for
//! compact lengths (flexible versions), which is set once per message because no message mixes the two encodings.
//! Nothing here may panic on any input.

mod error;
mod reader;
mod records;
mod tagged;
mod varint;
mod writer;

pub use error::{DecodeError, EncodeError};
pub use reader::{MEMORY_BASE_BYTES, MEMORY_FACTOR, Reader};
pub use records::{Records, RecordsPart};
pub use tagged::TaggedFields;
pub(crate) use writer::absent;
pub use writer::{SEGMENT_BYTES_MIN, Segment, Writer};

/// Text in a message: a checked UTF-8 slice of the frame.
pub type Str = bytestring::ByteString;

pub(crate) use varint::{put_zigzag, put_zigzag_long, take_zigzag, take_zigzag_long, zigzag_bytes};

/// Generated code implements this for each struct of a message.
pub(crate) trait Body: Sized {
    /// The fewest bytes that the struct takes on the wire at any version.
    const BYTES_MIN: usize;

    /// Reads the fields that `version` has; others keep their defaults.
    fn read(r: &mut Reader, version: i16) -> Result<Self, DecodeError>;

    /// Writes the fields that `version` has.
    fn write(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError>;
}
