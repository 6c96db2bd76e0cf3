//! Decides whether an actual value is the expected one.

use headwater_formats::Decimal;
use headwater_schemas::json::Json;
use headwater_sql_syntax::SqlType;

/// Two doubles are the same if they differ by less than this.
const DOUBLE_TOLERANCE: f64 = 0.000_001;
/// Large doubles may differ by this share, because one rounding changes them by more than that.
const DOUBLE_TOLERANCE_RELATIVE: f64 = 1e-14;

/// Compares two values of the type `ty`, if that is known. Only a decimal must have its scale.
pub(crate) fn same(expected: &Json, actual: &Json, ty: Option<&SqlType>) -> bool {
    match (expected, actual) {
        (Json::Array(expected), Json::Array(actual)) => {
            let ty = match ty {
                Some(SqlType::Array(element)) => Some(&**element),
                _ => None,
            };
            expected.len() == actual.len()
                && expected.iter().zip(actual).all(|(e, a)| same(e, a, ty))
        }
        (Json::Object(expected), Json::Object(actual)) => {
            let mut left: Vec<&(String, Json)> = actual.iter().collect();
            let mut take = |name: &str| {
                let place = |name: &str| left.iter().position(|(other, _)| other == name);
                let place = place(name).or_else(|| place(&name.to_uppercase()))?;
                Some(left.swap_remove(place))
            };
            // A missing member counts as null, on either side.
            expected.len() == actual.len()
                && expected.iter().all(|(name, expected)| match take(name) {
                    Some((name, actual)) => same(expected, actual, member_type(ty, name)),
                    None => expected.is_null(),
                })
                && left.iter().all(|(_, actual)| actual.is_null())
        }
        (Json::Number(expected) | Json::String(expected), Json::Number(actual))
            if matches!(ty, Some(SqlType::Decimal { .. })) =>
        {
            match (expected.parse::<Decimal>(), actual.parse::<Decimal>()) {
                (Ok(e), Ok(a)) => e.scale() == a.scale() && e.to_be_bytes() == a.to_be_bytes(),
                _ => false,
            }
        }
        (Json::Number(_), Json::Number(_)) => match (expected.as_i64(), actual.as_i64(), ty) {
            (Some(expected), Some(actual), _) => expected == actual,
            (_, _, Some(SqlType::Integer | SqlType::BigInt)) => {
                expected.as_f64() == actual.as_f64()
            }
            _ => expected.as_f64().zip(actual.as_f64()).is_some_and(|(e, a)| {
                let relative = DOUBLE_TOLERANCE_RELATIVE * e.abs().min(a.abs());
                e == a || (e - a).abs() < DOUBLE_TOLERANCE.max(relative)
            }),
        },
        _ => expected == actual,
    }
}

fn member_type<'a>(ty: Option<&'a SqlType>, name: &str) -> Option<&'a SqlType> {
    match ty? {
        SqlType::Map(_, value) => Some(value),
        SqlType::Struct(fields) => {
            let exact = fields.iter().find(|(field, _)| field == name);
            let field = exact.or(fields.iter().find(|(field, _)| field.eq_ignore_ascii_case(name)));
            field.map(|(_, ty)| ty)
        }
        _ => None,
    }
}
