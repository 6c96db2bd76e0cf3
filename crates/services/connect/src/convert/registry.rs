//! Confluent's converters for Avro, Protobuf and JSON Schema, whose schemas are in a registry.

use super::access::need_schema;
use super::body::{Body, IGNORES_TRAILING, Trailing, keep};
use super::mapping::{Filled, Mapping, Spare};
use super::writer::{Plan, Writer, Writers};
use super::{ConvertError, Part};
use crate::task::{Guard, Requirement};
use bytes::Bytes;
use headwater_connector::{Data, Finding, Kind, Properties, Setting, Settings};
use headwater_formats::framing::{self, SchemaId};
use headwater_formats::{Codec, ProtobufNulls, Schema, schema_text};
use headwater_registry_client::internal::RuleCheck;
use headwater_registry_client::{
    Definition, Deleted, ParsedSchema, RegistryClient, RegistryError, SchemaType,
};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

/// Confluent's code for a registry in the mode READONLY or IMPORT.
const NOT_PERMITTED: u32 = 42205;
/// The pairs of a topic and an id that a converter keeps. A full cache starts again.
const READERS_MAX: usize = 10_000;
/// The estimated memory of their schemas.
const READERS_BYTES_MAX: usize = 128 << 20;

pub(super) const fn flag(name: &'static str, doc: &'static str) -> Setting {
    Setting::new(name, Kind::Boolean, doc)
}

pub(super) const fn only(name: &'static str, value: &'static str, reason: &'static str) -> Setting {
    Setting::refused(name, reason).or(value)
}

const URL: Setting = Setting::new("schema.registry.url", Kind::List, "The registry's URLs.");
const REGISTERS: Setting = flag("auto.register.schemas", "The converter registers new schemas.");
const LATEST: Setting = flag("use.latest.version", "It writes with the subject's latest schema.");
const ID: Setting =
    Setting::new("use.schema.id", Kind::Int, "It writes with this schema.").or("-1");
const LATEST_STRICT: Setting =
    flag("latest.compatibility.strict", "A value in a field that the latest schema lacks fails.")
        .or("true");
const ID_STRICT: Setting =
    flag("id.compatibility.strict", "A value in a field that use.schema.id lacks fails.")
        .or("true");
const KEY_SUBJECTS: Setting =
    Setting::text("key.subject.name.strategy", "The class that names the subjects of keys.");
const VALUE_SUBJECTS: Setting =
    Setting::text("value.subject.name.strategy", "The class that names the subjects of values.");
pub(super) const KEEPS_NULLS: Setting = flag(
    "ignore.default.for.nullables",
    "An optional field's default does not replace its null. For keys the default is `false`.",
)
.or("true");
const OPTIONAL: Setting = flag(
    "optional.for.nullables",
    "An optional field has the label `optional`. Without the label its null becomes zero. By default the schemas that the converter registers for values have it.",
);
const WRAPPER: Setting =
    flag("wrapper.for.nullables", "An optional field is one of Google's wrappers.").or("false");
const PRECISE: Setting = flag(
    "protobuf.precise.types",
    "A sink gets Protobuf's times as `int64` of microseconds, `google.protobuf.Struct` as JSON text, and extensions as fields.",
)
.or("false");
pub(super) const KEEPS_ALL: Setting = flag(
    "keep.all.values",
    "Only for an Iceberg sink with `iceberg.tables.exact-values` and no SMT. It also gets the values that Connect's types cannot hold, such as undeclared members.",
)
.or("false");

const COMMON: &[Setting] = &[
    URL.required(),
    REGISTERS.or("true"),
    LATEST.or("false"),
    ID,
    LATEST_STRICT,
    ID_STRICT,
    KEY_SUBJECTS.or("TopicNameStrategy"),
    VALUE_SUBJECTS.or("TopicNameStrategy"),
    KEEPS_NULLS,
    IGNORES_TRAILING,
    PRECISE,
    KEEPS_ALL,
    flag("normalize.schemas", "The registry normalizes each new schema.").or("false"),
    Setting::text("basic.auth.credentials.source", "USER_INFO or URL."),
    Setting::new("basic.auth.user.info", Kind::Password, "USER:PASSWORD for the registry."),
    Setting::new("bearer.auth.token", Kind::Password, "A token for the registry."),
    only("scrub.invalid.names", "false", "give the connector valid names, or rename the fields"),
    only("generalized.sum.type.support", "false", "unions have the names of their format"),
    Setting::refused("rule.executors*", "the converter runs no rules, so it would not encrypt"),
    Setting::refused("use.latest.with.metadata", "name the schema in use.schema.id"),
    Setting::refused("context.name.strategy", "put the context into schema.registry.url"),
    Setting::refused("*.schema.id.serializer", "the schema's id stands before the payload"),
    Setting::ignored("schemas.cache.*"),
];
pub(super) const AVRO: &[Setting] = &[
    flag(
        "enhanced.avro.schema.support",
        "Either way an enum stays one, and the members of a union have short names.",
    ),
    only("connect.meta.data", "true", "a schema keeps Connect's names, versions and parameters"),
    only("flatten.singleton.unions", "false", "a union stays a struct"),
];
const JSON_SCHEMA: &[Setting] = &[
    only(
        "decimal.format",
        "NUMERIC",
        "a decimal is written as the number that its schema promises",
    ),
    only("object.additional.properties", "true", "an object's schema is open"),
    only("use.optional.for.nonrequired", "true", "a property that is not required is optional"),
    only("json.fail.invalid.schema", "false", "the converter checks only the types"),
    only("flatten.singleton.unions", "false", "a union stays a struct"),
];
const PROTOBUF: &[Setting] = &[
    OPTIONAL,
    WRAPPER,
    Setting::ignored("enhanced.protobuf.schema.support"),
    only("int.for.enums", "false", "an enum's value is its name"),
    only("flatten.unions", "false", "a oneof stays a struct"),
    only("generate.struct.for.nulls", "false", "a missing message is null"),
    only("generate.index.for.unions", "true", "the name of a oneof has its index"),
    only("wrapper.for.raw.primitives", "true", "a record that is a wrapper is a primitive value"),
];

/// These change only how records are written.
const OF_WRITERS: [&str; 4] =
    ["connect.meta.data", "decimal.format", "object.additional.properties", "scrub.invalid.names"];

/// The settings that count for a sink, which only reads.
pub(crate) fn for_reading(properties: &Properties) -> Properties {
    let mut properties = properties.clone();
    properties.retain(|name, _| !OF_WRITERS.contains(&name.as_str()));
    properties
}

pub(super) fn settings(format: SchemaType) -> &'static [Setting] {
    static TABLES: LazyLock<[Vec<Setting>; 3]> =
        LazyLock::new(|| [AVRO, PROTOBUF, JSON_SCHEMA].map(|own| [COMMON, own].concat()));
    let [avro, protobuf, json_schema] = &*TABLES;
    match format {
        SchemaType::Avro => avro,
        SchemaType::Protobuf => protobuf,
        _ => json_schema,
    }
}

pub(super) fn filled(settings: &Settings) -> Filled {
    match (settings.flag(KEEPS_NULLS), settings.given().contains_key(KEEPS_NULLS.name)) {
        (false, _) => Filled::All,
        (true, false) => Filled::SnapshotMark,
        (true, true) => Filled::None,
    }
}

/// The schema that the records name.
#[derive(Clone, Copy, PartialEq)]
enum Choice {
    Register,
    Lookup,
    Latest,
    Id(i32),
}

/// The types in which a sink gets the values.
#[derive(Clone, Copy, PartialEq)]
enum Types {
    Connect,
    Precise,
    /// Precise types, and values beyond them.
    All,
}

pub(super) struct RegistryConverter {
    client: RegistryClient,
    pub(super) guard: Guard,
    format: SchemaType,
    part: Part,
    choice: Choice,
    spare: Spare,
    /// The last part of the class name of the subject name strategy.
    strategy: String,
    filled: Filled,
    nulls: ProtobufNulls,
    /// The form of nulls in the schemas that the converter derives.
    derived_nulls: ProtobufNulls,
    types: Types,
    pub(super) trailing: Trailing,
    pub(super) writers: Writers,
    /// By topic, because the topic's subject chooses the context of an id.
    readers: BTreeMap<String, BTreeMap<SchemaId, Reader>>,
    readers_count: usize,
    readers_bytes: usize,
}

/// Reads the records of one schema.
struct Reader {
    schema: ParsedSchema,
    /// By Protobuf's message indexes.
    bodies: BTreeMap<Vec<u32>, Body>,
}

impl Reader {
    /// `rest` has the bytes after the id.
    fn decode(
        &mut self,
        rest: Bytes,
        nulls: ProtobufNulls,
        types: Types,
        trailing: Trailing,
    ) -> Result<Data, ConvertError> {
        let (indexes, bytes) = match self.schema.schema_type() {
            SchemaType::Protobuf => framing::read_indexes(&rest)?,
            _ => (Vec::new(), rest),
        };
        if let Some(body) = self.bodies.get(&indexes) {
            return body.decode(&bytes, trailing);
        }
        let mut body = match self.schema.schema_type() {
            SchemaType::Protobuf if types != Types::Connect => {
                Body::precise(&self.schema, &indexes, nulls)?
            }
            _ => Body::new(&self.schema, &indexes, nulls)?,
        };
        if types == Types::All {
            body.keep_all_values();
        }
        keep(&mut self.bodies, indexes, body).decode(&bytes, trailing)
    }
}

impl RegistryConverter {
    pub(super) fn new(
        format: SchemaType,
        settings: &Settings,
        part: Part,
    ) -> Result<Self, Vec<Finding>> {
        let client = RegistryClient::from_properties(settings.given())
            .map_err(|error| vec![Finding::new(URL.name, error)])?;
        let id = i32::try_from(settings.number(ID)).ok().filter(|id| *id >= 0);
        let spare = |strict| if settings.flag(strict) { Spare::Refused } else { Spare::Dropped };
        // As in the registry's client, only an explicit `auto.register.schemas=true` counts most.
        let (choice, spare) = match (settings.get(REGISTERS), id, settings.flag(LATEST)) {
            (Some("true"), ..) | (None, None, false) => (Choice::Register, Spare::Renamed),
            (_, Some(id), _) => (Choice::Id(id), spare(ID_STRICT)),
            (_, _, true) => (Choice::Latest, spare(LATEST_STRICT)),
            _ => (Choice::Lookup, Spare::Renamed),
        };
        let nulls = match (settings.flag(OPTIONAL), settings.flag(WRAPPER)) {
            (true, true) => {
                return Err(vec![Finding::new(WRAPPER.name, "optional.for.nullables excludes it")]);
            }
            (true, false) => ProtobufNulls::Optional,
            (false, true) => ProtobufNulls::Wrapper,
            (false, false) => ProtobufNulls::Zero,
        };
        // Another schema would move each key to another partition, and a lookup would not find it.
        let marks_nulls = (part, choice, nulls)
            == (Part::Value, Choice::Register, ProtobufNulls::Zero)
            && settings.get(OPTIONAL).is_none();
        let strategy = settings.text(if part == Part::Key { KEY_SUBJECTS } else { VALUE_SUBJECTS });
        Ok(Self {
            client,
            guard: Guard::default(),
            format,
            part,
            choice,
            spare,
            strategy: strategy.rsplit('.').next().unwrap_or_default().to_owned(),
            filled: filled(settings),
            nulls,
            derived_nulls: if marks_nulls { ProtobufNulls::Optional } else { nulls },
            types: match (settings.flag(KEEPS_ALL), settings.flag(PRECISE)) {
                (true, _) => Types::All,
                (_, true) => Types::Precise,
                _ => Types::Connect,
            },
            trailing: Trailing::new(settings, part),
            writers: Writers::default(),
            readers: BTreeMap::new(),
            readers_count: 0,
            readers_bytes: 0,
        })
    }

    pub(super) async fn encode(
        &mut self,
        topic: &str,
        data: &Data,
        out: &mut Vec<u8>,
    ) -> Result<bool, ConvertError> {
        if data.value.is_null() {
            return Ok(false);
        }
        let Some(schema) = &data.schema else {
            return Err(ConvertError::without_schema(self.part, self.format));
        };
        if let Some(writer) = self.writers.get(schema, topic) {
            return writer.write(&data.value, out);
        }
        let plan = self.writers.plan(schema);
        // The box keeps the future of each record small.
        let writer = Box::pin(self.writer(topic, schema, plan)).await?;
        let outcome = writer.write(&data.value, out);
        self.writers.insert(schema, topic, writer);
        outcome
    }

    /// `known` is the plan of another topic for the same schema.
    async fn writer(
        &self,
        topic: &str,
        schema: &Schema,
        known: Option<Arc<Plan>>,
    ) -> Result<Writer, ConvertError> {
        let (subject, id, plan) = match self.choice {
            Choice::Id(id) => {
                let subject = self.subject(topic, schema.name()).unwrap_or_default();
                self.schema(&subject, SchemaId::Id(id), topic).await?;
                let parsed = self.client.writable_id(&subject, id).await?;
                (subject, id, self.plan(schema, &parsed)?)
            }
            Choice::Latest => {
                let subject = self.subject(topic, schema.name())?;
                self.guard.need_now(&[Requirement::ReadSubject(subject.clone())]).await?;
                let (id, parsed) = self.client.writable_latest(&subject).await?;
                (subject, id, self.plan(schema, &parsed)?)
            }
            Choice::Register | Choice::Lookup => {
                let text = match self.format {
                    SchemaType::Protobuf => self.derived_nulls.schema_text(schema)?,
                    format => schema_text(schema, format)?.0,
                };
                let parsed =
                    ParsedSchema::parse(self.format, &text, &[]).map_err(ConvertError::record)?;
                let plan = known.map_or_else(|| self.plan(schema, &parsed), Ok)?;
                let subject = self.subject(topic, parsed.name().as_deref().or(schema.name()))?;
                let definition = Definition::new(self.format, text);
                let id = match self.choice {
                    _ if self.writers.is_preview => Ok(0),
                    Choice::Register => {
                        self.guard.need_now(&[Requirement::WriteSubject(subject.clone())]).await?;
                        self.client.register_writable(&subject, &definition).await
                    }
                    _ => {
                        self.guard.need_now(&[Requirement::ReadSubject(subject.clone())]).await?;
                        self.client.lookup_writable(&subject, &definition).await
                    }
                };
                let id = id.map_err(|error| ConvertError::of_subject(error, &subject))?;
                (subject, id, plan)
            }
        };
        let mut prefix = Vec::new();
        framing::write(SchemaId::Id(id), plan.body.codec().indexes(), &mut prefix);
        let rules = (!self.writers.is_preview).then(|| RuleCheck::new(&self.client, &subject, id));
        Ok(Writer { id: id.into(), prefix, plan, rules })
    }

    /// The schema with this id, if the connector's author may read it.
    async fn schema(
        &self,
        subject: &str,
        id: SchemaId,
        topic: &str,
    ) -> Result<ParsedSchema, ConvertError> {
        let parsed = self.client.schema_in(subject, id).await?;
        need_schema(&self.guard, &self.client, subject, id, topic).await?;
        Ok(parsed)
    }

    /// Fetches the schema. Returns false if its only subjects are those of values, or of other topics' keys.
    pub(super) async fn is_for_keys(
        &self,
        topic: &str,
        id: SchemaId,
    ) -> Result<bool, ConvertError> {
        let own = format!("{topic}-key");
        self.schema(&own, id, topic).await?;
        let SchemaId::Id(id) = id else { return Ok(true) };
        let subjects = self.client.subjects_of(&own, id, Deleted::Included).await;
        let is_of_topic = |it: &str| it.ends_with("-key") || it.ends_with("-value");
        // A subject may begin with its context.
        let fits = |it: &String| it.rsplit(':').next() == Some(&own) || !is_of_topic(it);
        match subjects {
            Err(error) if error.is_retriable() => Err(error.into()),
            // A registry may never list them for this user.
            subjects => Ok(subjects.is_ok_and(|all| all.iter().any(fits))),
        }
    }

    fn subject(&self, topic: &str, name: Option<&str>) -> Result<String, ConvertError> {
        match (self.strategy.as_str(), name) {
            ("" | "TopicNameStrategy", _) => Ok(format!("{topic}-{}", self.part)),
            ("RecordNameStrategy", Some(name)) => Ok(name.to_owned()),
            (_, Some(name)) => Ok(format!("{topic}-{name}")),
            (strategy, None) => Err(ConvertError::record(format_args!(
                "{strategy} needs a schema with a name, and this one has none"
            ))),
        }
    }

    fn plan(&self, schema: &Schema, parsed: &ParsedSchema) -> Result<Arc<Plan>, ConvertError> {
        // A file of Protobuf may have several messages. Without one of this name the first counts.
        let named = schema.name().and_then(|name| Codec::with_message(parsed, name).ok());
        let indexes = named.as_ref().and_then(Codec::indexes).unwrap_or_default();
        let body = Body::new(parsed, indexes, self.nulls)?;
        let mapping = Mapping::new(schema, body.codec().schema(), self.spare, self.filled)?;
        Ok(Arc::new(Plan { body, mapping }))
    }

    /// The registry says which format a record has, so each of the converters reads all three.
    pub(super) async fn decode(
        &mut self,
        topic: &str,
        bytes: &Bytes,
    ) -> Result<Data, ConvertError> {
        let (id, rest) = framing::read(bytes)?;
        if let Some(reader) = self.readers.get_mut(topic).and_then(|it| it.get_mut(&id)) {
            return reader.decode(rest, self.nulls, self.types, self.trailing);
        }
        let subject = Box::pin(self.client.subject_for(topic, self.part, id, rest.clone())).await?;
        let schema = Box::pin(self.schema(&subject, id, topic)).await?;
        let bytes_max = crate::memory::buffer_bytes(READERS_BYTES_MAX);
        if self.readers_count >= READERS_MAX || self.readers_bytes > bytes_max {
            (self.readers, self.readers_count, self.readers_bytes) = Default::default();
        }
        self.readers_count += 1;
        self.readers_bytes = self.readers_bytes.saturating_add(schema.estimated_bytes());
        let of_topic = self.readers.entry(topic.to_owned()).or_default();
        of_topic.entry(id).or_insert(Reader { schema, bodies: BTreeMap::new() }).decode(
            rest,
            self.nulls,
            self.types,
            self.trailing,
        )
    }
}

impl ConvertError {
    pub(super) fn without_schema(part: Part, format: SchemaType) -> Self {
        Self::record(format_args!(
            "the {part} has no schema, and {format} needs one: use JsonConverter for such records"
        ))
    }

    fn of_subject(error: RegistryError, subject: &str) -> Self {
        let mut message = format!("the subject {subject}: {error}");
        if matches!(error, RegistryError::Refused { status: 409, .. }) {
            // Any other level would reject one of the next migrations.
            message += &format!(
                "; to accept the new schema, set the subject's compatibility level to NONE with \
                 PUT /config/{subject} {{\"compatibility\": \"NONE\"}} at the registry, and restart the task. \
                 Sinks follow the change, but a consumer with a fixed schema may fail"
            );
        }
        Self { message, ..error.into() }
    }
}

/// Only an answer about the record or its schema blames the record. A wrong password does not, and neither does a rule
/// for writes: a dead letter queue would get the plain text.
impl From<RegistryError> for ConvertError {
    fn from(error: RegistryError) -> Self {
        let blames_record = match &error {
            RegistryError::Refused { code: NOT_PERMITTED, .. } => false,
            RegistryError::Refused { status: 409 | 422, .. }
            | RegistryError::Schema(_)
            | RegistryError::Record(_) => true,
            other => other.is_not_found(),
        };
        Self { message: error.to_string(), is_transient: !blames_record }
    }
}
