//! Plans a pull query, and runs the half of it that filters the rows of a source.
//!
//! A scan turns a row into a part. Without groups, a part holds the values of `SELECT` and then
//! the others of `ORDER BY`. With groups, it is the source's row with NULL in each unused column.

use crate::pull::access::{self, Access};
use crate::pull::groups::Grouping;
use crate::pull::{Answer, Form, Merge, PullError, Row};
use crate::{Binder, Calculation, Catalog, Field, FieldKind, Item, RowSize, Scope, Source, data};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_formats::Value;
use headwater_sql_expr::FunctionKind;
use headwater_sql_syntax::{
    Column, Expr, ExprKind, Literal, Name, Query, Role, SourceKind, SqlError,
};
use std::sync::{Arc, OnceLock};

/// The most sort keys, the most group keys, and the most aggregates. Planning compares them in pairs.
const EXPRESSIONS_MAX: usize = 1_000;

/// A planned pull query. Each server plans the same text for itself.
pub struct PullQuery {
    pub(crate) plan: Arc<Plan>,
    access: Access,
    filter: Option<Calculation>,
}

/// All of a pull query but its `WHERE`.
pub(crate) struct Plan {
    source: Source,
    keeper: Option<String>,
    /// The row of the source.
    scope: Scope,
    columns: Vec<Column>,
    pub grouping: Option<Grouping>,
    /// The items of `SELECT`, then other sort keys. They read a group's row, if there are groups.
    results: Vec<Calculation>,
    pub order: Vec<SortKey>,
    pub limit: usize,
    pub has_calls: bool,
    /// For the forms `Query` and `QueryStream`.
    answers: [OnceLock<Arc<Answer>>; 2],
}

/// An item of `ORDER BY`.
pub(crate) struct SortKey {
    /// The place among the results.
    pub index: usize,
    pub descending: bool,
}

impl Plan {
    pub fn new(query: &Query, catalog: &Catalog, binder: &Binder) -> Result<Self, SqlError> {
        let name = &query.from.name;
        let source = catalog.source(name)?;
        check_clauses(query, source, binder)?;
        let keeper = keeper(source, name, catalog)?.cloned();

        let mut scope = Scope::of(source, query.from.label());
        if let Some(key) = scope.fields.first_mut().filter(|_| source.generated_key.is_some()) {
            key.kind = FieldKind::Hidden;
        }
        let items = binder.items(&scope, &query.select)?;
        let mut results: Vec<Expr> = items.iter().map(|item| item.expr.clone()).collect();
        let mut order = Vec::new();
        for key in &query.order_by {
            check_count(order.len(), &key.expr, "expressions in ORDER BY")?;
            let index = selected(&key.expr, &items)?.unwrap_or(results.len());
            if index == results.len() {
                results.push(scope.resolve(&key.expr)?);
            }
            order.push(SortKey { index, descending: key.descending });
        }
        let mut has_calls = false;
        for node in results.iter().chain(&query.group_by).chain(&query.having).flat_map(Expr::walk)
        {
            check_node(node, &scope, binder)?;
            has_calls |= matches!(node.kind, ExprKind::Call { .. });
        }

        let is_key = |name: &str| {
            let mut keys = scope.fields.iter().filter(|field| field.name == name);
            keeper.is_some() && keys.any(|it| matches!(it.kind, FieldKind::Key | FieldKind::Bound))
        };
        let role = |item: &Item| if is_key(&item.name) { Role::Key } else { Role::Value };
        let roles: Vec<Role> = items.iter().map(role).collect();
        let mut result_scope = scope.clone();
        let grouping = Grouping::plan(query, &mut result_scope, &mut results, binder)?;
        let results: Vec<Calculation> =
            results.iter().map(|it| binder.bind(&result_scope, it)).collect::<Result<_, _>>()?;
        let mut columns: Vec<Column> = Vec::new();
        for ((item, role), result) in items.into_iter().zip(roles).zip(&results) {
            columns.push(Column { name: item.name, ty: result.ty().clone(), role });
        }
        Ok(Self {
            source: source.clone(),
            keeper,
            scope,
            columns,
            grouping,
            results,
            order,
            limit: query.limit.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX),
            has_calls,
            answers: Default::default(),
        })
    }

    /// Whether the catalog still has the definitions from which the plan was made.
    pub fn is_current(&self, name: &Name, catalog: &Catalog) -> bool {
        catalog.source(name).is_ok_and(|source| {
            *source == self.source
                && keeper(source, name, catalog).is_ok_and(|id| id == self.keeper.as_ref())
        })
    }

    /// The length of the texts that describe the source.
    pub fn source_size(&self) -> usize {
        let size = |Field { source, name, ty, .. }: &Field| {
            source.as_ref().map_or(0, String::len) + name.len() + ty.to_string().len()
        };
        self.source.sql.len() + self.scope.fields.iter().map(size).sum::<usize>()
    }
}

impl PullQuery {
    /// Plans a `SELECT` without `EMIT`.
    ///
    /// # Errors
    ///
    /// A name or a type is wrong, only a push query can do it, or a setting forbids it.
    pub fn plan(query: &Query, catalog: &Catalog, binder: &Binder) -> Result<Self, SqlError> {
        Self::new(Arc::new(Plan::new(query, catalog, binder)?), query, binder)
    }

    /// Adds the `WHERE` of a query to the plan of its other clauses.
    pub(crate) fn new(plan: Arc<Plan>, query: &Query, binder: &Binder) -> Result<Self, SqlError> {
        let (Plan { source, scope, .. }, condition) = (&*plan, query.filter.as_ref());
        let mut nodes = condition.into_iter().flat_map(Expr::walk);
        nodes.try_for_each(|node| check_node(node, scope, binder))?;
        let filter = condition.map(|it| binder.condition(scope, it)).transpose()?;
        let access = match source.kind {
            SourceKind::Table => access::of_table(source, &query.from.name, condition, binder)?,
            SourceKind::Stream => Access::Stream,
        };
        Ok(Self { plan, access, filter })
    }

    /// The stream or table after `FROM`.
    pub fn source(&self) -> &Source {
        &self.plan.source
    }

    /// The id of the persistent query whose store holds the table. A stream has none.
    pub fn keeper(&self) -> Option<&str> {
        self.plan.keeper.as_deref()
    }

    /// The columns of the answer.
    pub fn columns(&self) -> &[Column] {
        &self.plan.columns
    }

    /// Prints the rows in a form.
    ///
    /// # Errors
    ///
    /// As [`Answer::new`].
    pub fn answer(&self, form: Form) -> Result<Arc<Answer>, PullError> {
        let new = || Answer::new(form, self.columns()).map(Arc::new);
        let kept = match (form, &self.plan.answers) {
            (Form::Query, [kept, _]) | (Form::QueryStream, [_, kept]) => kept,
            // A compiled schema is too large for the cache of plans.
            (Form::Protobuf, _) => return new(),
        };
        let answer = kept.get().cloned().map_or_else(new, Ok)?;
        Ok(Arc::clone(kept.get_or_init(|| answer)))
    }

    /// The rows that the caller must read.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// The half that runs where the partitions are.
    pub fn scan(&self) -> Scan<'_> {
        Scan { query: self, parts_count: 0 }
    }

    /// The half that runs on the server that the client asked.
    pub fn merge(&self) -> Merge<'_> {
        Merge::new(self)
    }

    /// Appends a part as a JSON string, for the way to another server.
    pub fn write_part(&self, part: &[Value], out: &mut Vec<u8>) {
        out.push(b'"');
        out.extend_from_slice(STANDARD.encode(data::encode(part)).as_bytes());
        out.push(b'"');
    }

    /// Reads the text of [`write_part`](Self::write_part).
    ///
    /// # Errors
    ///
    /// The text is damaged, or it belongs to a query with other columns.
    pub fn read_part(&self, text: &[u8]) -> Result<Row, PullError> {
        let inner = text.trim_ascii().strip_prefix(b"\"").and_then(|it| it.strip_suffix(b"\""));
        let part = inner.and_then(|it| data::decode(&STANDARD.decode(it).ok()?).ok());
        let count = self.plan.grouping.as_ref().map_or(self.plan.results.len(), Grouping::part_len);
        part.filter(|part| part.len() == count)
            .ok_or_else(|| PullError::new("another server sent a row that does not fit this query"))
    }

    pub(crate) fn project(&self, row: &[Value]) -> Row {
        let size = &mut RowSize::default();
        self.plan.results.iter().map(|result| result.value_within(row, size)).collect()
    }

    /// Whether the first row of the answer depends on the last row of the source.
    pub(crate) fn needs_all_rows(&self) -> bool {
        self.plan.limit > 0 && (self.plan.grouping.is_some() || !self.plan.order.is_empty())
    }
}

/// Filters the rows of some partitions.
pub struct Scan<'a> {
    query: &'a PullQuery,
    parts_count: usize,
}

impl Scan<'_> {
    /// Takes a row of the source. Gives the part for the [`Merge`], unless `WHERE` drops the row.
    pub fn push(&mut self, row: &[Value]) -> Option<Row> {
        let query = self.query;
        if self.is_full() || query.filter.as_ref().is_some_and(|filter| !filter.holds(row)) {
            return None;
        }
        self.parts_count += 1;
        Some(query.plan.grouping.as_ref().map_or_else(|| query.project(row), |it| it.part(row)))
    }

    /// Whether the scan has reached `LIMIT`, so that the caller may stop reading.
    pub fn is_full(&self) -> bool {
        !self.query.needs_all_rows() && self.parts_count >= self.query.plan.limit
    }
}

/// The id of the query whose store holds a table.
fn keeper<'a>(
    source: &Source,
    name: &Name,
    catalog: &'a Catalog,
) -> Result<Option<&'a String>, SqlError> {
    Ok(match source.kind {
        SourceKind::Table => Some(&catalog.keeper(name)?.id),
        SourceKind::Stream => None,
    })
}

fn check_clauses(query: &Query, source: &Source, binder: &Binder) -> Result<(), SqlError> {
    let name = &query.from.name;
    for (clause, is_used) in [
        ("JOIN", !query.joins.is_empty()),
        ("WINDOW", query.window.is_some()),
        ("PARTITION BY", !query.partition_by.is_empty()),
    ] {
        if is_used {
            return Err(name.error(format!(
                "a pull query cannot have {clause}. Add EMIT CHANGES to make it a push query."
            )));
        }
    }
    for (setting, what, is_used) in [
        ("ksql.pull.queries.enable", "pull queries", true),
        (
            "ksql.query.pull.stream.enabled",
            "pull queries on streams",
            source.kind == SourceKind::Stream,
        ),
        ("ksql.query.pull.limit.clause.enabled", "LIMIT in pull queries", query.limit.is_some()),
    ] {
        if is_used && binder.settings.flag(setting)? == Some(false) {
            return Err(name.error(format!("the setting {setting} is false, which forbids {what}")));
        }
    }
    Ok(())
}

fn check_node(node: &Expr, scope: &Scope, binder: &Binder) -> Result<(), SqlError> {
    let name = match &node.kind {
        ExprKind::Column { name, .. } if name == "ROWPARTITION" || name == "ROWOFFSET" => {
            let field = scope.fields.get(scope.find(node)?);
            field.filter(|field| matches!(field.kind, FieldKind::Pseudo)).map(|_| name)
        }
        ExprKind::Call { name, .. } => {
            (binder.functions.kind(name) == Some(FunctionKind::Table)).then_some(name)
        }
        _ => None,
    };
    name.map_or(Ok(()), |name| {
        Err(node.error(format!(
            "a pull query cannot use {name}. Add EMIT CHANGES to make it a push query."
        )))
    })
}

/// Refuses `next` if a list has its most expressions already.
pub(crate) fn check_count(count: usize, next: &Expr, what: &str) -> Result<(), SqlError> {
    if count >= EXPRESSIONS_MAX {
        return Err(next.error(format!("a query can have at most {EXPRESSIONS_MAX} {what}")));
    }
    Ok(())
}

/// The index of the selected column whose name or number an item of `ORDER BY` is.
fn selected(expr: &Expr, items: &[Item]) -> Result<Option<usize>, SqlError> {
    Ok(match &expr.kind {
        ExprKind::Column { source: None, name } => items.iter().position(|item| item.name == *name),
        ExprKind::Literal(Literal::Integer(number)) => {
            let count = items.len();
            let number = usize::try_from(*number).ok().filter(|it| (1..=count).contains(it));
            let wrong = || format!("ORDER BY expects the number of a column, from 1 to {count}");
            Some(number.ok_or_else(|| expr.error(wrong()))? - 1)
        }
        _ => None,
    })
}
