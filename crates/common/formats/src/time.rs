//! The unit of a number that Avro or Debezium marks as a date or a time.

use crate::{Logical, Schema};

pub const MILLISECOND_NANOS: i64 = 1_000_000;
pub const DAY_NANOS: i64 = 86_400_000 * MILLISECOND_NANOS;

/// The nanoseconds in one unit of the schema's numbers, if the schema names a unit.
pub fn unit_nanos(schema: &Schema) -> Option<i64> {
    let avro = schema.parameter(Logical::AVRO_TIME).and_then(|name| name.rsplit('-').next());
    match avro.or_else(|| schema.name()?.strip_prefix("io.debezium.time."))? {
        "Date" => Some(DAY_NANOS),
        "millis" | "Time" | "Timestamp" => Some(MILLISECOND_NANOS),
        "micros" | "MicroTime" | "MicroTimestamp" => Some(1000),
        "nanos" | "NanoTime" | "NanoTimestamp" => Some(1),
        _ => None,
    }
}

/// Converts a number to the unit of `to_nanos`, and rounds down. It counts milliseconds unless its schema names
/// another unit. `None` means an overflow.
pub fn in_unit(schema: Option<&Schema>, number: i64, to_nanos: i64) -> Option<i64> {
    let from_nanos = schema.and_then(unit_nanos).unwrap_or(MILLISECOND_NANOS);
    let nanos = i128::from(number) * i128::from(from_nanos);
    nanos.checked_div_euclid(to_nanos.into())?.try_into().ok()
}
