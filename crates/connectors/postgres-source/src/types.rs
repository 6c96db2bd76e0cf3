//! Maps PostgreSQL's types and values to those of Debezium.

use crate::settings::Config;
use crate::text;
use bytes::Bytes;
use bytestring::ByteString;
use headwater_connector::Json;
use headwater_debezium::modes::{self, BinaryMode, DecimalMode, MICROS_PER_DAY, Unit};
use headwater_debezium::{named, optional, required};
use headwater_formats::{FormatError, SchemaBuilder, Type, Value};
use std::collections::BTreeMap;

/// The longest chain of domains and arrays. A deeper type counts as unknown.
const TYPE_DEPTH_MAX: usize = 32;
/// Debezium counts a month as a twelfth of 365.25 days.
const MICROS_PER_MONTH: i128 = 2_629_800_000_000;

/// The types that the server prints as Debezium sends them.
const PLAIN: [&str; 14] = [
    "char",
    "name",
    "citext",
    "inet",
    "cidr",
    "macaddr",
    "macaddr8",
    "int4range",
    "int8range",
    "numrange",
    "daterange",
    "tsrange",
    "tstzrange",
    "isbn",
];

/// A row of `pg_type`.
#[derive(Clone, Debug)]
pub(crate) enum PgType {
    Base(String),
    Domain { base: u32, modifier: i32 },
    Array(u32),
    Enum(String),
    Other,
}

/// The types of a table's columns, and the types within those.
#[derive(Clone, Debug, Default)]
pub(crate) struct Types {
    pub by_oid: BTreeMap<u32, PgType>,
    /// The digits after the point with which the server prints money.
    pub money_digits: usize,
}

/// The way from a column's text to its value.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Kind {
    Boolean,
    Number(Type),
    Decimal {
        mode: DecimalMode,
        precision: Option<i32>,
        scale: Option<i32>,
    },
    Money {
        mode: DecimalMode,
        digits: usize,
        scale: i32,
    },
    Bits(i32),
    /// `text`, `varchar` or `char`, with its length.
    Text(Option<usize>),
    /// `char` without its trailing spaces.
    Trimmed(Option<usize>),
    Plain,
    /// A text with one of Debezium's names.
    Named(&'static str),
    /// The labels, between commas.
    Enum(String),
    Bytes(BinaryMode),
    Hstore {
        is_map: bool,
    },
    Point,
    Date(Unit),
    Time(Unit),
    Timestamp(Unit),
    ZonedTime,
    ZonedTimestamp(usize),
    Interval {
        is_text: bool,
    },
    Array(Box<Kind>),
    /// The bytes of the server's text.
    Unknown(BinaryMode),
}

impl Types {
    pub(crate) fn kind(&self, config: &Config, oid: u32, modifier: i32) -> Kind {
        self.kind_within(config, oid, modifier, TYPE_DEPTH_MAX)
    }

    pub(crate) fn is_domain(&self, oid: u32) -> bool {
        matches!(self.by_oid.get(&oid), Some(PgType::Domain { .. }))
    }

    /// Whether the type is `char(n)`, or a domain over it.
    pub(crate) fn is_padded(&self, oid: u32) -> bool {
        let base = |ty: &&PgType| match ty {
            PgType::Domain { base, .. } => self.by_oid.get(base),
            _ => None,
        };
        let mut chain = std::iter::successors(self.by_oid.get(&oid), base).take(TYPE_DEPTH_MAX);
        chain.any(|ty| matches!(ty, PgType::Base(name) if name == "bpchar"))
    }

    fn kind_within(&self, config: &Config, oid: u32, modifier: i32, depth: usize) -> Kind {
        let unknown = Kind::Unknown(config.common.binaries);
        let Some(depth) = depth.checked_sub(1) else { return unknown };
        match self.by_oid.get(&oid) {
            Some(PgType::Base(name)) => self.base(config, name, modifier).unwrap_or(unknown),
            Some(PgType::Domain { base, modifier }) => {
                self.kind_within(config, *base, *modifier, depth)
            }
            Some(PgType::Array(item)) => match self.kind_within(config, *item, modifier, depth) {
                Kind::Unknown(_) => unknown,
                item => Kind::Array(Box::new(item)),
            },
            Some(PgType::Enum(labels)) => Kind::Enum(labels.clone()),
            Some(PgType::Other) => unknown,
            // The type was dropped after the change.
            None => Kind::Plain,
        }
    }

    fn base(&self, config: &Config, name: &str, modifier: i32) -> Option<Kind> {
        let (mode, times) = (config.common.decimals, config.common.times);
        let digits = usize::try_from(modifier).map_or(6, |digits| digits.min(6));
        // The modifiers of texts and decimals count a header of four bytes.
        let size = (modifier >= 4).then(|| modifier - 4);
        let length = size.and_then(|size| size.try_into().ok());
        Some(match name {
            "bool" => Kind::Boolean,
            "int2" => Kind::Number(Type::Int16),
            "int4" => Kind::Number(Type::Int32),
            "int8" | "oid" => Kind::Number(Type::Int64),
            "float4" => Kind::Number(Type::Float32),
            "float8" => Kind::Number(Type::Float64),
            "numeric" => Kind::Decimal {
                mode,
                precision: size.map(|size| size >> 16),
                // Debezium reads the 11 bits without their sign, so -2 is 2046. The value stays the same.
                scale: size.map(|size| size & 0x7ff),
            },
            "money" => Kind::Money { mode, digits: self.money_digits, scale: config.money_scale },
            "bit" | "varbit" if modifier == 1 => Kind::Boolean,
            "bit" | "varbit" => Kind::Bits(if modifier > 0 { modifier } else { i32::MAX }),
            "bpchar" if config.trims_chars == Some(true) => Kind::Trimmed(length),
            "text" | "varchar" | "bpchar" => Kind::Text(length),
            "json" | "jsonb" => Kind::Named("data.Json"),
            "xml" => Kind::Named("data.Xml"),
            "uuid" => Kind::Named("data.Uuid"),
            "ltree" => Kind::Named("data.Ltree"),
            "tsvector" => Kind::Named("data.Tsvector"),
            "bytea" => Kind::Bytes(config.common.binaries),
            "hstore" => Kind::Hstore { is_map: config.hstore_is_map },
            "point" => Kind::Point,
            "date" => Kind::Date(times.unit(0)),
            "time" => Kind::Time(times.time_unit(digits)),
            "timestamp" => Kind::Timestamp(times.unit(digits)),
            "timetz" => Kind::ZonedTime,
            "timestamptz" => Kind::ZonedTimestamp(digits),
            "interval" => Kind::Interval { is_text: config.interval_is_text },
            _ if PLAIN.contains(&name) => Kind::Plain,
            _ => return None,
        })
    }
}

impl Kind {
    pub(crate) fn schema(&self) -> Result<SchemaBuilder, FormatError> {
        Ok(match self {
            Self::Boolean => SchemaBuilder::new(Type::Boolean),
            Self::Number(kind) => SchemaBuilder::new(*kind),
            Self::Decimal { mode, precision, scale } => mode.schema(*precision, *scale)?,
            Self::Money { mode, scale, .. } => mode.schema(None, Some(*scale))?,
            Self::Bits(length) => {
                named(Type::Bytes, "data.Bits").parameter("length", length.to_string())
            }
            Self::Text(_) | Self::Trimmed(_) | Self::Plain => SchemaBuilder::new(Type::String),
            Self::Named(name) => named(Type::String, name),
            Self::Enum(labels) => named(Type::String, "data.Enum").parameter("allowed", labels),
            Self::Bytes(mode) | Self::Unknown(mode) => mode.schema(),
            Self::Hstore { is_map: false } => named(Type::String, "data.Json"),
            Self::Hstore { is_map: true } => {
                SchemaBuilder::map(required(Type::String)?, optional(Type::String)?)
            }
            Self::Point => named(Type::Struct, "data.geometry.Point")
                .doc("Geometry (POINT)")
                .field("x", required(Type::Float64)?)
                .field("y", required(Type::Float64)?)
                .field("wkb", optional(Type::Bytes)?)
                .field("srid", optional(Type::Int32)?),
            Self::Date(unit) => unit.date_schema(),
            Self::Time(unit) => unit.time_schema(),
            Self::Timestamp(unit) => unit.timestamp_schema(),
            Self::ZonedTime => named(Type::String, "time.ZonedTime"),
            Self::ZonedTimestamp(_) => named(Type::String, "time.ZonedTimestamp"),
            Self::Interval { is_text: true } => named(Type::String, "time.Interval"),
            Self::Interval { is_text: false } => named(Type::Int64, "time.MicroDuration"),
            Self::Array(item) => {
                SchemaBuilder::array(item.schema()?.set_optional(item.may_be_null_item()).build()?)
            }
        })
    }

    fn may_be_null_item(&self) -> bool {
        !matches!(self, Self::Enum(_))
    }

    /// `None` if the schema cannot hold the value.
    pub(crate) fn value(&self, given: ByteString) -> Option<Value> {
        let it: &str = &given;
        Some(match self {
            Self::Text(_) | Self::Plain | Self::Named(_) | Self::Enum(_) => given.into(),
            Self::Trimmed(_) => given.slice_ref(it.trim_end_matches(' ')).into(),
            Self::Boolean => matches!(it, "t" | "1" | "true").into(),
            Self::Number(Type::Int16) => Value::Int16(it.parse().ok()?),
            Self::Number(Type::Int32) => Value::Int32(it.parse().ok()?),
            Self::Number(Type::Int64) => Value::Int64(it.parse().ok()?),
            Self::Number(Type::Float32) => Value::Float32(it.parse().ok()?),
            Self::Number(_) => Value::Float64(it.parse().ok()?),
            Self::Decimal { mode, scale, .. } => mode.value(it, *scale)?,
            Self::Money { mode, digits, scale } => {
                mode.value(&text::money(it, *digits), Some(*scale))?
            }
            Self::Bits(_) => Value::Bytes(text::bits(it).into()),
            Self::Bytes(mode) => mode.value(text::bytea(it)?.into()),
            Self::Unknown(mode) => mode.value(given.into_bytes()),
            Self::Hstore { is_map } => hstore(text::hstore(it)?, *is_map),
            Self::Point => point(it)?,
            Self::Date(unit) => unit.date(text::date(it)?),
            Self::Time(unit) => unit.time(text::time(it)?),
            Self::Timestamp(unit) => unit.timestamp(text::timestamp(it)?),
            Self::ZonedTime => modes::iso_time(text::zoned_time(it)?, 0).into(),
            Self::ZonedTimestamp(_) if it.ends_with("infinity") => given.into(),
            Self::ZonedTimestamp(digits) => {
                modes::iso_timestamp(text::timestamp(it)?, *digits).into()
            }
            Self::Interval { is_text } => interval(text::interval(it)?, *is_text),
            Self::Array(kind) => {
                let item = |item: Option<String>| match item {
                    Some(item) => kind.value(item.into()),
                    None => kind.may_be_null_item().then_some(Value::Null),
                };
                Value::Array(text::array(it)?.into_iter().map(item).collect::<Option<_>>()?)
            }
        })
    }

    /// The stand-in for a required column that the old row of a change lacks.
    pub(crate) fn zero(&self) -> Option<Value> {
        if let Self::ZonedTimestamp(_) = self {
            return Some(modes::iso_timestamp(0, 0).into());
        }
        self.value(ByteString::from_static(match self {
            Self::Boolean | Self::Number(_) | Self::Decimal { .. } | Self::Money { .. } => "0",
            Self::Bytes(_) => "\\x",
            Self::Point => "(0,0)",
            Self::Date(_) => "1970-01-01",
            Self::Time(_) | Self::ZonedTime => "00:00:00",
            Self::Timestamp(_) => "1970-01-01 00:00:00",
            Self::Interval { .. } => "PT0S",
            Self::Array(_) => "{}",
            _ => "",
        }))
    }

    /// The stand-in for a large value that the log lacks.
    pub(crate) fn placeholder(&self, text: &ByteString) -> Option<Value> {
        Some(match self {
            Self::Text(_) | Self::Trimmed(_) | Self::Plain | Self::Named(_) | Self::Enum(_) => {
                text.clone().into()
            }
            Self::Bytes(BinaryMode::Bytes) | Self::Unknown(BinaryMode::Bytes) | Self::Bits(_) => {
                text.as_bytes().clone().into()
            }
            Self::Bytes(_) | Self::Unknown(_) => text.clone().into(),
            Self::Hstore { is_map } => {
                hstore(vec![(text.to_string(), Some(text.to_string()))], *is_map)
            }
            Self::Array(item) => Value::Array(item.placeholder_items(text)?),
            _ => return None,
        })
    }

    /// The same for an array of this kind. An array of numbers gets one for each byte of the text.
    fn placeholder_items(&self, text: &ByteString) -> Option<Vec<Value>> {
        let schema = self.schema().and_then(SchemaBuilder::build).ok()?;
        let number = |byte: u8| match (self, schema.kind()) {
            (Self::Decimal { precision: Some(all), scale: Some(scale), .. }, Type::Bytes)
                if u32::from(byte).checked_ilog10().is_some_and(|it| it as i32 >= all - scale) =>
            {
                None
            }
            (Self::Number(_) | Self::Decimal { .. }, _) => self.value(byte.to_string().into()),
            (Self::Money { mode, scale, .. }, _) => mode.value(&byte.to_string(), Some(*scale)),
            // Connect's own dates and times have no placeholder in Debezium.
            _ if schema.logical().is_some() => None,
            (_, Type::Int32) => Some(Value::Int32(byte.into())),
            (_, Type::Int64) => Some(Value::Int64(byte.into())),
            _ => None,
        };
        match self {
            Self::Named("data.Uuid") => Some(vec![uuid_of(text).into()]),
            _ if schema.kind() == Type::String => Some(vec![text.clone().into()]),
            _ => match self.placeholder(text) {
                Some(item) => Some(vec![item]),
                None => text.bytes().map(number).collect(),
            },
        }
    }

    /// The schema's default for a column's default. As in Debezium, the call of a function gives a zero.
    pub(crate) fn default(&self, expression: &str) -> Option<Value> {
        let zero = match self {
            Self::Decimal { mode: DecimalMode::Precise, scale: None, .. } => return None,
            Self::Named("data.Json") => Some("{}".into()),
            Self::Named("data.Uuid") => Some("00000000-0000-0000-0000-000000000000".into()),
            Self::Boolean
            | Self::Number(_)
            | Self::Decimal { .. }
            | Self::Bits(_)
            | Self::Text(_)
            | Self::Trimmed(_) => self.zero(),
            Self::Date(_) | Self::Time(_) | Self::Timestamp(_) | Self::Interval { .. } => {
                self.zero()
            }
            Self::ZonedTimestamp(digits) => Some(modes::iso_timestamp(0, *digits).into()),
            Self::Enum(_) | Self::Named("data.Xml") => None,
            _ => return None,
        };
        let bare = expression.trim_start_matches('(');
        let word =
            bare.trim_start_matches(|it: char| it.is_ascii_alphanumeric() || "_.".contains(it));
        if word.starts_with('(') || bare.starts_with("CURRENT_") || bare.starts_with("LOCALTIME") {
            return zero;
        }
        let literal = match expression.strip_prefix('\'') {
            Some(quoted) => {
                // Two quotes stand for one, and a cast follows the last.
                let quoted = quoted.replace("''", "\0");
                let (inner, cast) = quoted.split_once('\'')?;
                let is_alone = !cast.contains(['\'', '\0', '|', '+', '-', '*', '/']);
                is_alone.then(|| inner.replace('\0', "'"))?
            }
            None => {
                let is_flag = expression == "true" || expression == "false";
                (is_flag || expression.parse::<f64>().is_ok()).then(|| expression.to_owned())?
            }
        };
        self.value(literal.into())
    }
}

fn hstore(pairs: Vec<(String, Option<String>)>, is_map: bool) -> Value {
    if is_map {
        return Value::Map(
            pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect(),
        );
    }
    let pair = |(key, value): (String, Option<String>)| {
        format!("{}:{}", Json::from(key), Json::from(value))
    };
    format!("{{{}}}", pairs.into_iter().map(pair).collect::<Vec<_>>().join(",")).into()
}

fn point(text: &str) -> Option<Value> {
    let (x, y) = text.strip_prefix('(')?.strip_suffix(')')?.split_once(',')?;
    let (x, y): (f64, f64) = (x.parse().ok()?, y.parse().ok()?);
    let wkb = [&[1_u8, 1, 0, 0, 0][..], &x.to_le_bytes(), &y.to_le_bytes()].concat();
    Some(Value::Struct(vec![x.into(), y.into(), Bytes::from(wkb).into(), Value::Null]))
}

fn interval(parts: [i64; 6], is_text: bool) -> Value {
    if is_text {
        let [years, months, days, hours, minutes, micros] = parts;
        let sign = if micros < 0 { "-" } else { "" };
        let (seconds, part) =
            (micros.abs() / 1_000_000, modes::fraction(micros.abs() % 1_000_000, 0));
        return format!("P{years}Y{months}M{days}DT{hours}H{minutes}M{sign}{seconds}{part}S")
            .into();
    }
    let day = i128::from(MICROS_PER_DAY);
    let units = [12 * MICROS_PER_MONTH, MICROS_PER_MONTH, day, 3_600_000_000, 60_000_000, 1];
    modes::clamp(parts.into_iter().zip(units).map(|(count, unit)| i128::from(count) * unit).sum())
        .into()
}

/// The UUID of version 3 for a text.
fn uuid_of(text: &str) -> String {
    let hash = u128::from_be_bytes(<md5::Md5 as md5::Digest>::digest(text.as_bytes()).into());
    modes::uuid(hash, 3)
}
