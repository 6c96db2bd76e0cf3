//! The things that a registry holds, with the JSON names of Confluent's API.

use headwater_schemas::{Compatibility, SchemaType};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use std::fmt;
use std::str::FromStr;

/// A schema as a registry takes and gives it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Definition {
    /// The format.
    #[serde(default = "avro", deserialize_with = "type_or_avro")]
    pub schema_type: SchemaType,
    /// The text.
    pub schema: String,
    /// The schemas that the text uses directly.
    #[serde(default, deserialize_with = "or_empty", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    /// Confluent's tags and properties.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Value>,
    /// Confluent's rules. This client runs none, and refuses the writes and reads that they apply to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Value>,
}

impl Definition {
    /// A schema without references.
    pub fn new(schema_type: SchemaType, text: impl Into<String>) -> Self {
        let schema = text.into();
        Self { schema_type, schema, references: Vec::new(), metadata: None, rule_set: None }
    }

    /// Adds references.
    #[must_use]
    pub fn with_references(mut self, references: impl IntoIterator<Item = Reference>) -> Self {
        self.references.extend(references);
        self
    }
}

fn avro() -> SchemaType {
    SchemaType::Avro
}

fn type_or_avro<'de, D: Deserializer<'de>>(json: D) -> Result<SchemaType, D::Error> {
    Option::deserialize(json).map(|given| given.unwrap_or_else(avro))
}

fn or_empty<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<Reference>, D::Error> {
    Option::deserialize(json).map(Option::unwrap_or_default)
}

/// Tells where a schema is that another schema uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Reference {
    /// The name in the text: an Avro type, a Protobuf import, or a `$ref`.
    pub name: String,
    /// The subject that holds the schema.
    pub subject: String,
    /// Its version there.
    pub version: i32,
}

impl Reference {
    /// `name` stands for this version of the subject.
    pub fn new(name: impl Into<String>, subject: impl Into<String>, version: i32) -> Self {
        Self { name: name.into(), subject: subject.into(), version }
    }

    /// The full name of the subject. A name without a context is in the context of `referrer`.
    pub(crate) fn subject_from(&self, referrer: &str) -> String {
        match context_of(&self.subject) {
            "" => format!("{}{}", context_of(referrer), self.subject),
            ":.:" => self.subject.replacen(":.:", "", 1),
            _ => self.subject.clone(),
        }
    }
}

/// Reads `NAME=SUBJECT:VERSION`.
impl FromStr for Reference {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = || {
            let (name, rest) = text.split_once('=')?;
            let (subject, version) = rest.rsplit_once(':')?;
            let version = version.parse().ok().filter(|version| *version > 0)?;
            (!name.is_empty() && !subject.is_empty()).then(|| Self::new(name, subject, version))
        };
        parts().ok_or("NAME=SUBJECT:VERSION is expected, such as money.proto=money:1")
    }
}

/// The beginning `:.NAME:` of a subject, or nothing in the default context.
pub(crate) fn context_of(subject: &str) -> &str {
    let name_bytes = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    name_bytes.and_then(|bytes| subject.get(..bytes + 3)).unwrap_or_default()
}

/// A subject without its context.
pub(crate) fn name_of(subject: &str) -> &str {
    subject.strip_prefix(context_of(subject)).unwrap_or(subject)
}

/// One version of a subject.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Registered {
    /// The subject, with its context.
    pub subject: String,
    /// The versions of a subject count from 1.
    pub version: i32,
    /// The number that records carry. Equal schemas of one context have the same id.
    pub id: i32,
    /// The id that is the same in all registries. Older registries have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    /// The schema.
    #[serde(flatten)]
    pub definition: Definition,
}

/// Chooses a version of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Version {
    /// The newest one.
    Latest,
    /// The one with this number.
    Number(i32),
}

impl FromStr for Version {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse() {
            Ok(number @ 1..) => Ok(Self::Number(number)),
            _ if text.eq_ignore_ascii_case("latest") => Ok(Self::Latest),
            _ => Err("a version is a number from 1 on, or `latest`"),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Number(number) => number.fmt(f),
        }
    }
}

/// Says whether a call also sees soft-deleted subjects and versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Deleted {
    /// It does not see them.
    Hidden,
    /// It sees them like the others.
    Included,
}

/// Says how much a deletion removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Deletion {
    /// Records with the schema stay readable.
    Soft,
    /// The schema is gone for good. A soft deletion must come first.
    Permanent,
}

/// The settings of a subject, of a context or of the whole registry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Config {
    /// The rule for new versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compatibility: Option<Compatibility>,
    /// All other settings by Confluent's names, such as `normalize` and `alias`.
    #[serde(flatten)]
    pub others: Map<String, Value>,
}

impl From<Compatibility> for Config {
    fn from(level: Compatibility) -> Self {
        Self { compatibility: Some(level), others: Map::new() }
    }
}

/// Says which changes a registry, a context or a subject takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[non_exhaustive]
pub enum Mode {
    /// It takes new schemas, and chooses their ids.
    ReadWrite,
    /// It takes no change.
    ReadOnly,
    /// It takes no change, whatever the modes of its subjects are.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    /// It takes schemas with given ids and versions.
    Import,
    /// It passes changes on to another registry.
    Forward,
}

/// The registry's answer to the question whether a schema may become the next version.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Verdict {
    /// Whether the registry would take it.
    pub is_compatible: bool,
    /// The reasons against it, in the registry's words.
    #[serde(default)]
    pub messages: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_stays_in_the_context_of_its_referrer() {
        let subject =
            |text: &str, referrer| text.parse::<Reference>().unwrap().subject_from(referrer);
        assert_eq!(subject("a=money:1", "orders"), "money");
        assert_eq!(subject("a=money:1", ":.eu:orders"), ":.eu:money");
        assert_eq!(subject("a=:.us:money:1", ":.eu:orders"), ":.us:money");
        assert_eq!(subject("a=:.:money:1", ":.eu:orders"), "money");
        for text in ["a", "a=b", "a=b:0", "=b:1", "a=:1"] {
            assert!(text.parse::<Reference>().is_err(), "{text}");
        }
    }

    #[test]
    fn missing_and_null_members_have_their_defaults() {
        for json in
            [r#"{"schema":"1"}"#, r#"{"schema":"1","schemaType":null,"references":null,"ts":7}"#]
        {
            let read: Definition = serde_json::from_str(json).unwrap();
            assert_eq!(read, Definition::new(SchemaType::Avro, "1"));
        }
    }
}
