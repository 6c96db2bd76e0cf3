//! The schema of columns in a format. Names and forms follow ksqlDB's, so that a subject which
//! ksqlDB has written accepts the schema.

use crate::scalar::Outcome;
use crate::{Error, Format, Layout, Part, Times};
use headwater_formats::{Codec, Logical, ProtobufNulls, Schema, SchemaBuilder, Type, schema_text};
use headwater_schemas::{ParsedSchema, SchemaType};
use headwater_sql_syntax::SqlType;

const AVRO_NAMESPACE: &str = "io.confluent.ksql.avro_schemas";

impl Layout<'_> {
    /// The schema that the columns have in this format. It ignores the schema id. A format without
    /// schemas has none, and so has a layout without columns.
    ///
    /// # Errors
    ///
    /// The format cannot express a name or a type.
    pub fn schema(&self) -> Result<Option<ParsedSchema>, Error> {
        let format = self.spec.format;
        let schema_type = format.is_protobuf().then_some(SchemaType::Protobuf);
        let Some(schema_type) = schema_type.or(format.schema_type()) else { return Ok(None) };
        if self.columns.is_empty() {
            return Ok(None);
        }
        let parsed = self.connect_schema().and_then(|schema| {
            let text = match schema_type {
                SchemaType::Protobuf => self.spec.protobuf_nulls().schema_text(&schema)?,
                _ => schema_text(&schema, schema_type)?.0,
            };
            Ok(ParsedSchema::parse(schema_type, &text, &[])?)
        });
        parsed.map(Some).map_err(|error| {
            let part = self.part;
            Error::statement(format_args!("{format} cannot hold the {part} columns: {error}"))
        })
    }

    /// Connect's schema of the whole key or value.
    pub(crate) fn connect_schema(&self) -> Outcome<Schema> {
        let format = self.spec.format;
        let name = self.spec.full_name.clone().or_else(|| self.avro_name());
        // Protobuf has no place for the logical type of a number.
        let times = (!format.is_protobuf()).then(|| Times::Fields(self.spec.times.clone()));
        let root = match self.columns.first().filter(|_| self.bare_type().is_some()) {
            Some(column) => {
                let times = times.as_ref().and_then(|times| times.field(&column.name));
                builder(&column.ty, times, name.as_deref(), format)?
                    .set_optional(format != Format::Avro)
            }
            None => {
                let fields = self.columns.iter().map(|it| (it.name.clone(), it.ty.clone()));
                builder(
                    &SqlType::Struct(fields.collect()),
                    times.as_ref(),
                    name.as_deref(),
                    format,
                )?
            }
        };
        root.build()
    }

    /// Only Avro needs a name for each record. The keys of the topic `per_city` are `PerCityKey`.
    fn avro_name(&self) -> Option<String> {
        let words = self.topic.split(|it: char| !it.is_ascii_alphanumeric());
        let words = words.filter_map(|word| word.split_at_checked(1));
        let stem: String = words.map(|(a, b)| a.to_uppercase() + &b.to_lowercase()).collect();
        let stem = stem.trim_start_matches(|it: char| it.is_ascii_digit());
        (self.spec.format == Format::Avro).then(|| match self.part {
            Part::Key => format!("{AVRO_NAMESPACE}.{stem}Key"),
            Part::Value => format!("{AVRO_NAMESPACE}.KsqlDataSourceSchema"),
        })
    }
}

/// Connect's schema of a type without parts.
pub(crate) fn scalar_schema(ty: &SqlType) -> Outcome<Schema> {
    builder(ty, None, None, Format::Json)?.build()
}

/// In Avro the name of a nested record is the path to it. Other formats name only the root.
fn builder(
    ty: &SqlType,
    times: Option<&Times>,
    name: Option<&str>,
    format: Format,
) -> Outcome<SchemaBuilder> {
    let is_avro = format == Format::Avro;
    let part = |ty, times, step: &str| {
        let name = name.filter(|_| is_avro).map(|name| format!("{name}{step}"));
        builder(ty, times, name.as_deref(), format).map(SchemaBuilder::optional)
    };
    let named = |builder| name.into_iter().fold(builder, SchemaBuilder::name);
    let marked =
        |kind| times.into_iter().fold(SchemaBuilder::new(kind), |it, times| times.mark(it));
    Ok(match ty {
        SqlType::Boolean => SchemaBuilder::new(Type::Boolean),
        SqlType::Integer => marked(Type::Int32),
        SqlType::BigInt => marked(Type::Int64),
        SqlType::Double => SchemaBuilder::new(Type::Float64),
        SqlType::String => marked(Type::String),
        SqlType::Bytes => SchemaBuilder::new(Type::Bytes),
        SqlType::Time => SchemaBuilder::time(),
        SqlType::Date => SchemaBuilder::date(),
        SqlType::Timestamp => SchemaBuilder::timestamp(),
        SqlType::Decimal { precision, scale } => {
            SchemaBuilder::decimal((*scale).try_into().unwrap_or(i32::MAX))
                .parameter(Logical::PRECISION, precision.to_string())
        }
        SqlType::Array(item) => SchemaBuilder::array(part(item, times, "")?.build()?),
        SqlType::Map(key, value) => {
            // With an optional key, Avro's map is an array of entries.
            let key = part(key, None, "_MapKey")?.set_optional(is_avro).build()?;
            named(SchemaBuilder::map(key, part(value, None, "_MapValue")?.build()?))
        }
        SqlType::Struct(fields) => {
            let mut record = named(SchemaBuilder::new(Type::Struct));
            for (field, ty) in fields {
                let times = times.and_then(|times| times.field(field));
                let field = if is_avro { field.replace(['.', '-'], "_") } else { field.clone() };
                let schema = part(ty, times, &format!("_{field}"))?.build()?;
                record = record.field(field, schema);
            }
            record
        }
    })
}

/// The codec of a schema. `full_name` picks the message of a Protobuf file.
pub(crate) fn codec(schema: &ParsedSchema, full_name: Option<&str>) -> Outcome<Codec> {
    match full_name.filter(|_| schema.schema_type() == SchemaType::Protobuf) {
        Some(name) => codec_at(schema, Codec::with_message(schema, name)?.indexes().unwrap_or(&[])),
        None => codec_at(schema, &[]),
    }
}

/// The codec of a schema, for the message indexes of a record. Google's wrappers are plain values.
pub(crate) fn codec_at(schema: &ParsedSchema, indexes: &[u32]) -> Outcome<Codec> {
    match schema.schema_type() {
        SchemaType::Protobuf => Codec::with_protobuf_nulls(schema, indexes, ProtobufNulls::Wrapper),
        _ => Codec::new(schema),
    }
}
