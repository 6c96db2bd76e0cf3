//! Plans the `SELECT` of a view.
//!
//! `select`, `from`, `aggregate`, `subquery` and `sets` add nodes in the order of the text, and check names and types.
//! `optimize` then moves the conditions down and drops what no one reads. `facts` finds the keys.
//!
//! A step may add a filter to the node that it gets, because that node has no reader yet.

#![expect(clippy::indexing_slicing, reason = "only `Planner::add` makes the indexes of nodes")]

mod aggregate;
mod facts;
mod from;
mod names;
mod optimize;
mod select;
mod sets;
mod subquery;

use super::graph::{ColumnId, Node, Op, Sql, VERSION, View};
use crate::select::JOINED_COLUMNS_MAX;
use crate::{Binder, Catalog, Field, FieldKind, Scope, Source};
use headwater_sql_expr::comparison_type;
use headwater_sql_formats::Times;
use headwater_sql_syntax::{Expr, ExprKind, Identifier, Position, Query, SqlError, SqlType};
use std::collections::{BTreeMap, BTreeSet};

/// The nodes of a view, before the unread ones are dropped.
const NODES_MAX: usize = 500;
/// The columns that the tables and the subqueries of a view have together.
const FIELDS_MAX: usize = 20_000;

/// A view before it has a sink.
pub(crate) struct Planned {
    pub view: View,
    /// Each once.
    pub sources: Vec<Source>,
    /// The columns of the result.
    pub fields: Vec<Field>,
    /// The indexes of fields that identify a row.
    pub unique: Option<Vec<usize>>,
    /// None of these fields can be NULL.
    pub is_complete: bool,
}

/// # Errors
/// A name or a type is wrong, a construct is not supported, or the query passes a limit.
pub(crate) fn plan(query: &Query, catalog: &Catalog, binder: &Binder) -> Result<Planned, SqlError> {
    let mut planner = Planner {
        binder,
        catalog,
        nodes: Vec::new(),
        fields: BTreeMap::new(),
        labels: BTreeSet::new(),
        scans: BTreeMap::new(),
        ctes: Vec::new(),
        primary_keys: BTreeMap::new(),
    };
    let table = planner.table(query, None)?;
    let fields = planner.result_fields(&table.columns)?;
    let outputs = Vec::from_iter(table.columns.into_iter().map(|it| it.id));
    planner.optimize(table.node, &outputs);
    let facts = planner.place();
    let place = |id: &ColumnId| outputs.iter().position(|it| it == id);
    let keys = facts.keys.iter().filter_map(|key| {
        let mut places = key.iter().map(place).collect::<Option<Vec<_>>>()?;
        places.sort_unstable();
        Some((places, key))
    });
    let key =
        keys.min_by_key(|(places, key)| (!key.is_subset(&facts.non_null), places.last().copied()));
    let is_local = facts.placed.as_ref().is_some_and(|placed| match &key {
        Some((_, key)) => placed.is_subset(key),
        None => placed.iter().all(|id| outputs.contains(id)),
    });
    Ok(Planned {
        sources: planner.sources(),
        fields,
        is_complete: key.as_ref().is_some_and(|(_, key)| key.is_subset(&facts.non_null)),
        unique: key.map(|(places, _)| places),
        view: View { version: VERSION, nodes: planner.nodes, outputs, is_local },
    })
}

struct Planner<'a> {
    binder: &'a Binder,
    catalog: &'a Catalog,
    nodes: Vec<Node>,
    fields: BTreeMap<ColumnId, Field>,
    labels: BTreeSet<String>,
    /// By name. All uses of a source share one scan.
    scans: BTreeMap<String, (&'a Source, Table)>,
    /// The common table expressions in scope, the innermost last.
    ctes: Vec<(String, Table)>,
    /// By the label of a use of a table: the columns that determine its other columns.
    primary_keys: BTreeMap<String, Vec<ColumnId>>,
}

/// The result of a query, or the rows of a source.
#[derive(Clone)]
struct Table {
    node: usize,
    columns: Vec<Output>,
}

#[derive(Clone)]
struct Output {
    name: String,
    id: ColumnId,
    kind: OutputKind,
    position: Position,
}

#[derive(Clone, Copy, PartialEq)]
enum OutputKind {
    Plain,
    /// `*` leaves it out.
    Hidden,
    /// A bare `NULL`, which takes its type from the other side of a `UNION`.
    Null,
}

impl Planner<'_> {
    fn add(&mut self, op: Op, columns: Vec<ColumnId>) -> Result<usize, SqlError> {
        let reason = if self.nodes.len() == NODES_MAX {
            format!("a view may have at most {NODES_MAX} operators")
        } else if columns.len() > JOINED_COLUMNS_MAX {
            format!("the sources have more than {JOINED_COLUMNS_MAX} columns together")
        } else {
            self.nodes.push(Node { op, filter: Vec::new(), columns });
            return Ok(self.nodes.len() - 1);
        };
        Err(SqlError::new(reason))
    }

    /// A label that no column has yet.
    fn label(&mut self, wanted: &str) -> String {
        let numbered = (self.labels.len()..).map(|number| format!("{wanted}_{number}"));
        let mut labels = [wanted.to_owned()].into_iter().chain(numbered);
        labels.find(|label| self.labels.insert(label.clone())).unwrap_or_default()
    }

    /// Defines a column. It gets a number if the label has that name already.
    fn define(
        &mut self,
        label: &str,
        name: &str,
        (ty, times): (SqlType, Option<Times>),
    ) -> Result<ColumnId, SqlError> {
        if self.fields.len() == FIELDS_MAX {
            let message = format!("the tables and subqueries have more than {FIELDS_MAX} columns");
            return Err(SqlError::new(message));
        }
        let mut id = ColumnId::new(label, name);
        while self.fields.contains_key(&id) {
            id = ColumnId::new(label, &format!("{}_{}", id.name(), self.fields.len()));
        }
        let (source, name) = (Some(label.to_owned()), id.name().to_owned());
        self.fields.insert(id.clone(), Field { source, name, ty, kind: FieldKind::Value, times });
        Ok(id)
    }

    /// The fields that an expression reads.
    fn scope(&self, expr: &Expr) -> Scope {
        let ids = BTreeSet::from_iter(ColumnId::all_in(expr));
        Scope { fields: ids.iter().filter_map(|id| self.fields.get(id).cloned()).collect() }
    }

    fn type_of(&self, expr: &Expr) -> Result<(SqlType, Option<Times>), SqlError> {
        let scope = self.scope(expr);
        Ok((self.binder.bind(&scope, expr)?.ty().clone(), scope.times_of(expr)))
    }

    fn check_condition(&self, condition: &Expr) -> Result<(), SqlError> {
        self.binder.condition(&self.scope(condition), condition).map(drop)
    }

    /// Whether a node has all columns of an expression.
    fn covers(&self, node: usize, expr: &Expr) -> bool {
        ColumnId::all_in(expr).all(|id| self.nodes[node].columns.contains(&id))
    }

    /// Refuses a column that none of the nodes has. It belongs to an outer query.
    fn require(&self, nodes: &[usize], expr: &Expr) -> Result<(), SqlError> {
        let mut columns = expr.walk().filter(|part| ColumnId::of(part).is_some());
        let outer = columns.find(|it| !nodes.iter().any(|node| self.covers(*node, it)));
        outer.map_or(Ok(()), |column| Err(subquery::unsupported(column, subquery::ONLY_IN_WHERE)))
    }

    fn filter(&mut self, node: usize, condition: Expr) -> Result<(), SqlError> {
        self.require(&[node], &condition)?;
        self.check_condition(&condition)?;
        self.nodes[node].filter.push(Sql(condition));
        Ok(())
    }

    /// Gives a column for each expression, and adds a node for those that are none yet.
    fn calculate<'n>(
        &mut self,
        node: &mut usize,
        named: impl IntoIterator<Item = (&'n str, Expr)>,
    ) -> Result<Vec<ColumnId>, SqlError> {
        let (label, mut ids, mut values) = (self.label("Q"), Vec::new(), Vec::new());
        for (name, expr) in named {
            self.require(&[*node], &expr)?;
            ids.push(match ColumnId::of(&expr) {
                Some(id) => id,
                None => {
                    let id = self.define(&label, name, self.type_of(&expr)?)?;
                    values.push((id.clone(), Sql(expr)));
                    id
                }
            });
        }
        if !values.is_empty() {
            let added = values.iter().map(|(id, _)| id);
            let columns = self.nodes[*node].columns.iter().chain(added).cloned().collect();
            *node = self.add(Op::Map { input: *node, values }, columns)?;
        }
        Ok(ids)
    }

    /// A node that has only these new columns.
    fn project(&mut self, input: usize, values: Vec<(ColumnId, Sql)>) -> Result<usize, SqlError> {
        let columns = values.iter().map(|(id, _)| id.clone()).collect();
        self.add(Op::Map { input, values }, columns)
    }

    /// Casts expressions to the type in which they compare. Numbers and texts that hold different kinds of time
    /// become times first.
    fn unify(&self, exprs: &mut [Expr]) -> Result<(), SqlError> {
        let mut types = exprs.iter().map(|it| self.type_of(it)).collect::<Result<Vec<_>, _>>()?;
        let is_mixed = types.iter().any(|(_, times)| *times != types[0].1);
        let mut shared: Option<SqlType> = None;
        for (expr, (ty, times)) in exprs.iter_mut().zip(&mut types) {
            if let Some((time, _)) = times.as_ref().filter(|_| is_mixed).and_then(Times::meaning) {
                (*expr, *ty) = (cast(expr, &time), time);
            }
            let wider = comparison_type(shared.as_ref().unwrap_or(ty), ty);
            shared = Some(wider.map_err(|error| error.or_at(expr.position))?);
        }
        for (expr, (ty, _)) in exprs.iter_mut().zip(types) {
            if let Some(shared) = shared.as_ref().filter(|shared| **shared != ty) {
                *expr = cast(expr, shared);
            }
        }
        Ok(())
    }

    /// Whether [`unify`](Self::unify) may round one of two times to milliseconds. A `TIMESTAMP` has lost
    /// its further digits already, so it matches each time within its millisecond.
    fn rounds(&self, operands: [&Expr; 2]) -> bool {
        let [one, other] = operands.map(|it| self.type_of(it).ok().filter(|it| it.1.is_some()));
        let is_fine = |(ty, times): &(SqlType, Option<Times>)| {
            let meaning = times.as_ref().and_then(Times::meaning);
            meaning.is_some_and(|(_, per_ms)| per_ms > 1 || *ty == SqlType::String)
        };
        one.zip(other)
            .is_some_and(|(one, other)| one != other && (is_fine(&one) || is_fine(&other)))
    }

    fn result_fields(&self, columns: &[Output]) -> Result<Vec<Field>, SqlError> {
        let mut names = BTreeSet::new();
        let field = |Output { name, id, position, .. }: &Output| {
            let problem = if crate::scope::is_reserved(name) {
                format!("{name} is reserved: give the column another name with AS")
            } else if !names.insert(name.clone()) {
                format!("two columns have the name {}: rename one with AS", Identifier(name))
            } else {
                return Ok(Field { source: None, name: name.clone(), ..self.fields[id].clone() });
            };
            Err(SqlError::at(*position, problem))
        };
        columns.iter().map(field).collect()
    }

    fn sources(&self) -> Vec<Source> {
        let source = |node: &Node| match &node.op {
            Op::Scan { source, .. } => Some(self.scans.get(source)?.0.clone()),
            _ => None,
        };
        self.nodes.iter().filter_map(source).collect()
    }
}

fn cast(value: &Expr, ty: &SqlType) -> Expr {
    let kind = ExprKind::Cast { value: Box::new(value.clone()), ty: ty.clone() };
    Expr { kind, position: value.position }
}
