//! The definition of a stream or a table. The catalog stores it, so its serde names stay.

use crate::runtime::refusal;
use crate::{Cdc, GeneratedKey};
use headwater_formats::Value;
use headwater_sql_expr::TimePattern;
use headwater_sql_formats::{FormatSpec, Layout, Part, Times, TimesByName};
use headwater_sql_syntax::{Column, Identifier, Role, SourceKind, SqlError, SqlType};
use serde::{Deserialize, Serialize};

/// The most columns of a stream, a table or a result.
pub(crate) const COLUMNS_MAX: usize = 2_000;

/// A stream or a table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Source {
    /// The name, in upper case unless it was quoted.
    pub name: String,
    /// Stream or table.
    #[serde(with = "Kind")]
    pub kind: SourceKind,
    /// The keys, and then the values and headers in their order.
    #[serde(with = "columns")]
    pub columns: Vec<Column>,
    /// The topic.
    pub topic: String,
    /// The format of keys.
    pub key_format: FormatSpec,
    /// The format of values.
    pub value_format: FormatSpec,
    /// The windows of the keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<Windowing>,
    /// The column that replaces the timestamp of a record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<TimeColumn>,
    /// `CREATE SOURCE`: no statement writes to it.
    pub read_only: bool,
    /// The statement that made it.
    pub sql: String,
    /// The meaning of the key column, if a view has generated it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generated_key: Option<GeneratedKey>,
    /// The form of the records, if `CREATE TABLES` has made it. An older release refuses a record with this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cdc: Option<Cdc>,
}

/// The windows in the keys of a topic. A key's bytes end with the start of its window. In a session,
/// the end comes before the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Windowing {
    /// Windows that follow each other.
    Tumbling {
        /// The length of a window.
        size_ms: i64,
    },
    /// Windows that overlap.
    Hopping {
        /// The length of a window.
        size_ms: i64,
    },
    /// Windows that a silence ends.
    Session,
}

/// The properties `TIMESTAMP` and `TIMESTAMP_FORMAT`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeColumn {
    /// The name of the column.
    pub column: String,
    /// The pattern of a text column.
    pub format: Option<String>,
}

impl Windowing {
    /// The name in statements.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tumbling { .. } => "TUMBLING",
            Self::Hopping { .. } => "HOPPING",
            Self::Session => "SESSION",
        }
    }

    /// The length of a window. Sessions have none.
    pub fn size_ms(self) -> Option<i64> {
        match self {
            Self::Tumbling { size_ms } | Self::Hopping { size_ms } => Some(size_ms),
            Self::Session => None,
        }
    }

    /// Takes the start and the end of the window from the end of a key.
    pub fn take_from(self, key: &mut &[u8]) -> Option<(i64, i64)> {
        let mut take = || {
            let (rest, time) = key.split_last_chunk()?;
            *key = rest;
            Some(i64::from_be_bytes(*time))
        };
        let start = take()?;
        Some((start, self.size_ms().map(|size| start.saturating_add(size)).or_else(take)?))
    }
}

impl Source {
    /// The columns of the key or of the value. Headers belong to neither.
    pub fn part(&self, part: Part) -> Vec<Column> {
        let role = if part == Part::Key { Role::Key } else { Role::Value };
        self.columns.iter().filter(|column| column.role == role).cloned().collect()
    }

    /// The format of the key or of the value.
    pub fn format(&self, part: Part) -> &FormatSpec {
        if part == Part::Key { &self.key_format } else { &self.value_format }
    }

    /// Lends the layout of the key or of the value.
    pub fn with_layout<T>(&self, part: Part, with: impl FnOnce(Layout<'_>) -> T) -> T {
        let (topic, spec) = (self.topic.as_str(), self.format(part));
        with(Layout { topic, part, spec, columns: &self.part(part) })
    }

    /// Takes the logical types of those among `columns` that this source has too.
    pub(crate) fn set_times(&mut self, part: Part, columns: &[Column], mut times: TimesByName) {
        times.retain(|name, _| {
            columns.iter().any(|it| it.name == *name && self.columns.contains(it))
        });
        match part {
            Part::Key => self.key_format.times.extend(times),
            Part::Value => self.value_format.times.extend(times),
        }
    }

    pub(crate) fn keys_count(&self) -> usize {
        self.columns.iter().filter(|column| column.role == Role::Key).count()
    }

    /// "the stream ORDERS", for messages.
    pub(crate) fn title(&self) -> String {
        format!("the {} {}", noun(self.kind), Identifier(&self.name))
    }

    /// Checks that the formats can hold the columns, and that the timestamp column is valid.
    pub(crate) fn check(&self) -> Result<(), SqlError> {
        if self.columns.len() > COLUMNS_MAX {
            return Err(too_many_columns());
        }
        for part in [Part::Key, Part::Value] {
            self.with_layout(part, |layout| layout.check()).map_err(refusal)?;
        }
        self.clock().map(drop)
    }

    pub(crate) fn clock(&self) -> Result<Option<Clock>, SqlError> {
        let Some(TimeColumn { column: name, format }) = &self.timestamp else { return Ok(None) };
        let refuse =
            |rest: &str| SqlError::new(format!("the TIMESTAMP column {} {rest}", Identifier(name)));
        let found = self.columns.iter().enumerate().find(|(_, column)| column.name == *name);
        let (index, column) = found.ok_or_else(|| {
            refuse("does not exist").suggest(name, self.columns.iter().map(|it| &it.name))
        })?;
        let pattern = match (&column.ty, format) {
            (SqlType::BigInt | SqlType::Timestamp, None) => None,
            (SqlType::String, Some(format)) => {
                Some(TimePattern::new(format).map_err(|reason| {
                    SqlError::new(format!("TIMESTAMP_FORMAT is not valid: {reason}"))
                })?)
            }
            (SqlType::String, None) => return Err(refuse("is a text and needs TIMESTAMP_FORMAT")),
            (SqlType::BigInt | SqlType::Timestamp, Some(_)) => {
                return Err(refuse("is no text, so it takes no TIMESTAMP_FORMAT"));
            }
            (ty, _) => {
                return Err(refuse(&format!("must be BIGINT, TIMESTAMP or STRING, not {ty}")));
            }
        };
        let part = if column.role == Role::Key { Part::Key } else { Part::Value };
        let meaning = self.format(part).times.get(name).and_then(Times::meaning);
        Ok(Some(Clock { index, pattern, units_per_ms: meaning.map_or(1, |(_, count)| count) }))
    }
}

pub(crate) fn noun(kind: SourceKind) -> &'static str {
    if kind == SourceKind::Stream { "stream" } else { "table" }
}

pub(crate) fn too_many_columns() -> SqlError {
    SqlError::new(format!("a stream, a table or a result may have at most {COLUMNS_MAX} columns"))
}

/// Columns as a statement declares them.
pub(crate) fn columns_text(columns: &[Column]) -> String {
    columns.iter().map(Column::to_string).collect::<Vec<_>>().join(", ")
}

/// Takes the time of a row from its timestamp column.
pub(crate) struct Clock {
    /// The place of the column in its source.
    pub index: usize,
    pattern: Option<TimePattern>,
    units_per_ms: i64,
}

impl Clock {
    pub fn time(&self, value: Option<&Value>) -> Result<i64, String> {
        match (value, &self.pattern) {
            (Some(Value::Int64(time) | Value::Timestamp(time)), _) => {
                checked_time(time.div_euclid(self.units_per_ms))
            }
            (Some(Value::String(text)), Some(pattern)) => checked_time(pattern.parse_millis(text)?),
            _ => Err("the timestamp column is NULL".to_owned()),
        }
    }
}

pub(crate) fn checked_time(time: i64) -> Result<i64, String> {
    if time < 0 { Err(format!("the timestamp {time} is negative")) } else { Ok(time) }
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "SourceKind", rename_all = "SCREAMING_SNAKE_CASE")]
enum Kind {
    Stream,
    Table,
}

/// The catalog holds columns as SQL.
mod columns {
    use headwater_sql_syntax::{Column, Types, parse_columns};
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub fn serialize<S: Serializer>(columns: &[Column], out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(&super::columns_text(columns))
    }

    pub fn deserialize<'a, D: Deserializer<'a>>(input: D) -> Result<Vec<Column>, D::Error> {
        parse_columns(&String::deserialize(input)?, &Types::new()).map_err(D::Error::custom)
    }
}
