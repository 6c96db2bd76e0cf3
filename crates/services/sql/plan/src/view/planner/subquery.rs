//! Turns the subqueries of an expression into joins.
//!
//! `EXISTS` and `IN` become mark joins, and a scalar subquery becomes a left join. The conditions of the join are
//! those of the subquery's `WHERE` that use the outer query's columns.

use super::Planner;
use super::names::Names;
use super::select::{Block, Selected};
use crate::view::graph::{ColumnId, JoinKind};
use headwater_sql_syntax::{CompareOp, Expr, ExprKind, Literal, Query, SqlError, SqlType};

pub(super) const ONLY_IN_WHERE: &str = "a subquery can use the columns of the query directly around it, \
    only in its own WHERE and outside of a UNION. If that query has GROUP BY, they must be grouped";

pub(super) fn unsupported(place: &Expr, rule: &str) -> SqlError {
    place.error(format!("this correlation is not supported: {rule}"))
}

impl Planner<'_> {
    /// Joins the subqueries of an expression to `node`, and gives the expression over their results.
    pub(super) fn attach(
        &mut self,
        node: &mut usize,
        names: Names<'_>,
        expr: &Expr,
    ) -> Result<Expr, SqlError> {
        expr.rewrite(&mut |part| self.subquery(node, names, part, false))
    }

    /// As [`attach`](Self::attach), for a condition that treats NULL as false.
    pub(super) fn attach_to_filter(
        &mut self,
        node: &mut usize,
        names: Names<'_>,
        condition: &Expr,
    ) -> Result<Expr, SqlError> {
        self.subquery(node, names, condition, true)?
            .map_or_else(|| self.attach(node, names, condition), Ok)
    }

    /// As [`attach`](Self::attach), but each subquery goes to the node whose columns it uses.
    pub(super) fn attach_to_either(
        &mut self,
        nodes: &mut [usize; 2],
        names: Names<'_>,
        expr: &Expr,
    ) -> Result<Expr, SqlError> {
        expr.rewrite(&mut |part| {
            let Some(query) = part.subquery() else { return Ok(None) };
            let block = self.block_of(part, query, names)?;
            let used = block.correlation.iter().chain(part.children()).flat_map(ColumnId::all_in);
            let is_right = used.into_iter().any(|id| self.nodes[nodes[1]].columns.contains(&id));
            self.join_block(&mut nodes[usize::from(is_right)], names, (part, block), false)
                .map(Some)
        })
    }

    fn subquery(
        &mut self,
        node: &mut usize,
        names: Names<'_>,
        part: &Expr,
        is_filter: bool,
    ) -> Result<Option<Expr>, SqlError> {
        let Some(query) = part.subquery() else { return Ok(None) };
        let block = self.block_of(part, query, names)?;
        self.join_block(node, names, (part, block), is_filter).map(Some)
    }

    fn block_of(
        &mut self,
        part: &Expr,
        query: &Query,
        names: Names<'_>,
    ) -> Result<Block, SqlError> {
        let needs_one_row = matches!(part.kind, ExprKind::Exists(_)) && query.offset.is_none();
        self.block(query, Some(&names), query.limit.filter(|limit| *limit == 0 || !needs_one_row))
    }

    fn join_block(
        &mut self,
        node: &mut usize,
        names: Names<'_>,
        (part, block): (&Expr, Block),
        is_filter: bool,
    ) -> Result<Expr, SqlError> {
        let Block { node: right, correlation, result } = block;
        let (items, having) = match result {
            Selected::Columns(columns) => {
                (Vec::from_iter(columns.iter().map(|it| it.id.expr())), None)
            }
            Selected::AfterJoin { items, having, ctes } => {
                // Their own subqueries cannot use the grouped rows, so they join the outer query.
                let outer_ctes = std::mem::replace(&mut self.ctes, ctes);
                let having = self.attach(node, names, &having.unwrap_or(boolean(true)))?;
                let items = items
                    .iter()
                    .map(|it| self.attach(node, names, it))
                    .collect::<Result<_, _>>()?;
                self.ctes = outer_ctes;
                (items, Some(having))
            }
        };
        let item = || match items.as_slice() {
            [only] => Ok(Expr { position: part.position, ..only.clone() }),
            all => {
                Err(part.error(format!("this subquery must select one column, not {}", all.len())))
            }
        };
        let tested = part.children().first().map(|it| self.attach(node, names, it)).transpose()?;
        let result = match (&part.kind, tested, having) {
            (kind, tested, Some(having)) => {
                *node = self.join(JoinKind::Left, [*node, right], correlation)?;
                let (then, otherwise) = match (kind, tested) {
                    (ExprKind::Exists(_), _) => (boolean(true), boolean(false)),
                    (_, Some(tested)) => {
                        (compare(CompareOp::Equal, tested, item()?), boolean(false))
                    }
                    (_, None) => (item()?, null()),
                };
                if having == boolean(true) { then } else { case(vec![(having, then)], otherwise) }
            }
            (ExprKind::Exists(_), ..) => self.mark(node, right, correlation)?,
            (_, Some(tested), None) => {
                self.membership(node, right, correlation, [tested, item()?], is_filter)?
            }
            (_, None, None) => {
                *node = self.join(JoinKind::Left, [*node, right], correlation)?;
                if !self.has_one_match() {
                    return Err(part.error(
                        "a scalar subquery that may give several rows is not supported: use an aggregate \
                         such as MAX, or an equality for each column of its primary key",
                    ));
                }
                item()?
            }
        };
        Ok(Expr { position: part.position, ..result })
    }

    /// Without a match, `IN` is NULL if the subquery has a row, and the value or a candidate is NULL.
    fn membership(
        &mut self,
        node: &mut usize,
        mut right: usize,
        correlation: Vec<Expr>,
        [tested, candidate]: [Expr; 2],
        is_filter: bool,
    ) -> Result<Expr, SqlError> {
        let equal = compare(CompareOp::Equal, tested.clone(), candidate.clone());
        let is_decided = is_filter || self.are_never_null([(*node, &tested), (right, &candidate)]);
        let is_found = self.mark(node, right, [correlation.clone(), vec![equal]].concat())?;
        if is_decided {
            return Ok(is_found);
        }
        let is_null = |value: Expr| Expr::new(ExprKind::IsNull(value.into()));
        let flag = self.calculate(&mut right, [("IS_NULL", is_null(candidate))])?[0].expr();
        let either = Expr::new(ExprKind::Or(vec![is_null(tested), flag]));
        let is_unknown = self.mark(node, right, [correlation, vec![either]].concat())?;
        Ok(case(vec![(is_found, boolean(true)), (is_unknown, null())], boolean(false)))
    }

    pub(super) fn mark(
        &mut self,
        node: &mut usize,
        right: usize,
        conditions: Vec<Expr>,
    ) -> Result<Expr, SqlError> {
        let label = self.label("S");
        let mark = self.define(&label, "MATCHES", (SqlType::Boolean, None))?;
        *node = self.join(JoinKind::Mark(mark.clone()), [*node, right], conditions)?;
        Ok(mark.expr())
    }
}

pub(super) fn compare(op: CompareOp, left: Expr, right: Expr) -> Expr {
    Expr {
        position: left.position,
        kind: ExprKind::Compare { op, left: left.into(), right: right.into() },
    }
}

pub(super) fn call(name: &str, args: Vec<Expr>) -> Expr {
    Expr::new(ExprKind::Call { name: name.to_owned(), args })
}

pub(super) fn boolean(truth: bool) -> Expr {
    Expr::new(ExprKind::Literal(Literal::Boolean(truth)))
}

pub(super) fn null() -> Expr {
    Expr::new(ExprKind::Literal(Literal::Null))
}

fn case(branches: Vec<(Expr, Expr)>, otherwise: Expr) -> Expr {
    Expr::new(ExprKind::Case { operand: None, branches, otherwise: Some(otherwise.into()) })
}
