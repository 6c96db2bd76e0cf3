//! `CAST`: the pairs of types that it takes, and the conversion of a value.

use std::num::{IntErrorKind, ParseIntError};

use headwater_formats::{Decimal, Value};
use headwater_sql_syntax::SqlType;

use crate::clock::{self, DAY_MS};
use crate::order::{as_double, keep_last_of_each_key};
use crate::types::{field, is_time};
use crate::{EvalError, decimal, to_text};

/// Whether `CAST` takes this pair of types.
pub(crate) fn exists(from: &SqlType, to: &SqlType) -> bool {
    use SqlType::*;
    match (from, to) {
        (Bytes, _) | (_, Bytes) => from == to,
        (_, String) | (String, Boolean) | (Date, Timestamp) | (Timestamp, Date | Time) => true,
        (String, _) => to.is_number() || is_time(to),
        (Array(from), Array(to)) => exists(from, to),
        (Map(k1, v1), Map(k2, v2)) => exists(k1, k2) && exists(v1, v2),
        (Struct(from), Struct(to)) => {
            to.iter().all(|(name, to)| field(from, name).is_none_or(|(_, from)| exists(from, to)))
        }
        _ => from == to || (from.is_number() && to.is_number()),
    }
}

/// Converts a value as `CAST` does. A struct's fields are matched by name.
///
/// # Errors
/// A text does not have the form of the type, or a number is too large for it.
pub fn cast(value: &Value, from: &SqlType, to: &SqlType) -> Result<Value, EvalError> {
    cast_with(value, from, to, false)
}

/// As [`cast`]. With `wraps`, a number becomes an integer as in Java.
pub(crate) fn cast_with(
    value: &Value,
    from: &SqlType,
    to: &SqlType,
    wraps: bool,
) -> Result<Value, EvalError> {
    use SqlType as T;
    let cast = |value: &Value, from: &T, to: &T| cast_with(value, from, to, wraps);
    if value.is_null() || from == to {
        return Ok(value.clone());
    }
    Ok(match (value, from, to) {
        (_, _, T::String) => to_text(value, from).into(),
        (Value::String(text), ..) => parse(text.trim(), to)?,
        (Value::Date(days), _, T::Timestamp) => Value::Timestamp(i64::from(*days) * DAY_MS),
        (Value::Timestamp(ms), _, T::Time) => Value::Time(ms.rem_euclid(DAY_MS) as i32),
        (Value::Timestamp(ms), _, T::Date) => {
            Value::Date(ms.div_euclid(DAY_MS).try_into().map_err(|_| EvalError::overflow(to))?)
        }
        (Value::Array(items), T::Array(from), T::Array(to)) => {
            Value::Array(items.iter().map(|item| cast(item, from, to)).collect::<Result<_, _>>()?)
        }
        (Value::Map(entries), T::Map(k1, v1), T::Map(k2, v2)) => {
            let entry = |(k, v): &(_, _)| Ok((cast(k, k1, k2)?, cast(v, v1, v2)?));
            let mut entries = entries.iter().map(entry).collect::<Result<_, EvalError>>()?;
            if k1 != k2 {
                keep_last_of_each_key(&mut entries);
            }
            Value::Map(entries)
        }
        (Value::Struct(values), T::Struct(from), T::Struct(to)) => {
            let one = |(name, to): &(String, SqlType)| {
                let found = field(from, name).and_then(|(at, from)| Some((values.get(at)?, from)));
                found.map_or(Ok(Value::Null), |(value, from)| cast(value, from, to))
            };
            Value::Struct(to.iter().map(one).collect::<Result<_, _>>()?)
        }
        (_, _, T::Integer | T::BigInt) if !wraps => integer(value, to)?,
        _ => number(value, to)?,
    })
}

/// The whole part of a number as an `INTEGER` or a `BIGINT`.
pub(crate) fn integer(value: &Value, to: &SqlType) -> Result<Value, EvalError> {
    let whole = match value {
        Value::Decimal(number) => decimal::to_i64(number)?,
        Value::Float64(number) => i64::try_from(*number as i128).ok().filter(|_| !number.is_nan()),
        other => other.as_i64(),
    };
    match to {
        SqlType::Integer => whole.and_then(|whole| whole.try_into().ok()).map(Value::Int32),
        _ => whole.map(Value::Int64),
    }
    .ok_or_else(|| EvalError::overflow(to))
}

/// Converts a number as Java does: a double saturates, and an exact number keeps its low bits.
fn number(value: &Value, to: &SqlType) -> Result<Value, EvalError> {
    let refused = || EvalError::new(format!("a {} cannot become {to}", value.type_name()));
    let whole = || match value {
        Value::Decimal(number) => decimal::to_i64_wrapping(number),
        other => other.as_i64().ok_or_else(refused),
    };
    Ok(match (value, to) {
        (Value::Float64(number), SqlType::Integer) => Value::Int32(*number as i32),
        (Value::Float64(number), SqlType::BigInt) => Value::Int64(*number as i64),
        (_, SqlType::Integer) => Value::Int32(whole()? as i32),
        (_, SqlType::BigInt) => Value::Int64(whole()?),
        (_, SqlType::Double) => Value::Float64(as_double(value).ok_or_else(refused)?),
        (_, &SqlType::Decimal { precision, scale }) => {
            let exact = match value {
                Value::Decimal(number) => number.clone(),
                Value::Float64(number) => decimal::from_f64(*number)?,
                _ => Decimal::from(whole()?),
            };
            decimal::fit(&exact, precision, scale)?.into()
        }
        _ => return Err(refused()),
    })
}

fn parse(text: &str, to: &SqlType) -> Result<Value, EvalError> {
    let refused = || EvalError::new(format!("the text is not a value of type {to}"));
    let not_whole = |error: ParseIntError| match error.kind() {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => EvalError::overflow(to),
        _ => refused(),
    };
    Ok(match *to {
        SqlType::Boolean => Value::Boolean(parse_boolean(text) == Some(true)),
        SqlType::Integer => Value::Int32(text.parse().map_err(not_whole)?),
        SqlType::BigInt => Value::Int64(text.parse().map_err(not_whole)?),
        SqlType::Double => Value::Float64(text.parse().map_err(|_| refused())?),
        SqlType::Decimal { precision, scale } => {
            decimal::fit(&text.parse()?, precision, scale)?.into()
        }
        SqlType::Time => Value::Time(clock::parse_time(text)?),
        SqlType::Date => Value::Date(clock::parse_date(text)?),
        SqlType::Timestamp => Value::Timestamp(clock::parse_timestamp(text)?),
        _ => return Err(refused()),
    })
}

/// Reads `true`, `yes`, `false` or `no`, or the beginning of one, in any case.
pub(crate) fn parse_boolean(text: &str) -> Option<bool> {
    let begins = |word: &str| word.get(..text.len()).is_some_and(|w| w.eq_ignore_ascii_case(text));
    let words = [("true", true), ("yes", true), ("false", false), ("no", false)];
    words.into_iter().find(|(word, _)| !text.is_empty() && begins(word)).map(|(_, flag)| flag)
}
