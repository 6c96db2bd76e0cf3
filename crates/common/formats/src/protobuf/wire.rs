//! Protobuf's wire format: keys, varints and lengths. No claimed length causes an allocation.

use crate::limits::VALUE_DEPTH_MAX;
use crate::{ErrorKind, FormatError};

pub(super) const VARINT: u8 = 0;
pub(super) const FIXED64: u8 = 1;
pub(super) const DELIMITED: u8 = 2;
pub(super) const GROUP_START: u8 = 3;
pub(super) const GROUP_END: u8 = 4;
pub(super) const FIXED32: u8 = 5;

/// The unread bytes of a message.
pub(super) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    /// A field's number and wire type.
    #[inline]
    pub fn key(&mut self) -> Result<(u32, u8), FormatError> {
        match u32::try_from(self.varint()?) {
            Ok(key @ 8..) => Ok((key >> 3, key as u8 & 7)),
            _ => Err(FormatError::data("a field has an invalid number")),
        }
    }

    #[inline]
    pub fn varint(&mut self) -> Result<u64, FormatError> {
        if let [byte @ 0..0x80, rest @ ..] = self.0 {
            self.0 = rest;
            return Ok(u64::from(*byte));
        }
        let mut number = 0;
        for (index, byte) in self.0.iter().take(10).enumerate() {
            number |= u64::from(byte & 0x7f) << (7 * index);
            if *byte < 0x80 {
                self.0 = self.0.get(index + 1..).unwrap_or_default();
                return Ok(number);
            }
        }
        Err(FormatError::data("a varint has no end"))
    }

    /// The bits of a varint or of a fixed-width number.
    #[inline]
    pub fn number(&mut self, wire_type: u8) -> Result<u64, FormatError> {
        match wire_type {
            FIXED32 => self.fixed().map(|bytes| u32::from_le_bytes(bytes).into()),
            FIXED64 => self.fixed().map(u64::from_le_bytes),
            _ => self.varint(),
        }
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], FormatError> {
        let cut = || FormatError::data("the record ends inside a number");
        let (bytes, rest) = self.0.split_first_chunk().ok_or_else(cut)?;
        self.0 = rest;
        Ok(*bytes)
    }

    #[inline]
    pub fn delimited(&mut self) -> Result<&'a [u8], FormatError> {
        let (claimed, left) = (self.varint()?, self.0.len());
        let bytes = usize::try_from(claimed).ok().and_then(|length| self.0.split_off(..length));
        bytes.ok_or_else(|| {
            FormatError::data(format_args!("a length claims {claimed} bytes, but {left} remain"))
        })
    }

    /// The fields of the group `number`, whose start has been read.
    pub fn group(&mut self, number: u32, depth: usize) -> Result<&'a [u8], FormatError> {
        if depth > VALUE_DEPTH_MAX {
            return Err(FormatError::too_deep(ErrorKind::Data));
        }
        let start = self.0;
        while !self.0.is_empty() {
            let length = start.len() - self.0.len();
            match self.key()? {
                (end, GROUP_END) if end == number => {
                    return Ok(start.get(..length).unwrap_or(start));
                }
                (number, wire_type) => self.skip(number, wire_type, depth)?,
            }
        }
        Err(FormatError::data("a group has no end"))
    }

    pub fn skip(&mut self, number: u32, wire_type: u8, depth: usize) -> Result<(), FormatError> {
        match wire_type {
            VARINT | FIXED32 | FIXED64 => self.number(wire_type).map(drop),
            DELIMITED => self.delimited().map(drop),
            GROUP_START => self.group(number, depth + 1).map(drop),
            _ => Err(FormatError::data(format_args!(
                "field {number} has the unexpected wire type {wire_type}"
            ))),
        }
    }
}

#[inline]
pub(super) fn put_key(number: u32, wire_type: u8, out: &mut Vec<u8>) {
    put_varint(u64::from(number) << 3 | u64::from(wire_type), out);
}

#[inline]
pub(super) fn put_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
pub(super) fn put_number(bits: u64, wire_type: u8, out: &mut Vec<u8>) {
    match wire_type {
        FIXED32 => out.extend_from_slice(&(bits as u32).to_le_bytes()),
        FIXED64 => out.extend_from_slice(&bits.to_le_bytes()),
        _ => put_varint(bits, out),
    }
}

#[inline]
pub(super) fn put_bytes(number: u32, bytes: &[u8], out: &mut Vec<u8>) {
    put_key(number, DELIMITED, out);
    put_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Writes a field whose length is known only after `write` has run.
#[inline]
pub(super) fn put_delimited(
    number: u32,
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), FormatError>,
) -> Result<(), FormatError> {
    put_key(number, DELIMITED, out);
    let at = out.len();
    out.push(0);
    write(out)?;
    let length = out.len() - at - 1;
    match (length, out.get_mut(at)) {
        (..0x80, Some(place)) => *place = length as u8,
        _ => {
            let last = length.max(1).ilog2() as usize / 7;
            let byte = |index| (length >> (7 * index)) as u8 & 0x7f | u8::from(index < last) << 7;
            out.splice(at..=at, (0..last + 1).map(byte));
        }
    }
    Ok(())
}
