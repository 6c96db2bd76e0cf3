//! A value as JSON that a query can read without the schema: decimals are numbers, and times are ISO 8601.

use super::fit::WHOLE_DOUBLE_MAX;
use super::scalar::{EPOCH, Moment, as_decimal};
use super::union::Branch;
use crate::item::{Item, Rules};
use crate::schema::Kind;
use headwater_formats::json::print;
use headwater_formats::{Decimal, FormatError, ONE_OF, Schema, Value, is_inline};
use jiff::SignedDuration;
use std::io::Write;

/// A decimal with a greater scale gets an exponent, so that a short record cannot become a huge text.
const PLAIN_SCALE_MAX: u32 = 64;

pub(crate) fn put_json(item: Item<'_>, out: &mut Vec<u8>) -> Result<(), FormatError> {
    let item = item.checked();
    let Item::Value(schema, value) = item else { return put_object(item, out) };
    if Moment::of(schema, value).and_then(|it| put_moment(it, out)).is_some() {
        return Ok(());
    } else if let Some(number) = as_decimal(schema, value) {
        let written = if number.scale().unsigned_abs() > PLAIN_SCALE_MAX {
            let unscaled = number.with_be_bytes(|it| Decimal::from_be_bytes(it, 0))?;
            write!(out, "{unscaled}e{}", -number.scale())
        } else {
            write!(out, "{number}")
        };
        return written.map_err(FormatError::value);
    } else if let Some(branch) =
        Branch::of(item).filter(|_| schema.and_then(Schema::name) == Some(ONE_OF))
    {
        return put_json(branch.item(), out);
    }
    let inner = schema.and_then(Schema::value_schema);
    match value {
        Value::Null => out.extend_from_slice(b"null"),
        Value::Boolean(it) => print::boolean(*it, out),
        Value::Float32(it) => print::float32(*it, out),
        // The record may have had an integer, whose last digits the shortest text of a double would change.
        Value::Float64(it) if (WHOLE_DOUBLE_MAX..=i64::MAX as f64).contains(&it.abs()) => {
            write!(out, "{it:.0}").map_err(FormatError::value)?
        }
        Value::Float64(it) => print::float64(*it, out),
        Value::String(it) if schema.is_some_and(is_inline) => out.extend_from_slice(it.as_bytes()),
        Value::String(it) => print::string(it, out),
        Value::Bytes(it) => print::base64(it, out),
        Value::Date(it) | Value::Time(it) => print::integer((*it).into(), out),
        Value::Timestamp(it) => print::integer(*it, out),
        Value::Array(items) => {
            put_array(items, out, |it, out| put_json(Item::Value(inner.as_deref(), it), out))?
        }
        Value::Map(entries) if !item.has_named_fields() => {
            let keys = schema.and_then(Schema::key_schema);
            put_array(entries, out, |(key, value), out| {
                put_array(
                    [Item::Value(keys.as_deref(), key), Item::Value(inner.as_deref(), value)],
                    out,
                    put_json,
                )
            })?;
        }
        _ => match value.as_i64() {
            Some(number) => print::integer(number, out),
            None => put_object(item, out)?,
        },
    }
    Ok(())
}

/// A struct leaves out its nulls, so a union shows only its chosen branch.
fn put_object(item: Item<'_>, out: &mut Vec<u8>) -> Result<(), FormatError> {
    out.push(b'{');
    let (start, is_map) = (out.len(), matches!(item, Item::Value(_, Value::Map(_))));
    item.each_field(Rules::default(), &mut |name, item| {
        if item.is_null() && !is_map {
            return Ok(());
        }
        out.extend((out.len() > start).then_some(b','));
        print::string(name, out);
        out.push(b':');
        put_json(item, out)
    })?;
    out.push(b'}');
    Ok(())
}

fn put_array<T>(
    items: impl IntoIterator<Item = T>,
    out: &mut Vec<u8>,
    put: impl Fn(T, &mut Vec<u8>) -> Result<(), FormatError>,
) -> Result<(), FormatError> {
    out.push(b'[');
    for (index, item) in items.into_iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        put(item, out)?;
    }
    out.push(b']');
    Ok(())
}

/// Writes nothing beyond the year 9999.
fn put_moment(moment: Moment, out: &mut Vec<u8>) -> Option<()> {
    const SECOND_NANOS: i128 = 1_000_000_000;
    let seconds =
        i64::try_from(moment.nanos / SECOND_NANOS).ok().filter(|it| it.unsigned_abs() < 1 << 40)?;
    let since = SignedDuration::new(seconds, (moment.nanos % SECOND_NANOS) as i32);
    let time = EPOCH.checked_add(since).ok()?;
    match moment.kind {
        Kind::Date => write!(out, "\"{}\"", time.date()),
        Kind::Time => write!(out, "\"{}\"", time.time()),
        Kind::Timestamp => write!(out, "\"{time}\""),
        _ => write!(out, "\"{time}Z\""),
    }
    .ok()
}
