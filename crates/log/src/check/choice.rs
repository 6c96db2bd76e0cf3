//! Decides which intact batches in a damaged segment belong to the log.
//!
//! A misdirected write may have overwritten batches with other intact batches. The log is taken to be the longest
//! sequence of batches whose offsets ascend with their positions. On a tie, the sequence with more offsets wins. The
//! other batches are copies, or have wrong offsets.

use crate::log::ScannedBatch;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// A batch's byte range, offsets and leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BatchLocation {
    pub position: u64,
    /// The position after its last byte.
    pub end: u64,
    pub base: i64,
    pub last: i64,
    /// The leader epoch in its header, which the checksum does not cover.
    pub epoch: i32,
}

impl BatchLocation {
    pub fn of(found: &ScannedBatch) -> Self {
        let head = &found.head;
        Self {
            position: found.position,
            end: found.end(),
            base: head.base,
            last: head.last,
            epoch: head.epoch,
        }
    }
}

/// The batches that belong to the log, sorted by position.
#[derive(Clone, Debug, Default)]
pub(super) struct ChosenBatches {
    locations: Vec<BatchLocation>,
}

impl ChosenBatches {
    /// Chooses the batches that belong to the log. `all` is sorted by position. Byte ranges may overlap, because a
    /// misplaced copy may end inside the next batch without changing any of that batch's bytes.
    pub fn of(all: Vec<BatchLocation>) -> Self {
        if all.is_sorted_by(|a, b| a.last < b.base && a.end <= b.position) {
            return Self { locations: all };
        }
        // Find the best subsequence of batches with ascending offsets. Batches must not overlap in the file, so each
        // candidate subsequence waits in a heap until the scan has passed its last byte.
        let mut lasts: Vec<i64> = all.iter().map(|location| location.last).collect();
        lasts.sort_unstable();
        let rank = |offset: i64| lasts.partition_point(|last| *last < offset);
        let mut runs = BestRuns(vec![None; all.len()]);
        let mut before: Vec<Option<usize>> = Vec::with_capacity(all.len());
        let mut waiting: BinaryHeap<Reverse<(u64, usize, Run)>> = BinaryHeap::new();
        for (at, location) in all.iter().enumerate() {
            while let Some(Reverse((end, rank, run))) = waiting.peek().copied()
                && end <= location.position
            {
                waiting.pop();
                runs.add(rank, run);
            }
            let earlier = runs.best(rank(location.base));
            before.push(earlier.map(|run| run.ends_with.0));
            waiting.push(Reverse((
                location.end,
                rank(location.last),
                Run::extended(earlier, location, at),
            )));
        }
        while let Some(Reverse((_, rank, run))) = waiting.pop() {
            runs.add(rank, run);
        }
        let mut next = runs.best(all.len()).map(|run| run.ends_with.0);
        let mut locations = Vec::new();
        while let Some(at) = next {
            locations.extend(all.get(at));
            next = before.get(at).copied().flatten();
        }
        locations.reverse();
        Self { locations }
    }

    /// Whether this scanned batch is part of the chosen sequence.
    pub fn contains(&self, found: &ScannedBatch) -> bool {
        self.first_from(found.position)
            .is_some_and(|location| *location == BatchLocation::of(found))
    }

    /// The first chosen batch at or after `position`.
    pub fn first_from(&self, position: u64) -> Option<&BatchLocation> {
        self.all_from(position).first()
    }

    /// All chosen batches at or after `position`.
    pub fn all_from(&self, position: u64) -> &[BatchLocation] {
        let at = self.locations.partition_point(|location| location.position < position);
        self.locations.get(at..).unwrap_or_default()
    }
}

/// A sequence of batches with ascending offsets. The sequence with more batches ranks higher. Ties go to the one that
/// covers more offsets, and then to the one that ends earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Run {
    batches: usize,
    offsets: i64,
    /// The index of the sequence's last batch, reversed so that an earlier end ranks higher.
    ends_with: Reverse<usize>,
}

impl Run {
    fn extended(earlier: Option<Self>, location: &BatchLocation, at: usize) -> Self {
        let (batches, offsets) = earlier.map_or((0, 0), |run| (run.batches, run.offsets));
        let own = location.last.saturating_sub(location.base).saturating_add(1);
        let offsets = offsets.saturating_add(own);
        Self { batches: batches + 1, offsets, ends_with: Reverse(at) }
    }
}

/// A Fenwick tree that finds the best sequence of batches ending before a given offset. It is indexed by the rank of
/// each sequence's last offset.
struct BestRuns(Vec<Option<Run>>);

impl BestRuns {
    fn add(&mut self, rank: usize, run: Run) {
        let mut at = rank + 1;
        while let Some(best) = self.0.get_mut(at - 1) {
            *best = (*best).max(Some(run));
            at += at & at.wrapping_neg();
        }
    }

    /// The best sequence whose last offset has a rank less than `below`.
    fn best(&self, below: usize) -> Option<Run> {
        let mut best = None;
        let mut at = below;
        while at > 0 {
            best = best.max(self.0.get(at - 1).copied().flatten());
            at -= at & at.wrapping_neg();
        }
        best
    }
}

/// Whether a batch's epoch is an outlier, given the epochs of the following batches in `behind`. Epochs never decrease,
/// so it is one if the longest non-decreasing subsequence is longer without it. On a tie, it is an outlier unless a
/// following batch has the same epoch.
pub(super) fn is_out_of_order(epoch: i32, behind: &[i32]) -> bool {
    let with = longest_ascending_len(behind.iter().copied().filter(|next| *next >= epoch)) + 1;
    let without = longest_ascending_len(behind.iter().copied());
    without > with || without == with && !behind.contains(&epoch)
}

/// The length of the longest non-decreasing subsequence.
fn longest_ascending_len(epochs: impl Iterator<Item = i32>) -> usize {
    // For each length, the lowest last epoch of a subsequence of that length.
    let mut ends: Vec<i32> = Vec::new();
    for epoch in epochs {
        let at = ends.partition_point(|end| *end <= epoch);
        match ends.get_mut(at) {
            Some(end) => *end = epoch,
            None => ends.push(epoch),
        }
    }
    ends.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(bases: &[i64]) -> Vec<i64> {
        let location = |(at, base): (usize, &i64)| BatchLocation {
            position: at as u64 * 100,
            end: at as u64 * 100 + 100,
            base: *base,
            last: base + 1,
            epoch: 0,
        };
        let chosen = ChosenBatches::of(bases.iter().enumerate().map(location).collect());
        chosen.locations.iter().map(|location| location.base).collect()
    }

    #[test]
    fn misplaced_copies_are_not_chosen() {
        assert_eq!(chosen(&[0, 2, 4, 10]), [0, 2, 4, 10], "a gap is none");
        assert_eq!(chosen(&[20, 22, 4, 6, 8, 20, 22]), [4, 6, 8, 20, 22]);
        assert_eq!(chosen(&[0, 0, 2, 2, 4]).len(), 3);
        assert_eq!(chosen(&[8, 6, 4]).len(), 1);
        assert_eq!(chosen(&[]), [0i64; 0]);
    }

    #[test]
    fn of_two_runs_the_one_with_more_offsets_is_chosen() {
        let three = BatchLocation { last: 20, ..location_at(100, 18) };
        // The first batch has a corrupt base offset of 20, so it overlaps the second batch (offsets 18 to 20).
        let chosen = ChosenBatches::of(vec![location_at(0, 20), three, location_at(200, 21)]);
        assert_eq!(chosen.locations, [three, location_at(200, 21)]);
    }

    fn location_at(position: u64, offset: i64) -> BatchLocation {
        BatchLocation { position, end: position + 100, base: offset, last: offset, epoch: 0 }
    }

    #[test]
    fn of_two_overlapping_batches_the_copy_is_left_out() {
        // Simulate a misplaced write: a copy of batch 4 has overwritten batch 2, and overlaps the start of batch 3.
        let all = vec![
            location_at(0, 1),
            location_at(110, 4),
            location_at(200, 3),
            location_at(300, 4),
            location_at(400, 5),
        ];
        let chosen = ChosenBatches::of(all);
        let bases: Vec<i64> = chosen.locations.iter().map(|location| location.base).collect();
        assert_eq!(bases, [1, 3, 4, 5]);
        assert_eq!(
            ChosenBatches::of(vec![location_at(0, 1), location_at(99, 2)]).locations.len(),
            1
        );
    }

    #[test]
    fn the_next_batch_is_found_by_position() {
        let chosen = ChosenBatches::of((0..5).map(|n| location_at(n * 100, n as i64)).collect());
        assert_eq!(chosen.first_from(0).unwrap().base, 0);
        assert_eq!(chosen.first_from(101).unwrap().base, 2);
        assert_eq!(chosen.first_from(401), None);
    }

    #[test]
    fn an_epoch_above_those_of_the_following_batches_is_wrong() {
        assert!(!is_out_of_order(5, &[]), "nothing speaks against it");
        assert!(!is_out_of_order(5, &[5, 6]));
        assert!(is_out_of_order(5, &[0]));
        assert!(is_out_of_order(5, &[9, 0, 0]), "the next one may be wrong as well");
        assert!(!is_out_of_order(5, &[1, 5, 6]), "only the next one is");
        assert!(!is_out_of_order(5, &[1, 5]));
        assert!(is_out_of_order(9, &[0, 5]));
    }
}
