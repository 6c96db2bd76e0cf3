//! Converts between Connect's logical types and the fields of the messages that carry them.

use super::plan::{MessagePlan, Role};
use super::wire::{VARINT, put_bytes, put_key, put_varint};
use crate::{Decimal, FormatError, Value};
use jiff::SignedDuration;
use jiff::civil::{Date, Time, date};
use std::ops::RangeInclusive;

const EPOCH: Date = date(1970, 1, 1);
const DAY_SECONDS: i64 = 86_400;
const MILLISECOND_NANOS: i64 = 1_000_000;

/// The seconds of a valid `google.protobuf.Timestamp`: the years 1 to 9999.
const TIMESTAMP_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;

/// The value of a message with these fields. Times lose the digits below their unit.
pub(super) fn from_fields(role: Role, fields: &mut [Value]) -> Result<Value, FormatError> {
    use Value::{Int32, Int64};
    let small = |number: i32| i8::try_from(number).unwrap_or(-1);
    let value = match (role, &mut *fields) {
        (Role::Wrapper, [only]) => Some(std::mem::take(only)),
        (Role::Timestamp, &mut [Int64(seconds), Int32(nanos @ 0..1_000_000_000)]) => {
            let millis = || seconds * 1000 + i64::from(nanos) / MILLISECOND_NANOS;
            TIMESTAMP_SECONDS.contains(&seconds).then(millis).map(Value::Timestamp)
        }
        (Role::TimestampMicros, &mut [Int64(seconds), Int32(nanos @ 0..1_000_000_000)]) => {
            let micros = || seconds * 1_000_000 + i64::from(nanos) / 1000;
            TIMESTAMP_SECONDS.contains(&seconds).then(micros).map(Int64)
        }
        (Role::Date, &mut [Int32(year @ 1..=9999), Int32(month), Int32(day)]) => {
            let date = Date::new(year as i16, small(month), small(day)).ok();
            date.map(|it| Value::Date((it.duration_since(EPOCH).as_secs() / DAY_SECONDS) as i32))
        }
        (
            Role::Time | Role::TimeMicros,
            &mut [Int32(hours), Int32(minutes), Int32(seconds), Int32(nanos)],
        ) => {
            let time = Time::new(small(hours), small(minutes), small(seconds), nanos).ok();
            time.map(|it| it.duration_since(Time::midnight())).map(|since| match role {
                Role::Time => Value::Time(since.as_millis() as i32),
                _ => Int64(since.as_micros() as i64),
            })
        }
        (Role::Decimal, [Value::Bytes(unscaled), _, Int32(scale)]) => {
            let unscaled = if unscaled.is_empty() { &[0][..] } else { unscaled };
            Some(Value::Decimal(Decimal::from_be_bytes(unscaled, *scale)?))
        }
        _ => None,
    };
    value.ok_or_else(|| {
        let numbers: Vec<_> = fields.iter().filter_map(Value::as_i64).collect();
        FormatError::data(format_args!("{numbers:?} is not a valid {}", name(role)))
    })
}

/// As [`from_fields`], but microseconds keep their fraction. A message without such a value, such as a date
/// without a year, becomes a map of its fields.
pub(super) fn with_all_digits(
    role: Role,
    message: &MessagePlan,
    fields: &mut [Value],
) -> Result<Value, FormatError> {
    let nanos = fields.last().and_then(Value::as_i64).unwrap_or(0) % 1000;
    match (role, from_fields(role, fields)) {
        (Role::TimestampMicros | Role::TimeMicros, Ok(Value::Int64(micros))) if nanos != 0 => {
            Decimal::new(i128::from(micros) * 1000 + i128::from(nanos), 3).map(Value::Decimal)
        }
        (_, Ok(value)) => Ok(value),
        (_, Err(_)) => {
            let names = message.fields.iter().map(|it| Value::from(it.name.as_str()));
            Ok(Value::Map(names.zip(fields.iter_mut().map(std::mem::take)).collect()))
        }
    }
}

/// Writes the fields of the message for a timestamp, a date, a time or a decimal.
pub(super) fn put_fields(role: Role, value: &Value, out: &mut Vec<u8>) -> Result<(), FormatError> {
    let beyond =
        || FormatError::value(format_args!("the {} is beyond Protobuf's range", name(role)));
    let numbers = match (role, value) {
        (Role::Timestamp, Value::Timestamp(millis)) => {
            let seconds = Some(millis.div_euclid(1000)).filter(|it| TIMESTAMP_SECONDS.contains(it));
            [seconds.ok_or_else(beyond)?, millis.rem_euclid(1000) * MILLISECOND_NANOS, 0, 0]
        }
        (Role::Date, &Value::Date(days)) => {
            let date = EPOCH.checked_add(SignedDuration::from_secs(i64::from(days) * DAY_SECONDS));
            let date = date.ok().filter(|date| date.year() > 0).ok_or_else(beyond)?;
            [date.year().into(), date.month().into(), date.day().into(), 0]
        }
        (Role::Time, &Value::Time(millis @ 0..86_400_000)) => {
            let (seconds, millis) = (i64::from(millis / 1000), i64::from(millis % 1000));
            [seconds / 3600, seconds / 60 % 60, seconds % 60, millis * MILLISECOND_NANOS]
        }
        (Role::Time, Value::Time(_)) => return Err(beyond()),
        // The message holds the scale, so a decimal keeps its own.
        (Role::Decimal, Value::Decimal(decimal)) => {
            decimal.with_be_bytes(|bytes| put_bytes(1, bytes, out));
            [0, decimal.precision().into(), decimal.scale().into(), 0]
        }
        _ => return Err(FormatError::mismatch(name(role), value)),
    };
    for (field, number) in (1..).zip(numbers).filter(|(_, number)| *number != 0) {
        put_key(field, VARINT, out);
        put_varint(number as u64, out);
    }
    Ok(())
}

fn name(role: Role) -> &'static str {
    match role {
        Role::Timestamp | Role::TimestampMicros => "timestamp",
        Role::Date => "date",
        Role::Time | Role::TimeMicros => "time",
        Role::Decimal => "decimal",
        Role::Struct | Role::Wrapper | Role::Json => "struct",
    }
}
