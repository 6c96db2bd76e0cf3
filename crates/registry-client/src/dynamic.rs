//! Records whose schemas a program learns only while it runs: framed bytes to and from JSON and [`Value`].

use crate::cache::Cache;
use crate::client::RegistryClient;
use crate::error::RegistryError;
use crate::model::{Definition, Registered};
use crate::rule_check::RuleCheck;
use crate::settings::{SubjectStrategy, WriterSchema};
use bytes::Bytes;
use headwater_client::typed::Part;
use headwater_formats::framing::{self, BodyForm, SchemaId};
use headwater_formats::{Codec, FormatError, JsonForm, Schema, Value};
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
    subjects: SubjectStrategy,
    remembers_unknown: bool,
    /// The three caches are by topic.
    schemas: Cache<SchemaId, Arc<Found>>,
    codecs: Cache<(SchemaId, Vec<u32>), Arc<Codec>>,
    unknown: Cache<SchemaId, (Instant, RegistryError)>,
}

#[derive(Debug)]
struct Found {
    subject: String,
    origin: String,
    schema: ParsedSchema,
}

/// A key or a value together with its schema.
#[derive(Clone, Debug)]
pub struct Framed {
    id: SchemaId,
    found: Arc<Found>,
    codec: Arc<Codec>,
    body: Bytes,
}

/// The schema's id, the bytes that follow it, and the payload if the id stands in a header.
#[derive(Clone)]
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

    pub fn of(id: SchemaId, rest: Bytes) -> Self {
        Self { id, rest, payload: None }
    }

    /// The full name of the Avro record or the Protobuf message.
    pub fn record_name(&self, schema: &ParsedSchema) -> Option<String> {
        let message = || {
            let (indexes, _) = self.clone().split(schema).ok().filter(|it| !it.0.is_empty())?;
            Codec::with_indexes(schema, &indexes).ok()?.schema().name().map(str::to_owned)
        };
        message().or_else(|| schema.name())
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
            subjects: registry.0.settings.subjects(part),
            remembers_unknown: part == Part::Key,
            schemas: Cache::new(most),
            codecs: Cache::new(most),
            unknown: Cache::new(most),
        }
    }

    /// Chooses how subjects are named. The default comes from the properties of the [`RegistryClient`].
    #[must_use]
    pub fn subjects(self, strategy: SubjectStrategy) -> Self {
        let remembers_unknown = self.remembers_unknown;
        Self { subjects: strategy, remembers_unknown, ..Self::new(&self.registry, self.part) }
    }

    /// Remembers unknown ids for a few seconds, as a reader of keys does. This is for values that may only look framed.
    #[must_use]
    pub fn guessing(self) -> Self {
        Self { remembers_unknown: true, ..self }
    }

    /// The name of the record's header that [`open_in`](Self::open_in) takes.
    pub fn header(&self) -> &'static str {
        header_of(self.part)
    }

    /// As [`open_in`](Self::open_in) without a topic. It finds ids only in the context of the registry's URL.
    ///
    /// # Errors
    /// As [`open_in`](Self::open_in).
    pub async fn open(
        &self,
        payload: Bytes,
        header: Option<&[u8]>,
    ) -> Result<Option<Framed>, RegistryError> {
        self.open_in("", payload, header).await
    }

    /// Finds the schema of a payload from `topic`, in the context of the topic's subject.
    ///
    /// It gives `None` if neither the payload nor the header has Confluent's framing.
    ///
    /// # Errors
    /// The record names a schema that does not exist ([`RegistryError::is_bad_record`]), its readers must run a rule
    /// ([`RegistryError::Rule`]), or the registry has failed.
    pub async fn open_in(
        &self,
        topic: &str,
        payload: Bytes,
        header: Option<&[u8]>,
    ) -> Result<Option<Framed>, RegistryError> {
        let Ok(frame) = Frame::read(payload, header) else { return Ok(None) };
        let id = frame.id;
        let found = match self.schemas.get(topic, &id) {
            Some(found) => found,
            // The box keeps the future of each record small.
            None => Box::pin(self.find(topic, &frame)).await?,
        };
        let schema = &found.schema;
        let (indexes, body) = frame.split(schema)?;
        let key = (id, indexes);
        let codec = match self.codecs.get(topic, &key) {
            Some(codec) => codec,
            None => {
                let codec = match key.1.as_slice() {
                    [] => Codec::new(schema).map_err(RegistryError::schema)?,
                    indexes => {
                        Codec::with_indexes(schema, indexes).map_err(RegistryError::record)?
                    }
                };
                self.codecs.keep_weighing(topic, key, codec.into(), schema.estimated_bytes())
            }
        };
        let body = BodyForm::of(schema).for_codec(body);
        Ok(Some(Framed { id, found, codec, body }))
    }

    async fn find(&self, topic: &str, frame: &Frame) -> Result<Arc<Found>, RegistryError> {
        let (registry, id) = (&self.registry, frame.id);
        if let Some((_, error)) =
            self.unknown.get(topic, &id).filter(|(since, _)| since.elapsed() < UNKNOWN_FOR)
        {
            return Err(error);
        }
        let lookup = async {
            let subject = match topic {
                "" => String::new(),
                _ => registry.subject_by(self.subjects, topic, self.part, frame).await?,
            };
            let resolved = registry.readable(&subject, id).await?;
            let (origin, schema) = (resolved.origin.clone(), resolved.schema.clone());
            Ok::<_, RegistryError>(Found { subject, origin, schema })
        };
        match lookup.await {
            Ok(found) => {
                let weight = found.schema.estimated_bytes();
                Ok(self.schemas.keep_weighing(topic, id, found.into(), weight))
            }
            Err(error) if error.is_bad_record() && self.remembers_unknown => {
                Err(self.unknown.keep(topic, id, (Instant::now(), error)).1)
            }
            Err(error) => Err(error),
        }
    }
}

impl Framed {
    /// The id of the writer's schema.
    pub fn id(&self) -> SchemaId {
        self.id
    }

    /// The subject under which the reader has looked the id up. It is empty without a topic.
    pub fn subject(&self) -> &str {
        &self.found.subject
    }

    /// The `subject` for a permission check, as [`RegistryClient::origin_of`] gives it.
    pub fn origin(&self) -> &str {
        &self.found.origin
    }

    /// The format of the writer's schema.
    pub fn schema_type(&self) -> SchemaType {
        self.found.schema.schema_type()
    }

    /// Appends it as JSON in the given form.
    pub fn write_json_with(&self, form: JsonForm, out: &mut Vec<u8>) -> Result<(), RegistryError> {
        self.codec.to_json_with(&self.body, form, out).map_err(RegistryError::record)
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

/// Writes keys or values with one schema. After its start it also works while the registry is down.
///
/// `message` chooses a Protobuf message by its full name. Without it the first message of the file counts.
///
/// Each constructor fails with [`RegistryError::Rule`] if the schema or its subject has a rule for writes.
/// The writer checks that again in the background, every `latest.cache.ttl.sec`, so a record can get this error too.
#[derive(Debug)]
pub struct RecordWriter {
    prefix: Vec<u8>,
    codec: Codec,
    form: BodyForm,
    schema_bytes: usize,
    rules: Option<RuleCheck>,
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
        let (id, schema) = registry.writable_latest(&subject).await?;
        Self::new(id, &schema, message, RuleCheck::new(registry, &subject, id))
    }

    /// A writer with the schema that has this id in the context of the registry's URL.
    pub async fn with_id(
        registry: &RegistryClient,
        id: i32,
        message: Option<&str>,
    ) -> Result<Self, RegistryError> {
        Self::with_id_in(registry, "", id, message).await
    }

    /// A writer with the schema that has this id in the context of `subject`, as in [`RegistryClient::by_id_in`].
    ///
    /// A subject and an id that the client has written with also work while the registry is down.
    pub async fn with_id_in(
        registry: &RegistryClient,
        subject: &str,
        id: i32,
        message: Option<&str>,
    ) -> Result<Self, RegistryError> {
        let schema = registry.writable_id(subject, id).await?;
        Self::new(id, &schema, message, RuleCheck::new(registry, subject, id))
    }

    /// As [`with_id_in`](Self::with_id_in), with the subject of a topic's keys or values.
    pub async fn with_id_for(
        registry: &RegistryClient,
        topic: &str,
        part: Part,
        id: i32,
        message: Option<&str>,
    ) -> Result<Self, RegistryError> {
        let subject = match registry.0.settings.subjects(part).subject(topic, part, message) {
            Ok(subject) => subject,
            Err(_) => registry.subject_for(topic, part, SchemaId::Id(id), Bytes::new()).await?,
        };
        Self::with_id_in(registry, &subject, id, message).await
    }

    /// A writer with a version that the registry has given.
    pub async fn with_version(
        registry: &RegistryClient,
        version: &Registered,
        message: Option<&str>,
    ) -> Result<Self, RegistryError> {
        let (id, schema) = (version.id, registry.writable_version(version).await?);
        Self::new(id, &schema, message, RuleCheck::new(registry, &version.subject, id))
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
            WriterSchema::Register => registry.register_writable(&subject, definition).await?,
            _ => registry.lookup_writable(&subject, definition).await?,
        };
        Ok(Self::with_codec(id, &schema, codec, RuleCheck::new(registry, &subject, id)))
    }

    fn new(
        id: i32,
        schema: &ParsedSchema,
        message: Option<&str>,
        rules: RuleCheck,
    ) -> Result<Self, RegistryError> {
        Ok(Self::with_codec(id, schema, codec_of(schema, message)?, rules))
    }

    fn with_codec(id: i32, schema: &ParsedSchema, codec: Codec, rules: RuleCheck) -> Self {
        let (form, schema_bytes) = (BodyForm::of(schema), schema.estimated_bytes());
        Self { prefix: prefix(id, codec.indexes()), codec, form, schema_bytes, rules: Some(rules) }
    }

    /// For a caller that checks the rules again itself.
    #[must_use]
    pub fn without_rule_check(self) -> Self {
        Self { rules: None, ..self }
    }

    /// The estimated memory of its schema.
    pub fn schema_bytes(&self) -> usize {
        self.schema_bytes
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

    /// The framed bytes of a JSON text in the given form.
    pub fn encode_json_with(&self, json: &[u8], form: JsonForm) -> Result<Vec<u8>, RegistryError> {
        self.write(|out| self.codec.from_json_with(json, form, out))
    }

    fn write(
        &self,
        body: impl FnOnce(&mut Vec<u8>) -> Result<(), FormatError>,
    ) -> Result<Vec<u8>, RegistryError> {
        self.rules.as_ref().map_or(Ok(()), RuleCheck::check)?;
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
