//! Turns the JSON of a key or a value into the bytes of a record. `encoders` finds the schema for it.

use crate::format::{BASE64, Format};
use crate::limits::{ENCODED_BYTES_MAX, SCHEMA_DATA_BYTES_MAX};
use crate::refusal::{Outcome, Refusal, code};
use base64::Engine;
use headwater_registry_client::formats::JsonForm;
use headwater_registry_client::formats::json::{append_compact, normalize};
use headwater_registry_client::{Definition, RecordWriter, SubjectStrategy};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::sync::atomic::AtomicBool;

/// The rule that gives the subject of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(crate) enum Strategy {
    #[serde(rename = "TOPIC_NAME")]
    Topic,
    #[serde(rename = "RECORD_NAME")]
    Record,
    #[serde(rename = "TOPIC_RECORD_NAME")]
    TopicRecord,
}

impl From<Strategy> for SubjectStrategy {
    fn from(strategy: Strategy) -> Self {
        match strategy {
            Strategy::Topic => Self::TopicName,
            Strategy::Record => Self::RecordName,
            Strategy::TopicRecord => Self::TopicRecordName,
        }
    }
}

/// The words of a request about the encoding of keys or values. Without an id, a version and a text, it means the
/// latest schema of the subject.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Choice {
    pub format: Option<Format>,
    pub subject: Option<String>,
    pub strategy: Option<Strategy>,
    pub id: Option<i32>,
    pub version: Option<i32>,
    pub text: Option<String>,
}

impl Choice {
    pub fn is_latest(&self) -> bool {
        self.id.or(self.version).is_none()
            && self.text.is_none()
            && self.format.is_none_or(|format| format.schema_type().is_some())
    }
}

pub(crate) struct Encoder {
    pub format: Format,
    pub subject: Option<String>,
    pub schema_id: Option<i32>,
    pub schema_version: Option<i32>,
    pub writer: Option<Writer>,
}

/// The part of an encoder that only a format with schemas has.
pub(crate) struct Writer {
    records: RecordWriter,
    /// It gives the context of the schema's id.
    pub subject: String,
    pub definition: Definition,
    /// The most memory that the defaults add to one object.
    pub defaults_cost: usize,
    /// The first value makes a JSON Schema compile its validator.
    pub is_compiled: AtomicBool,
}

impl Writer {
    pub fn new(records: RecordWriter, subject: String, definition: Definition) -> Self {
        // The renewal of an encoder checks the rules.
        let records = records.without_rule_check();
        let defaults_cost = crate::memory::defaults_cost(&definition);
        Self { records, subject, definition, defaults_cost, is_compiled: AtomicBool::new(false) }
    }

    /// The estimated memory of its schema.
    pub fn schema_bytes(&self) -> usize {
        self.records.schema_bytes()
    }

    fn append(&self, json: &str, out: &mut Vec<u8>) -> Outcome<()> {
        let bytes = self.records.encode_json_with(json.as_bytes(), JsonForm::Confluent);
        let bytes = bytes.map_err(|error| Refusal::new(code::CONVERSION, error))?;
        check_encoded(out.len() + bytes.len())?;
        out.extend(bytes);
        Ok(())
    }
}

impl Encoder {
    /// It rejects a member that the schema lacks.
    pub fn append(&self, data: &RawValue, out: &mut Vec<u8>) -> Outcome<()> {
        let json = data.get();
        match (&self.writer, self.format) {
            (Some(_), _) if json.len() > SCHEMA_DATA_BYTES_MAX => {
                let message = format!("data with a schema may have {SCHEMA_DATA_BYTES_MAX} bytes");
                return Err(Refusal::new(413, message));
            }
            (Some(writer), _) => writer.append(json, out)?,
            (None, Format::Binary) => decode_base64(&string(json)?, out)?,
            (None, Format::String) => out.extend_from_slice(string(json)?.as_bytes()),
            (None, _) => {
                // Equal keys then have equal bytes, as with Confluent's proxy. Only very deep JSON fails.
                if normalize(json.as_bytes(), out).is_err() {
                    append_compact(json, out);
                }
            }
        }
        Ok(())
    }
}

pub(crate) fn check_encoded(bytes: usize) -> Outcome<()> {
    if bytes <= ENCODED_BYTES_MAX {
        return Ok(());
    }
    let message = format!("the records of one request may have {ENCODED_BYTES_MAX} bytes");
    Err(Refusal::new(413, message))
}

pub(crate) fn decode_base64(text: &str, out: &mut Vec<u8>) -> Outcome<()> {
    let decoded = BASE64.decode_vec(text, out);
    decoded.map_err(|error| Refusal::new(422, format_args!("the text is not base64: {error}")))
}

fn string(json: &str) -> Outcome<Cow<'_, str>> {
    match json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(inner) if !inner.contains('\\') => Ok(inner.into()),
        Some(_) => Ok(serde_json::from_str::<String>(json)?.into()),
        None => Err(Refusal::new(422, "this format takes a JSON string")),
    }
}
