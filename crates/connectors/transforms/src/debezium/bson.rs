//! Reads MongoDB's Extended JSON, in its old and its new form.

use super::shape::narrow;
use crate::data::{Entries, at, entries, entry};
use crate::error::{Result, failure};
use crate::java::date_format::DateFormat;
use crate::java::number::{self, Printer};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_connector::ByteString;
use headwater_connector::formats::json::JsonCodec;
use headwater_connector::formats::{Type, Value};

pub(super) struct Reader {
    json: JsonCodec,
    seconds: DateFormat,
    /// An array becomes an object with the fields `_0`, `_1` and so on.
    numbers_items: bool,
}

impl Reader {
    pub fn new(numbers_items: bool) -> Result<Self, String> {
        let seconds = DateFormat::new("yyyy-MM-dd'T'HH:mm:ssXXX")?;
        Ok(Self { json: JsonCodec::schemaless(), seconds, numbers_items })
    }

    pub fn read(&self, text: &ByteString) -> Result<Value> {
        let mut value = self.parse(text)?;
        self.convert(&mut value)?;
        Ok(value)
    }

    /// A document's field `name` in the canonical form, indented as Java's driver does it.
    pub fn indented(&self, document: &ByteString, name: &str) -> Result<String> {
        let mut value = entry(entries(&mut self.parse(document)?)?, name).clone();
        self.make_canonical(&mut value)?;
        let mut out = Vec::new();
        self.indent(&value, 0, &mut out)?;
        Ok(String::from_utf8_lossy(&out).into_owned())
    }

    fn parse(&self, text: &ByteString) -> Result<Value> {
        let value = self.json.decode(text.as_bytes());
        Ok(value.or_else(|_| self.json.decode(&wrap_bare_doubles(text).into()))?)
    }

    fn make_canonical(&self, value: &mut Value) -> Result<()> {
        let object = |fields: &[(&str, &Value)]| {
            Value::Map(fields.iter().map(|(name, it)| ((*name).into(), (*it).clone())).collect())
        };
        let number =
            |name, it: &Value| Printer::default().print(it).map(|it| object(&[(name, &it)]));
        *value = match &mut *value {
            Value::Array(items) => {
                return items.iter_mut().try_for_each(|it| self.make_canonical(it));
            }
            Value::Map(entries) => match (self.scalar(entries)?, entries.first()) {
                (None, _) => {
                    return entries.iter_mut().try_for_each(|it| self.make_canonical(&mut it.1));
                }
                (Some(Value::Timestamp(millis)), Some((key, _)))
                    if key.as_str() == Some("$date") =>
                {
                    object(&[("$date", &number("$numberLong", &millis.into())?)])
                }
                (Some(Value::Bytes(_)), Some((_, text @ Value::String(_)))) => {
                    let parts = [("base64", text), ("subType", entry(entries, "$type"))];
                    object(&[("$binary", &object(&parts))])
                }
                (Some(Value::Struct(regex)), _) => {
                    let parts = [("pattern", at(&regex, 0)), ("options", at(&regex, 1))];
                    object(&[("$regularExpression", &object(&parts))])
                }
                _ => return Ok(()),
            },
            scalar => match self.convert(scalar).map(|()| &*scalar)? {
                it @ Value::Int32(_) => number("$numberInt", it)?,
                it @ Value::Int64(_) => number("$numberLong", it)?,
                it @ Value::Float64(_) => number("$numberDouble", it)?,
                _ => return Ok(()),
            },
        };
        Ok(())
    }

    fn indent(&self, value: &Value, depth: usize, out: &mut Vec<u8>) -> Result<()> {
        let (parts, [open, close]): (Vec<_>, _) = match value {
            Value::Map(all) => (all.iter().map(|it| (Some(&it.0), &it.1)).collect(), *b"{}"),
            Value::Array(all) => (all.iter().map(|it| (None, it)).collect(), *b"[]"),
            scalar => return Ok(self.json.encode(scalar, out)?),
        };
        out.push(open);
        for (index, (key, part)) in parts.iter().enumerate() {
            out.extend(if index > 0 { ",\n" } else { "\n" }.bytes());
            out.extend(b"  ".repeat(depth + 1));
            if let Some(key) = key {
                self.json.encode(key, out)?;
                out.extend(b": ");
            }
            self.indent(part, depth + 1, out)?;
        }
        if !parts.is_empty() {
            out.push(b'\n');
            out.extend(b"  ".repeat(depth));
        }
        out.push(close);
        Ok(())
    }

    /// The JSON reader bounds the depth.
    fn convert(&self, value: &mut Value) -> Result<()> {
        match value {
            Value::Int64(number) => *value = narrow(*number),
            Value::Decimal(number) => *value = number::parse(&number.to_string(), Type::Float64)?,
            Value::Array(items) => {
                items.iter_mut().try_for_each(|item| self.convert(item))?;
                if self.numbers_items {
                    let named = |(index, item)| (format!("_{index}").into(), item);
                    *value = Value::Map(items.drain(..).enumerate().map(named).collect());
                }
            }
            Value::Map(entries) => match self.scalar(entries)? {
                Some(scalar) => *value = scalar,
                None => entries.iter_mut().try_for_each(|(_, value)| self.convert(value))?,
            },
            _ => {}
        }
        Ok(())
    }

    /// The value for which an object such as `{"$oid": ".."}` stands.
    fn scalar(&self, entries: &Entries) -> Result<Option<Value>> {
        let Some((Value::String(key), value)) = entries.first() else { return Ok(None) };
        let part = |name| match value {
            Value::Map(parts) => entry(parts, name),
            _ => &Value::Null,
        };
        let number = |value: &Value, kind| number::parse(value.as_str()?, kind).ok();
        let bytes =
            |value: &Value| Some(Value::Bytes(STANDARD.decode(value.as_str()?).ok()?.into()));
        let regex = |parts: [&Value; 2]| {
            let is_text = parts.iter().all(|it| it.as_str().is_some());
            is_text.then(|| Value::Struct(parts.map(Value::clone).into()))
        };
        let scalar = match (&**key, value) {
            ("$oid" | "$numberDecimal" | "$code", Value::String(_)) if entries.len() == 1 => {
                Some(value.clone())
            }
            ("$numberInt", _) => number(value, Type::Int32),
            ("$numberLong", _) => number(value, Type::Int64),
            ("$numberDouble", _) => number(value, Type::Float64),
            ("$date", Value::Int64(millis)) => Some(Value::Timestamp(*millis)),
            ("$date", Value::String(text)) => self.instant(text).map(Value::Timestamp),
            ("$date", _) => number(part("$numberLong"), Type::Int64)
                .and_then(|it| it.as_i64())
                .map(Value::Timestamp),
            ("$timestamp", _) => {
                part("t").as_i64().and_then(|it| it.checked_mul(1000)).map(Value::Timestamp)
            }
            ("$binary", Value::String(_)) => bytes(value),
            ("$binary", _) => bytes(part("base64")),
            ("$regex", Value::String(_)) => regex([value, entry(entries, "$options")]),
            ("$regularExpression", _) => regex([part("pattern"), part("options")]),
            ("$undefined" | "$minKey" | "$maxKey", _) => Some(Value::Null),
            ("$oid" | "$numberDecimal" | "$code" | "$symbol" | "$dbPointer" | "$uuid", _) => None,
            _ => return Ok(None),
        };
        scalar.map(Some).ok_or_else(|| failure!("a value of the type {key} cannot be converted"))
    }

    /// The milliseconds of a time such as `2024-01-02T03:04:05.6Z`.
    fn instant(&self, text: &str) -> Option<i64> {
        let Some((seconds, rest)) = text.split_once('.') else { return self.seconds.parse(text) };
        let (digits, zone) = rest.split_at_checked(rest.find(|it: char| !it.is_ascii_digit())?)?;
        let millis: i64 = format!("{digits:0<3.3}").parse().ok()?;
        self.seconds.parse(&[seconds, zone].concat())?.checked_add(millis)
    }
}

/// The old form has `NaN` and the infinities as bare words, which JSON does not allow.
fn wrap_bare_doubles(mut text: &str) -> String {
    let (mut out, mut is_quoted, mut is_escaped) = (String::new(), false, false);
    while let Some(first) = text.chars().next() {
        let is_next = |word: &&str| !is_quoted && text.starts_with(word);
        let word = ["NaN", "Infinity", "-Infinity"].into_iter().find(is_next);
        match word {
            Some(word) => out.extend([r#"{"$numberDouble": ""#, word, r#""}"#]),
            None => out.push(first),
        }
        is_quoted ^= first == '"' && !is_escaped;
        is_escaped = first == '\\' && !is_escaped;
        text = text.get(word.map_or(first.len_utf8(), str::len)..).unwrap_or_default();
    }
    out
}
