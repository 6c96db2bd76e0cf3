//! The payload of Connect's `{"schema":..,"payload":..}`.

use bytes::Bytes;
use headwater_formats::json::{DecimalFormat, EnvelopeReader, JsonCodec, JsonOptions};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::borrow::Cow;

const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope<'a> {
    #[serde(borrow)]
    schema: &'a RawValue,
    #[serde(borrow)]
    payload: &'a RawValue,
}

/// The part of a schema that tells it from an application's own field of that name.
#[derive(Deserialize)]
struct Head<'a> {
    #[serde(borrow, rename = "type")]
    kind: Cow<'a, str>,
}

/// A quick test that each envelope passes.
pub fn is_likely(bytes: &[u8]) -> bool {
    let members =
        bytes.trim_ascii_start().strip_prefix(b"{").unwrap_or_default().trim_ascii_start();
    members.starts_with(b"\"schema\"") || members.starts_with(b"\"payload\"")
}

pub struct Envelopes {
    options: JsonOptions,
    reader: EnvelopeReader,
    /// The codec of the last schema with a decimal.
    writer: Option<JsonCodec>,
}

impl Envelopes {
    pub fn new() -> Envelopes {
        let mut options = JsonOptions::default();
        options.decimal_format = DecimalFormat::Numeric;
        options.replace_null_with_default = false;
        Envelopes { options, reader: EnvelopeReader::new(options), writer: None }
    }

    pub fn payload<'a>(&mut self, bytes: &'a [u8]) -> Result<Cow<'a, str>, String> {
        const TYPES: &str =
            "int8 int16 int32 int64 float double boolean string bytes array map struct";
        let envelope = is_likely(bytes).then(|| serde_json::from_slice::<Envelope>(bytes).ok());
        let Envelope { schema, payload } = envelope
            .flatten()
            .ok_or("A Connect envelope is a JSON object with only the keys schema and payload")?;
        let is_known = |head: Head| TYPES.split(' ').any(|it| it == head.kind);
        if schema.get() != "null" && !serde_json::from_str::<Head>(schema.get()).is_ok_and(is_known)
        {
            return Err("The envelope's schema has none of Connect's types".to_owned());
        }
        // A payload that violates its schema is shown as it is, because the user wants to see it.
        let readable = schema.get().contains(DECIMAL).then(|| self.with_numbers(bytes)).flatten();
        Ok(readable.map_or(Cow::Borrowed(payload.get()), Cow::Owned))
    }

    /// The payload with its decimals as numbers. Connect writes them in Base64.
    fn with_numbers(&mut self, bytes: &[u8]) -> Option<String> {
        let (schema, value) = self.reader.decode(&Bytes::copy_from_slice(bytes)).ok()?;
        let schema = schema?;
        if self.writer.as_ref().and_then(JsonCodec::schema) != Some(&schema) {
            self.writer = Some(JsonCodec::new(&schema, self.options));
        }
        let mut json = Vec::new();
        self.writer.as_ref()?.encode(&value, &mut json).ok()?;
        String::from_utf8(json).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_envelope_gives_its_payload() {
        let price = format!(
            r#"{{"schema":{{"type":"bytes","name":"{DECIMAL}","parameters":{{"scale":"2"}}}},"payload":"BOI="}}"#
        );
        let mut envelopes = Envelopes::new();
        for (json, payload) in [
            (r#"{"schema":{"type":"int64"},"payload":9007199254740993}"#, Some("9007199254740993")),
            (r#" { "payload": {"a":1}, "schema": null }"#, Some(r#"{"a":1}"#)),
            (r#"{"schema":null,"payload":null}"#, Some("null")),
            (price.as_str(), Some("12.50")),
            (r#"{"schema":"orders.v1","payload":1}"#, None),
            (r#"{"schema":{"type":"order"},"payload":1}"#, None),
            (r#"{"schema":null,"payload":1,"id":2}"#, None),
            (r#"{"schema":null}"#, None),
            ("[null,1]", None),
        ] {
            assert_eq!(envelopes.payload(json.as_bytes()).ok().as_deref(), payload, "{json}");
        }
    }
}
