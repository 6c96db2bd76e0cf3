//! Asks Connect about the connector behind a table.

use super::Script;
use super::connectors::path;
use crate::limits::{ADVICE_TIME_MAX, CONNECTOR_TOPICS_TIME_MAX, RETRY_PAUSE};
use crate::refusal::{Outcome, Refusal};
use crate::topics;
use headwater_http::{Operation, Resource};
use headwater_sql_plan::{Captured, Decision};
use headwater_sql_syntax::{Name, Statement};
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::{Instant, sleep, timeout};

impl Script<'_> {
    /// The tables of `CREATE TABLES`, and a warning if their connector has failed. Other statements have none.
    pub(super) async fn captured(
        &self,
        statement: &Statement,
    ) -> Outcome<Option<(Arc<Captured>, Option<String>)>> {
        let Statement::CreateTables(create) = statement else { return Ok(None) };
        self.check_caller(statement).await?;
        let status =
            async |name: &Name| self.call("GET", &format!("{}/status", path(name)), None).await;
        // A name without quotes is in upper case, and most connectors have theirs in lower case.
        let mut name = create.connector.clone();
        if self.call("GET", &path(&name), None).await.is_err() {
            let lower = Name::new(name.text.to_lowercase());
            name = self.call("GET", &path(&lower), None).await.map_or(name, |_| lower);
        }
        let answer = self.call("GET", &format!("{}/tables", path(&name)), None).await?;
        let mut captured: Captured = serde_json::from_value(answer).map_err(|error| {
            Refusal::failed(format_args!("Connect does not describe the tables: {error}"))
        })?;
        let allows = |it, topic: &str| self.session.caller.allows(it, Resource::Topic(topic));
        captured.leave_out(|topic| {
            (!allows(Operation::Read, topic)).then(|| format!("you need READ on the topic {topic}"))
        });
        let awaited = captured.topics().filter(|it| !(it.1 && allows(Operation::Create, it.0)));
        let missing = self.await_topics(awaited.map(|it| it.0.clone()).collect()).await?;
        captured.leave_out(|topic| {
            missing.contains(topic).then(|| {
                format!(
                    "the topic {topic} does not exist yet; create it or insert a row, and repeat the \
                     statement with IF NOT EXISTS"
                )
            })
        });
        let status = status(&name).await.unwrap_or_default();
        let has_failed = tasks(&status).any(|it| it.get("state").is_some_and(|it| it == "FAILED"));
        let warning = has_failed.then(|| {
            format!("The tables get no changes, because a task has failed. DESCRIBE CONNECTOR {name} shows why.")
        });
        Ok(Some((Arc::new(captured), warning)))
    }

    /// Gives the topics that have not appeared in time.
    async fn await_topics(&self, mut missing: BTreeSet<String>) -> Outcome<BTreeSet<String>> {
        let began = Instant::now();
        loop {
            let found = topics::find(&self.shared.admin, missing.iter().cloned().collect()).await?;
            missing.retain(|topic| !found.contains_key(topic));
            if missing.is_empty() || began.elapsed() > CONNECTOR_TOPICS_TIME_MAX {
                return Ok(missing);
            }
            sleep(RETRY_PAUSE * 10).await;
        }
    }

    /// The warning for a new table whose connector sends no tombstones. Without an answer from Connect there is none.
    pub(super) async fn lost_deletes(
        &self,
        statement: &Statement,
        decision: &Decision,
    ) -> Option<String> {
        let Statement::Create(create) = statement else { return None };
        let content = self.shared.catalogue.now();
        let source = content.catalog.source(&create.name).ok().filter(|it| it.needs_tombstones());
        let topic = &source.filter(|_| decision.create_topics.is_empty())?.topic;
        let ask = || async {
            let found = timeout(ADVICE_TIME_MAX, self.find_without_tombstones(statement)).await;
            found.ok().flatten().unwrap_or_default()
        };
        let connector = self.without_tombstones.get_or_init(ask).await.get(topic)?;
        Some(format!(
            "The table {} keeps deleted rows, because the connector {connector} sends no tombstones. Set \
             delete.tombstone.handling.mode=tombstone on its transform, and leave tombstones.on.delete true.",
            create.name
        ))
    }

    async fn find_without_tombstones(
        &self,
        statement: &Statement,
    ) -> Option<BTreeMap<String, Name>> {
        let all = self.call("GET", "/connectors?expand=status", None).await.ok()?;
        let mut found = BTreeMap::new();
        for (name, connector) in all.as_object()? {
            let mut tasks = connector.get("status").into_iter().flat_map(tasks);
            if tasks.any(|it| it.pointer("/details/drops_tombstones").is_some()) {
                let path = format!("{}/topics", path(&Name::new(name)));
                let own = self.call("GET", &path, None).await.unwrap_or_default();
                let topics = own.get(name).and_then(|it| it.get("topics")?.as_array());
                for topic in topics.into_iter().flatten().filter_map(Json::as_str) {
                    found.insert(topic.to_owned(), Name::new(name));
                }
            }
        }
        // The answer must not name a connector that the caller cannot see.
        (found.is_empty() || self.check_caller(statement).await.is_ok()).then_some(found)
    }
}

fn tasks(status: &Json) -> impl Iterator<Item = &Json> {
    status.get("tasks").and_then(Json::as_array).into_iter().flatten()
}
