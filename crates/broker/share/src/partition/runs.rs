//! The states of a share partition's offsets, as runs of consecutive offsets with the same state.

use super::Cause;
use std::ops::Range;
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    Available {
        /// How many records were acquired together in the first delivery of these offsets. It caps the size of
        /// redeliveries near the delivery limit.
        delivery_size: i64,
        /// Whether the member that last held these records released them with an acknowledgement.
        is_released: bool,
    },
    Acquired(Lock),
    Accepted,
    Archiving {
        cause: Cause,
        /// The sequence number of the first share coordinator write that includes this state.
        write: u64,
    },
    Archived,
    /// Archived, and not counted toward the in-flight window.
    Skipped,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub member: Arc<str>,
    pub acquired_ms: u64,
    pub deadline_ms: u64,
    /// How many records were acquired together in the first delivery of these offsets, as in [`State::Available`].
    pub delivery_size: i64,
}

#[derive(Clone, Debug)]
pub(super) struct Run {
    /// The consecutive offsets that share this state and delivery count. The range is never empty.
    pub offsets: Range<i64>,
    /// The delivery count, including a delivery in flight.
    pub count: i16,
    pub state: State,
}

impl Run {
    pub fn size(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }

    /// The number of offsets, as a `u64` for metrics.
    pub fn records(&self) -> u64 {
        self.size().unsigned_abs()
    }

    pub fn is_available(&self) -> bool {
        matches!(self.state, State::Available { .. })
    }

    pub fn is_archiving(&self) -> bool {
        matches!(self.state, State::Archiving { .. })
    }

    pub fn is_done(&self) -> bool {
        matches!(self.state, State::Accepted | State::Archived | State::Skipped)
    }

    pub fn lock(&self) -> Option<&Lock> {
        match &self.state {
            State::Acquired(lock) => Some(lock),
            _ => None,
        }
    }

    /// Releases the lock. Records at the delivery limit become `Archiving` instead of available; `write` is the number
    /// of the share coordinator write that will store that state.
    pub fn unlock(&mut self, is_released: bool, limit: i16, write: u64) {
        if let Some(delivery_size) = self.lock().map(|lock| lock.delivery_size) {
            self.state = if self.count < limit {
                State::Available { delivery_size, is_released }
            } else {
                State::Archiving { cause: Cause::DeliveryLimit, write }
            };
        }
    }
}

/// Contiguous ranges of offsets from `start` on, each with one state. Later offsets are not tracked yet.
#[derive(Debug)]
pub(super) struct Runs {
    start: i64,
    runs: Vec<Run>,
}

impl Runs {
    pub fn new(start: i64) -> Self {
        Self { start, runs: Vec::new() }
    }

    pub fn start(&self) -> i64 {
        self.start
    }

    /// The first offset that is not tracked yet.
    pub fn end(&self) -> i64 {
        self.runs.last().map_or(self.start, |run| run.offsets.end)
    }

    pub fn iter(&self) -> std::slice::Iter<'_, Run> {
        self.runs.iter()
    }

    /// The runs that overlap these offsets.
    pub fn overlapping(&self, offsets: Range<i64>) -> &[Run] {
        let from = self.runs.partition_point(|run| run.offsets.end <= offsets.start);
        let to = self.runs.partition_point(|run| run.offsets.start < offsets.end);
        self.runs.get(from..to).unwrap_or_default()
    }

    /// Extends the tracked offsets up to `end`, and gives the added ones this delivery count and state.
    pub fn push(&mut self, end: i64, count: i16, state: State) {
        let offsets = self.end()..end;
        if !offsets.is_empty() {
            self.runs.push(Run { offsets, count, state });
        }
    }

    /// Extends the tracked offset range up to `end`, exclusive. The added offsets are in the Available state.
    pub fn extend_to(&mut self, end: i64) {
        self.push(end, 0, State::Available { delivery_size: 0, is_released: false });
    }

    /// Calls `change` on each run (offsets with the same state) that lies inside one of the ascending `ranges`. A run
    /// that crosses a range boundary is split first. It takes one pass.
    pub fn change<T: Copy>(
        &mut self,
        ranges: impl IntoIterator<Item = (Range<i64>, T)>,
        mut change: impl FnMut(&mut Run, T),
    ) {
        let mut ranges = ranges.into_iter().peekable();
        let changed = Vec::with_capacity(self.runs.len() + 2);
        for mut rest in std::mem::replace(&mut self.runs, changed) {
            while !rest.offsets.is_empty() {
                let first = rest.offsets.start;
                while ranges.next_if(|(range, _)| range.end <= first).is_some() {}
                let (border, value) = match ranges.peek() {
                    Some((range, value)) if range.start <= first => (range.end, Some(*value)),
                    Some((range, _)) => (range.start, None),
                    None => (rest.offsets.end, None),
                };
                let mut run = rest.clone();
                run.offsets.end = border.min(rest.offsets.end);
                rest.offsets.start = run.offsets.end;
                if let Some(value) = value {
                    change(&mut run, value);
                }
                self.runs.push(run);
            }
        }
    }

    /// Iterates mutably over the offset ranges. The caller may change their states, but not their offsets.
    pub fn iter_mut(&mut self) -> std::slice::IterMut<'_, Run> {
        self.runs.iter_mut()
    }

    /// Merges adjacent offset ranges that have the same state and delivery count, and advances the start offset past
    /// the leading finished ranges. Returns whether the start offset moved.
    pub fn compact(&mut self) -> bool {
        let open = self.runs.iter().position(|run| !run.is_done()).unwrap_or(self.runs.len());
        self.start = self.runs.get(open).map_or(self.end(), |run| run.offsets.start);
        self.runs.drain(..open);
        self.runs.dedup_by(|next, kept| {
            let is_equal = next.count == kept.count && next.state == kept.state;
            if is_equal {
                kept.offsets.end = next.offsets.end;
            }
            is_equal
        });
        open > 0
    }
}
