//! Turns keys, values and headers into JSON, text or hex. Bytes that do not fit their format stay bytes, with a reason.

use super::convert::envelope::{self, Envelopes};
use super::convert::protobuf::{ProtoChoice, ProtoMessage};
use super::convert::scalar::{float, sized, uuid};
use super::convert::{internal, message_pack};
use super::query::RecordQuery;
use super::record::Record;
use crate::failure::Failure;
use crate::session::Session;
use bytes::Bytes;
use headwater_formats::Schema;
use headwater_formats::framing::{KEY_HEADER, SchemaId, VALUE_HEADER};
use headwater_formats::show::{self, Guess};
use headwater_registry_client::{Framed, Part, RecordReader, RegistryError};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ts_rs::TS;

/// The magic byte and the schema's id.
const PREFIX_BYTES: usize = 5;
/// The unknown schemas that a decoder remembers.
const UNKNOWN_MAX: usize = 1_024;
/// A decoder does not ask a failed registry again for so long. Otherwise each record would wait for the retries.
const AWAY_FOR: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, TS)]
#[serde(rename_all = "snake_case")]
pub(super) enum RecordFormat {
    #[default]
    Detect,
    /// Avro, Protobuf or JSON Schema, as the registry says.
    Schema,
    Json,
    Text,
    Hex,
    Short,
    Integer,
    Long,
    Float,
    Double,
    Uuid,
    MessagePack,
    /// By uploaded files.
    Protobuf,
    ConnectEnvelope,
    ConsumerOffsets,
    TransactionState,
    ShareGroupState,
}

#[derive(Clone, Copy, Default, Deserialize, TS)]
pub(super) struct RecordFormats {
    key: RecordFormat,
    value: RecordFormat,
    headers: RecordFormat,
}

/// A key, a value, or the value of a header.
#[derive(Clone, Copy)]
pub(super) struct Piece<'a> {
    pub bytes: &'a [u8],
    pub format: RecordFormat,
    /// The header that names the schema, if the bytes do not.
    schema_header: Option<&'a [u8]>,
    is_value: bool,
    /// The topic and the part give the subject, and that gives the context of a schema's id.
    topic: &'a str,
    part: Part,
    /// In the brokers' topics the record's key tells the type of its value.
    key: &'a [u8],
    /// It is false for a header.
    detects_envelope: bool,
}

impl RecordFormats {
    /// The format that `Detect` stands for in one of the brokers' topics.
    fn in_topic(format: RecordFormat, topic: &str) -> RecordFormat {
        match topic {
            _ if format != RecordFormat::Detect => format,
            "__consumer_offsets" => RecordFormat::ConsumerOffsets,
            "__transaction_state" => RecordFormat::TransactionState,
            "__share_group_state" => RecordFormat::ShareGroupState,
            _ => format,
        }
    }

    pub fn key(self, record: &Record) -> Option<Piece<'_>> {
        let (schema_header, topic, part) = (record.header(KEY_HEADER), record.topic(), Part::Key);
        Some(Piece {
            bytes: record.key()?,
            format: Self::in_topic(self.key, topic),
            schema_header,
            is_value: false,
            topic,
            part,
            key: record.key().unwrap_or_default(),
            detects_envelope: true,
        })
    }

    pub fn value(self, record: &Record) -> Option<Piece<'_>> {
        let (schema_header, topic, part) =
            (record.header(VALUE_HEADER), record.topic(), Part::Value);
        Some(Piece {
            bytes: record.value()?,
            format: Self::in_topic(self.value, topic),
            schema_header,
            is_value: true,
            topic,
            part,
            key: record.key().unwrap_or_default(),
            detects_envelope: true,
        })
    }

    pub fn headers(self, record: &Record) -> impl Iterator<Item = (&[u8], Option<Piece<'_>>)> {
        record.headers().map(move |header| {
            let is_id = [KEY_HEADER, VALUE_HEADER].map(str::as_bytes).contains(&header.key);
            let format = if is_id { RecordFormat::Hex } else { self.headers };
            let (topic, part) = (record.topic(), Part::Value);
            let piece = |bytes| Piece {
                bytes,
                format,
                schema_header: None,
                is_value: false,
                topic,
                part,
                key: &[],
                detects_envelope: false,
            };
            (header.key, header.value.map(piece))
        })
    }
}

impl Piece<'_> {
    /// Whether the page may show something other than these bytes as text or hex. A filter must decode them then.
    pub fn needs_decoding(&self) -> bool {
        match self.format {
            RecordFormat::Json | RecordFormat::Text | RecordFormat::Hex => false,
            RecordFormat::Detect => self.needs_schema() || self.may_be_envelope(),
            _ => true,
        }
    }

    fn may_be_envelope(&self) -> bool {
        self.detects_envelope && envelope::is_likely(self.bytes)
    }

    /// Whether only a schema of the registry can tell the text of these bytes.
    fn needs_schema(&self) -> bool {
        match (self.format, self.bytes.first_chunk::<PREFIX_BYTES>()) {
            (RecordFormat::Schema, _) => true,
            (RecordFormat::Detect, _) if self.schema_header.is_some() => true,
            // A small 64-bit number begins like a record with the id 0, which no registry gives out.
            (RecordFormat::Detect, Some([0, id @ ..])) => i32::from_be_bytes(*id) > 0,
            _ => false,
        }
    }
}

pub(super) enum Content<'a> {
    Json(Cow<'a, str>),
    Text(&'a str),
    Bytes(&'a [u8]),
}

pub(super) struct Decoded<'a> {
    pub content: Content<'a>,
    pub framed: Option<Framed>,
    /// The format from which a decoder without a registry has made the JSON.
    pub source: Option<RecordFormat>,
    /// The message, if that format is `Protobuf`.
    message: Option<Arc<ProtoMessage>>,
    /// The reason why the content is bytes against the format.
    pub fault: Option<Fault>,
}

#[derive(Clone)]
pub(super) enum Fault {
    Record(String),
    /// The registry has failed, so the record may be sound.
    Registry(String),
}

impl Fault {
    pub fn reason(&self) -> &str {
        let (Fault::Record(reason) | Fault::Registry(reason)) = self;
        reason
    }
}

impl<'a> Decoded<'a> {
    fn plain(content: Content<'a>) -> Decoded<'a> {
        Decoded { content, framed: None, source: None, message: None, fault: None }
    }

    fn failed(piece: Piece<'a>, fault: Fault) -> Decoded<'a> {
        Decoded { fault: Some(fault), ..Decoded::plain(Content::Bytes(piece.bytes)) }
    }

    /// The schema that the JSON follows.
    pub fn schema(&self) -> Option<&Schema> {
        let uploaded = self.message.as_deref().map(ProtoMessage::schema);
        self.framed.as_ref().map(Framed::schema).or(uploaded)
    }

    /// Fails if the registry has failed. A filter or a download must not go on without it.
    pub fn or_fail(self) -> Result<Self, Failure> {
        match &self.fault {
            Some(Fault::Registry(reason)) => Err(Failure::unavailable(reason)
                .remedy("Check the schema registry, or choose the decoder Text or Hex.")),
            _ => Ok(self),
        }
    }
}

pub(super) struct Decoder {
    pub formats: RecordFormats,
    session: Arc<Session>,
    /// For keys and for values.
    readers: Option<[RecordReader; 2]>,
    /// The schemas that the registry was asked about for this user, by subject, with the reason if it has denied one.
    checked: BTreeMap<SchemaId, BTreeMap<String, Result<(), Fault>>>,
    /// The reasons for ids that the registry does not know, by topic, by whether they are of keys, and by their bytes.
    unknown: BTreeMap<(String, bool, Vec<u8>), String>,
    away: Option<(Instant, String)>,
    envelopes: Envelopes,
    /// The uploaded messages of keys and of values, or the reason why there is none.
    messages: [Result<Arc<ProtoMessage>, String>; 2],
}

impl Decoder {
    pub fn new(session: &Arc<Session>, query: &RecordQuery) -> Decoder {
        let (formats, none) = (query.formats, ProtoChoice::default());
        let ProtoChoice { files, key, value } = query.protobuf.as_ref().unwrap_or(&none);
        let messages = [(formats.key, key), (formats.value, value)].map(|(format, name)| {
            let name = if format == RecordFormat::Protobuf { name.as_str() } else { "" };
            ProtoMessage::new(files, name).map(Arc::new)
        });
        let readers = |registry| [Part::Key, Part::Value].map(|it| RecordReader::new(registry, it));
        Decoder {
            formats,
            session: Arc::clone(session),
            readers: session.registry.as_ref().map(readers),
            checked: BTreeMap::new(),
            unknown: BTreeMap::new(),
            away: None,
            envelopes: Envelopes::new(),
            messages,
        }
    }

    pub async fn decode<'a>(&mut self, piece: Piece<'a>) -> Decoded<'a> {
        if !piece.needs_schema() {
            let decoded = self.without_registry(piece);
            return decoded.unwrap_or_else(|it| Decoded::failed(piece, Fault::Record(it)));
        }
        let is_guess = piece.format == RecordFormat::Detect && piece.schema_header.is_none();
        let read = self.open(piece).await.and_then(|framed| match framed.json() {
            Ok(json) => Ok((framed, json)),
            Err(error) => {
                let reason = format!("The bytes do not follow schema {}: {error}", framed.id());
                Err(Fault::Record(reason))
            }
        });
        match read {
            Ok((framed, json)) => {
                Decoded { framed: Some(framed), ..Decoded::plain(Content::Json(json.into())) }
            }
            // Binary keys and headers often only look as if they named a schema.
            Err(Fault::Record(_)) if is_guess && !piece.is_value => {
                Decoded::plain(Content::Bytes(piece.bytes))
            }
            Err(fault) => Decoded::failed(piece, fault),
        }
    }

    fn without_registry<'a>(&mut self, piece: Piece<'a>) -> Result<Decoded<'a>, String> {
        let Piece { bytes, format, key, .. } = piece;
        let converted = |source: RecordFormat, json: Cow<'a, str>| Decoded {
            source: Some(source),
            ..Decoded::plain(Content::Json(json))
        };
        let value = piece.is_value.then_some(bytes);
        let json = match format {
            RecordFormat::Short => i16::from_be_bytes(sized(bytes, "A Short")?).to_string(),
            RecordFormat::Integer => i32::from_be_bytes(sized(bytes, "An Integer")?).to_string(),
            RecordFormat::Long => i64::from_be_bytes(sized(bytes, "A Long")?).to_string(),
            RecordFormat::Float => float(f32::from_be_bytes(sized(bytes, "A Float")?)),
            RecordFormat::Double => float(f64::from_be_bytes(sized(bytes, "A Double")?)),
            RecordFormat::Uuid => uuid(bytes)?,
            RecordFormat::MessagePack => message_pack::to_json(bytes)?,
            RecordFormat::ConsumerOffsets => internal::consumer_offsets(key, value)?,
            RecordFormat::TransactionState => internal::transaction_state(key, value)?,
            RecordFormat::ShareGroupState => internal::share_group_state(key, value)?,
            RecordFormat::Protobuf => {
                let [keys, values] = &self.messages;
                let message = if piece.is_value { values.clone()? } else { keys.clone()? };
                let decoded = converted(format, message.decode(bytes)?.into());
                return Ok(Decoded { message: Some(message), ..decoded });
            }
            RecordFormat::ConnectEnvelope => {
                return Ok(converted(format, self.envelopes.payload(bytes)?));
            }
            RecordFormat::Detect if piece.may_be_envelope() => {
                return match self.envelopes.payload(bytes) {
                    Ok(payload) => Ok(converted(RecordFormat::ConnectEnvelope, payload)),
                    Err(_) => Ok(Decoded::plain(guess(bytes))),
                };
            }
            RecordFormat::Detect => return Ok(Decoded::plain(guess(bytes))),
            RecordFormat::Json => return Ok(Decoded::plain(Content::Json(as_json(bytes)?.into()))),
            RecordFormat::Text => return Ok(Decoded::plain(Content::Text(as_text(bytes)?))),
            RecordFormat::Hex | RecordFormat::Schema => {
                return Ok(Decoded::plain(Content::Bytes(bytes)));
            }
        };
        Ok(converted(format, json.into()))
    }

    async fn open(&mut self, piece: Piece<'_>) -> Result<Framed, Fault> {
        let bad = |reason: &str| Fault::Record(reason.to_owned());
        let [keys, values] = self.readers.as_ref().ok_or_else(|| {
            let setting = self.session.config.full_name("schema.registry.url");
            bad(&format!("The bytes need a schema, but the console has no setting {setting}"))
        })?;
        let is_key = piece.part == Part::Key;
        let reader = if is_key { keys } else { values };
        let entry = |name: &[u8]| (piece.topic.to_owned(), is_key, name.to_vec());
        let name = piece.schema_header.unwrap_or(piece.bytes);
        // A name with a GUID is longer, and is not remembered.
        let name = name.get(..PREFIX_BYTES).filter(|it| it.starts_with(&[0]));
        if !self.unknown.is_empty()
            && let Some(reason) = name.and_then(|name| self.unknown.get(&entry(name)))
        {
            return Err(bad(reason));
        }
        if let Some((_, reason)) = self.away.as_ref().filter(|it| it.0.elapsed() < AWAY_FOR) {
            return Err(Fault::Registry(reason.clone()));
        }
        let error = match reader
            .open_in(piece.topic, Bytes::copy_from_slice(piece.bytes), piece.schema_header)
            .await
        {
            Ok(framed) => {
                let framed =
                    framed.ok_or_else(|| bad("The bytes do not begin with a schema's id"))?;
                return self.permit(framed.origin(), framed.id()).await.map(|()| framed);
            }
            Err(error) => error,
        };
        let reason = format!("The schema is not available: {error}");
        // A denial concerns one schema. The user may be allowed to read others.
        if !matches!(
            error,
            RegistryError::Record(_)
                | RegistryError::Schema(_)
                | RegistryError::Rule(_)
                | RegistryError::Refused { status: 403, .. }
        ) {
            self.away = Some((Instant::now(), reason.clone()));
            return Err(Fault::Registry(reason));
        }
        // The fault may also lie behind the id, in Protobuf's indexes. Other records with that id are sound then.
        if let Some(name) = name.filter(|_| self.unknown.len() < UNKNOWN_MAX)
            && reader.open_in(piece.topic, [name, &[0]].concat().into(), None).await.err()
                == Some(error)
        {
            self.unknown.insert(entry(name), reason.clone());
        }
        Err(Fault::Record(reason))
    }

    async fn permit(&mut self, subject: &str, id: SchemaId) -> Result<(), Fault> {
        if let Some(known) = self.checked.get(&id).and_then(|it| it.get(subject)) {
            return known.clone();
        }
        let outcome = self.session.may_read_schema(subject, id).await.map_err(|failure| {
            let reason = format!("The schema is not available: {}", failure.message);
            if failure.status.is_client_error() {
                Fault::Record(reason)
            } else {
                Fault::Registry(reason)
            }
        });
        match &outcome {
            Err(Fault::Registry(reason)) => self.away = Some((Instant::now(), reason.clone())),
            _ => drop(
                self.checked.entry(id).or_default().insert(subject.to_owned(), outcome.clone()),
            ),
        }
        outcome
    }
}

fn as_text(bytes: &[u8]) -> Result<&str, String> {
    str::from_utf8(bytes).map_err(|error| format!("The bytes are not UTF-8 text: {error}"))
}

fn as_json(bytes: &[u8]) -> Result<&str, String> {
    let text = as_text(bytes)?;
    match serde_json::from_str::<IgnoredAny>(text) {
        Ok(_) => Ok(text),
        Err(error) => Err(format!("The text is not valid JSON: {error}")),
    }
}

fn guess(bytes: &[u8]) -> Content<'_> {
    let may_be_json = |text: &str| text.trim_start().starts_with(['{', '[']);
    match show::guess(bytes, may_be_json, allows_control) {
        Guess::Json(text) => Content::Json(text.into()),
        Guess::Text(text) => Content::Text(text),
        Guess::Bytes => Content::Bytes(bytes),
    }
}

/// A page can show the control characters from DEL on.
pub(super) fn allows_control(control: char) -> bool {
    control > ' '
}

/// Reads pairs of hex digits. White space does not count.
pub(super) fn from_hex(text: &str) -> Option<Vec<u8>> {
    hex::decode(text.replace(char::is_whitespace, "")).ok()
}
