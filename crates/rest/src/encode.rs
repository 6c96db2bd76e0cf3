//! Turns the JSON of a key or a value into the bytes of a record, with the help of the registry.

use crate::caller::Caller;
use crate::format::{BASE64, Format};
use crate::limits::{ENCODER_AGE_MAX, ENCODER_BYTES_MAX, ENCODERS_MAX, SCHEMA_DATA_BYTES_MAX};
use crate::refusal::{Outcome, Refusal, code};
use crate::server::Shared;
use base64::Engine;
use headwater_http::Principal;
use headwater_http::internal::{Operation, Resource};
use headwater_registry_client::formats::framing::SchemaId;
use headwater_registry_client::formats::json::append_compact;
use headwater_registry_client::{
    Definition, Deleted, Part, RecordWriter, RegistryClient, RegistryError, Version,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;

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

/// It serializes to the facts that version 3 reports.
#[derive(Serialize)]
pub(crate) struct Encoder {
    #[serde(rename = "type")]
    format: Format,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_version: Option<i32>,
    #[serde(skip)]
    writer: Option<RecordWriter>,
}

impl Encoder {
    pub fn append(&self, data: &RawValue, out: &mut Vec<u8>) -> Outcome<()> {
        let json = data.get();
        match (&self.writer, self.format) {
            (Some(_), _) if json.len() > SCHEMA_DATA_BYTES_MAX => {
                let message = format!("data with a schema may have {SCHEMA_DATA_BYTES_MAX} bytes");
                return Err(Refusal::new(413, message));
            }
            (Some(writer), _) => {
                let bytes = writer.encode_standard_json(json.as_bytes());
                out.extend(bytes.map_err(|error| Refusal::new(code::CONVERSION, error))?);
            }
            (None, Format::Binary) => decode_base64(&string(json)?, out)?,
            (None, Format::String) => out.extend_from_slice(string(json)?.as_bytes()),
            // Equal keys then have equal bytes, as with Confluent's proxy.
            (None, _) => append_compact(json, out),
        }
        Ok(())
    }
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

/// The caller, the topic, whether the encoder is for keys, and the choice.
type Key = (Principal, String, bool, Choice);

/// The encoders of recent requests, and the sum of the texts behind them.
#[derive(Default)]
pub(crate) struct Encoders(Mutex<(BTreeMap<Key, Kept>, usize)>);

type Kept = (Instant, Arc<Encoder>);

impl Shared {
    pub fn registry(&self) -> Outcome<&RegistryClient> {
        let message = "this format needs a schema registry: set schema.registry.url on the proxy";
        self.config.registry.as_ref().ok_or_else(|| Refusal::new(422, message))
    }
}

impl Caller {
    pub async fn encoder(&self, topic: &str, part: Part, choice: &Choice) -> Outcome<Arc<Encoder>> {
        if let Some(format) = choice.format.filter(|format| format.schema_type().is_none()) {
            if *choice != (Choice { format: Some(format), ..Choice::default() }) {
                let name = format.name();
                return Err(Refusal::new(422, format_args!("the format {name} has no schema")));
            }
            let (subject, schema_id, schema_version, writer) = (None, None, None, None);
            return Ok(Arc::new(Encoder { format, subject, schema_id, schema_version, writer }));
        }
        let encoder = self.cached_or_resolved(topic, part, choice).await?;
        if let Some(id) = encoder.schema_id {
            self.need_schema(SchemaId::Id(id), topic).await?;
        }
        Ok(encoder)
    }

    async fn cached_or_resolved(
        &self,
        topic: &str,
        part: Part,
        choice: &Choice,
    ) -> Outcome<Arc<Encoder>> {
        let key = (self.principal().clone(), topic.to_owned(), part == Part::Key, choice.clone());
        let kept = self.shared.encoders.0.lock().0.get(&key).cloned();
        let registers = choice.text.is_some() && self.shared.config.registers_schemas;
        let operation = if registers { Operation::Write } else { Operation::Describe };
        if let Some((since, encoder)) = kept
            && since.elapsed() < ENCODER_AGE_MAX
            && encoder.subject.iter().all(|it| self.allows(operation, Resource::Subject(it)))
        {
            return Ok(encoder);
        }
        let (encoder, schema_bytes) = self.resolve(topic, part, choice).await?;
        let encoder = Arc::new(encoder);
        // The latest schema may change at any time.
        if choice.id.or(choice.version).is_some() || choice.text.is_some() {
            let bytes = schema_bytes + choice.subject.as_ref().map_or(0, String::len);
            let (kept, kept_bytes) = &mut *self.shared.encoders.0.lock();
            if kept.len() >= ENCODERS_MAX || *kept_bytes + bytes > ENCODER_BYTES_MAX {
                (*kept, *kept_bytes) = (BTreeMap::new(), 0);
            }
            kept.insert(key, (Instant::now(), Arc::clone(&encoder)));
            *kept_bytes += bytes;
        }
        Ok(encoder)
    }

    /// Gives the encoder, and the length of its schema.
    async fn resolve(&self, topic: &str, part: Part, choice: &Choice) -> Outcome<(Encoder, usize)> {
        let (registry, config) = (self.shared.registry()?, &self.shared.config);
        let usual = if part == Part::Key { config.key_strategy } else { config.value_strategy };
        let subject_for = |name: Option<String>| match (choice.strategy.unwrap_or(usual), name) {
            _ if choice.subject.is_some() => choice.subject.clone(),
            (Strategy::Topic, _) => Some(format!("{topic}-{part}")),
            (Strategy::Record, name) => name,
            (Strategy::TopicRecord, name) => name.map(|name| format!("{topic}-{name}")),
        };
        let nameless = || Refusal::new(422, "this strategy needs a schema with a name");
        let (id, definition, subject) = match (choice.id, choice.version, &choice.text) {
            (Some(id), None, None) => {
                self.need_schema(SchemaId::Id(id), topic).await?;
                let definition = registry.by_id(id).await?;
                let subject = subject_for(registry.parse("", &definition).await?.name());
                (id, definition, subject)
            }
            (None, None, Some(text)) => {
                let schema_type = choice.format.and_then(Format::schema_type);
                let schema_type =
                    schema_type.ok_or_else(|| Refusal::new(422, "a schema needs its type"))?;
                let definition = Definition::new(schema_type, text);
                let name = registry.parse("", &definition).await?.name();
                let subject = subject_for(name).ok_or_else(nameless)?;
                let id = if config.registers_schemas {
                    self.need_to_register(&subject).await?;
                    let id = registry.register(&subject, &definition).await?;
                    self.audit("register a schema", &format!("subject {subject}"), "succeeded");
                    id
                } else {
                    self.need(Operation::Describe, Resource::Subject(&subject))?;
                    registry.lookup(&subject, &definition).await?.id
                };
                (id, definition, Some(subject))
            }
            (None, version, None) => {
                let subject = subject_for(None).ok_or_else(nameless)?;
                self.need(Operation::Describe, Resource::Subject(&subject))?;
                let version = version.map_or(Version::Latest, Version::Number);
                let found = registry.version(&subject, version, Deleted::Hidden).await?;
                let (id, version) = (found.id, Some(found.version));
                return finish(registry, choice, id, &found.definition, Some(subject), version)
                    .await;
            }
            _ => {
                return Err(Refusal::new(422, "give only one of a schema, its id and its version"));
            }
        };
        // The version only informs the caller. A schema with an id may belong to another subject.
        let mut version = None;
        if let Some(subject) = subject.as_deref().filter(|it| self.may_describe_subject(it)) {
            version = registry.lookup(subject, &definition).await.ok().map(|found| found.version);
        }
        finish(registry, choice, id, &definition, version.and(subject), version).await
    }
}

async fn finish(
    registry: &RegistryClient,
    choice: &Choice,
    id: i32,
    definition: &Definition,
    subject: Option<String>,
    schema_version: Option<i32>,
) -> Outcome<(Encoder, usize)> {
    let format = Format::of_schema(definition.schema_type);
    if let Some(wanted) = choice.format.filter(|wanted| *wanted != format) {
        let message = format!("the schema {id} is {}, not {}", format.name(), wanted.name());
        return Err(Refusal::new(code::INVALID_SCHEMA, message));
    }
    let writer = Some(RecordWriter::with_id(registry, id, None).await?);
    let encoder = Encoder { format, subject, schema_id: Some(id), schema_version, writer };
    Ok((encoder, definition.schema.len()))
}

impl From<RegistryError> for Refusal {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::Schema(_) | RegistryError::Refused { status: 404 | 409 | 422, .. } => {
                Self::new(code::INVALID_SCHEMA, error)
            }
            _ => Self::new(code::REGISTRY, error),
        }
    }
}
