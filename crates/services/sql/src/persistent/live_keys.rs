//! Finds the keys that have a row in a table's topic, with bounded memory.
//!
//! Each pass over the topic covers a range of keys. The range shrinks when its keys do not fit.

use std::collections::BTreeMap;

/// The memory of an entry beside the bytes of its key.
const ENTRY_BYTES: usize = 96;

/// A partition, and the key of a record in it.
pub(super) type Key = (i32, Vec<u8>);

pub(super) struct LiveKeys {
    /// The timestamp of each key's row.
    pub rows: BTreeMap<Key, i64>,
    /// The first key of the next pass, if one is needed.
    pub next: Option<Key>,
    first: Key,
    bytes: usize,
    bytes_max: usize,
}

impl LiveKeys {
    pub fn new(first: Key, bytes_max: usize) -> Self {
        Self { rows: BTreeMap::new(), next: None, first, bytes: 0, bytes_max }
    }

    /// Takes the next record of a partition: the timestamp of a row, or `None` for a tombstone.
    pub fn apply(&mut self, key: Key, row: Option<i64>) {
        if key < self.first || self.next.as_ref().is_some_and(|next| key >= *next) {
            return;
        }
        let size = |key: &Key| ENTRY_BYTES + key.1.len();
        if self.rows.remove(&key).is_some() {
            self.bytes -= size(&key);
        }
        if let Some(timestamp) = row {
            self.bytes += size(&key);
            self.rows.insert(key, timestamp);
        }
        while self.bytes > self.bytes_max && self.rows.len() > 1 {
            self.next = self.rows.pop_last().map(|(key, _)| key);
            self.bytes -= self.next.as_ref().map_or(0, size);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_passes_find_each_row_once_with_any_limit() {
        let log = [(3, Some(1)), (1, Some(2)), (2, Some(3)), (1, None), (4, Some(5)), (3, Some(6))];
        for rows_max in 0..5 {
            let (mut found, mut next) = (Vec::new(), Some(Key::default()));
            while let Some(first) = next {
                let mut keys = LiveKeys::new(first, rows_max * (ENTRY_BYTES + 1));
                for (key, row) in log {
                    keys.apply((0, vec![key]), row);
                    assert!(keys.rows.len() <= rows_max.max(1));
                }
                found.extend(keys.rows.into_iter().map(|((_, key), time)| (key, time)));
                next = keys.next;
            }
            assert_eq!(found, [(vec![2], 3), (vec![3], 6), (vec![4], 5)]);
        }
    }
}
