//! A task that processes records: its inputs, their offsets, and its way to stores and producer.

use super::output::Output;
use crate::TaskError;
use crate::core::{ByteStore, Host, RawRecord, Route, Task};
use crate::net::global::GlobalStore;
use crate::net::state::{State, headers_of, raw};
use crate::net::{StreamsError, TaskStatus, wall_ms};
use crate::runtime::inputs::{Inputs, Next};
use headwater_consumer::{Batch, Consumer, OffsetReset, Record, TopicPartition};
use headwater_producer::PartitionKey;
use std::task::Context;

/// A task gives way after so long, so that slow closures delay no commit.
const SLICE_MS: u64 = 20;

/// A task looks at the clock after so many records at most.
const RECORDS_BETWEEN_LOOKS: u32 = 64;

/// A partition that a task reads.
pub(super) struct Source {
    pub topic: usize,
    pub partition: TopicPartition,
    /// The start if the group has no offset.
    pub start: Option<i64>,
    /// The start if there is no other.
    pub reset: OffsetReset,
    /// The offset of the next record to process.
    pub next: Option<i64>,
    pub committed: Option<i64>,
    /// The committed partition time.
    pub time: i64,
    /// The end when the task began. A fetch session does not repeat an end that it has told before.
    pub first_end: i64,
    pub is_paused: bool,
}

impl Source {
    pub fn key(&self) -> PartitionKey {
        PartitionKey::new(&*self.partition.topic, self.partition.partition)
    }
}

pub(super) struct TaskHost<'a> {
    pub state: &'a mut State,
    pub output: &'a mut Output,
    pub global: &'a mut GlobalStore,
    pub is_dirty: &'a mut bool,
}

impl Host for TaskHost<'_> {
    fn store(&mut self, store: usize) -> &mut dyn ByteStore {
        (*self.is_dirty, self.global.store) = (true, store);
        self.state.store(store).unwrap_or(self.global)
    }

    fn send(&mut self, topic: usize, route: Route<'_>, record: RawRecord<'_>) {
        *self.is_dirty = true;
        self.output.send(topic, route, record);
    }

    fn skipped(&mut self, error: &TaskError) {
        tracing::warn!(%error, "skipped a record");
    }
}

pub(super) struct Running {
    pub task: Task,
    /// In the order of the queues.
    pub sources: Vec<Source>,
    pub inputs: Inputs<Record>,
    /// The task's count of dropped records that the status has already.
    pub dropped: u64,
}

impl Running {
    /// Queues a batch, or gives it back if it belongs to another task.
    pub fn offer(&mut self, batch: Batch) -> Option<Batch> {
        let mut all = self.sources.iter().zip(&mut self.inputs.queues);
        let Some((_, queue)) = all.find(|(source, _)| source.partition == *batch.source()) else {
            return Some(batch);
        };
        queue.records.extend(batch);
        None
    }

    /// Runs the timers and processes records. Returns the time at which there is more to do.
    pub fn work(
        &mut self,
        cx: &mut Context<'_>,
        consumer: &Consumer,
        host: &mut TaskHost<'_>,
        status: &mut TaskStatus,
    ) -> Result<u64, StreamsError> {
        let (now_ms, wall_ms, positions) =
            (consumer.client().now_ms(), wall_ms(), consumer.handle());
        for (source, queue) in self.sources.iter_mut().zip(&mut self.inputs.queues) {
            let position = positions.position(&source.partition);
            queue.is_caught_up = consumer
                .lag(&source.partition)
                .map_or(position >= Some(source.first_end), |lag| lag == 0);
            source.next = queue.records.front().map(Record::offset).or(position).or(source.next);
        }
        if self.task.next_tick().is_some_and(|due| due <= wall_ms) {
            *host.is_dirty = true;
        }
        host.state.mark_current(wall_ms);
        self.task.tick(wall_ms, host)?;
        let mut count = 0_u32;
        let mut due_ms = loop {
            let looks = count.is_power_of_two() || count % RECORDS_BETWEEN_LOOKS == 1;
            if host.output.is_blocked()
                || self.task.is_full()
                || (looks && consumer.client().now_ms() >= now_ms + SLICE_MS)
            {
                break 0;
            }
            let time_of = |index: usize, record: &Record| {
                self.sources.get(index).map_or(-1, |source| {
                    self.task.timestamp(
                        source.topic,
                        record.offset(),
                        raw(record, &headers_of(record)),
                    )
                })
            };
            let (index, record) = match self.inputs.next(now_ms, time_of) {
                Next::Record(index, record) => (index, record),
                Next::Wait(due_ms) => break due_ms,
            };
            let Some(source) = self.sources.get_mut(index) else { continue };
            (*host.is_dirty, source.next, count) = (true, Some(record.offset() + 1), count + 1);
            self.task.process(
                source.topic,
                record.offset(),
                raw(&record, &headers_of(&record)),
                host,
            )?;
        };
        self.task.poll_calls(cx, host)?;
        if self.task.is_full() {
            due_ms = u64::MAX;
        }
        status.processed += u64::from(count);
        status.enforced += std::mem::take(&mut self.inputs.enforced);
        status.dropped +=
            self.task.dropped() - std::mem::replace(&mut self.dropped, self.task.dropped());
        let tick_ms = self
            .task
            .next_tick()
            .map(|due| now_ms.saturating_add(due.saturating_sub(wall_ms).max(1).unsigned_abs()));
        Ok(due_ms.min(tick_ms.unwrap_or(u64::MAX)))
    }

    /// Pauses the partitions that have more records waiting, and resumes the others.
    pub fn throttle(
        &mut self,
        consumer: &Consumer,
        records_max: usize,
    ) -> Result<(), StreamsError> {
        for (source, queue) in self.sources.iter_mut().zip(&self.inputs.queues) {
            let is_full = queue.records.len() > records_max;
            match (std::mem::replace(&mut source.is_paused, is_full), is_full) {
                (false, true) => consumer.pause(&source.partition)?,
                (true, false) => consumer.resume(&source.partition)?,
                _ => {}
            }
        }
        Ok(())
    }
}
