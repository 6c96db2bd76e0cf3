//! The records of the status topic, and the state that they give.

use super::{Record, task_of};
use bytes::Bytes;
use headwater_connector::{Json, json};
use headwater_state_topic::Entry;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const CONNECTOR: &str = "status-connector-";
const TASK: &str = "status-task-";
const TOPIC: &str = "status-topic-";
/// A topic's name has no colon.
const AFTER_TOPIC: &str = ":connector-";
/// The worker's id follows. Java's workers and those of 0.1.1 skip such a record with a warning.
const REGISTRY: &str = "status-registry-";
const REGISTRY_FORMAT: u32 = 1;

/// A longer trace is cut, so that its record fits into the topic.
const TRACE_CHARS_MAX: usize = 16_000;

/// The state of a connector or of a task. It is serialized with Java's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum State {
    Unassigned,
    Running,
    Paused,
    Failed,
    Restarting,
    Stopped,
    Destroyed,
}

impl State {
    pub fn name(self) -> &'static str {
        match self {
            Self::Unassigned => "UNASSIGNED",
            Self::Running => "RUNNING",
            Self::Paused => "PAUSED",
            Self::Failed => "FAILED",
            Self::Restarting => "RESTARTING",
            Self::Stopped => "STOPPED",
            Self::Destroyed => "DESTROYED",
        }
    }
}

/// The value of a status record. The fields are in Java's order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Status {
    pub state: State,
    pub trace: Option<String>,
    pub worker_id: String,
    /// The group's generation when the worker came to this status.
    pub generation: i32,
    pub version: Option<String>,
    /// A task's lag, progress and last error. Java's records lack the field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub details: Option<Json>,
}

impl Status {
    pub fn new(state: State, trace: Option<String>, worker_id: &str) -> Self {
        Self {
            state,
            trace: trace.map(|it| it.chars().take(TRACE_CHARS_MAX).collect()),
            worker_id: worker_id.to_owned(),
            generation: 0,
            version: (state != State::Unassigned).then(|| env!("CARGO_PKG_VERSION").to_owned()),
            details: None,
        }
    }

    pub fn to_bytes(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }
}

/// The key of a status record. Each has the connector's name first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Connector(String),
    Task(String, usize),
    Topic(String, String),
}

impl Key {
    fn parse(key: &str) -> Option<Self> {
        if let Some(name) = key.strip_prefix(CONNECTOR) {
            return Some(Self::Connector(name.to_owned()));
        }
        if let Some(rest) = key.strip_prefix(TASK) {
            return task_of(rest).map(|(name, task)| Self::Task(name.to_owned(), task));
        }
        let (topic, name) = key.strip_prefix(TOPIC)?.split_once(AFTER_TOPIC)?;
        Some(Self::Topic(name.to_owned(), topic.to_owned()))
    }

    pub fn record(&self, value: Option<Bytes>) -> Record {
        let key = match self {
            Self::Connector(name) => format!("{CONNECTOR}{name}"),
            Self::Task(name, task) => format!("{TASK}{name}-{task}"),
            Self::Topic(name, topic) => format!("{TOPIC}{topic}{AFTER_TOPIC}{name}"),
        };
        (key.into(), value)
    }
}

/// The value which says that a task has first used a topic at this time.
pub(crate) fn topic_value(topic: &str, connector: &str, task: usize, ms: u128) -> Bytes {
    let names = format!(r#""name":{},"connector":{}"#, json!(topic), json!(connector));
    format!(r#"{{"topic":{{{names},"task":{task},"discoverTimestamp":{ms}}}}}"#).into()
}

/// The value which says that a worker uses the registry on its own node.
#[derive(Serialize, Deserialize)]
struct NodeRegistry {
    format: u32,
    url: String,
}

/// The status of one key.
#[derive(Clone, Debug)]
pub(crate) struct Reported {
    pub status: Status,
    /// The value of the key's last record. It differs from `status` after a stale record.
    pub last: Bytes,
    pub offset: i64,
}

/// The state of the status topic.
#[derive(Debug, Default)]
pub(crate) struct Statuses {
    reported: BTreeMap<Key, Reported>,
    topics: BTreeSet<Key>,
    /// By the worker's id.
    registries: BTreeMap<String, String>,
}

impl Statuses {
    pub fn get(&self, key: &Key) -> Option<&Reported> {
        self.reported.get(key)
    }

    pub fn has(&self, key: &Key) -> bool {
        self.reported.contains_key(key) || self.topics.contains(key)
    }

    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.reported.keys().chain(&self.topics)
    }

    pub fn topics(&self, connector: &str) -> Vec<String> {
        let from = self.topics.range(Key::Topic(connector.to_owned(), String::new())..);
        let own = from.map_while(|key| match key {
            Key::Topic(name, topic) if name == connector => Some(topic.clone()),
            _ => None,
        });
        own.collect()
    }

    /// The URLs of the registries on the other workers' nodes.
    pub fn other_registries(&self, worker_id: &str) -> impl Iterator<Item = String> {
        self.registries.iter().filter(move |it| it.0 != worker_id).map(|it| it.1.clone())
    }

    /// The record that announces or withdraws the registry on a worker's node, unless the topic has it.
    pub fn registry_record(&self, worker_id: &str, url: Option<&String>) -> Option<Record> {
        let value = |url: &String| {
            let value = NodeRegistry { format: REGISTRY_FORMAT, url: url.clone() };
            Bytes::from(serde_json::to_vec(&value).unwrap_or_default())
        };
        (self.registries.get(worker_id) != url)
            .then(|| (format!("{REGISTRY}{worker_id}").into(), url.map(value)))
    }

    /// Gives `None` for a record that it cannot read.
    fn take(&mut self, record: &Entry<'_>) -> Option<()> {
        let key = std::str::from_utf8(record.key?).ok()?;
        if let Some(worker_id) = key.strip_prefix(REGISTRY) {
            self.registries.remove(worker_id);
            let Some(value) = record.value else { return Some(()) };
            let NodeRegistry { format, url } = serde_json::from_slice(value).ok()?;
            return (format == REGISTRY_FORMAT)
                .then(|| drop(self.registries.insert(worker_id.to_owned(), url)));
        }
        let key = Key::parse(key)?;
        let Some(value) = record.value else {
            self.reported.remove(&key);
            self.topics.remove(&key);
            return Some(());
        };
        if matches!(key, Key::Topic(..)) {
            self.topics.insert(key);
            return Some(());
        }
        let mut status: Status = serde_json::from_slice(value).ok()?;
        // An old owner's farewell may arrive after the new owner's first record.
        if let Some(Reported { status: before, .. }) = self.reported.get(&key)
            && status.state == State::Unassigned
            && status.worker_id != before.worker_id
            && status.generation <= before.generation
        {
            status = before.clone();
        }
        let last = Bytes::copy_from_slice(value);
        self.reported.insert(key, Reported { status, last, offset: record.offset });
        Some(())
    }
}

impl headwater_state_topic::State for Statuses {
    fn apply(&mut self, record: &Entry<'_>) {
        if self.take(record).is_none() {
            tracing::warn!(
                offset = record.offset,
                "the worker skips a status record that it cannot read"
            );
        }
    }
}
