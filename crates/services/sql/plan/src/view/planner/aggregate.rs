//! `GROUP BY` and the calls of aggregates.

use super::names::Names;
use super::subquery::{call, compare, unsupported};
use super::{Planner, cast};
use crate::group::{FIELDS_MAX, check_key_type};
use crate::view::graph::{ColumnId, Op, Sql};
use crate::view::run::bind_call;
use headwater_sql_expr::FunctionKind;
use headwater_sql_syntax::{ArithmeticOp, CompareOp, Expr, ExprKind, Literal, SqlError, SqlType};

/// The digits of a sum of `BIGINT` or `DECIMAL`, unless its terms have more.
const SUM_DIGITS: u32 = 38;

/// The columns of an aggregation.
struct Groups {
    input: usize,
    label: String,
    /// Each expression of `GROUP BY` with its column.
    keys: Vec<(Expr, ColumnId)>,
    calls: Vec<(ColumnId, Sql)>,
    /// A left join will add the groups without rows.
    is_padded: bool,
}

impl Planner<'_> {
    pub(super) fn is_aggregate(&self, expr: &Expr) -> bool {
        let ExprKind::Call { name, .. } = &expr.kind else { return false };
        self.binder.functions.kind(name) == Some(FunctionKind::Aggregate)
    }

    /// Groups the rows of `node`, and rewrites `results` and `correlation` to use the columns of the groups.
    pub(super) fn aggregate(
        &mut self,
        node: &mut usize,
        names: Names<'_>,
        keys: Vec<Expr>,
        results: Vec<&mut Expr>,
        correlation: &mut [Expr],
    ) -> Result<(), SqlError> {
        let is_padded = keys.is_empty() && !correlation.is_empty();
        let mut groups = Groups {
            input: *node,
            label: self.label("G"),
            keys: Vec::new(),
            calls: Vec::new(),
            is_padded,
        };
        self.add_keys(&mut groups, names, keys)?;
        for result in results {
            *result = result.rewrite(&mut |part| self.refer(&mut groups, names, part))?;
        }
        for condition in correlation {
            self.group_by_correlation(&mut groups, names, condition)?;
        }
        let Groups { input, keys, calls, .. } = groups;
        let keys = Vec::from_iter(keys.into_iter().map(|(_, id)| id));
        let columns = keys.iter().chain(calls.iter().map(|(id, _)| id)).cloned().collect();
        *node = self.add(Op::Aggregate { input, keys, calls, is_local: false }, columns)?;
        Ok(())
    }

    fn add_keys(
        &mut self,
        groups: &mut Groups,
        names: Names<'_>,
        keys: Vec<Expr>,
    ) -> Result<(), SqlError> {
        let (mut new, mut values) = (Vec::new(), Vec::new());
        for key in keys {
            if groups.keys.len() + new.len() == FIELDS_MAX {
                return Err(
                    key.error(format!("GROUP BY can have at most {FIELDS_MAX} expressions"))
                );
            }
            if !new.contains(&key) && groups.key(&key).is_none() {
                let value = self.attach(&mut groups.input, names, &key)?;
                check_key_type(&key, &self.type_of(&value)?.0)?;
                values.push(("KEY", value));
                new.push(key);
            }
        }
        let ids = self.calculate(&mut groups.input, values)?;
        groups.keys.extend(new.into_iter().zip(ids));
        Ok(())
    }

    /// Replaces a key or a call with its column. A column of the outer query stays.
    fn refer(
        &mut self,
        groups: &mut Groups,
        names: Names<'_>,
        part: &Expr,
    ) -> Result<Option<Expr>, SqlError> {
        // Some functions take only a constant.
        if let Some(id) = groups.key(part).filter(|_| !matches!(part.kind, ExprKind::Literal(_))) {
            return Ok(Some(Expr { position: part.position, ..id.expr() }));
        }
        if self.is_aggregate(part) {
            let call = self.attach(&mut groups.input, names, part)?;
            return self.standard_call(groups, &call).map(Some);
        }
        let Some(id) = ColumnId::of(part).filter(|_| self.covers(groups.input, part)) else {
            return Ok(None);
        };
        let is_grouped = |key: &ColumnId| groups.key(&key.expr()).is_some();
        if self.primary_keys.get(id.label()).is_some_and(|keys| keys.iter().all(is_grouped)) {
            return self.add_keys(groups, names, vec![part.clone()]).map(|()| None);
        }
        let entry = names.entries.iter().find(|it| it.column.id == id);
        let written =
            entry.map_or(part.clone(), |it| Expr::column(it.table.as_deref(), &it.column.name));
        Err(part.error(format!(
            "{written} can differ within a group; add it to GROUP BY, or use an aggregate of it"
        )))
    }

    /// Gives `SUM` and `AVG` the types that they have in PostgreSQL: a sum is wider than its terms, and the mean of
    /// exact numbers is a decimal.
    fn standard_call(&mut self, groups: &mut Groups, whole: &Expr) -> Result<Expr, SqlError> {
        let (plain, position) = (whole.without_modifiers().0, whole.position);
        let (name, term) = match &plain.kind {
            ExprKind::Call { name, args }
                if args.len() == 1 && (name == "SUM" || name == "AVG") =>
            {
                (name, &args[0])
            }
            _ => return self.add_call(groups, whole.clone()),
        };
        let wide = match self.type_of(term)?.0 {
            SqlType::Integer if name == "SUM" => SqlType::BigInt,
            SqlType::Integer | SqlType::BigInt => {
                SqlType::Decimal { precision: SUM_DIGITS, scale: 0 }
            }
            SqlType::Decimal { precision, scale } => {
                SqlType::Decimal { precision: precision.max(SUM_DIGITS), scale }
            }
            _ => return self.add_call(groups, whole.clone()),
        };
        let with = |function: &str, term: Expr| {
            let mut args = Vec::from_iter(whole.children().into_iter().cloned());
            match &mut args[0].kind {
                ExprKind::Distinct(inner) => **inner = term,
                _ => args[0] = term,
            }
            Expr { position, ..call(function, args) }
        };
        let sum = self.add_call(groups, with("SUM", cast(term, &wide)))?;
        if name == "SUM" {
            return Ok(sum);
        }
        let (left, right) =
            (sum.into(), self.add_call(groups, with("COUNT", term.clone()))?.into());
        Ok(Expr { kind: ExprKind::Arithmetic { op: ArithmeticOp::Divide, left, right }, position })
    }

    fn add_call(&mut self, groups: &mut Groups, expr: Expr) -> Result<Expr, SqlError> {
        let ExprKind::Call { name, .. } = &expr.kind else { return Ok(expr) };
        let id = match groups.calls.iter().find(|(_, known)| known.0 == expr) {
            Some((id, _)) => id.clone(),
            None if groups.calls.len() == FIELDS_MAX => {
                return Err(expr.error(format!("a query can have at most {FIELDS_MAX} aggregates")));
            }
            None => {
                self.require(&[groups.input], &expr)?;
                let scope = self.scope(&expr);
                let ty = bind_call(self.binder, &scope, &expr)?.ty().clone();
                let id = self.define(&groups.label, name, (ty, scope.times_of(&expr)))?;
                groups.calls.push((id.clone(), Sql(expr.clone())));
                id
            }
        };
        let mut result = id.expr();
        if groups.is_padded && (name == "COUNT" || name == "COUNT_DISTINCT") {
            let zero = cast(&Expr::new(ExprKind::Literal(Literal::Integer(0))), &SqlType::BigInt);
            result = call("COALESCE", vec![result, zero]);
        }
        Ok(Expr { position: expr.position, ..result })
    }

    /// An equality with the outer query becomes a key, so that each outer row finds its own groups.
    fn group_by_correlation(
        &mut self,
        groups: &mut Groups,
        names: Names<'_>,
        condition: &mut Expr,
    ) -> Result<(), SqlError> {
        let is_inner = |id: &ColumnId| self.nodes[groups.input].columns.contains(id);
        let is_free = |id: ColumnId| {
            !is_inner(&id) || (!groups.is_padded && groups.key(&id.expr()).is_some())
        };
        if ColumnId::all_in(condition).all(is_free) {
            return Ok(());
        }
        let is_split = |inner: &Expr, outer: &Expr| {
            self.covers(groups.input, inner) && !ColumnId::all_in(outer).any(|id| is_inner(&id))
        };
        let (op, mut operands) = match &condition.kind {
            ExprKind::Compare {
                op: op @ (CompareOp::Equal | CompareOp::NotDistinct),
                left,
                right,
            } if is_split(left, right) || is_split(right, left) => (
                *op,
                if is_split(left, right) { [left, right] } else { [right, left] }
                    .map(|it| Expr::clone(it)),
            ),
            _ => {
                let rule = "a subquery with an aggregate can compare the outer query's columns only with =";
                return Err(unsupported(condition, rule));
            }
        };
        if self.rounds(operands.each_ref()) {
            return Err(unsupported(
                condition,
                "these times differ in precision, so CAST both to TIMESTAMP",
            ));
        }
        self.unify(&mut operands)?;
        let [inner, outer] = operands;
        self.add_keys(groups, names, vec![inner.clone()])?;
        let key = groups.key(&inner).map_or(inner, ColumnId::expr);
        *condition = Expr { position: condition.position, ..compare(op, key, outer) };
        Ok(())
    }
}

impl Groups {
    fn key(&self, expr: &Expr) -> Option<&ColumnId> {
        self.keys.iter().find(|(key, _)| key == expr).map(|(_, id)| id)
    }
}
