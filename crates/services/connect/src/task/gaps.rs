//! Tells the sink of a topic's table about each offset that it gets no record for.
//!
//! The sink stores its position past those offsets too. So at a start, all that the log has lost after that position is
//! missing from the table.

use super::mark::Mark;
use super::positions::named;
use super::writer::has_same_source;
use headwater_connector::internal::{Loss, Notice};
use headwater_connector::{SinkPosition, SinkTask};
use headwater_consumer::{ConsumerHandle, Record as Raw, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A task that has not read its lags for so long was held up by its sink, and its consumer has paused meanwhile.
const STALL_MIN: Duration = Duration::from_secs(5);

pub(super) struct Gaps {
    consumer: ConsumerHandle,
    partitions: BTreeMap<TopicPartition, Place>,
    lags_read: Instant,
}

struct Place {
    /// The sink knows about all offsets before this one.
    known: i64,
    /// The sink's position is here.
    passed: i64,
    /// The topic has existed while the partition was flowing, so its lag is not from before a pause.
    is_confirmed: bool,
    /// Its last known lag is 0.
    is_caught_up: bool,
}

impl Gaps {
    pub fn new(consumer: ConsumerHandle) -> Self {
        Self { consumer, partitions: BTreeMap::new(), lags_read: Instant::now() }
    }

    pub fn open(&mut self, partition: TopicPartition, next: i64) {
        let place = Place { known: next, passed: next, is_confirmed: false, is_caught_up: false };
        self.partitions.insert(partition, place);
    }

    /// Returns whether the task had just read the partition to its end.
    pub fn close(&mut self, partition: &TopicPartition) -> bool {
        self.partitions.remove(partition).is_some_and(|it| it.is_confirmed && it.is_caught_up)
    }

    pub fn read_lags(&mut self) {
        if std::mem::replace(&mut self.lags_read, Instant::now()).elapsed() > STALL_MIN {
            self.confirm(false);
        }
        for (partition, place) in &mut self.partitions {
            place.is_caught_up =
                self.consumer.lag(partition).map_or(place.is_caught_up, |it| it == 0);
        }
    }

    /// It must precede the sink's `put` of these records.
    pub fn note_records(&mut self, sink: &mut dyn SinkTask, raws: &[Raw]) {
        for raws in raws.chunk_by(has_same_source) {
            let Some(partition) = raws.first().map(Raw::source) else { continue };
            let Some(place) = self.partitions.get_mut(partition) else { continue };
            let compacted_end = self.consumer.compacted_end(partition);
            for raw in raws {
                place.skip_to(sink, partition, raw.offset(), compacted_end);
                place.known = raw.offset().saturating_add(1);
            }
        }
    }

    pub fn note_dead_letter(sink: &mut dyn SinkTask, raw: &Raw) {
        let offsets = raw.offset()..raw.offset().saturating_add(1);
        sink.notice(&named(raw.source()), Notice::Missed(offsets, Loss::DeadLetter));
    }

    /// Moves the sink's position to the consumer's. The sink must have all records that the consumer has delivered.
    /// Returns the offset at which the group must wait for the sink.
    pub fn pass(
        &mut self,
        sink: &mut dyn SinkTask,
        partition: &TopicPartition,
        mark: Mark,
    ) -> Option<i64> {
        let place = self.partitions.get_mut(partition)?;
        let first = place.passed.max(mark.taken);
        let next = self.consumer.position(partition).filter(|it| *it > first)?;
        place.skip_to(sink, partition, next, self.consumer.compacted_end(partition));
        (place.known, place.passed) = (next, next);
        let position = SinkPosition::new(next, Some(Mark { next, taken: next, ..mark }.encode()));
        sink.notice(&named(partition), Notice::Passed { first, position });
        Some(first)
    }

    pub fn needs_confirmation(&self) -> bool {
        self.partitions.values().any(|it| !it.is_confirmed)
    }

    /// Says whether the partitions flow, and their topic exists.
    pub fn confirm(&mut self, is_confirmed: bool) {
        self.partitions.values_mut().for_each(|it| it.is_confirmed = is_confirmed);
    }
}

impl Place {
    /// Any other offsets that the consumer skips are markers and aborted records.
    fn skip_to(
        &self,
        sink: &mut dyn SinkTask,
        partition: &TopicPartition,
        next: i64,
        compacted_end: i64,
    ) {
        let removed = self.known..next.min(compacted_end);
        if !removed.is_empty() {
            sink.notice(&named(partition), Notice::Missed(removed, Loss::Compaction));
        }
    }
}
