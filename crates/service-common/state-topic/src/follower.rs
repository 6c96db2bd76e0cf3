//! The task that applies the topic's committed records to the state, and the handle that waits for it.
//!
//! Only this task changes the state. It never skips a record and never goes back. If it cannot go on, it ends with an error.

use crate::admin::{Admin, Edge};
use crate::limits::{APPLIED_AT_ONCE_MAX, BACKOFF, LOOK_EVERY, MISSES_MAX, PREFETCH_BYTES};
use crate::{Entry, Error, State};
use headwater_client::{Disposition, Topic, TopicId};
use headwater_consumer::{
    Consumer, ConsumerError, Isolation, OffsetReset, Settings, StartAt, TopicPartition,
};
use parking_lot::RwLock;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::AbortHandle;

/// How far the state is in one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place {
    /// The state has all committed records below this offset.
    pub next: i64,
    /// The count of applied records.
    pub applied: u64,
}

#[derive(Debug)]
struct Progress {
    /// By partition.
    places: Vec<Place>,
    failure: Option<Error>,
}

/// The handle of the task. The task ends when the handle is dropped.
#[derive(Debug)]
pub(crate) struct Follower {
    pub admin: Admin,
    pub partitions: usize,
    id: TopicId,
    progress: watch::Receiver<Progress>,
    task: AbortHandle,
}

impl Follower {
    /// The task also runs `protecting`, which thus never outlives the topic.
    pub fn start(
        admin: Admin,
        id: TopicId,
        starts: &[i64],
        state: Arc<RwLock<impl State>>,
        protecting: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        let settings = Settings {
            offset_reset: OffsetReset::None,
            isolation: Isolation::ReadCommitted,
            auto_commit_ms: None,
            poll_records_max: APPLIED_AT_ONCE_MAX,
            prefetch_bytes: PREFETCH_BYTES,
            backoff: BACKOFF,
            ..Settings::default()
        };
        let mut consumer = Consumer::on(admin.client.clone(), settings);
        consumer.assign((0..).zip(starts).map(|(index, &start)| {
            (TopicPartition::new(admin.name(), index), StartAt::Offset(start))
        }));
        let places = starts.iter().map(|&next| Place { next, applied: 0 }).collect();
        let (sender, progress) = watch::channel(Progress { places, failure: None });
        let task = Task { admin: admin.clone(), id, progress: sender };
        let task = tokio::spawn(async move {
            let protecting = async {
                protecting.await;
                std::future::pending().await
            };
            let Err(error) = tokio::select! {
                outcome = task.follow(consumer, &state) => outcome,
                outcome = task.watch_topic() => outcome,
                outcome = protecting => outcome,
            };
            task.progress.send_modify(|progress| progress.failure = Some(error));
        });
        Self { admin, partitions: starts.len(), id, progress, task: task.abort_handle() }
    }

    pub fn places(&self) -> Vec<Place> {
        self.progress.borrow().places.clone()
    }

    /// Waits until the state has all records that are in the log now.
    pub async fn catch_up(&self) -> Result<(), Error> {
        // A committed record may lie behind an open transaction, so the last stable offset is too low.
        let ends = tokio::select! {
            biased;
            error = self.failed() => return Err(error),
            ends = self.admin.offsets(Edge::HighWatermark, self.partitions) => ends?,
        };
        // The ends of a new topic with the same name say nothing about this one.
        self.admin.client.cluster().topic(self.admin.name()).map_or(Ok(()), |it| self.is(it))?;
        self.reach(&ends).await
    }

    /// Waits until the state has all records below these offsets, which are given by partition.
    pub async fn reach(&self, ends: &[i64]) -> Result<(), Error> {
        let mut progress = self.progress.clone();
        let has_reached =
            |now: &Progress| now.places.iter().zip(ends).all(|(place, &end)| place.next >= end);
        let is_reached = progress.wait_for(has_reached).await.is_ok();
        if is_reached { Ok(()) } else { Err(self.reason_of_end()) }
    }

    /// Fails if the task has ended.
    pub fn check(&self) -> Result<(), Error> {
        self.progress.has_changed().map(drop).map_err(|_| self.reason_of_end())
    }

    /// Fails if `found` is another topic of the same name.
    pub fn is(&self, found: &Topic) -> Result<(), Error> {
        if is_other(self.id, found) { Err(self.admin.deleted()) } else { Ok(()) }
    }

    pub async fn failed(&self) -> Error {
        let mut progress = self.progress.clone();
        while progress.changed().await.is_ok() {}
        self.reason_of_end()
    }

    pub fn stop(&self) {
        self.task.abort();
    }

    fn reason_of_end(&self) -> Error {
        self.progress.borrow().failure.clone().unwrap_or(Error::Closed)
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.stop();
    }
}

struct Task {
    admin: Admin,
    id: TopicId,
    progress: watch::Sender<Progress>,
}

impl Task {
    async fn follow(
        &self,
        mut consumer: Consumer,
        state: &RwLock<impl State>,
    ) -> Result<Infallible, Error> {
        let handle = consumer.handle();
        loop {
            let mut polling = pin!(consumer.poll_batch());
            // The consumer passes over markers and aborted records without returning, so each wake may move a position.
            let polled = poll_fn(|cx| {
                let polled = polling.as_mut().poll(cx);
                if polled.is_pending() && self.check_identity().is_ok() {
                    self.publish(handle.assignment(), None);
                }
                polled
            });
            let polled = polled.await;
            // The consumer reads by name, so it would go on in a new topic.
            self.check_identity()?;
            match polled {
                Ok(batch) => {
                    let mut state = state.write();
                    for record in batch.records() {
                        state.apply(&Entry {
                            partition: record.partition(),
                            offset: record.offset(),
                            timestamp: record.timestamp(),
                            key: record.key(),
                            value: record.value(),
                        });
                    }
                    let applied = (batch.source().partition, batch.records().len() as u64);
                    self.publish(handle.assignment(), Some(applied));
                }
                Err(error) if error.disposition() == Disposition::Retriable => {
                    tracing::warn!(topic = self.admin.name(), %error, "retrying to read the topic");
                }
                Err(cause) => return Err(self.unreadable(cause)),
            }
            tokio::task::yield_now().await;
        }
    }

    /// `applied` is a partition with a count of records.
    fn publish(
        &self,
        positions: impl IntoIterator<Item = (TopicPartition, Option<i64>)>,
        applied: Option<(i32, u64)>,
    ) {
        self.progress.send_if_modified(|progress| {
            let mut has_moved = false;
            for (place, (at, next)) in progress.places.iter_mut().zip(positions) {
                if let Some(next) = next.filter(|&next| next > place.next) {
                    (place.next, has_moved) = (next, true);
                }
                if let Some((_, count)) = applied.filter(|(index, _)| *index == at.partition) {
                    place.applied += count;
                }
            }
            has_moved
        });
    }

    /// The consumer waits for a missing topic without an error, and keeps the client's metadata fresh meanwhile.
    async fn watch_topic(&self) -> Result<Infallible, Error> {
        let (name, mut misses) = (self.admin.name(), 0);
        while misses < MISSES_MAX {
            tokio::time::sleep(LOOK_EVERY).await;
            self.check_identity()?;
            let cluster = self.admin.client.cluster();
            if cluster.topic(name).is_some() && cluster.topic_error(name).is_none() {
                misses = 0;
                continue;
            }
            match self.admin.look_up(name).await {
                Ok(None) => misses += 1,
                Err(cause) if cause.disposition() == Disposition::Fatal => {
                    return Err(self.unreadable(cause.into()));
                }
                Ok(Some(_)) | Err(_) => misses = 0,
            }
        }
        Err(self.admin.deleted())
    }

    fn check_identity(&self) -> Result<(), Error> {
        match self.admin.client.cluster().topic(self.admin.name()) {
            Some(found) if is_other(self.id, found) => Err(self.admin.deleted()),
            _ => Ok(()),
        }
    }

    fn unreadable(&self, cause: ConsumerError) -> Error {
        Error::Read { topic: self.admin.name().to_owned(), cause: Box::new(cause) }
    }
}

/// Brokers before Kafka 2.8 name no topic id.
fn is_other(id: TopicId, found: &Topic) -> bool {
    !id.is_zero() && !found.id.is_zero() && found.id != id
}
