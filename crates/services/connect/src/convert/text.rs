//! The texts that Java gives for a value: that of `toString`, and that of Connect's `Values`.

use super::ConvertError;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use headwater_connector::Data;
use headwater_formats::json::JsonCodec;
use headwater_formats::limits::VALUE_DEPTH_MAX;
use headwater_formats::{Schema, Value};
use std::sync::LazyLock;

pub(super) const DAY_MS: i64 = 86_400_000;

type Outcome = Result<(), ConvertError>;

/// Appends the text of Java's `toString`, such as `Struct{id=1}`. Java prints an address for bytes,
/// and this prints Base64.
pub(crate) fn write_display(schema: Option<&Schema>, value: &Value, out: &mut Vec<u8>) -> Outcome {
    Printer { is_header: false, fills_optional: false, out }.whole(schema, value)
}

/// Appends the text of `SimpleHeaderConverter`, such as `{"id":1}`.
pub(super) fn write_header(data: &Data, fills_optional: bool, out: &mut Vec<u8>) -> Outcome {
    Printer { is_header: true, fills_optional, out }.whole(data.schema.as_ref(), &data.value)
}

struct Printer<'a> {
    is_header: bool,
    /// In a header, the default of an optional field replaces its null too.
    fills_optional: bool,
    out: &'a mut Vec<u8>,
}

impl Printer<'_> {
    fn whole(mut self, schema: Option<&Schema>, value: &Value) -> Outcome {
        let start = self.out.len();
        self.value(schema, value, 0).inspect_err(|_| self.out.truncate(start))
    }

    fn put(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }

    fn put_either(&mut self, in_header: &str, otherwise: &str) {
        self.put(if self.is_header { in_header } else { otherwise });
    }

    fn value(&mut self, schema: Option<&Schema>, value: &Value, depth: usize) -> Outcome {
        if depth > VALUE_DEPTH_MAX {
            let reason = format!("the value nests more than {VALUE_DEPTH_MAX} levels deep");
            return Err(ConvertError::record(reason));
        }
        match value {
            Value::String(text) => self.text(text, depth),
            Value::Bytes(bytes) => self.text(&BASE64_STANDARD.encode(bytes), depth),
            Value::Date(days) => self.moment(i64::from(*days) * DAY_MS)?,
            Value::Time(ms) => self.moment((*ms).into())?,
            Value::Timestamp(ms) => self.moment(*ms)?,
            Value::Array(items) => {
                let inner = schema.and_then(Schema::value_schema);
                self.put("[");
                for (index, item) in items.iter().enumerate() {
                    if index > 0 {
                        self.put_either(",", ", ");
                    }
                    self.value(inner.as_deref(), item, depth + 1)?;
                }
                self.put("]");
            }
            Value::Map(entries) => {
                let keys = schema.and_then(Schema::key_schema);
                let values = schema.and_then(Schema::value_schema);
                self.put("{");
                for (index, (key, value)) in entries.iter().enumerate() {
                    if index > 0 {
                        self.put_either(",", ", ");
                    }
                    self.value(keys.as_deref(), key, depth + 1)?;
                    self.put_either(":", "=");
                    self.value(values.as_deref(), value, depth + 1)?;
                }
                self.put("}");
            }
            Value::Struct(values) => self.fields(schema, values, depth + 1)?,
            _ => {
                // JSON has Java's digits. It differs only by the quotes around NaN and Infinity.
                static JSON: LazyLock<JsonCodec> = LazyLock::new(JsonCodec::schemaless);
                let start = self.out.len();
                JSON.encode(value, self.out)?;
                if self.out.pop_if(|last| *last == b'"').is_some() {
                    self.out.remove(start);
                }
            }
        }
        Ok(())
    }

    fn fields(&mut self, schema: Option<&Schema>, values: &[Value], depth: usize) -> Outcome {
        let schema = schema.filter(|it| it.fields().len() == values.len());
        let schema = schema.ok_or_else(|| ConvertError::record("a struct lacks its schema"))?;
        self.put_either("{", "Struct{");
        let mut separator = "";
        for (field, value) in schema.fields().zip(values) {
            let schema = field.schema();
            let value = match value {
                Value::Null if !self.is_header => continue,
                Value::Null if self.fills_optional || !schema.is_optional() => {
                    schema.default_value().unwrap_or(value)
                }
                _ => value,
            };
            self.put(std::mem::replace(&mut separator, ","));
            self.text(field.name(), depth);
            self.put_either(":", "=");
            self.value(Some(&schema), value, depth)?;
        }
        self.put("}");
        Ok(())
    }

    fn text(&mut self, text: &str, depth: usize) {
        if !self.is_header || depth == 0 {
            return self.put(text);
        }
        self.out.push(b'"');
        for byte in text.bytes() {
            self.out.extend(matches!(byte, b'"' | b'\\').then_some(b'\\'));
            self.out.push(byte);
        }
        self.out.push(b'"');
    }

    /// Java chooses the form of a header by the number alone. It also prints all before 1970 as a
    /// time of day, which loses the date. This keeps the date.
    fn moment(&mut self, ms: i64) -> Outcome {
        let form = match ms {
            _ if !self.is_header => "%a %b %d %H:%M:%S UTC %Y",
            0..DAY_MS => "%H:%M:%S.%3fZ",
            _ if ms % DAY_MS == 0 => "%Y-%m-%d",
            _ => "%Y-%m-%dT%H:%M:%S.%3fZ",
        };
        let time = jiff::civil::date(1970, 1, 1).at(0, 0, 0, 0);
        let time = time.checked_add(jiff::SignedDuration::from_millis(ms));
        let text = time.and_then(|time| jiff::fmt::strtime::format(form, time));
        self.put(&text.map_err(|_| ConvertError::record("a date lies beyond the year 9999"))?);
        Ok(())
    }
}
