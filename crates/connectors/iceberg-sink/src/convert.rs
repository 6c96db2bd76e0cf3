//! Converts a value to the type of its column. A conversion that would change a whole number or a decimal fails.

use crate::item::text;
use crate::schema::{Kind, decimal_bytes};
use headwater_formats::time::{DAY_NANOS, in_unit, unit_nanos};
use headwater_formats::{Decimal, FormatError, Logical, Schema, Value};
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::Offset;
use std::str::FromStr;

pub(crate) const DAY_MICROS: i64 = 86_400_000_000;

/// The greatest precisions that Iceberg stores in 32 and in 64 bits.
pub(crate) const INT_DIGITS: u32 = 9;
pub(crate) const LONG_DIGITS: u32 = 18;

/// Appends a value that is not null, in the form that the column writer takes.
pub(crate) fn put(
    kind: Kind,
    schema: Option<&Schema>,
    value: &Value,
    out: &mut Vec<u8>,
) -> Result<(), FormatError> {
    let unsigned = match value {
        Value::Int64(bits) if *bits < 0 && schema.is_some_and(is_unsigned) => {
            Some(Value::Decimal(Decimal::new(bits.cast_unsigned().into(), 0)?))
        }
        _ => None,
    };
    try_put(kind, schema, unsigned.as_ref().unwrap_or(value), out)
        .ok_or_else(|| misfit(kind, value.type_name()))
}

/// Whether [`put`] would succeed, for a value that is no `uint64` beyond the range of a `long`.
pub(crate) fn can_put(kind: Kind, schema: Option<&Schema>, value: &Value) -> bool {
    try_put(kind, schema, value, &mut Nowhere).is_some()
}

/// As [`can_put`], but text such as `01234`, `1e3` or `1.10` is no number, because the number would print differently.
pub(crate) fn can_convert(kind: Kind, schema: Option<&Schema>, value: &Value) -> bool {
    let keeps_text = |text: &str| match kind {
        Kind::Int | Kind::Long => prints_same::<i64>(text),
        Kind::Float => prints_same::<f32>(text),
        Kind::Double => prints_same::<f64>(text),
        Kind::Decimal { .. } => prints_same::<Decimal>(text),
        _ => true,
    };
    value.as_str().is_none_or(keeps_text) && can_put(kind, schema, value)
}

fn prints_same<T: FromStr + ToString>(text: &str) -> bool {
    text.parse::<T>().is_ok_and(|it| it.to_string() == text)
}

trait Output: Extend<u8> + for<'a> Extend<&'a u8> {}

impl Output for Vec<u8> {}
impl Output for Nowhere {}

struct Nowhere;

impl<T> Extend<T> for Nowhere {
    fn extend<I: IntoIterator<Item = T>>(&mut self, _: I) {}
}

/// Whether an `int64` holds the bits of Protobuf's `uint64` or `fixed64`.
pub(crate) fn is_unsigned(schema: &Schema) -> bool {
    matches!(schema.parameter("io.confluent.connect.protobuf.Type"), Some("uint64" | "fixed64"))
}

pub(crate) fn misfit(kind: Kind, found: &str) -> FormatError {
    FormatError::value(format_args!("this {found} does not fit the column's type {kind}"))
}

fn try_put(
    kind: Kind,
    schema: Option<&Schema>,
    value: &Value,
    out: &mut impl Output,
) -> Option<()> {
    match (kind, value) {
        (Kind::Boolean, Value::Boolean(it)) => out.extend([u8::from(*it)]),
        (Kind::Boolean, _) => out.extend([u8::from(value.as_str()?.parse::<bool>().ok()?)]),
        (Kind::Int, _) => out.extend(i32::try_from(whole(value)?).ok()?.to_le_bytes()),
        (Kind::Long, Value::Time(ms)) => out.extend((i64::from(*ms) * 1000).to_le_bytes()),
        (Kind::Long, _) => out.extend(whole(value)?.to_le_bytes()),
        (Kind::Float, _) => {
            let number = real(value)?;
            let narrow = Some(number as f32).filter(|it| it.is_finite() == number.is_finite())?;
            out.extend(narrow.to_le_bytes());
        }
        (Kind::Double, _) => out.extend(real(value)?.to_le_bytes()),
        (Kind::Decimal { precision, scale }, _) => {
            let number = exact(value)?.rescale(scale.cast_signed()).ok()?;
            let unscaled = number.unscaled().filter(|_| number.precision() <= precision)?;
            match precision {
                ..=INT_DIGITS => out.extend(i32::try_from(unscaled).ok()?.to_le_bytes()),
                _ if precision <= LONG_DIGITS => {
                    out.extend(i64::try_from(unscaled).ok()?.to_le_bytes())
                }
                _ => put_bytes(unscaled.to_be_bytes().get(16 - decimal_bytes(precision)..)?, out)?,
            }
        }
        (Kind::Date, _) => {
            let days = match value {
                Value::Date(days) => (*days).into(),
                Value::Timestamp(ms) => ms.div_euclid(DAY_MICROS / 1000),
                Value::String(it) => utc(it.parse::<Date>().ok()?.into())? / DAY_MICROS,
                _ if schema.and_then(unit_nanos).is_some() => {
                    in_unit(schema, value.as_i64()?, DAY_NANOS)?
                }
                _ => value.as_i64()?,
            };
            out.extend(i32::try_from(days).ok()?.to_le_bytes());
        }
        (Kind::Time, _) => {
            let micros = match value {
                Value::Time(ms) => i64::from(*ms) * 1000,
                Value::String(it) => {
                    let since = it.parse::<Time>().ok()?.duration_since(Time::midnight());
                    since.as_micros().try_into().ok()?
                }
                _ => micros(schema, value.as_i64()?)?,
            };
            out.extend((0..DAY_MICROS).contains(&micros).then_some(micros)?.to_le_bytes());
        }
        (Kind::Timestamp | Kind::TimestampTz, _) => {
            let micros = match value {
                Value::Timestamp(ms) => ms.checked_mul(1000)?,
                Value::Date(days) => i64::from(*days).checked_mul(DAY_MICROS)?,
                Value::String(it) => parse_time(it, kind)?,
                _ => micros(schema, value.as_i64()?)?,
            };
            out.extend(micros.to_le_bytes());
        }
        (Kind::String | Kind::Binary, Value::String(it)) => put_bytes(it.as_bytes(), out)?,
        (Kind::String, _) => put_bytes(text(schema, value).ok()?.as_bytes(), out)?,
        (Kind::Uuid, Value::String(it)) => {
            let digits =
                Some(it.replace('-', "")).filter(|it| it.len() == 32 && !it.starts_with('+'))?;
            put_bytes(&u128::from_str_radix(&digits, 16).ok()?.to_be_bytes(), out)?;
        }
        (Kind::Uuid, Value::Bytes(it)) if it.len() == 16 => put_bytes(it, out)?,
        (Kind::Fixed(length), Value::Bytes(it)) if it.len() == usize::from(length) => {
            put_bytes(it, out)?
        }
        (Kind::Binary, Value::Bytes(it)) => put_bytes(it, out)?,
        _ => return None,
    }
    Some(())
}

fn put_bytes(bytes: &[u8], out: &mut impl Output) -> Option<()> {
    out.extend(i32::try_from(bytes.len()).ok()?.to_le_bytes());
    out.extend(bytes);
    Some(())
}

fn whole(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| exact(value)?.rescale(0).ok()?.unscaled()?.try_into().ok())
}

fn real(value: &Value) -> Option<f64> {
    match value {
        Value::Float32(it) => Some((*it).into()),
        Value::Float64(it) => Some(*it),
        Value::String(it) => it.parse().ok(),
        Value::Decimal(it) => it.to_string().parse().ok(),
        _ => value.as_i64().filter(|it| *it as f64 as i128 == i128::from(*it)).map(|it| it as f64),
    }
}

fn exact(value: &Value) -> Option<Decimal> {
    match value {
        Value::Decimal(it) => Some(it.clone()),
        Value::Float32(it) => it.to_string().parse().ok(),
        Value::Float64(it) => it.to_string().parse().ok(),
        Value::String(it) => it.parse().ok(),
        _ => value.as_i64().map(Decimal::from),
    }
}

/// The kind and the unit of one of Avro's times that Connect has no type for.
pub(crate) fn time_unit(schema: &Schema) -> Option<(&str, &str)> {
    schema.parameter(Logical::AVRO_TIME)?.rsplit_once('-')
}

/// A number counts milliseconds, unless its schema says otherwise.
fn micros(schema: Option<&Schema>, number: i64) -> Option<i64> {
    in_unit(schema, number, 1000)
}

/// A column without a zone keeps the local time. Text without an offset is in UTC.
fn parse_time(text: &str, kind: Kind) -> Option<i64> {
    let instant = || Some(text.parse::<jiff::Timestamp>().ok()?.as_microsecond());
    let local = || utc(text.parse().ok()?);
    if kind == Kind::TimestampTz { instant().or_else(local) } else { local().or_else(instant) }
}

fn utc(time: DateTime) -> Option<i64> {
    Some(Offset::UTC.to_timestamp(time).ok()?.as_microsecond())
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_formats::{SchemaBuilder, Type};

    #[test]
    fn the_schema_gives_the_unit_and_the_sign() {
        let (time, proto) = (Logical::AVRO_TIME, "io.confluent.connect.protobuf.Type");
        for (kind, name, text, number, expected) in [
            (Kind::TimestampTz, time, "timestamp-micros", 1_000_001, Some(1_000_001)),
            (Kind::Timestamp, time, "local-timestamp-micros", -1, Some(-1)),
            (Kind::Timestamp, time, "local-timestamp-millis", 7, Some(7000)),
            (Kind::Time, time, "time-micros", 1, Some(1)),
            (Kind::Long, proto, "sfixed64", -1, Some(-1)),
            (Kind::Long, proto, "fixed64", -1, None),
        ] {
            let schema = SchemaBuilder::new(Type::Int64).parameter(name, text).build().unwrap();
            let mut out = Vec::new();
            let found = put(kind, Some(&schema), &Value::Int64(number), &mut out).ok();
            let found = found.map(|()| i64::from_le_bytes(out.try_into().unwrap()));
            assert_eq!(found, expected, "{text}");
        }
    }

    #[test]
    fn debeziums_times_keep_their_unit() {
        let stored = |kind, name: &str, value: Value| {
            let of = if matches!(value, Value::Int32(_)) { Type::Int32 } else { Type::Int64 };
            let schema = SchemaBuilder::new(of).name(format!("io.debezium.time.{name}"));
            let mut out = Vec::new();
            put(kind, Some(&schema.build().unwrap()), &value, &mut out).unwrap();
            out
        };
        assert_eq!(stored(Kind::Timestamp, "Date", 2.into()), (2 * DAY_MICROS).to_le_bytes());
        assert_eq!(stored(Kind::Date, "Date", 2.into()), 2_i32.to_le_bytes());
        assert_eq!(stored(Kind::Date, "MicroTimestamp", DAY_MICROS.into()), 1_i32.to_le_bytes());
        assert_eq!(stored(Kind::Timestamp, "NanoTimestamp", 7999_i64.into()), 7_i64.to_le_bytes());
    }

    #[test]
    fn a_value_is_converted_exactly_or_refused() {
        let cents = Kind::Decimal { precision: 12, scale: 2 };
        for (kind, value, expected) in [
            (Kind::Long, Value::from(3.0), Some(3)),
            (Kind::Long, 3.5.into(), None),
            (Kind::Long, "x".into(), None),
            (Kind::Long, f64::NAN.into(), None),
            (Kind::Double, i64::MAX.into(), None),
            (cents, 14.2.into(), Some(1420)),
            (cents, "0.001".into(), None),
            (cents, 10_000_000_000_i64.into(), None),
            (Kind::Time, "22:31:08".into(), Some(81_068_000_000)),
            (Kind::Time, Value::Time(-1), None),
            (Kind::TimestampTz, "1970-01-01T02:00:01+02:00".into(), Some(1_000_000)),
            (Kind::TimestampTz, "1970-01-01 00:00:01".into(), Some(1_000_000)),
            (Kind::Timestamp, "1970-01-01T00:00:01+02:00".into(), Some(1_000_000)),
            (Kind::TimestampTz, 5_i64.into(), Some(5000)),
            (Kind::TimestampTz, i64::MAX.into(), None),
        ] {
            let mut out = Vec::new();
            let found = put(kind, None, &value, &mut out).ok();
            let found = found.map(|()| i64::from_le_bytes(out.try_into().unwrap()));
            assert_eq!(found, expected, "{kind} {value:?}");
        }
    }
}
