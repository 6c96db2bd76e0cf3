//! The paths under `/connectors`.

use super::answer::{Outcome, Refusal, empty, json_answer, ok};
use super::plugins::type_name;
use super::route::Action;
use super::status::{may_read_config, part_status};
use super::{Api, limited};
use crate::herder::{ConnectorInfo, Submission, TargetState, held_reason};
use crate::iceberg::refuse_marker;
use axum::http::{HeaderValue, StatusCode, header};
use headwater_connector::internal::json_repeats;
use headwater_connector::{Definition, Finding, Json, Properties, json};
use headwater_http::{Operation, Permissions, Resource};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::Error as _;
use serde_json::Map;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

const NAME: &str = "name";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// The error for a name that no connector may have.
pub(super) fn check_name(name: &str) -> Option<Finding> {
    let reason = "it must have no control characters, such as a tab or a line break";
    name.contains(char::is_control).then(|| Finding::new(NAME, reason))
}

/// A config as a request gives it. `None` is null.
type Given = BTreeMap<String, Option<String>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with name and config")]
struct Creation {
    name: Option<Json>,
    config: Box<RawValue>,
    initial_state: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with offsets")]
struct Alteration {
    #[serde(default)]
    offsets: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with partition and offset")]
struct Entry {
    #[serde(default)]
    partition: Json,
    offset: Option<Json>,
}

impl Api {
    pub(super) fn list(&self, caller: &Permissions, expand: &[String]) -> Json {
        let mut names = self.herder.connectors();
        names.retain(|name| caller.allows(Operation::Describe, Resource::Connector(name)));
        if expand.is_empty() {
            return json!(names);
        }
        let entry = |name: String| {
            let (stored, mut parts) = (self.herder.connector(&name)?, Map::new());
            if expand.iter().any(|it| it == "info") && may_read_config(caller, &name) {
                parts.insert(
                    "info".to_owned(),
                    self.info(&name, &stored.config, stored.tasks.len()),
                );
            }
            if expand.iter().any(|it| it == "status") {
                let status = self.herder.status(&name)?;
                parts.insert("status".to_owned(), self.status(caller, &name, &stored, &status));
            }
            Some((name, Json::Object(parts)))
        };
        Json::Object(names.into_iter().filter_map(entry).collect())
    }

    pub(super) async fn create(&self, caller: &Permissions, body: &str) -> Outcome {
        refuse_repeats(body)?;
        let Creation { name, config, initial_state } = read(body)?;
        let state = match initial_state.as_ref().map(|it| it.to_ascii_uppercase()).as_deref() {
            None => None,
            Some("RUNNING") => Some(TargetState::Started),
            Some("PAUSED") => Some(TargetState::Paused),
            Some("STOPPED") => Some(TargetState::Stopped),
            Some(_) => {
                return Err(Refusal::malformed("initial_state is RUNNING, PAUSED or STOPPED"));
            }
        };
        let name = match name {
            None => String::new(),
            Some(Json::String(name)) => name.trim_matches(|it| it <= ' ').to_owned(),
            Some(Json::Array(_) | Json::Object(_)) => {
                return Err(Refusal::malformed("name is no string"));
            }
            Some(other) => other.to_string(),
        };
        caller.need(Operation::AlterConfigs, Resource::Connector(&name))?;
        let config = self.admitted(caller, &name, without_null(given(config.get())?)?).await?;
        let body = json!({"name": name, "config": config, "initial_state": initial_state});
        let outcome = self.put(caller, &name, config, Submission::Create, state).await;
        outcome.map_err(|it| it.forwarding(&body))
    }

    pub(super) async fn act(
        &self,
        caller: &Permissions,
        name: &str,
        action: Action,
        body: &str,
    ) -> Outcome {
        let herder = &self.herder;
        if herder.is_held(name) && self.connects(action, &self.stored(name).await?.config) {
            return Err(Refusal::invalid(held_reason(name)));
        }
        match action {
            Action::Info => {
                let stored = self.stored(name).await?;
                ok(&self.info(name, &stored.config, stored.tasks.len()))
            }
            Action::Delete => empty(herder.delete(name).await.map(|()| StatusCode::NO_CONTENT)?),
            Action::Config => ok(&json!(self.masked(&self.stored(name).await?.config).config)),
            Action::PutConfig => {
                let config = self.admitted(caller, name, without_null(given(body)?)?).await?;
                let body = json!(config);
                let outcome = self.put(caller, name, config, Submission::Replace, None).await;
                outcome.map_err(|it| it.forwarding(&body))
            }
            Action::PatchConfig => self.patch(caller, name, given(body)?).await,
            Action::Status => {
                let stored = self.stored(name).await?;
                let status = herder.status(name).ok_or_else(|| unknown(name))?;
                ok(&self.status(caller, name, &stored, &status))
            }
            Action::Tasks => {
                let ConnectorInfo { config, tasks, .. } = self.stored(name).await?;
                let tasks = tasks.iter().map(|task| self.masked_task(&config, task)).enumerate();
                ok(&tasks
                    .map(|(task, it)| json!({"id": task_id(name, task), "config": it}))
                    .collect())
            }
            Action::TaskStatus(task) => {
                let status = herder.status(name).and_then(|mut it| it.tasks.remove(&task));
                let missing =
                    || Refusal::missing(format!("No status found for task {name}-{task}"));
                let status = status.ok_or_else(missing)?;
                let secrets = self.masked(&self.stored(name).await?.config).secrets;
                ok(&part_status(caller, name, Some(task), &status, &secrets))
            }
            Action::Restart { include_tasks, only_failed } => {
                let status = herder.restart(name, include_tasks, only_failed).await?;
                if !include_tasks && !only_failed {
                    return empty(StatusCode::NO_CONTENT);
                }
                let status = self.status(caller, name, &self.stored(name).await?, &status);
                Ok(json_answer(StatusCode::ACCEPTED, &status))
            }
            Action::RestartTask(task) => {
                empty(herder.restart_task(name, task).await.map(|()| StatusCode::NO_CONTENT)?)
            }
            Action::Pause => self.set_state(name, TargetState::Paused, StatusCode::ACCEPTED).await,
            Action::Resume => {
                self.set_state(name, TargetState::Started, StatusCode::ACCEPTED).await
            }
            Action::Stop => {
                self.set_state(name, TargetState::Stopped, StatusCode::NO_CONTENT).await
            }
            Action::Tables => {
                let config = self.usable(caller, name).await?;
                let _turn = self.descriptions.acquire().await.map_err(Refusal::failed)?;
                let may_read = |topic: &str| caller.allows(Operation::Read, Resource::Topic(topic));
                match self.runtime.tables(name, config, &may_read).await {
                    Ok(tables) => ok(&tables),
                    Err(error) if error.is_transient() => Err(Refusal::failed(error)),
                    Err(error) => Err(Refusal::invalid(format!("The tables are unknown: {error}"))),
                }
            }
            Action::Verify => self.verify(caller, name, self.usable(caller, name).await?, body),
            Action::Replay => self.replay(caller, self.stored(name).await?.config, body),
            Action::VerifyTable => self.verify_table(caller, self.stored(name).await?.config, body),
            Action::TakeOver => self.take_over(self.stored(name).await?.config, body),
            Action::Topics => {
                let mut topics = herder.topics(name);
                topics.retain(|topic| caller.allows(Operation::Describe, Resource::Topic(topic)));
                ok(&json!({name: {"topics": topics}}))
            }
            Action::ResetTopics => {
                empty(herder.reset_topics(name).await.map(|()| StatusCode::ACCEPTED)?)
            }
            Action::Offsets => {
                self.need_group(caller, name, Operation::Describe).await?;
                let config = self.stored(name).await?.config;
                let offsets = self.runtime.offsets(name, &config).await.map_err(Refusal::failed)?;
                let is_hidden =
                    |topic: &str| !caller.allows(Operation::Describe, Resource::Topic(topic));
                let entry = |(mut partition, offset): (Json, Json)| {
                    if let Some(topic) = partition.get_mut("kafka_topic")
                        && topic.as_str().is_some_and(is_hidden)
                    {
                        *topic = json!(headwater_client::protocol::types::hidden::NAMELESS);
                    }
                    json!({"partition": partition, "offset": offset})
                };
                ok(&json!({"offsets": offsets.into_iter().map(entry).collect::<Json>()}))
            }
            Action::AlterOffsets => {
                let Alteration { offsets } = read(body)?;
                if offsets.is_empty() {
                    return Err(Refusal::invalid(
                        "offsets is empty: name a partition and its offset",
                    ));
                }
                let offsets = offsets.into_iter().map(|it| (it.partition, it.offset)).collect();
                self.need_group(caller, name, Operation::Read).await?;
                herder.alter_offsets(name, Some(offsets)).await?;
                ok(
                    &json!({"message": "The offsets for this connector have been altered successfully"}),
                )
            }
            Action::ResetOffsets => {
                self.need_group(caller, name, Operation::Read).await?;
                herder.alter_offsets(name, None).await?;
                ok(
                    &json!({"message": "The offsets for this connector have been reset successfully"}),
                )
            }
        }
    }

    /// Whether the action may contact a system that the config names.
    fn connects(&self, action: Action, config: &Properties) -> bool {
        let names_brokers = || config.keys().any(|it| it.ends_with(".bootstrap.servers"));
        match action {
            Action::Tables | Action::Verify => true,
            Action::Offsets => names_brokers(),
            // A sink also changes the offsets in its target.
            Action::AlterOffsets | Action::ResetOffsets => self.type_of(config) != "source",
            _ => false,
        }
    }

    async fn stored(&self, name: &str) -> Result<ConnectorInfo, Refusal> {
        // Behind a load balancer a client may ask for a connector that the leader has only just created.
        if self.herder.connector(name).is_none() && !self.herder.is_leader() {
            self.herder.catch_up().await;
        }
        self.herder.connector(name).ok_or_else(|| unknown(name))
    }

    /// The config for a request that connects with it. Its author may have lost the permission for its secrets.
    async fn usable(&self, caller: &Permissions, name: &str) -> Result<Properties, Refusal> {
        let ConnectorInfo { config, author, .. } = self.stored(name).await?;
        if let Some(author) = author {
            let allowed = self.runtime.authorize_settings(&caller.of(author), &config);
            allowed.map_err(Refusal::forbidden)?;
        }
        Ok(config)
    }

    /// A permission on a sink does not cover the offsets of another group.
    async fn need_group(
        &self,
        caller: &Permissions,
        name: &str,
        operation: Operation,
    ) -> Result<(), Refusal> {
        if caller.is_enforced()
            && let Some(group) = self.runtime.other_group(name, &self.usable(caller, name).await?)
        {
            caller.need(operation, Resource::Group(&group))?;
        }
        Ok(())
    }

    async fn set_state(&self, name: &str, state: TargetState, code: StatusCode) -> Outcome {
        self.herder.set_state(name, state).await?;
        empty(code)
    }

    async fn patch(&self, caller: &Permissions, name: &str, changes: Given) -> Outcome {
        let _alone = self.patches.lock().await;
        self.herder.catch_up().await;
        // The settings that the patch leaves out count as sent back, so their secrets follow no new address either.
        let mut config = self.masked(&self.stored(name).await?.config).config;
        for (setting, value) in &changes {
            match value {
                Some(value) => config.insert(setting.clone(), value.clone()),
                None => config.remove(setting),
            };
        }
        let config = self.admitted(caller, name, config).await?;
        let body: Json = changes.keys().map(|it| (it.clone(), json!(config.get(it)))).collect();
        let outcome = self.put(caller, name, config, Submission::Replace, None).await;
        outcome.map_err(|it| it.forwarding(&body))
    }

    async fn admitted(
        &self,
        caller: &Permissions,
        name: &str,
        given: Properties,
    ) -> Result<Properties, Refusal> {
        self.admit(caller, Some(name), &given).await?.map_err(|errors| invalid(&errors))
    }

    /// The caller becomes the author of the whole config, and inherits nothing from the earlier one.
    async fn put(
        &self,
        caller: &Permissions,
        name: &str,
        mut config: Properties,
        submission: Submission,
        state: Option<TargetState>,
    ) -> Outcome {
        let inner = config.entry(NAME.to_owned()).or_insert_with(|| name.to_owned());
        if let Some(finding) = check_name(name).or_else(|| check_name(inner)) {
            return Err(invalid(&[finding]));
        }
        if *inner != name {
            return Err(Refusal::invalid(format!(
                "The name is {name}, but the config's is {inner}"
            )));
        }
        self.runtime.authorize(caller, &config).map_err(Refusal::forbidden)?;
        let checked = match self.herder.is_held(name) {
            true => refuse_marker(&config).unwrap_or_else(|| self.runtime.check(&config)),
            false => self.runtime.validate(&config).await,
        };
        // A deployment may send a config of an earlier release again.
        let is_stored = self.herder.connector(name).is_some_and(|it| it.config == config);
        let errors = if is_stored { checked.errors } else { checked.of_new_config().errors };
        if !errors.is_empty() {
            return Err(invalid(&errors));
        }
        if !self.herder.put(name, config.clone(), limited(caller), submission, state).await? {
            let tasks = self.herder.connector(name).map_or(0, |it| it.tasks.len());
            return ok(&self.info(name, &config, tasks));
        }
        // As in Java, the answer shows a new connector before it has tasks.
        let mut response = json_answer(StatusCode::CREATED, &self.info(name, &config, 0));
        let location = format!("/connectors/{}", utf8_percent_encode(name, ESCAPED));
        if let Ok(location) = HeaderValue::try_from(location) {
            response.headers_mut().insert(header::LOCATION, location);
        }
        Ok(response)
    }

    pub(super) fn type_of(&self, config: &Properties) -> &'static str {
        let plugin =
            config.get("connector.class").and_then(|it| self.runtime.plugins().find(it).ok());
        plugin.as_ref().map_or("unknown", type_name)
    }

    fn info(&self, name: &str, config: &Properties, tasks: usize) -> Json {
        let tasks: Json = (0..tasks).map(|task| task_id(name, task)).collect();
        let shown = self.masked(config).config;
        json!({"name": name, "config": shown, "tasks": tasks, "type": self.type_of(config)})
    }
}

fn task_id(connector: &str, task: usize) -> Json {
    json!({"connector": connector, "task": task})
}

fn unknown(name: &str) -> Refusal {
    Refusal::missing(format!("Connector {name} not found"))
}

/// Scripts look for the first line, which is Java's.
fn invalid(errors: &[Finding]) -> Refusal {
    let lines: String = errors.iter().map(|error| format!("\n{error}")).collect();
    let count = errors.len();
    Refusal::invalid(format!(
        "Connector configuration is invalid and contains the following {count} error(s):{lines}"
    ))
}

fn read<'a, T: Deserialize<'a>>(body: &'a str) -> Result<T, Refusal> {
    // serde would also read a struct from an array.
    let value = match body.trim_start().starts_with('{') {
        true => serde_json::from_str(body),
        false => Err(serde_json::Error::custom("a JSON object is expected")),
    };
    value.map_err(Refusal::malformed)
}

fn refuse_repeats(body: &str) -> Result<(), Refusal> {
    json_repeats(body).first().map_or(Ok(()), |repeat| Err(Refusal::invalid(repeat)))
}

pub(super) fn given(body: &str) -> Result<Given, Refusal> {
    refuse_repeats(body)?;
    Definition::changes(body).map_err(|reason| match reason.starts_with("config must be") {
        true => Refusal::malformed(
            "this path takes the settings alone, without name and config around them",
        ),
        false => Refusal::malformed(reason),
    })
}

/// The settings that have a value, and an error for each other one.
pub(super) fn split_nulls(given: Given) -> (Properties, Vec<Finding>) {
    let (mut config, mut errors) = (Properties::new(), Vec::new());
    for (name, value) in given {
        match value {
            Some(value) => drop(config.insert(name, value)),
            None => errors.push(Finding::new(name, "it is null: give it a value, or leave it out")),
        }
    }
    (config, errors)
}

fn without_null(given: Given) -> Result<Properties, Refusal> {
    let (config, errors) = split_nulls(given);
    if errors.is_empty() { Ok(config) } else { Err(invalid(&errors)) }
}
