//! Writes a [`Value`] as a body. Like Java, it writes each array and each map as one block.

use super::from_json::JsonEncoder;
use super::plan::{Op, Part, Plan};
use super::wire::{Result, deeper, put_bytes, put_count, put_decimal, put_long};
use crate::{ErrorKind, FormatError, Value};
use headwater_schemas::avro::model::NodeId;

pub(super) fn encode(plan: &Plan, value: &Value, out: &mut Vec<u8>) -> Result {
    nested(plan, plan.root, value, 0, out)
}

/// The loops over fields and items inline this function, and the other callers use `nested`.
#[inline(always)]
fn write(plan: &Plan, part: Part, value: &Value, depth: usize, out: &mut Vec<u8>) -> Result {
    if let Some(null_at) = part.null_at {
        if value.is_null() {
            out.push(null_at << 1);
            return Ok(());
        }
        out.push((null_at ^ 1) << 1);
    }
    if part.is(Part::STRING)
        && let Value::String(text) = value
    {
        return put_bytes(text.as_bytes(), None, out);
    } else if part.is(Part::INT32)
        && let Value::Int32(number) = value
    {
        put_long((*number).into(), out);
    } else if part.is(Part::INT64)
        && let Value::Int64(number) = value
    {
        put_long(*number, out);
    } else if part.is(Part::FLOAT64)
        && let Value::Float64(number) = value
    {
        out.extend_from_slice(&number.to_le_bytes());
    } else if part.is(Part::BOOLEAN)
        && let Value::Boolean(value) = value
    {
        out.push(u8::from(*value));
    } else if part.is(Part::TIMESTAMP)
        && let Value::Timestamp(number) = value
    {
        put_long(*number, out);
    } else if part.is(Part::RECORD)
        && let Value::Struct(values) = value
    {
        return record(plan, part.id, values, depth, out);
    } else {
        return uncommon(plan, part.id, value, depth, out);
    }
    Ok(())
}

fn nested(plan: &Plan, id: NodeId, value: &Value, depth: usize, out: &mut Vec<u8>) -> Result {
    write(plan, plan.part(id), value, depth, out)
}

fn record(plan: &Plan, id: NodeId, values: &[Value], depth: usize, out: &mut Vec<u8>) -> Result {
    let Op::Record(fields) = plan.op(id) else {
        return Ok(());
    };
    let depth = deeper(depth, ErrorKind::Value)?;
    if fields.len() != values.len() {
        return Err(wrong_count(fields.len(), values.len()));
    }
    // With `zip` the compiler keeps the loop's state in memory.
    for (index, value) in values.iter().enumerate() {
        let Some(field) = fields.get(index) else { break };
        if let Err(error) = write(plan, *field, value, depth, out) {
            let filled = if value.is_null() { default(plan, id, index, out) } else { None };
            filled.unwrap_or(Err(error)).map_err(|error| plan.in_field(error, id, index))?;
        }
    }
    Ok(())
}

/// Writes the default of a field. In Connect it stands in for null in a required field.
#[cold]
fn default(plan: &Plan, record: NodeId, index: usize, out: &mut Vec<u8>) -> Option<Result> {
    let field = plan.types().kind(record).fields().get(index)?;
    let default =
        field.default.as_ref().or(plan.types().node(field.node).property("connect.default"))?;
    Some(JsonEncoder::new(plan, 0).default(field.node, default, out))
}

fn uncommon(plan: &Plan, id: NodeId, value: &Value, depth: usize, out: &mut Vec<u8>) -> Result {
    let inner = || deeper(depth, ErrorKind::Value);
    match (plan.op(id), value) {
        (Op::Null, Value::Null) => {}
        (Op::Int8, Value::Int8(number)) => put_long((*number).into(), out),
        (Op::Int16, Value::Int16(number)) => put_long((*number).into(), out),
        (Op::Date, Value::Date(number)) | (Op::Time, Value::Time(number)) => {
            put_long((*number).into(), out);
        }
        (Op::Float32, Value::Float32(number)) => out.extend_from_slice(&number.to_le_bytes()),
        (Op::Bytes { size }, Value::Bytes(bytes)) => put_bytes(bytes, *size, out)?,
        (Op::Decimal { scale, size }, Value::Decimal(number)) => {
            put_decimal(number, *scale, *size, out)?
        }
        (Op::Enum(symbols), Value::String(symbol)) => put_count(symbols.position(symbol)?, out),
        (Op::Array(items), Value::Array(values)) => {
            let (items, depth) = (plan.part(*items), inner()?);
            block(values, out, |item, out| write(plan, items, item, depth, out))?;
        }
        (Op::Map(values), Value::Map(entries)) => {
            let depth = inner()?;
            block(entries, out, |(key, value), out| {
                let key =
                    key.as_str().ok_or_else(|| FormatError::mismatch("a string as key", key))?;
                put_bytes(key.as_bytes(), None, out)?;
                nested(plan, *values, value, depth, out)
            })?;
        }
        (Op::Entries { key, value }, Value::Map(entries)) => {
            let depth = inner()?;
            block(entries, out, |entry, out| {
                nested(plan, *key, &entry.0, depth, out)?;
                nested(plan, *value, &entry.1, depth, out)
            })?;
        }
        (Op::Union { null_at: Some(null_at), .. }, Value::Null) => put_count(*null_at, out),
        (Op::Union { members, .. }, Value::Struct(values)) if members.len() != values.len() => {
            return Err(wrong_count(members.len(), values.len()));
        }
        (Op::Union { null_at, members }, Value::Struct(values)) => {
            let mut set = members.iter().zip(values).enumerate().filter(|(_, it)| !it.1.is_null());
            match (set.next(), set.next(), null_at) {
                (Some((index, (member, value))), None, _) => {
                    put_count(index + usize::from(null_at.is_some_and(|at| at <= index)), out);
                    nested(plan, *member, value, inner()?, out).map_err(|error| {
                        error.in_field(plan.types().kind(*member).simple_name())
                    })?;
                }
                (None, _, Some(null_at)) => put_count(*null_at, out),
                _ => {
                    return Err(FormatError::value(
                        "exactly one field of a union must have a value",
                    ));
                }
            }
        }
        (op, _) => return Err(FormatError::mismatch(expected(op), value)),
    }
    Ok(())
}

#[inline]
fn block<T>(items: &[T], out: &mut Vec<u8>, write: impl Fn(&T, &mut Vec<u8>) -> Result) -> Result {
    if !items.is_empty() {
        put_count(items.len(), out);
    }
    for (index, item) in items.iter().enumerate() {
        write(item, out).map_err(|error| error.at_index(index))?;
    }
    out.push(0);
    Ok(())
}

#[cold]
fn wrong_count(expected: usize, found: usize) -> FormatError {
    FormatError::value(format_args!("expected {expected} fields, found {found}"))
}

fn expected(op: &Op) -> &'static str {
    match op {
        Op::Null | Op::Optional { .. } => "null",
        Op::Boolean => "boolean",
        Op::Int8 => "int8",
        Op::Int16 => "int16",
        Op::Int32 => "int32",
        Op::Int64 => "int64",
        Op::Float32 => "float32",
        Op::Float64 => "float64",
        Op::String | Op::Enum(_) => "string",
        Op::Date => "date",
        Op::Time => "time",
        Op::Timestamp => "timestamp",
        Op::Bytes { .. } => "bytes",
        Op::Decimal { .. } => "decimal",
        Op::Array(_) => "array",
        Op::Map(_) | Op::Entries { .. } => "map",
        Op::Record(_) | Op::Union { .. } => "struct",
    }
}
