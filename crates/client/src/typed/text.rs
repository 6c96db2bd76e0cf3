//! Serializes record keys and values as text, using `Display` and `FromStr`.

use super::{Deserialize, Encoded, FormatError, Serialize};
use std::fmt;
use std::ops::Deref;
use std::str::FromStr;

/// A value that is written as its text: anything with `Display` and `FromStr`.
///
/// ```
/// use headwater_client::typed::{Deserialize, FormatError, Serialize, Text};
/// use std::net::IpAddr;
///
/// let address = Text(IpAddr::from([127, 0, 0, 1]));
/// let written = address.serialize()?;
/// assert_eq!(written.as_bytes(), Some(&b"127.0.0.1"[..]));
/// assert_eq!(Text::deserialize(written.as_bytes())?, address);
/// # Ok::<(), FormatError>(())
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Text<T>(pub T);

impl<T: fmt::Display> Serialize for Text<T> {
    fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
        Ok(self.0.to_string().into_bytes().into())
    }
}

impl<T: FromStr<Err: fmt::Display>> Deserialize<'_> for Text<T> {
    fn deserialize(bytes: Option<&[u8]>) -> Result<Self, FormatError> {
        <&str>::deserialize(bytes)?.parse().map(Self).map_err(FormatError::new)
    }
}

impl<T> Deref for Text<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}
