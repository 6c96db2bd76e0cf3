//! The types of SQL values, and the columns of streams and tables.

use std::collections::BTreeMap;
use std::fmt;

use crate::print::{Quoted, Text, list};

/// The type of a column or of an expression. The parser has replaced the names of `CREATE TYPE`.
///
/// It prints as ksqlDB prints types: `STRING`, `INTEGER`, `DECIMAL(4, 2)`, `MAP<STRING, BIGINT>`,
/// ``STRUCT<`A` INTEGER, `b` ARRAY<DOUBLE>>``.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SqlType {
    /// `BOOLEAN`.
    Boolean,
    /// `INT` or `INTEGER`: 32 bits.
    Integer,
    /// `BIGINT`: 64 bits.
    BigInt,
    /// `DOUBLE`.
    Double,
    /// `DECIMAL(precision, scale)`.
    Decimal {
        /// The number of all digits, at least 1.
        precision: u32,
        /// The number of digits after the point, at most `precision`.
        scale: u32,
    },
    /// `VARCHAR` or `STRING`.
    String,
    /// `BYTES`.
    Bytes,
    /// `TIME`: milliseconds of a day.
    Time,
    /// `DATE`: days since 1970.
    Date,
    /// `TIMESTAMP`: milliseconds since 1970.
    Timestamp,
    /// `ARRAY<element>`.
    Array(Box<SqlType>),
    /// `MAP<key, value>`.
    Map(Box<SqlType>, Box<SqlType>),
    /// `STRUCT<name type, ...>`. The names differ from each other.
    Struct(Vec<(String, SqlType)>),
}

/// The types that `CREATE TYPE` has named.
pub type Types = BTreeMap<String, SqlType>;

impl SqlType {
    /// `ARRAY<element>`.
    pub fn array(element: Self) -> Self {
        Self::Array(Box::new(element))
    }

    /// `MAP<key, value>`.
    pub fn map(key: Self, value: Self) -> Self {
        Self::Map(Box::new(key), Box::new(value))
    }

    /// Whether this is `INTEGER`, `BIGINT`, `DECIMAL` or `DOUBLE`.
    pub fn is_number(&self) -> bool {
        matches!(self, Self::Integer | Self::BigInt | Self::Decimal { .. } | Self::Double)
    }

    /// The name of the type without its parameters, such as `DECIMAL` or `ARRAY`.
    pub fn base_name(&self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::Integer => "INTEGER",
            Self::BigInt => "BIGINT",
            Self::Double => "DOUBLE",
            Self::Decimal { .. } => "DECIMAL",
            Self::String => "STRING",
            Self::Bytes => "BYTES",
            Self::Time => "TIME",
            Self::Date => "DATE",
            Self::Timestamp => "TIMESTAMP",
            Self::Array(_) => "ARRAY",
            Self::Map(..) => "MAP",
            Self::Struct(_) => "STRUCT",
        }
    }
}

impl fmt::Display for SqlType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.base_name())?;
        match self {
            Self::Decimal { precision, scale } => write!(f, "({precision}, {scale})"),
            Self::Array(element) => write!(f, "<{element}>"),
            Self::Map(key, value) => write!(f, "<{key}, {value}>"),
            Self::Struct(fields) if fields.is_empty() => f.write_str("< >"),
            Self::Struct(fields) => {
                write!(f, "<{}>", list(fields, |(name, ty), f| write!(f, "{} {ty}", Quoted(name))))
            }
            _ => Ok(()),
        }
    }
}

/// The part of a record that holds a column.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// The record's value.
    Value,
    /// The record's key: `KEY` or `PRIMARY KEY`.
    Key,
    /// All headers: `HEADERS`.
    Headers,
    /// The last header of this name: `HEADER('name')`.
    Header(String),
}

/// A column of a stream, a table or a result. It prints as ksqlDB prints it in a schema:
/// `` `ID` BIGINT KEY ``.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Column {
    /// The name, in upper case unless it was quoted.
    pub name: String,
    /// The type.
    pub ty: SqlType,
    /// The part of the record that holds it.
    pub role: Role,
}

impl Column {
    /// A column of the record's value.
    pub fn value(name: impl Into<String>, ty: SqlType) -> Self {
        Self { name: name.into(), ty, role: Role::Value }
    }

    /// A column of the record's key.
    pub fn key(name: impl Into<String>, ty: SqlType) -> Self {
        Self { name: name.into(), ty, role: Role::Key }
    }
}

impl fmt::Display for Column {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", Quoted(&self.name), self.ty)?;
        match &self.role {
            Role::Value => Ok(()),
            Role::Key => f.write_str(" KEY"),
            Role::Headers => f.write_str(" HEADERS"),
            Role::Header(name) => write!(f, " HEADER({})", Text(name)),
        }
    }
}
