//! Sums and statistics of doubles that do not depend on the rows that have left.
//!
//! Each finite double is an integer times a power of two, and so are their sums and products. The state holds
//! such sums without rounding, and counts NaN and the infinities apart. Only the result is rounded.

use std::ops::{Add, Mul, Sub};

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{Signed, ToPrimitive, Zero};
use headwater_formats::Value;

use super::{Aggregate, damaged};
use crate::order::as_double;
use crate::{Args, EvalError};

/// The state is a struct. It has the counts of all numbers or pairs, and of those with NaN, with infinity and with
/// negative infinity. The sums over the finite ones follow as bytes: those of x, x², y, y² and xy, as far as needed.
#[derive(Clone)]
pub(super) enum Exact {
    Sum {
        of_none: Value,
    },
    /// The sum of the items of arrays.
    Items,
    Mean {
        of_none: Value,
    },
    /// `finish` gets the variance.
    Spread {
        is_sample: bool,
        finish: fn(f64) -> f64,
        of_few: Value,
    },
    Correlation,
}

#[derive(Default)]
struct State {
    counts: [i64; 4],
    sums: [Binary; 5],
}

impl Exact {
    fn sums_count(&self) -> usize {
        match self {
            Self::Spread { .. } => 2,
            Self::Correlation => 5,
            _ => 1,
        }
    }

    fn read(&self, state: &Value) -> Result<State, EvalError> {
        let mut read = State::default();
        let Value::Struct(fields) = state else { return Err(damaged()) };
        let parts = fields.split_at_checked(read.counts.len());
        let (counts, sums) =
            parts.filter(|it| it.1.len() == self.sums_count()).ok_or_else(damaged)?;
        for (count, field) in read.counts.iter_mut().zip(counts) {
            *count = field.as_i64().ok_or_else(damaged)?;
        }
        for (sum, field) in read.sums.iter_mut().zip(sums) {
            *sum = Binary::read(field).ok_or_else(damaged)?;
        }
        Ok(read)
    }

    fn write(&self, State { counts, sums }: &State) -> Value {
        let sums = sums.iter().take(self.sums_count()).map(Binary::write);
        Value::Struct(counts.iter().copied().map(Value::Int64).chain(sums).collect())
    }

    /// `rows` is 1 or -1.
    fn change(&self, state: &mut Value, args: Args<'_>, rows: i64) -> Result<(), EvalError> {
        let mut changed = self.read(state)?;
        let numbers = match self {
            Self::Items => args.array(0)?,
            _ => std::slice::from_ref(args.get(0)),
        };
        let y = as_double(args.get(1)).unwrap_or(0.0);
        for x in numbers.iter().filter_map(as_double) {
            changed.add(&self.state_of(x, y), rows);
        }
        *state = self.write(&changed);
        Ok(())
    }

    fn state_of(&self, x: f64, y: f64) -> State {
        let is_nan = x.is_nan() || !y.is_finite();
        let counts = [true, is_nan, x == f64::INFINITY, x == f64::NEG_INFINITY].map(i64::from);
        let mut sums = <[Binary; 5]>::default();
        if x.is_finite() && y.is_finite() {
            let (x, y, one) = (Binary::of(x), Binary::of(y), Binary::whole(1));
            let factors = [(&x, &one), (&x, &x), (&y, &one), (&y, &y), (&x, &y)];
            for (sum, (a, b)) in sums.iter_mut().zip(factors).take(self.sums_count()) {
                *sum = a * b;
            }
        }
        State { counts, sums }
    }
}

impl State {
    fn add(&mut self, other: &Self, rows: i64) {
        for (count, more) in self.counts.iter_mut().zip(other.counts) {
            *count = count.saturating_add(more.saturating_mul(rows));
        }
        for (sum, more) in self.sums.iter_mut().zip(&other.sums) {
            if !more.digits.is_zero() {
                *sum = if rows > 0 { &*sum + more } else { &*sum - more };
            }
        }
    }
}

impl Aggregate for Exact {
    fn init(&self) -> Value {
        self.write(&State::default())
    }

    fn add(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        self.change(state, args, 1)
    }

    fn merge(&self, state: &mut Value, later: Value) -> Result<(), EvalError> {
        let mut merged = self.read(state)?;
        merged.add(&self.read(&later)?, 1);
        *state = self.write(&merged);
        Ok(())
    }

    fn result(&self, state: &Value) -> Result<Value, EvalError> {
        let State { counts: [count, nans, highs, lows], sums: [x, xx, y, yy, xy] } =
            self.read(state)?;
        let unbounded = [(nans, f64::NAN), (highs, f64::INFINITY), (lows, f64::NEG_INFINITY)];
        let unbounded = unbounded.iter().filter(|it| it.0 > 0).map(|it| it.1).reduce(f64::add);
        let n = Binary::whole(count);
        // The covariance of two series, times n².
        let covariance = |ab: &Binary, a: &Binary, b: &Binary| &(&n * ab) - &(a * b);
        Ok(Value::Float64(match (self, unbounded) {
            (Self::Sum { of_none } | Self::Mean { of_none }, _) if count == 0 => {
                return Ok(of_none.clone());
            }
            (Self::Spread { is_sample, of_few, .. }, _) if count <= i64::from(*is_sample) => {
                return Ok(of_few.clone());
            }
            (Self::Spread { .. } | Self::Correlation, Some(_)) => f64::NAN,
            (_, Some(sum)) => sum,
            (Self::Sum { .. } | Self::Items, None) => x.over(&Binary::whole(1)),
            (Self::Mean { .. }, None) => x.over(&n),
            (Self::Spread { is_sample, finish, .. }, None) => {
                let divisor = &n * &Binary::whole(count - i64::from(*is_sample));
                finish(covariance(&xx, &x, &x).over(&divisor))
            }
            (Self::Correlation, None) => {
                let (shared, spreads) =
                    (covariance(&xy, &x, &y), &covariance(&xx, &x, &x) * &covariance(&yy, &y, &y));
                let size = (&shared * &shared).over(&spreads).sqrt();
                if shared.digits.is_negative() { -size } else { size }
            }
        }))
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        self.change(state, args, -1)
    }
}

/// `digits * 2^exponent`. The digits are odd, or both are 0, so a number has only one form.
#[derive(Default)]
struct Binary {
    digits: BigInt,
    exponent: i32,
}

impl Binary {
    fn new(digits: BigInt, exponent: i32) -> Self {
        let Some(zeros) = digits.trailing_zeros() else { return Self::default() };
        Self { digits: digits >> zeros, exponent: exponent + zeros as i32 }
    }

    fn whole(number: i64) -> Self {
        Self::new(number.into(), 0)
    }

    /// The number must be finite.
    fn of(number: f64) -> Self {
        let bits = number.abs().to_bits() as i64;
        let (biased, fraction) = ((bits >> 52) as i32, bits & ((1 << 52) - 1));
        let digits = if biased == 0 { fraction << 1 } else { fraction | 1 << 52 };
        Self::new(if number < 0.0 { -digits } else { digits }.into(), biased - 1075)
    }

    /// The bytes are the exponent in 16 bits, and then the digits. Both are signed and big-endian.
    fn read(field: &Value) -> Option<Self> {
        let Value::Bytes(bytes) = field else { return None };
        let (exponent, digits) = bytes.split_first_chunk()?;
        Some(Self::new(BigInt::from_signed_bytes_be(digits), i16::from_be_bytes(*exponent).into()))
    }

    fn write(&self) -> Value {
        let exponent = (self.exponent as i16).to_be_bytes();
        Value::Bytes([&exponent[..], &self.digits.to_signed_bytes_be()].concat().into())
    }

    fn combine(&self, other: &Self, op: fn(BigInt, BigInt) -> BigInt) -> Self {
        let exponent = self.exponent.min(other.exponent);
        let [a, b] = [self, other].map(|it| &it.digits << (it.exponent - exponent));
        Self::new(op(a, b), exponent)
    }

    /// The double that is nearest to the quotient. A divisor of 0 gives NaN.
    fn over(&self, divisor: &Self) -> f64 {
        if divisor.digits.is_zero() {
            return f64::NAN;
        }
        // The whole quotient gets 64 or 65 bits. Its last bit marks a remainder, so that it is rounded only once.
        let shift = 64 + divisor.digits.bits() as i32 - self.digits.bits() as i32;
        let a = self.digits.magnitude() << shift.max(0);
        let b = divisor.digits.magnitude() << (-shift).max(0);
        let quotient = (&a / &b).to_u128().unwrap_or(0) | u128::from(!(a % b).is_zero());
        // The power of two may not fit a double although the result does, so it comes in two halves.
        let exponent = (self.exponent - divisor.exponent - shift).clamp(-2000, 2000);
        let power = |exponent: i32| f64::from_bits(((exponent + 1023) as u64) << 52);
        let size = quotient as f64 * power(exponent / 2) * power(exponent - exponent / 2);
        if self.digits.is_negative() == divisor.digits.is_negative() { size } else { -size }
    }
}

impl Add for &Binary {
    type Output = Binary;

    fn add(self, other: Self) -> Binary {
        self.combine(other, BigInt::add)
    }
}

impl Sub for &Binary {
    type Output = Binary;

    fn sub(self, other: Self) -> Binary {
        self.combine(other, BigInt::sub)
    }
}

impl Mul for &Binary {
    type Output = Binary;

    fn mul(self, other: Self) -> Binary {
        Binary::new(&self.digits * &other.digits, self.exponent + other.exponent)
    }
}
