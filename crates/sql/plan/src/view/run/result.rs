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
        let old = from_values(&self.state.get(context, &key.to_vec())?.unwrap_or_default().0)?;
        let (key, mut new) = (decode(key)?, old.clone());
        for (row, count) in delta {
            let change = budget.take(count, row.len() + 2 * ROW_OVERHEAD_BYTES);
            match new.iter_mut().find(|(known, _)| *known == *row) {
                Some((_, count)) => *count = changed(*count, change)?,
                None if change < 0 => return Err(inconsistent()),
                None => new.push((row.clone(), change)),
            }
        }
        new.retain(|(_, count)| *count > 0);
        let is_changed = old.last().map(|it| &it.0) != new.last().map(|it| &it.0);
        self.set(context, key.clone(), &new, is_changed)?;
        if let [Value::String(hash)] = key.as_slice()
            && self.has_duplicates
        {
            let [before, after] =
                [&old, &new].map(|rows| rows.last().map_or(1, |(_, count)| *count));
            let copy = Vec::from_iter(
                new.last().filter(|_| after > before).map(|(row, _)| (row.clone(), 1)),
            );
            let first = before.min(after).unsigned_abs() + 1;
            for number in first..=before.max(after).unsigned_abs() {
                self.set(context, vec![format!("{hash}-{number}").into()], &copy, true)?;
            }
        }
        Ok(())
    }
}

impl Table {
    fn set(
        &self,
        context: &mut Updates<'_>,
        key: Vec<Value>,
        rows: &Delta,
        is_changed: bool,
    ) -> Outcome {
        if rows.is_empty() {
            self.state.delete(context, &encode_key(&key))?;
        } else {
            self.state.put(context, &encode_key(&key), &Row(to_values(rows.clone())))?;
        }
        if is_changed {
            context.forward(Key::new(key), current(rows)?)?;
        }
        Ok(())
    }
}

fn current(rows: &Delta) -> Outcome<Option<Row>> {
    Ok(rows.last().map(|(row, _)| decode(row).map(Row)).transpose()?)
}
