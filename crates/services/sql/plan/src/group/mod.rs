//! GROUP BY, with WINDOW, HAVING and EMIT FINAL.
//!
//! `columns` reads the query. This file builds the operators: each row shrinks to its key and the
//! columns that the aggregates read, moves to the partition of its key, and changes the state of
//! its group. `state` turns a state into the row of the result. Without GROUP BY, all rows form one
//! group with the key 1.
//!
//! A stored query finds its state by the names below, so they must not change.

mod columns;
mod keys;
mod state;
mod values;
mod window;

pub(crate) use self::columns::FIELDS_MAX;
pub(crate) use self::state::{Aggregates, Call, Results};
pub(crate) use self::values::ValueStore;

use self::columns::Columns;
use self::keys::{Grouping, stored_key};
use self::values::Values;
use self::window::Shape;
use crate::data::{Key, Row, Rows, encode_key};
use crate::relation::{Context, Relation, Stored};
use crate::{Item, Source};
use headwater_formats::Value;
use headwater_sql_syntax::{Emit, Expr, Query, SourceKind, SqlError, SqlType};
use headwater_streams::typed::Deserialize;
use headwater_streams::{
    self as streams, Data, InSession, Suppress, Table, TaskError, Topology, Windowed,
};
use std::sync::Arc;

/// The store with the state of each group, and the topic that brings the rows to it.
const GROUPS: &str = "groups";
/// The store with the rows of a grouped table. An update takes the old row out of its group.
const MEMBERS: &str = "members";
/// The store with the values of each group, if an aggregate needs them.
const VALUES: &str = "values";
/// The store in which EMIT FINAL holds the results of open windows.
const OPEN_WINDOWS: &str = "open-windows";

/// Aggregates the input, and makes the items refer to the fields of the result.
pub(crate) fn group(
    cx: &Context<'_>,
    topology: &mut Topology,
    input: Relation,
    sources: &[Source],
    query: &Query,
    items: &mut Vec<Item>,
) -> Result<Relation, SqlError> {
    let shape = Shape::of(query, input.kind)?;
    let Columns { mut grouping, aggregates, having, scope } =
        Columns::read(cx, &input, query, items)?;
    let keys_count = grouping.keys_count();
    let keys = (0..keys_count).map(|field| vec![field]).collect();
    // A key with a schema's id can have several forms, so its rows can lie in several partitions.
    let stays = grouping.is_input_key
        && !cx.repartitions_sources()?
        && input.kind == SourceKind::Stream
        && input.window.is_none()
        && !sources.iter().any(|source| source.key_format.format.has_registry());
    grouping.needs_input_key = stays && cx.is_persistent;
    let values = aggregates.uses_values();
    let values = values.then(|| ValueStore::new(topology, cx.store(VALUES), input.kind, shape));
    let aggregates = Arc::new(aggregates);
    let results = Arc::new(Results { keys_count, aggregates, having });
    let builder = Builder {
        cx,
        results: &results,
        values,
        has_one_group: query.group_by.is_empty(),
        is_final: query.emit == Some(Emit::Final),
    };
    let rows = match input.kind {
        SourceKind::Stream => builder.of_stream(&input.rows, grouping, stays, shape)?,
        SourceKind::Table => builder.of_table(&input.rows, grouping)?,
    };
    Ok(Relation {
        rows,
        kind: SourceKind::Table,
        scope,
        keys,
        key_format: input.key_format,
        placed_by: input.placed_by.filter(|_| stays),
        window: shape.windowing(),
        store: Some(stored(results, !stays)),
    })
}

/// Refuses a key with a map, because equal maps can have their entries in different orders.
pub(crate) fn check_key_type(key: &Expr, ty: &SqlType) -> Result<(), SqlError> {
    match ty {
        SqlType::Map(..) => {
            Err(key.error(format!("{key} cannot be a key, because it holds a MAP")))
        }
        SqlType::Array(element) => check_key_type(key, element),
        SqlType::Struct(fields) => fields.iter().try_for_each(|(_, ty)| check_key_type(key, ty)),
        _ => Ok(()),
    }
}

/// Builds the operators of an aggregation.
struct Builder<'a> {
    cx: &'a Context<'a>,
    results: &'a Arc<Results>,
    values: Option<ValueStore>,
    /// The query has no GROUP BY.
    has_one_group: bool,
    is_final: bool,
}

impl Builder<'_> {
    fn of_stream(
        &self,
        rows: &Rows,
        grouping: Grouping,
        stays: bool,
        shape: Shape,
    ) -> Result<Rows, SqlError> {
        let rows = rows.flat_map_raw("KSTREAM-FLATMAP", move |key, row, is_skipped| {
            let member = row.and_then(|row| grouping.split(key, row));
            *is_skipped = member.is_none();
            member.map(|(group, row)| (stored_key(group), row))
        });
        let groups = if stays {
            self.cx.gather(&rows)?
        } else if self.has_one_group {
            rows.repartition_into(GROUPS, 1)
        } else {
            rows.repartition(GROUPS)
        };
        let (groups, store) = (groups.group_by_key(), self.cx.store(GROUPS));
        let (aggregates, values) = (self.results.aggregates.clone(), self.values);
        let others = values.map(ValueStore::id);
        let add = move |context: &mut streams::Context<'_, (), ()>,
                        key: &Key,
                        start: i64,
                        row: Row,
                        state: Option<Row>| {
            let state = state.unwrap_or_else(|| aggregates.init());
            with_values(values, context, key, start, |values| aggregates.add(state, &row, values))
        };
        Ok(match shape {
            Shape::Whole => {
                self.rows_without_windows(groups.aggregate_raw(store, others.as_slice(), add))
            }
            Shape::Windows { windows, retention, .. } => {
                let table = groups.windowed(windows).aggregate_raw(
                    store.retention(retention),
                    others.as_slice(),
                    add,
                );
                self.rows(table, |it: Windowed<Key>| Key {
                    window: Some((it.start, it.end)),
                    ..it.key
                })
            }
            Shape::Sessions { session, retention } => {
                let [first, adder, merger] = [(); 3].map(|()| self.results.aggregates.clone());
                let table = groups.sessions(session).aggregate(
                    store.retention(retention),
                    move || first.init(),
                    move |_, row, state| adder.add(state, &row, None),
                    move |_, state, later| merger.merge(state, later),
                );
                self.rows(table, |it: InSession<Key>| Key {
                    window: Some((it.start, it.end)),
                    ..it.key
                })
            }
        })
    }

    fn of_table(&self, rows: &Rows, grouping: Grouping) -> Result<Rows, SqlError> {
        // The store keeps each row's group. A second calculation could name another, as RANDOM() would.
        let keys_count = grouping.keys_count();
        let mark = self.results.aggregates.marks_rows().then_some(Value::Null);
        let members = rows.flat_map_raw("KSTREAM-MAPVALUES", move |key, row, is_skipped| {
            let member = row.map(|row| grouping.split(Key::default(), row));
            *is_skipped = matches!(member, Some(None));
            let row = member.flatten().map(|(group, mut row)| {
                row.0.extend(mark.clone().into_iter().chain(group));
                row
            });
            [(key, row)]
        });
        let members = self.cx.gather(&members)?.changes_to_table(self.cx.store(MEMBERS));
        let mut groups = members.group_by(GROUPS, move |_, mut row: Row| {
            (stored_key(row.0.split_off(row.0.len().saturating_sub(keys_count))), row)
        });
        if self.has_one_group {
            groups = groups.in_one_partition();
        }
        let (aggregates, values) = (self.results.aggregates.clone(), self.values);
        let (store, others) = (self.cx.store(GROUPS), values.map(ValueStore::id));
        let table =
            groups.aggregate_raw(store, others.as_slice(), move |context, key, rows, state| {
                with_values(values, context, key, 0, |values| {
                    aggregates.update(state, rows, values)
                })
            });
        Ok(self.rows_without_windows(table))
    }

    /// Without GROUP BY, a table has its row even if no input comes.
    fn rows_without_windows(&self, table: Table<Key, Row>) -> Rows {
        if self.has_one_group && self.cx.is_persistent {
            table.start_with(Key::new(vec![1.into()]), self.results.aggregates.init());
        }
        self.rows(table, |key| key)
    }

    /// The operators behind the aggregation.
    fn rows<K: Data>(&self, mut table: Table<K, Row>, key_of: fn(K) -> Key) -> Rows {
        // HAVING comes second. Otherwise the updates that it drops could not close a window.
        if self.is_final {
            table = table.suppress(self.cx.store(OPEN_WINDOWS), Suppress::until_input_passes());
        }
        if self.results.having.is_some() {
            let results = self.results.clone();
            table = table.filter(move |key, state| {
                results.admits(&results.row(&key_of(key.clone()), state))
            });
        }
        let results = self.results.clone();
        let rows = table.to_stream().map(move |key, state| {
            let key = key_of(key);
            let row = state.map(|state| results.row(&key, &state));
            (key, row)
        });
        rows.assume_partitioned()
    }
}

/// Lends the values of a group in the window with this start, if the query stores any.
fn with_values<T>(
    store: Option<ValueStore>,
    context: &mut streams::Context<'_, (), ()>,
    group: &Key,
    start: i64,
    work: impl FnOnce(Option<&mut Values<'_, '_>>) -> T,
) -> Result<T, TaskError> {
    let Some(store) = store else { return Ok(work(None)) };
    let mut values = store.open(context, group, start);
    let result = work(Some(&mut values));
    values.close().map(|()| result)
}

/// Lets pull queries read the results from the states.
fn stored(results: Arc<Results>, is_routed: bool) -> Stored {
    Stored {
        name: GROUPS.to_owned(),
        is_routed,
        key: Arc::new(encode_key),
        row: Arc::new(move |key, window, state| {
            let key = Key::deserialize(Some(key)).map_err(|error| error.to_string())?;
            let state = Row::deserialize(Some(state)).map_err(|error| error.to_string())?;
            Ok(Some(results.row(&Key { window, ..key }, &state)).filter(|row| results.admits(row)))
        }),
    }
}
