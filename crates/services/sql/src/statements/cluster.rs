//! The statements that ask about the cluster and the server: `LIST TOPICS`, `LIST PROPERTIES` and `ASSERT`.

use crate::access::check_schema_id;
use crate::config::shown;
use crate::limits::{ASSERT_TIME_MAX, RETRY_PAUSE};
use crate::refusal::{Outcome, Refusal};
use crate::session::Session;
use crate::shared::Shared;
use crate::topics;
use headwater_http::{Operation, Resource};
use headwater_registry_client::{Deleted, RegistryError, Version};
use headwater_settings::full_name;
use headwater_sql_syntax::{Property, Statement};
use serde_json::{Value as Json, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The `TIMEOUT` of an `ASSERT` that has none.
const ASSERT_MS: i64 = 1_000;

/// The `@type` of an answer, and its members.
pub(super) type Entity = (&'static str, Json);

pub(super) async fn list_topics(shared: &Shared, session: &Session, all: bool) -> Outcome<Entity> {
    let mut topics = shared.admin.list_topics().await?;
    topics.retain(|it| all || !shared.config.guards.hidden_topics.has(&it.name));
    topics.retain(|it| session.caller.allows(Operation::Describe, Resource::Topic(&it.name)));
    let each = topics.iter().map(
        |it| json!({"name": it.name, "replicaInfo": vec![it.replication_factor; it.partitions]}),
    );
    Ok(("kafka_topics", json!({"topics": each.collect::<Json>()})))
}

pub(super) fn properties(shared: &Shared, session: &Session) -> Entity {
    let config = &shared.config;
    let own = session.settings.iter().filter(|(name, it)| config.settings.get(name) != Some(it));
    let overridden: Vec<_> = own.collect();
    let sees_server = session.caller.allows(Operation::DescribeConfigs, Resource::Cluster);
    let mut all = if sees_server { config.shown.clone() } else { Default::default() };
    all.insert("ksql.service.id".to_owned(), config.service_id.clone());
    all.extend(overridden.iter().map(|(name, value)| ((*name).to_owned(), shown(name, value))));
    let each =
        all.iter().map(|(name, value)| json!({"name": name, "scope": "KSQL", "value": value}));
    let members = json!({
        "properties": each.collect::<Json>(),
        "overwrittenProperties": overridden.iter().map(|it| it.0).collect::<Json>(),
        "defaultProperties": [],
    });
    ("properties", members)
}

/// Asks again until the assertion holds or its time is over.
pub(super) async fn assert(
    shared: &Shared,
    session: &Session,
    what: &Statement,
) -> Outcome<Entity> {
    let began = Instant::now();
    loop {
        let (obstacle, timeout_ms, entity) = match what {
            Statement::AssertTopic { topic, properties, exists, timeout_ms } => {
                session.caller.need(Operation::Describe, Resource::Topic(topic))?;
                let entity = ("assert_topic", json!({"topicName": topic, "exists": exists}));
                (topic_obstacle(shared, topic, properties, *exists).await?, timeout_ms, entity)
            }
            Statement::AssertSchema { subject, id, exists, timeout_ms } => {
                match (subject, id) {
                    (Some(name), _) => {
                        session.caller.need(Operation::Describe, Resource::Subject(name))?
                    }
                    (None, id) => {
                        check_schema_id(shared, &session.caller, "", id.unwrap_or_default()).await?
                    }
                }
                let is_there = has_schema(shared, subject.as_deref(), *id).await?;
                let obstacle = (is_there != *exists).then(|| state("the schema", is_there));
                let members = json!({"subject": subject, "id": id, "exists": exists});
                (obstacle, timeout_ms, ("assert_schema", members))
            }
            _ => return Err(Refusal::failed("the statement is no assertion")),
        };
        let patience = Duration::from_millis(timeout_ms.unwrap_or(ASSERT_MS).unsigned_abs());
        if patience > ASSERT_TIME_MAX {
            let most = ASSERT_TIME_MAX.as_secs();
            return Err(Refusal::bad_statement(format_args!(
                "TIMEOUT may be {most} seconds at most"
            )));
        }
        match obstacle {
            None => return Ok(entity),
            Some(obstacle) if began.elapsed() >= patience => {
                return Err(Refusal::new(41700, obstacle));
            }
            Some(_) => sleep(RETRY_PAUSE * 2).await,
        }
    }
}

fn state(what: &str, exists: bool) -> String {
    format!("{what} {}", if exists { "exists" } else { "does not exist" })
}

async fn topic_obstacle(
    shared: &Shared,
    name: &str,
    properties: &[Property],
    exists: bool,
) -> Outcome<Option<String>> {
    let found = topics::find(&shared.admin, vec![name.to_owned()]).await?.remove(name);
    let Some(size) = found.map(|topic| topic.size).filter(|_| exists) else {
        let is_there = found.is_some();
        return Ok((is_there != exists).then(|| state(&format!("the topic {name}"), is_there)));
    };
    for Property { name: what, value } in properties {
        let count = match &*what.text.to_ascii_uppercase() {
            "PARTITIONS" => size.partitions,
            "REPLICAS" => size.replicas.into(),
            _ => return Err(what.error("ASSERT TOPIC expects PARTITIONS or REPLICAS").into()),
        };
        if value.text() != count.to_string() {
            let (what, wanted) = (what.text.to_lowercase(), value.text());
            return Ok(Some(format!("the topic {name} has {count} {what}, not {wanted}")));
        }
    }
    Ok(None)
}

async fn has_schema(shared: &Shared, subject: Option<&str>, id: Option<i32>) -> Outcome<bool> {
    let missing = || {
        let setting = full_name("sql", "ksql.schema.registry.url");
        Refusal::bad_statement(format!("ASSERT SCHEMA needs {setting}"))
    };
    let registry = shared.config.registry.as_ref().ok_or_else(missing)?;
    let found = async {
        let Some(subject) = subject else {
            return registry.by_id(id.unwrap_or_default()).await.map(|_| true);
        };
        for version in registry.versions(subject, Deleted::Hidden).await?.into_iter().rev() {
            let found =
                registry.version(subject, Version::Number(version), Deleted::Hidden).await?;
            if id.is_none_or(|id| id == found.id) {
                return Ok(true);
            }
        }
        Ok::<_, RegistryError>(false)
    };
    match found.await {
        Err(error) if error.is_not_found() => Ok(false),
        found => found.map_err(Refusal::unavailable),
    }
}
