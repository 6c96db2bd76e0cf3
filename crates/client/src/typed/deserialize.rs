//! Deserializes record keys and values.

use super::{FormatError, Part};
use bytes::Bytes;

/// A type that can be deserialized from a record's key or value. It may borrow from the record.
///
/// ```
/// use headwater_client::typed::{Deserialize, FormatError};
///
/// assert_eq!(i32::deserialize(Some(&[0, 0, 1, 0]))?, 256);
/// assert_eq!(Option::<&str>::deserialize(None)?, None);
/// let error = i32::deserialize(Some(&[1, 0])).unwrap_err();
/// assert_eq!(error.to_string(), "4 bytes are expected, 2 are there");
/// # Ok::<(), FormatError>(())
/// ```
pub trait Deserialize<'a>: Sized {
    /// Deserializes `bytes`; `None` stands for null.
    ///
    /// # Errors
    /// The bytes are not a valid encoding of this type.
    fn deserialize(bytes: Option<&'a [u8]>) -> Result<Self, FormatError>;

    /// Reads the key or the value of a record of `topic`. Consumers and streams call this.
    ///
    /// A wrapper type must pass `topic` on to the inner type, because the schema that a schema id refers to can depend
    /// on the topic.
    ///
    /// # Errors
    /// The bytes are not a valid encoding of this type.
    fn deserialize_in(
        topic: &str,
        part: Part,
        bytes: Option<&'a [u8]>,
    ) -> Result<Self, FormatError> {
        let _ = (topic, part);
        Self::deserialize(bytes)
    }

    /// Notifies the type that `deserialize`, which has no topic parameter, will receive bytes of this topic. They come
    /// unchanged from the state store of a Streams global table.
    fn expect_bytes_of(_topic: &str, _part: Part) {}
}

fn present(bytes: Option<&[u8]>) -> Result<&[u8], FormatError> {
    bytes.ok_or_else(|| FormatError::new("it is null, which only an Option can be"))
}

fn exactly<const N: usize>(bytes: Option<&[u8]>) -> Result<[u8; N], FormatError> {
    let bytes = present(bytes)?;
    bytes.try_into().map_err(|_| {
        FormatError::new(format_args!("{N} bytes are expected, {} are there", bytes.len()))
    })
}

impl<'a> Deserialize<'a> for &'a [u8] {
    fn deserialize(bytes: Option<&'a [u8]>) -> Result<Self, FormatError> {
        present(bytes)
    }
}

impl Deserialize<'_> for Vec<u8> {
    fn deserialize(bytes: Option<&[u8]>) -> Result<Self, FormatError> {
        present(bytes).map(<[u8]>::to_vec)
    }
}

impl Deserialize<'_> for Bytes {
    fn deserialize(bytes: Option<&[u8]>) -> Result<Self, FormatError> {
        present(bytes).map(Bytes::copy_from_slice)
    }
}

impl<'a> Deserialize<'a> for &'a str {
    fn deserialize(bytes: Option<&'a [u8]>) -> Result<Self, FormatError> {
        std::str::from_utf8(present(bytes)?).map_err(FormatError::new)
    }
}

impl Deserialize<'_> for String {
    fn deserialize(bytes: Option<&[u8]>) -> Result<Self, FormatError> {
        <&str>::deserialize(bytes).map(str::to_owned)
    }
}

macro_rules! number {
    ($($kind:ty),*) => {$(
        impl Deserialize<'_> for $kind {
            fn deserialize(bytes: Option<&[u8]>) -> Result<Self, FormatError> {
                exactly(bytes).map(<$kind>::from_be_bytes)
            }
        }
    )*};
}

number!(i16, i32, i64, f32, f64);

impl Deserialize<'_> for bool {
    fn deserialize(bytes: Option<&[u8]>) -> Result<Self, FormatError> {
        match exactly(bytes)? {
            [0] => Ok(false),
            [1] => Ok(true),
            [other] => {
                Err(FormatError::new(format_args!("{other} is neither 0 (false) nor 1 (true)")))
            }
        }
    }
}

impl Deserialize<'_> for () {
    fn deserialize(bytes: Option<&[u8]>) -> Result<Self, FormatError> {
        match bytes {
            None => Ok(()),
            Some(bytes) => Err(FormatError::new(format_args!(
                "null is expected, {} bytes are there",
                bytes.len()
            ))),
        }
    }
}

impl<'a, T: Deserialize<'a>> Deserialize<'a> for Option<T> {
    fn deserialize(bytes: Option<&'a [u8]>) -> Result<Self, FormatError> {
        match bytes {
            None => Ok(None),
            Some(_) => T::deserialize(bytes).map(Some),
        }
    }

    fn deserialize_in(
        topic: &str,
        part: Part,
        bytes: Option<&'a [u8]>,
    ) -> Result<Self, FormatError> {
        bytes.map(|_| T::deserialize_in(topic, part, bytes)).transpose()
    }

    fn expect_bytes_of(topic: &str, part: Part) {
        T::expect_bytes_of(topic, part);
    }
}
