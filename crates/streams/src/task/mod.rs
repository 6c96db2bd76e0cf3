//! A task runs one subtopology for one partition.
//!
//! The shell gives it records and the time, and lends it stores and a producer through [`Host`].
//! After an error the task refuses all work, so the shell cannot commit half of a record.

#![allow(clippy::indexing_slicing, reason = "the plan hands out the indexes of nodes and stores")]

mod cache;
mod calls;
mod context;
mod rejected;
mod stores;
mod timers;

pub(crate) use calls::Finish;
pub(crate) use context::{Cx, Origin};
pub(crate) use stores::Update;
pub use timers::{Clock, Timer};

use crate::data::RawRecord;
use crate::error::{Failure, Flow, TaskError};
use crate::graph::Plan;
use crate::operators::suppress::Buffer;
use crate::store::{ByteStore, Marks};
use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// Chooses the partition of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Route<'a> {
    /// This partition.
    Partition(i32),
    /// The partition that murmur2 gives for these bytes.
    Key(&'a [u8]),
    /// The record has no key.
    Any,
    /// The task's own partition, if the topic has one partition for each task. Otherwise the same as `Any`.
    Own(i32),
}

/// The world around a task.
pub trait Host {
    /// A store of the task, or a global store.
    fn store(&mut self, store: usize) -> &mut dyn ByteStore;

    /// Gives the reason if the host knows that the topic would reject the record.
    fn check(&self, _topic: usize, _record: RawRecord<'_>) -> Result<(), String> {
        Ok(())
    }

    /// Writes a record. The host must not commit if this fails.
    fn send(&mut self, topic: usize, route: Route<'_>, record: RawRecord<'_>);

    /// The error rule has let the task go on.
    fn skipped(&mut self, _error: &TaskError) {}

    /// An operator has left a record out.
    fn dropped(&mut self, _dropped: &Dropped<'_>) {}
}

/// A record that an operator has left out. Displayed, it is a line for the log.
#[derive(Debug)]
pub struct Dropped<'a> {
    /// It came after the grace period. Otherwise the operator could not use its key or its value.
    pub is_late: bool,
    node: &'a str,
    topic: Option<&'a str>,
    partition: i32,
    offset: i64,
    timestamp: i64,
    stream_time: i64,
}

impl std::fmt::Display for Dropped<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { is_late, node, topic, partition, offset, timestamp, stream_time } = self;
        match is_late {
            true => write!(
                f,
                "{node} got a late record (timestamp {timestamp}, stream time {stream_time})"
            )?,
            false => write!(f, "{node} skipped a record without a usable key or value")?,
        }
        topic.map_or(Ok(()), |topic| write!(f, " at offset {offset} of {topic}-{partition}"))
    }
}

/// The state of one node in one task.
pub(crate) type Slot = Option<Box<dyn Any + Send>>;

/// One subtopology at work on one partition.
pub struct Task {
    plan: Arc<Plan>,
    state: State,
}

#[derive(Default)]
pub(crate) struct State {
    pub partition: i32,
    pub stream_time: i64,
    pub wall_time: i64,
    /// The time by which [`Task::close_windows`] has closed windows, or 0.
    pub low_watermark: i64,
    pub timers: timers::Timers,
    /// See [`Task::set_full_grace`].
    pub has_full_grace: bool,
    /// The records that a shortcut has kept from the operators.
    pub shortcuts: u64,
    dropped: u64,
    /// The host knows that the current record is late.
    is_late: bool,
    /// A topic has rejected a result of the current record.
    is_rejected: bool,
    /// The nodes that have yet to start.
    unstarted: Vec<usize>,
    /// The task's own stores. A store comes before the stores that its updates reach.
    stores: Vec<usize>,
    /// The task's nodes whose windows the low watermark may close.
    closers: Vec<(usize, Buffer)>,
    /// By store.
    marks: Vec<Marks>,
    /// By store.
    caches: Vec<cache::Cache>,
    cache_bytes: usize,
    /// The bytes in the buffers of processors, by node. They count for the record cache.
    buffered: BTreeMap<usize, usize>,
    buffered_bytes: usize,
    /// The processors with unfinished work.
    busy: BTreeSet<usize>,
    cache_bytes_max: usize,
    /// The event time that the updates in the caches may cover.
    cache_span_ms: Option<i64>,
    /// A later record empties the caches first.
    cache_until: i64,
    /// By node.
    slots: Vec<Slot>,
    /// By node: the largest timestamp that it has seen.
    times: Vec<i64>,
    /// By node.
    calls: BTreeMap<usize, calls::Calls>,
    spare_buffers: Vec<Vec<u8>>,
    /// The host is running, so a panic is not the fault of a record.
    in_host: bool,
    failed: Option<TaskError>,
}

impl Task {
    /// Starts a task on restored stores. `subtopology` is an index into the plan.
    pub fn new(
        plan: &Arc<Plan>,
        subtopology: usize,
        partition: i32,
        stream_time: i64,
        now: i64,
        host: &mut dyn Host,
    ) -> Flow<Self> {
        let mut task = Self::unstarted(plan, subtopology, partition, stream_time, now, host)?;
        task.start(host).map(|()| task)
    }

    /// As [`new`](Self::new), but it writes nothing before [`start`](Self::start).
    pub(crate) fn unstarted(
        plan: &Arc<Plan>,
        subtopology: usize,
        partition: i32,
        stream_time: i64,
        now: i64,
        host: &mut dyn Host,
    ) -> Flow<Self> {
        let state = State { partition, stream_time, wall_time: now, ..State::default() };
        let part = &plan.subtopologies[subtopology];
        let (stores, unstarted) = (part.stores.clone(), part.nodes.clone());
        Self::load(plan, State { stores, unstarted, ..state }, host)
    }

    /// Starts one task for all subtopologies, as Java's test driver does.
    pub fn whole(plan: &Arc<Plan>, stream_time: i64, now: i64, host: &mut dyn Host) -> Flow<Self> {
        let stores = (0..plan.stores.len()).collect();
        let unstarted = (0..plan.nodes.len()).collect();
        let state = State { stream_time, wall_time: now, stores, unstarted, ..State::default() };
        let mut task = Self::load(plan, state, host)?;
        task.start(host).map(|()| task)
    }

    fn load(plan: &Arc<Plan>, mut state: State, host: &mut dyn Host) -> Flow<Self> {
        state.cache_until = i64::MAX;
        let closer = |node: &usize| Some((*node, plan.nodes[*node].closes?));
        state.closers = state.unstarted.iter().filter_map(closer).collect();
        state.marks.resize_with(plan.stores.len(), Default::default);
        state.caches.resize_with(plan.stores.len(), Default::default);
        state.slots.resize_with(plan.nodes.len(), Default::default);
        let mut cx = Cx::new(plan, &mut state, host);
        for store in cx.state.stores.clone() {
            cx.state.marks[store] = cx.open(store, |open| Marks::load(open.kind, open.bytes))?;
        }
        for node in &plan.nodes {
            let newest = node.stores.iter().map(|store| cx.state.marks[*store].now.newest).max();
            cx.state.times.push(newest.unwrap_or(0));
        }
        Ok(Self { plan: plan.clone(), state })
    }

    /// Starts the processors. Later ones come first, because a processor may forward while it starts.
    pub(crate) fn start(&mut self, host: &mut dyn Host) -> Flow {
        let mut cx = Cx::new(&self.plan, &mut self.state, host);
        while let Some(node) = cx.state.unstarted.pop() {
            cx.wake(node, None);
        }
        cx.finish()
    }

    /// Names the partition of the next records, for a task that reads all partitions.
    pub fn set_partition(&mut self, partition: i32) {
        self.state.partition = partition;
    }

    /// Gives the time of a partition's next record, or -1 if the record is bad.
    pub fn timestamp(&mut self, topic: usize, offset: i64, record: RawRecord<'_>) -> i64 {
        let Some(node) = self.plan.readers[topic] else { return -1 };
        let Some(extract) = &self.plan.nodes[node].extract else { return record.timestamp };
        let slot = &mut self.state.slots[node];
        catch_unwind(AssertUnwindSafe(|| extract(slot, offset, record).unwrap_or(-1))).unwrap_or(-1)
    }

    /// Processes a record, and then the timers on stream time.
    pub fn process(
        &mut self,
        topic: usize,
        offset: i64,
        record: RawRecord<'_>,
        host: &mut dyn Host,
    ) -> Flow {
        let Some(node) = self.plan.readers[topic] else {
            return Err(TaskError::new(Failure::Process, "the task does not read this topic"));
        };
        let stream_time = self.state.stream_time;
        self.state.is_rejected = false;
        let mut cx = Cx::new(&self.plan, &mut self.state, host);
        cx.caused_by(Origin { topic: Some(topic), offset, record }).call(node, &mut Some(()));
        if cx.state.is_rejected {
            // A record from the future would fire the timers, and they would never be due again.
            cx.state.stream_time = stream_time;
        }
        cx.run_timers(Clock::Stream);
        cx.finish()
    }

    /// Sets the wall clock, and runs its timers.
    pub fn tick(&mut self, now: i64, host: &mut dyn Host) -> Flow {
        self.state.wall_time = now;
        let mut cx = Cx::new(&self.plan, &mut self.state, host);
        cx.run_timers(Clock::Wall);
        cx.finish()
    }

    /// Whether [`close_windows`](Self::close_windows) could emit a result.
    pub fn has_open_windows(&self) -> bool {
        self.state.closers.iter().any(|(_, buffer)| self.state.marks[buffer.store].now.counter > 0)
    }

    /// Emits the final results of the windows that all input has passed.
    ///
    /// A record that still comes for one of them is late, so no window gives a second result.
    pub fn close_windows(&mut self, low_watermark: i64, host: &mut dyn Host) -> Flow {
        let mut cx = Cx::new(&self.plan, &mut self.state, host);
        for index in 0..cx.state.closers.len() {
            let (node, buffer) = cx.state.closers[index];
            if buffer.may_have_due(&mut cx, low_watermark) {
                // A cache may hold a window's last update.
                cx.empty_caches();
                cx.state.low_watermark = cx.state.low_watermark.max(low_watermark);
                cx.at(low_watermark).guard_in(node, |cx| buffer.emit_due(cx, low_watermark));
            }
        }
        cx.finish()
    }

    /// The time by which [`close_windows`](Self::close_windows) has closed windows, or 0. A commit must keep it.
    pub fn low_watermark(&self) -> i64 {
        self.state.low_watermark
    }

    /// Gives the task the [`low_watermark`](Self::low_watermark) of its last commit.
    pub fn set_low_watermark(&mut self, time: i64) {
        self.state.low_watermark = time;
    }

    /// The time of the next timer on the wall clock.
    pub fn next_tick(&self) -> Option<i64> {
        self.state.timers.next(Clock::Wall)
    }

    /// Drives the calls of `map_async`, and forwards their results in order.
    pub fn poll_calls(&mut self, waker: &mut std::task::Context<'_>, host: &mut dyn Host) -> Flow {
        let mut cx = Cx::new(&self.plan, &mut self.state, host);
        while cx.finish_a_call(waker) {
            cx.finish()?;
        }
        Ok(())
    }

    /// The count of unfinished calls. A commit needs 0 after `flush`.
    pub fn calls(&self) -> usize {
        self.state.calls.values().map(calls::Calls::count).sum()
    }

    /// The task takes no record until a call has finished.
    pub fn is_full(&self) -> bool {
        self.state.calls.values().any(calls::Calls::is_full)
    }

    /// The task takes no record until [`resume`](Self::resume) has finished the work of its processors.
    pub fn is_busy(&self) -> bool {
        !self.state.busy.is_empty()
    }

    /// Lets a busy processor continue. The last one comes first, because the others add to its work.
    pub fn resume(&mut self, host: &mut dyn Host) -> Flow {
        let mut cx = Cx::new(&self.plan, &mut self.state, host);
        if let Some(node) = cx.state.busy.last().copied() {
            cx.flush_buffer(node);
        }
        cx.finish()
    }

    /// Writes all that the task holds back. This may start calls.
    pub fn flush(&mut self, host: &mut dyn Host) -> Flow {
        let mut cx = Cx::new(&self.plan, &mut self.state, host);
        cx.flush_buffers();
        for index in 0..cx.state.stores.len() {
            cx.open(cx.state.stores[index], |open| open.save())?;
        }
        cx.finish()
    }

    /// Makes results independent of the order of the records within the grace period.
    ///
    /// Without it the operators act as Java's do. Sessions, sliding windows and joins end their grace
    /// period 1 ms early, and an outer join does not wait for the partner of an out-of-order record.
    pub fn set_full_grace(&mut self, is_on: bool) {
        self.state.has_full_grace = is_on;
        self.state.marks.iter_mut().for_each(|marks| marks.is_inclusive = is_on);
    }

    /// Empties the caches whenever event time has advanced by so much.
    #[cfg(feature = "net")]
    pub(crate) fn set_cache_span(&mut self, ms: i64) {
        self.state.cache_span_ms = Some(ms);
    }

    /// Limits the record cache. With 0 the task forwards every update.
    pub fn set_cache_bytes(&mut self, bytes: usize) {
        self.state.cache_bytes_max = bytes;
    }

    /// The size of the record cache.
    pub fn cache_bytes(&self) -> usize {
        self.state.cache_bytes + self.state.buffered_bytes
    }

    /// The largest timestamp so far, or -1.
    pub fn stream_time(&self) -> i64 {
        self.state.stream_time
    }

    /// Java's `dropped-records-total`.
    pub fn dropped(&self) -> u64 {
        self.state.dropped
    }

    pub(crate) fn shortcuts(&self) -> u64 {
        self.state.shortcuts
    }
}
