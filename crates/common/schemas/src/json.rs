//! A JSON tree that keeps the order of keys and the text of numbers.
//!
//! A registry finds a known schema by its text, so we must print a schema exactly as Jackson
//! prints it in Confluent's registry. The parser bounds the depth, so code may recurse on a tree.

mod number;
mod parse;

use std::fmt::{self, Write};

use crate::InvalidSchema;

/// A JSON value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Json {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number as it was written.
    Number(String),
    /// A string without its escapes.
    String(String),
    /// An array.
    Array(Vec<Json>),
    /// An object. A repeated key has its first position and its last value, as in Jackson.
    Object(Vec<(String, Json)>),
}

/// The Java type in which Jackson holds a number with a fraction or an exponent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Floats {
    /// `double`, as in Avro: `1.50` prints as `1.5`, and `1e7` as `1.0E7`.
    Double,
    /// `BigDecimal`, as in JSON Schema: `1.50` stays, and `1e7` prints as `1E+7`.
    Decimal,
    /// No conversion: the number prints as it was written.
    Verbatim,
}

impl Json {
    /// Parses strict JSON.
    ///
    /// # Errors
    /// The text is not one JSON value, or it exceeds a limit. The error names line and column.
    pub fn parse(text: &str) -> Result<Self, InvalidSchema> {
        parse::document::<false>(text)
    }

    /// Parses JSON that may hold `//` and `/* */` comments.
    ///
    /// # Errors
    /// As [`parse`](Self::parse).
    pub fn parse_with_comments(text: &str) -> Result<Self, InvalidSchema> {
        parse::document::<true>(text)
    }

    /// The member with this key, if this is an object. The search is linear.
    pub fn get(&self, key: &str) -> Option<&Json> {
        self.as_object()?.iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    /// The members, if this is an object.
    pub fn as_object(&self) -> Option<&[(String, Json)]> {
        if let Self::Object(members) = self { Some(members) } else { None }
    }

    /// The items, if this is an array.
    pub fn as_array(&self) -> Option<&[Json]> {
        if let Self::Array(items) = self { Some(items) } else { None }
    }

    /// The text, if this is a string.
    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    /// The value, if this is a boolean.
    pub fn as_bool(&self) -> Option<bool> {
        if let Self::Bool(value) = self { Some(*value) } else { None }
    }

    /// The value, if this is a number without fraction and exponent that fits.
    pub fn as_i64(&self) -> Option<i64> {
        if let Self::Number(text) = self { text.parse().ok() } else { None }
    }

    /// The nearest value, if this is a number.
    pub fn as_f64(&self) -> Option<f64> {
        if let Self::Number(text) = self { text.parse().ok() } else { None }
    }

    /// Whether this is a number without fraction and exponent, of any size.
    pub fn is_integer(&self) -> bool {
        matches!(self, Self::Number(text) if number::is_integer(text))
    }

    /// Whether this is `null`.
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Sorts the keys of every object as Java sorts strings: by UTF-16 code units.
    pub fn sort_keys(&mut self) {
        match self {
            Self::Array(items) => items.iter_mut().for_each(Self::sort_keys),
            Self::Object(members) => {
                members.sort_by(|(a, _), (b, _)| a.encode_utf16().cmp(b.encode_utf16()));
                members.iter_mut().for_each(|(_, value)| value.sort_keys());
            }
            _ => {}
        }
    }

    /// The compact text that Jackson prints.
    pub fn to_text(&self, floats: Floats) -> String {
        let mut out = String::new();
        self.write(floats, &mut out);
        out
    }

    /// Appends the compact text that Jackson prints.
    pub fn write(&self, floats: Floats, out: &mut String) {
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Self::Number(text) => number::write(text, floats, out),
            Self::String(text) => write_string(text, out),
            Self::Array(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    out.push_str(if index == 0 { "" } else { "," });
                    item.write(floats, out);
                }
                out.push(']');
            }
            Self::Object(members) => {
                out.push('{');
                for (index, (key, value)) in members.iter().enumerate() {
                    out.push_str(if index == 0 { "" } else { "," });
                    write_string(key, out);
                    out.push(':');
                    value.write(floats, out);
                }
                out.push('}');
            }
        }
    }

    /// The same value for `serde_json`. A number beyond `f64` becomes the nearest finite one.
    pub fn to_serde(&self) -> serde_json::Value {
        use serde_json::Value;
        match self {
            Self::Null => Value::Null,
            Self::Bool(value) => Value::Bool(*value),
            Self::Number(text) => match (text.parse::<i64>(), text.parse::<u64>()) {
                (Ok(signed), _) => signed.into(),
                (_, Ok(unsigned)) => unsigned.into(),
                _ => self.as_f64().map(|float| float.clamp(f64::MIN, f64::MAX)).into(),
            },
            Self::String(text) => Value::String(text.clone()),
            Self::Array(items) => items.iter().map(Self::to_serde).collect(),
            Self::Object(members) => {
                members.iter().map(|(key, value)| (key.clone(), value.to_serde())).collect()
            }
        }
    }
}

/// Prints compactly, with each number as it was written.
impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_text(Floats::Verbatim))
    }
}

/// Appends a string in quotes, escaped as Jackson escapes it.
pub fn write_string(text: &str, out: &mut String) {
    out.push('"');
    if !text.bytes().any(|byte| byte < b' ' || byte == b'"' || byte == b'\\') {
        out.push_str(text);
    } else {
        for character in text.chars() {
            match character {
                '"' => out.push_str("\\\""),
                '\\' => out.push_str("\\\\"),
                '\u{8}' => out.push_str("\\b"),
                '\u{c}' => out.push_str("\\f"),
                '\n' => out.push_str("\\n"),
                '\r' => out.push_str("\\r"),
                '\t' => out.push_str("\\t"),
                // Writing to a String cannot fail.
                '\0'..' ' => _ = write!(out, "\\u{:04X}", u32::from(character)),
                _ => out.push(character),
            }
        }
    }
    out.push('"');
}
