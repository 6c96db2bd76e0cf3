//! The meaning of a single value, and Iceberg's type for it.

use crate::convert::{is_unsigned, time_unit};
use crate::evolve::{decimal, declared_kind};
use crate::item::Rules;
use crate::schema::Kind;
use headwater_formats::time::{DAY_NANOS, MILLISECOND_NANOS, unit_nanos};
use headwater_formats::{Decimal, Schema, Type, Value};
use jiff::civil::DateTime;

pub(super) const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// The scale of the first column of a decimal whose schema names none. It leaves 20 digits before the point.
const USUAL_SCALE: i32 = 18;
/// Debezium sends `infinity` as a number beyond this distance from 1970, which is 100,000 years.
const FINITE_NANOS_MAX: i128 = 36_525_000 * DAY_NANOS as i128;

/// A date, a time or a timestamp.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    pub kind: Kind,
    /// Since 1970, or since midnight.
    pub nanos: i128,
}

impl Moment {
    /// Gives `None` for other values, and outside the range of Iceberg's type.
    pub fn of(schema: Option<&Schema>, value: &Value) -> Option<Self> {
        let (kind, count, unit) = match *value {
            Value::Date(days) => (Kind::Date, days.into(), DAY_NANOS),
            Value::Time(ms) => (Kind::Time, ms.into(), MILLISECOND_NANOS),
            Value::Timestamp(ms) => (Kind::TimestampTz, ms.into(), MILLISECOND_NANOS),
            _ => match (time_kind(schema?)?, value) {
                (kind, Value::String(it)) => (kind, parse_instant(it)?, 1),
                (kind, Value::Decimal(it)) if unit_nanos(schema?)? == 1000 => {
                    (kind, it.rescale(3).ok()?.unscaled()?, 1)
                }
                (kind, _) => (kind, value.as_i64()?.into(), unit_nanos(schema?)?),
            },
        };
        let nanos = i128::checked_mul(count, unit.into())?;
        let is_valid = match kind {
            Kind::Time => (0..DAY_NANOS.into()).contains(&nanos),
            _ if (-FINITE_NANOS_MAX..FINITE_NANOS_MAX).contains(&nanos) => true,
            _ if schema.and_then(debezium_time).is_some() => false,
            _ => kind == Kind::Date || i64::try_from(nanos.div_euclid(1000)).is_ok(),
        };
        is_valid.then_some(Self { kind, nanos })
    }

    pub fn put(self, out: &mut Vec<u8>) {
        match self.kind {
            Kind::Date => out.extend(((self.nanos / i128::from(DAY_NANOS)) as i32).to_le_bytes()),
            _ => out.extend((self.nanos.div_euclid(1000) as i64).to_le_bytes()),
        }
    }
}

/// jiff's instants end a day before 9999-12-31, which many tables use for "never". Its civil times include that day.
fn parse_instant(text: &str) -> Option<i128> {
    match text.strip_suffix('Z') {
        Some(civil) => Some(civil.parse::<DateTime>().ok()?.duration_since(EPOCH).as_nanos()),
        None => Some(text.parse::<jiff::Timestamp>().ok()?.as_nanosecond()),
    }
}

fn debezium_time(schema: &Schema) -> Option<&str> {
    schema.name()?.strip_prefix("io.debezium.time.")
}

/// The type for those times of Avro and Debezium that are numbers or text in Connect.
fn time_kind(schema: &Schema) -> Option<Kind> {
    let name = match schema.kind() {
        Type::String => {
            return (debezium_time(schema)? == "ZonedTimestamp").then_some(Kind::TimestampTz);
        }
        Type::Int32 | Type::Int64 => {
            time_unit(schema).map(|it| it.0).or_else(|| debezium_time(schema))?
        }
        _ => return None,
    };
    match name {
        "Date" => Some(Kind::Date),
        "time" | "Time" | "MicroTime" | "NanoTime" => Some(Kind::Time),
        "local-timestamp" | "Timestamp" | "MicroTimestamp" | "NanoTimestamp" => {
            Some(Kind::Timestamp)
        }
        "timestamp" => Some(Kind::TimestampTz),
        _ => None,
    }
}

/// Whether the schema is a struct with columns of its own. Debezium's decimal with a variable scale is one value.
pub(super) fn is_struct(schema: &Schema) -> bool {
    schema.kind() == Type::Struct && schema.name() != Some("io.debezium.data.VariableScaleDecimal")
}

/// The number in a decimal of any form, or in a `uint64` beyond the range of a `long`.
pub(super) fn as_decimal(schema: Option<&Schema>, value: &Value) -> Option<Decimal> {
    match value {
        Value::Decimal(it) => Some(it.clone()),
        Value::Int64(bits) if *bits < 0 && is_unsigned(schema?) => {
            Decimal::new(bits.cast_unsigned().into(), 0).ok()
        }
        Value::Struct(parts) if !is_struct(schema?) => match parts.as_slice() {
            [Value::Int32(scale), Value::Bytes(bytes)] => {
                Decimal::from_be_bytes(bytes, *scale).ok()
            }
            _ => None,
        },
        _ => None,
    }
}

/// The type for the values of a schema that is no struct, list or map.
pub(super) fn kind_of_schema(schema: &Schema, rules: Rules) -> Kind {
    match schema.kind() {
        Type::Struct => decimal(USUAL_SCALE),
        _ => rules.allowed(time_kind(schema).unwrap_or_else(|| declared_kind(schema))),
    }
}
