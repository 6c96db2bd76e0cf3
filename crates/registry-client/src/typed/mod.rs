//! Records as Rust types. A [`SchemaCodec`] waits for the registry, and `avro` and `proto` make one for a type.
//!
//! The traits of `headwater_client::typed` cannot wait and get no registry. `installed` connects them to a codec.

#[cfg(feature = "avro")]
mod avro;
mod installed;
#[cfg(feature = "protobuf")]
mod proto;

#[cfg(feature = "avro")]
pub use avro::Avro;
pub use installed::Installed;
#[cfg(feature = "protobuf")]
pub use proto::Proto;

use crate::cache::Cache;
use crate::client::RegistryClient;
use crate::dynamic::{Frame, codec_of, header_of, prefix};
use crate::error::RegistryError;
use crate::model::{Definition, Reference};
use crate::rule_check::RuleCheck;
use crate::settings::{SubjectStrategy, WriterSchema};
use bytes::Bytes;
use headwater_client::typed::Part;
use headwater_formats::framing::{BodyForm, SchemaId};
use headwater_schemas::{Import, ParsedSchema, SchemaType};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

type Outcome<T> = Result<T, RegistryError>;

/// Turns a body of one schema into a body of another.
type Convert = Arc<dyn Fn(Bytes) -> Outcome<Bytes> + Send + Sync>;

/// Names the writer's schema within one topic: whether it is of a key, its id, and Protobuf's message indexes.
type Writer = (bool, SchemaId, Vec<u32>);

/// The bodies of one type in its own schema.
trait Format<T>: Send + Sync {
    fn write(&self, value: &T, out: &mut Vec<u8>) -> Outcome<()>;

    fn read(&self, body: Bytes) -> Outcome<T>;

    /// The way from a writer's bodies to the type's own. The writer's schema has the same [`SchemaType`].
    fn reading(&self, own: &Own, writer: &ParsedSchema, indexes: &[u32]) -> Outcome<Convert>;

    /// The way from the type's own bodies to those of another schema.
    fn writing(&self, own: &Own, target: &ParsedSchema) -> Outcome<Convert>;
}

/// The schema that the program has for a type.
struct Own {
    schema: ParsedSchema,
    /// The full name of the record or message.
    name: Option<String>,
    /// The names of the schema's direct imports.
    uses: Vec<String>,
    /// All imports, each after its own, and with the names of these.
    imports: Vec<(Import, Vec<String>)>,
}

/// The way to write the records of one topic.
struct Target {
    subject: String,
    id: i32,
    prefix: Vec<u8>,
    form: BodyForm,
    /// `None` if the records name the type's own schema.
    convert: Option<Convert>,
    rules: RuleCheck,
}

/// Writes and reads one type with the schemas of a registry. It asks the registry once for each topic, and for each id there.
/// It also checks for new rules in the background, every `latest.cache.ttl.sec`.
///
/// `Avro::codec` and `Proto::codec` make one. Its defaults come from the properties of the [`RegistryClient`].
pub struct SchemaCodec<T> {
    registry: RegistryClient,
    format: Box<dyn Format<T>>,
    own: Own,
    part: Part,
    subjects: Option<SubjectStrategy>,
    writer_schema: WriterSchema,
    targets: Cache<(), Arc<Target>>,
    /// By topic. The registry's client may drop a schema that is still here.
    readings: Cache<Writer, Convert>,
}

impl<T> SchemaCodec<T> {
    fn new(registry: &RegistryClient, own: Own, format: impl Format<T> + 'static) -> Self {
        let settings = &registry.0.settings;
        Self {
            registry: registry.clone(),
            format: Box::new(format),
            own,
            part: Part::Value,
            subjects: None,
            writer_schema: settings.writer_schema,
            targets: Cache::new(settings.cached_max),
            readings: Cache::new(settings.cached_max),
        }
    }

    /// Serves keys instead of values.
    #[must_use]
    pub fn for_keys(self) -> Self {
        Self { part: Part::Key, ..self.without_caches() }
    }

    /// Chooses how subjects are named.
    #[must_use]
    pub fn subjects(self, strategy: SubjectStrategy) -> Self {
        Self { subjects: Some(strategy), ..self.without_caches() }
    }

    /// Chooses the schema that written records name.
    #[must_use]
    pub fn writer_schema(self, writer_schema: WriterSchema) -> Self {
        Self { writer_schema, ..self.without_caches() }
    }

    fn without_caches(self) -> Self {
        let most = self.registry.0.settings.cached_max;
        Self { targets: Cache::new(most), readings: Cache::new(most), ..self }
    }

    /// The framed bytes of a value for a topic.
    ///
    /// # Errors
    /// The registry has failed or refuses the schema, a rule applies to writes, or the value does not fit.
    pub async fn encode(&self, topic: &str, value: &T) -> Result<Vec<u8>, RegistryError> {
        let target = self.target(topic).await?;
        self.write(&target, value)
    }

    /// As [`decode_in`](Self::decode_in) without a topic and a header. It finds ids only in the context of the
    /// registry's URL.
    ///
    /// # Errors
    /// As [`decode_in`](Self::decode_in).
    pub async fn decode(&self, payload: Option<&[u8]>) -> Result<Option<T>, RegistryError> {
        self.decode_with_header(payload, None).await
    }

    /// The name of the record's header in which newer serializers may name the schema.
    pub fn header(&self) -> &'static str {
        header_of(self.part)
    }

    /// As [`decode`](Self::decode), with the value of the record's [`header`](Self::header).
    ///
    /// # Errors
    /// As [`decode`](Self::decode).
    pub async fn decode_with_header(
        &self,
        payload: Option<&[u8]>,
        header: Option<&[u8]>,
    ) -> Result<Option<T>, RegistryError> {
        self.decode_in("", payload, header).await
    }

    /// Reads a payload from `topic`, of any compatible schema. Null gives `None`.
    ///
    /// The topic's subject chooses the context of the id. `header` is the value of the record's [`header`](Self::header).
    ///
    /// # Errors
    /// The record is bad ([`RegistryError::is_bad_record`]), or the registry has failed. In the second case the record
    /// may be good, and the caller should try again.
    pub async fn decode_in(
        &self,
        topic: &str,
        payload: Option<&[u8]>,
        header: Option<&[u8]>,
    ) -> Result<Option<T>, RegistryError> {
        let Some(payload) = payload else { return Ok(None) };
        let (writer, body) = self.split(self.part, payload, header)?;
        let convert = match self.readings.get(topic, &writer) {
            Some(convert) => convert,
            None => self.reading(topic, &self.subject_to_read(topic, self.part), writer).await?,
        };
        self.format.read(convert(body)?).map(Some)
    }

    fn split(&self, part: Part, payload: &[u8], header: Option<&[u8]>) -> Outcome<(Writer, Bytes)> {
        let frame = Frame::read(Bytes::copy_from_slice(payload), header)?;
        let id = frame.id;
        frame
            .split(&self.own.schema)
            .map(|(indexes, body)| ((part == Part::Key, id, indexes), body))
    }

    fn strategy(&self, part: Part) -> SubjectStrategy {
        self.subjects.unwrap_or(self.registry.0.settings.subjects(part))
    }

    /// It is empty if the strategy lacks the topic or the name.
    fn subject_to_read(&self, topic: &str, part: Part) -> String {
        match self.strategy(part) {
            strategy if topic.is_empty() && strategy != SubjectStrategy::RecordName => {
                String::new()
            }
            strategy => strategy.subject(topic, part, self.own.name.as_deref()).unwrap_or_default(),
        }
    }

    async fn reading(&self, topic: &str, subject: &str, writer: Writer) -> Outcome<Convert> {
        let (id, indexes) = (writer.1, &writer.2);
        let schema = self.registry.schema_in(subject, id).await?;
        let convert = self
            .check_type(&schema)
            .and_then(|()| self.format.reading(&self.own, &schema, indexes));
        let convert = convert.map_err(|error| {
            RegistryError::Record(format!("schema {id} cannot be read: {error}"))
        })?;
        let form = BodyForm::of(&schema);
        let convert: Convert = Arc::new(move |body| convert(form.for_codec(body)));
        Ok(self.readings.keep_weighing(topic, writer, convert, schema.estimated_bytes()))
    }

    fn check_type(&self, other: &ParsedSchema) -> Outcome<()> {
        match (other.schema_type(), self.own.schema.schema_type()) {
            (found, own) if found != own => {
                Err(RegistryError::Schema(format!("it is {found}, and {own} is expected")))
            }
            _ => Ok(()),
        }
    }

    fn write(&self, target: &Target, value: &T) -> Outcome<Vec<u8>> {
        target.rules.check()?;
        let mut out = target.prefix.clone();
        self.format.write(value, &mut out)?;
        if let Some(convert) = &target.convert {
            let body = convert(out.split_off(target.prefix.len()).into())?;
            out.extend_from_slice(&body);
        }
        target.form.for_record(&mut out, target.prefix.len());
        Ok(out)
    }

    async fn target(&self, topic: &str) -> Outcome<Arc<Target>> {
        if let Some(target) = self.targets.get(topic, &()) {
            return Ok(target);
        }
        let subject =
            self.strategy(self.part).subject(topic, self.part, self.own.name.as_deref())?;
        let target = self.target_in(&subject).await?;
        Ok(self.targets.keep(topic, (), target.into()))
    }

    async fn target_in(&self, subject: &str) -> Outcome<Target> {
        let registry = &self.registry;
        let (id, other) = match self.writer_schema {
            WriterSchema::Register | WriterSchema::Lookup => (self.own_id(subject).await?, None),
            WriterSchema::Latest => {
                registry.writable_latest(subject).await.map(|(id, schema)| (id, Some(schema)))?
            }
            WriterSchema::Id(id) => (id, Some(registry.writable_id(subject, id).await?)),
        };
        let unfit = |error| {
            RegistryError::Schema(format!("schema {id} cannot hold the program's records: {error}"))
        };
        let convert = other.as_ref().map(|other| {
            self.check_type(other)?;
            match other.differences(&self.own.schema).into_iter().find(|one| !one.compatible) {
                Some(difference) => Err(RegistryError::Schema(difference.message)),
                None => self.format.writing(&self.own, other),
            }
        });
        let convert = convert.transpose().map_err(unfit)?;
        let schema = other.as_ref().unwrap_or(&self.own.schema);
        let has_indexes = schema.schema_type() == SchemaType::Protobuf;
        let codec = has_indexes
            .then(|| codec_of(schema, self.own.name.as_deref()))
            .transpose()
            .map_err(unfit)?;
        let prefix = prefix(id, codec.as_ref().and_then(|codec| codec.indexes()));
        let (form, rules) = (BodyForm::of(schema), RuleCheck::new(registry, subject, id));
        Ok(Target { subject: subject.to_owned(), id, prefix, convert, form, rules })
    }

    /// Each import has the subject of its own name, as with Confluent's serializers.
    async fn own_id(&self, subject: &str) -> Outcome<i32> {
        let (registry, registers) = (&self.registry, self.writer_schema == WriterSchema::Register);
        let mut versions = BTreeMap::new();
        let define = |text: &str, uses: &[String], versions: &BTreeMap<&str, i32>| {
            let references = uses
                .iter()
                .filter_map(|name| Some(Reference::new(name, name, *versions.get(name.as_str())?)));
            Definition::new(self.own.schema.schema_type(), text).with_references(references)
        };
        if registers && !self.own.imports.is_empty() {
            // A rule must stop the writer before it registers an import.
            self.registry.check_latest(subject).await?;
            for (import, _) in &self.own.imports {
                self.registry.check_latest(import.name()).await?;
            }
        }
        for (import, uses) in &self.own.imports {
            let definition = define(import.text(), uses, &versions);
            if registers {
                registry.register(import.name(), &definition).await?;
            }
            versions
                .insert(import.name(), registry.lookup(import.name(), &definition).await?.version);
        }
        let definition = define(self.own.schema.canonical(), &self.own.uses, &versions);
        match registers {
            true => registry.register_writable(subject, &definition).await,
            false => registry.lookup_writable(subject, &definition).await,
        }
    }
}

impl<T> fmt::Debug for SchemaCodec<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("SchemaCodec");
        shown
            .field("registry", &self.registry)
            .field("name", &self.own.name)
            .finish_non_exhaustive()
    }
}
