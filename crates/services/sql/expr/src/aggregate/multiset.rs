//! The values of a group, for `DISTINCT`, and for `MIN` and `MAX` on a table.
//!
//! Stores hold the sort keys, so their bytes must never change.

use std::borrow::Cow;

use bigdecimal::BigDecimal;
use headwater_formats::{Decimal, Value};

use super::{Aggregate, damaged};
use crate::order::by_key;
use crate::{Args, EvalError, compare, weight};

/// The most bytes of the distinct values in a state. The state must fit a record of 1 MiB.
const LISTED_BYTES_MAX: usize = 512 << 10;

/// The values of one call in one group, in the order of their keys. The caller stores them.
pub trait Multiset {
    /// Adds one occurrence, and tells whether it is the only one.
    fn insert(&mut self, key: &[u8], value: &Value) -> bool;

    /// Removes one occurrence, and tells whether it was the only one.
    fn remove(&mut self, key: &[u8]) -> bool;

    /// The value with the least key above `key`, or NULL.
    fn next(&mut self, key: &[u8]) -> Value;
}

/// The multiset of a call that uses none.
pub struct NoMultiset;

impl Multiset for NoMultiset {
    fn insert(&mut self, _: &[u8], _: &Value) -> bool {
        true
    }

    fn remove(&mut self, _: &[u8]) -> bool {
        true
    }

    fn next(&mut self, _: &[u8]) -> Value {
        Value::Null
    }
}

/// Bytes that have the order of [`compare`] among the values of one type, or its reverse.
pub fn sort_key(value: &Value, is_descending: bool) -> Vec<u8> {
    let mut key = Vec::with_capacity(16);
    put(&mut key, value);
    if is_descending {
        invert(&mut key);
    }
    key
}

/// No key is the start of another, so inverted keys have the reverse order.
fn invert(bytes: &mut [u8]) {
    bytes.iter_mut().for_each(|byte| *byte = !*byte);
}

fn put(out: &mut Vec<u8>, value: &Value) {
    // A 0 ends a list.
    out.push(if value.is_null() { 1 } else { 2 });
    match value {
        Value::Boolean(truth) => out.push((*truth).into()),
        Value::Float64(number) => {
            // Adding zero turns -0 into 0.
            let bits = if number.is_nan() { i64::MAX } else { (number + 0.0).to_bits() as i64 };
            put_number(out, if bits < 0 { bits ^ i64::MAX } else { bits });
        }
        Value::Decimal(number) => put_decimal(out, number),
        Value::String(text) => put_bytes(out, text.as_bytes()),
        Value::Bytes(bytes) => put_bytes(out, bytes),
        Value::Date(number) | Value::Time(number) => put_number(out, (*number).into()),
        Value::Timestamp(number) => put_number(out, *number),
        Value::Array(items) | Value::Struct(items) => put_list(out, items.iter()),
        Value::Map(entries) => put_list(out, by_key(entries)),
        other => other.as_i64().into_iter().for_each(|number| put_number(out, number)),
    }
}

fn put_number(out: &mut Vec<u8>, number: i64) {
    out.extend((number ^ i64::MIN).to_be_bytes());
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    for byte in bytes {
        out.push(*byte);
        if *byte == 0 {
            out.push(u8::MAX);
        }
    }
    out.extend([0, 0]);
}

fn put_list<'a>(out: &mut Vec<u8>, items: impl Iterator<Item = &'a Value>) {
    items.for_each(|item| put(out, item));
    out.push(0);
}

/// The sign, the count of digits before the point, and the digits without trailing zeros.
fn put_decimal(out: &mut Vec<u8>, number: &Decimal) {
    let text = match number.unscaled() {
        Some(0) => return out.push(1),
        Some(unscaled) => unscaled.to_string(),
        None => BigDecimal::from(number).into_bigint_and_exponent().0.to_string(),
    };
    let (digits, mut size) = (text.trim_start_matches('-'), Vec::new());
    put_number(&mut size, digits.len() as i64 - i64::from(number.scale()));
    put_bytes(&mut size, digits.trim_end_matches('0').as_bytes());
    let is_negative = digits.len() < text.len();
    if is_negative {
        invert(&mut size);
    }
    out.push(if is_negative { 0 } else { 2 });
    out.extend(size);
}

/// Adds values to a state that lists them, because the caller has no multiset.
///
/// The state is a sorted array, or NULL once it has passed its bound.
pub(super) fn list(state: &mut Value, values: &[Value]) -> Result<(), EvalError> {
    let items = match state {
        Value::Array(items) => items,
        Value::Null => return Ok(()),
        _ => return Err(damaged()),
    };
    for value in values {
        if let Err(place) = items.binary_search_by(|item| compare(item, value)) {
            items.insert(place, value.clone());
        }
    }
    if weight(state) > LISTED_BYTES_MAX {
        *state = Value::Null;
    }
    Ok(())
}

pub(super) fn merge_lists(state: &mut Value, later: Value) -> Result<(), EvalError> {
    match later {
        Value::Array(values) => return list(state, &values),
        Value::Null => *state = Value::Null,
        _ => return Err(damaged()),
    }
    Ok(())
}

pub(super) fn result_of_list(state: &Value, body: &dyn Aggregate) -> Result<Value, EvalError> {
    let Value::Array(values) = state else {
        let message = format!("the distinct values exceed {LISTED_BYTES_MAX} bytes");
        return Err(EvalError::new(message).with_warning(
            "A session has too many values for DISTINCT, so the result is NULL. \
             Use a TUMBLING or HOPPING window, or the estimate COUNT_DISTINCT.",
        ));
    };
    let mut state = body.init();
    values.iter().try_for_each(|value| body.add(&mut state, Args(&[Cow::Borrowed(value)])))?;
    body.result(&state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sort_keys_have_the_order_of_the_values() {
        let decimals = ["-100", "-9.99", "-9.9", "-0.01", "0", "0.00", "0.5", "0.50", "0.51", "10"];
        let mut decimals = decimals.map(|it| Value::Decimal(it.parse().unwrap())).to_vec();
        decimals.push(Value::Decimal("9".repeat(60).parse().unwrap()));
        let doubles = [f64::NEG_INFINITY, -2.0, -1.5, -0.0, 0.0, 1e-300, f64::INFINITY, -f64::NAN];
        let lists: [&[Value]; 5] =
            [&[], &[Value::Null], &["".into()], &["".into(), "b".into()], &["a".into()]];
        for values in [
            decimals,
            doubles.map(Value::Float64).to_vec(),
            [i64::MIN, -1, 0, 255, 256, i64::MAX].map(Value::Int64).to_vec(),
            ["", "\0", "\0\0", "\x01", "a", "a\0", "ab", "é"].map(Value::from).to_vec(),
            lists.map(|items| Value::Array(items.to_vec())).to_vec(),
        ] {
            for (a, b) in values.iter().flat_map(|a| values.iter().map(move |b| (a, b))) {
                let order =
                    |is_descending| sort_key(a, is_descending).cmp(&sort_key(b, is_descending));
                assert_eq!(
                    [order(false), order(true)],
                    [compare(a, b), compare(b, a)],
                    "{a:?} {b:?}"
                );
            }
        }
    }

    #[test]
    fn the_bytes_of_sort_keys_stay() {
        let row = vec![Value::Null, 1.into(), "a\0".into(), Decimal::new(150, 2).unwrap().into()];
        let bytes =
            b"\x02\x01\x02\x80\0\0\0\0\0\0\x01\x02a\0\xff\0\0\x02\x02\x80\0\0\0\0\0\0\x0115\0\0\0";
        assert_eq!(sort_key(&Value::Struct(row), false), bytes);
    }
}
