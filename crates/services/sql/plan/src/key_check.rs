//! Warns if a query reads a topic in place, and a key is not in the partition that its plan assumes.
//!
//! Such a query stays correct if each key has one spelling, and Java's partitioner placed it. If a join moves its other
//! side to the topic's partitions, that spelling must also be ours.

use crate::data::Key;
use crate::relation::Context;
use crate::runtime::refusal;
use crate::settings::REPARTITION_SOURCES;
use crate::{Log, Problem, ProblemKind, Query, Source, Windowing};
use headwater_formats::Value;
use headwater_sql_formats::{Format, Part, RowWriter};
use headwater_sql_syntax::SqlError;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

/// The magic byte and the schema's id.
const SCHEMA_ID_BYTES: usize = 5;

/// Gives the partition of a key's bytes among a count of partitions, as Java's producer does.
pub(crate) type Partitioner = fn(&[u8], i32) -> i32;

/// The operators note here what they rely on. They are built after the readers of the sources.
#[derive(Default)]
pub(crate) struct Assumptions {
    query: String,
    /// The source topics with several partitions.
    topics: BTreeMap<String, Arc<Topic>>,
    needs_own_bytes: AtomicBool,
    /// The hash of the first key's spelling. The sides of a join share it.
    spelling: OnceLock<u64>,
}

struct Topic {
    partitions: i32,
    /// The plan relies on the topic's partitions, and there has been no warning.
    is_checked: AtomicBool,
}

impl Assumptions {
    pub fn of(query: &Query) -> Self {
        let topic = |partitions| Arc::new(Topic { partitions, is_checked: false.into() });
        let topics = query.partitions.iter().filter(|(_, count)| **count > 1);
        let topics = topics.map(|(name, count)| (name.clone(), topic(*count))).collect();
        Self { query: query.id.clone(), topics, ..Self::default() }
    }

    pub fn rely_on(&self, topic: &str) {
        if let Some(topic) = self.topics.get(topic) {
            topic.is_checked.store(true, Relaxed);
        }
    }

    pub fn rely_on_own_bytes(&self) {
        self.needs_own_bytes.store(true, Relaxed);
    }

    /// The topics in which a misplaced key would change the results.
    pub fn topics(&self) -> Vec<String> {
        let checked = self.topics.iter().filter(|(_, it)| it.is_checked.load(Relaxed));
        checked.map(|(name, _)| name.clone()).collect()
    }
}

/// Checks the keys of one source.
pub(crate) struct KeyCheck {
    assumptions: Arc<Assumptions>,
    name: String,
    topic: Arc<Topic>,
    format: Format,
    window: Option<Windowing>,
    writer: RowWriter,
    partitioner: Partitioner,
    log: Log,
}

impl KeyCheck {
    /// Gives `None` if no key can be misplaced.
    pub fn new(cx: &Context<'_>, source: &Source) -> Result<Option<Self>, SqlError> {
        let (assumptions, runtime) = (&cx.sources.assumptions, cx.runtime);
        let topic = assumptions.topics.get(&source.topic).filter(|_| source.keys_count() > 0);
        let Some((topic, partitioner)) = topic.zip(cx.sources.partitioner) else { return Ok(None) };
        let writer = source.with_layout(Part::Key, |layout| layout.writer(&runtime.registry));
        Ok(Some(Self {
            assumptions: Arc::clone(assumptions),
            name: source.topic.clone(),
            topic: Arc::clone(topic),
            format: source.key_format.format,
            window: source.window,
            writer: writer.map_err(refusal)?,
            partitioner,
            log: runtime.log.clone(),
        }))
    }

    /// `bytes` are those of the record's key.
    pub fn check(&self, key: &Key, bytes: Option<&[u8]>, partition: i32, offset: i64) {
        let is_checked = &self.topic.is_checked;
        let Some(mut bytes) = bytes.filter(|_| is_checked.load(Relaxed) && !key.is_null()) else {
            return;
        };
        if let Some(window) = self.window {
            window.take_from(&mut bytes);
        }
        let Some(cause) = self.fault(key, bytes, partition) else { return };
        if !is_checked.swap(false, Relaxed) {
            return;
        }
        let (topic, query) = (&self.name, &self.assumptions.query);
        let message = format_args!("offset {offset} of {topic}-{partition}: {cause}");
        let problem = Problem::new(ProblemKind::Read, message, Some(topic));
        (self.log)(problem.with_target(Part::Key).with_cause(cause).with_warning(format_args!(
            "A key of the topic {topic} is not in the partition that the query assumes, so results \
             may be missing or doubled. Run SET '{REPARTITION_SOURCES}'='true'; RESET QUERY {query};"
        )));
    }

    fn fault(&self, key: &Key, bytes: &[u8], partition: i32) -> Option<&'static str> {
        const OTHER_PARTITIONER: &str = "Java's partitioner would put the key elsewhere";
        let is_placed =
            |bytes: &[u8]| (self.partitioner)(bytes, self.topic.partitions) == partition;
        if self.assumptions.needs_own_bytes.load(Relaxed) && !self.format.has_registry() {
            let mut own = Vec::with_capacity(bytes.len());
            self.writer.write(&key.values, &mut own).ok()?;
            let cause =
                if own == bytes { OTHER_PARTITIONER } else { "SQL spells the key differently" };
            return (!is_placed(&own)).then_some(cause);
        }
        if !is_placed(bytes) {
            return Some(OTHER_PARTITIONER);
        }
        let spelling = self.spelling(key, bytes)?;
        (*self.assumptions.spelling.get_or_init(|| spelling) != spelling)
            .then_some("the key has another spelling or schema id than an earlier one")
    }

    /// A hash that is equal for all keys of one serializer. `None` if there is nothing to compare.
    fn spelling(&self, key: &Key, bytes: &[u8]) -> Option<u64> {
        let mut hasher = DefaultHasher::new();
        let id_bytes = if self.format.has_registry() { SCHEMA_ID_BYTES } else { 0 };
        let (id, body) = bytes.split_at_checked(id_bytes)?;
        hasher.write(id);
        match self.format {
            Format::Json | Format::JsonSr if key.values.iter().all(has_fixed_shape) => {
                hash_without_values(body, &mut hasher);
            }
            Format::Avro | Format::Protobuf => {}
            _ => return None,
        }
        Some(hasher.finish())
    }
}

fn has_fixed_shape(value: &Value) -> bool {
    match value {
        Value::Null | Value::Array(_) | Value::Map(_) => false,
        Value::Struct(fields) => fields.iter().all(has_fixed_shape),
        _ => true,
    }
}

/// Hashes the names, the quotes and the white space of JSON.
fn hash_without_values(json: &[u8], hasher: &mut impl Hasher) {
    let (mut start, mut is_quoted, mut is_escaped) = (0, false, false);
    for (index, &byte) in json.iter().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' if is_quoted => is_quoted = false,
            _ if is_quoted => {}
            b'"' => {
                (start, is_quoted) = (index, true);
                hasher.write_u8(byte);
            }
            b':' => hasher.write(json.get(start..index).unwrap_or_default()),
            _ if byte.is_ascii_whitespace() => hasher.write_u8(byte),
            _ => {}
        }
    }
}
