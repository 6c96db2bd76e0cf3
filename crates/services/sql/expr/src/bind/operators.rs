//! The type rules of operators, `IN` and `CASE`.

use headwater_formats::Value;
use headwater_sql_syntax::{ArithmeticOp, CompareOp, Expr, ExprKind, SqlError, SqlType};

use super::times::Shift;
use super::{Binder, Bound, Scope, boolean, is_on, mismatch, untyped_null, wraps};
use crate::clock::parse_timestamp;
use crate::decimal::Quotient;
use crate::error::{STANDARD_AGGREGATES, STANDARD_NULLS};
use crate::eval::{Node, Unknown};
use crate::types::{self, as_decimal, common, is_time};
use crate::{cast, compare};

/// The columns of milliseconds that a condition may compare with a timestamp in a text.
const CLOCK_COLUMNS: [&str; 3] = ["ROWTIME", "WINDOWSTART", "WINDOWEND"];

/// The type in which `=` compares values of two types.
///
/// # Errors
/// They do not compare.
pub fn comparison_type(a: &SqlType, b: &SqlType) -> Result<SqlType, SqlError> {
    match (a, b) {
        (SqlType::String, time) | (time, SqlType::String) if is_time(time) => Some(time.clone()),
        _ => common(a, b),
    }
    .ok_or_else(|| SqlError::new(format!("A value of type {a} is not comparable with {b}.")))
}

impl Binder<'_> {
    pub(super) fn signed(
        &mut self,
        expr: &Expr,
        sign: fn(Node, bool) -> Node,
    ) -> Result<Bound, SqlError> {
        match self.bind(expr)? {
            Bound { node, ty: Some(ty) } if ty.is_number() => {
                Ok(Bound::new(sign(node, wraps(self.scope)), ty))
            }
            other => Err(mismatch(expr, "a number", other.ty())),
        }
    }

    pub(super) fn arithmetic(
        &mut self,
        op: ArithmeticOp,
        left: &Expr,
        right: &Expr,
    ) -> Result<Bound, SqlError> {
        if let Some(shift) = Shift::of(op, left, right) {
            return self.shift(&shift);
        }
        let operands = [self.bind(left)?, self.bind(right)?];
        let [a, b] = operands.each_ref().map(Bound::ty);
        let (a, b) = (a.ok_or_else(|| untyped_null(left))?, b.ok_or_else(|| untyped_null(right))?);
        Ok(calculation(op, types::arithmetic(op, a, b)?, self.scope, operands))
    }

    pub(super) fn comparison(
        &mut self,
        op: CompareOp,
        left: &Expr,
        right: &Expr,
    ) -> Result<Bound, SqlError> {
        let mut operands =
            [(left, self.operand(left, right)?), (right, self.operand(right, left)?)];
        self.as_instants(&mut operands);
        Ok(boolean(Node::Compare(op, comparable(op, operands)?.into(), self.unknown())))
    }

    pub(super) fn between(
        &mut self,
        value: &Expr,
        low: &Expr,
        high: &Expr,
    ) -> Result<Bound, SqlError> {
        let mut operands = [
            (value, self.bind(value)?),
            (low, self.operand(low, value)?),
            (high, self.operand(high, value)?),
        ];
        self.as_instants(&mut operands);
        Ok(boolean(Node::Between(
            comparable(CompareOp::LessOrEqual, operands)?.into(),
            self.unknown(),
        )))
    }

    fn unknown(&self) -> Unknown {
        (!is_on(self.scope, STANDARD_NULLS)).then_some(false)
    }

    /// Binds an expression that is compared with `other`.
    fn operand(&mut self, expr: &Expr, other: &Expr) -> Result<Bound, SqlError> {
        let bound = self.bind(expr)?;
        match (bound.as_constant(), &other.kind) {
            (Some(Value::String(text)), ExprKind::Column { name, .. })
                if CLOCK_COLUMNS.contains(&name.as_str()) =>
            {
                let millis = parse_timestamp(text).map_err(|error| unreadable(expr, &error))?;
                Ok(Bound::new(Node::Constant(millis.into()), SqlType::BigInt))
            }
            _ => Ok(bound),
        }
    }

    pub(super) fn logic(&mut self, decisive: bool, terms: &[Expr]) -> Result<Bound, SqlError> {
        let mut nodes = Vec::with_capacity(terms.len());
        for term in terms {
            nodes.push(self.expect(term, &SqlType::Boolean)?);
        }
        Ok(boolean(Node::Logic { decisive, terms: nodes }))
    }

    pub(super) fn like(
        &mut self,
        value: &Expr,
        pattern: &Expr,
        escape: Option<char>,
    ) -> Result<Bound, SqlError> {
        let value = self.expect(value, &SqlType::String)?;
        Ok(boolean(Node::Like([value, self.expect(pattern, &SqlType::String)?].into(), escape)))
    }

    /// The tested value and its candidates, in one type.
    fn candidates(
        &mut self,
        value: &Expr,
        list: &mut dyn Iterator<Item = &Expr>,
    ) -> Result<(Node, Vec<Node>), SqlError> {
        let mut all = vec![(value, self.bind(value)?)];
        for candidate in list {
            all.push((candidate, self.operand(candidate, value)?));
        }
        self.as_instants(&mut all);
        let (mut nodes, _) = self.unify(all, "The comparison needs a value")?;
        Ok((nodes.remove(0), nodes))
    }

    pub(super) fn is_in(&mut self, value: &Expr, list: &[Expr]) -> Result<Bound, SqlError> {
        let (value, candidates) = self.candidates(value, &mut list.iter())?;
        let (mut sorted, mut others) = (Vec::new(), Vec::new());
        for candidate in candidates {
            match candidate {
                Node::Constant(constant) if !constant.is_null() => sorted.push(constant),
                other => others.push(other),
            }
        }
        sorted.sort_by(compare);
        Ok(boolean(Node::In { value: value.into(), sorted, others, unknown: self.unknown() }))
    }

    pub(super) fn case(
        &mut self,
        operand: Option<&Expr>,
        branches: &[(Expr, Expr)],
        otherwise: Option<&Expr>,
    ) -> Result<Bound, SqlError> {
        let mut whens = branches.iter().map(|(when, _)| when);
        let (operand, whens) = match operand {
            Some(value) => self.candidates(value, &mut whens).map(|(v, w)| (Some(v.into()), w))?,
            None => {
                let conditions = whens.map(|when| self.expect(when, &SqlType::Boolean));
                (None, conditions.collect::<Result<_, _>>()?)
            }
        };
        let mut results = Vec::with_capacity(branches.len() + 1);
        for result in branches.iter().map(|(_, then)| then).chain(otherwise) {
            results.push((result, self.bind(result)?));
        }
        // The results of CASE widen, but a constant does not change its kind.
        let mut typed = results.iter().filter_map(|(expr, bound)| Some((expr, bound.ty()?)));
        if let Some((_, first)) = typed.next()
            && let Some((expr, ty)) = typed.find(|(_, ty)| common(first, ty).is_none())
        {
            return Err(mismatch(expr, &format!("a result of type {first}"), Some(ty)));
        }
        let (results, ty) = self.unify(results, "CASE needs a result")?;
        let mut results = results.into_iter();
        let branches = whens.into_iter().zip(&mut results).collect();
        let otherwise = results.next().unwrap_or(Node::Constant(Value::Null)).into();
        Ok(Bound::new(Node::Case { operand, branches, otherwise }, ty))
    }
}

fn calculation(op: ArithmeticOp, ty: SqlType, scope: &dyn Scope, operands: [Bound; 2]) -> Bound {
    let scale = if let SqlType::Decimal { scale, .. } = ty { Some(scale) } else { None };
    let operands = operands.map(|operand| {
        // A decimal keeps its own scale, from which that of the result follows.
        let own = scale.and(operand.ty()).and_then(as_decimal);
        operand.convert(own.as_ref().unwrap_or(&ty)).node
    });
    let scale = scale.and_then(|scale| scale.try_into().ok()).unwrap_or(0);
    let quotient = Quotient {
        scale,
        rounds: is_on(scope, STANDARD_AGGREGATES),
        checks_zero: is_on(scope, STANDARD_NULLS),
    };
    Bound::new(
        Node::Arithmetic { op, quotient, wraps: wraps(scope), operands: operands.into() },
        ty,
    )
}

/// Checks the operands of a comparison, and converts them to one type.
fn comparable<const N: usize>(
    op: CompareOp,
    operands: [(&Expr, Bound); N],
) -> Result<[Node; N], SqlError> {
    let takes_null = matches!(op, CompareOp::Distinct | CompareOp::NotDistinct);
    let mut shared = None;
    for (expr, bound) in &operands {
        match bound.ty() {
            Some(ty) => shared = Some(comparison_type(shared.as_ref().unwrap_or(ty), ty)?),
            None if takes_null => {}
            None => return Err(expr.error("No value compares with NULL. Use IS [NOT] NULL.")),
        }
    }
    let ty = shared.unwrap_or(SqlType::Boolean);
    let orders = !takes_null && !matches!(op, CompareOp::Equal | CompareOp::NotEqual);
    let is_plain = matches!(ty, SqlType::Boolean | SqlType::String | SqlType::Bytes);
    if orders && !(is_plain || ty.is_number() || is_time(&ty)) {
        return Err(SqlError::new(format!("Values of type {ty} have no order. Use = or <>.")));
    }
    for (expr, bound) in &operands {
        if let Some(text @ Value::String(_)) = bound.as_constant() {
            cast(text, &SqlType::String, &ty).map_err(|error| unreadable(expr, &error))?;
        }
    }
    // Numbers of different types compare without a conversion for each row.
    let as_it_is = |bound: &Bound| ty.is_number() && bound.as_constant().is_none();
    Ok(operands.map(|(_, bound)| if as_it_is(&bound) { bound } else { bound.convert(&ty) }.node))
}

fn unreadable(expr: &Expr, error: &crate::EvalError) -> SqlError {
    expr.error(format!("This constant cannot be compared, because {error}."))
}
