//! Serializes record keys and values as JSON, using serde.

use super::{Deserialize, Encoded, FormatError, Serialize};
use std::ops::Deref;

/// Wraps any serde-compatible type, so that it is serialized and deserialized as JSON.
///
/// ```
/// use headwater_client::typed::{Deserialize, FormatError, Json, Serialize};
///
/// #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
/// struct Order {
///     id: u64,
///     city: String,
/// }
///
/// let order = Json(Order { id: 42, city: "Bremen".to_owned() });
/// let written = order.serialize()?;
/// assert_eq!(written.as_bytes(), Some(&br#"{"id":42,"city":"Bremen"}"#[..]));
/// assert_eq!(Json::deserialize(written.as_bytes())?, order);
/// # Ok::<(), FormatError>(())
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Json<T>(pub T);

impl<T: serde_core::Serialize> Serialize for Json<T> {
    fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
        serde_json::to_vec(&self.0).map(Into::into).map_err(FormatError::new)
    }
}

impl<'a, T: serde_core::Deserialize<'a>> Deserialize<'a> for Json<T> {
    fn deserialize(bytes: Option<&'a [u8]>) -> Result<Self, FormatError> {
        let bytes = <&[u8]>::deserialize(bytes)?;
        serde_json::from_slice(bytes).map(Self).map_err(FormatError::new)
    }
}

impl<T> Deref for Json<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}
