//! A table's topic and schemas, and the key and value of a row.

use crate::keys::{self, KeySchemas};
use crate::mask::Mask;
use crate::settings::Common;
use crate::{optional, required, transaction};
use bytestring::ByteString;
use headwater_connector::internal::TableSchemas;
use headwater_connector::{Data, Error};
use headwater_formats::{Schema, SchemaBuilder, Type, Value};

/// A column that the key or the value has.
pub struct Column<'a> {
    pub name: &'a str,
    pub schema: Schema,
    /// The most characters that the column can hold.
    pub length: Option<usize>,
}

/// The treatment of one column in the value.
enum Field {
    Hidden,
    Plain,
    Masked(Mask, Option<usize>),
}

pub struct Table {
    /// `schema.table`.
    pub name: ByteString,
    pub topic: ByteString,
    pub envelope: Schema,
    key: Option<(Schema, Vec<usize>)>,
    /// The schemas that the key has had, from the oldest on. It is empty until the first change.
    former_keys: Vec<Schema>,
    /// `None` if the value has each column as it is.
    fields: Option<Vec<Field>>,
    placeholder: ByteString,
}

impl Table {
    /// `key` holds places in `columns`. `source` is the schema of the database's own block in the envelope.
    pub fn new(
        (common, keys): (&Common, &KeySchemas),
        parts: [&str; 2],
        columns: &[Column<'_>],
        key: &[usize],
        source: &Schema,
    ) -> Result<Self, Error> {
        let (name, topic) = (parts.join("."), common.topic(&parts));
        let record = |last: &str| {
            SchemaBuilder::new(Type::Struct)
                .name(common.schema_names.schema(&format!("{topic}.{last}")))
        };
        let (mut row, mut fields) = (record("Value").optional(), Vec::new());
        for column in columns {
            let full_name = format!("{name}.{}", column.name);
            if common.columns.allows(&full_name) {
                let (schema, field) = masked(common, &full_name, column)?;
                row = row.field(common.field_names.field(column.name), schema);
                fields.push(field);
            } else {
                fields.push(Field::Hidden);
            }
        }
        let row = row.build().map_err(|error| Error::fatal(format!("table {name}: {error}")))?;
        let key_schema = key
            .iter()
            .filter_map(|index| columns.get(*index))
            .fold(record("Key"), |key, column| {
                key.field(common.field_names.field(column.name), column.schema.clone())
            });
        let envelope = record("Envelope")
            .version(2)
            .field("before", row.clone())
            .field("after", row)
            .field("source", source.clone())
            .field("transaction", transaction::block_schema()?)
            .field("op", required(Type::String)?)
            .field("ts_ms", optional(Type::Int64)?)
            .field("ts_us", optional(Type::Int64)?)
            .field("ts_ns", optional(Type::Int64)?)
            .build()?;
        let key = if key.is_empty() { None } else { Some((key_schema.build()?, key.to_vec())) };
        let former_keys = key.as_ref().map(|(schema, _)| keys.note(&name, schema)).transpose()?;
        Ok(Self {
            name: name.into(),
            key,
            former_keys: former_keys.unwrap_or_default(),
            topic,
            envelope,
            fields: fields.iter().any(|it| !matches!(it, Field::Plain)).then_some(fields),
            placeholder: common.placeholder.clone(),
        })
    }

    /// The schemas for a scan. `parts` are the schema or database, and the table.
    pub fn schemas(&self, parts: [&str; 2]) -> TableSchemas {
        let key = self.key.as_ref().map(|(schema, _)| schema.clone());
        TableSchemas::new(parts, key, self.envelope.clone())
    }

    /// The key of a row, which has a value for each column.
    pub fn key(&self, row: &[Value]) -> Data {
        let Some((schema, places)) = &self.key else { return Data::NULL };
        let values = places.iter().filter_map(|place| row.get(*place).cloned());
        Data::new(schema.clone(), Value::Struct(values.collect()))
    }

    /// The key under each of those schemas that can hold it.
    pub(crate) fn former_keys(&self, key: &Data) -> Vec<Data> {
        self.former_keys.iter().filter_map(|it| keys::convert(&key.value, it)).collect()
    }

    /// The row as `before` or `after`.
    pub fn value(&self, row: Vec<Value>) -> Value {
        let Some(fields) = &self.fields else { return Value::Struct(row) };
        let shown = row.into_iter().zip(fields).filter_map(|(value, field)| match field {
            Field::Hidden => None,
            Field::Plain => Some(value),
            Field::Masked(mask, length) => Some(mask.apply(value, *length, &self.placeholder)),
        });
        Value::Struct(shown.collect())
    }
}

fn masked(common: &Common, name: &str, column: &Column<'_>) -> Result<(Schema, Field), Error> {
    let schema = &column.schema;
    let is_text = schema.kind() == Type::String;
    let is_bytes = schema.kind() == Type::Bytes && schema.name().is_none();
    let (builder, mask) = match common.masks.find(name) {
        Some(mask @ Mask::Truncate(count))
            if (is_text || is_bytes)
                && schema.name().is_none()
                && column.length.is_none_or(|length| length > *count) =>
        {
            (schema.to_builder().parameter("truncateLength", count.to_string()), mask)
        }
        // JSON and XML lose their type, because a part of one is not valid.
        Some(mask @ Mask::Truncate(count))
            if schema.name().is_some_and(|it| it.ends_with(".Json") || it.ends_with(".Xml")) =>
        {
            (plain_text(schema).parameter("truncateLength", count.to_string()), mask)
        }
        None | Some(Mask::Truncate(_)) => return Ok((schema.clone(), Field::Plain)),
        Some(mask) if is_text => (plain_text(schema).parameter("masked", "true"), mask),
        Some(_) => {
            return Err(Error::fatal(format!(
                "the column {name} cannot be masked, because it is not text; put it in column.exclude.list"
            )));
        }
    };
    Ok((builder.build()?, Field::Masked(mask.clone(), column.length)))
}

fn plain_text(schema: &Schema) -> SchemaBuilder {
    let text = SchemaBuilder::new(Type::String).set_optional(schema.is_optional());
    text.default_value(schema.default_value().cloned())
}
