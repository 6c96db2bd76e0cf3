//! A task's way to its stores and to the producer. It stamps, counts and logs records on their way.

use super::output::Output;
use crate::internal::{ByteStore, Dropped, Host, RawRecord, Route, TopicKind};
use crate::net::Progress;
use crate::net::global::GlobalStore;
use crate::net::state::State;
use crate::runtime::alignment::Alignment;
use crate::runtime::stamp::{HEADER, Stamp, Stamps};
use crate::runtime::topic_limits::Outline;
use crate::{Header, TaskError};
use std::fmt::Display;

/// A task logs so many dropped records in each interval, and then the number of the others.
const DROP_LINES_MAX: u64 = 5;
const DROP_INTERVAL_MS: u64 = 10_000;

/// The memory of a record in a reorder buffer, beside its contents.
const HELD_BYTES: usize = 80;

/// What a task has sent and dropped.
pub(super) struct Traffic {
    pub alignment: Alignment,
    /// The number of tasks in the subtopology.
    pub tasks: usize,
    /// Since the last commit.
    pub counts: Progress,
    header: Header,
    drops: u64,
    drops_since_ms: u64,
}

impl Default for Traffic {
    fn default() -> Self {
        // The header counts for the size of the first record too.
        let mut header = Header::null(HEADER);
        Stamps::NONE.write(header.value.get_or_insert_default());
        Self {
            alignment: Alignment::new(0, Stamp::MIN, 0),
            tasks: 0,
            counts: Progress::default(),
            header,
            drops: 0,
            drops_since_ms: 0,
        }
    }
}

impl Traffic {
    /// Ends the interval of the log lines if that is due.
    pub fn tick(&mut self, now_ms: u64) {
        if now_ms >= self.drops_since_ms + DROP_INTERVAL_MS {
            self.drops_since_ms = now_ms;
            if let count @ 1.. = std::mem::take(&mut self.drops).saturating_sub(DROP_LINES_MAX) {
                tracing::warn!(count, "more records were late or skipped");
            }
        }
    }

    fn log_drop(&mut self, what: &dyn Display) {
        self.drops += 1;
        if self.drops <= DROP_LINES_MAX {
            tracing::warn!("{what}");
        }
    }
}

pub(super) struct TaskHost<'a> {
    pub state: &'a mut State,
    pub output: &'a mut Output,
    pub global: &'a mut GlobalStore,
    pub traffic: &'a mut Traffic,
    pub is_dirty: &'a mut bool,
}

impl Host for TaskHost<'_> {
    fn store(&mut self, store: usize) -> &mut dyn ByteStore {
        (*self.is_dirty, self.global.store) = (true, store);
        self.state.store(store).unwrap_or(self.global)
    }

    fn check(&self, topic: usize, record: RawRecord<'_>) -> Result<(), String> {
        let stamp =
            self.global.application.watermarks.stages.writer(topic).map(|_| &self.traffic.header);
        self.output.check(topic, Outline::of(record, stamp))
    }

    fn send(&mut self, topic: usize, route: Route<'_>, record: RawRecord<'_>) {
        *self.is_dirty = true;
        let application = &self.global.application;
        let Traffic { alignment, tasks, counts, header, .. } = &mut *self.traffic;
        let route = match route {
            Route::Own(own) if self.output.partitions(topic) == *tasks => Route::Partition(own),
            route => route,
        };
        if application.watermarks.stages.writer(topic).is_none() {
            let is_result = application.is_kind(topic, TopicKind::External)
                && application.plan.dead_letters != Some(topic);
            counts.records_out += u64::from(is_result);
            return self.output.send(topic, route, record);
        }
        let headers =
            record.headers.iter().flat_map(|it| [Some(it.name.as_bytes()), it.value.as_deref()]);
        let bytes: usize =
            headers.chain([record.key, record.value]).flatten().map(<[u8]>::len).sum();
        let stamps = alignment.stamp(record.timestamp, HELD_BYTES + bytes);
        stamps.write(header.value.get_or_insert_default());
        let own = std::slice::from_ref(&*header);
        let all = (!record.headers.is_empty()).then(|| [record.headers, own].concat());
        self.output.send(
            topic,
            route,
            RawRecord { headers: all.as_deref().unwrap_or(own), ..record },
        );
    }

    fn skipped(&mut self, error: &TaskError) {
        self.traffic.counts.skipped += 1;
        self.traffic.log_drop(&format_args!("skipped a record: {error}"));
    }

    fn dropped(&mut self, dropped: &Dropped<'_>) {
        let counts = &mut self.traffic.counts;
        *if dropped.is_late { &mut counts.late } else { &mut counts.skipped } += 1;
        self.traffic.log_drop(dropped);
    }
}
