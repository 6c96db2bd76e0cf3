//! The records of the config topic, and the state that they give.
//!
//! Task records take effect with the `commit-` record after them. Compaction may leave a commit without its task
//! records or without its connector. The connector then has no tasks until the leader writes them again.

use super::{Record, task_of};
use headwater_connector::{Json, Properties, json};
use headwater_http::Principal;
use headwater_state_topic::{Entry, State};
use headwater_types::drill::is_drill;
use std::collections::{BTreeMap, BTreeSet};

const TARGET: &str = "target-state-";
const CONNECTOR: &str = "connector-";
const TASK: &str = "task-";
const COMMIT: &str = "commit-";
const RESTART: &str = "restart-connector-";
const FENCING: &str = "tasks-fencing-";
/// The beginnings of keys that only Java's workers need.
const TOLERATED: [&str; 2] = ["session-key", "logger-cluster-"];

/// This member of a connector's record stands beside `properties`, where no config can reach.
const AUTHOR: &str = "headwater.author";
const AUTHOR_VERSION: u64 = 1;

/// This field of a target state names the drill in which an operator has let the connector run. No other cluster's
/// records have that id, so each copied connector is held.
const RELEASED_IN: &str = "headwater.drill.v1";

/// Our task records are the connector's config with one of these classes.
const TASK_CLASS: &str = "task.class";
const SOURCE_TASK: &str = "headwater.SourceTask";
const SINK_TASK: &str = "headwater.SinkTask";

/// The state that a person wants a connector to have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum TargetState {
    #[default]
    Started,
    Paused,
    Stopped,
}

/// A request to restart a connector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Restart {
    pub include_tasks: bool,
    pub only_failed: bool,
    /// Only this task restarts. Java's records lack the field.
    pub task: Option<usize>,
}

/// A connector and its committed tasks. Each `_at` is the offset of a record, and `None` is older than all.
#[derive(Clone, Default)]
pub(crate) struct Stored {
    pub config: Properties,
    /// The user who wrote the config. Without one, the connector has the worker's permissions.
    pub author: Option<Principal>,
    pub config_at: i64,
    pub tasks: Vec<Properties>,
    pub commit_at: Option<i64>,
    /// The last restart of any kind.
    pub restart_at: Option<i64>,
    /// The last restart of all tasks or of one, by whether it was for failed tasks only.
    task_restarts: BTreeMap<(Option<usize>, bool), i64>,
}

impl Stored {
    /// The estimated memory of the connector and its tasks.
    pub fn bytes(&self, batch_bytes: usize) -> usize {
        crate::memory::connector_bytes(&self.config, self.own_tasks(), batch_bytes)
    }

    fn task_class(&self) -> Option<&str> {
        self.tasks.first()?.get(TASK_CLASS).map(String::as_str)
    }

    /// The number of tasks, or 0 if a connector of Java's has made them.
    pub fn own_tasks(&self) -> usize {
        if matches!(self.task_class(), Some(SOURCE_TASK | SINK_TASK)) {
            self.tasks.len()
        } else {
            0
        }
    }

    /// Whether a worker of ours has made the tasks from the present config.
    pub fn is_current(&self) -> bool {
        self.own_tasks() > 0 && self.commit_at > Some(self.config_at)
    }

    pub fn has_source_tasks(&self) -> bool {
        self.task_class() == Some(SOURCE_TASK)
    }

    /// The last request that restarts this task, of those with this value of `only_failed`.
    pub fn task_restart_at(&self, task: usize, only_failed: bool) -> Option<i64> {
        let at = |task| self.task_restarts.get(&(task, only_failed)).copied();
        at(None).max(at(Some(task)))
    }
}

/// The last time that a leader has fenced a connector's tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fenced {
    pub at: i64,
    /// The number of tasks that may have started since.
    pub tasks: usize,
}

/// The state of the config topic.
#[derive(Default)]
pub(crate) struct Configs {
    pub connectors: BTreeMap<String, Stored>,
    /// A target state may come before its connector.
    targets: BTreeMap<String, TargetState>,
    /// The cluster's id, if it is a drill.
    drill: Option<String>,
    /// The connectors that may run in that drill.
    released: BTreeSet<String>,
    /// The task records that wait for a commit.
    uncommitted: BTreeMap<String, BTreeMap<usize, Properties>>,
    /// It outlasts its connector, because a task of a deleted connector may still run somewhere.
    pub fenced: BTreeMap<String, Fenced>,
    /// The offset of the last record.
    pub offset: Option<i64>,
}

impl Configs {
    /// The empty state in this cluster.
    pub fn of_cluster(id: &str) -> Self {
        Self { drill: is_drill(id).then(|| id.to_owned()), ..Self::default() }
    }

    pub fn bytes(&self, batch_bytes: usize) -> usize {
        self.connectors.values().map(|stored| stored.bytes(batch_bytes)).sum()
    }

    pub fn drill(&self) -> Option<&str> {
        self.drill.as_deref()
    }

    /// Whether a drill keeps the connector from running. The task of a topic's table holds itself.
    pub fn is_held(&self, name: &str) -> bool {
        self.drill.is_some()
            && !self.released.contains(name)
            && self.connectors.get(name).is_some_and(|it| !crate::iceberg::is_managed(&it.config))
    }

    /// A held connector counts as stopped, so it gets no tasks.
    pub fn target(&self, name: &str) -> TargetState {
        if self.is_held(name) {
            return TargetState::Stopped;
        }
        self.targets.get(name).copied().unwrap_or_default()
    }

    /// Whether a write of task records has broken off. Compaction then takes the committed ones away.
    pub fn has_uncommitted(&self, name: &str) -> bool {
        self.uncommitted.contains_key(name)
    }

    /// Whether the tasks before the connector's last commit are fenced.
    pub fn is_fenced(&self, name: &str) -> bool {
        let commit_at = self.connectors.get(name).and_then(|it| it.commit_at);
        self.fenced.get(name).map(|it| it.at) >= commit_at
    }

    /// Gives `None` for a record that it cannot read.
    fn take(&mut self, at: i64, key: &str, value: Option<&[u8]>) -> Option<()> {
        if TOLERATED.iter().any(|it| key.starts_with(it)) {
            return Some(());
        }
        let value = value.map(serde_json::from_slice::<Json>).transpose().ok()?;
        let Some(value) = value.filter(|it| !it.is_null()) else {
            self.remove(key);
            return Some(());
        };
        let count = |name: &str| usize::try_from(value.get(name)?.as_u64()?).ok();
        if let Some(name) = key.strip_prefix(TARGET) {
            let of = |field: &str| match value.get(field)?.as_str()? {
                "STARTED" => Some(TargetState::Started),
                "PAUSED" => Some(TargetState::Paused),
                "STOPPED" => Some(TargetState::Stopped),
                _ => None,
            };
            self.targets.insert(name.to_owned(), of("state.v2").or_else(|| of("state"))?);
            match value.get(RELEASED_IN).and_then(Json::as_str) {
                Some(id) if Some(id) == self.drill() => self.released.insert(name.to_owned()),
                _ => self.released.remove(name),
            };
        } else if let Some(name) = key.strip_prefix(CONNECTOR) {
            let (config, author) = (properties(&value)?, author(&value)?);
            let stored = self.connectors.entry(name.to_owned()).or_default();
            (stored.config, stored.author, stored.config_at) = (config, author, at);
        } else if let Some(name) = key.strip_prefix(TASK) {
            let ((name, task), config) = (task_of(name)?, properties(&value)?);
            self.uncommitted.entry(name.to_owned()).or_default().insert(task, config);
        } else if let Some(name) = key.strip_prefix(COMMIT) {
            self.commit(at, name, count("tasks")?);
        } else if let Some(name) = key.strip_prefix(RESTART) {
            let flag = |name: &str| value.get(name).and_then(Json::as_bool).unwrap_or(false);
            if let Some(stored) = self.connectors.get_mut(name) {
                stored.restart_at = Some(at);
                if flag("include-tasks") {
                    stored.task_restarts.insert((count("task"), flag("only-failed")), at);
                }
            }
        } else {
            let name = key.strip_prefix(FENCING)?;
            self.fenced.insert(name.to_owned(), Fenced { at, tasks: count("task-count")? });
        }
        Some(())
    }

    fn remove(&mut self, key: &str) {
        if let Some(name) = key.strip_prefix(TARGET) {
            self.targets.remove(name);
            self.released.remove(name);
        } else if let Some(name) = key.strip_prefix(CONNECTOR) {
            self.connectors.remove(name);
            self.uncommitted.remove(name);
        }
    }

    fn commit(&mut self, at: i64, name: &str, count: usize) {
        let mut written = self.uncommitted.remove(name).unwrap_or_default();
        if let Some(stored) = self.connectors.get_mut(name) {
            let tasks: Option<Vec<_>> = (0..count).map(|task| written.remove(&task)).collect();
            (stored.tasks, stored.commit_at) = (tasks.unwrap_or_default(), Some(at));
        }
    }
}

impl State for Configs {
    fn apply(&mut self, record: &Entry<'_>) {
        self.offset = Some(record.offset);
        let key = String::from_utf8_lossy(record.key.unwrap_or_default());
        if self.take(record.offset, &key, record.value).is_none() {
            tracing::warn!(%key, offset = record.offset, "the worker skips a config record that it cannot read");
        }
    }
}

/// Java stores a setting without a value as null.
fn properties(value: &Json) -> Option<Properties> {
    let each = value.get("properties")?.as_object()?.iter().filter(|(_, value)| !value.is_null());
    let text = |value: &Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    Some(each.map(|(name, value)| (name.clone(), text(value))).collect())
}

/// Gives `None` for an unknown form, because such a connector must not get the worker's permissions.
fn author(value: &Json) -> Option<Option<Principal>> {
    let Some(author) = value.get(AUTHOR) else { return Some(None) };
    author.get("version")?.as_u64().filter(|it| *it == AUTHOR_VERSION)?;
    Principal::parse(author.get("principal")?.as_str()?).map(Some)
}

fn record(prefix: &str, name: &str, value: Option<String>) -> Record {
    (format!("{prefix}{name}").into(), value.map(Into::into))
}

pub(crate) fn connector_record(
    name: &str,
    config: Option<&Properties>,
    author: Option<&Principal>,
) -> Record {
    let value = config.map(|config| match author.map(Principal::as_str) {
        Some(principal) => {
            let author = json!({"version": AUTHOR_VERSION, "principal": principal});
            json!({"properties": config, AUTHOR: author})
        }
        None => json!({"properties": config}),
    });
    record(CONNECTOR, name, value.map(|it| it.to_string()))
}

pub(crate) fn target_record(name: &str, target: Option<TargetState>) -> Record {
    // Workers before Kafka 3.5 read the first field, and do not know STOPPED.
    let value = target.map(|target| match target {
        TargetState::Started => r#"{"state":"STARTED","state.v2":"STARTED"}"#,
        TargetState::Paused => r#"{"state":"PAUSED","state.v2":"PAUSED"}"#,
        TargetState::Stopped => r#"{"state":"PAUSED","state.v2":"STOPPED"}"#,
    });
    record(TARGET, name, value.map(str::to_owned))
}

/// A target state that also lets the connector run in this drill.
pub(crate) fn release_record(name: &str, target: TargetState, drill: &str) -> Record {
    let (key, value) = target_record(name, Some(target));
    let mut fields: serde_json::Map<String, Json> =
        serde_json::from_slice(&value.unwrap_or_default()).unwrap_or_default();
    fields.insert(RELEASED_IN.to_owned(), drill.into());
    (key, Some(Json::Object(fields).to_string().into()))
}

/// The records of `count` tasks, and their commit.
pub(crate) fn task_records(
    name: &str,
    config: &Properties,
    count: usize,
    is_source: bool,
) -> Vec<Record> {
    let mut config = config.clone();
    config
        .insert(TASK_CLASS.to_owned(), if is_source { SOURCE_TASK } else { SINK_TASK }.to_owned());
    let value = bytes::Bytes::from(json!({"properties": config}).to_string());
    let tasks = (0..count).map(|task| (format!("{TASK}{name}-{task}").into(), Some(value.clone())));
    tasks.chain([record(COMMIT, name, Some(json!({"tasks": count}).to_string()))]).collect()
}

pub(crate) fn restart_record(name: &str, restart: Restart) -> Record {
    let Restart { include_tasks, only_failed, task } = restart;
    let task = task.map(|task| format!(r#","task":{task}"#)).unwrap_or_default();
    let value = format!(r#"{{"include-tasks":{include_tasks},"only-failed":{only_failed}{task}}}"#);
    record(RESTART, name, Some(value))
}

pub(crate) fn fencing_record(name: &str, tasks: usize) -> Record {
    record(FENCING, name, Some(json!({"task-count": tasks}).to_string()))
}
