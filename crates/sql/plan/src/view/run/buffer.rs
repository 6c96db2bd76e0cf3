//! Merges the changes of each row between two commits, and gives them to an operator by key.
//!
//! So a group gives one update for many rows, and a join reads the other side once for all changes of a key.

use super::{Outcome, too_many_duplicates};
use crate::data::{decode, encode};
use headwater_formats::Value;
use headwater_streams::typed::{Deserialize, Encoded, FormatError, Serialize};
use headwater_streams::{Buffered, Context, Item, Processor};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

/// A buffer is flushed at this size, even in the middle of a change that gives many rows.
const BUFFER_BYTES_MAX: usize = 1 << 20;
/// A change's part of the map, beside its bytes.
const ENTRY_BYTES: usize = 128;
/// A record of a repartition topic takes further rows up to this size.
const RECORD_BYTES_MAX: usize = 64 << 10;

/// Encoded rows with the changes of their counts. No row occurs twice, and no change is 0.
pub(super) type Delta = Vec<(Vec<u8>, i64)>;

/// Changes of one key. The bytes are a row of a boolean for the side, and then each row's bytes and its count.
#[derive(Clone)]
pub(super) struct Part {
    pub is_right: bool,
    pub rows: Delta,
}

/// The logic of a node with state. All tasks share it.
pub(super) trait Operator: Send + Sync + 'static {
    type Key: Item;
    type Value: Item;

    /// Runs when a task starts.
    fn start(&self, _context: &mut Context<'_, Self::Key, Self::Value>) -> Outcome {
        Ok(())
    }

    /// Applies the changes of a key. Only a join has right ones.
    fn apply(
        &self,
        context: &mut Context<'_, Self::Key, Self::Value>,
        key: &[u8],
        sides: [Delta; 2],
    ) -> Outcome;
}

pub(super) struct Buffer<O> {
    operator: Arc<O>,
    /// By key, side and row.
    changes: BTreeMap<(Vec<u8>, bool, Vec<u8>), i64>,
    bytes: usize,
}

impl<O: Operator> Buffer<O> {
    pub fn new(operator: &Arc<O>) -> Self {
        Self { operator: Arc::clone(operator), changes: BTreeMap::new(), bytes: 0 }
    }

    fn add(&mut self, change: (Vec<u8>, bool, Vec<u8>), count: i64) -> Outcome {
        let bytes = change.0.len() + change.2.len() + ENTRY_BYTES;
        match self.changes.entry(change) {
            Entry::Vacant(entry) => {
                entry.insert(count);
                self.bytes += bytes;
            }
            Entry::Occupied(mut entry) => {
                *entry.get_mut() =
                    entry.get().checked_add(count).ok_or_else(too_many_duplicates)?;
                if *entry.get() == 0 {
                    entry.remove();
                    self.bytes -= bytes;
                }
            }
        }
        Ok(())
    }
}

impl<O: Operator> Processor<Vec<u8>, Part> for Buffer<O> {
    type Key = O::Key;
    type Value = O::Value;

    fn init(&mut self, context: &mut Context<'_, O::Key, O::Value>) -> Outcome {
        self.operator.start(context)
    }

    fn process(
        &mut self,
        context: &mut Context<'_, O::Key, O::Value>,
        key: Vec<u8>,
        part: Part,
    ) -> Outcome {
        for (row, count) in part.rows {
            self.add((key.clone(), part.is_right, row), count)?;
        }
        if self.bytes > BUFFER_BYTES_MAX {
            self.flush(context)?;
        }
        context.set_buffered(self.bytes);
        Ok(())
    }
}

impl<O: Operator> Buffered<Vec<u8>, Part> for Buffer<O> {
    fn flush(&mut self, context: &mut Context<'_, O::Key, O::Value>) -> Outcome {
        self.bytes = 0;
        let mut changes = std::mem::take(&mut self.changes).into_iter().peekable();
        let (mut left, mut right) = (Delta::new(), Delta::new());
        while let Some(((key, is_right, row), count)) = changes.next() {
            if is_right { &mut right } else { &mut left }.push((row, count));
            if changes.peek().is_none_or(|((next, ..), _)| *next != key) {
                let sides = [&mut left, &mut right].map(std::mem::take);
                // As plain text, no rule can skip the error, which would lose the other changes.
                self.operator.apply(context, &key, sides).map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }
}

/// Packs the changes of a key into the records of a repartition topic.
pub(super) struct Sender;

impl Operator for Sender {
    type Key = Vec<u8>;
    type Value = Part;

    fn apply(
        &self,
        context: &mut Context<'_, Vec<u8>, Part>,
        key: &[u8],
        sides: [Delta; 2],
    ) -> Outcome {
        for (is_right, delta) in [false, true].into_iter().zip(sides) {
            let (mut changes, mut rows, mut bytes) =
                (delta.into_iter().peekable(), Delta::new(), 0);
            while let Some(change) = changes.next() {
                bytes += change.0.len() + size_of::<i64>();
                rows.push(change);
                if changes.peek().is_none_or(|(next, _)| bytes + next.len() > RECORD_BYTES_MAX) {
                    context.forward(
                        key.to_vec(),
                        Part { is_right, rows: std::mem::take(&mut rows) },
                    )?;
                    bytes = 0;
                }
            }
        }
        Ok(())
    }
}

/// Each row's bytes, and then its count.
pub(super) fn to_values(rows: &Delta) -> impl Iterator<Item = Value> {
    rows.iter().flat_map(|(row, count)| [Value::Bytes(row.clone().into()), (*count).into()])
}

pub(super) fn from_values(values: &[Value]) -> Result<Delta, FormatError> {
    let change = |pair: &[Value]| match pair {
        [Value::Bytes(row), Value::Int64(count)] => Ok((row.to_vec(), *count)),
        _ => Err(FormatError::new("the stored changes are damaged")),
    };
    values.chunks(2).map(change).collect()
}

impl Serialize for Part {
    fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
        Ok(encode(&Vec::from_iter([self.is_right.into()].into_iter().chain(to_values(&self.rows))))
            .into())
    }
}

impl Deserialize<'_> for Part {
    fn deserialize(bytes: Option<&[u8]>) -> Result<Self, FormatError> {
        match decode(bytes.unwrap_or_default())?.as_slice() {
            [Value::Boolean(is_right), rows @ ..] => {
                Ok(Self { is_right: *is_right, rows: from_values(rows)? })
            }
            _ => Err(FormatError::new("the record names no side")),
        }
    }
}
