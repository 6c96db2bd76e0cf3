//! A sorted list of ranges of offsets that do not overlap. Beyond its limit it merges neighbours, and loses none.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::ops::{Not, Range};

/// The list merges gaps to stay at this number. It never merges those of different partitions or generations.
pub(crate) const GAPS_MAX: usize = 1_000;
/// The end of a gap whose last offset is unknown.
pub(crate) const NO_END: i64 = i64::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reason {
    Retention,
    Compaction,
    DeadLetter,
    OffsetReset,
    TopicDeleted,
    DamagedFile,
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Gap {
    pub partition: i32,
    pub generation: i64,
    pub start: i64,
    #[serde(serialize_with = "write_end", deserialize_with = "read_end")]
    pub end: i64,
    pub reason: Reason,
    /// The table may have some of these offsets.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_merged: bool,
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_accepted: bool,
}

fn write_end<S: Serializer>(end: &i64, serializer: S) -> Result<S::Ok, S::Error> {
    Some(*end).filter(|it| *it != NO_END).serialize(serializer)
}

fn read_end<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or(NO_END))
}

impl Gap {
    pub fn new(partition: i32, generation: i64, offsets: Range<i64>, reason: Reason) -> Self {
        let Range { start, end } = offsets;
        Self { partition, generation, start, end, reason, is_merged: false, is_accepted: false }
    }

    pub fn offsets(&self) -> Range<i64> {
        self.start..self.end
    }

    pub fn contains(&self, offset: i64) -> bool {
        self.offsets().contains(&offset)
    }

    /// The part within these offsets, unless it is empty.
    pub fn clip(&self, offsets: Range<i64>) -> Option<Self> {
        let (start, end) = (self.start.max(offsets.start), self.end.min(offsets.end));
        (start < end).then_some(Self { start, end, ..*self })
    }

    fn log(&self) -> (i32, i64) {
        (self.partition, self.generation)
    }

    /// The harm of a merge with the next gap, if they can be merged.
    fn distance(&self, next: &Self) -> Option<(bool, bool, u64)> {
        let offsets = next.start.abs_diff(self.end);
        (self.log() == next.log() && next.end != NO_END).then_some((
            self.is_accepted != next.is_accepted,
            self.reason != next.reason,
            offsets,
        ))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct GapList(Vec<Gap>);

impl GapList {
    pub fn iter(&self) -> impl Iterator<Item = &Gap> {
        self.0.iter()
    }

    /// The places of the gaps that overlap these offsets.
    fn find(&self, log: (i32, i64), offsets: &Range<i64>) -> Range<usize> {
        let first = self.0.partition_point(|it| (it.log(), it.end) <= (log, offsets.start));
        first..self.0.partition_point(|it| (it.log(), it.start) < (log, offsets.end)).max(first)
    }

    /// The parts of the gaps within these offsets.
    pub fn within(&self, partition: i32, generation: i64, offsets: Range<i64>) -> Vec<Gap> {
        let found = self.0.get(self.find((partition, generation), &offsets)).unwrap_or_default();
        found.iter().filter_map(|it| it.clip(offsets.clone())).collect()
    }

    pub fn covers(&self, partition: i32, generation: i64, offsets: Range<i64>) -> bool {
        let parts = self.within(partition, generation, offsets.clone());
        let sum: u64 = parts.iter().map(|it| it.end.abs_diff(it.start)).sum();
        offsets.is_empty() || sum == offsets.end.abs_diff(offsets.start)
    }

    /// It overrides the gaps that it overlaps. An empty one changes nothing.
    pub fn add(&mut self, gap: Gap) {
        self.replace(gap.partition, gap.generation, gap.offsets(), vec![gap]);
    }

    /// Makes `gaps` the only ones within these offsets. They must not overlap each other.
    pub fn replace(
        &mut self,
        partition: i32,
        generation: i64,
        offsets: Range<i64>,
        gaps: Vec<Gap>,
    ) {
        if offsets.is_empty() {
            return;
        }
        let found = self.find((partition, generation), &offsets);
        // The neighbours take part, because they may join a new gap.
        let places = found.start.saturating_sub(1)..self.0.len().min(found.end + 1);
        let mut new = Vec::from_iter(gaps.iter().filter_map(|it| it.clip(offsets.clone())));
        for old in self.0.get(places.clone()).unwrap_or_default() {
            match old.log() == (partition, generation) {
                true => new.extend(
                    [0..offsets.start, offsets.end..NO_END]
                        .into_iter()
                        .filter_map(|it| old.clip(it)),
                ),
                false => new.push(*old),
            }
        }
        new.sort_unstable_by_key(|it| (it.log(), it.start));
        join(&mut new);
        let before = self.0.len();
        self.0.splice(places, new);
        // A long series of additions does not pay for a merge each time.
        if self.0.len() / GAPS_MAX > before.max(GAPS_MAX) / GAPS_MAX {
            self.shrink();
        }
    }

    /// Merges the closest neighbours until the list is within its limit.
    pub fn shrink(&mut self) {
        let pairs = self.0.iter().zip(self.0.iter().skip(1)).enumerate();
        let mut pairs =
            Vec::from_iter(pairs.filter_map(|(at, it)| Some((it.0.distance(it.1)?, at + 1))));
        pairs.sort_unstable();
        pairs.truncate(self.0.len().saturating_sub(GAPS_MAX));
        let merged = std::collections::BTreeSet::from_iter(pairs.into_iter().map(|it| it.1));
        let mut at = 0;
        self.0.dedup_by(|next, gap| {
            at += 1;
            let merges = merged.contains(&at);
            if merges {
                gap.is_merged |= next.is_merged || gap.end < next.start;
                gap.reason = if gap.reason == next.reason { gap.reason } else { Reason::Unknown };
                (gap.end, gap.is_accepted) = (next.end, gap.is_accepted && next.is_accepted);
            }
            merges
        });
    }

    pub fn accept(&mut self) {
        self.0.iter_mut().for_each(|it| it.is_accepted = true);
        join(&mut self.0);
    }

    pub fn forget_accepted(&mut self, partition: i32, generation: i64) {
        self.0.retain(|it| !it.is_accepted || it.log() != (partition, generation));
    }
}

/// Joins the neighbours that touch, and differ in nothing else.
fn join(gaps: &mut Vec<Gap>) {
    gaps.dedup_by(|next, gap| {
        let joins = *next == Gap { start: gap.end, end: next.end, ..*gap };
        if joins {
            gap.end = next.end;
        }
        joins
    });
}
