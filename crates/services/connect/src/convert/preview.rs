//! Shows a value as a consumer would read it, without writing a record or registering a schema.

use super::body::Trailing;
use super::{ConvertError, Converter, Format};
use bytes::Bytes;
use headwater_connector::Data;
use headwater_formats::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

impl Converter {
    /// Encodes `data` and decodes it again. The converter must not write records afterwards, because it has no schema ids.
    pub(crate) async fn preview(&mut self, topic: &str, data: &Data) -> Result<Data, ConvertError> {
        match &mut self.0 {
            Format::Local(_) => {}
            Format::Registry(registry) => registry.writers.is_preview = true,
            Format::Apicurio(apicurio) => apicurio.writers.is_preview = true,
        }
        let mut bytes = Vec::new();
        if !self.encode(topic, data, &mut bytes).await? {
            return Ok(Data::NULL);
        }
        let bytes = Bytes::from(bytes);
        let writers = match &mut self.0 {
            Format::Local(_) => return self.decode_exactly(topic, Some(&bytes)).await,
            Format::Registry(registry) => &mut registry.writers,
            Format::Apicurio(apicurio) => &mut apicurio.writers,
        };
        let writer = data.schema.as_ref().and_then(|schema| writers.get(schema, topic));
        let writer = writer.ok_or_else(|| ConvertError::record("the value has no schema"))?;
        let (body, rest) = (&writer.plan.body, bytes.slice(writer.prefix.len()..));
        body.decode(&rest, Trailing::Ignored)
    }

    /// As [`decode`](Self::decode), but a number in JSON without a schema keeps all its digits.
    pub(crate) async fn decode_exactly(
        &mut self,
        topic: &str,
        bytes: Option<&Bytes>,
    ) -> Result<Data, ConvertError> {
        let mut data = self.decode(topic, bytes).await?;
        if data.schema.is_none()
            && has_floats(&data.value)
            && let Some(json) = bytes.and_then(|it| serde_json::from_slice(it).ok())
        {
            restore_digits(&mut data.value, json);
        }
        Ok(data)
    }
}

fn has_floats(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_floats),
        Value::Map(entries) => entries.iter().any(|(_, value)| has_floats(value)),
        other => matches!(other, Value::Float64(_)),
    }
}

fn restore_digits(value: &mut Value, json: &RawValue) {
    match value {
        Value::Float64(_) => {
            if let Ok(exact) = json.get().parse() {
                *value = Value::Decimal(exact);
            }
        }
        Value::Array(items) => {
            let texts: Vec<&RawValue> = serde_json::from_str(json.get()).unwrap_or_default();
            items.iter_mut().zip(texts).for_each(|(item, json)| restore_digits(item, json));
        }
        Value::Map(entries) => {
            let texts: BTreeMap<String, &RawValue> =
                serde_json::from_str(json.get()).unwrap_or_default();
            for (name, value) in entries {
                if let Some(json) = name.as_str().and_then(|name| texts.get(name)) {
                    restore_digits(value, json);
                }
            }
        }
        _ => {}
    }
}
