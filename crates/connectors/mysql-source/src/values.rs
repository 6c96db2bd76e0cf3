//! The schema of each kind of column, and the value of a cell, as Debezium has them.

use crate::cell::Cell;
use crate::column::Kind;
use crate::input::Input;
use crate::settings::Config;
use bytes::Bytes;
use bytestring::ByteString;
use headwater_debezium::modes::{DecimalMode, MICROS_PER_DAY, Unit, iso_timestamp};
use headwater_debezium::{named, optional, required};
use headwater_formats::time::days_of;
use headwater_formats::{Decimal, FormatError, SchemaBuilder, Type, Value};

/// Debezium prints a timestamp of a query without the zeros at its end, and one of the log with all digits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Query,
    Log,
}

impl Kind {
    pub(crate) fn schema(&self, config: &Config) -> Result<SchemaBuilder, FormatError> {
        let (common, plain) = (&config.common, SchemaBuilder::new);
        let labelled = |name, labels: &[String]| {
            let labels: Vec<_> = labels.iter().map(|it| it.replace(',', "\\,")).collect();
            named(Type::String, name).parameter("allowed", labels.join(","))
        };
        Ok(match self {
            Self::Int { bytes: 8, is_unsigned: true } if config.is_bigint_precise => {
                DecimalMode::Precise.schema(Some(20), Some(0))?
            }
            Self::Int { bytes, is_unsigned } => plain(match bytes + usize::from(*is_unsigned) {
                1 => Type::Int8,
                2 => Type::Int16,
                3 | 4 => Type::Int32,
                _ => Type::Int64,
            }),
            Self::Float { has_scale: false } => plain(Type::Float32),
            Self::Float { .. } | Self::Double => plain(Type::Float64),
            Self::Decimal { precision, scale } => {
                common.decimals.schema(Some((*precision).into()), Some((*scale).into()))?
            }
            Self::Bit(1) => plain(Type::Boolean),
            Self::Bit(bits) => {
                named(Type::Bytes, "data.Bits").parameter("length", bits.to_string())
            }
            Self::Year => named(Type::Int32, "time.Year"),
            Self::Date => common.times.unit(0).date_schema(),
            Self::Time(digits) => common.times.time_unit(*digits).time_schema(),
            Self::DateTime(digits) => common.times.unit(*digits).timestamp_schema(),
            Self::Timestamp(_) => named(Type::String, "time.ZonedTimestamp"),
            Self::Text { .. } | Self::Inet(_) | Self::Unknown => plain(Type::String),
            Self::Uuid => named(Type::String, "data.Uuid"),
            Self::Binary { .. } => common.binaries.schema(),
            Self::Enum(labels) => labelled("data.Enum", labels),
            Self::Set(labels) => labelled("data.EnumSet", labels),
            Self::Json => named(Type::String, "data.Json"),
            Self::Point => named(Type::Struct, "data.geometry.Point")
                .doc("Geometry (POINT)")
                .field("x", required(Type::Float64)?)
                .field("y", required(Type::Float64)?)
                .field("wkb", optional(Type::Bytes)?)
                .field("srid", optional(Type::Int32)?),
            Self::Geometry => {
                let extensions =
                    SchemaBuilder::map(required(Type::String)?, required(Type::String)?);
                named(Type::Struct, "data.geometry.Geometry")
                    .version(2)
                    .doc("Geometry")
                    .field("wkb", required(Type::Bytes)?)
                    .field("srid", optional(Type::Int32)?)
                    .field("extensions", extensions.optional().build()?)
            }
            Self::Vector => SchemaBuilder::array(required(Type::Float32)?)
                .name("io.debezium.data.FloatVector")
                .version(1),
        })
    }

    /// The start of 1970, which stands for `0000-00-00` in a column without nulls.
    pub(crate) fn epoch(&self, config: &Config) -> Option<Value> {
        self.value(config, Cell::moment(self, [1970, 1, 1], 0), Origin::Query)
    }

    /// It gives `None` if the field cannot hold the value.
    pub(crate) fn value(&self, config: &Config, cell: Cell, origin: Origin) -> Option<Value> {
        let common = &config.common;
        let days = |[year, month, day]: [u16; 3]| {
            let century = match year {
                0..70 if config.adjusts_years => 2000,
                70..100 if config.adjusts_years => 1900,
                _ => 0,
            };
            days_of(century + i64::from(year), month.into(), day.into())
        };
        Some(match (self, cell) {
            (_, Cell::Null) => Value::Null,
            (Self::Int { bytes: 8, is_unsigned: true }, Cell::Int(it))
                if config.is_bigint_precise =>
            {
                Decimal::new(it.cast_unsigned().into(), 0).ok()?.into()
            }
            (Self::Int { bytes, is_unsigned }, Cell::Int(it)) => {
                match bytes + usize::from(*is_unsigned) {
                    1 => i8::try_from(it).ok()?.into(),
                    2 => i16::try_from(it).ok()?.into(),
                    3 | 4 => i32::try_from(it).ok()?.into(),
                    _ => it.into(),
                }
            }
            (Self::Float { has_scale: false }, Cell::Float(it)) => it.into(),
            (Self::Float { .. }, Cell::Float(it)) => f64::from(it).into(),
            (Self::Double, Cell::Double(it)) => it.into(),
            (Self::Decimal { scale, .. }, Cell::Bytes(it)) => {
                common.decimals.value(str::from_utf8(&it).ok()?, Some((*scale).into()))?
            }
            (Self::Bit(1), Cell::Bytes(it)) => (*it.last()? != 0).into(),
            (Self::Bit(bits), Cell::Bytes(it)) => {
                Value::Bytes(it.iter().rev().take(bits.div_ceil(8)).copied().collect())
            }
            (Self::Year, Cell::Int(year)) => i32::try_from(year.max(1900)).ok()?.into(),
            (Self::Date, Cell::Moment(date, _)) => common.times.unit(0).date(days(date) as i32),
            (Self::Time(digits), Cell::Micros(it)) => {
                let unit = common.times.time_unit(*digits);
                let fits =
                    matches!(unit, Unit::Micros | Unit::Nanos) || (0..MICROS_PER_DAY).contains(&it);
                fits.then(|| unit.time(it))?
            }
            (Self::DateTime(digits), Cell::Moment(date, micros)) => {
                common.times.unit(*digits).timestamp((days(date) * MICROS_PER_DAY + micros).into())
            }
            (Self::Timestamp(digits), Cell::Micros(it)) => {
                iso_timestamp(it.into(), if origin == Origin::Log { *digits } else { 0 }).into()
            }
            (Self::Binary { .. }, Cell::Bytes(it)) => common.binaries.value(it),
            (Self::Point | Self::Geometry, Cell::Bytes(it)) => self.shape(&it)?,
            (Self::Vector, Cell::Bytes(it)) => Value::Array(
                it.as_chunks().0.iter().map(|it| f32::from_le_bytes(*it).into()).collect(),
            ),
            (
                Self::Text { .. }
                | Self::Enum(_)
                | Self::Set(_)
                | Self::Json
                | Self::Uuid
                | Self::Inet(_),
                Cell::Bytes(it),
            ) => match it.is_ascii() || str::from_utf8(&it).is_ok() {
                // The first clone of a query's text would allocate.
                true => ByteString::try_from(it).ok()?.into(),
                false => String::from_utf8_lossy(&it).into_owned().into(),
            },
            _ => return None,
        })
    }

    /// The server puts the id of the reference system before the well-known bytes.
    fn shape(&self, bytes: &Bytes) -> Option<Value> {
        let mut input = Input(bytes);
        let srid = Some(input.little(4).ok()? as i32).filter(|it| *it != 0).into();
        let wkb = bytes.slice_ref(input.0).into();
        if *self == Self::Geometry {
            return Some(Value::Struct(vec![wkb, srid, Value::Null]));
        }
        input.take(5).ok()?;
        let mut coordinate = || input.little(8).ok().map(|bits| f64::from_bits(bits).into());
        Some(Value::Struct(vec![coordinate()?, coordinate()?, wkb, srid]))
    }
}
