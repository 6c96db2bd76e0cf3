//! Builds the operators of a `SELECT`: sources, joins, `WHERE`, `PARTITION BY`, table functions,
//! `GROUP BY` and the projection, in this order.
//!
//! The planner runs the same code on a scratch topology, so a statement that passes can also run.

mod explode;
mod partition;
mod project;

pub(crate) use partition::drops_key;
pub(crate) use project::{Output, Outputs, Projection, Selected};

use crate::data::Row;
use crate::items::Shape;
use crate::relation::{Context, Input, Relation};
use crate::source::COLUMNS_MAX;
use crate::{Field, FieldKind, Scope, Source, group, join, read};
use headwater_formats::Value;
use headwater_sql_expr::{FunctionKind, Functions};
use headwater_sql_syntax::{self as ast, Emit, Expr, ExprKind, SelectItem, SourceKind, SqlError};
use headwater_streams::Topology;
use std::collections::{BTreeMap, BTreeSet};

/// The search for a name passes all columns of all sources, so their sum is bounded.
pub(crate) const JOINED_COLUMNS_MAX: usize = 2 * COLUMNS_MAX;

/// The topic that brings all updates of a table's key to one task. Stored queries rely on the name.
const SOURCE_ROWS: &str = "source";

/// A `SELECT` with the facts about its sources.
#[derive(Clone, Copy)]
pub(crate) struct Select<'a> {
    pub query: &'a ast::Query,
    /// One for `FROM`, and one for each join.
    pub sources: &'a [Source],
    /// By topic.
    pub partitions: &'a BTreeMap<String, i32>,
}

impl Select<'_> {
    /// Adds all operators before the projection.
    pub fn build(self, cx: &Context<'_>, topology: &mut Topology) -> Result<Selected, SqlError> {
        let query = self.query;
        self.check(cx)?;
        let mut relation = self.read_and_join(cx, topology)?;
        if let Some(condition) = &query.filter {
            filter(cx, &mut relation, condition)?;
        }
        let new_keys = partition::keys(&relation, query)?;
        let shape = Shape {
            is_persistent: cx.is_persistent,
            has_window: query.window.is_some(),
            new_keys: new_keys.as_deref(),
        };
        let mut items = cx.binder.items_in(shape, &relation.scope, &query.select)?;
        if let Some(keys) = &new_keys {
            partition::partition(cx, &mut relation, keys, &mut items)?;
        }
        let functions = &cx.binder.functions;
        let call = |kind| items.iter().find_map(|item| calls(&item.expr, kind, functions).next());
        let is_grouped = call(FunctionKind::Aggregate).is_some()
            || !query.group_by.is_empty()
            || query.having.is_some()
            || query.window.is_some();
        if let Some(call) = call(FunctionKind::Table) {
            if is_grouped || relation.kind == SourceKind::Table {
                return Err(call.error("a table function needs a stream, and no aggregation"));
            }
            explode::explode(cx, &mut relation, &mut items)?;
        }
        if is_grouped {
            if let Some(key) = query.partition_by.first() {
                return Err(key.error("a query cannot both aggregate and have PARTITION BY"));
            }
            relation = group::group(cx, topology, relation, self.sources, query, &mut items)?;
        } else if query.emit == Some(Emit::Final) {
            return Err(SqlError::new("EMIT FINAL needs an aggregation with a WINDOW"));
        } else if let Some(key) = partition::converted_key(cx, &relation, query, &items) {
            // The join may have added a column for its converted key, which `*` must not show.
            let is_added = |it: &Field| it.source.is_none() && it.kind == FieldKind::Key;
            items.retain(|it| !relation.scope.field(&it.expr).is_ok_and(|it| is_added(it.1)));
            partition::partition(cx, &mut relation, &[key], &mut items)?;
        }
        let is_filtered = query.filter.is_some() && !is_grouped;
        Ok(Selected { relation, items, is_filtered })
    }

    fn check(self, cx: &Context<'_>) -> Result<(), SqlError> {
        if let Some(order) = self.query.order_by.first() {
            return Err(order.expr.error("only a pull query on a table can have ORDER BY"));
        }
        if self.sources.iter().map(|it| it.columns.len()).sum::<usize>() > JOINED_COLUMNS_MAX {
            let message =
                format!("the sources have more than {JOINED_COLUMNS_MAX} columns together");
            return Err(self.query.from.name.error(message));
        }
        if !cx.is_persistent {
            return Ok(());
        }
        if self.query.limit.is_some() {
            return Err(SqlError::new("a persistent query cannot have LIMIT"));
        }
        for (relation, source) in relations(self.query).zip(self.sources) {
            if source.kind == SourceKind::Table && source.window.is_some() {
                return Err(relation.name.error(format!(
                    "a persistent query cannot read {}, because it has windows; \
                     declare a stream on its topic with WINDOW_TYPE",
                    source.title()
                )));
            }
        }
        Ok(())
    }

    fn read_and_join(
        self,
        cx: &Context<'_>,
        topology: &mut Topology,
    ) -> Result<Relation, SqlError> {
        let mut inputs = Vec::<Input>::new();
        for (named, source) in relations(self.query).zip(self.sources) {
            let (label, topic) = (named.label().to_owned(), &source.topic);
            if inputs.iter().any(|input| input.label == label) {
                return Err(named
                    .name
                    .error(format!("two sources of the query are named {label}")));
            }
            let earlier = inputs.iter().find(|input| input.source.topic == *topic);
            if earlier.is_some_and(|input| input.source.name != source.name) {
                return Err(named.name.error(format!(
                    "the query reads the topic '{topic}' through two sources: \
                     join one of them with itself, or copy one to another topic"
                )));
            }
            let scope = Scope::of(source, &label);
            let used = self.read_fields(cx, &scope);
            let mut relation = Relation {
                // The aliases of a source use the same fields, because only their names count.
                rows: match earlier {
                    Some(input) => input.relation.rows.clone(),
                    None => read::rows(cx, source, &used, topology)?,
                },
                kind: source.kind,
                scope,
                keys: (0..source.keys_count()).map(|index| vec![index]).collect(),
                key_format: source.key_format.clone(),
                placed_by: cx.is_placed(source)?.then(|| source.key_format.clone()),
                window: source.window,
                store: None,
            };
            if !self.query.joins.is_empty() {
                relation.rows = relation.rows.map_values(move |row| Some(keep(row?, &used)));
            } else if source.kind == SourceKind::Table && cx.repartitions_sources()? {
                relation.rows = relation.rows.repartition(SOURCE_ROWS);
            }
            let partitions = self.partitions.get(topic).copied().unwrap_or(1);
            inputs.push(Input { relation, source: source.clone(), label, partitions });
        }
        match <[Input; 1]>::try_from(inputs) {
            Ok([only]) => Ok(only.relation),
            Err(inputs) => join::join(cx, inputs, self.query),
        }
    }

    /// For each field of a source, whether a row must hold it. If a persistent query only selects a key
    /// column, its sink takes the value from the key.
    fn read_fields(self, cx: &Context<'_>, scope: &Scope) -> Vec<bool> {
        let (query, mut used) = (self.query, used_fields(self.query, scope));
        if cx.is_persistent
            && query.joins.is_empty()
            && query.group_by.is_empty()
            && query.partition_by.is_empty()
            && cx.repartitions_sources() != Ok(true)
        {
            let calculated = query.select.iter().filter_map(|item| match item {
                SelectItem::Expr { expr: Expr { kind: ExprKind::Column { .. }, .. }, .. } => None,
                item => expression(item),
            });
            let names = column_names(calculated.chain(&query.filter).chain(&query.having));
            for (field, used) in scope.fields.iter().zip(&mut used) {
                *used &= field.kind != FieldKind::Key || names.contains(&field.name);
            }
        }
        used
    }
}

/// A row that fails the condition leaves a stream, and becomes a tombstone in a table.
fn filter(cx: &Context<'_>, relation: &mut Relation, condition: &Expr) -> Result<(), SqlError> {
    let condition = cx.binder.condition(&relation.scope, condition)?;
    let holds = move |row: &Row, is_skipped: &mut bool| {
        let outcome = condition.test(&row.0);
        *is_skipped = outcome.is_none();
        outcome == Some(true)
    };
    relation.rows = match relation.kind {
        SourceKind::Stream => {
            relation.rows.flat_map_raw("KSTREAM-FILTER", move |key, row, is_skipped| {
                *is_skipped = row.is_none();
                row.filter(|row| holds(row, is_skipped)).map(|row| (key, Some(row)))
            })
        }
        SourceKind::Table => {
            relation.rows.flat_map_raw("KSTREAM-MAPVALUES", move |key, row, is_skipped| {
                [(key, row.filter(|row| holds(row, is_skipped)))]
            })
        }
    };
    Ok(())
}

/// Sets the values that nothing reads to `NULL`, so that stores and copies stay small.
fn keep(mut row: Row, used: &[bool]) -> Row {
    for (value, _) in row.0.iter_mut().zip(used).filter(|(_, used)| !**used) {
        *value = Value::Null;
    }
    row
}

/// For each field of a source, whether the query may read it.
pub(crate) fn used_fields(query: &ast::Query, scope: &Scope) -> Vec<bool> {
    let names = column_names(expressions(query));
    let has_star = query.select.iter().any(|item| matches!(item, SelectItem::All(_)));
    let used = scope.fields.iter().map(|field| match field.kind {
        FieldKind::Key | FieldKind::Bound => true,
        FieldKind::Pseudo if query.partition_by.is_empty() => names.contains(&field.name),
        _ => has_star || names.contains(&field.name),
    });
    used.collect()
}

pub(crate) fn column_names<'a>(exprs: impl Iterator<Item = &'a Expr>) -> BTreeSet<&'a String> {
    let name = |node: &'a Expr| {
        if let ExprKind::Column { name, .. } = &node.kind { Some(name) } else { None }
    };
    exprs.flat_map(Expr::walk).filter_map(name).collect()
}

fn expression(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::All(_) => None,
        SelectItem::Fields(expr) | SelectItem::Expr { expr, .. } => Some(expr),
    }
}

/// The expressions of all clauses, those of `SELECT` first.
pub(crate) fn expressions(query: &ast::Query) -> impl Iterator<Item = &Expr> {
    query
        .select
        .iter()
        .filter_map(expression)
        .chain(query.joins.iter().map(|join| &join.on))
        .chain(&query.filter)
        .chain(&query.group_by)
        .chain(&query.partition_by)
        .chain(&query.having)
}

/// The sources after `FROM` and `JOIN`.
pub(crate) fn relations(query: &ast::Query) -> impl Iterator<Item = &ast::Relation> {
    [&query.from].into_iter().chain(query.joins.iter().map(|join| &join.right))
}

/// The calls of one kind of function within an expression.
pub(crate) fn calls<'a>(
    expr: &'a Expr,
    kind: FunctionKind,
    functions: &'a Functions,
) -> impl Iterator<Item = &'a Expr> {
    expr.walk().filter(move |node| is_call(node, kind, functions))
}

fn is_call(node: &Expr, kind: FunctionKind, functions: &Functions) -> bool {
    matches!(&node.kind, ExprKind::Call { name, .. } if functions.kind(name) == Some(kind))
}
