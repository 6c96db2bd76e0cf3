//! Finds the encoder for a request's choice of a schema, and caches it.
//!
//! A cached encoder is renewed, because a subject may get a new version or a rule, or be deleted. While the registry is
//! down, the old encoder stays in use.

use crate::call::Call;
use crate::caller::Caller;
use crate::encode::{Choice, Encoder, Strategy, Writer};
use crate::format::Format;
use crate::limits::{
    ENCODER_AGE_MAX, ENCODER_BYTES_MAX, ENCODERS_MAX, LATEST_AGE_MAX, RENEWAL_PAUSE, RENEWAL_WAIT,
};
use crate::refusal::{Outcome, Refusal, code};
use crate::server::Shared;
use headwater_http::{Operation, Principal, Resource};
use headwater_registry_client::formats::framing::SchemaId;
use headwater_registry_client::{
    Definition, Deleted, Part, RecordWriter, RegistryClient, RegistryError, Version,
};
use headwater_settings::{Budget, Memory as ProcessMemory, full_name};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::{Instant, timeout};

/// Says when a cached encoder is renewed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Renewal {
    WhenDue,
    /// At once, unless the registry is known to be down.
    Now,
}

/// The caller, the topic, whether the encoder is for keys, and the choice.
type Key = (Principal, String, bool, Choice);

/// The encoders of recent requests, and the sum of their sizes.
#[derive(Default)]
pub(crate) struct Encoders(Mutex<(BTreeMap<Key, Cached>, usize)>);

struct Cached {
    encoder: Arc<Encoder>,
    /// The estimated memory of its schema and its subject.
    bytes: usize,
    /// The time of the next renewal.
    due: Instant,
    /// Whether the last renewal has failed.
    is_stale: bool,
}

impl Encoders {
    /// The cached encoder, and whether the caller must renew it.
    fn get(&self, key: &Key, renewal: Renewal) -> Option<(Arc<Encoder>, bool)> {
        let (mut all, now) = (self.0.lock(), Instant::now());
        let cached = all.0.get_mut(key)?;
        let is_due = now >= cached.due || (renewal == Renewal::Now && !cached.is_stale);
        if is_due && cached.is_stale {
            // Only one request waits for a registry that is down.
            cached.due = now + RENEWAL_PAUSE;
        }
        Some((Arc::clone(&cached.encoder), is_due))
    }

    fn mark_stale(&self, key: &Key) {
        if let Some(cached) = self.0.lock().0.get_mut(key) {
            (cached.due, cached.is_stale) = (Instant::now() + RENEWAL_PAUSE, true);
        }
    }

    fn remove(&self, key: &Key) {
        let (all, all_bytes) = &mut *self.0.lock();
        *all_bytes -= all.remove(key).map_or(0, |cached| cached.bytes);
    }

    fn insert(&self, key: Key, encoder: Arc<Encoder>) {
        let choice = &key.3;
        let due =
            Instant::now() + if choice.is_latest() { LATEST_AGE_MAX } else { ENCODER_AGE_MAX };
        let bytes = encoder.writer.as_ref().map_or(0, Writer::schema_bytes)
            + choice.subject.as_ref().map_or(0, String::len);
        let (all, all_bytes) = &mut *self.0.lock();
        *all_bytes -= all.remove(&key).map_or(0, |cached| cached.bytes);
        let limit = ProcessMemory::of_process().cap(Budget::RestEncoders, ENCODER_BYTES_MAX);
        if all.len() >= ENCODERS_MAX || *all_bytes + bytes > limit {
            (*all, *all_bytes) = (BTreeMap::new(), 0);
        }
        all.insert(key, Cached { encoder, bytes, due, is_stale: false });
        *all_bytes += bytes;
    }
}

impl Shared {
    pub fn registry(&self) -> Outcome<&RegistryClient> {
        self.config.registry.as_ref().ok_or_else(|| {
            let setting = full_name("rest", "schema.registry.url");
            Refusal::new(
                422,
                format!("this format needs a schema registry: set {setting} on the proxy"),
            )
        })
    }
}

impl Call {
    pub async fn encoder(
        &self,
        topic: &str,
        part: Part,
        choice: &Choice,
        renewal: Renewal,
    ) -> Outcome<Arc<Encoder>> {
        if let Some(format) = choice.format.filter(|format| format.schema_type().is_none()) {
            if *choice != (Choice { format: Some(format), ..Choice::default() }) {
                let name = format.name();
                return Err(Refusal::new(422, format_args!("the format {name} has no schema")));
            }
            let (subject, schema_id, schema_version, writer) = (None, None, None, None);
            return Ok(Arc::new(Encoder { format, subject, schema_id, schema_version, writer }));
        }
        let encoder = self.cached_or_resolved(topic, part, choice, renewal).await?;
        if let (Some(id), Some(writer)) = (encoder.schema_id, &encoder.writer) {
            self.caller.need_schema(SchemaId::Id(id), &writer.subject, topic).await?;
        }
        Ok(encoder)
    }

    async fn cached_or_resolved(
        &self,
        topic: &str,
        part: Part,
        choice: &Choice,
        renewal: Renewal,
    ) -> Outcome<Arc<Encoder>> {
        let caller = &self.caller;
        let key = (caller.principal().clone(), topic.to_owned(), part == Part::Key, choice.clone());
        let (encoders, config) = (&self.shared.encoders, &self.shared.config);
        let registers = choice.text.is_some() && config.registers_schemas;
        let operation = if registers { Operation::Write } else { Operation::Describe };
        let cached = encoders.get(&key, renewal).filter(|(encoder, _)| {
            encoder.subject.iter().all(|it| caller.allows(operation, Resource::Subject(it)))
        });
        let lookup =
            Lookup { call: self, caller, registry: self.shared.registry()?, topic, part, choice };
        // The boxes keep the future of a cache hit small.
        let outcome = match cached {
            None => Box::pin(lookup.resolve(None)).await,
            Some((old, false)) => return Ok(old),
            Some((old, true)) => {
                let renewed = timeout(RENEWAL_WAIT, Box::pin(lookup.resolve(Some(&old)))).await;
                let late = |_| Err(Refusal::new(code::REGISTRY, "the registry does not answer"));
                match renewed.unwrap_or_else(late) {
                    Err(Refusal { error_code: code::REGISTRY, message }) => {
                        tracing::warn!(topic, error = %message, "the proxy writes with a cached schema");
                        encoders.mark_stale(&key);
                        return Ok(old);
                    }
                    outcome => outcome,
                }
            }
        };
        match &outcome {
            Ok(encoder) => encoders.insert(key, Arc::clone(encoder)),
            Err(_) => encoders.remove(&key),
        }
        outcome
    }
}

/// The calls to the registry for one choice. Each call by id names the subject, because each context has its own ids.
struct Lookup<'a> {
    call: &'a Call,
    caller: &'a Caller,
    registry: &'a RegistryClient,
    topic: &'a str,
    part: Part,
    choice: &'a Choice,
}

impl Lookup<'_> {
    async fn resolve(&self, old: Option<&Arc<Encoder>>) -> Outcome<Arc<Encoder>> {
        match (self.choice.id, self.choice.version, &self.choice.text) {
            (Some(id), None, None) => self.by_id(id).await,
            (None, None, Some(text)) => self.by_text(text).await,
            (None, number, None) => {
                self.by_version(number.map_or(Version::Latest, Version::Number), old).await
            }
            _ => Err(Refusal::new(422, "give only one of a schema, its id and its version")),
        }
    }

    /// `None` if the strategy needs the schema's name, and there is none.
    fn subject(&self, name: Option<String>) -> Option<String> {
        let (topic, part, config) = (self.topic, self.part, &self.caller.shared.config);
        let usual = if part == Part::Key { config.key_strategy } else { config.value_strategy };
        self.choice.subject.clone().or_else(|| match self.choice.strategy.unwrap_or(usual) {
            Strategy::Topic => Some(format!("{topic}-{part}")),
            Strategy::Record => name,
            Strategy::TopicRecord => name.map(|name| format!("{topic}-{name}")),
        })
    }

    async fn by_id(&self, id: i32) -> Outcome<Arc<Encoder>> {
        let subject = match self.subject(None) {
            Some(subject) => subject,
            None => {
                let schema = self.registry.schema(SchemaId::Id(id)).await?;
                self.subject(schema.name()).unwrap_or_default()
            }
        };
        self.caller.need_schema(SchemaId::Id(id), &subject, self.topic).await?;
        let definition = self.registry.by_id_in(&subject, id).await?;
        let _memory = self.call.reserve_for_schema(&subject, &definition).await?;
        let mut version = None;
        if !subject.is_empty() && self.caller.may_describe_subject(&subject) {
            match self.registry.lookup(&subject, &definition).await {
                Ok(found) => {
                    if found.id != id {
                        // The subject has the same text with its own rules.
                        self.registry.check_writable(&found.subject, &found.definition).await?;
                    }
                    version = Some(found.version);
                }
                Err(error) if error.is_retriable() => return Err(error.into()),
                Err(_) => self.check_foreign_id(&subject, id).await?,
            }
        }
        let records = RecordWriter::with_id_in(self.registry, &subject, id, None).await?;
        let shown = version.map(|_| subject.clone());
        self.encoder(id, shown, version, Writer::new(records, subject, definition))
    }

    /// Rejects an id that would bypass the compatibility check of the subject.
    ///
    /// Confluent's proxy rejects each id that the subject lacks. Two cases bypass no check: the subject does not exist,
    /// or the schema is registered under its record's name.
    async fn check_foreign_id(&self, subject: &str, id: i32) -> Outcome<()> {
        match self.registry.versions(subject, Deleted::Hidden).await {
            Ok(_) => {}
            Err(error) if error.is_retriable() => return Err(error.into()),
            Err(_) => return Ok(()),
        }
        // The subject may hold the id in a soft-deleted version.
        let mut own = vec![subject.to_owned()];
        if self.choice.subject.is_none()
            && self.choice.strategy.is_none()
            && let Some(name) = self.registry.schema_in(subject, SchemaId::Id(id)).await?.name()
        {
            own.extend([format!("{}-{name}", self.topic), name]);
        }
        let is_own = |holder: &String| {
            let mut contexts = own.iter().filter_map(|name| holder.strip_suffix(name.as_str()));
            contexts.any(|context| context.is_empty() || context.ends_with(':'))
        };
        let holders = self.registry.subjects_of(subject, id, Deleted::Included).await?;
        holders.iter().any(is_own).then_some(()).ok_or_else(|| {
            let message = format!("the subject {subject} lacks the schema {id}. Register it there");
            Refusal::new(code::SERIALIZATION, message)
        })
    }

    async fn by_text(&self, text: &str) -> Outcome<Arc<Encoder>> {
        let (caller, registry) = (self.caller, self.registry);
        let schema_type = self.choice.format.and_then(Format::schema_type);
        let schema_type =
            schema_type.ok_or_else(|| Refusal::new(422, "a schema needs its type"))?;
        let definition = Definition::new(schema_type, text);
        let _memory = self.call.reserve_for_schema("", &definition).await?;
        let name = registry.parse("", &definition).await?.name();
        let subject = self.subject(name).ok_or_else(nameless)?;
        let (id, holder, version) = if caller.shared.config.registers_schemas {
            caller.need_to_register(&subject).await?;
            registry.check_registrable(&subject, &definition).await?;
            let id = registry.register(&subject, &definition).await?;
            caller.audit("register a schema", &format!("subject {subject}"), "succeeded");
            // The version only informs the caller.
            let mut version = None;
            if caller.may_describe_subject(&subject) {
                version = registry.lookup(&subject, &definition).await.ok().map(|it| it.version);
            }
            (id, subject.clone(), version)
        } else {
            caller.need(Operation::Describe, Resource::Subject(&subject))?;
            let found = registry.lookup(&subject, &definition).await?;
            (found.id, found.subject, Some(found.version))
        };
        let records = RecordWriter::with_id_in(registry, &holder, id, None).await?;
        self.encoder(
            id,
            version.and(Some(subject)),
            version,
            Writer::new(records, holder, definition),
        )
    }

    /// It compiles the schema only if the old encoder has another one.
    async fn by_version(
        &self,
        version: Version,
        old: Option<&Arc<Encoder>>,
    ) -> Outcome<Arc<Encoder>> {
        let subject = self.subject(None).ok_or_else(nameless)?;
        self.caller.need(Operation::Describe, Resource::Subject(&subject))?;
        let found = self.registry.version(&subject, version, Deleted::Hidden).await?;
        self.caller.need_schema(SchemaId::Id(found.id), &found.subject, self.topic).await?;
        if let Some(old) = old
            && let Some(writer) = &old.writer
            && (old.schema_id, old.schema_version) == (Some(found.id), Some(found.version))
            && (&writer.subject, &writer.definition) == (&found.subject, &found.definition)
        {
            self.registry.check_writable(&found.subject, &found.definition).await?;
            return Ok(Arc::clone(old));
        }
        let _memory = self.call.reserve_for_schema(&found.subject, &found.definition).await?;
        let records = RecordWriter::with_version(self.registry, &found, None).await?;
        let writer = Writer::new(records, found.subject, found.definition);
        self.encoder(found.id, Some(subject), Some(found.version), writer)
    }

    fn encoder(
        &self,
        id: i32,
        subject: Option<String>,
        schema_version: Option<i32>,
        writer: Writer,
    ) -> Outcome<Arc<Encoder>> {
        let format = Format::of_schema(writer.definition.schema_type);
        if let Some(wanted) = self.choice.format.filter(|wanted| *wanted != format) {
            let message = format!("the schema {id} is {}, not {}", format.name(), wanted.name());
            return Err(Refusal::new(code::INVALID_SCHEMA, message));
        }
        let (schema_id, writer) = (Some(id), Some(writer));
        Ok(Arc::new(Encoder { format, subject, schema_id, schema_version, writer }))
    }
}

fn nameless() -> Refusal {
    Refusal::new(422, "this strategy needs a schema with a name")
}

impl From<RegistryError> for Refusal {
    fn from(error: RegistryError) -> Self {
        let code = match error {
            RegistryError::Rule(_) => 422,
            RegistryError::Schema(_) | RegistryError::Refused { code: 42201, .. } => {
                code::INVALID_SCHEMA
            }
            RegistryError::Record(_) | RegistryError::Refused { status: 404 | 409 | 422, .. } => {
                code::SERIALIZATION
            }
            _ => code::REGISTRY,
        };
        Self::new(code, error)
    }
}
