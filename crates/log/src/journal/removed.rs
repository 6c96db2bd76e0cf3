//! Remembers the recently removed partitions, so that a commit in flight writes no frames for them.

use super::Key;
use std::collections::BTreeSet;

/// A partition is remembered for at least this many later removals. No commit stays in flight that long.
const REMEMBERED_MIN: usize = 32 * 1024;

/// A bounded set that forgets its oldest partitions first.
#[derive(Debug, Default)]
pub(super) struct RemovedPartitions {
    newer: BTreeSet<Key>,
    older: BTreeSet<Key>,
}

impl RemovedPartitions {
    pub fn insert(&mut self, key: Key) {
        if self.newer.len() >= REMEMBERED_MIN {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(key);
    }

    pub fn remove(&mut self, key: &Key) {
        self.newer.remove(key);
        self.older.remove(key);
    }

    pub fn contains(&self, key: &Key) -> bool {
        self.newer.contains(key) || self.older.contains(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::{PartitionIndex, Uuid};

    #[test]
    fn a_full_set_forgets_the_oldest_partition_and_not_the_smallest() {
        let key = |index| (Uuid([1; 16]), PartitionIndex(index));
        let remembered = i32::try_from(REMEMBERED_MIN).unwrap();
        let mut removed = RemovedPartitions::default();
        (0..=2 * remembered).rev().for_each(|index| removed.insert(key(index)));
        assert!((0..=remembered).all(|index| removed.contains(&key(index))));
        assert!(!removed.contains(&key(2 * remembered)));
        for index in [0, 1] {
            removed.remove(&key(index));
            assert!(!removed.contains(&key(index)));
        }
    }
}
