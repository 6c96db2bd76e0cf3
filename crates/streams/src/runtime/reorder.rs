//! Sorts the records of a repartition topic's partition by their stamps, and says which of them are safe to process.
//!
//! The records of one upstream task keep their order. The buffer needs no store: a task commits the first offset that
//! it still holds, with a summary of the later records that it has processed.

use super::stamp::{Stamp, Stamps};
use super::watermark::{Partition, Snapshot, Snapshots, Upstream, Waiting};
use crate::data::Reader;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;

/// The summary must fit into `offset.metadata.max.bytes`. Beyond this many ranges the buffer stops waiting.
/// Each range takes another idle partition that gets still older records.
const RANGES_MAX: usize = 48;

/// A reader that cannot reach the end of so many polls waits for its own partition.
const POLLS_BEHIND_MAX: u64 = 10;

/// The records that a task has processed out of the log's order.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Processed(Vec<Range>);

/// All records before the offset `end` whose stamp and offset sort no later than `last`.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Range {
    last: (Stamp, i64),
    end: i64,
}

impl Processed {
    pub fn contains(&self, stamp: Stamp, offset: i64) -> bool {
        self.0.iter().any(|range| offset < range.end && (stamp, offset) <= range.last)
    }

    pub fn is_full(&self) -> bool {
        self.0.len() >= RANGES_MAX
    }

    pub fn forget_before(&mut self, offset: i64) {
        self.0.retain(|range| range.end > offset);
    }

    pub fn truncate(&mut self, end: i64) {
        self.0.iter_mut().for_each(|range| range.end = range.end.min(end));
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for Range { last: (stamp, offset), end } in &self.0 {
            stamp.write(&mut out);
            out.extend([offset.to_be_bytes(), end.to_be_bytes()].as_flattened());
        }
        out
    }

    pub fn decode(bytes: &[u8]) -> Self {
        let mut reader = Reader(bytes);
        let next = || {
            let last = (Stamp::read(&mut reader)?, reader.long().ok()?);
            Some(Range { last, end: reader.long().ok()? })
        };
        Self(std::iter::from_fn(next).collect())
    }

    fn add(&mut self, new: Range) {
        self.0.retain(|range| range.last > new.last || range.end > new.end);
        self.0.push(new);
    }
}

/// A copy of a record. The original would keep a broker's whole answer in memory.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Held {
    pub stamp: Stamp,
    pub offset: i64,
    pub timestamp: i64,
    pub bytes: Box<[u8]>,
}

impl Held {
    /// The time by which it competes with the records of other topics.
    pub fn time(&self) -> i64 {
        if self.stamp == Stamp::MIN { self.timestamp } else { self.stamp.time }
    }
}

pub(crate) struct ReorderBuffer {
    at: Partition,
    /// The index of the subtopology that writes the topic.
    writer: usize,
    records: BinaryHeap<Reverse<Held>>,
    /// The offset behind the last record that has come.
    end: i64,
    /// The largest watermark in a header.
    watermark: Stamp,
    /// The time of the last stamp of each upstream task.
    times: BTreeMap<i32, i64>,
    snapshots: Snapshots,
    /// The upstream tasks that can hold a record back, by stamp. `None` until that is known.
    limits: Option<Vec<Upstream>>,
    has_new_records: bool,
    is_behind: bool,
    /// The partition to wait for until all tasks are known to use watermarks.
    suspended_for: Option<Partition>,
}

impl ReorderBuffer {
    pub fn new(at: Partition, writer: usize) -> Self {
        Self {
            at,
            writer,
            records: BinaryHeap::new(),
            end: 0,
            watermark: Stamp::MIN,
            times: BTreeMap::new(),
            snapshots: Snapshots::default(),
            limits: None,
            has_new_records: false,
            is_behind: false,
            suspended_for: Some(at),
        }
    }

    /// Takes the header of each record in the log's order, also of one that was processed before.
    pub fn note(&mut self, offset: i64, Stamps { own, watermark }: Stamps) {
        (self.end, self.has_new_records) = (offset + 1, true);
        self.watermark = self.watermark.max(watermark);
        self.times.insert(own.partition, own.time);
    }

    pub fn push(&mut self, record: Held) {
        self.records.push(Reverse(record));
    }

    /// All records before `position` must have come.
    pub fn update(&mut self, newest: &Arc<Snapshot>, position: i64) {
        let at = self.at;
        let has_changed = self.snapshots.update(newest, at, position);
        self.suspended_for = if newest.poll == 0 { Some(at) } else { newest.without_watermarks };
        self.is_behind =
            self.snapshots.next.as_ref().is_some_and(|it| newest.poll > it.poll + POLLS_BEHIND_MAX);
        if std::mem::take(&mut self.has_new_records) || has_changed {
            self.limits = self.find_limits();
        }
    }

    fn find_limits(&self) -> Option<Vec<Upstream>> {
        let mut tasks = self.snapshots.current.as_ref()?.tasks.get(&self.writer)?.clone();
        for Upstream { stamp, .. } in &mut tasks {
            stamp.time =
                self.times.get(&stamp.partition).map_or(stamp.time, |it| stamp.time.max(*it));
        }
        tasks.sort_unstable_by_key(|task| task.stamp);
        tasks.dedup_by(|later, earlier| later.caught_up.poll >= earlier.caught_up.poll);
        Some(tasks)
    }

    /// Names the partition to wait for, if a smaller stamp may still come here.
    pub fn blocker(&self, stamp: Stamp, record: Waiting) -> Option<Partition> {
        if self.suspended_for.is_some() || stamp <= self.watermark {
            return self.suspended_for;
        }
        let Some(limits) = &self.limits else { return Some(self.at) };
        let mut earlier = limits.iter().take_while(|task| task.stamp < stamp);
        let task = earlier.find(|task| !task.caught_up.is_after(record))?;
        Some(if self.is_behind { self.at } else { task.behind })
    }

    /// Whether there is a first record, and no record can come before it.
    pub fn is_ready(&self) -> bool {
        let waiting = |offset| Waiting { at: self.at, offset, later_poll: u64::MAX };
        self.first().is_some_and(|it| self.blocker(it.stamp, waiting(it.offset)).is_none())
    }

    /// Whether only further records can make the first one safe.
    pub fn must_read_on(&self) -> bool {
        self.suspended_for.is_none() && !self.is_ready()
    }

    /// The log has lost its records from this offset on.
    pub fn truncate(&mut self, end: i64) {
        self.records.retain(|it| it.0.offset < end);
        *self = Self {
            records: std::mem::take(&mut self.records),
            end,
            ..Self::new(self.at, self.writer)
        };
    }

    pub fn first(&self) -> Option<&Held> {
        self.records.peek().map(|it| &it.0)
    }

    pub fn pop(&mut self, processed: &mut Processed) -> Option<Held> {
        let Reverse(record) = self.records.pop()?;
        processed.add(Range { last: (record.stamp, record.offset), end: self.end });
        Some(record)
    }

    pub fn count(&self) -> usize {
        self.records.len()
    }

    /// It visits all records.
    pub fn lowest_offset(&self) -> Option<i64> {
        self.records.iter().map(|it| it.0.offset).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn even_a_record_without_a_stamp_waits_for_a_copy_without_watermarks() {
        let mut buffer = ReorderBuffer::new((1, 0), 0);
        for (poll, without_watermarks) in [(1, Some((0, 3))), (2, None)] {
            buffer
                .update(&Arc::new(Snapshot { poll, without_watermarks, ..Snapshot::default() }), 0);
            let record = Waiting { at: (1, 0), offset: 0, later_poll: 9 };
            assert_eq!(buffer.blocker(Stamp::MIN, record), without_watermarks);
        }
    }

    proptest! {
        #[test]
        fn restarts_neither_repeat_nor_lose_a_record(
            log in prop::collection::vec((0..8_i64, 0..3_i32), 0..40),
            steps in prop::collection::vec(0..8_u8, 0..200),
        ) {
            let (mut buffer, mut processed) = (ReorderBuffer::new((0, 0), 0), Processed::default());
            let (mut offset, mut taken) = (0, Vec::new());
            for step in steps.into_iter().chain([0; 40]).chain([4; 40]) {
                match (step, log.get(offset as usize)) {
                    (0..4, Some(&(time, partition))) => {
                        let stamp = Stamp { time, partition };
                        buffer.note(offset, Stamps { own: stamp, ..Stamps::NONE });
                        if !processed.contains(stamp, offset) {
                            buffer.push(Held { stamp, offset, timestamp: time, bytes: [].into() });
                        }
                        offset += 1;
                    }
                    (0..7, _) => taken.extend(buffer.pop(&mut processed).map(|it| it.offset)),
                    _ => {
                        offset = buffer.lowest_offset().unwrap_or(offset);
                        processed.forget_before(offset);
                        processed = Processed::decode(&processed.encode());
                        buffer = ReorderBuffer::new((0, 0), 0);
                    }
                }
            }
            taken.sort_unstable();
            prop_assert_eq!(taken, Vec::from_iter(0..log.len() as i64));
        }
    }
}
