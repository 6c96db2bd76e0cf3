//! The view that an operator has of its task: forwarding, sending, and the error rule.

use super::{Dropped, Host, Route, Slot, State};
use crate::data::{Header, RawRecord};
use crate::error::{Failure, Flow, TaskError};
use crate::graph::{Node, Plan};
use std::any::Any;
use std::mem::replace;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A task frees a larger buffer after use.
const SPARE_BUFFER_BYTES_MAX: usize = 256 << 10;
/// An error may quote its input. This cut keeps a dead letter near the size of its record.
const REASON_CHARS_MAX: usize = 1_000;

/// The input that caused the current work. Results get its headers.
#[derive(Clone, Copy)]
pub(crate) struct Origin<'a> {
    /// `None` in a timer.
    pub topic: Option<usize>,
    pub offset: i64,
    pub record: RawRecord<'a>,
}

pub(crate) struct Cx<'a> {
    pub plan: &'a Plan,
    pub state: &'a mut State,
    pub(super) host: &'a mut dyn Host,
    pub origin: Origin<'a>,
    /// The timestamp of the current record. It is never negative behind a source.
    pub time: i64,
    pub(super) node: usize,
}

impl<'a> Cx<'a> {
    pub(super) fn new(plan: &'a Plan, state: &'a mut State, host: &'a mut dyn Host) -> Self {
        let origin = Origin { topic: None, offset: -1, record: RawRecord::default() };
        Self { plan, state, host, origin, time: 0, node: 0 }
    }

    /// The same place in the graph, with another record.
    #[inline]
    pub fn caused_by<'b>(&'b mut self, origin: Origin<'b>) -> Cx<'b> {
        Cx {
            plan: self.plan,
            state: self.state,
            host: self.host,
            origin,
            time: origin.record.timestamp,
            node: self.node,
        }
    }

    /// The same record, with another timestamp.
    #[inline]
    pub fn at(&mut self, time: i64) -> Cx<'_> {
        Cx { time, ..self.caused_by(self.origin) }
    }

    #[inline]
    pub fn node(&self) -> &'a Node {
        &self.plan.nodes[self.node]
    }

    pub fn slot(&mut self) -> &mut Slot {
        &mut self.state.slots[self.node]
    }

    pub fn topic_name(&self) -> Option<&'a str> {
        self.origin.topic.map(|topic| self.plan.topics[topic].name.as_str())
    }

    /// A source accepts a record with this timestamp.
    #[inline]
    pub fn accept(&mut self, time: i64) -> Flow {
        if time < 0 {
            return Err(TaskError::new(
                Failure::Decode,
                format_args!("the timestamp {time} is negative"),
            ));
        }
        // No operator has seen the record yet, so the caches can forward.
        if time > self.state.cache_until {
            self.empty_caches();
            self.state.is_rejected = false;
        }
        self.time = time;
        self.state.stream_time = self.state.stream_time.max(time);
        Ok(())
    }

    /// Gives the largest timestamp that this node has seen, the current one included, or the low watermark.
    pub fn observe(&mut self) -> i64 {
        let time = &mut self.state.times[self.node];
        *time = self.time.max(*time);
        self.state.low_watermark.max(*time)
    }

    /// Counts a record that lacks a key or a value.
    pub fn drop_record(&mut self) -> Flow {
        self.state.dropped += 1;
        self.report_drop(false);
        Ok(())
    }

    /// Counts a normal event that Java counts as a drop. The host does not hear of it.
    pub fn count_drop(&mut self) -> Flow {
        self.state.dropped += 1;
        Ok(())
    }

    /// Counts a record for a window that has closed.
    pub fn drop_late(&mut self) -> Flow {
        self.state.dropped += 1;
        self.report_late();
        Ok(())
    }

    /// Tells the host once for each record, however many windows it misses.
    pub fn report_late(&mut self) {
        if !replace(&mut self.state.is_late, true) {
            self.report_drop(true);
        }
    }

    /// Tells the host, without a change to Java's count.
    pub fn report_drop(&mut self, is_late: bool) {
        let dropped = Dropped {
            is_late,
            node: &self.node().name,
            topic: self.topic_name(),
            partition: self.state.partition,
            offset: self.origin.offset,
            timestamp: self.time,
            stream_time: self.state.stream_time,
        };
        self.host.dropped(&dropped);
    }

    /// Gives the item to all children. It fails only if the task has failed.
    pub fn forward<I: Clone + 'static>(&mut self, item: I) -> Flow {
        if let Some((last, others)) = self.node().children.split_last() {
            for child in others {
                self.call(*child, &mut Some(item.clone()));
            }
            self.call(*last, &mut Some(item));
        }
        self.outcome()
    }

    pub fn call(&mut self, node: usize, input: &mut dyn Any) {
        if let Some(step) = &self.plan.nodes[node].step {
            self.guard_in(node, |cx| step(cx, input));
        }
    }

    /// Applies the error rule to `work` alone, so that the caller can finish its own changes.
    pub fn guard(&mut self, work: &mut dyn FnMut(&mut Self) -> Flow) -> Flow {
        self.guard_in(self.node, work);
        self.outcome()
    }

    pub(super) fn guard_in(&mut self, node: usize, work: impl FnOnce(&mut Self) -> Flow) {
        if self.state.failed.is_some() {
            return;
        }
        let caller = replace(&mut self.node, node);
        match catch_unwind(AssertUnwindSafe(|| work(self))) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => self.handle(error),
            Err(payload) => self.handle(TaskError::panicked(payload)),
        }
        self.node = caller;
    }

    #[cold]
    fn handle(&mut self, mut error: TaskError) {
        if self.state.failed.is_some() {
            return;
        }
        let (Origin { offset, record, .. }, partition) = (self.origin, self.state.partition);
        let node = self.node();
        error.0.reason = error.0.reason.chars().take(REASON_CHARS_MAX).collect();
        error.0.place = self.place();
        let skips = match error.kind() {
            Failure::Store | Failure::Unavailable => false,
            Failure::Rejected => self.skips_rejected(&mut error),
            _ => self.plan.skips_errors,
        };
        let never_started = node.wake.is_some() && self.state.timers.starting == Some(self.node);
        if !skips || self.state.in_host || never_started {
            self.state.failed = Some(error);
            return;
        }
        self.state.dropped += 1;
        self.state.is_rejected |= error.kind() == Failure::Rejected;
        self.host.skipped(&error);
        let Some(topic) = self.plan.dead_letters else { return };
        let facts = [
            ("exception", Some(format!("headwater_streams::Failure::{:?}", error.kind()))),
            ("message", Some(error.0.reason.clone())),
            ("stacktrace", Some(error.to_string())),
            ("topic", self.topic_name().map(str::to_owned)),
            ("partition", Some(partition.to_string())),
            ("offset", Some(offset.to_string())),
        ];
        let facts = facts.map(|(name, value)| Header {
            name: format!("__streams.errors.{name}"),
            value: value.map(String::into_bytes),
        });
        let timestamp = if self.time < 0 { self.state.wall_time } else { self.time };
        let letter = RawRecord { headers: &[record.headers, &facts].concat(), timestamp, ..record };
        self.send_dead_letter(topic, letter);
    }

    /// The start of an error's text. It names the operator and its input.
    pub(super) fn place(&self) -> String {
        let (node, partition, offset) =
            (&self.node().name, self.state.partition, self.origin.offset);
        match self.topic_name() {
            Some(topic) => format!("{node} failed at offset {offset} of {topic}-{partition}: "),
            None => format!("{node} failed in partition {partition}: "),
        }
    }

    /// Writes a change of a table to the partition of its key. No rule skips it, because later changes build on it.
    pub fn send(&mut self, topic: usize, key: Option<&[u8]>, value: Option<&[u8]>) {
        self.send_change(topic, key.map_or(Route::Any, Route::Key), key, value);
    }

    /// As [`send`](Self::send), to another partition.
    pub fn send_change(
        &mut self,
        topic: usize,
        route: Route<'_>,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) {
        let headers = self.origin.record.headers;
        self.send_or_fail(topic, route, RawRecord { key, value, timestamp: self.time, headers });
    }

    pub fn send_to(
        &mut self,
        topic: usize,
        route: Route<'_>,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) {
        let record =
            RawRecord { key, value, timestamp: self.time, headers: self.origin.record.headers };
        match self.check(topic, record) {
            Ok(()) => self.send_record(topic, route, record),
            Err(error) => self.handle(error),
        }
    }

    pub(super) fn send_record(&mut self, topic: usize, route: Route<'_>, record: RawRecord<'_>) {
        if self.state.failed.is_none() {
            self.state.in_host = true;
            self.host.send(topic, route, record);
            self.state.in_host = false;
        }
    }

    /// Lends empty buffers that keep their memory between records.
    pub fn with_buffers<const N: usize, R>(
        &mut self,
        work: impl FnOnce(&mut Self, &mut [Vec<u8>; N]) -> R,
    ) -> R {
        let mut buffers =
            std::array::from_fn(|_| self.state.spare_buffers.pop().unwrap_or_default());
        let result = work(self, &mut buffers);
        for mut buffer in buffers {
            if buffer.capacity() <= SPARE_BUFFER_BYTES_MAX {
                buffer.clear();
                self.state.spare_buffers.push(buffer);
            }
        }
        result
    }

    #[inline]
    pub fn outcome(&self) -> Flow {
        self.state.failed.as_ref().map_or(Ok(()), |error| Err(error.clone()))
    }

    /// Ends a piece of work. No operator is running, so the caches can forward.
    pub(super) fn finish(&mut self) -> Flow {
        self.state.is_late = false;
        if self.state.cache_bytes + self.state.buffered_bytes > self.state.cache_bytes_max {
            self.flush_buffers();
        }
        self.outcome()
    }

    pub fn set_buffered(&mut self, bytes: usize) {
        let before = self.state.buffered.insert(self.node, bytes).unwrap_or(0);
        self.state.buffered_bytes = self.state.buffered_bytes + bytes - before;
    }

    pub fn set_busy(&mut self, is_busy: bool) {
        match is_busy {
            true => self.state.busy.insert(self.node),
            false => self.state.busy.remove(&self.node),
        };
    }

    /// Empties the processors' buffers, parents first, and the caches. Each of them may refill the other.
    pub(super) fn flush_buffers(&mut self) {
        loop {
            while let Some((&node, _)) = self.state.buffered.first_key_value() {
                self.flush_buffer(node);
            }
            self.empty_caches();
            if self.state.buffered.is_empty() {
                return;
            }
        }
    }

    /// The results get the stream time, unless a record from the future has set it.
    pub(super) fn flush_buffer(&mut self, node: usize) {
        self.state.buffered_bytes -= self.state.buffered.remove(&node).unwrap_or(0);
        if let Some(flush) = &self.plan.nodes[node].flush {
            let time = self.state.stream_time.min(self.state.wall_time).max(0);
            self.at(time).guard_in(node, |cx| flush(cx, &mut Some(())));
        }
    }
}
