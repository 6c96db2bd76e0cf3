//! Aggregates whose state has a fixed size: extremes and statistics.

use std::cmp::Ordering;
use std::convert::identity;

use headwater_formats::Value;
use headwater_sql_syntax::SqlType;

use super::exact::Exact;
use super::{Aggregate, Prepared, damaged};
use crate::order::as_double;
use crate::{Args, Call, Category, EvalError, Functions, compare};

pub(super) fn register(functions: &mut Functions) {
    let group = Category::Aggregate;
    for (name, wins, about) in [
        ("MIN", Ordering::Less, "Gives the least value."),
        ("MAX", Ordering::Greater, "Gives the greatest value."),
    ] {
        functions.define(name, group, about).aggregate("(value T) -> T", move |call| {
            check_order(call)?;
            Ok(Box::new(Extreme(wins)))
        });
    }
    functions
        .define("STDDEV_SAMPLE", group, "Gives the standard deviation of a sample.")
        .aggregate("(number DOUBLE) -> DOUBLE", |_| Ok(Box::new(Spread(f64::sqrt))));
    let about = "Gives the variance of a sample, as it does in ksqlDB. In a view it is STDDEV.";
    functions.define("STDDEV_SAMP", group, about).aggregate("(number DOUBLE) -> DOUBLE", |call| {
        match call.has_standard_functions() {
            true => spread(true, f64::sqrt),
            false => Ok(Box::new(Spread(identity))),
        }
    });
    for (name, is_sample, finish, about) in [
        (
            "STDDEV",
            true,
            f64::sqrt as fn(f64) -> f64,
            "Gives the standard deviation of a sample, or NULL for one number.",
        ),
        ("STDDEV_POP", false, f64::sqrt, "Gives the standard deviation of a population."),
        ("VARIANCE", true, identity, "Gives the variance of a sample, or NULL for one number."),
        ("VAR_SAMP", true, identity, "Is the same as VARIANCE."),
        ("VAR_POP", false, identity, "Gives the variance of a population."),
    ] {
        functions
            .define(name, group, about)
            .aggregate("(number DOUBLE) -> DOUBLE", move |_| spread(is_sample, finish))
            .is_replaceable = true;
    }
    for (name, decisive, about) in [
        ("BOOL_AND", false, "Tells whether all values that are not NULL are true."),
        ("BOOL_OR", true, "Tells whether any value is true."),
    ] {
        functions
            .define(name, group, about)
            .aggregate("(value BOOLEAN) -> BOOLEAN", move |_| Ok(Box::new(Truth { decisive })))
            .is_replaceable = true;
    }
    let about = "Gives Pearson's correlation of pairs, or NaN if one side does not vary.";
    functions
        .define("CORRELATION", group, about)
        .aggregate("(x DOUBLE, y DOUBLE) -> DOUBLE", |_| Ok(Box::new(Correlation)));
}

fn spread(is_sample: bool, finish: fn(f64) -> f64) -> Prepared {
    Ok(Box::new(Exact::Spread { is_sample, finish, of_few: Value::Null }))
}

/// Refuses a first argument whose values have no order.
pub(super) fn check_order(call: &Call<'_>) -> Result<(), EvalError> {
    match call.ty(0) {
        Some(ty @ (SqlType::Array(_) | SqlType::Map(..) | SqlType::Struct(_))) => {
            Err(format!("values of type {ty} have no order").into())
        }
        _ => Ok(()),
    }
}

/// The state is the value that has won so far, or NULL.
struct Extreme(Ordering);

impl Aggregate for Extreme {
    fn init(&self) -> Value {
        Value::Null
    }

    fn add(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        self.merge(state, args.get(0).clone())
    }

    fn merge(&self, state: &mut Value, later: Value) -> Result<(), EvalError> {
        if state.is_null() || (!later.is_null() && compare(&later, state) == self.0) {
            *state = later;
        }
        Ok(())
    }
}

/// The state is a struct of two counts: that of all values, and that of the decisive ones.
struct Truth {
    decisive: bool,
}

impl Truth {
    fn counts(state: &Value) -> Result<[i64; 2], EvalError> {
        let Value::Struct(fields) = state else { return Err(damaged()) };
        let [Value::Int64(all), Value::Int64(decisive)] = fields[..] else { return Err(damaged()) };
        Ok([all, decisive])
    }

    fn change(state: &mut Value, more: [i64; 2]) -> Result<(), EvalError> {
        let counts = Self::counts(state)?.into_iter().zip(more);
        *state =
            Value::Struct(counts.map(|(count, more)| count.saturating_add(more).into()).collect());
        Ok(())
    }

    fn terms(&self, args: Args<'_>) -> [i64; 2] {
        [1, (*args.get(0) == Value::Boolean(self.decisive)).into()]
    }
}

impl Aggregate for Truth {
    fn init(&self) -> Value {
        Value::Struct(vec![Value::Int64(0); 2])
    }

    fn add(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        Self::change(state, self.terms(args))
    }

    fn merge(&self, state: &mut Value, later: Value) -> Result<(), EvalError> {
        Self::change(state, Self::counts(&later)?)
    }

    fn result(&self, state: &Value) -> Result<Value, EvalError> {
        let [all, decisive] = Self::counts(state)?;
        Ok((all > 0).then_some((decisive > 0) == self.decisive).into())
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        Self::change(state, self.terms(args).map(|count| -count))
    }
}

fn doubles<const N: usize>(state: &Value) -> Result<[f64; N], EvalError> {
    let Value::Struct(fields) = state else { return Err(damaged()) };
    let fields = <&[Value; N]>::try_from(&fields[..]).map_err(|_| damaged())?;
    Ok(fields.each_ref().map(|field| as_double(field).unwrap_or(f64::NAN)))
}

fn state_of(numbers: &[f64]) -> Value {
    Value::Struct(numbers.iter().copied().map(Value::Float64).collect())
}

/// The state is a struct of three doubles: the count, the sum, and the sum of the squared distances
/// from the mean. The updates are those of Youngs and Cramer, which stay exact for large numbers.
struct Spread(fn(f64) -> f64);

impl Spread {
    /// The squared distances that two sets gain when they become one.
    fn gain([n, sum]: [f64; 2], [m, other]: [f64; 2]) -> f64 {
        let distance = other * n - sum * m;
        if n > 0.0 && m > 0.0 { distance * distance / (n * m * (n + m)) } else { 0.0 }
    }
}

impl Aggregate for Spread {
    fn init(&self) -> Value {
        state_of(&[0.0; 3])
    }

    fn add(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        self.merge(state, state_of(&[1.0, args.double(0)?, 0.0]))
    }

    fn merge(&self, state: &mut Value, later: Value) -> Result<(), EvalError> {
        let ([n, sum, squares], [m, other, more]) = (doubles(state)?, doubles(&later)?);
        *state = state_of(&[n + m, sum + other, squares + more + Self::gain([n, sum], [m, other])]);
        Ok(())
    }

    fn result(&self, state: &Value) -> Result<Value, EvalError> {
        let [n, _, squares] = doubles(state)?;
        // Rounding in `undo` can leave a sum just below zero.
        Ok(if n < 2.0 || squares < 0.0 { 0.0 } else { self.0(squares / (n - 1.0)) }.into())
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        let ([n, sum, squares], x) = (doubles(state)?, args.double(0)?);
        let (n, sum) = (n - 1.0, sum - x);
        let rest = [n, sum, squares - Self::gain([n, sum], [1.0, x])];
        *state = if n > 0.0 { state_of(&rest) } else { self.init() };
        Ok(())
    }

    fn exact(&self) -> Option<Box<dyn Aggregate>> {
        Some(Box::new(Exact::Spread { is_sample: true, finish: self.0, of_few: 0.0.into() }))
    }
}

/// The state is a struct of six doubles: the count, and the sums of x, y, x², y² and xy.
struct Correlation;

impl Correlation {
    fn change(state: &mut Value, sign: f64, terms: [f64; 6]) -> Result<(), EvalError> {
        let mut sums: [f64; 6] = doubles(state)?;
        sums.iter_mut().zip(terms).for_each(|(sum, term)| *sum += sign * term);
        *state = state_of(&sums);
        Ok(())
    }

    fn terms(args: Args<'_>) -> Result<[f64; 6], EvalError> {
        let (x, y) = (args.double(0)?, args.double(1)?);
        Ok([1.0, x, y, x * x, y * y, x * y])
    }
}

impl Aggregate for Correlation {
    fn init(&self) -> Value {
        state_of(&[0.0; 6])
    }

    fn add(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        Self::change(state, 1.0, Self::terms(args)?)
    }

    fn merge(&self, state: &mut Value, later: Value) -> Result<(), EvalError> {
        Self::change(state, 1.0, doubles(&later)?)
    }

    fn result(&self, state: &Value) -> Result<Value, EvalError> {
        let [n, x, y, xx, yy, xy] = doubles(state)?;
        Ok(((n * xy - x * y) / ((n * xx - x * x) * (n * yy - y * y)).sqrt()).into())
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        Self::change(state, -1.0, Self::terms(args)?)
    }

    fn exact(&self) -> Option<Box<dyn Aggregate>> {
        Some(Box::new(Exact::Correlation))
    }
}
