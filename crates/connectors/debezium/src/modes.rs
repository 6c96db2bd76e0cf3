//! The forms that decimals, bytes, dates and times take in a record.

use crate::{named, required};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use bytes::Bytes;
use headwater_formats::time::date_of;
use headwater_formats::{Decimal, FormatError, Logical, SchemaBuilder, Type, Value};

pub const MICROS_PER_DAY: i64 = 86_400_000_000;

/// `decimal.handling.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalMode {
    Precise,
    Double,
    String,
}

impl DecimalMode {
    pub fn new(mode: &str) -> Self {
        match mode {
            "double" => Self::Double,
            "string" => Self::String,
            _ => Self::Precise,
        }
    }

    /// Without a `scale`, each value has its own.
    pub fn schema(
        self,
        precision: Option<i32>,
        scale: Option<i32>,
    ) -> Result<SchemaBuilder, FormatError> {
        Ok(match (self, precision, scale) {
            (Self::Double, ..) => SchemaBuilder::new(Type::Float64),
            (Self::String, ..) => SchemaBuilder::new(Type::String),
            (Self::Precise, None, Some(scale)) => SchemaBuilder::decimal(scale),
            (Self::Precise, Some(precision), Some(scale)) => {
                SchemaBuilder::decimal(scale).parameter(Logical::PRECISION, precision.to_string())
            }
            (Self::Precise, _, None) => named(Type::Struct, "data.VariableScaleDecimal")
                .doc("Variable scaled decimal")
                .field("scale", required(Type::Int32)?)
                .field("value", required(Type::Bytes)?),
        })
    }

    /// `text` has no exponent. It may be `NaN`, `Infinity` or `-Infinity`, which the precise form cannot hold.
    pub fn value(self, text: &str, scale: Option<i32>) -> Option<Value> {
        Some(match (self, text, scale) {
            (Self::Double, ..) => Value::Float64(text.parse().ok()?),
            (Self::String, "NaN", _) => "NAN".into(),
            (Self::String, "Infinity", _) => "POSITIVE_INFINITY".into(),
            (Self::String, "-Infinity", _) => "NEGATIVE_INFINITY".into(),
            (Self::String, _, None) => text.into(),
            (Self::String, _, Some(scale)) => {
                text.parse::<Decimal>().ok()?.rescale(scale).ok()?.to_string().into()
            }
            (Self::Precise, _, Some(scale)) => {
                text.parse::<Decimal>().ok()?.rescale(scale).ok()?.into()
            }
            (Self::Precise, _, None) => {
                let short = if text.contains('.') {
                    text.trim_end_matches('0').trim_end_matches('.')
                } else {
                    text
                };
                let number: Decimal = short.parse().ok()?;
                Value::Struct(vec![
                    number.scale().into(),
                    Value::Bytes(number.to_be_bytes().into()),
                ])
            }
        })
    }
}

/// `binary.handling.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BinaryMode {
    Bytes,
    Base64,
    UrlSafe,
    Hex,
}

impl BinaryMode {
    pub fn new(mode: &str) -> Self {
        match mode {
            "base64" => Self::Base64,
            "base64-url-safe" => Self::UrlSafe,
            "hex" => Self::Hex,
            _ => Self::Bytes,
        }
    }

    pub fn schema(self) -> SchemaBuilder {
        SchemaBuilder::new(if self == Self::Bytes { Type::Bytes } else { Type::String })
    }

    pub fn value(self, bytes: Bytes) -> Value {
        match self {
            Self::Bytes => bytes.into(),
            Self::Base64 => STANDARD.encode(bytes).into(),
            Self::UrlSafe => URL_SAFE.encode(bytes).into(),
            Self::Hex => hex::encode(bytes).into(),
        }
    }
}

/// The UUID with these bits, apart from those of its version and variant.
pub fn uuid(bits: u128, version: u128) -> String {
    let bits = (bits & !(0xf000_c000 << 48)) | (version << 76) | (2 << 62);
    let mut text = format!("{bits:032x}");
    for place in [20, 16, 12, 8] {
        text.insert(place, '-');
    }
    text
}

/// `time.precision.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeMode {
    Adaptive,
    AdaptiveTimeMicros,
    Fixed(Unit),
}

/// The form of one column's dates or times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Connect,
    Millis,
    Micros,
    Nanos,
    Iso,
}

impl TimeMode {
    pub fn new(mode: &str) -> Self {
        match mode {
            "adaptive_time_microseconds" => Self::AdaptiveTimeMicros,
            "connect" => Self::Fixed(Unit::Connect),
            "isostring" => Self::Fixed(Unit::Iso),
            "microseconds" => Self::Fixed(Unit::Micros),
            "nanoseconds" => Self::Fixed(Unit::Nanos),
            _ => Self::Adaptive,
        }
    }

    /// The unit of a date, or of a timestamp with so many digits after the point.
    pub fn unit(self, digits: usize) -> Unit {
        match self {
            Self::Fixed(unit) => unit,
            _ if digits <= 3 => Unit::Millis,
            _ => Unit::Micros,
        }
    }

    /// The unit of a time of day.
    pub fn time_unit(self, digits: usize) -> Unit {
        if self == Self::AdaptiveTimeMicros { Unit::Micros } else { self.unit(digits) }
    }
}

impl Unit {
    pub fn date_schema(self) -> SchemaBuilder {
        match self {
            Self::Connect => SchemaBuilder::date(),
            Self::Iso => named(Type::String, "time.IsoDate"),
            _ => named(Type::Int32, "time.Date"),
        }
    }

    pub fn date(self, days: i32) -> Value {
        match self {
            Self::Connect => Value::Date(days),
            Self::Iso => format!("{}Z", iso_date(days.into())).into(),
            _ => days.into(),
        }
    }

    pub fn time_schema(self) -> SchemaBuilder {
        match self {
            Self::Connect => SchemaBuilder::time(),
            Self::Millis => named(Type::Int32, "time.Time"),
            Self::Micros => named(Type::Int64, "time.MicroTime"),
            Self::Nanos => named(Type::Int64, "time.NanoTime"),
            Self::Iso => named(Type::String, "time.IsoTime"),
        }
    }

    /// `micros` is at most a day.
    pub fn time(self, micros: i64) -> Value {
        match self {
            Self::Connect => Value::Time((micros / 1000) as i32),
            Self::Millis => Value::Int32((micros / 1000) as i32),
            Self::Micros => micros.into(),
            Self::Nanos => (micros * 1000).into(),
            Self::Iso => iso_time(micros, 0).into(),
        }
    }

    pub fn timestamp_schema(self) -> SchemaBuilder {
        match self {
            Self::Connect => SchemaBuilder::timestamp(),
            Self::Millis => named(Type::Int64, "time.Timestamp"),
            Self::Micros => named(Type::Int64, "time.MicroTimestamp"),
            Self::Nanos => named(Type::Int64, "time.NanoTimestamp"),
            Self::Iso => named(Type::String, "time.IsoTimestamp"),
        }
    }

    /// A time beyond 64 bits becomes the greatest or the least number.
    pub fn timestamp(self, micros: i128) -> Value {
        match self {
            Self::Connect => Value::Timestamp(clamp(micros.div_euclid(1000))),
            Self::Millis => clamp(micros.div_euclid(1000)).into(),
            Self::Micros => clamp(micros).into(),
            Self::Nanos => clamp(micros * 1000).into(),
            Self::Iso => iso_timestamp(micros, 0).into(),
        }
    }
}

pub fn clamp(number: i128) -> i64 {
    number.clamp(i64::MIN.into(), i64::MAX.into()) as i64
}

fn iso_date(days: i64) -> String {
    let (year, month, day) = date_of(days.into());
    let sign = match year {
        ..0 => "-",
        0..10_000 => "",
        _ => "+",
    };
    format!("{sign}{:04}-{month:02}-{day:02}", year.abs())
}

/// A time of day in UTC, with at least `digits` after the point.
pub fn iso_time(micros: i64, digits: usize) -> String {
    let micros = micros.rem_euclid(MICROS_PER_DAY);
    let seconds = micros / 1_000_000;
    let (hour, minute) = (seconds / 3600, seconds / 60 % 60);
    let fraction = fraction(micros % 1_000_000, digits);
    format!("{hour:02}:{minute:02}:{:02}{fraction}Z", seconds % 60)
}

/// The point and at least `digits` of a part of a second.
pub fn fraction(micros: i64, digits: usize) -> String {
    let mut text = format!(".{micros:06}");
    text.truncate(text.trim_end_matches('0').len().max(digits + 1));
    if text.len() == 1 { String::new() } else { text }
}

pub fn iso_timestamp(micros: i128, digits: usize) -> String {
    let day = i128::from(MICROS_PER_DAY);
    let (days, rest) = (clamp(micros.div_euclid(day)), clamp(micros.rem_euclid(day)));
    format!("{}T{}", iso_date(days), iso_time(rest, digits))
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_formats::time::days_of;

    #[test]
    fn the_calendar_agrees_with_a_date_library() {
        let epoch = jiff::civil::date(1970, 1, 1);
        for days in (-719_162..2_932_896).step_by(97).chain(-800..800) {
            let date = epoch + jiff::Span::new().days(days);
            assert_eq!(iso_date(days), date.to_string());
            assert_eq!(days_of(date.year().into(), date.month().into(), date.day().into()), days);
        }
    }
}
