//! Chooses the records of one page from many partitions. It does no I/O.
//!
//! Kafka reads only forwards, and offsets have gaps. So the pager asks for ever longer stretches, from either end of
//! each partition. It merges the partitions by time, but keeps the order within each. The offsets that are left are
//! then one range for each partition, and the next page neither repeats nor misses a record.

use super::query::Ranges;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

/// The partitions of one round. Each may hold a page of rows until the round ends.
const PARTITIONS_MAX: usize = 64;
const STRETCH_OFFSETS_MIN: usize = 8;
const GROWTH: i64 = 4;
/// Stretches stop growing once a round has about this size, so that matches show soon. Short rounds waste the records
/// that the consumer has fetched ahead.
const ROUND_BYTES: usize = 128 << 20;

/// The place of a row: its time, partition and offset. Time and offset are negated on the way backwards.
type Rank = (i64, i32, i64);

pub(super) struct Pager<T> {
    is_backward: bool,
    rows_max: usize,
    lanes: BTreeMap<i32, Lane>,
    rows: BTreeMap<Rank, T>,
}

struct Lane {
    left: Range<i64>,
    /// The offsets of the next stretch.
    length: i64,
    /// The time in the rank of the last row. It never falls, whatever the timestamps do.
    time: i64,
}

/// The findings in one stretch.
pub(super) struct Stretch<T> {
    pub range: Range<i64>,
    /// The offset, the timestamp and the row of each match, from the oldest on.
    pub matches: VecDeque<(i64, i64, T)>,
    /// The timestamps of the first and the last record.
    pub times: Option<(i64, i64)>,
    pub bytes: usize,
}

impl<T> Pager<T> {
    /// The first round reads about `first_offsets` offsets in all.
    pub fn new(ranges: Ranges, is_backward: bool, rows_max: usize, first_offsets: usize) -> Self {
        let length = (first_offsets / ranges.len().max(1)).max(STRETCH_OFFSETS_MIN) as i64;
        let lanes =
            ranges.into_iter().map(|(at, left)| (at, Lane { left, length, time: i64::MIN }));
        Pager { is_backward, rows_max, lanes: lanes.collect(), rows: BTreeMap::new() }
    }

    /// The stretches to read next. There are none once the page is complete.
    pub fn round(&self, offline: &BTreeSet<i32>) -> BTreeMap<i32, Stretch<T>> {
        let last = self.rows.keys().next_back().filter(|_| self.rows.len() == self.rows_max);
        let open =
            self.lanes.iter().filter(|(at, it)| !it.left.is_empty() && !offline.contains(at));
        let next = open.map(|(at, lane)| {
            let Range { start, end } = lane.left;
            let (offset, range) = match self.is_backward {
                true => (1 - end, end.saturating_sub(lane.length).max(start)..end),
                false => (start, start..start.saturating_add(lane.length).min(end)),
            };
            ((lane.time, *at, offset), range)
        });
        let by_rank: BTreeMap<Rank, _> =
            next.filter(|it| last.is_none_or(|last| it.0 < *last)).collect();
        let stretch = |range| Stretch { range, matches: VecDeque::new(), times: None, bytes: 0 };
        by_rank
            .into_iter()
            .take(PARTITIONS_MAX)
            .map(|(rank, range)| (rank.1, stretch(range)))
            .collect()
    }

    /// Takes a stretch that was read. Of more matches than a page holds, it must have those that the page meets first.
    pub fn take(&mut self, partition: i32, stretch: Stretch<T>) {
        let enough_bytes = ROUND_BYTES / self.lanes.len().clamp(1, PARTITIONS_MAX);
        let Some(lane) = self.lanes.get_mut(&partition) else { return };
        let Stretch { range, matches, times, bytes } = stretch;
        // Another partition of this round may have pushed rows of this one off the page. The stretch lies behind those.
        let is_next = match self.is_backward {
            true => range.end == lane.left.end,
            false => range.start == lane.left.start,
        };
        if !is_next {
            return;
        }
        let is_full = matches.len() >= self.rows_max;
        let sign = if self.is_backward { -1 } else { 1 };
        let mut matches = Vec::from(matches);
        if self.is_backward {
            matches.reverse();
        }
        let last_match = matches.last().map(|it| it.0).filter(|_| is_full);
        match self.is_backward {
            true => lane.left.end = last_match.unwrap_or(range.start),
            false => lane.left.start = last_match.map_or(range.end, |offset| offset + 1),
        }
        for (offset, timestamp, row) in matches {
            lane.time = lane.time.max(timestamp.saturating_mul(sign));
            self.rows.insert((lane.time, partition, offset * sign), row);
        }
        if let Some((first, last)) = times.filter(|_| !is_full) {
            let reached = if self.is_backward { first } else { last };
            lane.time = lane.time.max(reached.saturating_mul(sign));
        }
        if bytes < enough_bytes {
            lane.length = lane.length.saturating_mul(GROWTH);
        }
        self.give_back_surplus();
    }

    /// Leaves the rows beyond the page to the next one.
    fn give_back_surplus(&mut self) {
        while self.rows.len() > self.rows_max
            && let Some(((_, partition, offset), _)) = self.rows.pop_last()
            && let Some(lane) = self.lanes.get_mut(&partition)
        {
            match self.is_backward {
                true => lane.left.end = 1 - offset,
                false => lane.left.start = offset,
            }
        }
    }

    pub fn is_backward(&self) -> bool {
        self.is_backward
    }

    pub fn rows_max(&self) -> usize {
        self.rows_max
    }

    pub fn rows(&self) -> impl Iterator<Item = &T> {
        self.rows.values()
    }

    /// The offsets that the page does not cover.
    pub fn left(&self) -> Ranges {
        self.lanes.iter().map(|(at, lane)| (*at, lane.left.clone())).collect()
    }
}
