//! The bounds on the memory and the time that one expression may take.

use headwater_formats::Value;

use crate::EvalError;

/// The most bytes of a text, or of the state of an aggregate, that a function builds.
pub const VALUE_BYTES_MAX: usize = 16 << 20;

/// The most items of an array that a function builds.
pub const ITEMS_MAX: usize = 1 << 20;

/// The most work for one expression and one row. A byte that the expression builds counts one, and
/// so does an item that it reads. Without this bound, nested lambdas could run for years.
pub(crate) const WORK_MAX: usize = 256 << 20;

/// The most work for a constant that the binder computes ahead. A plan keeps such constants.
pub(crate) const FOLD_WORK_MAX: usize = 16 << 10;

/// The most parts of all types within one expression. Each nested lambda can double a type.
pub(crate) const TYPE_PARTS_MAX: usize = 1 << 21;

/// The same for all expressions of one statement.
pub(crate) const STATEMENT_PARTS_MAX: usize = 2 * TYPE_PARTS_MAX;

/// A constant counts as one such part for so many of its bytes.
pub(crate) const PART_BYTES: usize = 64;

/// Refuses a text of more than [`VALUE_BYTES_MAX`].
pub(crate) fn check_bytes(count: usize) -> Result<(), EvalError> {
    if count > VALUE_BYTES_MAX {
        return Err(format!("the result would have more than {VALUE_BYTES_MAX} bytes").into());
    }
    Ok(())
}

/// Refuses an array of more than [`ITEMS_MAX`].
pub(crate) fn check_items(count: usize) -> Result<(), EvalError> {
    if count > ITEMS_MAX {
        return Err(format!("the result would have more than {ITEMS_MAX} items").into());
    }
    Ok(())
}

/// About the bytes of a value in memory, nested values included.
pub fn weight(value: &Value) -> usize {
    size_of::<Value>()
        + match value {
            Value::String(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            // Arithmetic on a long decimal takes far longer than its bytes suggest.
            Value::Decimal(number) if number.unscaled().is_none() => {
                64 * number.with_be_bytes(<[u8]>::len)
            }
            Value::Array(items) | Value::Struct(items) => items.iter().map(weight).sum(),
            Value::Map(entries) => entries.iter().map(|(k, v)| weight(k) + weight(v)).sum(),
            _ => 0,
        }
}
