//! The type of a new column as each original chooses it, and the class of an existing one.

use super::literal::{self, quote_text};
use crate::capacity::{Capacity, MYSQL_WHOLE_DIGITS, declared_whole};
use crate::column_type::{Class, ColumnType, Resolution, argument};
use crate::config::Config;
use crate::form::{self, Form};
use crate::layout::Column;
use headwater_formats::{Logical, Schema, Type, Value};
use jiff::tz::TimeZone;

const PRECISION_MAX: usize = 65;
const SCALE_MAX: i32 = 30;
const BITS_MAX: usize = 64;
/// The longest `char`, and the length of a text in a key.
const KEY_CHARS: usize = 255;
/// A longer `varchar` would take much of the 64 KiB that a row has.
const VARCHAR_CHARS_MAX: usize = 4000;

/// The clauses that follow the type of a column for texts.
#[derive(Default)]
pub(super) struct Charsets {
    value: String,
    /// With the default collation, the keys `a`, `A` and `á` would be one row.
    key: String,
}

impl Charsets {
    /// `exact` is the server's collation that compares bytes and trailing spaces, if it has one.
    pub fn new(of_database: &str, exact: &str) -> Self {
        let unicode = " CHARACTER SET utf8mb4";
        let exact = if exact.is_empty() { "utf8mb4_bin" } else { exact };
        let value = if of_database == "utf8mb4" { "" } else { unicode };
        Self { value: value.to_owned(), key: format!("{unicode} COLLATE {exact}") }
    }
}

/// The type for `column_type` in `information_schema`, such as `decimal(10,2) unsigned`.
pub(super) fn parse(declared: String) -> ColumnType {
    let name = declared.split(['(', ' ']).next().unwrap_or_default().to_owned();
    let digits = argument(&declared, 0).unwrap_or(0);
    let class = match (name.as_str(), argument(&declared, 1)) {
        ("tinyint" | "smallint" | "mediumint" | "int" | "bigint", _) => Class::Integer,
        ("decimal" | "float" | "double", Some(scale)) => Class::Exact(Some(scale)),
        ("float", _) => Class::Float32,
        ("double", _) => Class::Float64,
        ("year", _) => Class::Year,
        ("bit", _) => Class::Bit,
        ("varchar", _) => Class::Text(argument(&declared, 0)),
        ("enum" | "set", _) => Class::Enum,
        ("json", _) => Class::Json { has_doubles: true },
        ("date", _) => Class::Date,
        ("time", _) => Class::Time(Resolution { digits, drops_offset: true }),
        ("datetime" | "timestamp", _) => {
            Class::Timestamp(Resolution { digits, drops_offset: false })
        }
        _ if name == "char" || name.ends_with("text") => Class::Text(None),
        _ if name.ends_with("binary") || name.ends_with("blob") => Class::Bytes,
        _ => Class::Other,
    };
    ColumnType { class, name, declared, ..ColumnType::default() }
}

pub(super) fn capacity(stored: &ColumnType) -> Capacity {
    let declared = stored.declared.as_str();
    let integer = |bits| Capacity::Integer { bits, is_unsigned: declared.contains("unsigned") };
    let length = |of: fn(usize) -> Capacity| argument(declared, 0).map_or(Capacity::Fixed, of);
    match stored.name.as_str() {
        "tinyint" => integer(8),
        "smallint" => integer(16),
        "mediumint" => integer(24),
        "int" => integer(32),
        "bigint" => integer(64),
        "decimal" => Capacity::decimal(argument(declared, 0), argument(declared, 1)),
        "float" if stored.class == Class::Float32 => Capacity::Float32,
        "char" | "varchar" => length(Capacity::Chars),
        "varbinary" => length(Capacity::Bytes),
        "tinytext" => Capacity::TextBytes(0xff),
        "text" => Capacity::TextBytes(0xffff),
        "mediumtext" => Capacity::TextBytes(0xff_ffff),
        "tinyblob" => Capacity::Bytes(0xff),
        "blob" => Capacity::Bytes(0xffff),
        "mediumblob" => Capacity::Bytes(0xff_ffff),
        "enum" | "set" => Capacity::Members,
        _ => Capacity::Fixed,
    }
}

pub(super) fn definition(
    config: &Config,
    zone: &TimeZone,
    charsets: &Charsets,
    column: &Column,
) -> Result<String, String> {
    let mut column = column.clone();
    column.bind(config, parse(new_type(config, &column)?));
    let ColumnType { class, name, declared, .. } = &column.stored;
    let charset = match class {
        Class::Text(_) if column.is_key => charsets.key.as_str(),
        Class::Text(_) | Class::Enum => charsets.value.as_str(),
        _ => "",
    };
    let mut is_required = column.is_key || column.is_required(config);
    let mut default = String::new();
    if let Some(value) = column.schema.default_value() {
        let mut literal = Vec::new();
        match value {
            Value::Bytes(bytes) if column.form == Form::Plain => {
                literal.extend(format!("x'{}'", hex::encode(bytes)).as_bytes());
            }
            _ => literal::write(config, zone, &column, value, &mut literal)?,
        }
        let literal = String::from_utf8_lossy(&literal);
        if name == "timestamp" && literal.starts_with("'1970-01-01 00:00:00") {
            // Debezium sends this for CURRENT_TIMESTAMP, and it is outside the type's range.
            is_required = column.is_key;
        } else if ["text", "blob", "json"].iter().any(|it| name.ends_with(it)) {
            // These types take only an expression.
            default = format!(" DEFAULT ({literal})");
        } else {
            default = format!(" DEFAULT {literal}");
        }
    }
    Ok(format!("{declared}{charset} {}NULL{default}", if is_required { "NOT " } else { "" }))
}

fn new_type(config: &Config, column: &Column) -> Result<String, String> {
    let (schema, is_debezium) = (&column.schema, config.is_debezium);
    let by_class = |confluents, debeziums| if is_debezium { debeziums } else { confluents };
    if let Some(name) = is_debezium.then(|| of_debezium(schema, column.is_key)).flatten() {
        return Ok(name);
    }
    let name = match (Form::for_new_column(schema, config), schema.logical(), schema.kind()) {
        (Some(Form::Days), ..) | (_, Some(Logical::Date), _) => "date",
        (Some(Form::Time(_)), ..) => "time(6)",
        (Some(Form::Timestamp(_)), ..) => "datetime(6)",
        (Some(Form::Zoned), ..) => "timestamp(6)",
        (Some(Form::ScaledDecimal(..)), ..) => return Ok(decimal(PRECISION_MAX, SCALE_MAX)),
        (Some(Form::Bits(Some(length @ ..=BITS_MAX))), ..) => return Ok(format!("bit({length})")),
        (_, Some(Logical::Decimal { scale }), _) => {
            let declared = form::precision(schema, scale, PRECISION_MAX).filter(|_| is_debezium);
            return Ok(decimal(
                declared.unwrap_or_else(|| open_precision(config, schema, scale)),
                scale,
            ));
        }
        (_, Some(Logical::Time), _) => by_class("time(3)", "time(6)"),
        (_, Some(Logical::Timestamp), _) => by_class("datetime(3)", "datetime(6)"),
        (.., Type::Int8) => "tinyint",
        (.., Type::Int16) => "smallint",
        (.., Type::Int32) => "int",
        (.., Type::Int64) => "bigint",
        (.., Type::Float32) => "float",
        (.., Type::Float64) => "double",
        (.., Type::Boolean) => by_class("tinyint", "tinyint(1)"),
        (.., Type::String) if column.is_key => return Ok(format!("varchar({KEY_CHARS})")),
        (.., Type::String) => by_class("text", "longtext"),
        (.., Type::Bytes) if column.is_key => "varbinary(1024)",
        (.., Type::Bytes) => by_class("varbinary(1024)", "longblob"),
        (.., Type::Map | Type::Array) if is_debezium => "json",
        (.., kind) => return Err(form::no_column_type(kind)),
    };
    Ok(name.to_owned())
}

/// With evolution a column leaves room for a greater scale, because it never gives up a digit.
fn open_precision(config: &Config, schema: &Schema, scale: i32) -> usize {
    let whole = declared_whole(schema).unwrap_or(0).max(MYSQL_WHOLE_DIGITS);
    let precision = usize::try_from(whole + i64::from(scale.max(0))).ok().filter(|_| config.widens);
    precision.unwrap_or(PRECISION_MAX).min(PRECISION_MAX)
}

fn decimal(precision: usize, scale: i32) -> String {
    format!("decimal({precision},{})", scale.clamp(0, SCALE_MAX))
}

/// Debezium's types whose values need no conversion.
fn of_debezium(schema: &Schema, is_key: bool) -> Option<String> {
    let allowed = schema.parameter("allowed").map(|it| members(it).join(","));
    let length_max = if is_key { KEY_CHARS } else { VARCHAR_CHARS_MAX };
    Some(match (form::debezium_name(schema), allowed, form::source_type(schema, length_max)) {
        (Some("time.Year"), ..) => "year".to_owned(),
        _ if schema.kind() != Type::String => return None,
        (Some("time.ZonedTime"), ..) => "time(6)".to_owned(),
        (Some("data.Json"), ..) if !is_key => "json".to_owned(),
        (Some("data.Enum"), Some(members), _) => format!("enum({members})"),
        (Some("data.EnumSet"), Some(members), _) => format!("set({members})"),
        (.., ("CHAR" | "BPCHAR", Some(length @ ..=KEY_CHARS))) => format!("char({length})"),
        (.., ("VARCHAR", Some(length))) => format!("varchar({length})"),
        _ => return None,
    })
}

/// The literals for Debezium's list of members, in which a backslash escapes a comma or itself.
pub(crate) fn members(allowed: &str) -> Vec<String> {
    let (mut members, mut member) = (Vec::new(), String::new());
    let mut letters = allowed.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            ',' => members.push(quote_text(&std::mem::take(&mut member))),
            '\\' => {
                member.push(letters.next_if(|next| matches!(next, ',' | '\\')).unwrap_or(letter))
            }
            _ => member.push(letter),
        }
    }
    members.push(quote_text(&member));
    members
}
