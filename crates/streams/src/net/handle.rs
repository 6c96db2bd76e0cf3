//! The view of a running application from outside: its state, its tasks, and reads of its stores.

use super::application::{Application, Freshness, Link, Lookup, Query};
use super::group::{Eviction, address};
use super::worker::{partition_of, read_while_idle};
use super::{Progress, ReadError, StreamsError};
use crate::internal::{Found, Page, Subtopology};
use crate::runtime::layout::{Layout, TaskKey};
use crate::runtime::writers::WriterInput;
use headwater_client::Address;
use headwater_client::metrics::Metrics;
use headwater_client::typed::{Deserialize, Serialize};
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// Reads that wait for one thread.
const QUERIES_MAX: usize = 10_000;
const QUERY_TIME_MAX: Duration = Duration::from_secs(10);

/// The states of Java's `KafkaStreams`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamsState {
    /// The application has not been run yet.
    #[default]
    Created,
    /// It waits for its tasks, or restores their state.
    Rebalancing,
    /// All its active tasks process records.
    Running,
    /// It commits for the last time.
    PendingShutdown,
    /// It has ended.
    NotRunning,
    /// An error has ended it.
    Error,
}

/// The work that a copy does for a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TaskPhase {
    /// It reads the changelogs, and will then process records.
    Restoring,
    /// It processes records.
    Running,
    /// It follows the changelogs while another copy processes records.
    Standby,
}

/// One task of this copy. The counts begin when the task comes to its thread.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskStatus {
    /// The number of the subtopology.
    pub subtopology: usize,
    /// The partition of its source topics.
    pub partition: i32,
    /// The work that the copy does.
    pub phase: TaskPhase,
    /// Records that were read from changelogs.
    pub restored: u64,
    /// Offsets that are still to read there.
    pub remaining: u64,
    /// Records that were processed.
    pub processed: u64,
    /// Records that were late, lacked a key, or were skipped after an error. As in Java, the stale responses and
    /// null keys of a foreign-key join count too.
    pub dropped: u64,
    /// Records that were processed while another partition of the task had none.
    pub enforced: u64,
    /// Offsets that are still to process.
    pub lag: u64,
    /// The largest timestamp that the task has processed.
    pub stream_time: Option<i64>,
    /// The partition, as `TOPIC-NUMBER`, that has held the task back for a second or more.
    pub waiting_for: Option<String>,
}

/// The part of an application that outlives it.
#[derive(Debug, Default)]
pub(super) struct Control {
    state: Mutex<StreamsState>,
    closed: Notify,
    pub counts: Mutex<Progress>,
}

impl Control {
    pub fn begin(&self) {
        self.advance(StreamsState::Running);
    }

    pub fn close(&self) {
        self.advance(StreamsState::PendingShutdown);
        self.closed.notify_waiters();
    }

    pub fn end(&self, state: StreamsState) {
        self.advance(state);
    }

    pub fn is_closing(&self) -> bool {
        !matches!(*self.state.lock(), StreamsState::Created | StreamsState::Running)
    }

    pub async fn closing(&self) {
        let closed = self.closed.notified();
        if !self.is_closing() {
            closed.await;
        }
    }

    fn advance(&self, to: StreamsState) {
        let mut state = self.state.lock();
        *state = std::cmp::max_by_key(*state, to, |state| *state as u8);
    }
}

/// Reads the stores and the metrics of an application, and closes it. It does not keep the application alive.
#[derive(Clone, Debug)]
pub struct StreamsHandle {
    application: Weak<Application>,
    control: Arc<Control>,
}

impl StreamsHandle {
    pub(super) fn new(application: &Arc<Application>) -> Self {
        Self { application: Arc::downgrade(application), control: Arc::clone(&application.control) }
    }

    /// Has the application commit, save its state and leave its group. [`Streams::run`](super::Streams::run) returns then.
    pub fn close(&self) {
        self.control.close();
    }

    /// The application's state now.
    pub fn state(&self) -> StreamsState {
        let is_ready = |it: &Application| {
            it.links.iter().all(|link| link.report.lock().is_running)
                && (!it.has_global_tables() || it.global.lock().is_some())
        };
        let state = *self.control.state.lock();
        match (state, self.application.upgrade()) {
            (StreamsState::Running, Some(application)) if !is_ready(&application) => {
                StreamsState::Rebalancing
            }
            (StreamsState::Error, _) | (_, Some(_)) => state,
            (_, None) => StreamsState::NotRunning,
        }
    }

    /// The tasks of this copy, with the progress of their restoration.
    pub fn tasks(&self) -> Vec<TaskStatus> {
        self.application
            .upgrade()
            .iter()
            .flat_map(|it| &it.links)
            .flat_map(|link| link.report.lock().tasks.clone())
            .collect()
    }

    /// Records in, out, late and skipped, with the lag and the watermark. The counts outlive the application.
    pub fn progress(&self) -> Progress {
        let tasks = self.tasks();
        self.control.counts.lock().clone().with_tasks(&tasks)
    }

    /// The figures of the application under Java's names. Displayed, they are Prometheus' text format.
    pub fn metrics(&self) -> Metrics {
        self.application.upgrade().map(|it| super::metrics::collect(&it)).unwrap_or_default()
    }

    /// The `host:port` under which the other copies know this one.
    pub fn endpoint(&self) -> Option<String> {
        self.application.upgrade()?.settings.endpoint.as_ref().map(Address::to_string)
    }

    /// The endpoints of the other copies in the group.
    pub fn peers(&self) -> Vec<String> {
        self.application.upgrade().map(|it| it.peers()).unwrap_or_default()
    }

    /// Whether a copy with this endpoint is in the group. Only a new or a foreign one costs a request.
    pub async fn has_peer(&self, endpoint: &str) -> bool {
        if self.peers().iter().any(|it| it == endpoint) {
            return true;
        }
        let group = self.application.upgrade().map(|it| Eviction::new(&it));
        let Some(group) = group else { return false };
        Box::pin(group.has_member(endpoint)).await
    }

    /// Names the inputs of the applications that write a source topic, in the order in which records pass them.
    /// The source then counts as caught up only if they have caught up too. None of them may wait for this application.
    pub fn set_writers(&self, source: &str, inputs: Vec<WriterInput>) {
        let Some(application) = self.application.upgrade() else { return };
        let mut writers = application.watermarks.writers.lock();
        match application.plan.topics.iter().position(|topic| topic.name == source) {
            Some(index) if inputs.is_empty() => _ = writers.remove(&index),
            Some(index) => _ = writers.insert(index, inputs),
            None => {}
        }
    }

    /// Removes the copies with these endpoints from the group, and aborts their transactions.
    ///
    /// Cancel-safe: the brokers' timeouts do the rest.
    pub async fn evict(&self, endpoints: &[String]) -> Result<(), StreamsError> {
        let eviction = self.application.upgrade().map(|it| Eviction::new(&it));
        let Some(eviction) = eviction else { return Ok(()) };
        eviction.run(endpoints).await
    }

    /// The committed value of a key. A window or session store gives the value of the key's last window.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// [`ReadError::Elsewhere`] names the copy that owns the key. After [`ReadError::Unavailable`] try again.
    pub async fn get<V: for<'a> Deserialize<'a>>(
        &self,
        store: &str,
        key: &(impl Serialize + ?Sized),
    ) -> Result<Option<V>, ReadError> {
        let found = self.read(store, key_bytes(key)?).await?;
        Ok(found.last().map(|found| V::deserialize(Some(&found.value))).transpose()?)
    }

    /// The committed windows or sessions of a key: start and end in milliseconds since 1970, and the value.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// As [`StreamsHandle::get`].
    pub async fn windows<V: for<'a> Deserialize<'a>>(
        &self,
        store: &str,
        key: &(impl Serialize + ?Sized),
    ) -> Result<Vec<(Range<i64>, V)>, ReadError> {
        let found = self
            .read(store, key_bytes(key)?)
            .await?
            .into_iter()
            .filter_map(|found| Some((found.window?, found.value)));
        found.map(|((start, end), value)| Ok((start..end, V::deserialize(Some(&value))?))).collect()
    }

    pub(super) async fn read(&self, store: &str, key: Vec<u8>) -> Result<Vec<Found>, ReadError> {
        let page = self.look_up(store, None, Lookup::Key(key)).await?;
        Ok(page.rows.into_iter().map(|(_, found)| found).collect())
    }

    /// The number of a store's partitions.
    pub fn partitions(&self, store: &str) -> Result<i32, ReadError> {
        let application = self.application.upgrade().ok_or(ReadError::Unavailable)?;
        let (layout, (_, one)) = (application.layout(), find(&application, store)?);
        let count = one.map_or(1, |one| layout.count(widest(&application, &layout, one)));
        Some(count).filter(|count| *count > 0).ok_or(ReadError::Unavailable)
    }

    /// Reads committed rows of one partition. Without a partition, the key chooses it.
    pub async fn look_up(
        &self,
        store: &str,
        partition: Option<i32>,
        lookup: Lookup,
    ) -> Result<Page, ReadError> {
        let answer = self.ask(store, partition, lookup, Freshness::Current)?;
        self.wait_for(answer).await
    }

    /// As `look_up`, but a standby of this copy answers too. It may lack the newest changes.
    ///
    /// Cancel-safe: it changes nothing.
    pub async fn look_up_standby(
        &self,
        store: &str,
        partition: Option<i32>,
        lookup: Lookup,
    ) -> Result<Page, ReadError> {
        let answer = self.ask(store, partition, lookup, Freshness::MayLag)?;
        self.wait_for(answer).await
    }

    async fn wait_for(
        &self,
        answer: oneshot::Receiver<Result<Page, ReadError>>,
    ) -> Result<Page, ReadError> {
        tokio::select! {
            biased;
            answer = tokio::time::timeout(QUERY_TIME_MAX, answer) => answer.ok().and_then(Result::ok).unwrap_or(Err(ReadError::Unavailable)),
            () = self.control.closing() => Err(ReadError::Unavailable),
        }
    }

    fn ask(
        &self,
        name: &str,
        partition: Option<i32>,
        lookup: Lookup,
        freshness: Freshness,
    ) -> Result<oneshot::Receiver<Result<Page, ReadError>>, ReadError> {
        let application = self.application.upgrade().ok_or(ReadError::Unavailable)?;
        let (layout, (reply, answer)) = (application.layout(), oneshot::channel());
        let (store, one) = find(&application, name)?;
        let Some(one) = one else {
            let mut tables = application.global.lock();
            drop(reply.send(tables.as_mut().ok_or(ReadError::Unavailable)?.read(store, &lookup)));
            return Ok(answer);
        };
        let topic = widest(&application, &layout, one);
        let partition = partition.or_else(|| match &lookup {
            Lookup::Key(key) => partition_of(key, layout.count(topic)),
            Lookup::From(_) => None,
        });
        let partition = partition.ok_or(ReadError::Unavailable)?;
        let task = TaskKey { subtopology: one.id as usize, partition };
        let has_task = |link: &Link| {
            let tasks = link.assignment.lock();
            tasks.active.contains(&task)
                || (freshness == Freshness::MayLag && tasks.standby.contains(&task))
        };
        let Some(link) = application.links.iter().find(|link| has_task(link)) else {
            if self.state() != StreamsState::Running {
                return Err(ReadError::Unavailable);
            }
            let endpoints = application.endpoints.lock();
            let owner = endpoints.iter().find(|it| {
                it.active_partitions
                    .iter()
                    .any(|it| &*it.topic == topic && it.partitions.contains(&partition))
            });
            let endpoint = owner.map(|it| address(&it.user_endpoint.host, it.user_endpoint.port));
            return Err(ReadError::Elsewhere { endpoint });
        };
        if let Some(page) = read_while_idle(link, task, store, &lookup, application.client.now_ms())
        {
            drop(reply.send(Ok(page)));
            return Ok(answer);
        }
        let mut queries = link.queries.lock();
        if queries.len() >= QUERIES_MAX {
            return Err(ReadError::Unavailable);
        }
        queries.push(Query { task, store, lookup, freshness, reply });
        link.worker.notify_one();
        Ok(answer)
    }
}

/// A store's index, and its subtopology unless the store is global.
fn find<'a>(
    Application { plan, .. }: &'a Application,
    name: &str,
) -> Result<(usize, Option<&'a Subtopology>), ReadError> {
    let store = plan.stores.iter().position(|store| store.name == name);
    let store = store.ok_or_else(|| ReadError::UnknownStore(name.to_owned()))?;
    Ok((store, plan.subtopologies.iter().find(|one| one.stores.contains(&store))))
}

/// The source with the most partitions.
fn widest<'a>(application: &'a Application, layout: &Layout, one: &Subtopology) -> &'a str {
    let topics = one.sources.iter().map(|topic| application.topic(*topic));
    topics.max_by_key(|topic| layout.count(topic)).unwrap_or_default()
}

fn key_bytes(key: &(impl Serialize + ?Sized)) -> Result<Vec<u8>, ReadError> {
    Ok(key.serialize()?.as_bytes().unwrap_or_default().to_vec())
}
