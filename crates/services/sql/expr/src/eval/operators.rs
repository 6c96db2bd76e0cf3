//! Arithmetic, comparisons, logic and `LIKE`.

use std::borrow::Cow;

use headwater_formats::{Decimal, Value};
use headwater_sql_syntax::{ArithmeticOp, CompareOp, SqlType};

use super::{Env, NULL, Node, Outcome, Unknown, truth};
use crate::decimal::Quotient;
use crate::{EvalError, check_bytes, compare, decimal};

/// The result of arithmetic on NULL. Inside a lambda, ksqlDB gives NULL for the whole call.
fn on_null<'a>(env: Env<'a, '_>) -> Outcome<'a> {
    if env.lambda.is_some() { Err("a lambda calculates with NULL".into()) } else { Ok(NULL) }
}

pub(super) fn negate<'a>(number: &Node, wraps: bool, env: Env<'a, '_>) -> Outcome<'a> {
    env.built(match &*number.eval(env)? {
        Value::Int32(i32::MIN) if !wraps => return Err(EvalError::overflow(&SqlType::Integer)),
        Value::Int64(i64::MIN) if !wraps => return Err(EvalError::overflow(&SqlType::BigInt)),
        Value::Int32(number) => number.wrapping_neg().into(),
        Value::Int64(number) => number.wrapping_neg().into(),
        Value::Float64(number) => (-number).into(),
        Value::Decimal(number) => decimal::subtract(&Decimal::from(0), number)?.into(),
        _ => return on_null(env),
    })
}

pub(super) fn calculate<'a>(
    op: ArithmeticOp,
    quotient: Quotient,
    wraps: bool,
    [left, right]: &[Node; 2],
    env: Env<'a, '_>,
) -> Outcome<'a> {
    let (left, right) = (left.eval(env)?, right.eval(env)?);
    if left.is_null() || right.is_null() {
        return on_null(env);
    }
    env.built(arithmetic(op, quotient, wraps, &left, &right)?)
}

/// Calculates with two values of one kind. With `wraps`, whole numbers wrap around, as in Java.
pub(crate) fn arithmetic(
    op: ArithmeticOp,
    quotient: Quotient,
    wraps: bool,
    left: &Value,
    right: &Value,
) -> Result<Value, EvalError> {
    use ArithmeticOp::*;
    // The low bits of the result, and whether it has overflowed.
    let whole = |a: i64, b: i64| match op {
        Divide | Modulo if b == 0 => Err("division by zero"),
        Add => Ok(a.overflowing_add(b)),
        Subtract => Ok(a.overflowing_sub(b)),
        Multiply => Ok(a.overflowing_mul(b)),
        Divide => Ok(a.overflowing_div(b)),
        // A remainder always fits.
        Modulo => Ok((a.wrapping_rem(b), false)),
    };
    Ok(match (left, right) {
        (&Value::Int32(a), &Value::Int32(b)) => match whole(a.into(), b.into())?.0 {
            exact if wraps || i32::try_from(exact).is_ok() => Value::Int32(exact as i32),
            _ => return Err(EvalError::overflow(&SqlType::Integer)),
        },
        (&Value::Int64(a), &Value::Int64(b)) => match whole(a, b)? {
            (_, true) if !wraps => return Err(EvalError::overflow(&SqlType::BigInt)),
            (result, _) => Value::Int64(result),
        },
        (Value::Float64(a), Value::Float64(b)) => Value::Float64(match op {
            Add => a + b,
            Subtract => a - b,
            Multiply => a * b,
            Divide | Modulo if *b == 0.0 && quotient.checks_zero => {
                return Err("division by zero".into());
            }
            Divide => a / b,
            Modulo => a % b,
        }),
        (Value::Decimal(a), Value::Decimal(b)) => Value::Decimal(match op {
            Add => decimal::add(a, b),
            Subtract => decimal::subtract(a, b),
            Multiply => decimal::multiply(a, b),
            Divide => decimal::divide(a, b, quotient),
            Modulo => decimal::remainder(a, b),
        }?),
        (Value::String(a), Value::String(b)) => {
            check_bytes(a.len() + b.len())?;
            [&**a, &**b].concat().into()
        }
        _ => {
            let (left, right) = (left.type_name(), right.type_name());
            return Err(format!("cannot calculate with {left} and {right}").into());
        }
    })
}

pub(super) fn comparison<'a>(
    op: CompareOp,
    [left, right]: &[Node; 2],
    unknown: Unknown,
    env: Env<'a, '_>,
) -> Outcome<'a> {
    Ok(Cow::Owned(holds(op, &*left.eval(env)?, &*right.eval(env)?, env)?.or(unknown).into()))
}

pub(super) fn between<'a>(
    [value, low, high]: &[Node; 3],
    unknown: Unknown,
    env: Env<'a, '_>,
) -> Outcome<'a> {
    let value = value.eval(env)?;
    let above = holds(CompareOp::GreaterOrEqual, &value, &*low.eval(env)?, env)?.or(unknown);
    let within = match above {
        Some(false) => above,
        _ => match holds(CompareOp::LessOrEqual, &value, &*high.eval(env)?, env)?.or(unknown) {
            Some(true) => above,
            below => below,
        },
    };
    Ok(Cow::Owned(within.into()))
}

/// Whether `a op b` holds, or `None` if a NULL leaves that unknown.
pub(super) fn holds(
    op: CompareOp,
    a: &Value,
    b: &Value,
    env: Env<'_, '_>,
) -> Result<Option<bool>, EvalError> {
    env.read(a)?;
    let nan = |value: &Value| matches!(value, Value::Float64(number) if number.is_nan());
    let order = compare(a, b);
    Ok(Some(match op {
        CompareOp::Distinct => order.is_ne(),
        CompareOp::NotDistinct => order.is_eq(),
        _ if a.is_null() || b.is_null() => return Ok(None),
        _ if nan(a) || nan(b) => op == CompareOp::NotEqual,
        CompareOp::Equal => order.is_eq(),
        CompareOp::NotEqual => order.is_ne(),
        CompareOp::Less => order.is_lt(),
        CompareOp::LessOrEqual => order.is_le(),
        CompareOp::Greater => order.is_gt(),
        CompareOp::GreaterOrEqual => order.is_ge(),
    }))
}

pub(super) fn logic<'a>(decisive: bool, terms: &[Node], env: Env<'a, '_>) -> Outcome<'a> {
    let mut result = Some(!decisive);
    for term in terms {
        match truth(&*term.eval(env)?) {
            Some(flag) if flag == decisive => return Ok(Cow::Owned(decisive.into())),
            Some(_) => {}
            None => result = None,
        }
    }
    Ok(Cow::Owned(result.into()))
}

pub(super) fn like<'a>(
    [text, pattern]: &[Node; 2],
    escape: Option<char>,
    env: Env<'a, '_>,
) -> Outcome<'a> {
    let (text, pattern) = (text.eval(env)?, pattern.eval(env)?);
    let Some((text, pattern)) = text.as_str().zip(pattern.as_str()) else { return Ok(NULL) };
    let (mut text, mut pattern) = (text.chars(), pattern.chars());
    // The place after the last `%`, and the text that this `%` has not swallowed yet.
    let mut retry = None;
    let matched = loop {
        env.charge(1)?;
        let agrees = match pattern.next() {
            Some(wanted) if Some(wanted) == escape => {
                text.next() == Some(pattern.next().unwrap_or(wanted))
            }
            Some('%') if pattern.as_str().is_empty() => break true,
            Some('%') => {
                retry = Some((pattern.clone(), text.clone()));
                true
            }
            Some(wanted) => text.next().is_some_and(|found| wanted == '_' || wanted == found),
            None if text.as_str().is_empty() => break true,
            None => false,
        };
        if !agrees {
            let Some((after, rest)) = &mut retry else { break false };
            if rest.next().is_none() {
                break false;
            }
            (pattern, text) = (after.clone(), rest.clone());
        }
    };
    Ok(Cow::Owned(matched.into()))
}
