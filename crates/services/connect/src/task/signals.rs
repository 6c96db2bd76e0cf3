//! Reads a source's topic for signals in the background.
//!
//! The source stores the position in its own offset. So the reader commits nothing, and connectors that share a topic
//! and a group cannot skip each other's signals.

use super::clients::{Reader, admin_error, consumer_error};
use super::guard::{Guard, Requirement};
use super::supervisor::Task;
use super::{Secrets, hide_error, requirements};
use futures_util::FutureExt;
use headwater_client::ErrorCode;
use headwater_client::admin::{ListGroupOffsets, OffsetSpec};
use headwater_connector::{Error, Properties, SignalRecord, SignalTopic};
use headwater_consumer::{OffsetReset, StartAt};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::Instrument;

const VERSION: u32 = 1;
/// The pause after an error.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The reader looks for new partitions so often.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// An error counts as over after so long. A missing permission shows only at the first fetch.
const RECOVERY_TIME: Duration = Duration::from_secs(5);
/// So many records wait for the task, which may poll only once a second.
const RECORDS_AHEAD: usize = 16;

type Outcome = Result<SignalRecord, Error>;

/// The reader of one run of a task. It starts with the first poll, and stops when it is dropped.
#[derive(Default)]
pub(super) struct Signals(Mutex<Option<Queue>>);

struct Queue {
    receiver: mpsc::Receiver<Outcome>,
    /// The position before the receiver's next record.
    position: Option<String>,
}

impl Signals {
    pub fn poll(
        &self,
        (task, secrets): (&Task, &Secrets),
        topic: &SignalTopic,
        position: Option<&str>,
    ) -> Result<Option<SignalRecord>, Error> {
        let mut queue = self.0.lock();
        let queue = match &mut *queue {
            Some(queue) if queue.position.as_deref() == position => queue,
            // A source that could not apply a signal asks for it again.
            other => {
                let receiver = start(task, topic, position)?;
                other.insert(Queue { receiver, position: position.map(str::to_owned) })
            }
        };
        let Ok(outcome) = queue.receiver.try_recv() else { return Ok(None) };
        let record = outcome.map_err(|error| hide_error(secrets, &error))?;
        queue.position = Some(record.position.clone());
        Ok(Some(record))
    }
}

/// The stored form of a position.
#[derive(Default, Deserialize, Serialize)]
struct Position {
    version: u32,
    /// The name and the id of the topic to which the offsets belong.
    topic: String,
    id: String,
    /// The next offset by partition.
    next: BTreeMap<i32, i64>,
}

struct Follower {
    reader: Reader,
    guard: Guard,
    /// The permissions to read the topic with this consumer.
    requirements: Vec<Requirement>,
    topic: String,
    group: Option<String>,
    position: Position,
    sender: mpsc::Sender<Outcome>,
    /// The task has been told this error last.
    error: Option<Error>,
}

fn start(
    task: &Task,
    topic: &SignalTopic,
    stored: Option<&str>,
) -> Result<mpsc::Receiver<Outcome>, Error> {
    let parse =
        |text| serde_json::from_str(text).ok().filter(|it: &Position| it.version == VERSION);
    let position = stored.map_or(Some(Position::default()), parse).ok_or_else(|| {
        Error::fatal(
            "the offset's position in the topic for signals has an unknown form: use the version that wrote it, or \
             store the offset without that field",
        )
    })?;
    let (worker, mut own) = (&task.shared.worker, topic.consumer.clone());
    let group = own.remove("group.id");
    // The worker's own address is no redirection, so the consumer keeps the worker's login.
    own.retain(|name, it| name != "bootstrap.servers" || worker.properties.get(name) != Some(it));
    let overrides = own.into_iter().map(|(name, it)| (format!("consumer.override.{name}"), it));
    let overrides = Properties::from_iter(overrides);
    let mut requirements = Vec::from_iter(requirements::of_settings(worker, &overrides));
    requirements.push(Requirement::ReadTopic(topic.name.clone()));
    let reader = Reader::new(worker, &overrides, None, OffsetReset::None);
    let reader = reader.map_err(|error| {
        let error = error.to_string().replace("consumer.override.", "signal.consumer.");
        Error::fatal(format_args!("the consumer for signals cannot start: {error}"))
    })?;
    let (sender, receiver) = mpsc::channel(RECORDS_AHEAD);
    let (topic, guard, ended) = (topic.name.clone(), task.guard.clone(), sender.clone());
    let follower =
        Follower { reader, guard, requirements, topic, group, position, sender, error: None };
    let work = async move {
        tokio::select! {
            () = ended.closed() => {}
            () = follower.run() => {}
        }
    };
    tokio::spawn(work.in_current_span().boxed());
    Ok(receiver)
}

impl Follower {
    /// No error of the topic stops the source's changes. The guard does, if the author lacks a permission.
    async fn run(mut self) {
        loop {
            let Err(error) = self.follow().await else { continue };
            let error = Error::transient(format_args!(
                "the topic {} for signals cannot be read: {error}",
                self.topic
            ));
            if self.error.replace(error.clone()).as_ref() != Some(&error) {
                drop(self.sender.send(Err(error)).await);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn follow(&mut self) -> Result<(), Error> {
        self.guard.need(self.requirements.clone()).await?;
        self.assign().await?;
        let mut deadline = Instant::now() + RECOVERY_TIME;
        if self.error.is_none() {
            // The task stores the start at once, because other members of the group may move its offsets.
            self.send(&[], &[]).await?;
            deadline = Instant::now() + REFRESH_INTERVAL;
        }
        while let Ok(record) = timeout_at(deadline, self.reader.consumer.poll_one()).await {
            let record = record.map_err(|error| consumer_error(&error))?;
            self.error = None;
            self.position.next.insert(record.partition(), record.offset() + 1);
            self.send(record.key().unwrap_or_default(), record.value().unwrap_or_default()).await?;
        }
        self.error = None;
        Ok(())
    }

    async fn assign(&mut self) -> Result<(), Error> {
        self.reader.consumer.unsubscribe();
        let topics = self.reader.describe(vec![self.topic.clone()]).await?;
        let id =
            topics.first().ok_or_else(|| Error::transient("it does not exist"))?.id.to_string();
        if (&self.position.topic, &self.position.id) != (&self.topic, &id) {
            let (topic, next) = (self.topic.clone(), self.committed().await?);
            if !self.position.id.is_empty() {
                tracing::warn!(
                    topic,
                    "the stored position is from another topic for signals, so this one counts as new"
                );
            }
            self.position = Position { version: VERSION, topic, id, next };
        }
        let ends = self.reader.offsets(&topics, OffsetSpec::Latest).await?;
        let mut starts = Vec::new();
        for (partition, first) in self.reader.offsets(&topics, OffsetSpec::Earliest).await? {
            let next = self.position.next.entry(partition.partition).or_insert(first);
            let valid = (*next).min(ends.get(&partition).copied().unwrap_or(first)).max(first);
            if std::mem::replace(next, valid) != valid {
                tracing::warn!(%partition, "the topic for signals no longer has the stored position");
            }
            starts.push((partition, StartAt::Offset(valid)));
        }
        self.reader.consumer.assign(starts);
        Ok(())
    }

    /// The offsets that Debezium has left.
    async fn committed(&self) -> Result<BTreeMap<i32, i64>, Error> {
        let Some(group) = self.group.clone() else { return Ok(BTreeMap::new()) };
        self.guard.need(vec![Requirement::DescribeGroup(group.clone())]).await?;
        let call = ListGroupOffsets { groups: vec![group], require_stable: false };
        let offsets = match self.reader.admin.list_group_offsets(call).await.into_values().next() {
            Some(Ok(offsets)) => offsets,
            Some(Err(error)) if error.error_code() != Some(ErrorCode::GroupIdNotFound) => {
                return Err(admin_error(&error));
            }
            _ => return Ok(BTreeMap::new()),
        };
        let own = offsets.into_iter().filter(|(key, _)| key.topic == self.topic);
        Ok(own.map(|(key, committed)| (key.partition, committed.offset)).collect())
    }

    async fn send(&self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        let position = serde_json::to_string(&self.position).map_err(Error::transient)?;
        let record = SignalRecord::new(key, value, position);
        self.sender.send(Ok(record)).await.map_err(|_| Error::transient("the task has ended"))
    }
}
