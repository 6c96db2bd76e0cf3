//! Compares a row of a Protobuf answer with a message in Protobuf's text format.
//!
//! The text has one field on each line, as Java prints it. A missing field has its default value.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use headwater_formats::Value;
use headwater_schemas::json::Json;
use headwater_sql_expr::equal;
use headwater_sql_formats::{Format, FormatSpec, Layout, MemoryRegistry, Part, Registry};
use headwater_sql_syntax::{Column, SqlType};
use std::str::Lines;
use std::sync::Arc;

/// Whether `row`, a member of the answer, holds the message that `text` describes.
pub(crate) fn is_row(text: &str, row: &Json, columns: &[Column]) -> bool {
    let fields: Vec<_> = columns.iter().map(|it| (it.name.clone(), it.ty.clone())).collect();
    let both = message(&mut text.lines(), &fields).zip(decode(row, columns));
    both.is_some_and(|(expected, actual)| equal(&Value::Struct(expected), &Value::Struct(actual)))
}

fn decode(row: &Json, columns: &[Column]) -> Option<Vec<Value>> {
    let bytes = Bytes::from(STANDARD.decode(row.get("protobufBytes")?.as_str()?).ok()?);
    let (spec, mut values) = (&FormatSpec::new(Format::ProtobufNosr), Vec::new());
    let unused: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
    let reader = Layout { topic: "", part: Part::Value, spec, columns }.reader(&unused).ok()?;
    reader.read(&bytes, &mut values).ok().map(|_| values)
}

/// Reads fields up to the closing brace, or to the end.
fn message(lines: &mut Lines<'_>, fields: &[(String, SqlType)]) -> Option<Vec<Value>> {
    let mut values: Vec<Value> = fields.iter().map(|(_, ty)| default(ty)).collect();
    while let Some(line) = lines.next().map(str::trim).filter(|line| *line != "}") {
        let (name, text) = line.split_once([':', ' '])?;
        let ((_, ty), slot) =
            fields.iter().zip(&mut values).find(|((field, _), _)| field == name)?;
        match (ty, slot) {
            (SqlType::Array(ty), Value::Array(items)) => items.push(value(text.trim(), lines, ty)?),
            (SqlType::Map(key, value), Value::Map(entries)) => {
                let pair = [("key".into(), (**key).clone()), ("value".into(), (**value).clone())];
                let [key, value] = message(lines, &pair)?.try_into().ok()?;
                entries.push((key, value));
            }
            (ty, slot) => *slot = value(text.trim(), lines, ty)?,
        }
    }
    Some(values)
}

fn value(text: &str, lines: &mut Lines<'_>, ty: &SqlType) -> Option<Value> {
    Some(match ty {
        SqlType::Boolean => Value::Boolean(text.parse().ok()?),
        SqlType::Integer => Value::Int32(text.parse().ok()?),
        SqlType::BigInt => Value::Int64(text.parse().ok()?),
        SqlType::Double => Value::Float64(text.parse().ok()?),
        SqlType::String => String::from_utf8(unquote(text)?).ok()?.into(),
        SqlType::Bytes => Bytes::from(unquote(text)?).into(),
        SqlType::Struct(fields) => Value::Struct(message(lines, fields)?),
        _ => return None,
    })
}

fn default(ty: &SqlType) -> Value {
    match ty {
        SqlType::Boolean => false.into(),
        SqlType::Integer | SqlType::BigInt | SqlType::Double => 0.into(),
        SqlType::String => "".into(),
        SqlType::Bytes => Bytes::new().into(),
        SqlType::Array(_) => Value::Array(Vec::new()),
        SqlType::Map(..) => Value::Map(Vec::new()),
        _ => Value::Null,
    }
}

/// The bytes of a text in quotes, with the escapes of C.
fn unquote(text: &str) -> Option<Vec<u8>> {
    let (mut rest, mut out) = (text.strip_prefix('"')?.strip_suffix('"')?.bytes(), Vec::new());
    while let Some(byte) = rest.next() {
        out.push(match (byte == b'\\').then(|| rest.next()).flatten() {
            None => byte,
            Some(first @ b'0'..=b'3') => {
                u8::from_str_radix(str::from_utf8(&[first, rest.next()?, rest.next()?]).ok()?, 8)
                    .ok()?
            }
            Some(letter) => match b"abtnvfr".iter().zip(7..).find(|(known, _)| **known == letter) {
                Some((_, control)) => control,
                None => letter,
            },
        });
    }
    Some(out)
}
