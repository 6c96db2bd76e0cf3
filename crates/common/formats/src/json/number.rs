//! Converts the text of a number to an integer or a float, and tells whether digits get lost.

use crate::{Decimal, FormatError};
use std::fmt::LowerExp;
use std::str::FromStr;

/// The most significant digits in the exact text of a double.
const EXACT_DIGITS_MAX: usize = 767;

/// Each float holds all integers below this.
const EXACT_INTEGERS_END: f64 = 16_777_216.0;

pub(crate) trait Float: FromStr + LowerExp + Into<f64> + Copy {
    const NAME: &'static str;
}

impl Float for f32 {
    const NAME: &'static str = "float";
}

impl Float for f64 {
    const NAME: &'static str = "double";
}

/// Whether the number has neither a fraction nor an exponent.
pub(crate) fn is_integer(text: &str) -> bool {
    !text.contains(['.', 'e', 'E'])
}

/// An integer may also be written as `1.0` or `1e3`.
pub(crate) fn integer<T: FromStr + TryFrom<i128>>(text: &str) -> Option<T> {
    text.parse().ok().or_else(|| {
        // The first test is cheap. It keeps numbers such as 1e9999 away from big arithmetic.
        let float = text.parse::<f64>().ok().filter(|float| float.abs() < 2e19)?;
        let exact = text.parse::<Decimal>().ok()?;
        let plausible = float.abs() >= 1.0 || exact.unscaled() == Some(0);
        T::try_from(plausible.then(|| exact.rescale(0))?.ok()?.unscaled()?).ok()
    })
}

/// The nearest float. Rounding a fraction is the purpose of the type, but an integer may be an id,
/// so it must keep its digits. No number becomes zero or infinite.
pub(crate) fn float<T: Float>(text: &str) -> Result<T, FormatError> {
    let value: T = text.parse().map_err(|_| FormatError::data("the text is not a number"))?;
    let wide: f64 = value.into();
    let name = T::NAME;
    if digits(text).next().is_none() {
        Ok(value)
    } else if wide == 0.0 || wide.is_infinite() {
        Err(FormatError::data(format_args!("the number is beyond the range of a {name}")))
    } else if wide.abs() >= EXACT_INTEGERS_END && is_integer(text) && !prints_as(value, text) {
        Err(FormatError::data(format_args!(
            "the integer has more digits than a {name} holds; add `.0` to have it rounded"
        )))
    } else {
        Ok(value)
    }
}

/// Whether `value`, which was read from `text`, keeps all its digits.
pub(crate) fn is_exact<T: Float>(value: T, text: &str) -> bool {
    let wide: f64 = value.into();
    if wide.fract() == 0.0 && !text.contains(['e', 'E']) {
        // Without an exponent the zeros at the end count too.
        return same_digits(text, &format!("{wide:.0}"));
    }
    prints_as(value, text)
}

/// Whether `text` is the shortest text of `value`, or its text with some count of digits.
fn prints_as<T: Float>(value: T, text: &str) -> bool {
    let places = digits(text).count().clamp(1, EXACT_DIGITS_MAX) - 1;
    same_digits(text, &format!("{value:e}")) || same_digits(text, &format!("{value:.places$e}"))
}

/// Compares two texts of nearly the same number. It ignores their exponents.
pub(crate) fn same_digits(one: &str, other: &str) -> bool {
    digits(one).eq(digits(other))
}

/// The significant digits. Zero, `NaN` and `Infinity` have none.
pub(crate) fn digits(text: &str) -> impl Iterator<Item = u8> {
    let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
    mantissa.trim_matches(['-', '+', '0', '.']).bytes().filter(u8::is_ascii_digit)
}
