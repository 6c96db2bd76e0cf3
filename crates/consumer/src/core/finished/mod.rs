//! Tracks the finished records beyond a partition's committed offset, so that its next owner does not repeat them.
//!
//! Only the worker loop lists its records, because only it keeps each key's order. Any consumer skips the records that
//! an earlier owner has listed, and passes that list on. In doubt a list is void, and its records are delivered again.

#![cfg_attr(not(feature = "net"), allow(dead_code))]

mod list;

pub(crate) use list::FinishedList;

use super::record::Record;
use headwater_types::TopicId;
use list::Range;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The finished records of a partition since its position was last set.
#[derive(Clone, Debug, Default)]
pub(super) struct Finished {
    /// The list of the commit at which reading began.
    inherited: Option<Arc<FinishedList>>,
    /// The offset at which reading began.
    start: i64,
    /// The first known offset of each leader epoch.
    epochs: BTreeMap<i64, i32>,
    /// The leader epoch of the last delivered record.
    epoch: Option<i32>,
    newest_timestamp: i64,
}

impl Finished {
    pub(super) fn starting_at(start: i64) -> Self {
        Self { start, ..Self::default() }
    }

    pub(super) fn inherit(&mut self, list: FinishedList) {
        for range in &list.ranges {
            self.note_epoch(range.start, range.epoch);
        }
        self.newest_timestamp = list.newest_timestamp;
        self.inherited = Some(Arc::new(list));
    }

    /// The list of the records to skip in a fetch from `offset`. A list of another topic id is dropped.
    pub(super) fn list_for_fetch(
        &mut self,
        topic_id: TopicId,
        offset: i64,
    ) -> Option<Arc<FinishedList>> {
        if self.inherited.as_ref().is_some_and(|list| list.topic_id != topic_id) {
            *self = Self::starting_at(offset);
        }
        self.inherited.clone().filter(|list| offset < list.end())
    }

    /// Notes records that the worker loop has received. No list will have an offset below `committable`.
    pub(super) fn note_delivered(&mut self, records: &[Record], committable: i64) {
        for record in records {
            self.newest_timestamp = self.newest_timestamp.max(record.timestamp());
            if self.epoch.replace(record.leader_epoch()) != Some(record.leader_epoch()) {
                self.note_epoch(record.offset(), record.leader_epoch());
            }
        }
        while self.epochs.keys().nth(1).is_some_and(|&second| second <= committable) {
            self.epochs.pop_first();
        }
    }

    fn note_epoch(&mut self, offset: i64, epoch: i32) {
        if self.epochs.range(..=offset).next_back().is_none_or(|(_, &known)| known != epoch) {
            self.epochs.insert(offset, epoch);
        }
    }

    pub(super) fn inherited(&self) -> Option<&FinishedList> {
        self.inherited.as_deref()
    }

    /// Lists the records before `processed` that are not in the ascending `unfinished`, and the inherited ones after it.
    pub(super) fn list(
        &self,
        topic_id: TopicId,
        unfinished: &[i64],
        processed: i64,
    ) -> FinishedList {
        let unfinished = unfinished.iter().copied().filter(|&offset| offset < processed);
        let (mut ranges, mut start) = (Vec::new(), self.start);
        for end in unfinished.chain([processed]) {
            self.split_by_epoch(start, end, &mut ranges);
            start = start.max(end.saturating_add(1));
        }
        let inherited = self.inherited.iter().filter(|list| list.topic_id == topic_id);
        let inherited = inherited.flat_map(|list| &list.ranges);
        for range in inherited.filter(|range| range.end > processed) {
            ranges.push(Range { start: range.start.max(processed), ..*range });
        }
        FinishedList { topic_id, newest_timestamp: self.newest_timestamp, ranges }
    }

    /// Adds `start..end` to `ranges`, without the offsets before the first known record.
    fn split_by_epoch(&self, start: i64, mut end: i64, ranges: &mut Vec<Range>) {
        let index = ranges.len();
        for (&first, &epoch) in self.epochs.range(..end).rev() {
            if start < end {
                ranges.insert(index, Range { start: first.max(start), end, epoch });
            }
            end = first;
        }
    }

    /// How many more records the worker loop may take, so that the list stays within `chars_max`. It has `unfinished`
    /// ones in `span`.
    pub(super) fn room(
        &self,
        chars_max: usize,
        span: std::ops::Range<i64>,
        unfinished: usize,
    ) -> usize {
        // Within the last owner's list, one more record always fits.
        let listed = self.inherited.as_ref().map_or(0, |list| list.end().saturating_sub(span.end));
        let length = span.end.abs_diff(span.start);
        let capacity = list::capacity(chars_max, length, unfinished, self.epochs.len());
        capacity.saturating_sub(unfinished).max(usize::from(listed > 0))
    }
}
