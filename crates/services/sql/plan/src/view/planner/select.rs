//! One `SELECT`, from `WITH` to `LIMIT`.

use super::names::Names;
use super::optimize::conjuncts;
use super::subquery::{ONLY_IN_WHERE, unsupported};
use super::{Output, OutputKind, Planner, Table, cast};
use crate::group::{FIELDS_MAX, check_key_type};
use crate::source::{COLUMNS_MAX, too_many_columns};
use crate::view::graph::{ColumnId, Op, SortKey};
use headwater_sql_syntax::{
    Emit, Expr, ExprKind, Literal, OrderBy, Query, SelectItem, SqlError, SqlType,
};
use std::collections::BTreeSet;

/// `OFFSET` and `LIMIT` together. Each commit that changes the input reads so many rows, and may hold them in memory.
const LIMIT_ROWS_MAX: u64 = 10_000;

/// A query that may use columns of the enclosing one.
pub(super) struct Block {
    pub node: usize,
    /// The conditions of its `WHERE` that use such columns. The enclosing query joins on them.
    pub correlation: Vec<Expr>,
    pub result: Selected,
}

pub(super) enum Selected {
    Columns(Vec<Output>),
    /// A correlated aggregate without `GROUP BY` has a row even if the node has no group for the outer row. So these
    /// are calculated after a left join.
    AfterJoin {
        items: Vec<Expr>,
        having: Option<Expr>,
        /// The common table expressions that their subqueries may use.
        ctes: Vec<(String, Table)>,
    },
}

/// An item after `SELECT`.
struct Item {
    name: String,
    expr: Expr,
    kind: OutputKind,
}

impl Planner<'_> {
    /// A query that uses no column of an enclosing one.
    pub(super) fn table(
        &mut self,
        query: &Query,
        outer: Option<&Names<'_>>,
    ) -> Result<Table, SqlError> {
        match self.block(query, outer, query.limit)? {
            Block { node, correlation, result: Selected::Columns(columns) }
                if correlation.is_empty() =>
            {
                Ok(Table { node, columns })
            }
            Block { correlation, .. } => Err(unsupported(&correlation[0], ONLY_IN_WHERE)),
        }
    }

    pub(super) fn block(
        &mut self,
        query: &Query,
        outer: Option<&Names<'_>>,
        limit: Option<u64>,
    ) -> Result<Block, SqlError> {
        check_clauses(query)?;
        let ctes_count = self.ctes.len();
        for cte in &query.with {
            let mut table = self.table(&cte.query, outer)?;
            table.rename(&cte.columns)?;
            self.ctes.push((cte.name.text.clone(), table));
        }
        let items = self.items(&query.from, &query.joins, outer)?;
        let nodes = items.iter().map(|item| item.node).collect();
        let entries = Vec::from_iter(items.into_iter().flat_map(|item| item.entries));
        let names = Names { entries: &entries, outer };
        let condition = query.filter.as_ref().map(|it| self.resolve(it, names)).transpose()?;
        let conditions = condition.map(conjuncts).unwrap_or_default();
        let (mut node, mut correlation) = (self.cross(nodes, &conditions)?, Vec::new());
        for condition in conditions {
            let condition = self.attach_to_filter(&mut node, names, &condition)?;
            if self.covers(node, &condition) {
                self.filter(node, condition)?;
            } else {
                correlation.push(condition);
            }
        }
        let block = self.select(query, names, (node, correlation), limit);
        self.ctes.truncate(ctes_count);
        block
    }

    /// The clauses that follow `WHERE` in the order of evaluation.
    fn select(
        &mut self,
        query: &Query,
        names: Names<'_>,
        (mut node, mut correlation): (usize, Vec<Expr>),
        limit: Option<u64>,
    ) -> Result<Block, SqlError> {
        if let Some(condition) = correlation.first().filter(|_| limit.is_some()) {
            return Err(unsupported(
                condition,
                "a subquery with LIMIT cannot use the outer query's columns",
            ));
        }
        let items = self.expand(&query.select, names)?;
        let mut exprs = Vec::from_iter(items.iter().map(|item| item.expr.clone()));
        let places = self.sort_places(query, &items, names, &mut exprs)?;
        if limit.is_none() {
            exprs.truncate(items.len());
        }
        let mut having = query.having.as_ref().map(|it| self.resolve(it, names)).transpose()?;
        let has_calls = exprs.iter().flat_map(Expr::walk).any(|it| self.is_aggregate(it));
        if has_calls || having.is_some() || !query.group_by.is_empty() {
            let keys = self.group_keys(query, &items, names)?;
            let results = exprs.iter_mut().chain(&mut having).collect();
            self.aggregate(&mut node, names, keys, results, &mut correlation)?;
            if query.group_by.is_empty() && !correlation.is_empty() {
                let result = Selected::AfterJoin { items: exprs, having, ctes: self.ctes.clone() };
                return Ok(Block { node, correlation, result });
            }
        }
        for condition in having.map(conjuncts).unwrap_or_default() {
            let condition = self.attach_to_filter(&mut node, names, &condition)?;
            self.filter(node, condition)?;
        }
        for expr in &mut exprs {
            *expr = self.attach(&mut node, names, expr)?;
        }
        let labels = items.iter().map(|it| it.name.as_str()).chain(std::iter::repeat("SORT_KEY"));
        let ids = self.calculate(&mut node, labels.zip(exprs))?;
        // No test of a correlated subquery counts its duplicates.
        if query.distinct && correlation.is_empty() {
            node = self.distinct(node, &ids)?;
        }
        if let Some(limit) = limit {
            let order = query.order_by.iter().zip(places).map(|(key, place)| SortKey {
                column: ids[place].clone(),
                descending: key.descending,
                nulls_first: key.nulls_first.unwrap_or(key.descending),
            });
            let op = Op::Limit {
                input: node,
                order: order.collect(),
                offset: query.offset.unwrap_or(0),
                limit,
            };
            node = self.add(op, self.nodes[node].columns.clone())?;
        }
        let output =
            |(Item { name, expr, kind }, id)| Output { name, id, kind, position: expr.position };
        let columns = items.into_iter().zip(ids).map(output).collect();
        Ok(Block { node, correlation, result: Selected::Columns(columns) })
    }

    pub(super) fn distinct(
        &mut self,
        input: usize,
        columns: &[ColumnId],
    ) -> Result<usize, SqlError> {
        let mut keys = Vec::new();
        for id in columns {
            check_key_type(&id.expr(), &self.fields[id].ty)?;
            if !keys.contains(id) {
                keys.push(id.clone());
            }
        }
        self.add(
            Op::Aggregate { input, keys: keys.clone(), calls: Vec::new(), is_local: false },
            keys,
        )
    }

    fn expand(&self, select: &[SelectItem], names: Names<'_>) -> Result<Vec<Item>, SqlError> {
        let mut items = Vec::<Item>::new();
        for item in select {
            match item {
                SelectItem::All(table) => {
                    if let Some(table) = table.as_ref().filter(|it| !names.has_table(&it.text)) {
                        return Err(names.unknown_table(&table.text).or_at(table.position));
                    }
                    let entries = names.entries.iter().filter(|it| match table {
                        Some(table) => {
                            it.table.as_ref() == Some(&table.text)
                                && it.column.kind != OutputKind::Hidden
                        }
                        None => it.is_shown(),
                    });
                    items.extend(entries.map(|it| {
                        let Output { name, id, kind, position } = it.column.clone();
                        Item { name, expr: Expr { position, ..id.expr() }, kind }
                    }));
                }
                SelectItem::Fields(base) => {
                    let base = self.resolve(base, names)?;
                    let fields = self.binder.fields(&self.scope(&base), &base, &mut 0)?;
                    let kind = OutputKind::Plain;
                    items.extend(fields.into_iter().map(|it| Item {
                        name: it.name,
                        expr: it.expr,
                        kind,
                    }));
                }
                SelectItem::Expr { expr, alias } => {
                    let name = alias.clone().unwrap_or_else(|| default_name(expr, &items));
                    items.push(match expr.kind {
                        ExprKind::Literal(Literal::Null) => Item {
                            name,
                            expr: cast(expr, &SqlType::String),
                            kind: OutputKind::Null,
                        },
                        _ => {
                            Item { name, expr: self.resolve(expr, names)?, kind: OutputKind::Plain }
                        }
                    });
                }
            }
            if items.len() > COLUMNS_MAX {
                return Err(too_many_columns());
            }
        }
        Ok(items)
    }

    /// In `GROUP BY`, a column of the input comes before an item of that name.
    fn group_keys(
        &self,
        query: &Query,
        items: &[Item],
        names: Names<'_>,
    ) -> Result<Vec<Expr>, SqlError> {
        let (mut keys, mut places) = (Vec::new(), BTreeSet::new());
        for key in &query.group_by {
            match if names.find_here(key)?.is_some() { None } else { place_of(key, items)? } {
                Some(place) => keys.extend(places.insert(place).then(|| items[place].expr.clone())),
                None => keys.push(self.resolve(key, names)?),
            }
        }
        Ok(keys)
    }

    /// The place of each sort key in `exprs`. It appends those that are not selected.
    fn sort_places(
        &self,
        query: &Query,
        items: &[Item],
        names: Names<'_>,
        exprs: &mut Vec<Expr>,
    ) -> Result<Vec<usize>, SqlError> {
        let mut place = |OrderBy { expr, .. }: &OrderBy| {
            if let Some(place) = place_of(expr, items)? {
                return Ok(place);
            }
            let key = self.resolve(expr, names)?;
            if let Some(place) = exprs.iter().position(|it| *it == key) {
                return Ok(place);
            }
            if query.distinct {
                return Err(expr.error("with DISTINCT, ORDER BY can only use selected columns"));
            }
            exprs.push(key);
            Ok(exprs.len() - 1)
        };
        query.order_by.iter().map(&mut place).collect()
    }
}

/// The item that a number or a bare name stands for.
fn place_of(key: &Expr, items: &[Item]) -> Result<Option<usize>, SqlError> {
    match &key.kind {
        ExprKind::Literal(Literal::Integer(number)) => {
            let place = usize::try_from(*number).ok().filter(|it| (1..=items.len()).contains(it));
            let place =
                place.ok_or_else(|| key.error(format!("SELECT has no column number {number}")))?;
            Ok(Some(place - 1))
        }
        ExprKind::Column { source: None, name } => {
            let Some(place) = items.iter().position(|it| it.name == *name) else { return Ok(None) };
            if items
                .iter()
                .skip(place + 1)
                .any(|it| it.name == *name && it.expr != items[place].expr)
            {
                return Err(key.error(format!("the column {key} is ambiguous: rename one with AS")));
            }
            Ok(Some(place))
        }
        _ => Ok(None),
    }
}

/// A column keeps its name, and a call gets that of its function, as in PostgreSQL.
fn default_name(expr: &Expr, earlier: &[Item]) -> String {
    let stem = match &expr.kind {
        ExprKind::Column { name, .. } | ExprKind::Field { name, .. } => return name.clone(),
        ExprKind::Cast { value, .. } => return default_name(value, earlier),
        ExprKind::Call { name, .. } => name,
        _ => "EXPR",
    };
    let is_taken = earlier.iter().any(|it| it.name == stem);
    if is_taken { format!("{stem}_{}", earlier.len() + 1) } else { stem.to_owned() }
}

fn check_clauses(query: &Query) -> Result<(), SqlError> {
    let rows = query.limit.unwrap_or(0).saturating_add(query.offset.unwrap_or(0));
    let problem = if query.window.is_some() || query.emit == Some(Emit::Final) {
        "WINDOW and EMIT FINAL are not supported together with subqueries, set operations or these joins".into()
    } else if !query.partition_by.is_empty() {
        "PARTITION BY is not supported in a view: write CREATE STREAM".into()
    } else if query.offset.is_some() && query.limit.is_none() {
        "OFFSET without LIMIT is not supported".into()
    } else if query.group_by.len().max(query.order_by.len()) > FIELDS_MAX {
        format!("GROUP BY and ORDER BY can each have at most {FIELDS_MAX} expressions")
    } else if rows > LIMIT_ROWS_MAX {
        format!("OFFSET and LIMIT of a view may be at most {LIMIT_ROWS_MAX} together")
    } else {
        return Ok(());
    };
    Err(query.from.name.error(problem))
}
