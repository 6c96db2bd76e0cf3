//! Infers the schema of a document by the rules of MongoDB's own connector.

use crate::elements::each_field;
use headwater_connector::Error;
use headwater_formats::limits::SCHEMA_DEPTH_MAX;
use headwater_formats::{Decimal, FormatError, Schema, SchemaBuilder, Type};
use headwater_mongodb::server::malformed;
use mongodb::bson::{Decimal128, RawBsonRef, RawDocument};
use std::collections::BTreeMap;

/// The name of a document's own schema.
const ROOT: &str = "default";

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shape {
    /// Null fits each other shape, and is a string alone.
    Unknown,
    Boolean,
    Int32,
    Int64,
    Double,
    /// With its scale.
    Decimal(i32),
    Timestamp,
    Bytes,
    /// All other types, and the items of an array that differ in type.
    String,
    Array(Box<Shape>),
    Struct(BTreeMap<String, Shape>),
}

impl Shape {
    pub fn of(value: RawBsonRef<'_>, depth: usize) -> Result<Self, Error> {
        if depth > SCHEMA_DEPTH_MAX {
            return Err(Error::fatal(format!(
                "a document has more than {SCHEMA_DEPTH_MAX} levels, which no schema can have: use the format json"
            )));
        }
        Ok(match value {
            RawBsonRef::Null => Self::Unknown,
            RawBsonRef::Boolean(_) => Self::Boolean,
            RawBsonRef::Int32(_) => Self::Int32,
            RawBsonRef::Int64(_) => Self::Int64,
            RawBsonRef::Double(_) => Self::Double,
            RawBsonRef::Decimal128(number) => {
                decimal(number).map_or(Self::String, |it| Self::Decimal(it.scale()))
            }
            RawBsonRef::DateTime(_) | RawBsonRef::Timestamp(_) => Self::Timestamp,
            RawBsonRef::Binary(_) => Self::Bytes,
            RawBsonRef::Array(items) => {
                let items = RawDocument::from_bytes(items.as_bytes()).map_err(malformed)?;
                let mut all = Self::Unknown;
                each_field(items, |_, item| Self::of(item, depth + 1).map(|it| all.widen(it)))?;
                Self::Array(all.into())
            }
            RawBsonRef::Document(document) => {
                let mut fields = BTreeMap::new();
                each_field(document, |name, value| {
                    Self::of(value, depth + 1).map(|it| drop(fields.insert(name.to_owned(), it)))
                })?;
                Self::Struct(fields)
            }
            _ => Self::String,
        })
    }

    fn widen(&mut self, other: Self) {
        match (self, other) {
            (_, Self::Unknown) => {}
            (Self::Array(own), Self::Array(other)) => own.widen(*other),
            (Self::Struct(own), Self::Struct(other)) => {
                for (name, shape) in other {
                    own.entry(name).or_insert(Self::Unknown).widen(shape);
                }
            }
            (own @ Self::Unknown, other) => *own = other,
            (own, other) if *own == other => {}
            (own, _) => *own = Self::String,
        }
    }

    pub fn root(&self) -> Result<Schema, Error> {
        Ok(self.schema(ROOT)?.build()?)
    }

    /// A struct or an array has its path as its name. `_id` comes first.
    fn schema(&self, path: &str) -> Result<SchemaBuilder, FormatError> {
        Ok(match self {
            Self::Unknown | Self::String => SchemaBuilder::new(Type::String),
            Self::Boolean => SchemaBuilder::new(Type::Boolean),
            Self::Int32 => SchemaBuilder::new(Type::Int32),
            Self::Int64 => SchemaBuilder::new(Type::Int64),
            Self::Double => SchemaBuilder::new(Type::Float64),
            Self::Decimal(scale) => SchemaBuilder::decimal(*scale),
            Self::Timestamp => SchemaBuilder::timestamp(),
            Self::Bytes => SchemaBuilder::new(Type::Bytes),
            Self::Array(items) => {
                SchemaBuilder::array(items.schema(path)?.optional().build()?).name(path)
            }
            Self::Struct(fields) => {
                let mut builder = SchemaBuilder::new(Type::Struct).name(path);
                let others = fields.iter().filter(|(name, _)| *name != "_id");
                for (name, shape) in fields.get_key_value("_id").into_iter().chain(others) {
                    let is_top = path == ROOT || name == "_id";
                    let path = if is_top { name.clone() } else { format!("{path}_{name}") };
                    builder = builder.field(name, shape.schema(&path)?.optional().build()?);
                }
                builder
            }
        })
    }
}

/// NaN and the infinities have no such form.
pub(super) fn decimal(number: Decimal128) -> Option<Decimal> {
    let text = number.to_string();
    let (digits, exponent) = text.split_once('E').unwrap_or((&text, "0"));
    let places = digits.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    let scale = i32::try_from(places).ok()? - exponent.parse::<i32>().ok()?;
    Decimal::new(digits.replace('.', "").parse().ok()?, scale).ok()
}
