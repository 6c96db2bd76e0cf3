//! Runs the topology of a push query as one task for all partitions. Its stores and repartition topics stay in memory.

use super::push::Drops;
use super::record::{Record, with_raw};
use crate::budgets::StateCharge;
use crate::limits::PUSH_STORE_BYTES_MAX;
use crate::refusal::{Outcome, Refusal};
use crate::shared::{Shared, now_ms};
use crate::throttle::Throttle;
use headwater_settings::Shortage;
use headwater_streams::internal::{
    ByteStore, Dropped, Host, MemoryStore, Plan, RawRecord, Route, StoreError, Task, TopicKind,
};
use headwater_streams::{Header, Topology};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The memory of an entry beside its key and its value.
const ENTRY_BYTES: usize = 96;

pub(super) struct LocalTask {
    task: Task,
    world: World,
    /// The offset of the next record of any repartition topic.
    moved_count: i64,
}

struct World {
    plan: Arc<Plan>,
    stores: Vec<Store>,
    moving: VecDeque<Moving>,
    query: String,
    drops: Arc<Drops>,
    warnings: Throttle,
}

/// A record in a repartition topic.
struct Moving {
    topic: usize,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    timestamp: i64,
    headers: Vec<Header>,
}

impl LocalTask {
    /// With a `cache_bytes` of 0, every update comes out at once.
    pub fn new(
        topology: &Topology,
        query: &str,
        shared: &Shared,
        cache_bytes: usize,
    ) -> Outcome<Self> {
        let used = &shared.pushes.store_bytes;
        let plan = topology.plan().map_err(Refusal::bad_statement)?;
        let charge = Arc::new(Mutex::new(StateCharge::new(&shared.budgets.transient)));
        let store = |_| Store {
            entries: MemoryStore::default(),
            bytes: 0,
            used: Arc::clone(used),
            charged_bytes: 0,
            charge: Arc::clone(&charge),
        };
        let stores = plan.stores.iter().map(store).collect();
        let mut world = World {
            plan: Arc::clone(&plan),
            stores,
            moving: VecDeque::new(),
            query: query.to_owned(),
            drops: Arc::clone(&shared.pushes.drops),
            warnings: Throttle::default(),
        };
        let mut task = Task::whole(&plan, -1, now_ms(), &mut world).map_err(Refusal::failed)?;
        task.set_full_grace(true);
        task.set_cache_bytes(cache_bytes);
        Ok(Self { task, world, moved_count: 0 })
    }

    pub fn time_of(&mut self, record: &Record) -> i64 {
        let Some(topic) = self.topic_of(record) else { return -1 };
        with_raw(record, |raw| self.task.timestamp(topic, record.offset(), raw))
    }

    /// Processes a record, and all that follows from it. The record cache may hold results back.
    pub fn process(&mut self, record: &Record) -> Outcome {
        let Some(topic) = self.topic_of(record) else { return Ok(()) };
        let Self { task, world, .. } = self;
        task.set_partition(record.partition());
        with_raw(record, |raw| task.process(topic, record.offset(), raw, world))
            .map_err(Refusal::failed)?;
        self.process_repartitioned()
    }

    pub fn has_cached_updates(&self) -> bool {
        self.task.cache_bytes() > 0
    }

    /// Empties the record cache. Its updates may reach another cache behind a repartition.
    pub fn flush(&mut self) -> Outcome {
        while self.has_cached_updates() {
            self.task.flush(&mut self.world).map_err(Refusal::failed)?;
            self.process_repartitioned()?;
        }
        Ok(())
    }

    fn process_repartitioned(&mut self) -> Outcome {
        let Self { task, world, moved_count } = self;
        while let Some(next) = world.moving.pop_front() {
            let (key, value) = (next.key.as_deref(), next.value.as_deref());
            let raw = RawRecord { key, value, timestamp: next.timestamp, headers: &next.headers };
            *moved_count += 1;
            task.process(next.topic, *moved_count, raw, world).map_err(Refusal::failed)?;
        }
        Ok(())
    }

    fn topic_of(&self, record: &Record) -> Option<usize> {
        self.world.plan.topics.iter().position(|topic| topic.name == record.topic())
    }
}

impl Host for World {
    #[expect(clippy::indexing_slicing, reason = "the plan hands out the indexes of stores")]
    fn store(&mut self, store: usize) -> &mut dyn ByteStore {
        &mut self.stores[store]
    }

    fn dropped(&mut self, dropped: &Dropped<'_>) {
        let count = if dropped.is_late { &self.drops.late } else { &self.drops.skipped };
        count.fetch_add(1, Ordering::Relaxed);
        if self.warnings.admits() {
            tracing::warn!(query = %self.query, reason = %dropped, "a push query has dropped a row");
        }
    }

    fn send(&mut self, topic: usize, _: Route<'_>, record: RawRecord<'_>) {
        if self.plan.topics.get(topic).is_some_and(|it| it.kind == TopicKind::Repartition) {
            let RawRecord { key, value, timestamp, headers } = record;
            let (key, value, headers) =
                (key.map(Vec::from), value.map(Vec::from), headers.to_vec());
            self.moving.push_back(Moving { topic, key, value, timestamp, headers });
        }
    }
}

/// A store that counts its bytes.
struct Store {
    entries: MemoryStore,
    bytes: usize,
    used: Arc<AtomicUsize>,
    /// This store's part of the charge, which all stores of the query share.
    charged_bytes: usize,
    charge: Arc<Mutex<StateCharge>>,
}

impl Store {
    fn update_charge(&mut self) -> Result<(), Shortage> {
        let mut charge = self.charge.lock();
        let bytes = charge.bytes() - self.charged_bytes + self.bytes;
        charge.resize(bytes).map(|()| self.charged_bytes = self.bytes)
    }

    fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl ByteStore for Store {
    fn get(&mut self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, StoreError> {
        self.entries.get(key, value)
    }

    fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), StoreError> {
        let mut old = Vec::new();
        if self.entries.get(key, &mut old)? {
            self.release(ENTRY_BYTES + key.len() + old.len());
        }
        let bytes = value.map_or(0, |value| ENTRY_BYTES + key.len() + value.len());
        self.bytes += bytes;
        let used = self.used.fetch_add(bytes, Ordering::Relaxed) + bytes;
        self.entries.put(key, value)?;
        let need = match self.update_charge() {
            Ok(()) if used <= PUSH_STORE_BYTES_MAX => return Ok(()),
            Ok(()) => format!("{} MiB.", PUSH_STORE_BYTES_MAX >> 20),
            Err(shortage) => format!("they can get. {shortage}"),
        };
        Err(StoreError::new(format_args!(
            "the push queries of this server need more than {need} Keep the result in a table"
        )))
    }

    fn scan(
        &mut self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        self.entries.scan(from, to, visit)
    }

    fn expire(&mut self, below: &[u8]) -> Result<(), StoreError> {
        let mut bytes = 0;
        self.entries.scan(&[], Some(below), &mut |key, value| {
            bytes += ENTRY_BYTES + key.len() + value.len();
            true
        })?;
        self.release(bytes);
        // A charge can always shrink.
        let _ = self.update_charge();
        self.entries.expire(below)
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}
