//! Writes nested data as JSON. Times become texts by ISO 8601, and bytes become Base64.

use crate::form::Form;
use crate::text::{self, show};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use headwater_formats::{Schema, Value};

pub(crate) fn write(schema: &Schema, value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
    let mismatch = || text::mismatch(value);
    match (Form::of(schema).unwrap_or(Form::Plain), value) {
        (_, Value::Null) => out.extend(b"null"),
        (_, Value::String(text)) => string(text, out),
        (form @ Form::ScaledDecimal(..), _) => text::write(&form, value, out)?,
        (_, Value::Array(items)) => {
            let schema = schema.value_schema().ok_or_else(mismatch)?;
            out.push(b'[');
            for (place, item) in items.iter().enumerate() {
                out.extend((place > 0).then_some(b','));
                write(&schema, item, out)?;
            }
            out.push(b']');
        }
        (_, Value::Map(entries)) => {
            let schema = schema.value_schema().ok_or_else(mismatch)?;
            out.push(b'{');
            for (place, (key, value)) in entries.iter().enumerate() {
                member(place, &text::of(&Form::Plain, key)?, &schema, value, out)?;
            }
            out.push(b'}');
        }
        (_, Value::Struct(values)) => {
            out.push(b'{');
            for (field, value) in schema.fields().zip(values) {
                member(field.index(), field.name(), &field.schema(), value, out)?;
            }
            out.push(b'}');
        }
        (_, Value::Bytes(bytes)) => string(&BASE64_STANDARD.encode(bytes), out),
        (form @ (Form::Days | Form::Time(_) | Form::Timestamp(_)), _)
        | (form, Value::Date(_) | Value::Time(_) | Value::Timestamp(_)) => {
            let text = text::of(&form, value)?;
            match text.strip_suffix("+00") {
                Some(utc) => string(&format!("{}Z", utc.replace(' ', "T")), out),
                None => string(&text, out),
            }
        }
        _ => text::write(&Form::Plain, value, out)?,
    }
    Ok(())
}

fn member(
    place: usize,
    name: &str,
    schema: &Schema,
    value: &Value,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    out.extend((place > 0).then_some(b','));
    string(name, out);
    out.push(b':');
    write(schema, value, out)
}

fn string(text: &str, out: &mut Vec<u8>) {
    show(&serde_json::Value::from(text), out);
}

/// The numbers in a JSON text.
pub(crate) fn numbers(json: &str) -> impl Iterator<Item = &str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let is_outside = move |letter: char| {
        is_quoted ^= letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_quoted || !(letter.is_ascii_digit() || "+-.eE".contains(letter))
    };
    json.split(is_outside).filter(|token| token.contains(|it: char| it.is_ascii_digit()))
}
