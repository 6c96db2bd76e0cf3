//! The catalog topic, which all servers of a service follow.
//!
//! It has one record for each stream, table, type and query. The record `run/ID` says how a query runs, and becomes
//! `ended/APPLICATION` until the query's topics are deleted. The record `progress/ID` comes when the query has committed.
//! The record `progress/warnings/ID` holds its warnings, and `progress/failed/ID` exists while it is in the state ERROR.
//!
//! A run names the creator of its query. The record `creator/KEY` names that of a stream, table or type. An object has
//! no creator if it is from release 0.1.1, or if the server checked no permissions.
//!
//! A server decides a change from the whole topic, and commits it only if no other server has begun to write since.
//! The transactional id of the writers ensures this.

use crate::budgets::record_bytes;
use crate::config::SqlConfig;
use crate::limits::{CATCH_UP_TIME_MAX, CHANGE_TIME_MAX, REFUSALS_MAX};
use crate::persistent::failures::{FAILED, Failure};
use crate::refusal::{Outcome, Refusal};
use headwater_http::Principal;
use headwater_sql_plan::{Catalog, Change};
use headwater_state_topic::{Entry, Fencing, State, StateTopic, TopicSpec, WriteError, Writer};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::time::timeout;

pub(crate) const SOURCE: &str = "source/";
pub(crate) const TYPE: &str = "type/";
pub(crate) const QUERY: &str = "query/";
pub(crate) const RUN: &str = "run/";
pub(crate) const ENDED: &str = "ended/";
pub(crate) const PROGRESS: &str = "progress/";
const WARNINGS: &str = "progress/warnings/";
const CREATOR: &str = "creator/";

/// A server writes this version of a run, and also reads the earlier ones, which have the same fields.
const RUN_VERSION: u32 = 4;
const WARNINGS_VERSION: u32 = 1;
pub(crate) const PROGRESS_VERSION: u32 = 1;
const CREATOR_VERSION: u32 = 1;

/// The facts of a query that stay the same from its creation to its end or its reset.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Run {
    pub version: u32,
    /// The name of the group. No later query gets it.
    pub application: String,
    pub internal_topics: Vec<String>,
    /// By topic. The query reads any other topic from its beginning.
    pub starts: BTreeMap<String, Start>,
    /// The applications before a `RESET QUERY`. The run starts when a server has finished the reset and emptied this.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaces: Vec<String>,
    /// The last caller who has defined the query. Without one, the query has the server's permissions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creator: Option<User>,
}

/// A principal, stored as its text.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct User(pub Principal);

impl TryFrom<String> for User {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Principal::parse(&text).map(Self).ok_or("the text is no principal")
    }
}

impl From<User> for String {
    fn from(user: User) -> Self {
        user.0.as_str().to_owned()
    }
}

/// The creator of a stream, table or type.
#[derive(Clone, Serialize, Deserialize)]
struct Creator {
    version: u32,
    principal: User,
}

/// The ends of a topic's partitions when the query was created.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Start {
    pub topic_id: String,
    pub offsets: Vec<i64>,
}

impl Run {
    pub fn new(application: String) -> Self {
        Self {
            version: RUN_VERSION,
            application,
            internal_topics: Vec::new(),
            starts: BTreeMap::new(),
            replaces: Vec::new(),
            creator: None,
        }
    }

    pub fn record(&self, key: String) -> Outcome<Change> {
        let run = Self { version: RUN_VERSION, ..self.clone() };
        Ok(Change { key, value: Some(serde_json::to_vec(&run).map_err(Refusal::failed)?) })
    }
}

/// The topics with which a query has committed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub version: u32,
    pub topics: BTreeMap<String, Used>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Used {
    pub topic_id: String,
    /// The query has committed an offset for these.
    pub partitions: BTreeSet<i32>,
}

impl Progress {
    pub fn record(&self, query: &str) -> Outcome<Change> {
        let value = Some(serde_json::to_vec(self).map_err(Refusal::failed)?);
        Ok(Change { key: format!("{PROGRESS}{query}"), value })
    }
}

/// The warnings of a run. They outlive `CREATE OR REPLACE`, as its results do.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Warnings {
    version: u32,
    application: String,
    pub texts: Vec<String>,
}

impl Warnings {
    pub fn new(application: &str) -> Self {
        let application = application.to_owned();
        Self { version: WARNINGS_VERSION, application, texts: Vec::new() }
    }

    pub fn record(&self, query: &str) -> Outcome<Change> {
        let value = Some(serde_json::to_vec(self).map_err(Refusal::failed)?);
        Ok(Change { key: format!("{WARNINGS}{query}"), value })
    }
}

/// Keeps the value of a record under `name`. A record that the server cannot read counts as a removal.
fn put<T: DeserializeOwned>(
    all: &mut BTreeMap<String, T>,
    name: &str,
    value: Option<&[u8]>,
    is_known: fn(&T) -> bool,
) {
    all.remove(name);
    match value.map(|value| serde_json::from_slice(value).ok().filter(is_known)) {
        Some(Some(read)) => drop(all.insert(name.to_owned(), read)),
        Some(None) => {
            tracing::warn!(name, "a record of the catalog is damaged, or of a later release");
        }
        None => {}
    }
}

/// The content of the topic up to an offset.
#[derive(Clone, Default)]
pub(crate) struct Content {
    pub catalog: Catalog,
    /// By query.
    pub runs: BTreeMap<String, Run>,
    /// By application.
    pub ended: BTreeMap<String, Run>,
    /// By query.
    pub progress: BTreeMap<String, Progress>,
    /// By query.
    pub failures: BTreeMap<String, Failure>,
    /// The offset behind the last record.
    pub sequence: u64,
    /// By query.
    warnings: BTreeMap<String, Warnings>,
    /// By the key of the object's record.
    creators: BTreeMap<String, Creator>,
    /// The estimated memory of each object, by the key of its record.
    object_bytes: BTreeMap<Arc<str>, usize>,
}

impl Content {
    /// The estimated memory of the catalog's objects after these changes.
    pub fn records_bytes(&self, changes: &[Change]) -> usize {
        let kept =
            self.object_bytes.iter().filter(|(key, _)| changes.iter().all(|it| it.key != ***key));
        let new = changes.iter().map(|it| record_bytes(&it.key, it.value.as_deref()));
        kept.map(|(_, bytes)| *bytes).chain(new).sum()
    }

    fn put_object(&mut self, key: &str, value: Option<&[u8]>) {
        match value {
            Some(_) => self.object_bytes.insert(key.into(), record_bytes(key, value)),
            None => self.object_bytes.remove(key),
        };
        self.catalog.apply(key, value);
    }

    /// It leaves out the record of an earlier run, which the topic may hold from an older release.
    pub fn warnings(&self, query: &str) -> Option<&Warnings> {
        let run = self.runs.get(query)?;
        self.warnings.get(query).filter(|it| it.application == run.application)
    }

    /// The record that removes the warnings of a query whose run ends.
    pub fn warnings_removal(&self, query: &str) -> Option<Change> {
        let key = format!("{WARNINGS}{query}");
        self.warnings.contains_key(query).then_some(Change { key, value: None })
    }

    /// `key` is the key of the object's record.
    pub fn creator(&self, key: &str) -> Option<&Principal> {
        match key.strip_prefix(QUERY) {
            Some(id) => self.runs.get(id)?.creator.as_ref().map(|user| &user.0),
            None => self.creators.get(key).map(|creator| &creator.principal.0),
        }
    }

    /// The record about the creator that must go with the change of a stream, table or type.
    pub fn creator_record(
        &self,
        Change { key, value }: &Change,
        caller: Option<&Principal>,
    ) -> Outcome<Option<Change>> {
        let exists = |name: &str| self.catalog.sources().any(|source| source.name == name);
        let is_replaced = value.is_some() && key.strip_prefix(SOURCE).is_some_and(exists);
        let creator = caller.filter(|_| value.is_some());
        if key.starts_with(QUERY) || is_replaced || creator == self.creator(key) {
            return Ok(None);
        }
        let record =
            creator.map(|it| Creator { version: CREATOR_VERSION, principal: User(it.clone()) });
        let value =
            record.map(|it| serde_json::to_vec(&it)).transpose().map_err(Refusal::failed)?;
        Ok(Some(Change { key: format!("{CREATOR}{key}"), value }))
    }
}

struct Follower(watch::Sender<Arc<Content>>);

impl State for Follower {
    fn apply(&mut self, record: &Entry<'_>) {
        self.0.send_modify(|content| {
            let content = Arc::make_mut(content);
            content.sequence = record.offset.unsigned_abs() + 1;
            let Some(key) = record.key.and_then(|key| str::from_utf8(key).ok()) else { return };
            if let Some(id) = key.strip_prefix(WARNINGS) {
                let is_known = |it: &Warnings| it.version == WARNINGS_VERSION;
                return put(&mut content.warnings, id, record.value, is_known);
            }
            if let Some(id) = key.strip_prefix(FAILED) {
                return put(&mut content.failures, id, record.value, Failure::is_known);
            }
            if let Some(id) = key.strip_prefix(PROGRESS) {
                let is_known = |it: &Progress| it.version == PROGRESS_VERSION;
                return put(&mut content.progress, id, record.value, is_known);
            }
            if let Some(object) = key.strip_prefix(CREATOR) {
                let is_known = |it: &Creator| it.version == CREATOR_VERSION;
                return put(&mut content.creators, object, record.value, is_known);
            }
            let (runs, name) = match (key.strip_prefix(RUN), key.strip_prefix(ENDED)) {
                (Some(id), _) => (&mut content.runs, id),
                (_, Some(application)) => (&mut content.ended, application),
                _ => return content.put_object(key, record.value),
            };
            put(runs, name, record.value, |run| (1..=RUN_VERSION).contains(&run.version));
        });
    }
}

pub(crate) struct Catalogue {
    topic: StateTopic<Follower>,
    pub content: watch::Receiver<Arc<Content>>,
    name: String,
    writer: Mutex<Option<Writer>>,
}

/// The turn to write on this server.
pub(crate) struct Turn<'a> {
    catalogue: &'a Catalogue,
    writer: MutexGuard<'a, Option<Writer>>,
    refusals: u32,
}

impl Catalogue {
    pub fn topic_name(&self) -> &str {
        &self.name
    }

    pub async fn open(config: &SqlConfig) -> Result<Self, headwater_state_topic::Error> {
        let (name, (sender, content)) =
            (config.own_name("_catalog"), watch::channel(Arc::default()));
        let spec = TopicSpec::new(&name)
            .replication_factor(config.catalogue_replicas)
            .timeout(CHANGE_TIME_MAX);
        let topic = StateTopic::open(config.cluster.clone(), spec, Follower(sender)).await?;
        if topic.lost_records() > 0 {
            tracing::warn!(topic = name, "the brokers have deleted records of the catalog");
        }
        Ok(Self { topic, content, name, writer: Mutex::default() })
    }

    pub fn now(&self) -> Arc<Content> {
        Arc::clone(&self.content.borrow())
    }

    /// Waits a little for the changes that other servers have committed. Returns whether it has them.
    pub async fn catch_up(&self) -> bool {
        matches!(timeout(CATCH_UP_TIME_MAX, self.topic.catch_up()).await, Ok(Ok(())))
    }

    pub async fn turn(&self) -> Turn<'_> {
        Turn { catalogue: self, writer: self.writer.lock().await, refusals: 0 }
    }

    pub async fn failed(&self) -> headwater_state_topic::Error {
        self.topic.failed_or_mirrored().await
    }

    pub async fn close(&self) {
        self.topic.close().await;
    }
}

impl Turn<'_> {
    /// The content from which to decide the next write.
    pub async fn begin(&mut self) -> Outcome<Arc<Content>> {
        let Catalogue { topic, name, .. } = self.catalogue;
        let is_usable = self.writer.as_ref().is_some_and(Writer::is_settled);
        // A new writer also ends the open transaction of a server that has died.
        if !is_usable || !self.catalogue.catch_up().await {
            *self.writer = None;
            let writer = topic.writer(Fencing::transactional_id(name)).await;
            *self.writer = Some(writer.map_err(Refusal::unavailable)?);
        }
        Ok(self.catalogue.now())
    }

    /// Writes all changes or none. Returns false if another server has begun to write; the caller then decides anew.
    pub async fn commit(&mut self, changes: Vec<Change>) -> Outcome<bool> {
        let Some(writer) = self.writer.as_mut() else { return Ok(false) };
        let records = changes.into_iter().map(|it| (it.key.into(), it.value.map(Into::into)));
        match writer.write(records.collect()).await {
            Ok(()) => Ok(true),
            Err(WriteError::Fenced) => Ok(false),
            Err(error) if error.is_too_large() => Err(Refusal::bad_statement(error)),
            // While another writer starts, the coordinator may refuse the commit instead of naming the fence.
            Err(WriteError::Refused(error)) => {
                (*self.writer, self.refusals) = (None, self.refusals + 1);
                if self.refusals < REFUSALS_MAX {
                    Ok(false)
                } else {
                    Err(Refusal::unavailable(error))
                }
            }
            Err(error) => Err(Refusal::failed(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_of_each_version_is_written_with_the_newest() {
        let text = |version: u32| {
            format!(
                r#"{{"version":{version},"application":"a","internal_topics":[],"starts":{{}}}}"#
            )
        };
        for version in 1..=RUN_VERSION {
            let run: Run = serde_json::from_str(&text(version)).unwrap();
            let written = run.record("run/Q".to_owned()).ok().and_then(|change| change.value);
            assert_eq!(written, Some(text(4).into_bytes()));
        }
    }

    #[test]
    fn a_run_of_the_first_release_has_no_creator_and_keeps_its_bytes() {
        let old = r#"{"version":1,"application":"a","internal_topics":[],"starts":{}}"#;
        let run: Run = serde_json::from_str(old).unwrap();
        assert_eq!((&run.creator, &*serde_json::to_string(&run).unwrap()), (&None, old));
        let with = |creator| old.replace("{}}", &format!(r#"{{}},"creator":"{creator}"}}"#));
        let run: Run = serde_json::from_str(&with("User:ada")).unwrap();
        assert_eq!(run.creator, Some(User(Principal::user("ada"))));
        // A damaged creator must not give a query the server's permissions.
        assert!(serde_json::from_str::<Run>(&with("ada")).is_err());
    }
}
