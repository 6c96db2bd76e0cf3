//! Tracks the records of one partition that the application has received but not finished. No commit may pass them,
//! wherever the position moves meanwhile.

use std::collections::{BTreeMap, VecDeque};

/// The capacity that a partition keeps between polls, so that polling single records allocates nothing.
const POLLED_CAPACITY_KEPT: usize = 4;

/// The unfinished records of a partition.
#[derive(Clone, Debug, Default)]
pub(super) struct InProgress {
    /// The offsets from the last poll that have no ack, in ascending order. The next poll finishes them.
    pub polled: VecDeque<i64>,
    /// The offsets with an open ack, each with the partition's `held_since` at the time of the ack's creation.
    pub held: BTreeMap<i64, u64>,
    /// A forward seek has skipped the acks from before this generation. If they fail, the seek still stands.
    pub skipped_before: u64,
    /// The lowest offset that failed while the position was being looked up. Reading resumes there at the latest.
    pub failed: Option<i64>,
    /// The lowest offset that the worker loop has left to the partition's next owner.
    pub handed_over: Option<i64>,
}

impl InProgress {
    pub(super) fn first(&self) -> Option<i64> {
        let firsts = [self.polled.front(), self.held.keys().next(), self.handed_over.as_ref()];
        firsts.into_iter().flatten().min().copied()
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
        self.held.get(&offset) == Some(&generation) && self.held.remove(&offset).is_some()
    }

    /// Forgets the records from `offset` on, because they will be delivered again. Acks from after the last seek stay.
    pub(super) fn restart_at(&mut self, offset: i64, held_since: u64) {
        self.polled.retain(|&polled| polled < offset);
        self.held.retain(|&held, &mut generation| held < offset || generation == held_since);
    }
}
