//! Values without parts, from text and to text. JSON, DELIMITED and the REST API share these rules.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use headwater_formats::json::print;
use headwater_formats::{Decimal, FormatError, Value};
use headwater_sql_syntax::SqlType;
use std::fmt::Display;
use std::io::Write;

pub(crate) type Outcome<T = ()> = Result<T, FormatError>;

pub(crate) const DAY_MS: i32 = 86_400_000;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The error never holds the content of a record, because it may reach a log.
#[cold]
pub(crate) fn mismatch(expected: impl Display, found: &str) -> FormatError {
    FormatError::data(format_args!("expected {expected}, found {found}"))
}

/// Reads text as a value of `ty`. Times are numbers or ISO 8601, and bytes are Base64.
pub(crate) fn parse(text: &str, ty: &SqlType) -> Outcome<Value> {
    let value = match ty {
        SqlType::String => Some(text.into()),
        SqlType::Boolean if text.eq_ignore_ascii_case("true") => Some(true.into()),
        SqlType::Boolean => text.eq_ignore_ascii_case("false").then_some(false.into()),
        SqlType::Double => text.trim_ascii().parse().ok().map(Value::Float64),
        SqlType::Decimal { precision, scale } => {
            return fit(&text.parse()?, *precision, *scale).map(Value::Decimal);
        }
        SqlType::Bytes => {
            // MIME's Base64 has line breaks.
            let letters: Vec<u8> = text.bytes().filter(|it| !it.is_ascii_whitespace()).collect();
            BASE64.decode(letters).ok().map(|bytes| Value::Bytes(bytes.into()))
        }
        _ => {
            if let Ok(number) = text.parse() {
                return whole(number, ty);
            }
            crate::json::parse_time(text, ty)
        }
    };
    value.ok_or_else(|| mismatch(ty, "other text"))
}

/// An integer as a value of an integer type or a time type.
#[inline]
pub(crate) fn whole(number: i64, ty: &SqlType) -> Outcome<Value> {
    let small = i32::try_from(number).ok();
    let value = match ty {
        SqlType::BigInt => Some(Value::Int64(number)),
        SqlType::Timestamp => Some(Value::Timestamp(number)),
        SqlType::Integer => small.map(Value::Int32),
        SqlType::Date => small.map(Value::Date),
        SqlType::Time => small.filter(|ms| (0..DAY_MS).contains(ms)).map(Value::Time),
        _ => return Err(mismatch(ty, "an integer")),
    };
    value.ok_or_else(|| out_of_range(ty))
}

#[cold]
pub(crate) fn out_of_range(ty: impl Display) -> FormatError {
    mismatch(ty, "a number beyond its range")
}

/// The same number with the scale of `DECIMAL(precision, scale)`. It never rounds.
pub(crate) fn fit(number: &Decimal, precision: u32, scale: u32) -> Outcome<Decimal> {
    let ty = SqlType::Decimal { precision, scale };
    // This check comes first, because `1e9999` is costly to write out.
    let whole_digits = i64::from(number.precision()) - i64::from(number.scale());
    if number.unscaled() != Some(0) && whole_digits > i64::from(precision) - i64::from(scale) {
        return Err(out_of_range(ty));
    }
    let scaled = number.rescale(scale.try_into().unwrap_or(i32::MAX));
    scaled.map_err(|_| mismatch(ty, "more digits after the point"))
}

/// The integer behind an integer or a time.
pub(crate) fn integer_of(value: &Value) -> Option<i64> {
    match *value {
        Value::Date(count) | Value::Time(count) => Some(count.into()),
        Value::Timestamp(count) => Some(count),
        _ => value.as_i64(),
    }
}

/// All NaNs become one, so that equal keys have equal bytes.
pub(crate) fn canonical(number: f64) -> f64 {
    if number.is_nan() { f64::NAN } else { number }
}

/// Appends the text that [`parse`] reads. Numbers look as Java prints them.
pub(crate) fn print_text(value: &Value, out: &mut Vec<u8>) -> Outcome {
    let start = out.len();
    match value {
        Value::String(text) => {
            out.extend_from_slice(text.as_bytes());
            return Ok(());
        }
        Value::Boolean(value) => print::boolean(*value, out),
        Value::Float32(number) => print::float32(*number, out),
        Value::Float64(number) => print::float64(*number, out),
        Value::Decimal(number) => _ = write!(out, "{number}"),
        Value::Bytes(bytes) => print::base64(bytes, out),
        _ => {
            let refuse = || mismatch("a value without parts", value.type_name());
            print::integer(integer_of(value).ok_or_else(refuse)?, out);
        }
    }
    // JSON has quotes around Base64, NaN and Infinity.
    if out.get(start) == Some(&b'"') {
        out.remove(start);
        out.pop();
    }
    Ok(())
}

/// The text of [`print_text`].
pub(crate) fn text(value: &Value) -> Outcome<String> {
    let mut out = Vec::new();
    print_text(value, &mut out)?;
    String::from_utf8(out).map_err(FormatError::value)
}
