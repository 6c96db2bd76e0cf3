//! Parses a single record, either from contiguous memory or from a stream of decompressed pieces.

use crate::wire::{DecodeError, take_zigzag, take_zigzag_long};

/// Where the bytes of a record come from.
pub(super) trait Source {
    /// The result of reading a key or value: its bytes, or nothing if the source only skips them.
    type Slice;
    type Error: From<DecodeError>;

    fn zigzag(&mut self) -> Result<i32, Self::Error>;
    fn zigzag_long(&mut self) -> Result<i64, Self::Error>;
    fn slice(&mut self, bytes: usize) -> Result<Self::Slice, Self::Error>;
}

impl<'a> Source for &'a [u8] {
    type Slice = &'a [u8];
    type Error = DecodeError;

    fn zigzag(&mut self) -> Result<i32, DecodeError> {
        take_zigzag(self)
    }

    fn zigzag_long(&mut self) -> Result<i64, DecodeError> {
        take_zigzag_long(self)
    }

    fn slice(&mut self, needed: usize) -> Result<&'a [u8], DecodeError> {
        let Some((taken, rest)) = self.split_at_checked(needed) else {
            return Err(DecodeError::Truncated { needed, remaining: self.len() });
        };
        *self = rest;
        Ok(taken)
    }
}

/// A record up to its headers.
pub(super) struct Fields<S> {
    pub timestamp_delta: i64,
    pub offset_delta: i32,
    pub key: Option<S>,
    pub value: Option<S>,
    pub headers_count: usize,
}

/// Reads what follows the length of a record, up to its headers.
pub(super) fn read_fields<S: Source>(from: &mut S) -> Result<Fields<S::Slice>, S::Error> {
    // Skip the record attributes, which are unused so far.
    from.slice(1)?;
    Ok(Fields {
        timestamp_delta: from.zigzag_long()?,
        offset_delta: from.zigzag()?,
        key: read_nullable(from)?,
        value: read_nullable(from)?,
        headers_count: read_length(from)?,
    })
}

/// Key and value of a header.
type Header<S> = (S, Option<S>);

/// Reads a header.
pub(super) fn read_header<S: Source>(from: &mut S) -> Result<Header<S::Slice>, S::Error> {
    let key = read_nullable(from)?.ok_or(DecodeError::Null)?;
    Ok((key, read_nullable(from)?))
}

/// Reads a record from memory, after its length field. The headers are validated and returned as raw bytes.
pub(super) fn read_record(mut record: &[u8]) -> Result<(Fields<&[u8]>, &[u8]), DecodeError> {
    let fields = read_fields(&mut record)?;
    let headers = record;
    for _ in 0..fields.headers_count {
        read_header(&mut record)?;
    }
    match record.len() {
        0 => Ok((fields, headers)),
        left => Err(DecodeError::Trailing(left)),
    }
}

pub(super) fn read_length<S: Source>(from: &mut S) -> Result<usize, S::Error> {
    let length = from.zigzag()?;
    usize::try_from(length).map_err(|_| DecodeError::NegativeLength(length).into())
}

fn read_nullable<S: Source>(from: &mut S) -> Result<Option<S::Slice>, S::Error> {
    match from.zigzag()? {
        -1 => Ok(None),
        length => {
            let bytes = usize::try_from(length).map_err(|_| DecodeError::NegativeLength(length))?;
            from.slice(bytes).map(Some)
        }
    }
}
