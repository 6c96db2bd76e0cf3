//! Plans a pull query, and runs the half of it that filters the rows of a source.
//!
//! A scan turns a row into a part. Without groups, a part holds the values of `SELECT` and then
//! the others of `ORDER BY`. With groups, it is the source's row with NULL in each unused column.

use crate::access::{self, Access};
use crate::groups::Grouping;
use crate::{Merge, PullError, Row};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_formats::Value;
use headwater_sql_expr::FunctionKind;
use headwater_sql_plan::{
    Binder, Calculation, Catalog, FieldKind, Item, RowSize, Scope, Source, decode_row, encode_row,
};
use headwater_sql_syntax::{Column, Expr, ExprKind, Literal, Query, Role, SourceKind, SqlError};

/// The most sort keys, the most group keys, and the most aggregates. Planning compares them in pairs.
const EXPRESSIONS_MAX: usize = 1_000;

/// A planned pull query. Each server plans the same text for itself.
pub struct PullQuery {
    source: Source,
    keeper: Option<String>,
    access: Access,
    columns: Vec<Column>,
    filter: Option<Calculation>,
    pub(crate) grouping: Option<Grouping>,
    /// The items of `SELECT`, then other sort keys. They read a group's row, if there are groups.
    results: Vec<Calculation>,
    pub(crate) order: Vec<SortKey>,
    pub(crate) limit: usize,
}

/// An item of `ORDER BY`.
pub(crate) struct SortKey {
    /// The place among the results.
    pub index: usize,
    pub descending: bool,
}

impl PullQuery {
    /// Plans a `SELECT` without `EMIT`.
    ///
    /// # Errors
    ///
    /// A name or a type is wrong, only a push query can do it, or a setting forbids it.
    pub fn plan(query: &Query, catalog: &Catalog, binder: &Binder) -> Result<Self, SqlError> {
        let name = &query.from.name;
        let source = catalog.source(name)?;
        check_clauses(query, source, binder)?;
        let keeper = match source.kind {
            SourceKind::Table => Some(catalog.keeper(name)?.id.clone()),
            SourceKind::Stream => None,
        };

        let mut scope = Scope::of(source, query.from.label());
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
        let all = results.iter().chain(&query.filter).chain(&query.group_by).chain(&query.having);
        all.flat_map(Expr::walk).try_for_each(|node| check_node(node, &scope, binder))?;
        let filter = query.filter.as_ref().map(|it| binder.condition(&scope, it)).transpose()?;
        let access = match source.kind {
            SourceKind::Table => access::of_table(source, name, query.filter.as_ref(), binder)?,
            SourceKind::Stream => Access::Stream,
        };

        let is_key = |name: &str| {
            let mut keys = scope.fields.iter().filter(|field| field.name == name);
            keeper.is_some() && keys.any(|it| matches!(it.kind, FieldKind::Key | FieldKind::Bound))
        };
        let role = |item: &Item| if is_key(&item.name) { Role::Key } else { Role::Value };
        let roles: Vec<Role> = items.iter().map(role).collect();
        let grouping = Grouping::plan(query, &mut scope, &mut results, binder)?;
        let results: Vec<Calculation> =
            results.iter().map(|it| binder.bind(&scope, it)).collect::<Result<_, _>>()?;
        let mut columns: Vec<Column> = Vec::new();
        for ((item, role), result) in items.into_iter().zip(roles).zip(&results) {
            columns.push(Column { name: item.name, ty: result.ty().clone(), role });
        }
        Ok(Self {
            source: source.clone(),
            keeper,
            access,
            columns,
            filter,
            grouping,
            results,
            order,
            limit: query.limit.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX),
        })
    }

    /// The stream or table after `FROM`.
    pub fn source(&self) -> &Source {
        &self.source
    }

    /// The id of the persistent query whose store holds the table. A stream has none.
    pub fn keeper(&self) -> Option<&str> {
        self.keeper.as_deref()
    }

    /// The columns of the answer.
    pub fn columns(&self) -> &[Column] {
        &self.columns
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
        out.extend_from_slice(STANDARD.encode(encode_row(part)).as_bytes());
        out.push(b'"');
    }

    /// Reads the text of [`write_part`](Self::write_part).
    ///
    /// # Errors
    ///
    /// The text is damaged, or it belongs to a query with other columns.
    pub fn read_part(&self, text: &[u8]) -> Result<Row, PullError> {
        let inner = text.trim_ascii().strip_prefix(b"\"").and_then(|it| it.strip_suffix(b"\""));
        let part = inner.and_then(|it| decode_row(&STANDARD.decode(it).ok()?).ok());
        let count = self.grouping.as_ref().map_or(self.results.len(), Grouping::part_len);
        part.filter(|part| part.len() == count)
            .ok_or_else(|| PullError::new("another server sent a row that does not fit this query"))
    }

    pub(crate) fn project(&self, row: &[Value]) -> Row {
        let size = &mut RowSize::default();
        self.results.iter().map(|result| result.value_within(row, size)).collect()
    }

    /// Whether the first row of the answer depends on the last row of the source.
    pub(crate) fn needs_all_rows(&self) -> bool {
        self.limit > 0 && (self.grouping.is_some() || !self.order.is_empty())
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
        Some(query.grouping.as_ref().map_or_else(|| query.project(row), |it| it.part(row)))
    }

    /// Whether the scan has reached `LIMIT`, so that the caller may stop reading.
    pub fn is_full(&self) -> bool {
        !self.query.needs_all_rows() && self.parts_count >= self.query.limit
    }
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
