//! The meaning of a field's values beyond their own type.

use crate::column_type::{Class, ColumnType};
use crate::config::Config;
use crate::database::Dialect;
use headwater_formats::{Logical, Schema, Type};

/// PostgreSQL's limit. It also ends the walk through a recursive schema.
pub(crate) const DIMENSIONS_MAX: usize = 6;
/// PostgreSQL's longest bit string.
const BITS_MAX: usize = 83_886_080;

/// A number in a time is the count of nanoseconds in one unit.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Form {
    Plain,
    Days,
    Time(i64),
    Timestamp(i64),
    /// A text by ISO 8601, whose year may have a sign.
    Zoned,
    Micros,
    /// With the count of bits, if it is fixed.
    Bits(Option<usize>),
    /// A struct of the scale and the bytes, at these places.
    ScaledDecimal(usize, usize),
    /// A struct of x and y, at these places.
    Point(usize, usize),
    Hstore,
    Json(Schema),
    /// An array of PostgreSQL.
    Array(Box<Form>),
}

impl Form {
    /// The meaning that Debezium or Avro gives to a schema.
    pub fn of(schema: &Schema) -> Option<Self> {
        Self::of_debezium(schema).or_else(|| Self::of_avro(schema))
    }

    /// The meaning that chooses the type of a new column.
    pub fn for_new_column(schema: &Schema, config: &Config) -> Option<Self> {
        // No type for times holds nanoseconds, so Avro's stay numbers.
        let of_avro = Self::of_avro(schema).filter(|form| *form != Self::Timestamp(1));
        Self::of_debezium(schema).filter(|_| config.is_debezium).or(of_avro)
    }

    /// The form in which the values go into a column of this type.
    pub fn for_column(schema: &Schema, column: &ColumnType, config: &Config) -> Self {
        Self::nested(schema, column, config, DIMENSIONS_MAX)
    }

    fn nested(schema: &Schema, column: &ColumnType, config: &Config, depth: usize) -> Self {
        let (kind, class) = (schema.kind(), &column.class);
        let is_text = config.dialect == Dialect::Postgres && matches!(class, Class::Text(_));
        if kind == Type::Array
            && (column.is_array || is_text)
            && let Some(items) = schema.value_schema().filter(|_| depth > 0)
        {
            match Self::nested(&items, column, config, depth - 1) {
                Self::Json(_) if !column.is_array => {}
                items => return Self::Array(Box::new(items)),
            }
        }
        if matches!(class, Class::Json { .. }) && kind != Type::String {
            return Self::Json(schema.clone());
        }
        match (Self::of(schema), kind) {
            (Some(form), Type::Struct) => form,
            (Some(_), _) if class.is_number() || *class == Class::Bytes => Self::Plain,
            (Some(form), _) if class.is_time() || *class == Class::Bit => form,
            (_, Type::Map) if column.name.ends_with("hstore") => Self::Hstore,
            (_, Type::Array | Type::Map | Type::Struct) => Self::Json(schema.clone()),
            _ => Self::of_debezium(schema).filter(|_| config.is_debezium).unwrap_or(Self::Plain),
        }
    }

    fn of_debezium(schema: &Schema) -> Option<Self> {
        let place = |name| schema.field(name).map(|field| field.index());
        Some(match debezium_name(schema)? {
            "time.Date" => Self::Days,
            "time.Time" => Self::Time(1_000_000),
            "time.MicroTime" => Self::Time(1000),
            "time.NanoTime" => Self::Time(1),
            "time.Timestamp" => Self::Timestamp(1_000_000),
            "time.MicroTimestamp" => Self::Timestamp(1000),
            "time.NanoTimestamp" => Self::Timestamp(1),
            "time.ZonedTimestamp" => Self::Zoned,
            "time.MicroDuration" => Self::Micros,
            "data.VariableScaleDecimal" => Self::ScaledDecimal(place("scale")?, place("value")?),
            "data.geometry.Point" => Self::Point(place("x")?, place("y")?),
            "data.Bits" => Self::Bits(number(schema, "length", 1..=BITS_MAX)),
            _ => return None,
        })
    }

    fn of_avro(schema: &Schema) -> Option<Self> {
        let name = schema.parameter(Logical::AVRO_TIME).filter(|_| schema.kind() == Type::Int64)?;
        Some(match name.trim_start_matches("local-") {
            "time-micros" => Self::Time(1000),
            "timestamp-millis" => Self::Timestamp(1_000_000),
            "timestamp-micros" => Self::Timestamp(1000),
            "timestamp-nanos" => Self::Timestamp(1),
            _ => return None,
        })
    }
}

/// Whether the values are points in time, and not the times of a local clock.
pub(crate) fn is_instant(schema: &Schema) -> bool {
    schema.logical() == Some(Logical::Timestamp)
        || schema.parameter(Logical::AVRO_TIME).is_some_and(|name| name.starts_with("timestamp-"))
}

/// The name of one of Debezium's types, such as `data.Json`.
pub(crate) fn debezium_name(schema: &Schema) -> Option<&str> {
    schema.name()?.strip_prefix("io.debezium.")
}

/// The source's type and length, if Debezium's `column.propagate.source.type` has added them.
pub(crate) fn source_type(schema: &Schema, length_max: usize) -> (&str, Option<usize>) {
    let name = schema.parameter("__debezium.source.column.type").unwrap_or_default();
    (name, number(schema, "__debezium.source.column.length", 1..=length_max))
}

/// The declared precision of a decimal, if a column with this scale can have it.
pub(crate) fn precision(schema: &Schema, scale: i32, precision_max: usize) -> Option<usize> {
    number(schema, Logical::PRECISION, usize::try_from(scale).ok()?.max(1)..=precision_max)
}

fn number(schema: &Schema, name: &str, range: std::ops::RangeInclusive<usize>) -> Option<usize> {
    schema.parameter(name)?.parse().ok().filter(|number| range.contains(number))
}

/// The reason why the sink creates no column for nested data.
pub(crate) fn no_column_type(kind: Type) -> String {
    format!(
        "the connector creates no column for a {kind}: create a JSON column, or use the transform Flatten or ExtractNewRecordState"
    )
}
