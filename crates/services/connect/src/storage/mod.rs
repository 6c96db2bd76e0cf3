//! The configs and the statuses, with the records of Java's worker. A standalone worker keeps them in memory.

pub(crate) mod config;
#[cfg(test)]
mod java;
pub(crate) mod status;

use bytes::Bytes;
use headwater_state_topic::{
    Connect, Entry, Error, Fencing, State, StateTopic, TopicSpec, WriteError, Writer,
};
use parking_lot::RwLock;
use std::sync::Arc;
use tokio::sync::watch;

/// A key, and a value or a tombstone.
pub(crate) type Record = (Bytes, Option<Bytes>);

/// A state that signals each record.
pub(crate) struct Watched<S> {
    state: S,
    applied: i64,
    changed: watch::Sender<()>,
}

impl<S: State> State for Watched<S> {
    fn apply(&mut self, record: &Entry<'_>) {
        self.state.apply(record);
        self.applied += 1;
        self.changed.send_replace(());
    }
}

enum Place<S> {
    Topic(StateTopic<Watched<S>>),
    Memory(Arc<RwLock<Watched<S>>>),
}

/// A state that only records change.
pub(crate) struct Log<S> {
    place: Place<S>,
    changed: watch::Sender<()>,
}

/// Appends to a [`Log`].
pub(crate) enum LogWriter<S> {
    Topic(Box<Writer>),
    Memory(Arc<RwLock<Watched<S>>>),
}

impl<S: State + Default> Log<S> {
    pub fn in_memory(state: S) -> Self {
        let changed = watch::Sender::new(());
        let watched = Watched { state, applied: 0, changed: changed.clone() };
        Self { place: Place::Memory(Arc::new(RwLock::new(watched))), changed }
    }

    /// The topic must have the spec's number of partitions.
    pub async fn open(connect: &Connect, spec: TopicSpec, state: S) -> Result<Self, Error> {
        let changed = watch::Sender::new(());
        let watched = Watched { state, applied: 0, changed: changed.clone() };
        let topic = StateTopic::open(connect.clone(), spec, watched).await?;
        Ok(Self { place: Place::Topic(topic), changed })
    }

    /// A topic that exists may have any number of partitions.
    pub async fn open_as_found(connect: &Connect, spec: TopicSpec) -> Result<Self, Error> {
        match Self::open(connect, spec.clone(), S::default()).await {
            Err(Error::Partitions { found, .. }) => {
                let spec = spec.partitions(i32::try_from(found).unwrap_or(i32::MAX));
                Self::open(connect, spec, S::default()).await
            }
            outcome => outcome,
        }
    }

    pub fn read<R>(&self, read: impl FnOnce(&S) -> R) -> R {
        match &self.place {
            Place::Topic(topic) => topic.read(|it| read(&it.state)),
            Place::Memory(memory) => read(&memory.read().state),
        }
    }

    /// Signals the records from now on. Do not [`read`](Self::read) while the receiver's value is borrowed.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    pub async fn catch_up(&self) -> Result<(), Error> {
        match &self.place {
            Place::Topic(topic) => topic.catch_up().await,
            Place::Memory(_) => Ok(()),
        }
    }

    pub async fn writer(&self, fencing: Fencing) -> Result<LogWriter<S>, Error> {
        Ok(match &self.place {
            Place::Topic(topic) => LogWriter::Topic(Box::new(topic.writer(fencing).await?)),
            Place::Memory(memory) => LogWriter::Memory(memory.clone()),
        })
    }

    /// Waits until the state cannot follow its topic any more, or a mirror has made the topic read-only.
    pub async fn failed(&self) -> Error {
        match &self.place {
            Place::Topic(topic) => topic.failed_or_mirrored().await,
            Place::Memory(_) => std::future::pending().await,
        }
    }

    pub async fn close(&self) {
        if let Place::Topic(topic) = &self.place {
            topic.close().await;
        }
    }
}

impl<S: State> LogWriter<S> {
    /// Settles an earlier write that is in doubt, and returns when the state has the records.
    pub async fn write(&mut self, records: Vec<Record>) -> Result<(), WriteError> {
        match self {
            Self::Topic(writer) => {
                writer.settle().await?;
                writer.write(records).await
            }
            Self::Memory(memory) => {
                let mut watched = memory.write();
                for (key, value) in &records {
                    let offset = watched.applied;
                    watched.apply(&Entry::new(offset, Some(key.as_ref()), value.as_deref()));
                }
                Ok(())
            }
        }
    }
}

/// Splits `NAME-3` into a connector's name and a task's number.
fn task_of(text: &str) -> Option<(&str, usize)> {
    let (name, task) = text.rsplit_once('-')?;
    Some((name, task.parse().ok()?))
}

/// Applies records that follow each other, from `first` on.
#[cfg(test)]
pub(crate) fn apply_all(state: &mut impl State, first: i64, records: &[Record]) {
    for (offset, (key, value)) in (first..).zip(records) {
        state.apply(&Entry::new(offset, Some(key.as_ref()), value.as_deref()));
    }
}
