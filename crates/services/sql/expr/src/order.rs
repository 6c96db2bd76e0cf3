//! The order and the equality of values.

use std::cmp::Ordering;

use headwater_formats::{Decimal, Value};

use crate::decimal;

/// A total order of the values of one type, and of the numbers of all types.
///
/// NULL comes first and equals NULL. NaN follows all other numbers. The scale of a decimal and the
/// order of a map's entries do not count.
pub fn compare(a: &Value, b: &Value) -> Ordering {
    use Value::*;
    match (a, b) {
        (Int32(a), Int32(b)) | (Date(a), Date(b)) | (Time(a), Time(b)) => a.cmp(b),
        (Int64(a), Int64(b)) | (Timestamp(a), Timestamp(b)) => a.cmp(b),
        (String(a), String(b)) => a.as_bytes().cmp(b.as_bytes()),
        (Float64(a), Float64(b)) => compare_doubles(*a, *b),
        (Boolean(a), Boolean(b)) => a.cmp(b),
        (Bytes(a), Bytes(b)) => a.cmp(b),
        (Decimal(a), Decimal(b)) => decimal::compare(a, b),
        (Array(a), Array(b)) | (Struct(a), Struct(b)) => compare_lists(a.iter(), b.iter()),
        (Map(a), Map(b)) => compare_lists(by_key(a), by_key(b)),
        (Null, _) | (_, Null) => b.is_null().cmp(&a.is_null()),
        _ => compare_numbers(a, b).unwrap_or_else(|| a.type_name().cmp(b.type_name())),
    }
}

/// The order of two rows by their first values that differ.
pub fn compare_rows(a: &[Value], b: &[Value]) -> Ordering {
    compare_lists(a.iter(), b.iter())
}

/// Whether [`compare`] finds no difference.
pub fn equal(a: &Value, b: &Value) -> bool {
    compare(a, b).is_eq()
}

fn compare_doubles(a: f64, b: f64) -> Ordering {
    a.partial_cmp(&b).unwrap_or_else(|| a.is_nan().cmp(&b.is_nan()))
}

fn compare_numbers(a: &Value, b: &Value) -> Option<Ordering> {
    Some(match (a.as_i64(), b.as_i64(), a, b) {
        (Some(a), Some(b), ..) => a.cmp(&b),
        (Some(a), _, _, Value::Decimal(b)) => decimal::compare(&Decimal::from(a), b),
        (_, Some(b), Value::Decimal(a), _) => decimal::compare(a, &Decimal::from(b)),
        _ => compare_doubles(as_double(a)?, as_double(b)?),
    })
}

/// The double that is nearest to a number of any type.
pub(crate) fn as_double(value: &Value) -> Option<f64> {
    match value {
        Value::Float64(number) => Some(*number),
        Value::Float32(number) => Some((*number).into()),
        Value::Decimal(number) => Some(decimal::to_f64(number)),
        other => other.as_i64().map(|number| number as f64),
    }
}

fn compare_lists<'a, I: Iterator<Item = &'a Value>>(mut a: I, mut b: I) -> Ordering {
    loop {
        match (a.next(), b.next()) {
            (Some(a), Some(b)) => match compare(a, b) {
                Ordering::Equal => {}
                unequal => return unequal,
            },
            (a, b) => return a.is_some().cmp(&b.is_some()),
        }
    }
}

/// The keys and values of a map in turns, in the order of the keys.
pub(crate) fn by_key(entries: &[(Value, Value)]) -> impl Iterator<Item = &Value> {
    let mut sorted: Vec<_> = entries.iter().collect();
    sorted.sort_by(|a, b| compare(&a.0, &b.0));
    sorted.into_iter().flat_map(|(key, value)| [key, value])
}

/// Drops each entry whose key occurs again later. The other entries keep their order.
pub(crate) fn keep_last_of_each_key(entries: &mut Vec<(Value, Value)>) {
    let mut sorted: Vec<_> = entries.iter().map(|(key, _)| key).enumerate().collect();
    sorted.sort_by(|a, b| compare(a.1, b.1));
    let mut kept = vec![false; entries.len()];
    for same in sorted.chunk_by(|a, b| equal(a.1, b.1)) {
        if let Some(keep) = same.last().and_then(|(index, _)| kept.get_mut(*index)) {
            *keep = true;
        }
    }
    let mut kept = kept.into_iter();
    entries.retain(|_| kept.next() == Some(true));
}
