//! Records whose schemas a program learns only while it runs: framed bytes to and from JSON and [`Value`].

use crate::cache::Cache;
use crate::client::RegistryClient;
use crate::error::RegistryError;
use crate::model::{Definition, Deleted, Version};
use crate::settings::WriterSchema;
use bytes::Bytes;
use headwater_client::typed::Part;
use headwater_formats::framing::{self, BodyForm, SchemaId};
use headwater_formats::{Codec, FormatError, Schema, Value};
use headwater_schemas::{ParsedSchema, SchemaType};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A reader does not ask again for so long about an unknown id in a key. Binary keys often only look framed.
const UNKNOWN_FOR: Duration = Duration::from_secs(5);

/// Reads the keys or the values of records in any format.
pub struct RecordReader {
    registry: RegistryClient,
    part: Part,
    codecs: Cache<(SchemaId, Vec<u32>), Arc<Codec>>,
    unknown: Cache<SchemaId, (Instant, RegistryError)>,
}

/// A key or a value together with its schema.
#[derive(Clone, Debug)]
pub struct Framed {
    id: SchemaId,
    codec: Arc<Codec>,
    body: Bytes,
}

/// The schema's id, the bytes that follow it, and the payload if the id stands in a header.
pub(crate) struct Frame {
    pub id: SchemaId,
    rest: Bytes,
    payload: Option<Bytes>,
}

impl Frame {
    pub fn read(payload: Bytes, header: Option<&[u8]>) -> Result<Self, RegistryError> {
        let (front, payload) = match header {
            Some(header) => (Bytes::copy_from_slice(header), Some(payload)),
            None => (payload, None),
        };
        let (id, rest) = framing::read(&front).map_err(RegistryError::record)?;
        Ok(Self { id, rest, payload })
    }

    /// Protobuf's message indexes, and the body.
    pub fn split(self, schema: &ParsedSchema) -> Result<(Vec<u32>, Bytes), RegistryError> {
        let (indexes, rest) = match schema.schema_type() {
            #[cfg(feature = "protobuf")]
            SchemaType::Protobuf if self.lacks_indexes(schema) => (vec![0], self.rest),
            SchemaType::Protobuf => {
                framing::read_indexes(&self.rest).map_err(RegistryError::record)?
            }
            _ => (Vec::new(), self.rest),
        };
        Ok((indexes, self.payload.unwrap_or(rest)))
    }

    /// `@kafkajs/confluent-schema-registry` writes the first message of a file without indexes.
    ///
    /// The tag of its first field then reads as a negative count of indexes, or as one of at least four. Such a count is
    /// real only if the file nests its messages so deeply.
    #[cfg(feature = "protobuf")]
    fn lacks_indexes(&self, schema: &ParsedSchema) -> bool {
        const LOWEST_TAG: u8 = 8;
        fn nests(message: &prost_reflect::MessageDescriptor, levels: usize) -> bool {
            levels <= 1 || message.child_messages().any(|child| nests(&child, levels - 1))
        }
        if self.payload.is_some() || self.rest.first().is_none_or(|byte| *byte < LOWEST_TAG) {
            return false;
        }
        let Ok((indexes, _)) = framing::read_indexes(&self.rest) else { return true };
        let file = schema.as_protobuf().and_then(|it| it.descriptor().ok());
        file.is_some_and(|file| !file.messages().any(|message| nests(&message, indexes.len())))
    }
}

/// The header that may name the schema of a key or a value.
pub(crate) fn header_of(part: Part) -> &'static str {
    match part {
        Part::Key => framing::KEY_HEADER,
        Part::Value => framing::VALUE_HEADER,
    }
}

impl RecordReader {
    /// A reader of keys or of values.
    pub fn new(registry: &RegistryClient, part: Part) -> Self {
        let most = registry.0.settings.cached_max;
        Self {
            registry: registry.clone(),
            part,
            codecs: Cache::new(most),
            unknown: Cache::new(most),
        }
    }

    /// The name of the record's header that [`open`](Self::open) takes.
    pub fn header(&self) -> &'static str {
        header_of(self.part)
    }

    /// Finds the schema of a payload. It gives `None` if neither the payload nor the header has Confluent's framing.
    ///
    /// # Errors
    /// The record names a schema that does not exist ([`RegistryError::is_bad_record`]), or the registry has failed.
    pub async fn open(
        &self,
        payload: Bytes,
        header: Option<&[u8]>,
    ) -> Result<Option<Framed>, RegistryError> {
        let Ok(frame) = Frame::read(payload, header) else { return Ok(None) };
        let (id, schema) = (frame.id, self.schema(frame.id).await?);
        let (indexes, body) = frame.split(&schema)?;
        let key = (id, indexes);
        let codec = match (self.codecs.get(&key), key.1.as_slice()) {
            (Some(codec), _) => codec,
            (None, []) => {
                self.codecs.keep(key, Codec::new(&schema).map_err(RegistryError::schema)?.into())
            }
            (None, indexes) => {
                let codec = Codec::with_indexes(&schema, indexes).map_err(RegistryError::record)?;
                self.codecs.keep(key, codec.into())
            }
        };
        Ok(Some(Framed { id, codec, body: BodyForm::of(&schema).for_codec(body) }))
    }

    async fn schema(&self, id: SchemaId) -> Result<ParsedSchema, RegistryError> {
        if let Some((_, error)) =
            self.unknown.get(&id).filter(|(since, _)| since.elapsed() < UNKNOWN_FOR)
        {
            return Err(error);
        }
        match self.registry.schema(id).await {
            Err(error) if error.is_bad_record() && self.part == Part::Key => {
                Err(self.unknown.keep(id, (Instant::now(), error)).1)
            }
            outcome => outcome,
        }
    }
}

impl Framed {
    /// The id of the writer's schema.
    pub fn id(&self) -> SchemaId {
        self.id
    }

    /// The schema of [`value`](Self::value).
    pub fn schema(&self) -> &Schema {
        self.codec.schema()
    }

    /// Decodes it.
    ///
    /// # Errors
    /// The bytes do not follow the schema.
    pub fn value(&self) -> Result<Value, RegistryError> {
        self.codec.decode(&self.body).map_err(RegistryError::record)
    }

    /// Gives it as one line of JSON.
    ///
    /// # Errors
    /// The bytes do not follow the schema.
    pub fn json(&self) -> Result<String, RegistryError> {
        let mut out = Vec::new();
        self.codec.to_json(&self.body, &mut out).map_err(RegistryError::record)?;
        String::from_utf8(out).map_err(RegistryError::record)
    }

    /// Appends it as JSON in the form of [`Codec::to_standard_json`].
    ///
    /// # Errors
    /// The bytes do not follow the schema.
    pub fn write_standard_json(&self, out: &mut Vec<u8>) -> Result<(), RegistryError> {
        self.codec.to_standard_json(&self.body, out).map_err(RegistryError::record)
    }
}

/// Writes keys or values with one schema. It needs the registry only at its start.
///
/// `message` chooses a Protobuf message by its full name. Without it the first message of the file counts.
#[derive(Debug)]
pub struct RecordWriter {
    prefix: Vec<u8>,
    codec: Codec,
    form: BodyForm,
}

impl RecordWriter {
    /// A writer with the latest schema of a topic's keys or values.
    pub async fn latest(
        registry: &RegistryClient,
        topic: &str,
        part: Part,
        message: Option<&str>,
    ) -> Result<Self, RegistryError> {
        let subject = registry.0.settings.subjects(part).subject(topic, part, message)?;
        let (id, schema) = registry.latest(&subject).await?;
        Self::new(id, &schema, message)
    }

    /// A writer with the schema that has this id.
    pub async fn with_id(
        registry: &RegistryClient,
        id: i32,
        message: Option<&str>,
    ) -> Result<Self, RegistryError> {
        Self::new(id, &registry.parse("", &registry.by_id(id).await?).await?, message)
    }

    /// A writer with the caller's schema. It registers the schema, unless `auto.register.schemas` is false.
    pub async fn with_schema(
        registry: &RegistryClient,
        topic: &str,
        part: Part,
        definition: &Definition,
        message: Option<&str>,
    ) -> Result<Self, RegistryError> {
        let (settings, schema) = (&registry.0.settings, registry.parse(topic, definition).await?);
        // A wrong name of a message must fail before the registry changes.
        let codec = codec_of(&schema, message)?;
        let name = message.map(str::to_owned).or_else(|| schema.name());
        let subject = settings.subjects(part).subject(topic, part, name.as_deref())?;
        let id = match settings.writer_schema {
            WriterSchema::Register => registry.register(&subject, definition).await?,
            _ => registry.lookup(&subject, definition).await?.id,
        };
        Ok(Self { prefix: prefix(id, codec.indexes()), codec, form: BodyForm::of(&schema) })
    }

    fn new(id: i32, schema: &ParsedSchema, message: Option<&str>) -> Result<Self, RegistryError> {
        let codec = codec_of(schema, message)?;
        Ok(Self { prefix: prefix(id, codec.indexes()), codec, form: BodyForm::of(schema) })
    }

    /// The schema of the values that [`encode`](Self::encode) takes.
    pub fn schema(&self) -> &Schema {
        self.codec.schema()
    }

    /// The framed bytes of a value.
    ///
    /// # Errors
    /// The value does not fit the schema. The error names the field.
    pub fn encode(&self, value: &Value) -> Result<Vec<u8>, RegistryError> {
        self.write(|out| self.codec.encode(value, out))
    }

    /// The framed bytes of a JSON text in the form of [`Framed::json`].
    ///
    /// # Errors
    /// The text is no JSON, or does not fit the schema. The error names the field.
    pub fn encode_json(&self, json: &[u8]) -> Result<Vec<u8>, RegistryError> {
        self.write(|out| self.codec.from_json(json, out))
    }

    /// The framed bytes of a JSON text in the form of [`Codec::to_standard_json`].
    ///
    /// # Errors
    /// The text is no JSON, or does not fit the schema. The error names the field.
    pub fn encode_standard_json(&self, json: &[u8]) -> Result<Vec<u8>, RegistryError> {
        self.write(|out| self.codec.from_standard_json(json, out))
    }

    fn write(
        &self,
        body: impl FnOnce(&mut Vec<u8>) -> Result<(), FormatError>,
    ) -> Result<Vec<u8>, RegistryError> {
        let mut out = self.prefix.clone();
        body(&mut out).map_err(RegistryError::record)?;
        self.form.for_record(&mut out, self.prefix.len());
        Ok(out)
    }
}

pub(crate) fn codec_of(
    schema: &ParsedSchema,
    message: Option<&str>,
) -> Result<Codec, RegistryError> {
    message
        .map_or_else(|| Codec::new(schema), |name| Codec::with_message(schema, name))
        .map_err(RegistryError::schema)
}

pub(crate) fn prefix(id: i32, indexes: Option<&[u32]>) -> Vec<u8> {
    let mut prefix = Vec::new();
    framing::write(SchemaId::Id(id), indexes, &mut prefix);
    prefix
}

impl RegistryClient {
    pub(crate) async fn latest(&self, subject: &str) -> Result<(i32, ParsedSchema), RegistryError> {
        let latest = self.version(subject, Version::Latest, Deleted::Hidden).await?;
        Ok((latest.id, self.parse(subject, &latest.definition).await?))
    }
}
