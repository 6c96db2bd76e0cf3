//! The rules of types: which type holds the values of two others, and what arithmetic gives.

use headwater_formats::Decimal;
use headwater_sql_syntax::{ArithmeticOp, DECIMAL_DIGITS_MAX, SqlError, SqlType};

/// The place of a number's type in the order of widening.
pub(crate) fn rank(ty: &SqlType) -> Option<u32> {
    match ty {
        SqlType::Integer => Some(0),
        SqlType::BigInt => Some(1),
        SqlType::Decimal { .. } => Some(2),
        SqlType::Double => Some(3),
        _ => None,
    }
}

pub(crate) fn is_time(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Time | SqlType::Date | SqlType::Timestamp)
}

/// The digits before and after the point that an exact number's type holds.
fn digits(ty: &SqlType) -> Option<(u32, u32)> {
    match *ty {
        SqlType::Integer => Some((10, 0)),
        SqlType::BigInt => Some((19, 0)),
        SqlType::Decimal { precision, scale } => Some((precision.saturating_sub(scale), scale)),
        _ => None,
    }
}

fn decimal(whole: u32, scale: u32) -> SqlType {
    SqlType::Decimal { precision: whole.saturating_add(scale).max(1), scale }
}

/// The narrowest decimal that holds an exact number's type.
pub(crate) fn as_decimal(ty: &SqlType) -> Option<SqlType> {
    digits(ty).map(|(whole, scale)| decimal(whole, scale))
}

/// The type of a decimal literal whose scale is not negative. It has a digit before the point.
pub(crate) fn of_decimal(number: &Decimal) -> SqlType {
    let scale = number.scale().unsigned_abs();
    decimal(number.precision().saturating_sub(scale).max(1), scale)
}

/// The narrowest type that holds the values of both. Two structs give the fields of both.
pub(crate) fn common(a: &SqlType, b: &SqlType) -> Option<SqlType> {
    use SqlType::*;
    Some(match (a, b) {
        _ if a == b => a.clone(),
        (Array(a), Array(b)) => SqlType::array(common(a, b)?),
        (Map(ak, av), Map(bk, bv)) => SqlType::map(common(ak, bk)?, common(av, bv)?),
        (Struct(a), Struct(b)) => merge_fields(a, b, &mut |_, a, b| common(a, b).ok_or(())).ok()?,
        (Date, Timestamp) | (Timestamp, Date) => Timestamp,
        _ => match rank(a)?.max(rank(b)?) {
            1 => BigInt,
            2 => {
                let (a, b) = (digits(a)?, digits(b)?);
                decimal(a.0.max(b.0), a.1.max(b.1))
            }
            _ => Double,
        },
    })
}

/// A struct with the fields of `a` and then the other fields of `b`. For a field of both, `merge`
/// gets its index in `b` and the two types.
pub(crate) fn merge_fields<E>(
    a: &[(String, SqlType)],
    b: &[(String, SqlType)],
    merge: &mut dyn FnMut(usize, &SqlType, &SqlType) -> Result<SqlType, E>,
) -> Result<SqlType, E> {
    let mut fields = a.to_vec();
    for (index, (name, ty)) in b.iter().enumerate() {
        match fields.iter_mut().take(a.len()).find(|(known, _)| known == name) {
            Some((_, known)) => *known = merge(index, known, ty)?,
            None => fields.push((name.clone(), ty.clone())),
        }
    }
    Ok(SqlType::Struct(fields))
}

/// The position and the type of a struct's field.
pub(crate) fn field<'a>(
    fields: &'a [(String, SqlType)],
    name: &str,
) -> Option<(usize, &'a SqlType)> {
    fields.iter().enumerate().find(|(_, field)| field.0 == name).map(|(at, field)| (at, &field.1))
}

/// The type of `a op b`.
pub(crate) fn arithmetic(op: ArithmeticOp, a: &SqlType, b: &SqlType) -> Result<SqlType, SqlError> {
    let refused = || {
        let expected = if op == ArithmeticOp::Add { "numbers, or two strings" } else { "numbers" };
        SqlError::new(format!("This operator takes {expected}, but it has {a} and {b}."))
    };
    let ty = common(a, b).ok_or_else(refused)?;
    let (SqlType::Decimal { .. }, Some((w1, s1)), Some((w2, s2))) = (&ty, digits(a), digits(b))
    else {
        let joins = op == ArithmeticOp::Add && ty == SqlType::String;
        return if joins || ty.is_number() { Ok(ty) } else { Err(refused()) };
    };
    let [w1, s1, w2, s2] = [w1, s1, w2, s2].map(u64::from);
    let (whole, scale) = match op {
        ArithmeticOp::Add | ArithmeticOp::Subtract => (w1.max(w2) + 1, s1.max(s2)),
        ArithmeticOp::Multiply => (w1 + w2 + 1, s1 + s2),
        ArithmeticOp::Divide => (w1 + s2, (s1 + w2 + s2 + 1).max(6)),
        ArithmeticOp::Modulo => (w1.min(w2), s1.max(s2)),
    };
    if whole + scale > u64::from(DECIMAL_DIGITS_MAX) {
        return Err(SqlError::new(format!(
            "The result would be a decimal of more than {DECIMAL_DIGITS_MAX} digits. Cast an \
             operand to a smaller type."
        )));
    }
    Ok(decimal(whole as u32, scale as u32))
}

/// The count of types within a type, itself included, and the levels that it nests.
pub(crate) fn parts_and_depth(ty: &SqlType) -> (usize, usize) {
    let add = |(parts, depth): (usize, usize), inner: &SqlType| {
        let inner = parts_and_depth(inner);
        (parts + inner.0, depth.max(inner.1 + 1))
    };
    match ty {
        SqlType::Array(item) => add((1, 0), item),
        SqlType::Map(key, value) => add(add((1, 0), key), value),
        SqlType::Struct(fields) => {
            // A long name takes the memory of several types.
            let names: usize = fields.iter().map(|(name, _)| name.len() / 64).sum();
            // Matching the fields of two structs by name takes quadratic time.
            let matching = fields.len().saturating_mul(fields.len()) / 1024;
            fields.iter().map(|(_, ty)| ty).fold((1 + names + matching, 0), add)
        }
        _ => (1, 0),
    }
}
