//! Keys and values: their traits, the keys of windows, and helpers for Java's byte formats.

use crate::error::{Flow, TaskError};
use crate::typed::{Deserialize, Encoded, FormatError, Part, Serialize};

/// A key or a value that passes between operators.
pub trait Item: Clone + Send + 'static {}

impl<T: Clone + Send + 'static> Item for T {}

/// A key or a value that a topic or a store can hold. [`typed`](crate::typed) lists the formats.
pub trait Data: Item + Serialize + for<'a> Deserialize<'a> {}

impl<T: Item + Serialize + for<'a> Deserialize<'a>> Data for T {}

/// A header of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Header {
    /// Several headers may have the same name.
    pub name: String,
    /// `None` stands for null.
    pub value: Option<Vec<u8>>,
}

impl Header {
    /// A header with a value.
    pub fn new(name: impl Into<String>, value: impl Into<Vec<u8>>) -> Self {
        Self { name: name.into(), value: Some(value.into()) }
    }

    /// A header whose value is null.
    pub fn null(name: impl Into<String>) -> Self {
        Self { name: name.into(), value: None }
    }
}

/// A record as a topic holds it.
#[derive(Clone, Copy, Debug, Default)]
pub struct RawRecord<'a> {
    /// `None` stands for null.
    pub key: Option<&'a [u8]>,
    /// `None` stands for null.
    pub value: Option<&'a [u8]>,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// In their order.
    pub headers: &'a [Header],
}

/// A key in a tumbling, hopping or sliding window, with the bytes of `TimeWindowedSerializer`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Windowed<K> {
    /// The key of the records.
    pub key: K,
    /// The first millisecond of the window.
    pub start: i64,
    /// The start plus the size. The bytes lack it, so a key from a topic has `i64::MAX` here.
    pub end: i64,
}

impl<K> Windowed<K> {
    /// A key in the window from `start` to `end`.
    pub fn new(key: K, start: i64, end: i64) -> Self {
        Self { key, start, end }
    }
}

impl<K: Serialize> Serialize for Windowed<K> {
    fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
        let key = self.key.serialize()?;
        Ok([key.as_bytes().unwrap_or_default(), &self.start.to_be_bytes()].concat().into())
    }
}

impl<'a, K: Deserialize<'a>> Deserialize<'a> for Windowed<K> {
    fn deserialize(bytes: Option<&'a [u8]>) -> Result<Self, FormatError> {
        let (key, start) = split_time(<&[u8]>::deserialize(bytes)?)?;
        Ok(Self { key: K::deserialize(Some(key))?, start, end: i64::MAX })
    }

    fn deserialize_in(
        topic: &str,
        part: Part,
        bytes: Option<&'a [u8]>,
    ) -> Result<Self, FormatError> {
        let Windowed { key, start, end } = Windowed::<&[u8]>::deserialize(bytes)?;
        Ok(Self { key: K::deserialize_in(topic, part, Some(key))?, start, end })
    }

    fn expect_bytes_of(topic: &str, part: Part) {
        K::expect_bytes_of(topic, part);
    }
}

/// A key in a session, with the bytes of `SessionWindowedSerializer`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct InSession<K> {
    /// The key of the records.
    pub key: K,
    /// The timestamp of the oldest record.
    pub start: i64,
    /// The timestamp of the newest record.
    pub end: i64,
}

impl<K> InSession<K> {
    /// A key in the session from `start` to `end`.
    pub fn new(key: K, start: i64, end: i64) -> Self {
        Self { key, start, end }
    }
}

impl<K: Serialize> Serialize for InSession<K> {
    fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
        let key = self.key.serialize()?;
        let key = key.as_bytes().unwrap_or_default();
        Ok([key, &self.end.to_be_bytes(), &self.start.to_be_bytes()].concat().into())
    }
}

impl<'a, K: Deserialize<'a>> Deserialize<'a> for InSession<K> {
    fn deserialize(bytes: Option<&'a [u8]>) -> Result<Self, FormatError> {
        let (rest, start) = split_time(<&[u8]>::deserialize(bytes)?)?;
        let (key, end) = split_time(rest)?;
        Ok(Self { key: K::deserialize(Some(key))?, start, end })
    }

    fn deserialize_in(
        topic: &str,
        part: Part,
        bytes: Option<&'a [u8]>,
    ) -> Result<Self, FormatError> {
        let InSession { key, start, end } = InSession::<&[u8]>::deserialize(bytes)?;
        Ok(Self { key: K::deserialize_in(topic, part, Some(key))?, start, end })
    }

    fn expect_bytes_of(topic: &str, part: Part) {
        K::expect_bytes_of(topic, part);
    }
}

/// An update of a table's row.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Change<V> {
    pub new: Option<V>,
    /// Present only if a later operator has asked for old values.
    pub old: Option<V>,
    /// False if a versioned table already has a newer version.
    pub latest: bool,
}

impl Change<&[u8]> {
    pub fn decode<V: Data>(self) -> Result<Change<V>, FormatError> {
        let (new, old) = (Option::deserialize(self.new)?, Option::deserialize(self.old)?);
        Ok(Change { new, old, latest: self.latest })
    }
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Flow<Encoded<'_>> {
    value.serialize().map_err(TaskError::bad_result)
}

/// Decodes bytes that come from a store.
pub(crate) fn stored<T: Data>(bytes: &[u8]) -> Flow<T> {
    T::deserialize(Some(bytes)).map_err(TaskError::bad_state)
}

/// Gives a test for null. It encodes nothing if the type cannot be null.
pub(crate) fn null_test<T: Data>() -> fn(&T) -> bool {
    match T::deserialize(None) {
        Ok(_) => |value| value.serialize().is_ok_and(|bytes| bytes.as_bytes().is_none()),
        Err(_) => |_| false,
    }
}

pub(crate) fn too_short() -> FormatError {
    FormatError::new("the bytes end too early")
}

/// Takes a time from the end.
pub(crate) fn split_time(bytes: &[u8]) -> Result<(&[u8], i64), FormatError> {
    let (rest, time) = bytes.split_last_chunk().ok_or_else(too_short)?;
    Ok((rest, i64::from_be_bytes(*time)))
}

/// Replaces the buffer's content.
#[inline]
pub(crate) fn fill<'a>(buffer: &'a mut Vec<u8>, parts: &[&[u8]]) -> &'a [u8] {
    buffer.clear();
    for part in parts {
        buffer.extend_from_slice(part);
    }
    buffer
}

pub(crate) fn length_of(bytes: &[u8]) -> [u8; 4] {
    (bytes.len() as u32).to_be_bytes()
}

/// Appends the length and the bytes, or -1 for null.
pub(crate) fn put_sized(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    out.extend(bytes.map_or([0xff; 4], length_of));
    out.extend_from_slice(bytes.unwrap_or_default());
}

/// Reads big-endian fields from the front.
pub(crate) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], FormatError> {
        let (first, rest) = self.0.split_first_chunk().ok_or_else(too_short)?;
        self.0 = rest;
        Ok(*first)
    }

    pub fn int(&mut self) -> Result<i32, FormatError> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn long(&mut self) -> Result<i64, FormatError> {
        self.array().map(i64::from_be_bytes)
    }

    /// A negative length stands for null.
    pub fn sized(&mut self) -> Result<Option<&'a [u8]>, FormatError> {
        let Ok(length) = usize::try_from(self.int()?) else { return Ok(None) };
        self.0.split_off(..length).map(Some).ok_or_else(too_short)
    }
}
