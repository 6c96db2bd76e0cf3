//! The rows of one query, within a bound in bytes.

use super::Request;
use std::collections::BTreeMap;

/// A chunk takes no row after it has this size. It becomes one batch.
pub(super) const CHUNK_BYTES_MAX: usize = 1 << 20;
/// Changes may let a held chunk grow to this size. A larger one is read again.
const GROWN_BYTES_MAX: usize = 4 * CHUNK_BYTES_MAX;
/// The cost of a row apart from its key and its values.
const ROW_BYTES: usize = 64;

/// Rows in the order of their keys.
pub struct Chunk<R> {
    /// Each row with its size. A row that a change has removed leaves a gap.
    rows: Vec<Option<(R, usize)>>,
    places: BTreeMap<Vec<u8>, usize>,
    rows_max: usize,
    bytes: usize,
    /// The config withholds a column of the order. No offset then has the cursor, so a restart repeats the table.
    pub has_secret_order: bool,
}

impl<R> Chunk<R> {
    /// An empty chunk.
    pub fn new(request: &Request) -> Self {
        Self {
            rows: Vec::new(),
            places: BTreeMap::new(),
            rows_max: request.rows_max,
            bytes: 0,
            has_secret_order: false,
        }
    }

    /// The source leaves further rows to the next chunk. If the query ends before this is true, the table has ended.
    pub fn is_full(&self) -> bool {
        self.rows.len() >= self.rows_max || self.bytes >= CHUNK_BYTES_MAX
    }

    /// Adds a row of `bytes` to a chunk that is not full. `key` must be equal to the key of each change of that row.
    pub fn push(&mut self, key: Vec<u8>, row: R, bytes: usize) {
        self.bytes += ROW_BYTES + key.len() + bytes;
        // A query may give a row twice, and a change must still find each row that is held.
        self.remove(&key);
        self.places.insert(key, self.rows.len());
        self.rows.push(Some((row, bytes)));
    }

    /// A server sends all rows up to the limit, so the limit follows the number of rows that fit.
    pub(super) fn next_rows_max(&self) -> usize {
        let fitting = self.rows.len().saturating_mul(CHUNK_BYTES_MAX) / self.bytes.max(1);
        fitting + 1
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<R> {
        let (row, bytes) = self.rows.get_mut(self.places.remove(key)?)?.take()?;
        self.bytes -= bytes;
        Some(row)
    }

    /// Returns false if the chunk has outgrown its bound. A single row may have any size.
    pub(super) fn replace(&mut self, key: &[u8], update: impl FnOnce(&mut R) -> usize) -> bool {
        let place = self.places.get(key).and_then(|place| self.rows.get_mut(*place));
        let Some(Some((row, bytes))) = place else { return true };
        let old = std::mem::replace(bytes, update(row));
        self.bytes = self.bytes - old + *bytes;
        let has_grown = *bytes > old;
        let largest = || self.rows.iter().flatten().map(|(_, bytes)| *bytes).max();
        !has_grown
            || self.bytes <= GROWN_BYTES_MAX
            || self.bytes - largest().unwrap_or(0) <= GROWN_BYTES_MAX
    }

    pub(super) fn clear(&mut self) {
        (self.rows, self.places, self.bytes) = (Vec::new(), BTreeMap::new(), 0);
    }

    pub(super) fn into_rows(self) -> Vec<R> {
        self.rows.into_iter().flatten().map(|(row, _)| row).collect()
    }
}
