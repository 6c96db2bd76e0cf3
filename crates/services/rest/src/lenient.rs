//! Reads fields as Java's parser does. Existing clients give numbers as strings, and the values of configs as numbers.

use serde::de::{Deserialize, Deserializer, Error};
use serde_json::value::RawValue;

/// A whole number, also as `"7"` or `7.0`.
pub(crate) fn number<'de, D: Deserializer<'de>, T: TryFrom<i64>>(from: D) -> Result<T, D::Error> {
    optional(from)?.ok_or_else(|| Error::custom("a whole number cannot be null"))
}

/// The same, or `null`.
pub(crate) fn optional<'de, D: Deserializer<'de>, T: TryFrom<i64>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    let Some(text) = text(from)? else { return Ok(None) };
    let number = text.strip_suffix(".0").unwrap_or(&text).parse::<i64>().ok();
    let unfit = || Error::custom(format_args!("{text} is not a whole number that fits here"));
    number.and_then(|it| it.try_into().ok()).map(Some).ok_or_else(unfit)
}

/// A string, the text of a number or a flag, or `null`.
pub(crate) fn text<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    match Option::<&RawValue>::deserialize(from)?.map(RawValue::get) {
        Some(json) if json.starts_with(['"', '[', '{']) => {
            serde_json::from_str(json).map_err(|_| Error::custom("expected a string or a number"))
        }
        other => Ok(other.map(str::to_owned)),
    }
}
