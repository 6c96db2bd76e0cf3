//! The formats and their options. The catalog stores a [`FormatSpec`], so its serde names stay.

use crate::{Error, TimesByName};
use headwater_formats::{ProtobufNulls, Value};
use headwater_schemas::SchemaType;
use headwater_sql_syntax::SqlType;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The format of keys or values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Format {
    /// Plain JSON.
    Json,
    /// JSON behind the id of a JSON Schema.
    JsonSr,
    /// Avro behind a schema's id.
    Avro,
    /// Protobuf behind a schema's id.
    Protobuf,
    /// Plain Protobuf. The columns are the fields 1, 2, 3 and so on.
    ProtobufNosr,
    /// One line of CSV.
    Delimited,
    /// One column, as the serializers of Kafka's Java client write it.
    Kafka,
    /// No columns. A reader ignores the bytes, and a writer writes null.
    None,
}

impl Format {
    /// Every format.
    pub const ALL: [Self; 8] = [
        Self::Json,
        Self::JsonSr,
        Self::Avro,
        Self::Protobuf,
        Self::ProtobufNosr,
        Self::Delimited,
        Self::Kafka,
        Self::None,
    ];

    /// The format of keys if neither a statement nor a setting names one. Values have no default.
    pub const KEY_DEFAULT: Self = Self::Kafka;

    /// The name in statements.
    pub fn name(self) -> &'static str {
        match self {
            Self::Json => "JSON",
            Self::JsonSr => "JSON_SR",
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::ProtobufNosr => "PROTOBUF_NOSR",
            Self::Delimited => "DELIMITED",
            Self::Kafka => "KAFKA",
            Self::None => "NONE",
        }
    }

    /// The type of the format's schemas, if it keeps them in a registry.
    pub fn schema_type(self) -> Option<SchemaType> {
        match self {
            Self::JsonSr => Some(SchemaType::Json),
            Self::Avro => Some(SchemaType::Avro),
            Self::Protobuf => Some(SchemaType::Protobuf),
            _ => None,
        }
    }

    /// Whether the format needs a registry. Only such a format can supply columns.
    pub fn has_registry(self) -> bool {
        self.schema_type().is_some()
    }

    pub(crate) fn is_protobuf(self) -> bool {
        matches!(self, Self::Protobuf | Self::ProtobufNosr)
    }

    /// Whether the format can write a single column inside a record, or without one.
    pub(crate) fn allows_wrap(self, wrap: bool) -> bool {
        match self {
            Self::Json | Self::JsonSr | Self::Avro => true,
            Self::Protobuf | Self::ProtobufNosr => wrap,
            Self::Delimited | Self::Kafka => !wrap,
            Self::None => false,
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Format {
    type Err = Error;

    /// Reads a name in any case.
    fn from_str(name: &str) -> Result<Self, Error> {
        Self::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name)).ok_or_else(|| {
            let known = Self::ALL.map(Self::name).join(", ");
            Error::statement(format_args!("there is no format '{name}'; the formats are {known}"))
        })
    }
}

/// The key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl Part {
    /// The registry's subject for this part of the records of `topic`.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{self}")
    }

    /// The start of this part's properties in a WITH clause: `KEY` or `VALUE`.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::Key => "KEY",
            Self::Value => "VALUE",
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key => "key",
            Self::Value => "value",
        })
    }
}

/// How Protobuf carries the null of a number, a boolean, a string or bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum NullForm {
    /// The field has the label `optional`.
    Optional,
    /// The field is one of Google's wrappers.
    Wrapper,
}

/// A format with its options, for the keys or the values of one stream or table.
#[derive(Clone, Debug, Eq, Serialize, Deserialize)]
pub struct FormatSpec {
    /// The format.
    pub format: Format,
    /// `WRAP_SINGLE_VALUE`. Keys leave it unset. See [`unwraps`](Self::unwraps).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wrap: Option<bool>,
    /// The delimiter of DELIMITED. The default is a comma.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delimiter: Option<char>,
    /// The schema that supplies the columns and that writers use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_id: Option<i32>,
    /// The full name of the Avro record or of the Protobuf message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full_name: Option<String>,
    /// Protobuf's form of nulls. Without one, a null becomes zero, false or empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nulls: Option<NullForm>,
    /// The logical types of the columns that hold times in integers or texts.
    #[serde(default, skip_serializing_if = "TimesByName::is_empty")]
    pub times: TimesByName,
}

/// The logical types do not count, because they do not change the body of a record.
impl PartialEq for FormatSpec {
    fn eq(&self, other: &Self) -> bool {
        let Self { format, wrap, delimiter, schema_id, full_name, nulls, times: _ } = other;
        (self.format, self.wrap, self.delimiter, self.schema_id, &self.full_name, self.nulls)
            == (*format, *wrap, *delimiter, *schema_id, full_name, *nulls)
    }
}

impl FormatSpec {
    /// The names that [`set`](Self::set) takes. A WITH clause has `KEY_` or `VALUE_` before each.
    pub const OPTIONS: [&str; 4] =
        ["DELIMITER", "SCHEMA_ID", "SCHEMA_FULL_NAME", "PROTOBUF_NULLABLE_REPRESENTATION"];

    /// The format without options.
    pub fn new(format: Format) -> Self {
        Self {
            format,
            wrap: None,
            delimiter: None,
            schema_id: None,
            full_name: None,
            nulls: None,
            times: TimesByName::new(),
        }
    }

    /// The spec that a sink takes from its source. `format` is the format that the sink names.
    /// The sink keeps the delimiter and the form of nulls, unless it names another format.
    pub fn for_sink(&self, format: Option<Format>) -> Self {
        match format {
            Some(format) if format != self.format => Self::new(format),
            _ => Self { delimiter: self.delimiter, nulls: self.nulls, ..Self::new(self.format) },
        }
    }

    /// Sets one of the [`OPTIONS`](Self::OPTIONS) from its text.
    ///
    /// # Errors
    ///
    /// The text is not valid, or the format has no such option.
    pub fn set(&mut self, part: Part, option: &str, text: &str) -> Result<(), Error> {
        let (prefix, format) = (part.prefix(), self.format);
        let expected = |what: &str| {
            Error::statement(format_args!("{prefix}_{option} must be {what}, not '{text}'"))
        };
        match option {
            "DELIMITER" if format == Format::Delimited => {
                let what = "TAB, SPACE, or one character other than a quote or white space";
                self.delimiter = Some(delimiter(text).ok_or_else(|| expected(what))?);
            }
            "SCHEMA_ID" if format.has_registry() => {
                self.schema_id = Some(text.parse().map_err(|_| expected("an integer"))?);
            }
            "SCHEMA_FULL_NAME" if format.has_registry() || format.is_protobuf() => {
                let name = Some(text.trim()).filter(|name| !name.is_empty());
                self.full_name = Some(name.ok_or_else(|| expected("a name"))?.to_owned());
            }
            "PROTOBUF_NULLABLE_REPRESENTATION" if format.is_protobuf() => {
                self.nulls = Some(match &*text.to_ascii_uppercase() {
                    "OPTIONAL" => NullForm::Optional,
                    "WRAPPER" => NullForm::Wrapper,
                    _ => return Err(expected("OPTIONAL or WRAPPER")),
                });
            }
            _ => {
                let reason = format!("{prefix}_{option} does not apply to the format {format}");
                return Err(Error::Statement(reason));
            }
        }
        Ok(())
    }

    /// Applies the setting `ksql.persistence.wrap.single.values` to the spec of values. It counts
    /// only for a single column, if the statement is silent and the format has the choice.
    pub fn apply_wrap_setting(&mut self, setting: Option<bool>, columns_count: usize) {
        if self.wrap.is_none() && columns_count == 1 {
            self.wrap = setting.filter(|wrap| self.format.allows_wrap(*wrap));
        }
    }

    /// Whether a record holds the one column's value itself, without a struct around it. By
    /// default a key does so where the format can, and a value does so only where it must.
    pub fn unwraps(&self, part: Part, columns_count: usize) -> bool {
        let default = part == Part::Value && self.format.allows_wrap(true);
        columns_count == 1 && self.format.allows_wrap(false) && !self.wrap.unwrap_or(default)
    }

    /// Changes `value` to the value that a reader finds after a write. Only Protobuf changes
    /// anything: a null list is empty, and without a form of nulls a null scalar is zero.
    pub fn fill_nulls(&self, value: &mut Value, ty: &SqlType) {
        match (&mut *value, ty) {
            _ if !self.format.is_protobuf() => {}
            (Value::Null, SqlType::Array(_)) => *value = Value::Array(Vec::new()),
            (Value::Null, SqlType::Map(..)) => *value = Value::Map(Vec::new()),
            (Value::Null, _) if self.nulls.is_none() => *value = zero(ty),
            (Value::Array(items), SqlType::Array(ty)) => {
                items.iter_mut().for_each(|item| self.fill_nulls(item, ty));
            }
            (Value::Map(entries), SqlType::Map(_, ty)) => {
                entries.iter_mut().for_each(|(_, value)| self.fill_nulls(value, ty));
            }
            (Value::Struct(values), SqlType::Struct(fields)) => {
                values.iter_mut().zip(fields).for_each(|(it, (_, ty))| self.fill_nulls(it, ty));
            }
            _ => {}
        }
    }

    pub(crate) fn protobuf_nulls(&self) -> ProtobufNulls {
        match self.nulls {
            None => ProtobufNulls::Zero,
            Some(NullForm::Optional) => ProtobufNulls::Optional,
            Some(NullForm::Wrapper) => ProtobufNulls::Wrapper,
        }
    }
}

/// Protobuf's value of a missing field. The other types are messages, which can be null.
fn zero(ty: &SqlType) -> Value {
    match ty {
        SqlType::Boolean => Value::Boolean(false),
        SqlType::Integer => Value::Int32(0),
        SqlType::BigInt => Value::Int64(0),
        SqlType::Double => Value::Float64(0.0),
        SqlType::String => "".into(),
        SqlType::Bytes => Value::Bytes(bytes::Bytes::new()),
        _ => Value::Null,
    }
}

fn delimiter(text: &str) -> Option<char> {
    match text {
        "TAB" => Some('\t'),
        "SPACE" => Some(' '),
        _ => text.parse().ok().filter(|it: &char| !it.is_whitespace() && *it != '"'),
    }
}
