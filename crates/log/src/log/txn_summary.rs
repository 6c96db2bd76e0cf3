//! Summarises a segment's transaction index, so that a fetch reads only the few blocks that may hold relevant aborted
//! transactions.
//!
//! Index entries are sorted by abort marker, and a fetch also needs the transactions that begin in its range but abort
//! much later. The entries' last stable offsets cannot end that search early: one open transaction keeps them all low,
//! and followers of earlier releases wrote values that were too high. So the summary records the lowest first offset in
//! each block of entries.

use super::types::AbortedTransaction;
use headwater_types::{EndOffset, Offset};
use std::ops::Range;

/// The number of transaction index entries that are summarised and read together, about one page of the file.
pub(super) const BLOCK_ENTRIES: usize = 120;

/// The offset bounds of each block of entries in one segment's transaction index.
#[derive(Debug, Default)]
pub(crate) struct TxnSummary {
    blocks: Vec<Block>,
    entries_count: usize,
    /// No transaction that is aborted in a later segment starts before this offset.
    pub last_stable: EndOffset,
}

#[derive(Debug)]
struct Block {
    last_marker: Offset,
    /// The lowest first offset among this block's transactions.
    first: Offset,
    /// The lowest offset at which a transaction in this block or a later one begins.
    first_onward: Offset,
}

impl TxnSummary {
    pub fn of(entries: &[AbortedTransaction]) -> Self {
        let mut summary = Self::default();
        summary.catch_up(entries);
        summary
    }

    /// Adds the aborted transactions that are new since the last call. `all` is the segment's complete list.
    pub fn catch_up(&mut self, all: &[AbortedTransaction]) {
        for entry in all.get(self.entries_count..).unwrap_or_default() {
            let AbortedTransaction { first, last, last_stable, .. } = *entry;
            let later = self.blocks.iter_mut().rev().take_while(|block| block.first_onward > first);
            later.for_each(|block| block.first_onward = first);
            match self.blocks.get_mut(self.entries_count / BLOCK_ENTRIES) {
                Some(block) => (block.last_marker, block.first) = (last, block.first.min(first)),
                None => self.blocks.push(Block { last_marker: last, first, first_onward: first }),
            }
            self.entries_count += 1;
            self.last_stable = last_stable;
        }
    }

    /// The indexes of the blocks that may list aborted transactions with records in `range`.
    pub fn blocks_for(&self, range: &Range<Offset>) -> impl Iterator<Item = usize> {
        let from = self.blocks.partition_point(|block| block.last_marker < range.start);
        (self.blocks.iter().enumerate().skip(from))
            .take_while(|(_, block)| block.first_onward < range.end)
            .filter_map(|(number, block)| (block.first < range.end).then_some(number))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::ProducerId;

    #[test]
    fn the_blocks_read_do_not_grow_with_the_aborts_even_beside_a_long_transaction() {
        let entry = |first, last| AbortedTransaction {
            producer: ProducerId(first),
            first: Offset(first),
            last: Offset(last),
            last_stable: EndOffset(0),
        };
        for count in [1_000, 10_000] {
            let mut all: Vec<_> = (1..count).map(|n| entry(2 * n, 2 * n + 1)).collect();
            let (mut summary, range) = (TxnSummary::default(), Offset(300)..Offset(310));
            summary.catch_up(&all);
            assert_eq!(Vec::from_iter(summary.blocks_for(&range)), [1]);
            all.push(entry(0, 2 * count));
            summary.catch_up(&all);
            assert_eq!(Vec::from_iter(summary.blocks_for(&range)), [1, all.len() / BLOCK_ENTRIES]);
        }
    }
}
