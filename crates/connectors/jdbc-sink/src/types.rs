//! The column type of a field, as each original chooses it.

use crate::text::Form;
use headwater_formats::{Logical, Schema, Type};

/// PostgreSQL's limit. It also ends the walk through a recursive schema.
const DIMENSIONS_MAX: usize = 6;
/// The greatest precision that a `numeric` column can declare.
const PRECISION_MAX: i32 = 1000;

/// Types that Debezium's `column.propagate.source.type` carries over. The record's own text never gets into SQL.
const PROPAGATED: [&str; 12] = [
    "cidr",
    "citext",
    "daterange",
    "inet",
    "int4range",
    "int8range",
    "jsonb",
    "macaddr",
    "macaddr8",
    "numrange",
    "tsrange",
    "tstzrange",
];

/// The type of a new column, and the meaning of its values.
pub(crate) fn column_of(schema: &Schema, is_debezium: bool) -> Result<(String, Form), String> {
    nested(schema, is_debezium, DIMENSIONS_MAX)
}

fn nested(schema: &Schema, is_debezium: bool, depth: usize) -> Result<(String, Form), String> {
    if let Some(own) = is_debezium.then(|| of_debezium(schema)).flatten() {
        return Ok(own);
    }
    let name = match (schema.logical(), schema.kind()) {
        (Some(Logical::Decimal { .. }), _) => "numeric",
        (Some(Logical::Date), _) => "date",
        (Some(Logical::Time), _) => "time",
        (Some(Logical::Timestamp), _) => "timestamp",
        (_, Type::Int8 | Type::Int16) => "smallint",
        (_, Type::Int32) => "integer",
        (_, Type::Int64) => "bigint",
        (_, Type::Float32) => "real",
        (_, Type::Float64) => "double precision",
        (_, Type::Boolean) => "boolean",
        (_, Type::String) => "text",
        (_, Type::Bytes) => "bytea",
        (_, Type::Map) if is_debezium => return Ok(("hstore".to_owned(), Form::Hstore)),
        (_, Type::Array) => {
            let items = schema.value_schema().filter(|_| depth > 0);
            let items = items.ok_or("the array has too many dimensions")?;
            let (name, form) = nested(&items, is_debezium, depth - 1)?;
            return Ok((format!("{name}[]"), Form::Array(Box::new(form))));
        }
        (_, kind) => {
            return Err(format!(
                "a {kind} has no column type: use the transform Flatten or ExtractNewRecordState"
            ));
        }
    };
    Ok((name.to_owned(), Form::Plain))
}

fn of_debezium(schema: &Schema) -> Option<(String, Form)> {
    let number = |name| schema.parameter(name).and_then(|text| text.parse::<i32>().ok());
    let source = schema.parameter("__debezium.source.column.type").unwrap_or_default();
    if let Some(Logical::Decimal { scale }) = schema.logical() {
        let fits = |precision: &i32| (scale.max(1)..=PRECISION_MAX).contains(precision);
        let precision = number(Logical::PRECISION).filter(fits).filter(|_| scale >= 0)?;
        return Some((format!("numeric({precision},{scale})"), Form::Plain));
    }
    if schema.kind() == Type::String {
        if let Some(name) = PROPAGATED.iter().find(|name| name.eq_ignore_ascii_case(source)) {
            return Some(((*name).to_owned(), Form::Plain));
        }
        let length = number("__debezium.source.column.length");
        match (source, length.filter(|length| (1..=10_485_760).contains(length))) {
            ("VARCHAR", Some(length)) => return Some((format!("varchar({length})"), Form::Plain)),
            ("CHAR" | "BPCHAR", Some(length)) => {
                return Some((format!("char({length})"), Form::Plain));
            }
            _ => {}
        }
    }
    let place = |name| schema.field(name).map(|field| field.index());
    let (name, form) = match schema.name()?.strip_prefix("io.debezium.")? {
        "time.Date" => ("date", Form::Days),
        "time.Time" => ("time", Form::Time(1_000_000)),
        "time.MicroTime" => ("time", Form::Time(1000)),
        "time.NanoTime" => ("time", Form::Time(1)),
        "time.Timestamp" => ("timestamp", Form::Timestamp(1_000_000)),
        "time.MicroTimestamp" => ("timestamp", Form::Timestamp(1000)),
        "time.NanoTimestamp" => ("timestamp", Form::Timestamp(1)),
        "time.ZonedTimestamp" => ("timestamptz", Form::Zoned),
        "time.ZonedTime" => ("timetz", Form::Plain),
        "time.MicroDuration" => ("interval", Form::Micros),
        "data.Json" => ("json", Form::Plain),
        "data.Uuid" => ("uuid", Form::Plain),
        "data.Xml" => ("xml", Form::Plain),
        "data.Ltree" => ("ltree", Form::Plain),
        "data.Tsvector" => ("tsvector", Form::Plain),
        "data.VariableScaleDecimal" => {
            ("numeric", Form::ScaledDecimal(place("scale")?, place("value")?))
        }
        "data.geometry.Point" => ("point", Form::Point(place("x")?, place("y")?)),
        "data.Bits" => match Form::bits(schema) {
            form @ Form::Bits(Some(length)) => return Some((format!("bit({length})"), form)),
            form => ("bit varying", form),
        },
        _ => return None,
    };
    Some((name.to_owned(), form))
}
