//! Turns the changes of the last node into the updates of a table, and keeps its rows for pull queries.
//!
//! The store has each key's rows with their counts. A key has several only while the removal of its old row is on its
//! way. The last one is current.

use super::changes::{Delta, ROW_OVERHEAD_BYTES, from_values, to_values};
use super::operator::{Budget, Operator, PENDING};
use super::{Builder, Outcome, Relation, Route, State, changed, damaged, inconsistent};
use crate::data::{Key, Row, decode, encode, encode_key};
use crate::relation::Stored;
use crate::view::graph::View;
use crate::view::{GeneratedKey, hash};
use crate::write::write;
use headwater_formats::Value;
use headwater_sql_syntax::SqlError;
use headwater_streams::Context;
use std::sync::Arc;

const RESULT: &str = "result";

type Updates<'a> = Context<'a, Key, Option<Row>>;

impl Builder<'_> {
    pub(super) fn result(&mut self, view: &View, input: &Relation) -> Result<Stored, SqlError> {
        let (sink, places) = (&self.query.sink, input.places(&view.outputs)?);
        let place = |name: &String| sink.columns.iter().skip(1).position(|it| it.name == *name);
        let source = match sink.generated_key.as_ref().map(|key| &key.unique) {
            None => KeySource::First(sink.keys_count()),
            Some(Some(names)) => {
                KeySource::Hash(names.iter().map(place).collect::<Option<_>>().ok_or_else(damaged)?)
            }
            Some(None) => KeySource::Row,
        };
        let has_duplicates = matches!(source, KeySource::Row);
        let keyed = input.keyed(0, move |Row(row)| {
            let mut row =
                Vec::from_iter(places.iter().filter_map(|place| row.get(*place).cloned()));
            Some((encode_key(&source.take(&mut row)), Row(row)))
        });
        let route = if view.is_local { Route::Local } else { Route::ByKey };
        let state = self.state(RESULT, false);
        let updates = self.operate(RESULT, keyed, route, state, Table { state, has_duplicates })?;
        write(self.cx, &updates, sink, false)?;
        Ok(Stored {
            name: RESULT.to_owned(),
            is_routed: false,
            key: Arc::new(encode_key),
            row: Arc::new(|key, _, value| {
                if key.first() == Some(&PENDING) {
                    return Ok(None);
                }
                let read = || current(&from_values(&decode(value)?)?);
                read().map_err(|error| error.to_string())
            }),
        })
    }
}

/// The origin of the sink's key.
enum KeySource {
    /// So many columns at the start of the row.
    First(usize),
    /// The hash of the columns at these places.
    Hash(Vec<usize>),
    /// The hash of the whole row.
    Row,
}

impl KeySource {
    fn take(&self, row: &mut Vec<Value>) -> Vec<Value> {
        match self {
            Self::First(count) => row.drain(..row.len().min(*count)).collect(),
            Self::Hash(places) => {
                vec![GeneratedKey::of(&Vec::from_iter(
                    places.iter().filter_map(|it| row.get(*it).cloned()),
                ))]
            }
            Self::Row => vec![hash(&encode(row)).into()],
        }
    }
}

struct Table {
    state: State,
    /// Each further copy of a row has a key of its own.
    has_duplicates: bool,
}

impl Operator for Table {
    type Key = Key;
    type Value = Option<Row>;

    fn apply(
        &self,
        context: &mut Updates<'_>,
        key: &[u8],
        [delta, _]: &mut [Delta; 2],
        budget: &mut Budget,
    ) -> Outcome {
        let key = key.to_vec();
        let mut rows = from_values(&self.state.get(context, &key)?.unwrap_or_default().0)?;
        let old = rows.last().cloned();
        for (row, count) in delta {
            let change = budget.take(count, row.len() + 2 * ROW_OVERHEAD_BYTES);
            match rows.iter_mut().find(|(known, _)| *known == *row) {
                Some((_, count)) => *count = changed(*count, change)?,
                None if change < 0 => return Err(inconsistent()),
                None => {
                    rows.push((if *count == 0 { std::mem::take(row) } else { row.clone() }, change))
                }
            }
        }
        rows.retain(|(_, count)| *count > 0);
        if self.has_duplicates {
            self.set_copies(context, &key, old.as_ref().map_or(1, |it| it.1), &rows)?;
        }
        let is_changed = old.as_ref().map(|it| &it.0) != rows.last().map(|it| &it.0);
        self.set(context, key, rows, is_changed)
    }
}

impl Table {
    fn set(
        &self,
        context: &mut Updates<'_>,
        key: Vec<u8>,
        rows: Delta,
        is_changed: bool,
    ) -> Outcome {
        if is_changed {
            context.forward(Key::new(decode(&key)?), current(&rows)?)?;
        }
        Ok(match rows.is_empty() {
            true => self.state.delete(context, &key),
            false => self.state.put(context, &key, &Row(to_values(rows))),
        }?)
    }

    /// Adds or deletes the copies from number 2 on, after a change of a row that has had `before`.
    fn set_copies(
        &self,
        context: &mut Updates<'_>,
        key: &[u8],
        before: i64,
        rows: &Delta,
    ) -> Outcome {
        let after = rows.last().map_or(1, |(_, count)| *count);
        let Some(Value::String(hash)) = decode(key)?.pop() else { return Err(inconsistent()) };
        for number in before.min(after)..before.max(after) {
            let copy = rows.last().filter(|_| after > before).map(|(row, _)| (row.clone(), 1));
            let key = encode_key(&[format!("{hash}-{}", number + 1).into()]);
            self.set(context, key, Vec::from_iter(copy), true)?;
        }
        Ok(())
    }
}

fn current(rows: &Delta) -> Outcome<Option<Row>> {
    Ok(rows.last().map(|(row, _)| decode(row).map(Row)).transpose()?)
}
