//! Joins two inputs on equal keys and further conditions.
//!
//! The store has the rows of both sides. Their prefix is the join's key and the side, and on the left side of a range
//! join also the compared value. A row that the join preserves must know whether it has a match. With further
//! conditions its entry counts the matches. Without them it has one if the other side has any row for the key.
//!
//! Each step matches some changes of one side with the rows of the other. If the budget ends before that, the step
//! waits under the key [`STEP`], and its own rows enter the store only when it has finished.

#![expect(clippy::indexing_slicing, reason = "a side is 0 or 1")]

use super::changes::{Delta, ROW_OVERHEAD_BYTES, from_values, to_values};
use super::operator::{Budget, Operator, STEP_BYTES};
use super::rows::{Entry, Output, Rows};
use super::{Builder, Outcome, Relation, Route, changed, conditions, field, too_many_rows};
use crate::data::{Row, decode};
use crate::view::graph::{self, JoinKind};
use crate::{Calculation, Scope};
use headwater_formats::Value;
use headwater_sql_expr::{sort_key, weight};
use headwater_sql_syntax::{SqlError, SqlType};

/// The first byte of a key. The sort keys of its values follow.
const KEY: u8 = 1;
/// The key of the rows that can have no match, because they have a NULL. They are not stored.
const NO_KEY: [u8; 1] = [0];

/// The key of an interrupted step. The value is a row of the join's key, the side, the key of the next row to visit,
/// the changes, and their counts of matches so far.
const STEP: [u8; 1] = [0xfe];

/// A step is interrupted only between two rows of the other side, and each has a result for each of its changes.
const STEP_ROWS_MAX: usize = 32;
/// A step takes further rows up to this size, so that it fits into a record of the changelog.
const STEP_BYTES_MAX: usize = 64 << 10;
/// The budget does not count a change's first result up to this size, so a join with one partner never waits.
const FREE_RESULT_BYTES: usize = 1 << 10;
/// Room for so many bytes spares most keys a second allocation.
const ROW_BYTES_EXPECTED: usize = 48;

const LEFT: usize = 0;
const RIGHT: usize = 1;

impl Builder<'_> {
    pub(super) fn join(
        &mut self,
        name: &str,
        join: &graph::Join,
        inputs: [&Relation; 2],
    ) -> Result<Relation, SqlError> {
        let (binder, preserves, mut keyed) = (&self.cx.binder, join.kind.preserves(), Vec::new());
        for (side, input) in inputs.into_iter().enumerate() {
            let keys = join.keys.iter().map(|key| {
                Ok((binder.bind(&input.scope, &key.operands[side].0)?, key.matches_nulls))
            });
            let keys = keys.collect::<Result<Vec<_>, SqlError>>()?;
            keyed.extend(input.keyed(side, move |row| {
                let key =
                    key_of(&keys, &row.0).or_else(|| preserves[side].then(|| NO_KEY.to_vec()))?;
                Some((key, row))
            }));
        }
        let [left, right] = inputs.map(|input| &input.scope);
        let mut scope = Scope { fields: [left.fields.as_slice(), &right.fields].concat() };
        let conditions = conditions(self.cx, &scope, &join.conditions)?;
        let range = match &join.range {
            Some([a, b]) => Some([binder.bind(left, &a.0)?, binder.bind(right, &b.0)?]),
            None => None,
        };
        let widths = [left.fields.len(), right.fields.len()];
        if let JoinKind::Mark(mark) = &join.kind {
            scope.fields.truncate(widths[LEFT]);
            scope.fields.push(field(mark, &SqlType::Boolean, left, &mark.expr()));
        }
        let is_mark = matches!(join.kind, JoinKind::Mark(_));
        let route = if join.keys.is_empty() { Route::Single } else { Route::ByKey };
        let state = self.state(name, true);
        let join = Join { rows: Rows(state), preserves, is_mark, conditions, range, widths };
        Ok(Relation { branches: vec![self.operate(name, keyed, route, state, join)?], scope })
    }
}

/// Each value comes with whether it may be NULL.
fn key_of(values: &[(Calculation, bool)], row: &[Value]) -> Option<Vec<u8>> {
    let mut key = Vec::with_capacity(ROW_BYTES_EXPECTED);
    key.push(KEY);
    for (calculation, matches_nulls) in values {
        let value =
            Some(calculation.value(row)).filter(|value| *matches_nulls || !value.is_null())?;
        key.extend(sort_key(&value, false));
    }
    Some(key)
}

struct Join {
    rows: Rows,
    preserves: [bool; 2],
    is_mark: bool,
    conditions: Vec<Calculation>,
    range: Option<[Calculation; 2]>,
    widths: [usize; 2],
}

/// The change of one row.
struct Change {
    row: Vec<Value>,
    count: i64,
    key: Vec<u8>,
    /// The entry after the change.
    entry: Entry,
    /// 1 if the row's first copy enters, and -1 if its last one leaves.
    presence: i64,
}

/// The changes of one side for one key.
struct Step {
    key: Vec<u8>,
    side: usize,
    delta: Delta,
    changes: Vec<Change>,
    /// The first row of the other side that an interrupted step has not visited.
    next: Option<Vec<u8>>,
}

impl Operator for Join {
    type Key = Row;
    type Value = i64;

    fn resume(&self, context: &mut Output<'_>, budget: &mut Budget) -> Outcome {
        let Some(Row(stored)) = self.rows.0.get(context, &STEP.to_vec())? else { return Ok(()) };
        let [
            Value::Bytes(key),
            Value::Boolean(is_right),
            Value::Bytes(next),
            Value::Array(delta),
            Value::Array(matches),
        ] = &stored[..]
        else {
            return Err("the stored step of a join is damaged".into());
        };
        let mut step = self.step(context, key, usize::from(*is_right), from_values(delta)?)?;
        for (change, matches) in step.changes.iter_mut().zip(matches) {
            change.entry.matches = matches.as_i64().unwrap_or(0);
        }
        self.rows.0.delete(context, &STEP.to_vec())?;
        self.run(context, Step { next: Some(next.to_vec()), ..step }, budget)
    }

    fn apply(
        &self,
        context: &mut Output<'_>,
        key: &[u8],
        sides: &mut [Delta; 2],
        budget: &mut Budget,
    ) -> Outcome {
        // With the right side first, a new left row finds its new partner at once.
        for (side, delta) in sides.iter_mut().enumerate().rev() {
            if key == NO_KEY {
                for (row, count) in delta.drain(..) {
                    self.emit_alone(context, side, &decode(&row)?, false, count)?;
                }
            }
            while !delta.is_empty() && !budget.is_spent() {
                let step = self.step(context, key, side, take_step(delta))?;
                self.run(context, step, budget)?;
            }
        }
        Ok(())
    }
}

impl Join {
    fn change(
        &self,
        context: &mut Output<'_>,
        key: &[u8],
        side: usize,
        (bytes, count): &(Vec<u8>, i64),
    ) -> Outcome<Change> {
        let (row, mut key) = (decode(bytes)?, prefix(key, side));
        if let Some([left, _]) = self.range.as_ref().filter(|_| side == LEFT) {
            key.extend(sort_key(&left.value(&row), false));
        }
        key.extend(bytes);
        let before = self.rows.get(context, &key, bytes)?;
        let entry = Entry { count: changed(before.count, *count)?, ..before };
        Ok(Change {
            row,
            count: *count,
            key,
            entry,
            presence: entry.count.signum() - before.count.signum(),
        })
    }

    fn step(
        &self,
        context: &mut Output<'_>,
        key: &[u8],
        side: usize,
        delta: Delta,
    ) -> Outcome<Step> {
        let changes = delta.iter().map(|change| self.change(context, key, side, change));
        Ok(Step {
            key: key.to_vec(),
            side,
            changes: changes.collect::<Outcome<_>>()?,
            delta,
            next: None,
        })
    }

    fn run(&self, context: &mut Output<'_>, step: Step, budget: &mut Budget) -> Outcome {
        let Step { ref key, side, delta, mut changes, next } = step;
        let (other, counts_matches) = (1 - side, !self.conditions.is_empty());
        // Whether this side has a row before and after the changes.
        let mut has_rows = [true; 2];
        if self.preserves[other] && !counts_matches {
            let before = self.rows.count(context, prefix(key, side), changes.len() + 1)? as i64;
            has_rows = [before > 0, before + changes.iter().map(|it| it.presence).sum::<i64>() > 0];
        }
        let affects_matches = |it: &Change| {
            (self.preserves[other] && it.presence != 0) || (self.preserves[side] && it.presence > 0)
        };
        if !self.is_mark
            || has_rows[0] != has_rows[1]
            || (counts_matches && changes.iter().any(affects_matches))
        {
            let [first, last] = self.partners(key, side, &changes);
            let (mut free_bytes, mut unvisited) = (changes.len() * FREE_RESULT_BYTES, None);
            self.rows.scan(
                context,
                [next.unwrap_or(first), last],
                &mut |context, key, entry| {
                    if budget.is_spent() {
                        unvisited = Some(key.clone());
                        return Ok(false);
                    }
                    let bytes = self.visit(context, side, &mut changes, has_rows, (key, entry))?;
                    budget.spend(bytes.saturating_sub(std::mem::take(&mut free_bytes)));
                    Ok(true)
                },
            )?;
            if let Some(next) = unvisited {
                let [key, next] = [key.clone(), next].map(|bytes| Value::Bytes(bytes.into()));
                let delta = Value::Array(to_values(delta));
                let matches =
                    Value::Array(changes.iter().map(|it| it.entry.matches.into()).collect());
                let stored = Row(vec![key, (side == RIGHT).into(), next, delta, matches]);
                return Ok(self.rows.0.put(context, &STEP.to_vec(), &stored)?);
            }
        }
        let is_matched = self.preserves[side]
            && !counts_matches
            && self.rows.count(context, prefix(key, other), 1)? > 0;
        for Change { row, count, key, entry, .. } in changes {
            if self.preserves[side] {
                self.emit_alone(context, side, &row, is_matched || entry.matches > 0, count)?;
            }
            self.rows.put(context, &key, entry)?;
        }
        Ok(())
    }

    /// The first and the last prefix of the rows on the other side whose results can change.
    fn partners(&self, key: &[u8], side: usize, changes: &[Change]) -> [Vec<u8>; 2] {
        let all = prefix(key, 1 - side);
        if let Some([_, right]) = self.range.as_ref().filter(|_| side == RIGHT) {
            let values = changes.iter().map(|it| (right.value(&it.row), i128::from(it.count)));
            let values = Vec::from_iter(values.filter(|(value, _)| !value.is_null()));
            let keys =
                || values.iter().map(|(value, _)| [all.clone(), sort_key(value, false)].concat());
            // A row outside these bounds matches all of the changes or none, so they cancel out.
            if let Some((first, last)) = keys().min().zip(keys().max())
                && values.iter().map(|(_, count)| count).sum::<i128>() == 0
            {
                return [first, last];
            }
        }
        [all.clone(), all]
    }

    /// Matches the changes with one row of the other side, and gives the cost for the budget.
    fn visit(
        &self,
        context: &mut Output<'_>,
        side: usize,
        changes: &mut [Change],
        has_rows: [bool; 2],
        (key, entry): (&Vec<u8>, Entry),
    ) -> Outcome<usize> {
        let (other, counts_matches) = (1 - side, !self.conditions.is_empty());
        let (partner, mut matches) = (decode(entry.row(key))?, entry.matches);
        let mut bytes = STEP_BYTES * changes.len();
        for change in changes.iter_mut().filter(|_| counts_matches || !self.is_mark) {
            let pair = if side == LEFT {
                [&change.row[..], &partner]
            } else {
                [&partner[..], &change.row]
            }
            .concat();
            if !self.conditions.iter().all(|condition| condition.holds(&pair)) {
                continue;
            }
            matches += change.presence;
            change.entry.matches +=
                i64::from(counts_matches && self.preserves[side] && change.presence > 0);
            if !self.is_mark {
                bytes += pair.iter().map(weight).sum::<usize>() + ROW_OVERHEAD_BYTES;
                context.forward(
                    Row(pair),
                    change.count.checked_mul(entry.count).ok_or_else(too_many_rows)?,
                )?;
            }
        }
        if !self.preserves[other] {
            return Ok(bytes);
        }
        let [was_matched, is_matched] =
            if counts_matches { [entry.matches > 0, matches > 0] } else { has_rows };
        if was_matched != is_matched {
            bytes += 2 * (key.len() + ROW_OVERHEAD_BYTES);
            self.emit_alone(context, other, &partner, is_matched, entry.count)?;
            self.emit_alone(context, other, &partner, was_matched, -entry.count)?;
        }
        if counts_matches && matches != entry.matches {
            bytes += key.len() + ROW_OVERHEAD_BYTES;
            self.rows.put(context, key, Entry { matches, ..entry })?;
        }
        Ok(bytes)
    }

    /// Emits the result that a preserved row has without a partner's columns, if it has one.
    fn emit_alone(
        &self,
        context: &mut Output<'_>,
        side: usize,
        row: &[Value],
        is_matched: bool,
        count: i64,
    ) -> Outcome {
        let nulls = vec![Value::Null; self.widths[1 - side]];
        let result = match side {
            _ if self.is_mark => [row, &[is_matched.into()]].concat(),
            _ if is_matched => return Ok(()),
            LEFT => [row, &nulls].concat(),
            _ => [&nulls, row].concat(),
        };
        Ok(context.forward(Row(result), count)?)
    }
}

fn take_step(delta: &mut Delta) -> Delta {
    let mut bytes = 0;
    let fitting = delta.iter().rev().take(STEP_ROWS_MAX).take_while(|(row, _)| {
        bytes += row.len();
        bytes <= STEP_BYTES_MAX
    });
    let count = fitting.count().max(1);
    delta.split_off(delta.len().saturating_sub(count))
}

fn prefix(key: &[u8], side: usize) -> Vec<u8> {
    let mut prefix = Vec::with_capacity(key.len() + ROW_BYTES_EXPECTED);
    prefix.extend_from_slice(key);
    prefix.push((side == RIGHT).into());
    prefix
}
