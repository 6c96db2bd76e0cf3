//! Columns from the schemas of a registry.

use crate::scalar::Outcome;
use crate::{Error, FormatSpec, Part, Registry, Times, TimesByName, derive};
use headwater_formats::framing::SchemaId;
use headwater_formats::{FormatError, Logical, Schema, Type};
use headwater_schemas::ParsedSchema;
use headwater_sql_syntax::{Column, DECIMAL_DIGITS_MAX, SqlType};
use std::collections::BTreeSet;

/// The most arrays, maps and structs that an inferred type may nest. A recursive type passes it.
const TYPE_DEPTH_MAX: usize = 24;

/// The most bytes of the inferred columns as text, roughly. A schema can use one large type on very
/// many paths, and SQL spells out each use.
const TYPE_BYTES_MAX: usize = 512 << 10;

/// The precision of a decimal whose schema names none.
const USUAL_PRECISION: u32 = 64;

/// The columns of a topic's keys or values, from the registry.
///
/// With a schema id the names keep their case. Otherwise the latest version of the topic's subject
/// counts, and the names are in upper case. A bare key is `ROWKEY`, and a bare value is `ROWVAL`.
/// The logical types are for [`FormatSpec::times`].
/// The result is `None` if the format has no registry, or if the subject does not exist.
///
/// # Errors
///
/// The registry gave no answer, the schema id is unknown, or SQL has no types for the schema.
pub fn infer_columns(
    registry: &dyn Registry,
    topic: &str,
    part: Part,
    spec: &FormatSpec,
) -> Result<Option<(Vec<Column>, TimesByName)>, Error> {
    if !spec.format.has_registry() {
        return Ok(None);
    }
    let found = match spec.schema_id {
        Some(id) => Some((id, schema_by_id(registry, &part.subject(topic), id)?)),
        None => registry.latest(&part.subject(topic))?,
    };
    let Some((id, schema)) = found else { return Ok(None) };
    let codec = codec_for(spec, id, &schema)?;
    let (schema, is_bare) = (codec.schema(), spec.unwraps(part, 1));
    let columns = columns_of(schema, part, spec, is_bare).map_err(|error| {
        Error::statement(format_args!("the schema {id} cannot supply the {part} columns: {error}"))
    })?;
    let times = columns.iter().enumerate().filter_map(|(index, Column { name, ty, .. })| {
        let times = match is_bare {
            true => Times::of(schema, ty),
            false => Times::of(&schema.field_at(index)?.schema(), ty),
        };
        Some((name.clone(), times?))
    });
    let times = times.collect();
    Ok(Some((columns, times)))
}

pub(crate) fn schema_by_id(
    registry: &dyn Registry,
    subject: &str,
    id: i32,
) -> Result<ParsedSchema, Error> {
    let unknown = || Error::statement(format_args!("the registry has no schema with the id {id}"));
    registry.schema_in(subject, SchemaId::Id(id))?.ok_or_else(unknown)
}

/// The codec of the schema `id`, which must have the format of `spec`.
pub(crate) fn codec_for(
    spec: &FormatSpec,
    id: i32,
    schema: &ParsedSchema,
) -> Result<headwater_formats::Codec, Error> {
    let (format, found) = (spec.format, schema.schema_type());
    if format.schema_type() != Some(found) {
        let reason = format!("the format is {format}, but the schema {id} has the type {found}");
        return Err(Error::Statement(reason));
    }
    derive::codec(schema, spec.full_name.as_deref())
        .map_err(|error| Error::statement(format_args!("cannot use the schema {id}: {error}")))
}

pub(crate) fn columns_of(
    schema: &Schema,
    part: Part,
    spec: &FormatSpec,
    is_bare: bool,
) -> Outcome<Vec<Column>> {
    let mut walk = Walk { keeps_case: spec.schema_id.is_some(), bytes_left: TYPE_BYTES_MAX };
    let fields = match (walk.sql_type(schema, 0)?, part) {
        (ty, Part::Key) if is_bare => vec![("ROWKEY".to_owned(), ty)],
        (ty, Part::Value) if is_bare => vec![("ROWVAL".to_owned(), ty)],
        (SqlType::Struct(fields), _) => fields,
        (ty, _) => {
            return Err(FormatError::schema(format_args!(
                "it describes {ty} and not a record; a bare value needs WRAP_SINGLE_VALUE=false"
            )));
        }
    };
    let column = |(name, ty): (String, _)| match part {
        Part::Key => Column::key(name, ty),
        Part::Value => Column::value(name, ty),
    };
    Ok(fields.into_iter().map(column).collect())
}

struct Walk {
    keeps_case: bool,
    bytes_left: usize,
}

impl Walk {
    fn sql_type(&mut self, schema: &Schema, depth: usize) -> Outcome<SqlType> {
        if depth > TYPE_DEPTH_MAX {
            return Err(FormatError::schema(format_args!(
                "the type is recursive or more than {TYPE_DEPTH_MAX} levels deep; \
                 list the columns in the statement"
            )));
        }
        self.spend(16)?;
        if let Some(ty) = scalar_type(schema) {
            return ty;
        }
        Ok(match (schema.key_schema(), schema.value_schema()) {
            (Some(key), Some(value)) => {
                SqlType::map(self.sql_type(&key, depth + 1)?, self.sql_type(&value, depth + 1)?)
            }
            (None, Some(item)) => SqlType::array(self.sql_type(&item, depth + 1)?),
            _ => SqlType::Struct(self.fields(schema, depth)?),
        })
    }

    fn fields(&mut self, schema: &Schema, depth: usize) -> Outcome<Vec<(String, SqlType)>> {
        let (mut fields, mut names) = (Vec::new(), BTreeSet::new());
        for field in schema.fields() {
            let given = field.name();
            self.spend(given.len())?;
            let name = if self.keeps_case { given.to_owned() } else { given.to_uppercase() };
            if !names.insert(name.clone()) {
                return Err(FormatError::schema(format_args!(
                    "two fields are {name} in upper case; a schema id keeps the case of names"
                )));
            }
            let ty = self.sql_type(&field.schema(), depth + 1);
            fields.push((name, ty.map_err(|error| error.in_field(given))?));
        }
        Ok(fields)
    }

    fn spend(&mut self, bytes_count: usize) -> Outcome {
        let too_large =
            || FormatError::schema("the type is too large; list the columns in the statement");
        self.bytes_left = self.bytes_left.checked_sub(bytes_count).ok_or_else(too_large)?;
        Ok(())
    }
}

/// The SQL type of a schema without parts.
pub(crate) fn scalar_type(schema: &Schema) -> Option<Outcome<SqlType>> {
    Some(Ok(match (schema.logical(), schema.kind()) {
        (Some(Logical::Decimal { scale }), _) => return Some(decimal_type(schema, scale)),
        (Some(Logical::Date), _) => SqlType::Date,
        (Some(Logical::Time), _) => SqlType::Time,
        (Some(Logical::Timestamp), _) => SqlType::Timestamp,
        (_, Type::Boolean) => SqlType::Boolean,
        (_, Type::Int8 | Type::Int16 | Type::Int32) => SqlType::Integer,
        (_, Type::Int64) => SqlType::BigInt,
        (_, Type::Float32 | Type::Float64) => SqlType::Double,
        (_, Type::String) => SqlType::String,
        (_, Type::Bytes) => SqlType::Bytes,
        _ => return None,
    }))
}

fn decimal_type(schema: &Schema, scale: i32) -> Outcome<SqlType> {
    let precision = schema.parameter(Logical::PRECISION).and_then(|text| text.parse().ok());
    let precision = precision.unwrap_or(USUAL_PRECISION);
    match u32::try_from(scale) {
        Ok(scale) if (scale.max(1)..=DECIMAL_DIGITS_MAX).contains(&precision) => {
            Ok(SqlType::Decimal { precision, scale })
        }
        _ => Err(FormatError::schema(format_args!("SQL has no DECIMAL({precision}, {scale})"))),
    }
}
