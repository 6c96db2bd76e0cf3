//! The columns that the records of one pair of schemas fill.

use crate::config::{Config, KeyMode};
use crate::text::{self, Form};
use crate::types::column_of;
use headwater_connector::Error;
use headwater_formats::{Logical, Schema, Type, Value};
use headwater_postgres::{quote_name, quote_text};
use std::collections::BTreeSet;

const KAFKA_COLUMNS: [&str; 3] = ["__connect_topic", "__connect_partition", "__connect_offset"];

/// The reason why a record is not written.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Only this record is at fault.
    Record(String),
    Task(Error),
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self::Record(reason)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Task(error)
    }
}

/// The place of a column's value in a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Topic,
    Partition,
    Offset,
    WholeKey,
    InKey(usize),
    InRow(usize),
}

#[derive(Debug)]
pub(crate) struct Column {
    pub name: String,
    pub place: Place,
    pub form: Form,
    /// The type of a new column.
    pub new_type: String,
    pub is_key: bool,
    pub is_optional: bool,
    pub default: Option<Value>,
    /// The value is a point in time, which a `timestamp` column gets in the session's zone.
    pub is_instant: bool,
    /// The casts from text to the type that the table has.
    pub cast: String,
}

impl Column {
    fn new(config: &Config, name: &str, place: Place, schema: &Schema) -> Result<Self, String> {
        let (new_type, form) = column_of(schema, config.is_debezium)
            .map_err(|reason| format!("field {name}: {reason}"))?;
        Ok(Self {
            form,
            is_optional: schema.is_optional(),
            default: schema.default_value().cloned(),
            is_instant: !config.is_debezium && schema.logical() == Some(Logical::Timestamp),
            ..Self::plain(config, name, place, &new_type)?
        })
    }

    fn plain(config: &Config, name: &str, place: Place, new_type: &str) -> Result<Self, String> {
        Ok(Self {
            name: config.stored_name(name)?,
            place,
            form: Form::Plain,
            new_type: new_type.to_owned(),
            is_key: false,
            is_optional: false,
            default: None,
            is_instant: false,
            cast: String::new(),
        })
    }

    /// Its part of `CREATE TABLE` and of `ADD COLUMN`.
    pub fn definition(&self, config: &Config) -> Result<String, String> {
        let mut definition = format!("{} {}", quote_name(&self.name), self.new_type);
        if let Some(default) = &self.default {
            let mut literal = Vec::new();
            text::write(&self.form, default, &mut literal)?;
            definition += &format!(" DEFAULT {}", quote_text(&String::from_utf8_lossy(&literal)));
        }
        if !self.is_optional && (config.is_debezium || self.default.is_none()) {
            definition += " NOT NULL";
        }
        Ok(definition)
    }
}

/// The key's columns, and after them the others. A deletion has no `row`.
pub(crate) fn columns(
    config: &Config,
    topic: &str,
    key: Option<&Schema>,
    row: Option<&Schema>,
) -> Result<Vec<Column>, Failure> {
    let mut columns = match (config.key_mode, key, row) {
        (KeyMode::None, ..) => Vec::new(),
        (KeyMode::Kafka, ..) => of_kafka(config)?,
        (KeyMode::RecordKey, Some(key), _) if key.kind() == Type::Struct => {
            of_struct(config, topic, key, Place::InKey)?
        }
        (KeyMode::RecordKey, Some(key), _) => {
            let [name] = config.key_fields.as_slice() else {
                let rule =
                    "the key is no struct: name its one column in pk.fields or primary.key.fields";
                return Err(rule.to_owned().into());
            };
            vec![Column::new(config, name, Place::WholeKey, key)?]
        }
        (KeyMode::RecordValue, _, Some(row)) => of_struct(config, topic, row, Place::InRow)?,
        _ => return Err("the record has no key with a schema".to_owned().into()),
    };
    columns.iter_mut().for_each(|column| column.is_key = true);
    let keys: BTreeSet<_> = columns.iter().map(|column| column.name.clone()).collect();
    for field in row.iter().flat_map(|row| row.fields()) {
        let name = field.name();
        if config.writes(topic, name) && !keys.contains(&config.stored_name(name)?) {
            columns.push(Column::new(config, name, Place::InRow(field.index()), &field.schema())?);
        }
    }
    let mut seen = BTreeSet::new();
    if let Some(twice) = columns.iter().find(|column| !seen.insert(&column.name)) {
        return Err(format!("two fields have the column {}", quote_name(&twice.name)).into());
    }
    if columns.is_empty() {
        return Err("the record has no field to write: check the field lists".to_owned().into());
    }
    Ok(columns)
}

fn of_kafka(config: &Config) -> Result<Vec<Column>, String> {
    let names = match config.key_fields.as_slice() {
        [topic, partition, offset] if !config.is_debezium => [&**topic, partition, offset],
        _ => KAFKA_COLUMNS,
    };
    let places = [(Place::Topic, "text"), (Place::Partition, "integer"), (Place::Offset, "bigint")];
    let column = |(name, (place, kind))| Column::plain(config, name, place, kind);
    names.into_iter().zip(places).map(column).collect()
}

fn of_struct(
    config: &Config,
    topic: &str,
    schema: &Schema,
    place: fn(usize) -> Place,
) -> Result<Vec<Column>, Failure> {
    let names: Vec<&str> = match config.key_fields.as_slice() {
        [] => schema.fields().map(|field| field.name()).collect(),
        names => names.iter().map(String::as_str).collect(),
    };
    if names.is_empty() {
        return Err("the key has no field".to_owned().into());
    }
    let column = |name: &str| -> Result<Column, Failure> {
        let field = schema.field(name).ok_or_else(|| format!("the key field {name} is missing"))?;
        // Debezium's lists filter keys too, and a part of a key would merge different rows.
        if config.is_debezium && !config.writes(topic, name) {
            return Err(Failure::Task(Error::fatal(format_args!(
                "the field lists leave out {name}, which is in the key: change them or primary.key.fields"
            ))));
        }
        Ok(Column::new(config, name, place(field.index()), &field.schema())?)
    };
    names.into_iter().map(column).collect()
}
