//! Changes on their way to an operator with state, and the buffer that merges those of one row.

use super::{Outcome, too_many_rows};
use headwater_formats::Value;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// A buffer is emptied at this size, even in the middle of a change that gives many rows.
const BUFFER_BYTES_MAX: usize = 1 << 20;
/// The memory of a change or a result, beside its bytes.
pub(super) const ROW_OVERHEAD_BYTES: usize = 128;

/// An encoded row, and its key in the operator.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeyedRow {
    pub key: Vec<u8>,
    /// Only a join has a right side.
    pub is_right: bool,
    pub row: Vec<u8>,
}

/// Encoded rows with the changes of their counts. No row occurs twice.
pub(super) type Delta = Vec<(Vec<u8>, i64)>;

#[derive(Default)]
pub(super) struct Buffer {
    /// The first bytes of the key come before each row as a number, which compares faster. No count is 0.
    changes: BTreeMap<(u128, KeyedRow), i64>,
    pub bytes: usize,
}

impl Buffer {
    pub fn add(&mut self, row: KeyedRow, count: i64) -> Outcome {
        let bytes = row.key.len() + row.row.len() + ROW_OVERHEAD_BYTES;
        let mut start = [0; size_of::<u128>()];
        start.iter_mut().zip(&row.key).for_each(|(place, byte)| *place = *byte);
        match self.changes.entry((u128::from_be_bytes(start), row)) {
            Entry::Vacant(entry) => {
                entry.insert(count);
                self.bytes += bytes;
            }
            Entry::Occupied(mut entry) => {
                *entry.get_mut() = entry.get().checked_add(count).ok_or_else(too_many_rows)?;
                if *entry.get() == 0 {
                    entry.remove();
                    self.bytes -= bytes;
                }
            }
        }
        Ok(())
    }

    /// Takes all changes, in the order of their keys.
    pub fn take(&mut self) -> impl Iterator<Item = (KeyedRow, i64)> + use<> {
        std::mem::take(self).changes.into_iter().map(|((_, row), count)| (row, count))
    }

    pub fn is_full(&self) -> bool {
        self.bytes > BUFFER_BYTES_MAX
    }
}

/// A delta in a stored row: each row's bytes, and then its count.
pub(super) fn to_values(rows: Delta) -> Vec<Value> {
    rows.into_iter().flat_map(|(row, count)| [Value::Bytes(row.into()), count.into()]).collect()
}

pub(super) fn from_values(values: &[Value]) -> Outcome<Delta> {
    let change = |pair: &[Value]| match pair {
        [Value::Bytes(row), Value::Int64(count)] => Ok((row.to_vec(), *count)),
        _ => Err("the stored changes are damaged".into()),
    };
    values.chunks(2).map(change).collect()
}
