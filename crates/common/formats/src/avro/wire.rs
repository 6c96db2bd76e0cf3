//! The primitives of Avro's binary encoding.
//!
//! Nulls and empty records take no bytes, so the length of a body does not bound its values. An
//! [`Input`] therefore has an allowance of values, and each block and each record draws on it.

use crate::limits::{
    AVRO_OUTPUT_BYTES_MAX, AVRO_VALUES_BASE_MAX, AVRO_VALUES_PER_BYTE_MAX, VALUE_DEPTH_MAX,
};
use crate::{Decimal, ErrorKind, FormatError};
use headwater_schemas::avro::model::{Kind, NodeId, Types};

pub(super) type Result<T = ()> = std::result::Result<T, FormatError>;

pub(super) struct Input<'a> {
    rest: &'a [u8],
    values_left: usize,
}

impl<'a> Input<'a> {
    #[inline]
    pub fn new(body: &'a [u8]) -> Self {
        let values = body.len().saturating_mul(AVRO_VALUES_PER_BYTE_MAX);
        Self { rest: body, values_left: values.saturating_add(AVRO_VALUES_BASE_MAX) }
    }

    /// The count of bytes that remain.
    #[inline]
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// Draws `count` values from the allowance.
    #[inline]
    pub fn allow(&mut self, count: usize) -> Result {
        self.values_left = self.values_left.checked_sub(count).ok_or_else(|| {
            FormatError::data("the record claims more values than its length allows")
        })?;
        Ok(())
    }

    #[inline(always)]
    pub fn long(&mut self) -> Result<i64> {
        let zigzag = match self.rest {
            [byte @ ..0x80, rest @ ..] => {
                self.rest = rest;
                u64::from(*byte)
            }
            _ => self.long_varint()?,
        };
        Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    }

    #[inline]
    fn long_varint(&mut self) -> Result<u64> {
        let (mut number, mut bytes) = (0, self.rest.iter());
        for shift in [0, 7, 14, 21, 28, 35, 42, 49, 56, 63] {
            let byte = *bytes.next().ok_or_else(ended)?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 && (shift < 63 || byte < 2) {
                self.rest = bytes.as_slice();
                return Ok(number);
            }
        }
        Err(FormatError::data("an integer has more than 64 bits"))
    }

    /// Reads an integer that must fit `T`.
    #[inline]
    pub fn int<T: TryFrom<i64>>(&mut self) -> Result<T> {
        let number = self.long()?;
        T::try_from(number).map_err(|_| out_of_range(number, 8 * size_of::<T>()))
    }

    #[inline]
    pub fn boolean(&mut self) -> Result<bool> {
        match self.array()? {
            [byte @ (0 | 1)] => Ok(byte == 1),
            _ => Err(FormatError::data("a boolean is neither 0 nor 1")),
        }
    }

    #[inline]
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or_else(ended)?;
        self.rest = rest;
        Ok(*bytes)
    }

    /// Reads a fixed type of `size`, or else a length and its bytes.
    #[inline(always)]
    pub fn bytes(&mut self, size: Option<usize>) -> Result<&'a [u8]> {
        let length = match size {
            Some(size) => size as i64,
            None => self.long()?,
        };
        let split = usize::try_from(length).ok().and_then(|at| self.rest.split_at_checked(at));
        let (bytes, rest) = split.ok_or_else(|| bad_length(length, self.rest.len()))?;
        self.rest = rest;
        Ok(bytes)
    }

    pub fn text(&mut self) -> Result<&'a str> {
        std::str::from_utf8(self.bytes(None)?).map_err(|_| not_utf8())
    }

    /// Reads the position of a union's branch or of an enum's symbol.
    #[inline]
    pub fn position(&mut self, count: usize) -> Result<usize> {
        let found = self.long()?;
        usize::try_from(found).ok().filter(|at| *at < count).ok_or_else(|| bad_choice(found, count))
    }

    /// Reads a position, and returns the choice at it.
    #[inline]
    pub fn choice<'c, T>(&mut self, choices: &'c [T]) -> Result<&'c T> {
        let found = self.long()?;
        let choice = usize::try_from(found).ok().and_then(|at| choices.get(at));
        choice.ok_or_else(|| bad_choice(found, choices.len()))
    }

    /// Reads the count of items in the next block of an array or a map. Zero ends the blocks.
    #[inline]
    pub fn block(&mut self) -> Result<usize> {
        let count = self.long()?;
        if count < 0 {
            // The block's size in bytes follows. Only a reader that trusts it can use it.
            self.long()?;
        }
        let count = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
        self.allow(count).map(|()| count)
    }

    /// Calls `item` with the position of each item of an array or a map.
    pub fn each(&mut self, mut item: impl FnMut(&mut Self, usize) -> Result) -> Result {
        let mut done = 0;
        while let count @ 1.. = self.block()? {
            for index in done..done + count {
                item(self, index).map_err(|error| error.at_index(index))?;
            }
            done += count;
        }
        Ok(())
    }

    /// Appends the bytes of the next value to `out`.
    pub fn copy(&mut self, types: &Types, id: NodeId, depth: usize, out: &mut Vec<u8>) -> Result {
        let before = self.rest;
        self.skip(types, id, depth)?;
        out.extend_from_slice(before.get(..before.len() - self.rest.len()).unwrap_or_default());
        Ok(())
    }

    pub fn skip(&mut self, types: &Types, id: NodeId, depth: usize) -> Result {
        match types.kind(id) {
            Kind::Null => Ok(()),
            Kind::Boolean => self.boolean().map(drop),
            Kind::Int => self.int::<i32>().map(drop),
            Kind::Long => self.long().map(drop),
            Kind::Float => self.array::<4>().map(drop),
            Kind::Double => self.array::<8>().map(drop),
            Kind::Bytes | Kind::String => self.bytes(None).map(drop),
            Kind::Fixed { size, .. } => self.bytes(Some(*size)).map(drop),
            Kind::Enum { symbols, .. } => self.choice(symbols).map(drop),
            Kind::Union(branches) => {
                let branch = *self.choice(branches)?;
                self.skip(types, branch, depth)
            }
            kind @ (Kind::Array(inner) | Kind::Map(inner)) => {
                let depth = deeper(depth, ErrorKind::Data)?;
                self.each(|input, _| {
                    if matches!(kind, Kind::Map(_)) {
                        input.bytes(None)?;
                    }
                    input.skip(types, *inner, depth)
                })
            }
            Kind::Record { fields, .. } => {
                let depth = deeper(depth, ErrorKind::Data)?;
                self.allow(fields.len())?;
                fields.iter().try_for_each(|field| {
                    self.skip(types, field.node, depth).map_err(|it| it.in_field(&field.name))
                })
            }
        }
    }
}

/// The depth of the parts of a value at `depth`.
#[inline]
pub(super) fn deeper(depth: usize, blame: ErrorKind) -> Result<usize> {
    if depth < VALUE_DEPTH_MAX { Ok(depth + 1) } else { Err(FormatError::too_deep(blame)) }
}

/// Field names and defaults come from the schema, so a short body can ask for much output.
pub(super) fn check_output(bytes: usize) -> Result {
    if bytes <= AVRO_OUTPUT_BYTES_MAX {
        return Ok(());
    }
    Err(FormatError::data(format_args!("the record grows beyond {AVRO_OUTPUT_BYTES_MAX} bytes")))
}

/// Appends Avro's `long`.
#[inline(always)]
pub fn put_long(number: i64, out: &mut Vec<u8>) {
    let mut zigzag = ((number << 1) ^ (number >> 63)).cast_unsigned();
    while zigzag >= 0x80 {
        out.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }
    out.push(zigzag as u8);
}

/// Writes a length, a count or a position.
#[inline]
pub(super) fn put_count(count: usize, out: &mut Vec<u8>) {
    put_long(count as i64, out);
}

/// Writes a fixed type of `size`, or else a length and the bytes.
#[inline(always)]
pub(super) fn put_bytes(bytes: &[u8], size: Option<usize>, out: &mut Vec<u8>) -> Result {
    match size {
        None => put_count(bytes.len(), out),
        Some(size) if size == bytes.len() => {}
        Some(size) => return Err(wrong_size(size, bytes.len())),
    }
    out.extend_from_slice(bytes);
    Ok(())
}

pub(super) fn put_decimal(
    number: &Decimal,
    scale: i32,
    size: Option<usize>,
    out: &mut Vec<u8>,
) -> Result {
    if number.scale() != scale {
        return put_decimal(&number.rescale(scale)?, scale, size, out);
    }
    number.with_be_bytes(|bytes| match size {
        Some(size) if size > bytes.len() => {
            check_output(size)?;
            let sign = if bytes.first() >= Some(&0x80) { 0xff } else { 0 };
            out.resize(out.len() + size - bytes.len(), sign);
            put_bytes(bytes, Some(bytes.len()), out)
        }
        _ => put_bytes(bytes, size, out),
    })
}

#[cold]
pub(super) fn not_utf8() -> FormatError {
    FormatError::data("the string is not UTF-8")
}

#[cold]
fn ended() -> FormatError {
    FormatError::data("the record ends too early")
}

#[cold]
fn out_of_range(number: i64, bits: usize) -> FormatError {
    FormatError::data(format_args!("the integer {number} does not fit {bits} bits"))
}

#[cold]
fn bad_length(length: i64, remaining: usize) -> FormatError {
    FormatError::data(format_args!("the value claims {length} bytes, and {remaining} remain"))
}

#[cold]
fn bad_choice(found: i64, count: usize) -> FormatError {
    FormatError::data(format_args!("position {found} is not among the {count} branches or symbols"))
}

#[cold]
fn wrong_size(size: usize, found: usize) -> FormatError {
    FormatError::value(format_args!("expected {size} bytes, found {found}"))
}
