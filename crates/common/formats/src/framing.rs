//! Confluent's framing, which names the schema of a record.
//!
//! The usual form stands before the body: the byte 0 and the schema's id in four bytes. Newer
//! serializers can put the byte 1 and a GUID into a header, and leave the payload bare. In both
//! forms Protobuf adds the indexes that lead to the message in its file.
//!
//! ```
//! use headwater_formats::framing::{self, SchemaId};
//!
//! let mut record = Vec::new();
//! framing::write(SchemaId::Id(7), None, &mut record);
//! record.extend(b"body");
//! let (id, body) = framing::read(&record.into())?;
//! assert_eq!((id, &body[..]), (SchemaId::Id(7), &b"body"[..]));
//! # Ok::<(), headwater_formats::FormatError>(())
//! ```

use crate::FormatError;
use crate::limits::MESSAGE_INDEXES_MAX;
use bytes::Bytes;
use headwater_schemas::{ParsedSchema, SchemaType};
use std::fmt;
use std::str::FromStr;

/// The header that names the schema of a record's key.
pub const KEY_HEADER: &str = "__key_schema_id";

/// The header that names the schema of a record's value.
pub const VALUE_HEADER: &str = "__value_schema_id";

const MAGIC_ID: u8 = 0;
const MAGIC_GUID: u8 = 1;

/// The name of a schema in a registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum SchemaId {
    /// The id, as in `/schemas/ids/7`.
    Id(i32),
    /// The GUID, as in `/schemas/guids/...`.
    Guid(Guid),
}

/// A schema's GUID. Its text is that of a UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Guid(u128);

impl From<[u8; 16]> for Guid {
    fn from(bytes: [u8; 16]) -> Self {
        Self(u128::from_be_bytes(bytes))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, byte) in self.0.to_be_bytes().iter().enumerate() {
            write!(f, "{}{byte:02x}", if matches!(index, 4 | 6 | 8 | 10) { "-" } else { "" })?;
        }
        Ok(())
    }
}

impl FromStr for Guid {
    type Err = FormatError;

    fn from_str(text: &str) -> Result<Self, FormatError> {
        let guid = u128::from_str_radix(&text.replace('-', ""), 16).ok().map(Self);
        guid.filter(|guid| guid.to_string().eq_ignore_ascii_case(text))
            .ok_or_else(|| FormatError::data("the text is not a GUID"))
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

/// The difference between the body of a framed record and the bytes of its [`Codec`](crate::Codec).
///
/// There is one: Confluent's serializers leave out the length if the whole record has Avro's type `bytes`.
#[derive(Clone, Copy, Debug)]
pub struct BodyForm {
    lacks_length: bool,
}

impl BodyForm {
    /// In each byte of Avro's numbers, this bit says that another byte follows.
    const MORE: u8 = 0x80;

    /// The form of the records that were written with `schema`.
    pub fn of(schema: &ParsedSchema) -> Self {
        let text = schema.canonical();
        let is_bytes = text.strip_prefix(r#"{"type":"#).unwrap_or(text).starts_with(r#""bytes""#);
        Self { lacks_length: is_bytes && schema.schema_type() == SchemaType::Avro }
    }

    /// The bytes that the codec reads.
    pub fn for_codec(self, body: Bytes) -> Bytes {
        if !self.lacks_length {
            return body;
        }
        let (mut whole, mut zigzag) = (Vec::new(), body.len() << 1);
        while zigzag >= usize::from(Self::MORE) {
            whole.push(zigzag as u8 | Self::MORE);
            zigzag >>= 7;
        }
        whole.push(zigzag as u8);
        whole.extend_from_slice(&body);
        whole.into()
    }

    /// Makes a record's body of the bytes that the codec has written to `out` from `start` on.
    pub fn for_record(self, out: &mut Vec<u8>, start: usize) {
        if self.lacks_length
            && let Some(last) = out.iter().skip(start).position(|byte| byte & Self::MORE == 0)
        {
            out.drain(start..=start + last);
        }
    }
}

/// Splits a payload, or the value of one of the two headers, into the schema's id and the rest.
/// For Protobuf the rest goes to [`read_indexes`].
///
/// # Errors
///
/// The bytes do not start with a magic byte and a whole id.
pub fn read(framed: &Bytes) -> Result<(SchemaId, Bytes), FormatError> {
    let split = match framed.split_first() {
        Some((&MAGIC_ID, rest)) => {
            rest.split_first_chunk().map(|(id, rest)| (SchemaId::Id(i32::from_be_bytes(*id)), rest))
        }
        Some((&MAGIC_GUID, rest)) => {
            rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(Guid::from(*guid)), rest))
        }
        Some((other, _)) => {
            return Err(FormatError::data(format_args!(
                "unknown magic byte {other:#04x}: the record was not written with a schema registry"
            )));
        }
        None => None,
    };
    let (id, rest) =
        split.ok_or_else(|| FormatError::data("the record ends before its schema id does"))?;
    Ok((id, framed.slice(framed.len() - rest.len()..)))
}

/// Splits Protobuf's message indexes from the body. The list is never empty.
///
/// # Errors
///
/// The list is cut off, has a negative number, or is longer than [`MESSAGE_INDEXES_MAX`].
pub fn read_indexes(bytes: &Bytes) -> Result<(Vec<u32>, Bytes), FormatError> {
    let mut rest = bytes.iter();
    let indexes = match read_varint(&mut rest)? as usize {
        0 => vec![0],
        count @ 1..=MESSAGE_INDEXES_MAX => {
            (0..count).map(|_| read_varint(&mut rest)).collect::<Result<_, _>>()?
        }
        count => {
            return Err(FormatError::data(format_args!(
                "the record claims {count} message indexes, and the limit is {MESSAGE_INDEXES_MAX}"
            )));
        }
    };
    Ok((indexes, bytes.slice(bytes.len() - rest.len()..)))
}

/// Appends the magic byte, the id and, for Protobuf, the [`indexes`](crate::Codec::indexes).
pub fn write(id: SchemaId, indexes: Option<&[u32]>, out: &mut Vec<u8>) {
    match id {
        SchemaId::Id(id) => {
            out.push(MAGIC_ID);
            out.extend(id.to_be_bytes());
        }
        SchemaId::Guid(guid) => {
            out.push(MAGIC_GUID);
            out.extend(guid.0.to_be_bytes());
        }
    }
    match indexes {
        None => {}
        // The first message of a file has a short form.
        Some([0]) => out.push(0),
        Some(indexes) => {
            write_varint(indexes.len() as u64, out);
            indexes.iter().for_each(|index| write_varint((*index).into(), out));
        }
    }
}

/// Reads a zigzag varint of 32 bits that must not be negative.
fn read_varint(bytes: &mut std::slice::Iter<'_, u8>) -> Result<u32, FormatError> {
    let mut zigzag = 0_u64;
    for (shift, byte) in (0..35).step_by(7).zip(bytes) {
        zigzag |= u64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            match u32::try_from(zigzag) {
                Ok(zigzag) if zigzag & 1 == 0 => return Ok(zigzag >> 1),
                _ => break,
            }
        }
    }
    Err(FormatError::data("the record has no valid message indexes"))
}

fn write_varint(number: u64, out: &mut Vec<u8>) {
    let mut zigzag = number << 1;
    while zigzag >= 0x80 {
        out.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }
    out.push(zigzag as u8);
}
