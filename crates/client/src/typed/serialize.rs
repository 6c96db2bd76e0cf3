//! Serializes record keys and values.

use super::FormatError;
use bytes::Bytes;

/// A type that can be serialized as a record's key or value.
///
/// ```
/// use headwater_client::typed::{Encoded, FormatError, Serialize};
///
/// struct Celsius(f32);
///
/// impl Serialize for Celsius {
///     fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
///         match self.0 {
///             degrees if degrees < -273.15 => Err(FormatError::new("colder than cold")),
///             degrees => Ok(format!("{degrees} C").into_bytes().into()),
///         }
///     }
/// }
///
/// assert_eq!(Celsius(21.5).serialize()?.as_bytes(), Some(&b"21.5 C"[..]));
/// # Ok::<(), FormatError>(())
/// ```
pub trait Serialize {
    /// Returns the serialized bytes, borrowed from the value if possible.
    ///
    /// # Errors
    /// The value cannot be serialized.
    fn serialize(&self) -> Result<Encoded<'_>, FormatError>;
}

/// The bytes of a key or a value, or null. Create it with `from`, which does not allocate for borrowed bytes or
/// numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encoded<'a>(Form<'a>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form<'a> {
    Null,
    Borrowed(&'a [u8]),
    Owned(Vec<u8>),
    One([u8; 1]),
    Two([u8; 2]),
    Four([u8; 4]),
    Eight([u8; 8]),
}

impl Encoded<'_> {
    /// A null key or value. A null value is a tombstone, which deletes its key from a compacted topic.
    pub const NULL: Encoded<'static> = Encoded(Form::Null);

    /// The bytes; `None` for null.
    pub fn as_bytes(&self) -> Option<&[u8]> {
        Some(match &self.0 {
            Form::Null => return None,
            Form::Borrowed(bytes) => bytes,
            Form::Owned(bytes) => bytes,
            Form::One(bytes) => bytes,
            Form::Two(bytes) => bytes,
            Form::Four(bytes) => bytes,
            Form::Eight(bytes) => bytes,
        })
    }
}

impl<'a> From<&'a [u8]> for Encoded<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        Self(Form::Borrowed(bytes))
    }
}

impl<'a> From<&'a str> for Encoded<'a> {
    fn from(text: &'a str) -> Self {
        Self(Form::Borrowed(text.as_bytes()))
    }
}

impl From<Vec<u8>> for Encoded<'_> {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Form::Owned(bytes))
    }
}

macro_rules! short {
    ($($bytes:literal $form:ident),*) => {$(
        impl From<[u8; $bytes]> for Encoded<'_> {
            fn from(bytes: [u8; $bytes]) -> Self {
                Self(Form::$form(bytes))
            }
        }
    )*};
}

short!(1 One, 2 Two, 4 Four, 8 Eight);

macro_rules! borrowed {
    ($($kind:ty),*) => {$(
        impl Serialize for $kind {
            fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
                let bytes: &[u8] = self.as_ref();
                Ok(bytes.into())
            }
        }
    )*};
}

borrowed!(str, String, [u8], Vec<u8>, Bytes);

macro_rules! number {
    ($($kind:ty),*) => {$(
        impl Serialize for $kind {
            fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
                Ok(self.to_be_bytes().into())
            }
        }
    )*};
}

number!(i16, i32, i64, f32, f64);

impl Serialize for bool {
    fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
        Ok([u8::from(*self)].into())
    }
}

impl Serialize for () {
    fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
        Ok(Encoded::NULL)
    }
}

impl<T: Serialize> Serialize for Option<T> {
    fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
        self.as_ref().map_or(Ok(Encoded::NULL), Serialize::serialize)
    }
}

impl<T: Serialize + ?Sized> Serialize for &T {
    fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
        (**self).serialize()
    }
}
