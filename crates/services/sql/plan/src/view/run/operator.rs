//! Runs an operator with state: it merges the changes of each row between two commits, and applies them by key.
//!
//! So a group gives one update for many rows, and a join reads the other side once for all changes of a key.
//!
//! One change can have millions of results. So each flush has a [`Budget`]. The changes that it cannot finish wait in
//! the operator's store, and the task takes no input until they are done. The key of such a change is [`PENDING`]
//! and a row of its key, its side and its row. The value is a row of its count.

use super::changes::{Buffer, Delta, KeyedRow, ROW_OVERHEAD_BYTES};
use super::{Outcome, State, too_many_rows};
use crate::data::{Row, decode, encode};
use headwater_formats::Value;
use headwater_streams::internal::Buffered;
use headwater_streams::{Context, Item, Processor};
use std::sync::Arc;

/// The results of one flush, beyond one for each change.
const BUDGET_BYTES: usize = 4 << 20;
/// A step without a result counts as so many bytes, so that a flush also ends in time.
pub(super) const STEP_BYTES: usize = 8;
/// A flush reads so many pending changes at a time.
const PENDING_PAGE_ROWS: usize = 256;

/// No key of an operator begins with this byte.
pub(super) const PENDING: u8 = 0xff;

/// The logic of a node with state. All tasks share it.
pub(super) trait Operator: Send + Sync + 'static {
    type Key: Item;
    type Value: Item;

    /// Runs when a task starts.
    fn start(&self, _context: &mut Context<'_, Self::Key, Self::Value>) -> Outcome {
        Ok(())
    }

    /// Continues a step that [`apply`](Self::apply) has interrupted and stored.
    fn resume(
        &self,
        _context: &mut Context<'_, Self::Key, Self::Value>,
        _budget: &mut Budget,
    ) -> Outcome {
        Ok(())
    }

    /// Takes the changes of a key out of `sides`, and applies them. Only a join has right ones. It may leave work
    /// only if the budget is spent.
    fn apply(
        &self,
        context: &mut Context<'_, Self::Key, Self::Value>,
        key: &[u8],
        sides: &mut [Delta; 2],
        budget: &mut Budget,
    ) -> Outcome;
}

/// The bytes that an operator may still emit.
pub(super) struct Budget(usize);

impl Budget {
    pub fn is_spent(&self) -> bool {
        self.0 == 0
    }

    pub fn spend(&mut self, bytes: usize) {
        self.0 = self.0.saturating_sub(bytes);
    }

    /// Takes as many copies out of a change as it can pay for, and gives them. The first one is free.
    pub fn take(&mut self, count: &mut i64, bytes_each: usize) -> i64 {
        let most = i64::try_from(self.0.div_ceil(bytes_each) + 1).unwrap_or(i64::MAX);
        let taken = (*count).clamp(-most, most);
        self.spend((taken.unsigned_abs() as usize).saturating_sub(1) * bytes_each);
        *count -= taken;
        taken
    }
}

pub(super) struct Runner<O> {
    operator: Arc<O>,
    state: State,
    buffer: Buffer,
    budget: Budget,
    /// The store may hold unfinished work, which comes before all later changes.
    is_busy: bool,
}

impl<O: Operator> Runner<O> {
    pub fn new(operator: &Arc<O>, state: State) -> Self {
        let (operator, budget) = (Arc::clone(operator), Budget(BUDGET_BYTES));
        Self { operator, state, buffer: Buffer::default(), budget, is_busy: true }
    }

    fn empty(&mut self, context: &mut Context<'_, O::Key, O::Value>) -> Outcome {
        let changes = self.buffer.take();
        let outcome = self.catch_up(context).and_then(|()| self.apply(context, changes));
        self.is_busy = self.budget.is_spent();
        context.set_busy(self.is_busy);
        // As plain text, no rule can skip the error, which would lose the other changes.
        outcome.map_err(|error| error.to_string().into())
    }

    /// Works on the pending changes. If some are left, the budget is spent.
    fn catch_up(&mut self, context: &mut Context<'_, O::Key, O::Value>) -> Outcome {
        if !self.is_busy || self.budget.is_spent() {
            return Ok(());
        }
        self.operator.resume(context, &mut self.budget)?;
        let mut from = vec![PENDING];
        while !self.budget.is_spent() {
            let page = self.state.range(context, from.clone().., PENDING_PAGE_ROWS)?;
            if page.is_empty() {
                break;
            }
            let (mut changes, mut bytes) = (Vec::new(), 0);
            for (key, Row(count)) in page {
                self.state.delete(context, &key)?;
                changes.push(pending(&key, &count).ok_or("a pending change is damaged")?);
                (bytes, from) = (bytes + key.len() + ROW_OVERHEAD_BYTES, key);
            }
            self.apply(context, changes)?;
            self.budget.spend(bytes);
        }
        Ok(())
    }

    /// The changes of a key follow each other.
    fn apply(
        &mut self,
        context: &mut Context<'_, O::Key, O::Value>,
        changes: impl IntoIterator<Item = (KeyedRow, i64)>,
    ) -> Outcome {
        let (mut changes, mut sides) = (changes.into_iter().peekable(), <[Delta; 2]>::default());
        while let Some((KeyedRow { key, is_right, row }, count)) = changes.next() {
            let [left, right] = &mut sides;
            if is_right { right } else { left }.push((row, count));
            if changes.peek().is_some_and(|(next, _)| next.key == key) {
                continue;
            }
            if !self.budget.is_spent() {
                self.operator.apply(context, &key, &mut sides, &mut self.budget)?;
            }
            for (is_right, side) in [false, true].into_iter().zip(&mut sides) {
                for (row, count) in side.drain(..).filter(|(_, count)| *count != 0) {
                    self.defer(context, KeyedRow { key: key.clone(), is_right, row }, count)?;
                }
            }
        }
        Ok(())
    }

    fn defer(
        &self,
        context: &mut Context<'_, O::Key, O::Value>,
        row: KeyedRow,
        count: i64,
    ) -> Outcome {
        let parts =
            [Value::Bytes(row.key.into()), row.is_right.into(), Value::Bytes(row.row.into())];
        let (state, key) = (self.state, [vec![PENDING], encode(&parts)].concat());
        let before = state.get(context, &key)?.and_then(|row| row.0.first()?.as_i64()).unwrap_or(0);
        Ok(match before.checked_add(count).ok_or_else(too_many_rows)? {
            0 => state.delete(context, &key),
            count => state.put(context, &key, &Row(vec![count.into()])),
        }?)
    }
}

fn pending(key: &[u8], count: &[Value]) -> Option<(KeyedRow, i64)> {
    let parts = decode(key.get(1..)?).ok()?;
    let [Value::Bytes(key), Value::Boolean(is_right), Value::Bytes(row)] = &parts[..] else {
        return None;
    };
    Some((
        KeyedRow { key: key.to_vec(), is_right: *is_right, row: row.to_vec() },
        count.first()?.as_i64()?,
    ))
}

impl<O: Operator> Processor<KeyedRow, i64> for Runner<O> {
    type Key = O::Key;
    type Value = O::Value;

    fn init(&mut self, context: &mut Context<'_, O::Key, O::Value>) -> Outcome {
        self.operator.start(context)?;
        self.empty(context)
    }

    fn process(
        &mut self,
        context: &mut Context<'_, O::Key, O::Value>,
        row: KeyedRow,
        count: i64,
    ) -> Outcome {
        self.buffer.add(row, count)?;
        if self.buffer.is_full() {
            self.empty(context)?;
        }
        context.set_buffered(self.buffer.bytes);
        Ok(())
    }
}

impl<O: Operator> Buffered<KeyedRow, i64> for Runner<O> {
    fn flush(&mut self, context: &mut Context<'_, O::Key, O::Value>) -> Outcome {
        self.budget = Budget(BUDGET_BYTES);
        self.empty(context)
    }
}
