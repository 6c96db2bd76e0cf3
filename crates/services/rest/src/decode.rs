//! Writes the key or the value of a record as JSON.

use crate::call::write;
use crate::caller::Caller;
use crate::config::RestConfig;
use crate::encode::Strategy;
use crate::format::{BASE64, Format};
use crate::refusal::code;
use crate::unicode::{BOM, to_utf8};
use base64::Engine;
use bytes::Bytes;
use headwater_consumer::Record;
use headwater_registry_client::formats::JsonForm;
use headwater_registry_client::formats::framing::{KEY_HEADER, SchemaId};
use headwater_registry_client::formats::json::append_compact;
use headwater_registry_client::formats::show::{self, Guess};
use headwater_registry_client::{Part, RecordReader, RegistryError};
use serde_json::value::RawValue;

pub(crate) enum Undecoded {
    /// The bytes are not in the format.
    Record(String),
    /// The caller may not use the schema.
    Denied(String),
    /// The registry has failed, so a later attempt may succeed.
    Registry(String),
}

/// The format in which a key or a value was written, and its schema.
pub(crate) type Decoded = (Format, Option<SchemaId>);

/// It is `None` without a registry.
pub(crate) struct Decoders(Option<Readers>);

struct Readers {
    keys: RecordReader,
    values: RecordReader,
    /// Binary values often only look framed. This reader remembers unknown ids, and so spares the registry.
    values_of_any_format: RecordReader,
}

impl Decoders {
    pub fn new(config: &RestConfig) -> Self {
        Self(config.registry.as_ref().map(|registry| {
            let reader = |part, strategy: Strategy| {
                RecordReader::new(registry, part).subjects(strategy.into())
            };
            Readers {
                keys: reader(Part::Key, config.key_strategy),
                values: reader(Part::Value, config.value_strategy),
                values_of_any_format: reader(Part::Value, config.value_strategy).guessing(),
            }
        }))
    }

    /// Appends one JSON value, or nothing after an error. Without a format it takes the first that fits: a schema, a JSON
    /// object, array or string, text, or base64.
    pub async fn append(
        &self,
        caller: &Caller,
        record: &Record,
        part: Part,
        format: Option<Format>,
        out: &mut Vec<u8>,
    ) -> Result<Decoded, Undecoded> {
        let Some(bytes) = bytes_of(record, part) else {
            out.extend_from_slice(b"null");
            return Ok((format.unwrap_or(Format::Binary), None));
        };
        let format = match format {
            Some(format) if format.schema_type().is_none() => format,
            _ => match self.append_framed(caller, record, part, format, out).await {
                Err(Undecoded::Record(_)) if format.is_none() => guess(bytes),
                outcome => return outcome,
            },
        };
        let unfit = |error: &dyn std::error::Error| {
            Undecoded::Record(format!("the {part} is not in the format {}: {error}", format.name()))
        };
        match format {
            Format::Json => {
                // Without a byte order mark, a number in four bytes could pass for UTF-32.
                let converted = to_utf8(bytes).filter(|text| text.as_bytes().starts_with(BOM));
                let text = converted.as_ref().map_or(bytes, String::as_bytes);
                let json =
                    serde_json::from_slice::<&RawValue>(text.strip_prefix(BOM).unwrap_or(text));
                append_compact(json.map_err(|error| unfit(&error))?.get(), out);
            }
            Format::String => write(str::from_utf8(bytes).map_err(|error| unfit(&error))?, out),
            _ => append_base64(bytes, out),
        }
        Ok((format, None))
    }

    async fn append_framed(
        &self,
        caller: &Caller,
        record: &Record,
        part: Part,
        wanted: Option<Format>,
        out: &mut Vec<u8>,
    ) -> Result<Decoded, Undecoded> {
        let unframed = || Undecoded::Record(format!("the {part} names no schema of the registry"));
        let failed = |error: RegistryError| match error {
            RegistryError::Record(_) | RegistryError::Schema(_) | RegistryError::Rule(_) => {
                Undecoded::Record(format!("the {part} cannot be decoded: {error}"))
            }
            _ => Undecoded::Registry(error.to_string()),
        };
        let readers = self.0.as_ref().ok_or_else(unframed)?;
        let (key, value) = record.clone().into_parts();
        let (reader, payload): (_, Option<Bytes>) = match wanted {
            _ if part == Part::Key => (&readers.keys, key),
            Some(_) => (&readers.values, value),
            None => (&readers.values_of_any_format, value),
        };
        let header = record.header(reader.header());
        let framed = reader.open_in(record.topic(), payload.unwrap_or_default(), header).await;
        let framed = framed.map_err(failed)?.ok_or_else(unframed)?;
        caller.need_schema(framed.id(), framed.origin(), record.topic()).await.map_err(|it| {
            match it.error_code {
                code::UNAUTHORIZED => Undecoded::Denied(it.message),
                code::INVALID_SCHEMA | code::SERIALIZATION => Undecoded::Record(it.message),
                _ => Undecoded::Registry(it.message),
            }
        })?;
        let format = Format::of_schema(framed.schema_type());
        if let Some(wanted) = wanted.filter(|wanted| *wanted != format) {
            let (found, wanted) = (format.name(), wanted.name());
            return Err(Undecoded::Record(format!("the {part} is {found}, not {wanted}")));
        }
        framed.write_json_with(JsonForm::Confluent, out).map_err(failed)?;
        Ok((format, Some(framed.id())))
    }
}

pub(crate) fn bytes_of(record: &Record, part: Part) -> Option<&[u8]> {
    if part == Part::Key { record.key() } else { record.value() }
}

/// Whether the key is text and names no schema. Confluent's framing begins with a control character.
pub(crate) fn has_text_key(record: &Record) -> bool {
    record.header(KEY_HEADER).is_none()
        && record.key().is_some_and(|key| show::readable(key, |_| false).is_some())
}

pub(crate) fn append_base64(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    out.extend_from_slice(BASE64.encode(bytes).as_bytes());
    out.push(b'"');
}

fn guess(bytes: &[u8]) -> Format {
    match show::guess(bytes, |it| it.starts_with(['{', '[', '"']), |it| it.is_ascii_whitespace()) {
        Guess::Json(_) => Format::Json,
        Guess::Text(_) => Format::String,
        Guess::Bytes => Format::Binary,
    }
}
