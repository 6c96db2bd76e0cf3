//! Tracks the records of one partition that the application has received but not finished. No commit may pass them,
//! wherever the position moves meanwhile.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The capacity that a partition keeps between polls, so that polling single records allocates nothing.
const POLLED_CAPACITY_KEPT: usize = 4;

/// The unfinished records of a partition.
#[derive(Clone, Debug, Default)]
pub(super) struct InProgress {
    /// The offsets from the last poll that have no ack, in ascending order. The next poll finishes them.
    pub polled: VecDeque<i64>,
    /// The offsets with an open ack.
    pub held: BTreeMap<i64, Held>,
    /// A forward seek has skipped the acks from before this generation. If they fail, the seek still stands.
    pub skipped_before: u64,
    /// The lowest offset that failed while the position was being looked up. Reading resumes there at the latest.
    pub failed: Option<i64>,
    /// The offsets that the worker loop has left to the partition's next owner.
    pub handed_over: BTreeSet<i64>,
}

/// A record with an open ack.
#[derive(Clone, Copy, Debug)]
pub(super) struct Held {
    /// The partition's `held_since` at the time of the ack's creation.
    pub generation: u64,
    /// When the application got the record.
    pub polled_ms: u64,
}

impl InProgress {
    pub(super) fn first(&self) -> Option<i64> {
        let firsts = [self.polled.front(), self.held.keys().next(), self.handed_over.first()];
        firsts.into_iter().flatten().min().copied()
    }

    /// All unfinished offsets, in ascending order.
    pub(super) fn offsets(&self) -> Vec<i64> {
        let all = self.polled.iter().chain(self.held.keys()).chain(&self.handed_over);
        let mut offsets: Vec<_> = all.copied().collect();
        offsets.sort_unstable();
        offsets
    }

    pub(super) fn finish_polled(&mut self) {
        self.polled.clear();
        self.polled.shrink_to(POLLED_CAPACITY_KEPT);
    }

    /// Removes a record of the last poll. Returns whether it was there.
    pub(super) fn take_polled(&mut self, offset: i64) -> bool {
        self.polled.binary_search(&offset).is_ok_and(|index| self.polled.remove(index).is_some())
    }

    /// Removes an ack. Returns whether it was still open.
    pub(super) fn take_held(&mut self, generation: u64, offset: i64) -> bool {
        self.held.get(&offset).is_some_and(|held| held.generation == generation)
            && self.held.remove(&offset).is_some()
    }

    /// Forgets the records from `offset` on, because they will be delivered again. Acks from after the last seek stay.
    pub(super) fn restart_at(&mut self, offset: i64, held_since: u64) {
        self.polled.retain(|&polled| polled < offset);
        self.held.retain(|&at, held| at < offset || held.generation == held_since);
    }
}
