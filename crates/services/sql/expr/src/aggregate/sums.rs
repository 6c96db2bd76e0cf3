//! Counts, sums and means. Their states do not overflow.

use headwater_formats::{Decimal, Value};
use headwater_sql_syntax::{ArithmeticOp, SqlType};

use super::exact::Exact;
use super::{Aggregate, Prepared, damaged};
use crate::decimal::Quotient;
use crate::eval::arithmetic;
use crate::order::as_double;
use crate::{Args, Call, Category, EvalError, Functions, cast, decimal};

pub(super) fn register(functions: &mut Functions) {
    let group = Category::Aggregate;
    functions
        .define("COUNT", group, "Counts the rows, or the values that are not NULL.")
        .aggregate("([value ANY]) -> BIGINT", |_| Ok(Box::new(count())));
    for ty in ["INT", "BIGINT", "DECIMAL", "DOUBLE"] {
        let about = "Adds the numbers. The sum has their type, and is NULL if it does not fit, so \
                     cast them if it needs more digits.";
        functions
            .define("SUM", group, about)
            .aggregate(&format!("(number {ty}) -> {ty}"), |call| sum(call, Terms::Argument));
        functions
            .define("SUM_LIST", group, "Adds the items of all arrays.")
            .aggregate(&format!("(numbers ARRAY<{ty}>) -> {ty}"), |call| sum(call, Terms::Items));
    }
    let mean = |zero: Value| -> Prepared {
        Ok(Box::new(Counted { zero, result: Total::Mean { of_none: 0.0.into() } }))
    };
    functions
        .define("AVG", group, "Gives the mean of the numbers.")
        .aggregate("(number DECIMAL) -> DOUBLE", move |_| mean(Decimal::from(0).into()))
        .aggregate("(number DOUBLE) -> DOUBLE", move |_| mean(0.0.into()));
}

pub(super) fn count() -> impl Aggregate {
    Sum { ty: SqlType::BigInt, terms: Terms::One, wraps: false }
}

fn sum(call: &Call<'_>, terms: Terms) -> Prepared {
    let ty = call.result.clone().ok_or("the argument has no type")?;
    Ok(Box::new(Sum { ty, terms, wraps: call.wraps() }))
}

/// The state is the sum. It may be too large for its type, since later rows can lower it. Such a sum of
/// whole numbers is a decimal.
#[derive(Clone)]
struct Sum {
    ty: SqlType,
    terms: Terms,
    wraps: bool,
}

/// The numbers that a row adds to a sum.
#[derive(Clone, Copy, PartialEq)]
enum Terms {
    One,
    Argument,
    Items,
}

impl Sum {
    fn change(
        &self,
        state: &mut Value,
        op: ArithmeticOp,
        terms: &[Value],
    ) -> Result<(), EvalError> {
        let mut terms = terms.iter().filter(|term| !term.is_null());
        *state = terms.try_fold(state.clone(), |sum, term| self.combine(op, &sum, term))?;
        Ok(())
    }

    fn combine(&self, op: ArithmeticOp, sum: &Value, term: &Value) -> Result<Value, EvalError> {
        if !matches!(self.ty, SqlType::Integer | SqlType::BigInt) {
            return arithmetic(op, Quotient::default(), false, sum, term);
        }
        let (sum, term) = (whole(sum)?, whole(term)?);
        let exact = if op == ArithmeticOp::Add {
            sum.saturating_add(term)
        } else {
            sum.saturating_sub(term)
        };
        self.narrow(exact).map_or_else(|| Ok(Decimal::new(exact, 0)?.into()), Ok)
    }

    /// A sum of whole numbers in its type, if it fits or may wrap around.
    fn narrow(&self, sum: i128) -> Option<Value> {
        match self.ty {
            SqlType::Integer => {
                (self.wraps || i32::try_from(sum).is_ok()).then_some(Value::Int32(sum as i32))
            }
            _ => (self.wraps || i64::try_from(sum).is_ok()).then_some(Value::Int64(sum as i64)),
        }
    }

    fn overflow(&self) -> EvalError {
        EvalError::new(format!("the sum is too large for {}", self.ty)).with_warning(
            match self.ty {
                SqlType::Integer => {
                    "A sum that does not fit INT is NULL. Write SUM(CAST(x AS BIGINT))."
                }
                SqlType::BigInt => {
                    "A sum that does not fit BIGINT is NULL. Write SUM(CAST(x AS DECIMAL(38, 0)))."
                }
                _ => {
                    "A sum that does not fit its DECIMAL is NULL. \
                 Write SUM(CAST(x AS DECIMAL(precision, scale))) with a larger precision."
                }
            },
        )
    }

    fn terms<'a>(&self, args: Args<'a>) -> Result<&'a [Value], EvalError> {
        match self.terms {
            Terms::One => Ok(&[Value::Int64(1)]),
            Terms::Argument => Ok(std::slice::from_ref(args.get(0))),
            Terms::Items => args.array(0),
        }
    }
}

fn whole(number: &Value) -> Result<i128, EvalError> {
    match number {
        Value::Decimal(wide) => wide.unscaled(),
        other => other.as_i64().map(i128::from),
    }
    .ok_or_else(damaged)
}

impl Aggregate for Sum {
    fn init(&self) -> Value {
        cast(&Value::Int32(0), &SqlType::Integer, &self.ty).unwrap_or_default()
    }

    fn add(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        self.change(state, ArithmeticOp::Add, self.terms(args)?)
    }

    fn merge(&self, state: &mut Value, later: Value) -> Result<(), EvalError> {
        self.change(state, ArithmeticOp::Add, &[later])
    }

    fn result(&self, state: &Value) -> Result<Value, EvalError> {
        match (state, &self.ty) {
            (Value::Decimal(sum), &SqlType::Decimal { precision, scale }) => {
                decimal::fit(sum, precision, scale).map(Value::from).map_err(|_| self.overflow())
            }
            (Value::Decimal(_), _) => self.narrow(whole(state)?).ok_or_else(|| self.overflow()),
            _ => Ok(state.clone()),
        }
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        self.change(state, ArithmeticOp::Subtract, self.terms(args)?)
    }

    fn standard(&self) -> Option<Box<dyn Aggregate>> {
        let counted = || Counted { zero: self.init(), result: Total::Sum(self.clone()) };
        (self.terms == Terms::Argument).then(|| Box::new(counted()) as _)
    }

    fn exact(&self) -> Option<Box<dyn Aggregate>> {
        let exact = match self.terms {
            Terms::Items => Exact::Items,
            _ => Exact::Sum { of_none: self.init() },
        };
        (self.ty == SqlType::Double).then(|| Box::new(exact) as _)
    }
}

/// Splits a state that is a struct of a sum and the count of its numbers.
fn parts(state: &Value) -> Result<(&Value, i64), EvalError> {
    let Value::Struct(fields) = state else { return Err(damaged()) };
    if let [sum, Value::Int64(count)] = &fields[..] { Ok((sum, *count)) } else { Err(damaged()) }
}

/// `AVG`, and a `SUM` that is NULL without numbers. The state is a struct of the sum and the count.
struct Counted {
    /// The sum of no numbers.
    zero: Value,
    result: Total,
}

enum Total {
    Sum(Sum),
    /// The sum is a decimal if the numbers are exact, or if it has been too large for a double.
    Mean {
        of_none: Value,
    },
}

impl Counted {
    fn change(
        &self,
        state: &mut Value,
        op: ArithmeticOp,
        term: &Value,
        rows: i64,
    ) -> Result<(), EvalError> {
        let Value::Struct(fields) = state else { return Err(damaged()) };
        let [sum, Value::Int64(count)] = &mut fields[..] else { return Err(damaged()) };
        let rest = count.saturating_add(rows);
        *sum = match &self.result {
            // A sum of doubles would keep the rounding errors of the rows that have left.
            _ if rest == 0 => self.zero.clone(),
            Total::Sum(plain) => plain.combine(op, sum, term)?,
            Total::Mean { .. } => widening(op, sum, term)?,
        };
        *count = rest;
        Ok(())
    }
}

/// Calculates with decimals if doubles would overflow, or if only one operand is a double.
fn widening(op: ArithmeticOp, a: &Value, b: &Value) -> Result<Value, EvalError> {
    match arithmetic(op, Quotient::default(), false, a, b) {
        Ok(Value::Float64(sum)) if sum.is_infinite() => {}
        Ok(sum) => return Ok(sum),
        Err(_) => {}
    }
    let exact = |number: &Value| match number {
        Value::Float64(number) => decimal::from_f64(*number).ok().map(Value::from),
        other => Some(other.clone()),
    };
    let near = |number: &Value| as_double(number).map(Value::Float64);
    let (a, b) = exact(a).zip(exact(b)).or_else(|| near(a).zip(near(b))).ok_or_else(damaged)?;
    arithmetic(op, Quotient::default(), false, &a, &b)
}

fn mean(sum: &Value, count: i64) -> Result<f64, EvalError> {
    Ok(match (sum, as_double(sum).ok_or_else(damaged)?) {
        // The factor exceeds each count, so the smaller sum fits a double if the mean does.
        (Value::Decimal(sum), near) if near.is_infinite() => {
            let smaller = decimal::multiply(sum, &Decimal::new(1, 20)?)?;
            decimal::to_f64(&smaller) / count as f64 * 1e20
        }
        (_, near) => near / count as f64,
    })
}

impl Aggregate for Counted {
    fn init(&self) -> Value {
        Value::Struct(vec![self.zero.clone(), Value::Int64(0)])
    }

    fn add(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        self.change(state, ArithmeticOp::Add, args.get(0), 1)
    }

    fn merge(&self, state: &mut Value, later: Value) -> Result<(), EvalError> {
        let (sum, count) = parts(&later)?;
        self.change(state, ArithmeticOp::Add, sum, count)
    }

    fn result(&self, state: &Value) -> Result<Value, EvalError> {
        match (&self.result, parts(state)?) {
            (Total::Sum(_), (_, 0)) => Ok(Value::Null),
            (Total::Sum(plain), (sum, _)) => plain.result(sum),
            (Total::Mean { of_none }, (_, 0)) => Ok(of_none.clone()),
            (Total::Mean { .. }, (sum, count)) => mean(sum, count).map(Value::from),
        }
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        self.change(state, ArithmeticOp::Subtract, args.get(0), -1)
    }

    fn standard(&self) -> Option<Box<dyn Aggregate>> {
        let Total::Mean { .. } = self.result else { return None };
        let result = Total::Mean { of_none: Value::Null };
        Some(Box::new(Self { zero: self.zero.clone(), result }))
    }

    fn exact(&self) -> Option<Box<dyn Aggregate>> {
        let exact = match &self.result {
            Total::Sum(_) => Exact::Sum { of_none: Value::Null },
            Total::Mean { of_none } => Exact::Mean { of_none: of_none.clone() },
        };
        matches!(self.zero, Value::Float64(_)).then(|| Box::new(exact) as _)
    }
}
