//! `UNION`, `INTERSECT` and `EXCEPT`.

use super::names::Names;
use super::subquery::{compare, null};
use super::{Output, OutputKind, Planner, Table, cast};
use crate::view::graph::{Op, Sql};
use headwater_sql_syntax::{CompareOp, Expr, ExprKind, Query, SetOp, SqlError};

impl Planner<'_> {
    pub(super) fn set(
        &mut self,
        first: &Query,
        rest: &[(SetOp, Query)],
        outer: Option<&Names<'_>>,
    ) -> Result<Table, SqlError> {
        let (mut done, mut last) = (None, self.table(first, outer)?);
        for (op, query) in rest {
            let right = self.table(query, outer)?;
            let (expected, found) = (last.columns.len(), right.columns.len());
            if expected != found {
                let message = format!(
                    "the sides of {op} must have as many columns, not {expected} and {found}"
                );
                return Err(query.from.name.error(message));
            }
            if *op == SetOp::Intersect {
                last = self.combine(last, *op, right)?;
            } else {
                done = Some((self.finish(done, std::mem::replace(&mut last, right))?, *op));
            }
        }
        self.finish(done, last)
    }

    /// Applies the operator that has waited for its right operand.
    fn finish(&mut self, waiting: Option<(Table, SetOp)>, right: Table) -> Result<Table, SqlError> {
        match waiting {
            Some((left, op)) => self.combine(left, op, right),
            None => Ok(right),
        }
    }

    fn combine(&mut self, left: Table, op: SetOp, right: Table) -> Result<Table, SqlError> {
        let (label, mut columns, mut pairs) = (self.label("U"), Vec::new(), Vec::new());
        for (one, other) in left.columns.iter().zip(&right.columns) {
            let pair = self.pair(one, other)?;
            let id = self.define(&label, &one.name, self.type_of(&pair[0])?)?;
            let kind = if one.kind == other.kind { one.kind } else { OutputKind::Plain };
            columns.push(Output { id, kind, ..one.clone() });
            pairs.push(pair);
        }
        let ids = Vec::from_iter(columns.iter().map(|it| it.id.clone()));
        let values = |side: usize| {
            ids.iter().cloned().zip(pairs.iter().map(|pair| Sql(pair[side].clone()))).collect()
        };
        let mut node = self.project(left.node, values(0))?;
        if matches!(op, SetOp::Union | SetOp::UnionAll) {
            let inputs = vec![node, self.project(right.node, values(1))?];
            node = self.add(Op::Union { inputs }, ids.clone())?;
        }
        if op != SetOp::UnionAll {
            node = self.distinct(node, &ids)?;
        }
        if matches!(op, SetOp::Intersect | SetOp::Except) {
            let same = ids
                .iter()
                .zip(pairs)
                .map(|(id, [_, other])| compare(CompareOp::NotDistinct, id.expr(), other));
            let mark = self.mark(&mut node, right.node, same.collect())?;
            self.filter(
                node,
                if op == SetOp::Except { Expr::new(ExprKind::Not(mark.into())) } else { mark },
            )?;
        }
        Ok(Table { node, columns })
    }

    /// Two columns in one type.
    fn pair(&self, one: &Output, other: &Output) -> Result<[Expr; 2], SqlError> {
        let mut pair = [(one, other), (other, one)].map(|(own, partner)| match own.kind {
            OutputKind::Null => cast(&null(), &self.fields[&partner.id].ty),
            _ => Expr { position: own.position, ..own.id.expr() },
        });
        self.unify(&mut pair).map(|()| pair)
    }
}
