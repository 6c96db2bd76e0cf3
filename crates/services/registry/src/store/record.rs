//! The records of `_schemas`, with Confluent's keys and values.
//!
//! The topic is compacted by the bytes of its keys, so the order of a key's members is part of the format.

use super::contract::or_default;
use super::schema::Foreign;
use super::{Config, Guid, Keys, Metadata, Mode, Reference, RuleSet, Schema, Subject};
use headwater_schemas::SchemaType;
use serde::de::Error as _;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The key of a record that says nothing.
pub(crate) const NOOP_KEY: &str = r#"{"keytype":"NOOP","magic":0}"#;

const TENANT: &str = "default";

/// Each value of Confluent's registry may have these members. They repeat the record's key, offset and timestamp.
const COMMON_MEMBERS: [&str; 3] = ["subject", "offset", "ts"];

/// The version of the one value that is our own.
const HIGHEST_ID_FORMAT: u32 = 1;

/// An empty subject stands for the default context.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Schema(Subject, i32),
    Config(Subject),
    Mode(Subject),
    DeleteSubject(Subject),
    ClearSubject(Subject),
    Context(String),
    /// Other registries skip this `NOOP` record.
    HighestId(String),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Record {
    Schema {
        subject: Subject,
        version: i32,
        id: i32,
        schema: Arc<Schema>,
        deleted: bool,
    },
    Config(Subject, Box<Config>),
    Mode(Subject, Mode),
    /// Soft-deletes the versions up to this one.
    DeleteSubject(Subject, i32),
    /// Forgets the soft-deleted versions. Only other registries write it.
    ClearSubject(Subject),
    Context(String),
    /// The highest id that a context has given out. It outlives the schema with that id, so that no id is given twice.
    HighestId(String, i32),
    Tombstone(Key),
}

#[derive(Deserialize)]
struct KeyJson {
    keytype: String,
    subject: Option<Subject>,
    version: Option<i32>,
    context: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaJson {
    #[serde(skip_deserializing)]
    subject: Subject,
    #[serde(skip_deserializing)]
    version: i32,
    id: i32,
    #[serde(skip_serializing)]
    guid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    md5: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_type: Option<SchemaType>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Box<Metadata>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<Box<RuleSet>>,
    schema: Box<str>,
    #[serde(default)]
    deleted: bool,
}

#[derive(Serialize)]
struct Scoped<'a, T> {
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<&'a Subject>,
    #[serde(flatten)]
    value: T,
}

#[derive(Serialize, Deserialize)]
struct ModeJson {
    mode: Mode,
}

#[derive(Serialize, Deserialize)]
struct VersionJson {
    version: i32,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct HighestIdJson {
    format: u32,
    highest_id: i32,
}

fn named(subject: &Subject) -> Option<&Subject> {
    Some(subject).filter(|subject| !subject.as_str().is_empty())
}

impl Key {
    /// `None` is a record that says nothing about schemas.
    pub(crate) fn decode(bytes: &[u8]) -> serde_json::Result<Option<Self>> {
        let KeyJson { keytype, subject, version, context } = serde_json::from_slice(bytes)?;
        let subject = subject.unwrap_or_default();
        let missing = serde_json::Error::missing_field;
        Ok(Some(match keytype.as_str() {
            "SCHEMA" => Self::Schema(subject, version.ok_or_else(|| missing("version"))?),
            "CONFIG" => Self::Config(subject),
            "MODE" => Self::Mode(subject),
            "DELETE_SUBJECT" => Self::DeleteSubject(subject),
            "CLEAR_SUBJECT" => Self::ClearSubject(subject),
            "CONTEXT" => Self::Context(context.ok_or_else(|| missing("context"))?),
            "NOOP" => return Ok(context.map(Self::HighestId)),
            other => return Err(serde_json::Error::custom(format!("unknown keytype {other}"))),
        }))
    }

    pub(crate) fn encode(&self) -> String {
        let of = |keytype: &str, subject: &Subject| {
            format!(r#"{{"keytype":"{keytype}","subject":{},"magic":0}}"#, json!(named(subject)))
        };
        match self {
            Self::Schema(subject, version) => format!(
                r#"{{"keytype":"SCHEMA","subject":{},"version":{version},"magic":1}}"#,
                json!(subject)
            ),
            Self::Config(subject) => of("CONFIG", subject),
            Self::Mode(subject) => of("MODE", subject),
            Self::DeleteSubject(subject) => of("DELETE_SUBJECT", subject),
            Self::ClearSubject(subject) => of("CLEAR_SUBJECT", subject),
            Self::Context(context) => format!(
                r#"{{"keytype":"CONTEXT","tenant":"{TENANT}","context":{},"magic":0}}"#,
                json!(context)
            ),
            Self::HighestId(context) => {
                format!(r#"{{"keytype":"NOOP","context":{},"magic":0}}"#, json!(context))
            }
        }
    }
}

impl SchemaJson {
    fn into_schema(self, keys: &Keys) -> Schema {
        let Self { guid, md5, schema_type, references, mut metadata, rule_set, schema, .. } = self;
        let guid = guid.as_deref().and_then(Guid::parse);
        let guid = guid.or_else(|| Guid::from_base64(md5.as_deref()?));
        let (mut encrypted, mut is_incomplete) = (None, false);
        if let Some(metadata) = metadata.as_mut().filter(|it| it.is_encrypted()) {
            encrypted = Some(metadata.clone());
            is_incomplete = !metadata.decrypt(keys);
        }
        let is_foreign = guid.is_some() || encrypted.is_some();
        Schema {
            schema_type: schema_type.unwrap_or(SchemaType::Avro),
            references,
            metadata,
            rule_set,
            text: schema,
            foreign: is_foreign.then(|| Box::new(Foreign { guid, encrypted, is_incomplete })),
        }
    }
}

/// The members of a JSON object that are not `null` and not `known`, with the metadata's among them.
fn unknown_members(object: &[u8], known: &[&str]) -> Vec<String> {
    let members: BTreeMap<String, &RawValue> = serde_json::from_slice(object).unwrap_or_default();
    let mut unknown = Vec::new();
    for (name, value) in members {
        let is_known = known.contains(&name.as_str());
        if is_known && name == "metadata" {
            let inner =
                unknown_members(value.get().as_bytes(), &["tags", "properties", "sensitive"]);
            unknown.extend(inner.into_iter().map(|inner| format!("{name}.{inner}")));
        } else if !is_known && !COMMON_MEMBERS.contains(&name.as_str()) && value.get() != "null" {
            unknown.push(name);
        }
    }
    unknown
}

impl Record {
    pub(crate) fn decode(key: Key, value: Option<&[u8]>, keys: &Keys) -> serde_json::Result<Self> {
        use serde_json::from_slice;
        let Some(value) = value.filter(|value| !value.is_empty() && *value != b"null") else {
            return Ok(Self::Tombstone(key));
        };
        Ok(match key {
            Key::Schema(subject, version) => {
                let json: SchemaJson = from_slice(value)?;
                let (id, deleted) = (json.id, json.deleted);
                let schema = Arc::new(json.into_schema(keys));
                Self::Schema { subject, version, id, schema, deleted }
            }
            Key::Config(subject) => {
                let mut config: Box<Config> = from_slice(value)?;
                config
                    .unknown
                    .retain(|name, it| !it.is_null() && !COMMON_MEMBERS.contains(&name.as_str()));
                Self::Config(subject, config)
            }
            Key::Mode(subject) => Self::Mode(subject, from_slice::<ModeJson>(value)?.mode),
            Key::DeleteSubject(subject) => {
                Self::DeleteSubject(subject, from_slice::<VersionJson>(value)?.version)
            }
            Key::ClearSubject(subject) => Self::ClearSubject(subject),
            Key::Context(context) => Self::Context(context),
            Key::HighestId(context) => {
                Self::HighestId(context, from_slice::<HighestIdJson>(value)?.highest_id)
            }
        })
    }

    /// The members of `value` that have no effect here. This record was decoded from `value`.
    pub(super) fn unsupported(&self, value: &[u8]) -> Vec<String> {
        let known: &[&str] = match self {
            Self::Schema { .. } => &[
                "version",
                "id",
                "guid",
                "md5",
                "schemaType",
                "references",
                "metadata",
                "ruleSet",
                "schema",
                "deleted",
            ],
            Self::Config(_, config) => return config.unsupported(),
            Self::Mode(..) => &["mode"],
            Self::DeleteSubject(..) => &["version"],
            Self::ClearSubject(_) => &[],
            Self::Context(_) => &["tenant", "context"],
            Self::HighestId(..) | Self::Tombstone(_) => return Vec::new(),
        };
        unknown_members(value, known)
    }

    /// The id in the value of a schema, whatever the rest of it holds.
    pub(crate) fn id_in(value: &[u8]) -> Option<i32> {
        let members: serde_json::Value = serde_json::from_slice(value).ok()?;
        members.get("id")?.as_i64()?.try_into().ok()
    }

    pub(crate) fn key(&self) -> Key {
        match self {
            Self::Schema { subject, version, .. } => Key::Schema(subject.clone(), *version),
            Self::Config(subject, _) => Key::Config(subject.clone()),
            Self::Mode(subject, _) => Key::Mode(subject.clone()),
            Self::DeleteSubject(subject, _) => Key::DeleteSubject(subject.clone()),
            Self::ClearSubject(subject) => Key::ClearSubject(subject.clone()),
            Self::Context(context) => Key::Context(context.clone()),
            Self::HighestId(context, _) => Key::HighestId(context.clone()),
            Self::Tombstone(key) => key.clone(),
        }
    }

    pub(crate) fn value(&self) -> serde_json::Result<Option<String>> {
        use serde_json::to_string;
        fn scoped(subject: &Subject, value: impl Serialize) -> serde_json::Result<String> {
            to_string(&Scoped { subject: named(subject), value })
        }
        match self {
            Self::Schema { subject, version, id, schema, deleted } => to_string(&SchemaJson {
                subject: subject.clone(),
                version: *version,
                id: *id,
                guid: None,
                md5: schema.foreign.as_ref().and_then(|it| it.guid).map(Guid::to_base64),
                schema_type: Some(schema.schema_type).filter(|it| *it != SchemaType::Avro),
                references: schema.references.clone(),
                metadata: schema.stored_metadata().cloned().map(Box::new),
                rule_set: schema.rule_set.clone(),
                schema: schema.text.clone(),
                deleted: *deleted,
            }),
            Self::Config(subject, config) => scoped(subject, config),
            Self::Mode(subject, mode) => scoped(subject, ModeJson { mode: *mode }),
            Self::DeleteSubject(subject, version) => {
                scoped(subject, VersionJson { version: *version })
            }
            Self::ClearSubject(subject) => scoped(subject, json!({})),
            Self::Context(context) => {
                Ok(format!(r#"{{"tenant":"{TENANT}","context":{}}}"#, json!(context)))
            }
            Self::HighestId(_, id) => {
                to_string(&HighestIdJson { format: HIGHEST_ID_FORMAT, highest_id: *id })
            }
            Self::Tombstone(_) => return Ok(None),
        }
        .map(Some)
    }
}
