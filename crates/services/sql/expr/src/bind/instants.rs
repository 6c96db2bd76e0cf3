//! Comparisons of the integers and texts that their schema declares as times.
//!
//! Such operands compare as nanoseconds, so none loses a digit. Beside a bare number they stay as they are.

use headwater_formats::{Decimal, Value};
use headwater_sql_syntax::{Expr, SqlType};

use super::times::call;
use super::{Binder, Bound};
use crate::bounds::FOLD_WORK_MAX;
use crate::clock::{self, DAY_MS};
use crate::error::COMPARES_TIMES;
use crate::eval::{Arguments, Node};
use crate::types::{common, is_time};
use crate::{Args, EvalError, Scalar, cast, equal};

const MILLISECOND_NANOS: i128 = 1_000_000;
const SECOND_NANOS: i128 = 1000 * MILLISECOND_NANOS;
const NANOS: SqlType = SqlType::Decimal { precision: 38, scale: 0 };
/// It follows each time that 64 bits of milliseconds can hold.
const INFINITY_NANOS: i128 = 10_i128.pow(30);

/// The way in which a value holds a time.
#[derive(Clone, Copy, PartialEq)]
struct Unit {
    is_time_of_day: bool,
    /// The length of one step of a number. A text has none.
    nanos: Option<i128>,
}

impl Unit {
    /// `logical` is the meaning that a schema gives to the value.
    fn of(ty: &SqlType, logical: Option<(SqlType, i64)>) -> Option<Self> {
        let (meaning, per_ms) = match ty {
            SqlType::Integer | SqlType::BigInt | SqlType::String => logical?,
            _ if is_time(ty) => (ty.clone(), 1),
            _ => return None,
        };
        let ms = if meaning == SqlType::Date { DAY_MS } else { 1 };
        let nanos = i128::from(ms) * MILLISECOND_NANOS / i128::from(per_ms.max(1));
        let nanos = (*ty != SqlType::String).then_some(nanos);
        Some(Self { is_time_of_day: meaning == SqlType::Time, nanos })
    }

    /// The nanoseconds since 1970, or since midnight.
    fn read(self, value: &Value) -> Result<i128, EvalError> {
        let count = match value {
            Value::String(text) => return self.parse(text.trim()),
            Value::Date(count) | Value::Time(count) => i64::from(*count),
            Value::Timestamp(count) => *count,
            other => other.as_i64().ok_or("the value is no time")?,
        };
        Ok(i128::from(count) * self.nanos.unwrap_or(1))
    }

    fn parse(self, text: &str) -> Result<i128, EvalError> {
        let millis = match text.trim_end_matches('Z') {
            "infinity" => return Ok(INFINITY_NANOS),
            "-infinity" => return Ok(-INFINITY_NANOS),
            text if self.is_time_of_day => clock::parse_time(text)?.into(),
            text => clock::parse_timestamp(text)?,
        };
        let fraction = text.split_once('.').map_or("", |it| it.1);
        let digits = fraction.bytes().take_while(u8::is_ascii_digit).skip(3).chain([b'0'; 6]);
        Ok(digits.take(6).fold(millis.into(), |sum, digit| sum * 10 + i128::from(digit - b'0')))
    }
}

impl Binder<'_> {
    fn unit(&self, expr: &Expr, bound: &Bound) -> Option<Unit> {
        self.scope.setting(COMPARES_TIMES)?;
        Unit::of(bound.ty()?, self.scope.logical_time(expr))
    }

    /// Converts the operands of a comparison to nanoseconds, if their own values would not compare as their times do.
    pub(super) fn as_instants(&self, operands: &mut [(&Expr, Bound)]) {
        let Some(units) = self.units(operands) else { return };
        for ((_, bound), unit) in operands.iter_mut().filter(|it| it.1.ty().is_some()).zip(units) {
            let nanos = move |args: Args<'_>| Ok(Decimal::new(unit.read(args.get(0))?, 0)?.into());
            let is_constant = bound.as_constant().is_some();
            *bound = call("CAST", vec![bound.node.clone()], NANOS, nanos);
            if is_constant {
                bound.fold(FOLD_WORK_MAX);
            }
        }
    }

    /// The unit of each operand that has a type.
    fn units(&self, operands: &[(&Expr, Bound)]) -> Option<Vec<Unit>> {
        let typed = || operands.iter().filter(|(_, bound)| bound.ty().is_some());
        let mut logical = typed().filter(|(_, bound)| !bound.ty().is_some_and(is_time));
        let first = logical.find_map(|(expr, bound)| self.unit(expr, bound))?;
        let of_constant = |bound: &Bound| {
            is_time_text(bound.as_constant()?, first).then_some(Unit { nanos: None, ..first })
        };
        let units =
            typed().map(|(expr, bound)| self.unit(expr, bound).or_else(|| of_constant(bound)));
        let units: Vec<_> = units.collect::<Option<_>>()?;
        let compare_as_they_are = first.nanos.is_some()
            && units.iter().all(|unit| *unit == first)
            && !typed().any(|(_, bound)| bound.ty().is_some_and(is_time));
        let are_alike = units.iter().all(|unit| unit.is_time_of_day == first.is_time_of_day);
        (are_alike && !compare_as_they_are).then_some(units)
    }

    /// Gives the arguments of `COALESCE` and its like one unit, if they are times of different units.
    ///
    /// Numbers stay numbers, in the finest unit. Beside a text or a time of SQL, they become times.
    pub(super) fn in_one_unit(&self, exprs: &[Expr], bound: Vec<Bound>) -> Vec<Bound> {
        let typed = || exprs.iter().zip(&bound).filter(|(_, bound)| bound.ty().is_some());
        let units = typed().map(|(expr, bound)| self.unit(expr, bound));
        let Some(units) = units.collect::<Option<Vec<_>>>() else { return bound };
        let numbers_count = typed().filter(|it| it.1.ty().is_some_and(SqlType::is_number)).count();
        let are_alike =
            units.iter().all(|it| it.is_time_of_day) || !units.iter().any(|it| it.is_time_of_day);
        if numbers_count == 0 || !are_alike {
            return bound;
        }
        let finest = units.iter().filter_map(|it| it.nanos).min().unwrap_or(1);
        let convert = |(expr, bound): (&Expr, Bound)| match self.unit(expr, &bound) {
            _ if numbers_count < units.len() => self.as_time(expr, bound),
            Some(unit) if unit.nanos != Some(finest) => {
                call("CAST", vec![bound.node], SqlType::BigInt, move |args| {
                    let count = i64::try_from(unit.read(args.get(0))? / finest);
                    count.map(Value::Int64).map_err(|_| EvalError::overflow(&SqlType::Timestamp))
                })
            }
            _ => bound,
        };
        exprs.iter().zip(bound).map(convert).collect()
    }

    /// `NULLIF(value, other)`, if its arguments must compare as times.
    pub(super) fn null_if_instant(&self, exprs: &[Expr], bound: &[Bound]) -> Option<Bound> {
        let ([first, second], [value, other]) = (exprs, bound) else { return None };
        let mut operands = [(first, value.clone()), (second, other.clone())];
        self.units(&operands)?;
        self.as_instants(&mut operands);
        // Two numbers have always given the wider of their types.
        let ty = value.ty()?;
        let wider = common(ty, other.ty()?).unwrap_or_else(|| ty.clone());
        let nodes =
            [value.clone().convert(&wider).node].into_iter().chain(operands.map(|it| it.1.node));
        let arguments =
            Arguments { function: "NULLIF".into(), nodes: nodes.map(|it| (it, true)).collect() };
        let body =
            Scalar::new(|a| Ok((!equal(a.get(1), a.get(2))).then(|| a.get(0).clone()).into()));
        Some(Bound::new(Node::Call(arguments, body), wider))
    }
}

/// Whether a constant is the text of a time. Beside a number, a text of digits stays a number.
fn is_time_text(constant: &Value, other: Unit) -> bool {
    constant.as_str().map(str::trim).is_some_and(|text| {
        other.parse(text).is_ok() && (other.nanos.is_none() || text.parse::<i64>().is_err())
    })
}

/// The values of a logical time's column that equal a constant, if the two compare as times.
///
/// A text can have several spellings: that of the constant, and those in UTC with any count of digits.
pub(crate) fn keys_at(
    (constant, from): (&Value, &SqlType),
    ty: &SqlType,
    logical: (SqlType, i64),
) -> Option<Vec<Value>> {
    let is_date = logical.0 == SqlType::Date;
    let unit = Unit::of(ty, Some(logical)).filter(|_| !is_time(ty))?;
    let own = Unit::of(from, None).or_else(|| is_time_text(constant, unit).then_some(unit))?;
    let nanos = own.read(constant).ok().filter(|_| own.is_time_of_day == unit.is_time_of_day)?;
    if let Some(step) = unit.nanos {
        let count = i64::try_from(nanos / step).ok().filter(|_| nanos % step == 0);
        let key = count.and_then(|count| cast(&count.into(), &SqlType::BigInt, ty).ok());
        return Some(Vec::from_iter(key));
    }
    let mut keys = Vec::from_iter(constant.as_str().map(Value::from));
    if let Ok(millis) = i64::try_from(nanos.div_euclid(MILLISECOND_NANOS)) {
        let pattern = match unit.is_time_of_day {
            _ if is_date => "%F",
            true => "%T",
            false => "%FT%T",
        };
        let start = clock::format(millis, pattern);
        let fraction = format!(".{:09}", nanos.rem_euclid(SECOND_NANOS));
        // The scan drops a key whose fraction is too short.
        let fractions = (0..=fraction.len()).filter_map(|end| fraction.get(..end));
        keys.extend(fractions.map(|fraction| Value::from(format!("{start}{fraction}Z"))));
    }
    Some(keys)
}
