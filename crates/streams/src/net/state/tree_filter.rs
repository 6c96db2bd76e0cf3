//! A Bloom filter for the keys of a B-tree, so that looking for a new key reads no page.
//!
//! It is only in memory. Building it takes a scan, so a store gets it after enough lookups have found nothing.

use crate::runtime::bloom::{Bloom, KeyHash};
use redb::{Error, ReadOnlyTable, ReadableTableMetadata};

/// Each lookup that has found nothing allows a scan of so many keys.
const KEYS_PER_MISS: usize = 16;
/// The task waits for the scan, so a larger tree gets no filter.
const KEYS_MAX: usize = 4_000_000;
const SCANNED_BYTES_MAX: usize = 256 << 20;

#[derive(Default)]
pub(super) struct TreeFilter {
    /// It is empty, or has each key of the tree.
    bloom: Bloom,
    /// So many further keys fit.
    room: usize,
    /// The lookups that have found nothing since the last scan.
    misses: usize,
    /// A scan has ended at its limit.
    is_too_large: bool,
}

impl TreeFilter {
    pub fn bytes(&self) -> usize {
        self.bloom.0.len()
    }

    pub fn may_contain(&self, key: &[u8]) -> bool {
        self.bytes() == 0 || self.bloom.may_contain(KeyHash::of(key))
    }

    pub fn count_miss(&mut self) {
        self.misses = self.misses.saturating_add(1);
    }

    /// Call it for each key that enters the tree.
    pub fn add(&mut self, key: &[u8]) {
        self.bloom.insert(KeyHash::of(key));
        self.room = self.room.saturating_sub(1);
    }

    /// Drops a filter that is full or too large, and builds one if that pays.
    pub fn refresh(
        &mut self,
        tree: &ReadOnlyTable<&[u8], &[u8]>,
        bytes_max: usize,
    ) -> Result<(), Error> {
        if self.room > 0 && self.bytes() <= bytes_max {
            return Ok(());
        }
        (self.bloom, self.room) = (Bloom::default(), 0);
        let keys = usize::try_from(tree.len()?).unwrap_or(usize::MAX);
        if self.is_too_large
            || keys > KEYS_MAX
            || self.misses <= keys / KEYS_PER_MISS
            || Bloom::bytes_for(2 * keys) > bytes_max
        {
            return Ok(());
        }
        let mut bloom = Bloom(vec![0; Bloom::bytes_for(2 * keys)]);
        let mut bytes = 0;
        for entry in tree.range::<&[u8]>(..)? {
            let (key, value) = entry?;
            bytes += key.value().len() + value.value().len();
            if bytes > SCANNED_BYTES_MAX {
                self.is_too_large = true;
                return Ok(());
            }
            bloom.insert(KeyHash::of(key.value()));
        }
        (self.bloom, self.room, self.misses) = (bloom, keys, 0);
        Ok(())
    }
}
