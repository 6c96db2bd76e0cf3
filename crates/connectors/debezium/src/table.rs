//! A table's topic and schemas, and the key and value of a row.

use crate::hiding::{check_key_column, exposed_key};
use crate::keys::{self, KeySchemas};
use crate::mask::{Mask, can_truncate};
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

/// A truncation to so many characters or more bounds a record's size and is no mask, so a key stays whole under it.
const SIZE_LIMIT_CHARS_MIN: usize = 255;

/// The treatment of one column in the value or the key.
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
    /// The key's schema, and the place and the treatment of each of its columns.
    key: Option<(Schema, Vec<(usize, Field)>)>,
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
        let (mut key_schema, mut key_fields) = (record("Key"), Vec::new());
        for (place, column) in key.iter().filter_map(|place| Some((*place, columns.get(*place)?))) {
            let (schema, field) =
                masked_in_key(common, &format!("{name}.{}", column.name), column)?;
            key_schema = key_schema.field(common.field_names.field(column.name), schema);
            key_fields.push((place, field));
        }
        for (place, column) in columns.iter().enumerate() {
            let full_name = format!("{name}.{}", column.name);
            if common.columns.allows(&full_name) {
                let (schema, mut field) = masked(common, &full_name, column)?;
                // A sink may take its key from the value, so both have the whole hash.
                if let Field::Masked(_, length) = &mut field
                    && key.contains(&place)
                {
                    *length = None;
                }
                row = row.field(common.field_names.field(column.name), schema);
                fields.push(field);
            } else {
                fields.push(Field::Hidden);
            }
        }
        let row = row.build().map_err(|error| Error::fatal(format!("table {name}: {error}")))?;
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
        let key = if key.is_empty() { None } else { Some((key_schema.build()?, key_fields)) };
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
        let Some((schema, fields)) = &self.key else { return Data::NULL };
        let values =
            fields.iter().filter_map(|(place, field)| self.show(row.get(*place)?.clone(), field));
        Data::new(schema.clone(), Value::Struct(values.collect()))
    }

    /// The key under each of those schemas that can hold it.
    pub(crate) fn former_keys(&self, key: &Data) -> Vec<Data> {
        self.former_keys.iter().filter_map(|it| keys::convert(&key.value, it)).collect()
    }

    /// The row as `before` or `after`.
    pub fn value(&self, row: Vec<Value>) -> Value {
        let Some(fields) = &self.fields else { return Value::Struct(row) };
        let shown =
            row.into_iter().zip(fields).filter_map(|(value, field)| self.show(value, field));
        Value::Struct(shown.collect())
    }

    fn show(&self, value: Value, field: &Field) -> Option<Value> {
        match field {
            Field::Hidden => None,
            Field::Plain => Some(value),
            Field::Masked(mask, length) => Some(mask.apply(value, *length, &self.placeholder)),
        }
    }
}

/// Only a whole hash hides a column of the key and still tells the rows apart.
fn masked_in_key(
    common: &Common,
    name: &str,
    column: &Column<'_>,
) -> Result<(Schema, Field), Error> {
    check_key_column(common, name)?;
    match common.masks.find(name) {
        Some(mask @ Mask::Hash { .. }) if column.schema.kind() == Type::String => {
            Ok((plain_text(&column.schema).build()?, Field::Masked(mask.clone(), None)))
        }
        Some(Mask::Hash { .. }) => Err(Error::fatal(format!(
            "the column {name} of the key cannot be hashed, because it is not text: choose another key with \
             message.key.columns, and put the column in column.exclude.list"
        ))),
        Some(Mask::Truncate(count)) if *count < SIZE_LIMIT_CHARS_MIN && is_cut(column, *count) => {
            Err(exposed_key(name, "is truncated"))
        }
        _ => Ok((column.schema.clone(), Field::Plain)),
    }
}

fn is_cut(column: &Column<'_>, count: usize) -> bool {
    can_truncate(&column.schema) && column.length.is_none_or(|length| length > count)
}

fn masked(common: &Common, name: &str, column: &Column<'_>) -> Result<(Schema, Field), Error> {
    let schema = &column.schema;
    let is_text = schema.kind() == Type::String;
    let (builder, mask) = match common.masks.find(name) {
        Some(mask @ Mask::Truncate(count)) if is_cut(column, *count) => {
            // JSON and XML lose their type, because a part of one is not valid.
            let builder =
                if schema.name().is_some() { plain_text(schema) } else { schema.to_builder() };
            (builder.parameter("truncateLength", count.to_string()), mask)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::envelope::{Change, Emitter, Image};
    use crate::settings::COMMON;
    use headwater_connector::Settings;

    const HASH: &str = "column.mask.hash.v2.SHA-256.with.salt.pepper";

    fn describe(given: &[(&str, &str)], kind: Type) -> (Common, Result<Table, Error>) {
        let given = given.iter().chain(&[("topic.prefix", "shop")]);
        let given = given.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let common = Common::new(&Settings::parse(COMMON, &given).unwrap()).unwrap();
        let columns = [Column { name: "mail", schema: required(kind).unwrap(), length: Some(8) }];
        let source = optional(Type::String).unwrap();
        let table =
            Table::new((&common, &KeySchemas::default()), ["s", "t"], &columns, &[0], &source);
        (common, table)
    }

    #[test]
    fn a_hashed_key_is_whole_and_in_no_part_of_a_record() {
        let (common, table) = describe(&[(HASH, "s.t.mail")], Type::String);
        let table = table.unwrap();
        let row = |mail: &str| Image {
            key: Some(table.key(&[mail.into()])),
            value: table.value(vec![mail.into()]),
        };
        let Image { key, value } = row("marker-a");
        assert_eq!(key.unwrap().value, value);
        assert!(matches!(value, Value::Struct(it) if it[0].as_str().unwrap().len() == 64));
        let mut emitter = Emitter::new(&common, "test").unwrap();
        emitter.change(
            &table,
            Change::Update(Some(row("marker-a")), row("marker-b")),
            Value::Null,
            None,
        );
        assert_eq!(emitter.records.len(), 3, "a delete, its tombstone and an insert");
        assert!(!format!("{:?}", emitter.records).contains("marker"));
    }

    #[test]
    fn a_size_limit_leaves_a_key_of_any_length_whole() {
        let column = Column { name: "id", schema: required(Type::String).unwrap(), length: None };
        for (count, is_accepted) in [(254, false), (255, true)] {
            let name = format!("column.truncate.to.{count}.chars");
            let (common, _) = describe(&[(&name, ".*")], Type::String);
            let field = masked_in_key(&common, "s.t.id", &column);
            assert_eq!(matches!(field, Ok((_, Field::Plain))), is_accepted, "{count}");
        }
    }

    #[test]
    fn a_key_that_cannot_be_hidden_is_refused() {
        let excluded = ("column.exclude.list", "s.t.mail");
        for (given, kind, is_refused) in [
            (&[("column.mask.with.8.chars", "s.t.mail")][..], Type::String, true),
            (&[("column.truncate.to.7.chars", "s.t.mail")], Type::String, true),
            (&[("column.truncate.to.8.chars", "s.t.mail")], Type::String, false),
            (&[("column.truncate.to.1.chars", ".*")], Type::Int32, false),
            (&[("column.include.list", "s.t.other")], Type::String, true),
            (&[excluded], Type::Int32, true),
            (&[excluded, (HASH, "s.t.mail")], Type::String, false),
            (&[(HASH, "s.t.mail")], Type::Int32, true),
        ] {
            let error = describe(given, kind).1.err();
            assert_eq!(
                error.is_some_and(|it| it.to_string().contains("message.key.columns")),
                is_refused,
                "{given:?}"
            );
        }
    }
}
