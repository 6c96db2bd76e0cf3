//! The connectors of a Connect cluster, through its REST API. Each setting passes `secrets` on its way to a page.

mod form;
mod progress;
mod secrets;

use crate::calls::{Calls, Named, Nothing};
use crate::failure::Outcome;
use crate::services::{Kind, Link, segment};
use crate::session::Session;
use axum::http::StatusCode;
use futures_util::{StreamExt, stream};
use headwater_client::acl::Operation;
use headwater_settings::Masked;
use progress::TaskDetails;
use secrets::{masked, scrubbed};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use ts_rs::TS;

/// The requests that one call has open at a worker.
const REQUESTS_MAX: usize = 8;
/// A worker refuses requests with the status 409 while its group rebalances.
const REBALANCE_RETRIES_MAX: usize = 40;
const REBALANCE_PAUSE: Duration = Duration::from_millis(300);

type Config = BTreeMap<String, String>;

pub(super) fn add(calls: &mut Calls) {
    calls.read("connectors.list", list);
    calls.read("connectors.describe", describe);
    calls.change("connectors.control", control);
    form::add(calls);
    progress::add(calls);
}

/// A connector or one of its tasks.
#[derive(Default, Deserialize, Serialize, TS)]
#[serde(default)]
struct ConnectorPart {
    /// `None` for the connector itself.
    id: Option<i32>,
    state: String,
    worker_id: Option<String>,
    trace: Option<String>,
    details: TaskDetails,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    connector: ConnectorPart,
    tasks: Vec<ConnectorPart>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Info {
    /// Java's worker stores a setting that is `null`.
    config: BTreeMap<String, Option<String>>,
    #[serde(rename = "type")]
    kind: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Expanded {
    info: Info,
    status: Status,
}

impl Info {
    fn get(&self, name: &str) -> Option<&str> {
        self.config.get(name)?.as_deref()
    }

    fn settings(&self) -> Config {
        self.config.iter().filter_map(|it| Some((it.0.clone(), it.1.clone()?))).collect()
    }
}

impl ConnectorPart {
    fn retries(&self) -> bool {
        self.state == "RUNNING" && self.details.restarting
    }
}

impl Status {
    /// The connector's state, unless a task has failed or retries.
    fn state(&self) -> &str {
        if self.tasks.iter().any(|task| task.state == "FAILED") {
            "FAILED"
        } else if self.connector.state == "RUNNING" && self.tasks.iter().any(ConnectorPart::retries)
        {
            "RETRYING"
        } else {
            &self.connector.state
        }
    }
}

#[derive(Serialize, TS)]
struct ConnectorRow {
    name: String,
    /// `source` or `sink`.
    kind: Option<String>,
    class: Option<String>,
    state: String,
    tasks: usize,
    failed_tasks: usize,
    retrying_tasks: usize,
}

async fn all(connect: &Link) -> Outcome<BTreeMap<String, Expanded>> {
    ask(connect, "GET", "/connectors?expand=status&expand=info", None).await
}

async fn list(session: Arc<Session>, _: Nothing) -> Outcome<Vec<ConnectorRow>> {
    let connect = session.service(Kind::Connect, Operation::Describe).await?;
    let row = |(name, Expanded { info, status })| ConnectorRow {
        name,
        class: info.get("connector.class").map(str::to_owned),
        kind: info.kind,
        state: status.connector.state,
        tasks: status.tasks.len(),
        failed_tasks: status.tasks.iter().filter(|task| task.state == "FAILED").count(),
        retrying_tasks: status.tasks.iter().filter(|task| task.retries()).count(),
    };
    Ok(all(connect).await?.into_iter().map(row).collect())
}

/// The connectors that have failed, or that have a failed task.
pub(super) async fn failed(session: &Session) -> Outcome<Vec<String>> {
    let connect = session.service(Kind::Connect, Operation::Describe).await?;
    let all: BTreeMap<String, Expanded> =
        connect.call("GET", "/connectors?expand=status", None).await?;
    Ok(all.into_iter().filter(|it| it.1.status.state() == "FAILED").map(|it| it.0).collect())
}

/// A connector's place in the flow of records.
#[derive(Serialize, TS)]
pub(super) struct ConnectorLinks {
    pub name: String,
    pub is_source: bool,
    /// The connector's state, or `FAILED` or `RETRYING` for such a task.
    pub state: String,
    pub topics: Vec<String>,
    /// The consumer group of a sink.
    pub group: Option<String>,
}

pub(super) async fn links(session: &Session) -> Outcome<Vec<ConnectorLinks>> {
    let connect = session.service(Kind::Connect, Operation::Describe).await?;
    let each = all(connect).await?.into_iter().map(|(name, it)| links_of(connect, name, it));
    Ok(stream::iter(each.collect::<Vec<_>>()).buffered(REQUESTS_MAX).collect().await)
}

async fn links_of(connect: &Link, name: String, connector: Expanded) -> ConnectorLinks {
    let Expanded { info, status } = connector;
    ConnectorLinks {
        is_source: info.kind.as_deref() == Some("source"),
        state: status.state().to_owned(),
        topics: topics(connect, &name, &info).await,
        group: group(&name, &info),
        name,
    }
}

fn group(name: &str, info: &Info) -> Option<String> {
    let own = info.get("consumer.override.group.id").map(str::to_owned);
    (info.kind.as_deref() == Some("sink")).then(|| own.unwrap_or_else(|| format!("connect-{name}")))
}

/// The topics that a connector has used, and those that a sink names. A worker may have its tracking turned off.
async fn topics(connect: &Link, name: &str, info: &Info) -> Vec<String> {
    #[derive(Deserialize)]
    struct Used {
        topics: Vec<String>,
    }
    let used = async { connect.call("GET", &format!("{}/topics", path(name)?), None).await };
    let used: BTreeMap<String, Used> = used.await.unwrap_or_default();
    let mut topics: BTreeSet<String> = used.into_values().flat_map(|it| it.topics).collect();
    let named = info.get("topics").filter(|_| info.kind.as_deref() == Some("sink"));
    topics.extend(named.unwrap_or_default().split(',').map(|it| it.trim().to_owned()));
    topics.into_iter().filter(|topic| !topic.is_empty()).collect()
}

#[derive(Serialize, TS)]
struct ConnectorDetails {
    kind: Option<String>,
    connector: ConnectorPart,
    tasks: Vec<ConnectorPart>,
    topics: Vec<String>,
    group: Option<String>,
    /// The secrets are masked.
    config: Config,
}

async fn describe(session: Arc<Session>, Named { name }: Named) -> Outcome<ConnectorDetails> {
    let connect = session.service(Kind::Connect, Operation::Describe).await?;
    let info: Info = ask(connect, "GET", &path(&name)?, None).await?;
    let status = connect.call("GET", &format!("{}/status", path(&name)?), None).await;
    let Status { mut connector, mut tasks } = match status {
        // A new connector has no status yet.
        Err(failure) if failure.status == StatusCode::NOT_FOUND => Status::default(),
        status => status?,
    };
    let Masked { config, secrets } = masked(connect, &info.settings()).await;
    for part in tasks.iter_mut().chain([&mut connector]) {
        part.trace = part.trace.as_ref().map(|text| secrets.hide(text));
        part.details.scrub(&secrets);
    }
    let (topics, group) = (topics(connect, &name, &info).await, group(&name, &info));
    Ok(ConnectorDetails { kind: info.kind, connector, tasks, topics, group, config })
}

#[derive(Deserialize, TS)]
#[serde(rename_all = "snake_case")]
enum ConnectorVerb {
    Pause,
    Resume,
    Stop,
    ResetOffsets,
    Restart,
    RestartFailed,
    RestartTask(u32),
    Delete,
}

#[derive(Deserialize, TS)]
struct ConnectorControl {
    name: String,
    verb: ConnectorVerb,
}

async fn control(session: Arc<Session>, input: ConnectorControl) -> Outcome<()> {
    let connect = session.service(Kind::Connect, Operation::Alter).await?;
    let (method, rest) = match input.verb {
        ConnectorVerb::Pause => ("PUT", "/pause"),
        ConnectorVerb::Resume => ("PUT", "/resume"),
        ConnectorVerb::Stop => ("PUT", "/stop"),
        ConnectorVerb::ResetOffsets => ("DELETE", "/offsets"),
        ConnectorVerb::Restart => ("POST", "/restart?includeTasks=true"),
        ConnectorVerb::RestartFailed => ("POST", "/restart?includeTasks=true&onlyFailed=true"),
        ConnectorVerb::RestartTask(task) => ("POST", &*format!("/tasks/{task}/restart")),
        ConnectorVerb::Delete => ("DELETE", ""),
    };
    let path = path(&input.name)?;
    match change(connect, method, &format!("{path}{rest}"), None).await {
        // The plugin takes part in a reset, and its error may quote a secret.
        Err(failure) if rest == "/offsets" => {
            let config = ask::<Info>(connect, "GET", &path, None).await?.settings();
            Err(scrubbed(&masked(connect, &config).await.secrets, failure))
        }
        outcome => outcome,
    }
}

/// Makes a change. It drops the answer, because that may hold secrets.
async fn change(connect: &Link, method: &str, path: &str, body: Option<&Value>) -> Outcome<()> {
    ask::<IgnoredAny>(connect, method, path, body).await.map(drop)
}

/// Calls the worker, and waits for the end of a rebalance.
async fn ask<T: DeserializeOwned>(
    connect: &Link,
    method: &str,
    path: &str,
    body: Option<&Value>,
) -> Outcome<T> {
    for _ in 0..REBALANCE_RETRIES_MAX {
        match connect.call(method, path, body).await {
            Err(it)
                if it.status == StatusCode::CONFLICT && !it.message.contains("already exists") => {}
            outcome => return outcome,
        }
        tokio::time::sleep(REBALANCE_PAUSE).await;
    }
    connect.call(method, path, body).await
}

fn path(name: &str) -> Outcome<String> {
    Ok(format!("/connectors/{}", segment(name)?))
}
