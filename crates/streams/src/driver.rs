//! Runs a topology in a test, without a broker, threads or a clock.

#![allow(clippy::indexing_slicing, reason = "the plan hands out the indexes of topics and stores")]

use crate::data::{Data, Header, RawRecord};
use crate::dsl::Topology;
use crate::error::{StoreError, TaskError, TopologyError};
use crate::graph::Plan;
use crate::store::{ByteStore, Found, MemoryStore, StoreSpec};
use crate::task::{Host, Route, Task};
use crate::typed::{FormatError, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// A record that a test sends or reads.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record<K, V> {
    /// The key.
    pub key: K,
    /// The value.
    pub value: V,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// The headers.
    pub headers: Vec<Header>,
}

impl<K, V> Record<K, V> {
    /// A record without headers.
    pub fn new(key: K, value: V, timestamp: i64) -> Self {
        Self { key, value, timestamp, headers: Vec::new() }
    }

    /// Adds headers.
    #[must_use]
    pub fn with_headers(mut self, headers: impl IntoIterator<Item = Header>) -> Self {
        self.headers.extend(headers);
        self
    }
}

type Written = Record<Option<Vec<u8>>, Option<Vec<u8>>>;

impl Written {
    fn raw(&self) -> RawRecord<'_> {
        RawRecord {
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            timestamp: self.timestamp,
            headers: &self.headers,
        }
    }
}

/// A call of a [`TestDriver`] failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DriverError {
    /// The topology cannot run.
    #[error(transparent)]
    Topology(#[from] TopologyError),
    /// The application would have stopped. The driver processes no further record.
    #[error(transparent)]
    Task(#[from] TaskError),
    /// A changelog does not fit its store.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The test's types do not fit the bytes.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// The test names a topic or a store that the topology lacks.
    #[error("the topology has no {0}")]
    Unknown(String),
}

/// Feeds records to a topology, and reads its results and stores.
///
/// As in Java's `TopologyTestDriver`, each topic has one partition, all operators share one
/// stream time, and the driver commits after each record. The wall clock starts at 0.
pub struct TestDriver {
    plan: Arc<Plan>,
    task: Task,
    world: World,
    /// A heap of the topics with unprocessed records, by the time of their next record.
    ready: Vec<(i64, usize)>,
    now: i64,
}

struct World {
    stores: Vec<MemoryStore>,
    topics: Vec<Log>,
    /// The topic of each record that the driver has not yet looked at.
    news: VecDeque<usize>,
}

#[derive(Clone, Default)]
struct Log {
    records: Vec<Written>,
    processed_count: usize,
    read_count: usize,
}

impl Host for World {
    fn store(&mut self, store: usize) -> &mut dyn ByteStore {
        &mut self.stores[store]
    }

    fn send(&mut self, topic: usize, _: Route<'_>, record: RawRecord<'_>) {
        let [key, value] = [record.key, record.value].map(|part| part.map(<[u8]>::to_vec));
        self.topics[topic].records.push(Record {
            key,
            value,
            timestamp: record.timestamp,
            headers: record.headers.to_vec(),
        });
        self.news.push_back(topic);
    }
}

impl TestDriver {
    /// Starts the topology with empty stores.
    pub fn new(topology: &Topology) -> Result<Self, DriverError> {
        let plan = topology.plan()?;
        let stores = vec![MemoryStore::default(); plan.stores.len()];
        let mut world = World {
            stores,
            topics: vec![Log::default(); plan.topics.len()],
            news: VecDeque::new(),
        };
        let task = Task::whole(&plan, -1, 0, &mut world)?;
        Ok(Self { plan, task, world, ready: Vec::new(), now: 0 })
    }

    /// Processes a record, and all that follows from it.
    pub fn send(
        &mut self,
        topic: &str,
        key: impl Serialize,
        value: impl Serialize,
        timestamp: i64,
    ) -> Result<(), DriverError> {
        self.send_record(topic, &Record::new(key, value, timestamp))
    }

    /// As [`send`](Self::send), with headers.
    pub fn send_record(
        &mut self,
        topic: &str,
        record: &Record<impl Serialize, impl Serialize>,
    ) -> Result<(), DriverError> {
        let (key, value) = (record.key.serialize()?, record.value.serialize()?);
        let record = RawRecord {
            key: key.as_bytes(),
            value: value.as_bytes(),
            timestamp: record.timestamp,
            headers: &record.headers,
        };
        self.world.send(self.topic(topic)?, Route::Any, record);
        self.run(Waker::noop())
    }

    /// Gives the topic's records since the last call. Internal topics have their full names.
    pub fn read<K: Data, V: Data>(
        &mut self,
        topic: &str,
    ) -> Result<Vec<Record<K, V>>, DriverError> {
        let topic = self.topic(topic)?;
        let (log, mut records) = (&mut self.world.topics[topic], Vec::new());
        for Record { key, value, timestamp, headers } in &log.records[log.read_count..] {
            let (key, value) = (K::deserialize(key.as_deref())?, V::deserialize(value.as_deref())?);
            records.push(Record { key, value, timestamp: *timestamp, headers: headers.clone() });
        }
        log.read_count = log.records.len();
        Ok(records)
    }

    /// Gives a key's value in a store. A store with windows gives the newest window.
    pub fn get<V: Data>(
        &mut self,
        store: &str,
        key: impl Serialize,
    ) -> Result<Option<V>, DriverError> {
        Ok(self.find(store, &key)?.pop().map(|row| V::deserialize(Some(&row.value))).transpose()?)
    }

    /// Gives the start, the end and the value of a key's windows or sessions.
    pub fn windows<V: Data>(
        &mut self,
        store: &str,
        key: impl Serialize,
    ) -> Result<Vec<(i64, i64, V)>, DriverError> {
        let rows =
            self.find(store, &key)?.into_iter().filter_map(|row| Some((row.window?, row.value)));
        rows.map(|((start, end), value)| Ok((start, end, V::deserialize(Some(&value))?))).collect()
    }

    /// Gives all keys of a store with their rows.
    pub fn scan(&mut self, name: &str) -> Result<Vec<(Vec<u8>, Found)>, DriverError> {
        let (spec, store) = self.store(name)?;
        Ok(spec.scan(store, &[], usize::MAX)?.rows)
    }

    /// Moves the wall clock, and runs its timers. Only records move stream time.
    pub fn advance(&mut self, time: Duration) -> Result<(), DriverError> {
        self.now = self.now.saturating_add(time.as_millis().try_into().unwrap_or(i64::MAX));
        self.task.tick(self.now, &mut self.world)?;
        self.run(Waker::noop())
    }

    /// Waits for the calls of `map_async` that did not finish at once.
    pub async fn settle(&mut self) -> Result<(), DriverError> {
        std::future::poll_fn(|context| match self.run(context.waker()) {
            Ok(()) if self.task.calls() > 0 => Poll::Pending,
            outcome => Poll::Ready(outcome),
        })
        .await
    }

    /// Acts as a move to another machine: processors start anew, and stores come from their
    /// changelogs. Unfinished calls are lost, so [`settle`](Self::settle) first.
    pub fn restart(&mut self) -> Result<(), DriverError> {
        for (spec, store) in self.plan.stores.iter().zip(&mut self.world.stores) {
            *store = MemoryStore::default();
            let records =
                spec.changelog.iter().flat_map(|topic| &self.world.topics[*topic].records);
            spec.restore(store, &mut records.map(Written::raw))?;
        }
        self.task = Task::whole(&self.plan, self.task.stream_time(), self.now, &mut self.world)?;
        self.run(Waker::noop())
    }

    /// Restarts with another topology, which takes over the topics and stores of the same names.
    pub fn upgrade(&mut self, topology: &Topology) -> Result<(), DriverError> {
        let old = std::mem::replace(self, Self::new(topology)?);
        for (topic, log) in old.plan.topics.iter().zip(old.world.topics) {
            if let Ok(index) = self.topic(&topic.name) {
                self.world.topics[index] = log;
            }
        }
        // The restart takes its stream time from the old task.
        (self.task, self.now) = (old.task, old.now);
        self.restart()
    }

    /// The count of late, incomplete and skipped records since the last start. As in Java, the stale responses and
    /// null keys of a foreign-key join count too.
    pub fn dropped(&self) -> u64 {
        self.task.dropped()
    }

    /// The count of records that a shortcut has kept from the operators since the last start.
    pub fn shortcuts(&self) -> u64 {
        self.task.shortcuts()
    }

    fn topic(&self, name: &str) -> Result<usize, DriverError> {
        self.plan
            .topics
            .iter()
            .position(|topic| topic.name == name)
            .ok_or_else(|| DriverError::Unknown(format!("topic {name:?}")))
    }

    fn store(&mut self, name: &str) -> Result<(&StoreSpec, &mut MemoryStore), DriverError> {
        let store =
            self.plan.stores.iter().zip(&mut self.world.stores).find(|(spec, _)| spec.name == name);
        store.ok_or_else(|| DriverError::Unknown(format!("store {name:?}")))
    }

    fn find(&mut self, name: &str, key: &dyn Serialize) -> Result<Vec<Found>, DriverError> {
        let (spec, store) = self.store(name)?;
        Ok(spec.read(store, key.serialize()?.as_bytes().unwrap_or_default())?)
    }

    fn run(&mut self, waker: &Waker) -> Result<(), DriverError> {
        self.task.set_cache_bytes(usize::MAX);
        loop {
            self.task.resume(&mut self.world)?;
            self.task.flush(&mut self.world)?;
            let calls = self.task.calls();
            self.task.poll_calls(&mut Context::from_waker(waker), &mut self.world)?;
            if self.task.calls() != calls || self.task.cache_bytes() > 0 || self.task.is_busy() {
                continue;
            }
            self.take_news()?;
            let Some(topic) = self.pop_ready() else { return Ok(()) };
            let log = &mut self.world.topics[topic];
            let (offset, record) = (log.processed_count, log.records[log.processed_count].clone());
            log.processed_count += 1;
            let has_more = log.processed_count < log.records.len();
            self.task.process(topic, offset as i64, record.raw(), &mut self.world)?;
            if has_more {
                self.push_ready(topic);
            }
        }
    }

    fn take_news(&mut self) -> Result<(), StoreError> {
        while let Some(topic) = self.world.news.pop_front() {
            let mut stores = self.plan.stores.iter().zip(&mut self.world.stores);
            if let Some((spec, store)) =
                stores.find(|(spec, _)| spec.global && spec.changelog == Some(topic))
            {
                let log = &mut self.world.topics[topic];
                spec.restore(
                    store,
                    &mut log.records[log.processed_count..].iter().map(Written::raw),
                )?;
                log.processed_count = log.records.len();
            } else if self.plan.readers[topic].is_some()
                && self.ready.iter().all(|(_, other)| *other != topic)
            {
                self.push_ready(topic);
            }
        }
        Ok(())
    }

    // `BinaryHeap` breaks ties in another way than Java's queue, which changes the order of results.
    fn push_ready(&mut self, topic: usize) {
        let Log { records, processed_count, .. } = &self.world.topics[topic];
        let time =
            self.task.timestamp(topic, *processed_count as i64, records[*processed_count].raw());
        let mut at = self.ready.len();
        self.ready.push((time, topic));
        while at > 0 && time < self.ready[(at - 1) / 2].0 {
            self.ready.swap(at, (at - 1) / 2);
            at = (at - 1) / 2;
        }
    }

    fn pop_ready(&mut self) -> Option<usize> {
        let heap = &mut self.ready;
        let (_, topic) = (!heap.is_empty()).then(|| heap.swap_remove(0))?;
        let mut at = 0;
        loop {
            let family = [at, 2 * at + 1, 2 * at + 2].into_iter().filter(|one| *one < heap.len());
            let Some(least) = family.min_by_key(|one| heap[*one].0).filter(|one| *one != at) else {
                return Some(topic);
            };
            heap.swap(at, least);
            at = least;
        }
    }
}
