//! Writes rows as JSON. A map is an object, so its keys become text.

use super::{Dialect, time};
use crate::scalar::{self, Outcome, mismatch};
use headwater_formats::Value;
use headwater_formats::json::print;
use headwater_sql_syntax::{Column, SqlType};

/// The writer of an object with columns.
pub(crate) struct JsonWriter {
    /// Each column, with the bytes before its value, such as `,"CITY":`.
    pub(super) columns: Vec<(Vec<u8>, Column)>,
}

impl JsonWriter {
    pub fn new(columns: &[Column]) -> Self {
        let with_head = |(index, column): (usize, &Column)| {
            let mut head = vec![if index == 0 { b'{' } else { b',' }];
            print::string(&column.name, &mut head);
            head.push(b':');
            (head, column.clone())
        };
        Self { columns: columns.iter().enumerate().map(with_head).collect() }
    }

    /// The row has one value for each column, and at least one.
    pub fn write(&self, row: &[Value], out: &mut Vec<u8>) -> Outcome {
        for ((head, column), value) in self.columns.iter().zip(row) {
            out.extend_from_slice(head);
            write_value(value, &column.ty, Dialect::Record, out)
                .map_err(|error| error.in_field(&column.name))?;
        }
        out.push(b'}');
        Ok(())
    }
}

/// Appends one value. The depth of `ty` bounds the recursion.
#[inline]
pub(crate) fn write_value(
    value: &Value,
    ty: &SqlType,
    dialect: Dialect,
    out: &mut Vec<u8>,
) -> Outcome {
    match value {
        Value::Null => out.extend_from_slice(b"null"),
        Value::String(text) => print::string(text, out),
        Value::Int32(number) => print::integer((*number).into(), out),
        Value::Int64(number) => print::integer(*number, out),
        Value::Float64(number) => print::float64(*number, out),
        Value::Bytes(bytes) => print::base64(bytes, out),
        Value::Array(_) | Value::Map(_) | Value::Struct(_) => nested(value, ty, dialect, out)?,
        _ => match (dialect == Dialect::Rest).then(|| time::text(value)).flatten() {
            Some(text) => print::string(&text, out),
            None => scalar::print_text(value, out)?,
        },
    }
    Ok(())
}

fn nested(value: &Value, ty: &SqlType, dialect: Dialect, out: &mut Vec<u8>) -> Outcome {
    let is_array = matches!(value, Value::Array(_));
    out.push(if is_array { b'[' } else { b'{' });
    let mut part = |name: Option<&str>, value, ty| {
        if let Some(name) = name {
            print::string(name, out);
            out.push(b':');
        }
        write_value(value, ty, dialect, out).map(|()| out.push(b','))
    };
    match (value, ty) {
        (Value::Array(items), SqlType::Array(ty)) => {
            items.iter().try_for_each(|item| part(None, item, ty))?;
        }
        (Value::Map(entries), SqlType::Map(key_type, ty)) => {
            for (key, value) in entries {
                match key.as_str() {
                    Some(key) => part(Some(key), value, ty)?,
                    None => part(Some(&key_text(key, key_type, dialect)?), value, ty)?,
                }
            }
        }
        (Value::Struct(values), SqlType::Struct(fields)) if values.len() == fields.len() => {
            for ((name, ty), value) in fields.iter().zip(values) {
                part(Some(name), value, ty).map_err(|error| error.in_field(name))?;
            }
        }
        _ => return Err(mismatch(ty, value.type_name())),
    }
    out.pop_if(|last| *last == b',');
    out.push(if is_array { b']' } else { b'}' });
    Ok(())
}

/// The name of a member for a key that is not a string.
fn key_text(key: &Value, ty: &SqlType, dialect: Dialect) -> Outcome<String> {
    let mut json = Vec::new();
    write_value(key, ty, dialect, &mut json)?;
    Ok(String::from_utf8_lossy(&json).trim_matches('"').to_owned())
}
