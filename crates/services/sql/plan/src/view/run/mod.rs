//! Builds the topology of a view.
//!
//! Each operator with state has one store, and one repartition topic that brings the rows of a key together. Both are
//! named after the operator and the index of its node. If each source has one partition, one task runs the whole view,
//! without repartition topics.

mod aggregate;
mod changes;
mod exchange;
mod join;
mod limit;
mod operator;
mod result;
mod rows;
mod scan;

pub(super) use aggregate::bind_call;

use self::changes::KeyedRow;
use self::exchange::exchange;
use self::operator::{Operator, Runner};
use super::graph::{ColumnId, Node, Op, Sql, VERSION, View};
use crate::data::{Row, encode};
use crate::relation::{Context, Stored};
use crate::{Calculation, Field, FieldKind, Query, RowSize, Scope};
use headwater_sql_syntax::{Expr, SqlError, SqlType};
use headwater_streams::{BoxError, KeyValueStore, Stream, Topology};
use std::sync::Arc;

/// The paths into one operator. Each `UNION ALL` of a shared subquery can double them.
const BRANCHES_MAX: usize = 64;

/// Each row with the count of its copies that enter, or leave if it is negative.
type Changes = Stream<Row, i64>;
type State = KeyValueStore<Vec<u8>, Row>;
type Outcome<T = ()> = Result<T, BoxError>;

/// The result of a node.
#[derive(Clone)]
struct Relation {
    /// A `UNION ALL` has several. They stay apart until the next repartition, because other tasks may run them.
    branches: Vec<Changes>,
    scope: Scope,
}

/// The rows of an input, ready for an operator with state.
type Keyed = Stream<KeyedRow, i64>;

struct Builder<'a> {
    cx: &'a Context<'a>,
    query: &'a Query,
    topology: &'a mut Topology,
    /// The most that a source has.
    partitions: i32,
}

/// How the rows of a key reach their task.
#[derive(Clone, Copy, PartialEq)]
enum Route {
    Local,
    ByKey,
    /// There is only one key.
    Single,
}

/// Adds the view and its sink to the topology, and gives the store of its rows.
pub(crate) fn build(
    cx: &Context<'_>,
    query: &Query,
    view: &View,
    topology: &mut Topology,
) -> Result<Stored, SqlError> {
    if view.version != VERSION {
        let message = format!(
            "the view's plan has version {}, and this release reads {VERSION}",
            view.version
        );
        return Err(SqlError::new(message));
    }
    let partitions = query.partitions.values().copied().max().unwrap_or(1);
    let (mut builder, mut relations) = (Builder { cx, query, topology, partitions }, Vec::new());
    for node in &view.nodes {
        relations.push(builder.node(node, &relations)?);
    }
    builder.result(view, relations.last().ok_or_else(damaged)?)
}

impl Builder<'_> {
    fn node(&mut self, node: &Node, earlier: &[Relation]) -> Result<Relation, SqlError> {
        let input = |index: &usize| earlier.get(*index).ok_or_else(damaged);
        let name = |operator: &str| format!("{operator}-{}", earlier.len());
        let mut values: &[_] = &[];
        let Relation { mut branches, scope } = match &node.op {
            Op::Scan { source, label } => return self.scan(&name("scan"), node, source, label),
            Op::Map { input: index, values: added } => {
                values = added;
                input(index)?.clone()
            }
            Op::Join(join) => {
                let [left, right] = join.inputs.each_ref().map(input);
                self.join(&name("join"), join, [left?, right?])?
            }
            Op::Aggregate { input: index, keys, calls, is_local } => {
                self.aggregate(&name("aggregate"), input(index)?, keys, calls, *is_local)?
            }
            Op::Union { inputs } => {
                union(&inputs.iter().map(input).collect::<Result<Vec<_>, _>>()?)?
            }
            Op::Limit { input: index, order, offset, limit } => self.limit(
                &name("top"),
                input(index)?,
                order,
                *offset..offset.saturating_add(*limit),
            )?,
        };
        let width = scope.fields.len();
        let (step, scope) = Step::new(self.cx, scope, values, node)?;
        if !(step.values.is_empty()
            && step.filter.is_empty()
            && step.kept.iter().copied().eq(0..width))
        {
            let step = Arc::new(step);
            for branch in &mut branches {
                let step = Arc::clone(&step);
                *branch = branch.flat_map_raw("KSTREAM-FLATMAP", move |row, count, is_skipped| {
                    let row = step.apply(row, is_skipped);
                    *is_skipped &= count > 0;
                    row.map(|row| (row, count))
                });
            }
        }
        Ok(Relation { branches, scope })
    }

    /// Only an operator that scans its store for ordinary changes needs a sorted one.
    fn state(&mut self, name: &str, is_scanned: bool) -> State {
        match is_scanned {
            true => self.topology.key_value_store(self.cx.store(name)),
            false => self.topology.lookup_store(self.cx.store(name)),
        }
    }

    /// Runs an operator on its own store, in the task of each key.
    fn operate<O: Operator>(
        &mut self,
        name: &str,
        inputs: Vec<Keyed>,
        route: Route,
        state: State,
        operator: O,
    ) -> Result<Stream<O::Key, O::Value>, SqlError> {
        let (first, others) = inputs.split_first().ok_or_else(damaged)?;
        let input = if self.partitions == 1 || route == Route::Local {
            others.iter().fold(first.clone(), |all, other| all.merge(other))
        } else {
            exchange(first, others, name, if route == Route::Single { 1 } else { self.partitions })
        };
        let operator = Arc::new(operator);
        Ok(input.process_buffered(name, &[state.id()], move || Runner::new(&operator, state)))
    }
}

impl Relation {
    /// `split` gives the key and the stored part of a row, or `None` if the operator does not need it.
    fn keyed(
        &self,
        side: usize,
        split: impl Fn(Row) -> Option<(Vec<u8>, Row)> + Send + Sync + 'static,
    ) -> Vec<Keyed> {
        let split = Arc::new(split);
        let keyed = |branch: &Changes| {
            let split = Arc::clone(&split);
            branch.flat_map(move |row, count| {
                let (key, Row(row)) = split(row)?;
                Some((KeyedRow { key, is_right: side == 1, row: encode(&row) }, count))
            })
        };
        self.branches.iter().map(keyed).collect()
    }

    fn places<'a>(
        &self,
        ids: impl IntoIterator<Item = &'a ColumnId>,
    ) -> Result<Vec<usize>, SqlError> {
        ids.into_iter().map(|id| self.scope.find(&id.expr())).collect()
    }
}

fn union(inputs: &[&Relation]) -> Result<Relation, SqlError> {
    let branches = Vec::from_iter(inputs.iter().flat_map(|input| input.branches.iter().cloned()));
    if branches.len() > BRANCHES_MAX {
        return Err(SqlError::new(format!("UNION ALL may combine at most {BRANCHES_MAX} queries")));
    }
    Ok(Relation { branches, scope: inputs.first().ok_or_else(damaged)?.scope.clone() })
}

/// The work of a node that needs no state.
struct Step {
    values: Vec<Calculation>,
    filter: Vec<Calculation>,
    kept: Vec<usize>,
}

impl Step {
    fn new(
        cx: &Context<'_>,
        mut scope: Scope,
        added: &[(ColumnId, Sql)],
        node: &Node,
    ) -> Result<(Self, Scope), SqlError> {
        let mut values = Vec::new();
        for (id, Sql(expr)) in added {
            let value = cx.binder.bind(&scope, expr)?;
            scope.fields.push(field(id, value.ty(), &scope, expr));
            values.push(value);
        }
        let filter = conditions(cx, &scope, &node.filter)?;
        let kept = node
            .columns
            .iter()
            .map(|id| scope.field(&id.expr()).map(|(place, it)| (place, it.clone())));
        let (kept, fields) = kept.collect::<Result<_, _>>()?;
        Ok((Self { values, filter, kept }, Scope { fields }))
    }

    /// `has_failed` says that the row is left out because a condition has failed.
    fn apply(&self, Row(mut row): Row, has_failed: &mut bool) -> Option<Row> {
        let size = &mut RowSize::default();
        for value in &self.values {
            row.push(value.value_within(&row, size));
        }
        for condition in &self.filter {
            let outcome = condition.test(&row);
            if outcome != Some(true) {
                *has_failed = outcome.is_none();
                return None;
            }
        }
        Some(Row(self
            .kept
            .iter()
            .filter_map(|place| row.get_mut(*place).map(std::mem::take))
            .collect()))
    }
}

fn conditions(cx: &Context<'_>, scope: &Scope, all: &[Sql]) -> Result<Vec<Calculation>, SqlError> {
    all.iter().map(|Sql(condition)| cx.binder.condition(scope, condition)).collect()
}

/// The field for the value of an expression over `scope`.
fn field(id: &ColumnId, ty: &SqlType, scope: &Scope, expr: &Expr) -> Field {
    let (source, name) = (Some(id.label().to_owned()), id.name().to_owned());
    Field { source, name, ty: ty.clone(), kind: FieldKind::Value, times: scope.times_of(expr) }
}

fn damaged() -> SqlError {
    SqlError::new("the stored plan of the view is damaged")
}

/// A row leaves that has not entered. That needs lost records, or a function whose results have changed.
fn inconsistent() -> BoxError {
    "a row leaves the view that its state lacks: compute the view again with RESET QUERY".into()
}

fn too_many_rows() -> BoxError {
    format!("a row has more than {} copies: check the conditions of the joins", i64::MAX).into()
}

/// The count of a row after a change.
fn changed(before: i64, change: i64) -> Outcome<i64> {
    let after = before.checked_add(change).ok_or_else(too_many_rows)?;
    if after < 0 { Err(inconsistent()) } else { Ok(after) }
}
