//! The settings of a statement, under ksqlDB's names.

use crate::runtime::refusal;
use headwater_sql_formats::{Format, Part};
use headwater_sql_syntax::SqlError;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) const WRAP_SINGLE_VALUES: &str = "ksql.persistence.wrap.single.values";
/// Whether a JSON string is invalid as a BOOLEAN, as in ksqlDB. It is off by default, because 0.1.1 accepts `"true"`.
pub(crate) const STRICT_BOOLEANS: &str = "ksql.json.strict.booleans";
pub(crate) const TOPIC_PREFIX: &str = "ksql.output.topic.name.prefix";
pub(crate) const FAIL_ON_BAD_TIME: &str = "ksql.timestamp.throw.on.invalid";
pub(crate) const FAIL_ON_READ: &str = "ksql.fail.on.deserialization.error";
pub(crate) const FAIL_ON_WRITE: &str = "ksql.fail.on.production.error";
/// With this setting, the result of a stream may leave out the key.
pub(crate) const OPTIONAL_KEYS: &str = "ksql.new.query.planner.enabled";
/// Whether a query repartitions all its sources, or relies on the partitions of their keys. Without it, the planner
/// decides for each topic, and records that in the next setting. No user can set that one, or the one after it.
pub(crate) const REPARTITION_SOURCES: &str = "ksql.query.repartition.sources";
/// The source topics whose rows move although they keep their key, with commas between them.
pub(crate) const REPARTITIONED_TOPICS: &str = "ksql.query.repartition.sources.topics";
/// The query has created its sink with so many partitions, and places each key by its hash.
pub(crate) const SINK_PARTITIONS: &str = "ksql.query.sink.partitions";
/// Whether the results pass through a repartition topic, which puts them in the order of time.
pub(crate) const REPARTITION_RESULTS: &str = "ksql.query.repartition.results";
/// The partitions of that topic. Only the planner sets it, and a query without it has no such topic.
pub(crate) const RESULT_PARTITIONS: &str = "ksql.query.repartition.results.partitions";
/// Whether aggregations and decimal divisions follow standard SQL where ksqlDB differs. A stored query without it follows ksqlDB.
pub(crate) const STANDARD_AGGREGATES: &str = "ksql.query.standard.aggregates";
/// Whether a comparison with NULL is NULL, and also a `DOUBLE` divided by zero. A stored query without it follows ksqlDB.
pub(crate) const STANDARD_NULLS: &str = "ksql.query.standard.nulls";
/// Whether an integer overflow wraps around, as in ksqlDB. Otherwise it gives `NULL`.
pub(crate) const OVERFLOW_WRAPS: &str = "ksql.query.overflow.wraps";
/// The query has a time in a key, and converts the units of times. Only the planner sets it.
pub(crate) const CONVERTS_TIMES: &str = "ksql.query.converts.times";
/// Numbers and texts that hold times compare as times. Each new or reset query has it, and no user can set it.
pub(crate) const COMPARES_TIMES: &str = "ksql.query.compares.times";
/// The query keeps exact sums of a table's doubles. Only the planner sets it.
pub(crate) const EXACT_SUMS: &str = "ksql.query.exact.sums";
/// `ROUND`, `CAST` and `STDDEV_SAMP` give PostgreSQL's results. Only a view has it.
pub(crate) const STANDARD_FUNCTIONS: &str = "ksql.query.standard.functions";

/// The planner's decisions about a query's partitions, keys and state.
pub(crate) const DECISIONS: [&str; 6] = [
    REPARTITIONED_TOPICS,
    SINK_PARTITIONS,
    RESULT_PARTITIONS,
    CONVERTS_TIMES,
    COMPARES_TIMES,
    EXACT_SUMS,
];

/// A new query stores these, unless its session sets them. A stored query that lacks one keeps its older plan.
pub(crate) const PLANNER_DEFAULTS: [(&str, &str); 3] =
    [(STANDARD_AGGREGATES, "true"), (STANDARD_NULLS, "true"), (COMPARES_TIMES, "true")];

/// A persistent query keeps these settings, also with `ksql.streams.` before them.
const KEPT: [&str; 15] = [
    FAIL_ON_BAD_TIME,
    FAIL_ON_READ,
    FAIL_ON_WRITE,
    OPTIONAL_KEYS,
    OVERFLOW_WRAPS,
    REPARTITION_RESULTS,
    REPARTITION_SOURCES,
    STANDARD_AGGREGATES,
    STANDARD_NULLS,
    "auto.offset.reset",
    "cache.max.bytes.buffering",
    "commit.interval.ms",
    "max.task.idle.ms",
    "processing.guarantee",
    "statestore.cache.max.bytes",
];

/// Names with their texts. Clones share them until one changes, because each request clones the server's.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Settings(Arc<BTreeMap<String, String>>);

impl Settings {
    /// Adds or replaces a setting.
    pub fn set(&mut self, name: &str, value: &str) {
        Arc::make_mut(&mut self.0).insert(name.to_owned(), value.to_owned());
    }

    /// Removes a setting.
    pub fn unset(&mut self, name: &str) {
        Arc::make_mut(&mut self.0).remove(name);
    }

    /// The text of a setting.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// A setting that is true or false.
    ///
    /// # Errors
    /// The setting has another text.
    pub fn flag(&self, name: &str) -> Result<Option<bool>, SqlError> {
        let flag = self.get(name).map(|text| text.trim().to_ascii_lowercase().parse());
        flag.transpose()
            .map_err(|_| SqlError::new(format!("the setting '{name}' must be true or false")))
    }

    /// All settings, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Takes the other's value, or its lack of one.
    pub(crate) fn copy(&mut self, other: &Self, name: &str) {
        match other.get(name) {
            Some(value) => self.set(name, value),
            None => self.unset(name),
        }
    }

    pub(crate) fn default_format(&self, part: Part) -> Result<Option<Format>, SqlError> {
        let name = self.get(&format!("ksql.persistence.default.format.{part}"));
        name.map(str::parse).transpose().map_err(refusal)
    }

    /// The settings that go into the catalog, with the planner's defaults. The others may hold secrets.
    pub(crate) fn kept(&self) -> Self {
        let is_kept = |name: &str| {
            KEPT.contains(&name.strip_prefix("ksql.streams.").unwrap_or(name))
                || name == STRICT_BOOLEANS
                || (name.starts_with("ksql.functions.") && name.ends_with(".limit"))
        };
        let all = PLANNER_DEFAULTS.into_iter().chain(self.iter().filter(|(name, _)| is_kept(name)));
        let mut kept = Self::default();
        all.for_each(|(name, value)| kept.set(name, value));
        kept
    }
}

impl FromIterator<(String, String)> for Settings {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(pairs: I) -> Self {
        Self(Arc::new(pairs.into_iter().collect()))
    }
}

impl Serialize for Settings {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (*self.0).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Settings {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::deserialize(deserializer).map(|all| Self(Arc::new(all)))
    }
}

/// It shows only the names, because a value may be a secret.
impl std::fmt::Debug for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}
