//! Numbers as Java parses and prints them.

use crate::error::{Result, failure};
use headwater_connector::formats::json::JsonCodec;
use headwater_connector::formats::{Type, Value};
use std::str::FromStr;

/// Parses a number of the type `kind`.
pub(crate) fn parse(text: &str, kind: Type) -> Result<Value> {
    let number = match kind {
        Type::Int8 => text.parse().ok().map(Value::Int8),
        Type::Int16 => text.parse().ok().map(Value::Int16),
        Type::Int32 => text.parse().ok().map(Value::Int32),
        Type::Int64 => text.parse().ok().map(Value::Int64),
        Type::Float32 => float(text).map(Value::Float32),
        Type::Float64 => float(text).map(Value::Float64),
        _ => None,
    };
    number.ok_or_else(|| failure!("the text is not a number of the type {kind}"))
}

fn float<T: FromStr>(text: &str) -> Option<T> {
    let text = text.trim_matches(|it| it <= ' ');
    match text.strip_prefix(['+', '-']).unwrap_or(text) {
        "NaN" | "Infinity" => text.parse().ok(),
        digits if digits.starts_with(char::is_alphabetic) => None,
        _ => text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text).parse().ok(),
    }
}

/// Prints numbers and booleans. Connect's JSON has the same digits as Java's `toString`.
pub(crate) struct Printer(JsonCodec);

impl Default for Printer {
    fn default() -> Self {
        Self(JsonCodec::schemaless())
    }
}

impl Printer {
    pub fn print(&self, number: &Value) -> Result<Value> {
        let mut json = Vec::new();
        self.0.encode(number, &mut json)?;
        // JSON quotes NaN and the infinities.
        Ok(String::from_utf8_lossy(&json).trim_matches('"').into())
    }
}
