//! A task that processes records: its inputs and their offsets.

use super::held::{pack, stamps_of, unpack};
use super::host::TaskHost;
use crate::internal::Task;
use crate::net::application::Application;
use crate::net::state::{headers_of, raw};
use crate::net::{StreamsError, TaskStatus, wall_ms};
use crate::runtime::inputs::Inputs;
use crate::runtime::merge::{Choice, Input, Merge};
use crate::runtime::metadata::Metadata;
use crate::runtime::reorder::ReorderBuffer;
use crate::runtime::watermark::{Partition, Snapshot, Snapshots};
use headwater_client::TopicId;
use headwater_consumer::{
    Batch, Checkpoint, Consumer, OffsetReset, Record, TopicIdentity, TopicPartition,
};
use headwater_producer::PartitionKey;
use std::sync::Arc;
use std::task::Context;

/// The status names the partition that has held a task back for so long.
const STALL_MS: u64 = 1_000;
const STALL_WARNING_INTERVAL_MS: u64 = 30_000;

/// A task with final results to emit asks so often how far the input has come.
const LOW_WATERMARK_INTERVAL_MS: u64 = 1_000;

/// Each batch that waits for a watermark keeps a broker's whole answer in memory.
const BATCHES_MAX: usize = 16;

/// A task gives way after so long, so that slow closures delay no commit.
const SLICE_MS: u64 = 20;

/// A task looks at the clock after so many records at most.
const RECORDS_BETWEEN_LOOKS: u32 = 64;

/// A partition that a task reads.
#[derive(Clone)]
pub(super) struct Source {
    pub topic: usize,
    pub partition: TopicPartition,
    /// The start if the group has no offset.
    pub start: Option<i64>,
    /// The start if there is no other.
    pub reset: OffsetReset,
    /// The offset of the next record to read.
    pub position: Option<i64>,
    /// All records before this offset are processed.
    pub next: Option<i64>,
    /// `None` also if the offset must be committed again.
    pub committed: Option<i64>,
    /// That of the last commit.
    pub metadata: Metadata,
    /// The topic that the guard has checked, if the broker has topic ids.
    pub topic_id: Option<TopicId>,
    pub identity: Option<TopicIdentity>,
    /// The last record that has come. Only a commit takes its fingerprint.
    pub last: Option<Record>,
    /// The log had lost records that the task had read before this start.
    pub is_rewound: bool,
    pub is_repartition: bool,
    /// The offset that was out of range, until the new position is known.
    pub reset_from: Option<i64>,
    /// The end when the task began. A fetch session does not repeat an end that it has told before.
    pub first_end: i64,
    pub is_paused: bool,
    /// The batches that have come since the queue was last empty.
    pub batches: usize,
}

impl Source {
    pub fn key(&self) -> PartitionKey {
        PartitionKey::new(&*self.partition.topic, self.partition.partition)
    }

    /// The offsets that a reset to this position has passed.
    fn end_reset(&mut self, input: &mut Input, position: i64) -> u64 {
        let from = self.reset_from.take().unwrap_or(position);
        if position < from {
            input.processed.truncate(position);
            input.buffer.iter_mut().for_each(|buffer| buffer.truncate(position));
        }
        let count = u64::try_from(position - from).unwrap_or(0);
        if count > 0 {
            tracing::warn!(partition = %self.partition, from, count, "records were deleted before they were read");
        }
        count
    }
}

pub(super) struct Running {
    pub task: Task,
    /// In the order of the queues.
    pub sources: Vec<Source>,
    /// A processor may write when it starts, so that waits for the first commit.
    pub is_started: bool,
    merge: Merge<Record>,
    has_watermarks: bool,
    /// The task's count of dropped records that the status has already.
    dropped: u64,
    /// Offsets that resets have passed since the last turn.
    missed: u64,
    /// Since when the task waits for another one, and when it last said so.
    stall_ms: Option<(u64, u64)>,
    /// When the task may next ask for the low watermark.
    poll_ms: u64,
}

impl Running {
    pub fn new(application: &Application, mut task: Task, sources: Vec<Source>) -> Self {
        let settings = &application.settings;
        task.set_full_grace(settings.watermarks);
        task.set_low_watermark(
            sources.iter().map(|it| it.metadata.low_watermark).fold(0, i64::max),
        );
        if settings.watermarks && settings.keeps_history {
            task.set_cache_span(i64::try_from(settings.commit_interval_ms).unwrap_or(i64::MAX));
        }
        let stages = &application.watermarks.stages;
        let checks_ends =
            application.settings.watermarks && application.settings.idle_ms_max.is_some();
        let input = |source: &Source| {
            let at = (source.topic, source.partition.partition);
            let buffer = stages.writer(source.topic).map(|writer| ReorderBuffer::new(at, writer));
            let snapshots = (checks_ends && !source.is_repartition).then(Snapshots::default);
            Input {
                at,
                buffer,
                snapshots,
                later_poll: None,
                processed: source.metadata.processed.clone(),
            }
        };
        let times = sources.iter().map(|source| source.metadata.time);
        let queued = Inputs::new(times, application.settings.idle_ms_max);
        let merge = Merge::new(queued, sources.iter().map(input).collect());
        let has_watermarks = !stages.is_empty();
        Self {
            task,
            sources,
            is_started: false,
            merge,
            has_watermarks,
            dropped: 0,
            missed: 0,
            stall_ms: None,
            poll_ms: 0,
        }
    }

    /// Queues a batch, or gives it back if it belongs to another task.
    pub fn offer(&mut self, batch: Batch) -> Option<Batch> {
        let Merge { queued, inputs } = &mut self.merge;
        let mut all = self.sources.iter_mut().zip(queued.queues.iter_mut().zip(inputs));
        let Some((source, (queue, input))) = all.find(|it| it.0.partition == *batch.source())
        else {
            return Some(batch);
        };
        source.last = batch.last().cloned().or(source.last.take());
        let mut records = batch.into_iter().peekable();
        self.missed += source.end_reset(input, records.peek()?.offset());
        input.later_poll = None;
        source.batches = if queue.records.is_empty() { 1 } else { source.batches + 1 };
        if !source.is_repartition {
            queue.records.extend(records);
            return None;
        }
        let mut bytes = Vec::new();
        for record in records {
            let (stamps, headers) = stamps_of(&record);
            if let Some(buffer) = &mut input.buffer {
                buffer.note(record.offset(), stamps);
            }
            match &mut input.buffer {
                _ if input.processed.contains(stamps.own, record.offset()) => {}
                Some(buffer) => buffer.push(pack(&record, stamps.own, headers, &mut bytes)),
                None => queue.records.push_back(record),
            }
        }
        None
    }

    /// The consumer leaves this offset of a partition, because the log no longer has it.
    pub fn note_reset(&mut self, partition: &TopicPartition, offset: Option<i64>) {
        for source in self.sources.iter_mut().filter(|it| it.partition == *partition) {
            source.reset_from = offset.or(source.next);
            (source.last, source.metadata.record) = (None, None);
        }
    }

    /// Runs the timers and processes records. Returns the time at which there is more to do.
    pub fn work(
        &mut self,
        cx: &mut Context<'_>,
        consumer: &Consumer,
        host: &mut TaskHost<'_>,
        status: &mut TaskStatus,
    ) -> Result<u64, StreamsError> {
        let (now_ms, wall_ms) = (consumer.client().now_ms(), wall_ms());
        if !std::mem::replace(&mut self.is_started, true) {
            self.task.start(host)?;
        }
        let snapshot = Arc::clone(&host.global.application.watermarks.newest.lock());
        let lag = self.read_positions(consumer, &snapshot);
        host.traffic.counts.missed += std::mem::take(&mut self.missed);
        host.traffic.alignment.update(&snapshot);
        host.traffic.tick(now_ms);
        if self.task.next_tick().is_some_and(|due| due <= wall_ms) {
            *host.is_dirty = true;
        }
        host.state.mark_current(wall_ms);
        self.task.tick(wall_ms, host)?;
        if self.task.is_busy()
            && !host.output.is_blocked()
            && !host.traffic.alignment.is_throttled()
        {
            self.task.resume(host)?;
        }
        let mut count = 0_u32;
        let (mut due_ms, blocker) = loop {
            let looks = count.is_power_of_two() || count % RECORDS_BETWEEN_LOOKS == 1;
            if host.output.is_blocked()
                || self.task.is_full()
                || (looks && consumer.client().now_ms() >= now_ms + SLICE_MS)
            {
                break (0, None);
            }
            if host.traffic.alignment.is_throttled() {
                break (u64::MAX, host.traffic.alignment.blocker());
            }
            // It is due at once. With 0, the worker would read no input for its other tasks.
            if self.task.is_busy() {
                break (1, None);
            }
            match self.process_next(now_ms, host)? {
                Choice::Wait(due_ms) => break (due_ms, None),
                Choice::Blocked(partition) => break (u64::MAX, Some(partition)),
                Choice::Queued(..) | Choice::Held(..) => count += 1,
            }
        };
        self.close_windows(&snapshot, now_ms, host)?;
        self.task.poll_calls(cx, host)?;
        if self.task.is_full() {
            due_ms = u64::MAX;
        }
        let application = &host.global.application;
        if blocker.is_some() || host.traffic.alignment.wants_poll() {
            application.watermarks.wanted.notify_one();
        }
        status.waiting_for = self.stall(application, blocker.filter(|_| count == 0), now_ms);
        status.lag = lag.saturating_sub(count.into()) + u64::from(self.task.is_busy());
        status.stream_time = Some(self.task.stream_time()).filter(|time| *time >= 0);
        status.processed += u64::from(count);
        status.enforced += std::mem::take(&mut self.merge.queued.enforced);
        status.dropped +=
            self.task.dropped() - std::mem::replace(&mut self.dropped, self.task.dropped());
        let tick_ms = self
            .task
            .next_tick()
            .map(|due| now_ms.saturating_add(due.saturating_sub(wall_ms).max(1).unsigned_abs()));
        Ok(due_ms.min(tick_ms.unwrap_or(u64::MAX)))
    }

    /// Emits the final results for which no newer record comes to this task.
    fn close_windows(
        &mut self,
        snapshot: &Snapshot,
        now_ms: u64,
        host: &mut TaskHost<'_>,
    ) -> Result<(), StreamsError> {
        if !self.has_watermarks || !self.task.has_open_windows() || host.output.is_blocked() {
            return Ok(());
        }
        if now_ms >= self.poll_ms {
            self.poll_ms = now_ms + LOW_WATERMARK_INTERVAL_MS;
            host.global.application.watermarks.wanted.notify_one();
        }
        let first = self.merge.inputs.first();
        if let Some(time) = first.and_then(|input| snapshot.low_watermarks.get(&input.at)) {
            self.task.close_windows(*time, host)?;
        }
        Ok(())
    }

    /// Tells the inputs how far the consumer has read. Returns the lag.
    fn read_positions(&mut self, consumer: &Consumer, snapshot: &Arc<Snapshot>) -> u64 {
        let (Merge { queued, inputs }, positions, mut lag) =
            (&mut self.merge, consumer.handle(), 0);
        for ((source, queue), input) in self.sources.iter_mut().zip(&mut queued.queues).zip(inputs)
        {
            let position = positions.position(&source.partition);
            let unread =
                consumer.lag(&source.partition).or(position.map(|it| source.first_end - it));
            queue.is_caught_up = unread.is_some_and(|it| it <= 0);
            self.missed += position.map_or(0, |position| source.end_reset(input, position));
            if let Some((buffer, position)) = input.buffer.as_mut().zip(position) {
                buffer.update(snapshot, position);
            }
            if let Some((snapshots, position)) = input.snapshots.as_mut().zip(position) {
                snapshots.update(snapshot, input.at, position);
            }
            input.later_poll.get_or_insert(snapshot.later_poll());
            let held = input.buffer.as_ref().map_or(0, ReorderBuffer::count);
            source.position = position.or(source.position);
            if held == 0 {
                source.next =
                    queue.records.front().map(Record::offset).or(position).or(source.next);
            }
            lag += (held + queue.records.len()) as u64 + unread.unwrap_or(0).max(0).unsigned_abs();
        }
        lag
    }

    fn process_next(
        &mut self,
        now_ms: u64,
        host: &mut TaskHost<'_>,
    ) -> Result<Choice<Record>, StreamsError> {
        let time_of = |index: usize, record: &Record| {
            self.sources.get(index).map_or(-1, |source| {
                self.task.timestamp(source.topic, record.offset(), raw(record, &headers_of(record)))
            })
        };
        let choice = self.merge.choose(now_ms, time_of, Record::offset);
        let mut headers = Vec::new();
        let (index, offset, record) = match &choice {
            Choice::Wait(_) | Choice::Blocked(_) => return Ok(choice),
            Choice::Held(index, held) => (*index, held.offset, unpack(held, &mut headers)),
            Choice::Queued(index, record) => {
                headers = headers_of(record);
                if let Some(source) = self.sources.get_mut(*index) {
                    source.next = Some(record.offset() + 1);
                    match source.is_repartition {
                        true => headers.truncate(stamps_of(record).1),
                        false => host.traffic.counts.records_in += 1,
                    }
                }
                (*index, record.offset(), raw(record, &headers))
            }
        };
        if let Some(source) = self.sources.get(index) {
            *host.is_dirty = true;
            self.task.process(source.topic, offset, record, host)?;
        }
        Ok(choice)
    }

    /// Names a partition that has held the task back for a while.
    fn stall(
        &mut self,
        application: &Application,
        blocker: Option<Partition>,
        now_ms: u64,
    ) -> Option<String> {
        self.stall_ms = blocker.and(self.stall_ms.or(Some((now_ms, now_ms))));
        let (_, warned_ms) = self.stall_ms.as_mut().filter(|it| now_ms >= it.0 + STALL_MS)?;
        let partition =
            blocker.map(|(topic, number)| format!("{}-{number}", application.topic(topic)))?;
        if now_ms >= *warned_ms + STALL_WARNING_INTERVAL_MS {
            *warned_ms = now_ms;
            let reason = match application.watermarks.newest.lock().without_watermarks {
                Some(_) if self.has_watermarks => {
                    "its last commit has no watermark; give all copies the same release and watermarks.enable"
                }
                _ => "it may still have older records",
            };
            tracing::warn!(partition, "a task waits for a partition, because {reason}");
        }
        Some(partition)
    }

    pub fn needs_commit(&self) -> bool {
        self.sources.iter().any(|source| {
            source.next != source.committed
                || source.metadata.sent_time.is_some() != self.has_watermarks
        })
    }

    /// Sets the offset and the metadata of each source. The task must have flushed.
    pub fn prepare_commit(&mut self, sent_time: i64) {
        let Merge { queued, inputs } = &mut self.merge;
        for ((source, queue), input) in self.sources.iter_mut().zip(&queued.queues).zip(inputs) {
            if let Some(buffer) = &input.buffer {
                source.next = buffer.lowest_offset().or(source.position).or(source.next);
            }
            input.processed.forget_before(source.next.unwrap_or(0));
            // The time of a skipped record does not count.
            source.metadata.time = queue.time.min(self.task.stream_time());
            source.metadata.sent_time = self.has_watermarks.then_some(sent_time);
            source.metadata.low_watermark = self.task.low_watermark();
            source.metadata.processed.clone_from(&input.processed);
            source.metadata.next = source.next;
            if let Some((identity, last)) = source.identity.zip(source.last.take()) {
                source.metadata.record = Some(Checkpoint::after(identity, &last));
            }
        }
    }

    /// Pauses the partitions that have more records waiting, and resumes the others.
    ///
    /// A reorder buffer must read on until its first record is safe. The upstream tasks limit its size.
    pub fn throttle(
        &mut self,
        consumer: &Consumer,
        records_max: usize,
    ) -> Result<(), StreamsError> {
        let Merge { queued, inputs } = &self.merge;
        for ((source, queue), input) in self.sources.iter_mut().zip(&queued.queues).zip(inputs) {
            let is_full = match &input.buffer {
                Some(buffer) => buffer.count() > records_max && !buffer.must_read_on(),
                None if input.snapshots.is_some() && source.batches >= BATCHES_MAX => {
                    !queue.records.is_empty()
                }
                None => queue.records.len() > records_max,
            };
            match (std::mem::replace(&mut source.is_paused, is_full), is_full) {
                (false, true) => consumer.pause(&source.partition)?,
                (true, false) => consumer.resume(&source.partition)?,
                _ => {}
            }
        }
        Ok(())
    }
}
