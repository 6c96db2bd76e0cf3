//! Arithmetic on exact decimals. Numbers that fit 128 bits need no allocation.

use std::cmp::Ordering;

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, RoundingMode};
use headwater_formats::Decimal;
use headwater_formats::limits::DECIMAL_SCALE_MAX;
use headwater_sql_syntax::SqlType;

use crate::EvalError;
use crate::error::INEXACT_QUOTIENT;

type Outcome = Result<Decimal, EvalError>;

/// The unscaled numbers of both at the larger scale, if they fit.
fn aligned(a: &Decimal, b: &Decimal) -> Option<(i128, i128)> {
    let scale = a.scale().max(b.scale());
    Some((small_at(a, scale)?, small_at(b, scale)?))
}

fn small_at(number: &Decimal, scale: i32) -> Option<i128> {
    let factor = 10_i128.checked_pow((scale - number.scale()).try_into().ok()?)?;
    number.unscaled()?.checked_mul(factor)
}

/// The unscaled number at a scale that is at least its own.
fn big_at(number: &Decimal, scale: i32) -> BigInt {
    BigDecimal::from(number).with_scale(scale.into()).into_bigint_and_exponent().0
}

fn from_big(unscaled: BigInt, scale: i32) -> Outcome {
    Ok(BigDecimal::new(unscaled, scale.into()).try_into()?)
}

/// Applies an operation to the unscaled numbers at the larger scale.
fn combine(
    a: &Decimal,
    b: &Decimal,
    small: fn(i128, i128) -> Option<i128>,
    big: fn(BigInt, BigInt) -> BigInt,
) -> Outcome {
    let scale = a.scale().max(b.scale());
    match aligned(a, b).and_then(|(a, b)| small(a, b)) {
        Some(unscaled) => Ok(Decimal::new(unscaled, scale)?),
        None => from_big(big(big_at(a, scale), big_at(b, scale)), scale),
    }
}

pub(crate) fn compare(a: &Decimal, b: &Decimal) -> Ordering {
    match aligned(a, b) {
        Some((a, b)) => a.cmp(&b),
        None => BigDecimal::from(a).cmp(&BigDecimal::from(b)),
    }
}

pub(crate) fn add(a: &Decimal, b: &Decimal) -> Outcome {
    combine(a, b, i128::checked_add, |a, b| a + b)
}

pub(crate) fn subtract(a: &Decimal, b: &Decimal) -> Outcome {
    combine(a, b, i128::checked_sub, |a, b| a - b)
}

pub(crate) fn multiply(a: &Decimal, b: &Decimal) -> Outcome {
    let scale = a.scale() + b.scale();
    match a.unscaled().zip(b.unscaled()).and_then(|(a, b)| a.checked_mul(b)) {
        Some(unscaled) => Ok(Decimal::new(unscaled, scale)?),
        None => from_big(big_at(a, a.scale()) * big_at(b, b.scale()), scale),
    }
}

pub(crate) fn remainder(a: &Decimal, b: &Decimal) -> Outcome {
    check_divisor(b)?;
    combine(a, b, i128::checked_rem, |a, b| a % b)
}

/// The form of a division's result.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Quotient {
    pub(crate) scale: i32,
    /// Whether further digits are rounded half up. Otherwise they are an error, as in ksqlDB.
    pub(crate) rounds: bool,
    /// Whether a double divided by zero is an error. Otherwise it is infinite or NaN.
    pub(crate) checks_zero: bool,
}

pub(crate) fn divide(
    a: &Decimal,
    b: &Decimal,
    Quotient { scale, rounds, .. }: Quotient,
) -> Outcome {
    check_divisor(b)?;
    let shared = a.scale().max(scale.saturating_add(b.scale()));
    let (a, b) = (big_at(a, shared), big_at(b, shared - scale));
    if !rounds && &a % &b != BigInt::ZERO {
        let advice = "cast an operand to DOUBLE for a rounded result";
        let message = format!("the quotient has more than {scale} decimal places; {advice}");
        return Err(EvalError::new(message).with_warning(INEXACT_QUOTIENT));
    }
    // The division cuts towards zero, so the quotient first moves away from zero by a half.
    let doubled = if a.sign() == b.sign() { a * 2_u8 + &b } else { a * 2_u8 - &b };
    from_big(doubled / (b * 2_u8), scale)
}

fn check_divisor(divisor: &Decimal) -> Result<(), EvalError> {
    if divisor.unscaled() == Some(0) { Err("division by zero".into()) } else { Ok(()) }
}

/// The number at another scale, rounded if it has more digits.
pub(crate) fn round(number: &Decimal, scale: i32, mode: RoundingMode) -> Outcome {
    if scale >= number.scale() || scale < -DECIMAL_SCALE_MAX {
        return Ok(number.rescale(scale)?);
    }
    Ok(BigDecimal::from(number).with_scale_round(scale.into(), mode).try_into()?)
}

/// The number as a `DECIMAL(precision, scale)`, rounded half up.
pub(crate) fn fit(number: &Decimal, precision: u32, scale: u32) -> Outcome {
    let rounded = round(number, scale.try_into().unwrap_or(i32::MAX), RoundingMode::HalfUp)?;
    if rounded.precision() > precision {
        return Err(EvalError::overflow(&SqlType::Decimal { precision, scale }));
    }
    Ok(rounded)
}

/// The whole part, if it fits.
pub(crate) fn to_i64(number: &Decimal) -> Result<Option<i64>, EvalError> {
    Ok(round(number, 0, RoundingMode::Down)?.unscaled().and_then(|whole| whole.try_into().ok()))
}

/// The low 64 bits of the whole part, as Java's `longValue` gives them.
pub(crate) fn to_i64_wrapping(number: &Decimal) -> Result<i64, EvalError> {
    Ok(round(number, 0, RoundingMode::Down)?.with_be_bytes(|bytes| {
        let sign = -i64::from(bytes.first().is_some_and(|first| *first >= 0x80));
        bytes.iter().fold(sign, |low, byte| low << 8 | i64::from(*byte))
    }))
}

/// The nearest double.
pub(crate) fn to_f64(number: &Decimal) -> f64 {
    match (number.unscaled(), u32::try_from(number.scale())) {
        // Both operands are exact doubles, so the division rounds once.
        (Some(small), Ok(scale @ 0..=18)) if small.unsigned_abs() < 1 << 53 => {
            small as f64 / 10_u64.pow(scale) as f64
        }
        _ => number.to_string().parse().unwrap_or(f64::NAN),
    }
}

/// The shortest decimal that reads as this double.
pub(crate) fn from_f64(number: f64) -> Outcome {
    if !number.is_finite() {
        return Err("a decimal cannot hold NaN or infinity".into());
    }
    Ok(headwater_formats::java::double_text(number).parse()?)
}
