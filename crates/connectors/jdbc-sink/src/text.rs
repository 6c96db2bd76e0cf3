//! Writes values as texts. These are the forms that PostgreSQL reads, and MySQL's literals are made from them.

use crate::form::Form;
use crate::json;
use headwater_formats::time::date_of;
use headwater_formats::{Decimal, Value};
use std::fmt::{Arguments, Display};
use std::io::Write;

/// Debezium sends it for a large value that an update did not change.
pub(crate) const UNAVAILABLE: &str = "__debezium_unavailable_value";
/// Its form in an array of UUIDs.
const UNAVAILABLE_UUID: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";
/// Its form in an hstore that is sent as JSON.
const UNAVAILABLE_JSON: &str = r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#;

const NANOS_A_SECOND: u128 = 1_000_000_000;
const NANOS_A_DAY: i128 = 86_400_000_000_000;
/// Debezium's numbers for `infinity` and `-infinity`, in every unit.
const INFINITY: i64 = 9_223_372_036_825_200_000;
const MINUS_INFINITY: i64 = -9_223_372_036_832_400_000;
/// The same for a date.
const INFINITE_DAYS: [(i64, &str); 2] =
    [(2_146_033_979, "infinity"), (-2_147_472_691, "-infinity")];

pub(crate) fn is_unavailable(value: &Value) -> bool {
    let is_it = |value: &Value| match value {
        Value::String(text) => text == UNAVAILABLE || text == UNAVAILABLE_JSON,
        Value::Bytes(bytes) => bytes == UNAVAILABLE.as_bytes(),
        _ => false,
    };
    match value {
        Value::Array(items) => match items.as_slice() {
            [only] => is_it(only) || only.as_str() == Some(UNAVAILABLE_UUID),
            // An array of numbers has one item for each letter.
            _ => items.iter().map(Value::as_i64).eq(UNAVAILABLE.bytes().map(|it| Some(it.into()))),
        },
        Value::Map(entries) => matches!(entries.as_slice(), [(key, _)] if is_it(key)),
        _ => is_it(value),
    }
}

/// The text of a value that is not null.
pub(crate) fn of(form: &Form, value: &Value) -> Result<String, String> {
    let mut text = Vec::new();
    write(form, value, &mut text)?;
    String::from_utf8(text).map_err(|error| error.to_string())
}

/// Appends a value that is not null.
pub(crate) fn write(form: &Form, value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
    match (form, value, value.as_i64()) {
        (Form::Days, _, Some(days)) => date(days, out),
        (Form::Time(unit), _, Some(count)) => clock(nanos(count, *unit), out),
        (Form::Timestamp(unit), _, Some(count)) => timestamp(count, *unit, out),
        (Form::Micros, _, Some(count)) => put(out, format_args!("{count} microseconds")),
        (Form::Micros, Value::Float64(count), _) => put(out, format_args!("{count} microseconds")),
        (Form::Bits(length), Value::Bytes(bytes), _) => bits(bytes, *length, out),
        (Form::ScaledDecimal(scale, bytes), Value::Struct(fields), _) => {
            let (Some(Value::Int32(scale)), Some(Value::Bytes(bytes))) =
                (fields.get(*scale), fields.get(*bytes))
            else {
                return Err("the decimal lacks its scale or its value".to_owned());
            };
            show(&Decimal::from_be_bytes(bytes, *scale).map_err(|error| error.to_string())?, out);
        }
        (Form::Point(x, y), Value::Struct(fields), _) => {
            for (before, place) in [(b'(', x), (b',', y)] {
                out.push(before);
                write(&Form::Plain, fields.get(*place).unwrap_or(&Value::Null), out)?;
            }
            out.push(b')');
        }
        (Form::Array(form), Value::Array(items), _) => {
            out.push(b'{');
            for (place, item) in items.iter().enumerate() {
                out.extend((place > 0).then_some(b','));
                match item {
                    Value::Array(_) => write(form, item, out)?,
                    _ => quoted(form, item, out)?,
                }
            }
            out.push(b'}');
        }
        (Form::Hstore, Value::Map(entries), _) => {
            for (place, (key, value)) in entries.iter().enumerate() {
                out.extend((place > 0).then_some(b','));
                quoted(&Form::Plain, key, out)?;
                out.extend(b"=>");
                quoted(&Form::Plain, value, out)?;
            }
        }
        (Form::Json(schema), ..) => json::write(schema, value, out)?,
        (.., Some(number)) => show(&number, out),
        (Form::Zoned, Value::String(text), _) => zoned(text, out),
        (_, Value::String(text), _) => out.extend_from_slice(text.as_bytes()),
        (_, Value::Boolean(truth), _) => show(truth, out),
        (_, Value::Float32(number), _) => float(number, f64::from(*number), out),
        (_, Value::Float64(number), _) => float(number, *number, out),
        (_, Value::Decimal(number), _) => show(number, out),
        (_, Value::Date(days), _) => date((*days).into(), out),
        (_, Value::Time(millis), _) => clock(nanos((*millis).into(), 1_000_000), out),
        (_, Value::Timestamp(millis), _) => timestamp(*millis, 1_000_000, out),
        (_, Value::Bytes(bytes), _) => {
            let digit = |half: u8| half + if half < 10 { b'0' } else { b'a' - 10 };
            out.extend(b"\\x");
            out.extend(bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]));
        }
        _ => return Err(mismatch(value)),
    }
    Ok(())
}

pub(crate) fn mismatch(value: &Value) -> String {
    format!("a {} does not fit the schema", value.type_name())
}

fn put(out: &mut Vec<u8>, text: Arguments<'_>) {
    // A vector takes every write.
    drop(out.write_fmt(text));
}

pub(crate) fn show(value: &impl Display, out: &mut Vec<u8>) {
    put(out, format_args!("{value}"));
}

fn float(number: &impl Display, wide: f64, out: &mut Vec<u8>) {
    match wide {
        f64::INFINITY => out.extend(b"Infinity"),
        f64::NEG_INFINITY => out.extend(b"-Infinity"),
        _ => show(number, out),
    }
}

/// An item of an array or of an hstore.
fn quoted(form: &Form, value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
    if value.is_null() {
        out.extend(b"NULL");
        return Ok(());
    }
    let mut text = Vec::new();
    write(form, value, &mut text)?;
    out.push(b'"');
    for byte in text {
        out.extend(matches!(byte, b'"' | b'\\').then_some(b'\\'));
        out.push(byte);
    }
    out.push(b'"');
    Ok(())
}

/// The lowest byte comes first, and leading zeros may be missing.
fn bits(bytes: &[u8], length: Option<usize>, out: &mut Vec<u8>) {
    let is_set = |bit: &usize| bytes.get(bit / 8).is_some_and(|byte| byte >> (bit % 8) & 1 == 1);
    let needed = (0..bytes.len() * 8).rfind(is_set).map_or(bytes.len().min(1), |bit| bit + 1);
    let places = (0..needed.max(length.unwrap_or(0))).rev();
    out.extend(places.map(|bit| if is_set(&bit) { b'1' } else { b'0' }));
}

fn nanos(count: i64, unit: i64) -> i128 {
    i128::from(count) * i128::from(unit)
}

/// MySQL's times may be negative, and longer than a day.
fn clock(nanos: i128, out: &mut Vec<u8>) {
    out.extend((nanos < 0).then_some(b'-'));
    let nanos = nanos.unsigned_abs();
    let (seconds, fraction) = (nanos / NANOS_A_SECOND, nanos % NANOS_A_SECOND);
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    let (fraction, digits) =
        if fraction % 1000 == 0 { (fraction / 1000, 6) } else { (fraction, 9) };
    put(out, format_args!("{hour:02}:{minute:02}:{second:02}.{fraction:0digits$}"));
}

fn zoned(text: &str, out: &mut Vec<u8>) {
    let early = text.strip_prefix('-').or_else(|| text.starts_with("0000-").then_some(text));
    let early = early.and_then(|text| text.split_once('-'));
    match early.and_then(|(year, rest)| Some((year.parse::<u16>().ok()?, rest))) {
        Some((year, rest)) => put(out, format_args!("{:04}-{rest} BC", u32::from(year) + 1)),
        None => out.extend(text.trim_start_matches('+').as_bytes()),
    }
}

fn date(days: i64, out: &mut Vec<u8>) {
    let end = match INFINITE_DAYS.iter().find(|(infinite, _)| *infinite == days) {
        Some((_, word)) => word,
        None => day(days.into(), out),
    };
    out.extend(end.as_bytes());
}

fn timestamp(count: i64, unit: i64, out: &mut Vec<u8>) {
    if count >= INFINITY || count <= MINUS_INFINITY {
        return show(&if count > 0 { "infinity" } else { "-infinity" }, out);
    }
    let nanos = nanos(count, unit);
    let era = day(nanos.div_euclid(NANOS_A_DAY), out);
    out.push(b' ');
    clock(nanos.rem_euclid(NANOS_A_DAY), out);
    put(out, format_args!("+00{era}"));
}

/// Writes the Gregorian date, and returns the era, which ends the value.
fn day(since_1970: i128, out: &mut Vec<u8>) -> &'static str {
    let (year, month, day) = date_of(since_1970);
    let (year, era) = if year > 0 { (year, "") } else { (1 - year, " BC") };
    put(out, format_args!("{year:04}-{month:02}-{day:02}"));
    era
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_the_servers_text() {
        let texts = Value::Array(vec!["a\"\\,".into(), Value::Null, "NULL".into()]);
        let map = Value::Map(vec![("a\"".into(), 1.into()), ("b".into(), Value::Null)]);
        for (form, value, expected) in [
            (Form::Plain, Value::Date(19_782), "2024-02-29"),
            (Form::Days, (-719_163).into(), "0001-12-31 BC"),
            (Form::Timestamp(1000), (-1i64).into(), "1969-12-31 23:59:59.999999+00"),
            (Form::Timestamp(1000), MINUS_INFINITY.into(), "-infinity"),
            (Form::Days, 2_146_033_979.into(), "infinity"),
            (Form::Zoned, "-0043-03-15T12:00:00Z".into(), "0044-03-15T12:00:00Z BC"),
            (Form::Zoned, "+12345-01-01T00:00:00Z".into(), "12345-01-01T00:00:00Z"),
            (Form::Zoned, "-infinity".into(), "-infinity"),
            (Form::Time(1000), 86_400_000_000i64.into(), "24:00:00.000000"),
            (Form::Plain, f32::NEG_INFINITY.into(), "-Infinity"),
            (Form::Bits(Some(10)), Value::Bytes(vec![5, 1].into()), "0100000101"),
            (Form::Plain, Value::Bytes(vec![0, 0xaf].into()), "\\x00af"),
            (Form::Array(Form::Plain.into()), texts, r#"{"a\"\\,",NULL,"NULL"}"#),
            (Form::Hstore, map, r#""a\""=>"1","b"=>NULL"#),
            (Form::Time(1), (-1i64).into(), "-00:00:00.000000001"),
        ] {
            assert_eq!(of(&form, &value).unwrap(), expected);
        }
    }
}
