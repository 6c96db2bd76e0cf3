//! The subjects of a schema registry, through Confluent's REST API.

use crate::calls::{Calls, Named, Nothing};
use crate::failure::Outcome;
use crate::services::{Kind, Link, segment};
use crate::session::Session;
use axum::http::StatusCode;
use headwater_client::acl::Operation;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use ts_rs::TS;

/// With more subjects the list has only their names, because the registry sends each schema's text with its type.
const DESCRIBED_SUBJECTS_MAX: usize = 1000;

pub(super) fn add(calls: &mut Calls) {
    calls.read("schemas.list", list);
    calls.read("schemas.subject", subject);
    calls.read("schemas.version", version);
    calls.read("schemas.check", check);
    calls.change("schemas.register", register);
    calls.change("schemas.set_level", set_level);
    calls.change("schemas.delete", delete);
}

#[derive(Deserialize, Serialize, TS)]
struct SchemaReference {
    name: String,
    subject: String,
    version: i32,
}

#[derive(Deserialize, Serialize, TS)]
struct SchemaVersion {
    subject: String,
    version: i32,
    id: i32,
    #[serde(alias = "schemaType", default = "avro")]
    kind: String,
    schema: String,
    #[serde(default)]
    references: Vec<SchemaReference>,
}

/// The registry leaves this type out.
fn avro() -> String {
    "AVRO".to_owned()
}

#[derive(Deserialize, Serialize, TS)]
struct SchemaLatest {
    version: i32,
    id: i32,
    #[serde(alias = "schemaType", default = "avro")]
    kind: String,
}

#[derive(Serialize, TS)]
struct SchemaSubjects {
    names: Vec<String>,
    /// By subject. It is empty if the registry has very many.
    latest: BTreeMap<String, SchemaLatest>,
    level: Option<String>,
}

async fn list(session: Arc<Session>, _: Nothing) -> Outcome<SchemaSubjects> {
    #[derive(Deserialize)]
    struct Listed {
        subject: String,
        #[serde(flatten)]
        latest: SchemaLatest,
    }
    let registry = session.service(Kind::Registry, Operation::Describe).await?;
    let names: Vec<String> = registry.call("GET", "/subjects", None).await?;
    let mut listed: Vec<Listed> = Vec::new();
    if names.len() <= DESCRIBED_SUBJECTS_MAX {
        listed = registry.call("GET", "/schemas?latestOnly=true", None).await.unwrap_or_default();
    }
    let latest = listed.into_iter().map(|it| (it.subject, it.latest)).collect();
    Ok(SchemaSubjects { names, latest, level: level(registry, "/config").await })
}

/// `None` if no config names a level, or if the registry does not tell it.
async fn level(registry: &Link, path: &str) -> Option<String> {
    let config: Value = registry.call("GET", path, None).await.ok()?;
    Some(config.get("compatibilityLevel")?.as_str()?.to_owned())
}

#[derive(Serialize, TS)]
struct SchemaSubject {
    versions: Vec<i32>,
    /// The level that applies.
    level: Option<String>,
    has_own_level: bool,
    /// The topic that the subject's name points to, if the user can see it.
    topic: Option<String>,
}

async fn subject(session: Arc<Session>, Named { name }: Named) -> Outcome<SchemaSubject> {
    let registry = session.service(Kind::Registry, Operation::Describe).await?;
    let subject = segment(&name)?;
    let versions = registry.call("GET", &format!("/subjects/{subject}/versions"), None).await?;
    let own = level(registry, &format!("/config/{subject}")).await;
    let named = name.strip_suffix("-value").or_else(|| name.strip_suffix("-key"));
    let topics = session.admin.describe_topics(named.map(str::to_owned)).await;
    Ok(SchemaSubject {
        versions,
        level: level(registry, &format!("/config/{subject}?defaultToGlobal=true")).await,
        has_own_level: own.is_some(),
        topic: topics.into_iter().find_map(|(name, outcome)| outcome.is_ok().then_some(name)),
    })
}

#[derive(Deserialize, TS)]
struct SchemaWanted {
    subject: String,
    version: i32,
}

async fn version(session: Arc<Session>, input: SchemaWanted) -> Outcome<SchemaVersion> {
    let registry = session.service(Kind::Registry, Operation::Describe).await?;
    let path = format!("/subjects/{}/versions/{}", segment(&input.subject)?, input.version);
    registry.call("GET", &path, None).await
}

#[derive(Deserialize, TS)]
struct SchemaDraft {
    subject: String,
    kind: String,
    schema: String,
    references: Vec<SchemaReference>,
}

impl SchemaDraft {
    fn body(&self) -> Value {
        json!({"schemaType": self.kind, "schema": self.schema, "references": self.references})
    }
}

#[derive(Deserialize, Serialize, TS)]
struct SchemaVerdict {
    is_compatible: bool,
    #[serde(default)]
    messages: Vec<String>,
}

/// Asks whether the subject would take a schema. The registry stores nothing.
async fn check(session: Arc<Session>, draft: SchemaDraft) -> Outcome<SchemaVerdict> {
    let registry = session.service(Kind::Registry, Operation::Describe).await?;
    let path =
        format!("/compatibility/subjects/{}/versions?verbose=true", segment(&draft.subject)?);
    registry.call("POST", &path, Some(&draft.body())).await
}

#[derive(Deserialize, Serialize, TS)]
struct SchemaRegistered {
    id: i32,
}

async fn register(session: Arc<Session>, draft: SchemaDraft) -> Outcome<SchemaRegistered> {
    let registry = session.service(Kind::Registry, Operation::Alter).await?;
    let path = format!("/subjects/{}/versions", segment(&draft.subject)?);
    registry.call("POST", &path, Some(&draft.body())).await
}

#[derive(Deserialize, TS)]
struct SchemaLevel {
    /// `None` means the whole registry.
    subject: Option<String>,
    /// `None` removes the config, so that the registry's applies.
    level: Option<String>,
}

async fn set_level(session: Arc<Session>, input: SchemaLevel) -> Outcome<()> {
    let registry = session.service(Kind::Registry, Operation::Alter).await?;
    let path = match &input.subject {
        Some(subject) => format!("/config/{}", segment(subject)?),
        None => "/config".to_owned(),
    };
    let body = input.level.map(|level| json!({"compatibility": level}));
    let method = if body.is_some() { "PUT" } else { "DELETE" };
    registry.call::<IgnoredAny>(method, &path, body.as_ref()).await.map(drop)
}

#[derive(Deserialize, TS)]
struct SchemaDeletion {
    subject: String,
    is_permanent: bool,
}

async fn delete(session: Arc<Session>, input: SchemaDeletion) -> Outcome<()> {
    let registry = session.service(Kind::Registry, Operation::Alter).await?;
    let path = format!("/subjects/{}", segment(&input.subject)?);
    // The registry deletes for good only after a soft deletion, which an earlier attempt may have made.
    match registry.call::<IgnoredAny>("DELETE", &path, None).await {
        Err(failure) if !input.is_permanent || failure.status != StatusCode::NOT_FOUND => {
            Err(failure)
        }
        _ if input.is_permanent => registry
            .call::<IgnoredAny>("DELETE", &format!("{path}?permanent=true"), None)
            .await
            .map(drop),
        _ => Ok(()),
    }
}
