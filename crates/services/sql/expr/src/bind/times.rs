//! Arithmetic with `INTERVAL`, and the integers and texts that their schema declares as times.

use headwater_formats::Value;
use headwater_sql_syntax::{ArithmeticOp, Expr, ExprKind, SqlError, SqlType};

use super::calls::given;
use super::{Binder, Bound, mismatch};
use crate::clock::{DAY_MS, civil, start_of};
use crate::eval::{Arguments, Node};
use crate::functions::resolve::choose;
use crate::{Args, EvalError, Function, Scalar, cast};

/// These functions take milliseconds since 1970 as a `BIGINT`.
const ON_MILLIS: [&str; 2] = ["FROM_UNIXTIME", "TIMESTAMPTOSTRING"];

/// `time + count * INTERVAL '...'`.
pub(super) struct Shift<'a> {
    time: &'a Expr,
    count: Option<&'a Expr>,
    months: i128,
    millis: i128,
}

impl<'a> Shift<'a> {
    /// The meaning of `left op right`, if it moves a time.
    pub fn of(op: ArithmeticOp, left: &'a Expr, right: &'a Expr) -> Option<Box<Self>> {
        match op {
            ArithmeticOp::Add => Self::by(left, 1, right).or_else(|| Self::by(right, 1, left)),
            ArithmeticOp::Subtract => Self::by(left, -1, right),
            _ => None,
        }
        .map(Box::new)
    }

    fn by(time: &'a Expr, sign: i128, span: &'a Expr) -> Option<Self> {
        let plain = |span: &Expr, count| match span.kind {
            ExprKind::Interval { months, millis } => {
                let [months, millis] = [months, millis].map(|it| sign * i128::from(it));
                Some(Self { time, count, months, millis })
            }
            _ => None,
        };
        match &span.kind {
            ExprKind::Negate(span) => Self::by(time, -sign, span),
            ExprKind::Arithmetic { op: ArithmeticOp::Multiply, left, right } => {
                plain(left, Some(&**right)).or_else(|| plain(right, Some(&**left)))
            }
            _ => plain(span, None),
        }
    }
}

impl Binder<'_> {
    /// As in PostgreSQL, a date becomes a timestamp, and a time of day moves around midnight.
    pub(super) fn shift(&mut self, shift: &Shift<'_>) -> Result<Bound, SqlError> {
        let time = self.bind(shift.time).map(|bound| self.as_time(shift.time, bound))?;
        let ty = match time.ty() {
            Some(SqlType::Date | SqlType::Timestamp) => SqlType::Timestamp,
            Some(SqlType::Time) => SqlType::Time,
            other => return Err(mismatch(shift.time, "a DATE, a TIME or a TIMESTAMP", other)),
        };
        let mut nodes = vec![time.convert(&ty).node];
        if let Some(expr) = shift.count {
            let count = self.bind(expr)?;
            if !matches!(count.ty(), Some(SqlType::Integer | SqlType::BigInt)) {
                return Err(mismatch(expr, "an integer", count.ty()));
            }
            nodes.push(count.node);
        }
        let Shift { months, millis, .. } = *shift;
        Ok(call("INTERVAL", nodes, ty, move |args| {
            let count = i128::from(args.get(1).as_i64().unwrap_or(1));
            let (months, millis) = (count * months, count * millis);
            if let Value::Time(time) = args.get(0) {
                let moved = (i128::from(*time) + millis).rem_euclid(DAY_MS.into());
                return Ok(Value::Time(moved as i32));
            }
            let moved = add_months(args.bigint(0)?, months)
                .and_then(|time| (i128::from(time) + millis).try_into().ok());
            moved.map(Value::Timestamp).ok_or_else(|| EvalError::overflow(&SqlType::Timestamp))
        }))
    }

    /// Converts an integer or a text to the time that it holds according to its schema.
    pub(super) fn as_time(&self, expr: &Expr, bound: Bound) -> Bound {
        let Some((ty, per_ms)) = self.scope.logical_time(expr) else { return bound };
        if !matches!(bound.ty(), Some(SqlType::Integer | SqlType::BigInt | SqlType::String)) {
            return bound;
        }
        call("CAST", vec![bound.node], ty.clone(), move |args| {
            if let Some(text) = args.get(0).as_str() {
                return cast(&text.trim_end_matches('Z').into(), &SqlType::String, &ty);
            }
            let count = args.bigint(0)?.div_euclid(per_ms);
            match ty {
                SqlType::Date => count.try_into().ok().map(Value::Date),
                SqlType::Time => (0..DAY_MS).contains(&count).then_some(Value::Time(count as i32)),
                _ => Some(Value::Timestamp(count)),
            }
            .ok_or_else(|| EvalError::overflow(&ty))
        })
    }

    /// The arguments of a function of times, with the times that they hold where the function needs them.
    pub(super) fn time_arguments(
        &self,
        function: &Function,
        exprs: &[Expr],
        bound: Vec<Bound>,
    ) -> Vec<Bound> {
        let is_on_millis = ON_MILLIS.contains(&function.name());
        if !is_on_millis && choose(function, &given(exprs, &bound)).is_ok() {
            return bound;
        }
        let convert = |(expr, bound)| match self.scope.logical_time(expr) {
            Some((SqlType::Date | SqlType::Timestamp, _)) if is_on_millis => {
                let time = self.as_time(expr, bound);
                if !matches!(time.ty(), Some(SqlType::Date | SqlType::Timestamp)) {
                    return time;
                }
                let nodes = vec![time.convert(&SqlType::Timestamp).node];
                call("CAST", nodes, SqlType::BigInt, |args| Ok(args.bigint(0)?.into()))
            }
            _ if is_on_millis => bound,
            _ => self.as_time(expr, bound),
        };
        exprs.iter().zip(bound).map(convert).collect()
    }
}

/// A call that gives NULL for a NULL argument.
pub(super) fn call(
    name: &str,
    nodes: Vec<Node>,
    ty: SqlType,
    run: impl Fn(Args<'_>) -> Result<Value, EvalError> + Send + Sync + 'static,
) -> Bound {
    let nodes = nodes.into_iter().map(|node| (node, false)).collect();
    Bound::new(Node::Call(Arguments { function: name.into(), nodes }, Scalar::new(run)), ty)
}

/// A day that the new month lacks becomes its last day.
fn add_months(millis: i64, months: i128) -> Option<i64> {
    if months == 0 {
        return Some(millis);
    }
    let span = jiff::Span::new().try_months(i64::try_from(months).ok()?).ok()?;
    Some(start_of(civil(millis)?.date().checked_add(span).ok()?) + millis.rem_euclid(DAY_MS))
}
