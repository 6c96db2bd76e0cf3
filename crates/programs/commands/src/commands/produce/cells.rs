//! Turns the cells of a CSV row into a record with a JSON object.
//!
//! Only a schema gives a cell a type. Without one each cell is a string, so `007` and `1.10` keep their digits.

use super::input::Cut;
use super::parsed::Parsed;
use headwater_registry_client::RecordWriter;
use headwater_registry_client::formats::{Logical, Schema, Type};
use serde_json::Value;
use serde_json::value::RawValue;

/// Smaller numbers are probably seconds, or a spreadsheet's count of days.
const TIMESTAMP_MIN_MS: i64 = 100_000_000_000;

/// The names of the fields for a header, and the position of the key. A name may differ in case from the schema's, and
/// from `--key-field`.
pub struct Columns {
    names: Vec<String>,
    key: Option<usize>,
}

impl Columns {
    pub fn new(header: &[String], cut: &Cut) -> Result<Self, String> {
        let header = || header.iter().map(String::as_str);
        let key = cut.key_field.as_deref().map(|key| {
            let found = spelled(key, header()).and_then(|key| header().position(|it| it == key));
            let names = Vec::from_iter(header());
            found.ok_or_else(|| format!("the header has no column {key:?}, only {names:?}"))
        });
        let schema = cut.writers.value.as_ref().map(RecordWriter::schema);
        let names = header().map(|name| {
            let field = schema.and_then(|schema| field_name(schema, name));
            field.filter(|field| header().all(|other| other != *field)).unwrap_or(name).to_owned()
        });
        Ok(Self { names: names.collect(), key: key.transpose()? })
    }
}

/// The name itself, or else the only one that differs from it in case.
fn spelled<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let alike: Vec<_> = known.filter(|known| known.eq_ignore_ascii_case(name)).collect();
    alike.iter().copied().find(|known| *known == name || alike.len() == 1)
}

fn field_name<'a>(schema: &'a Schema, name: &str) -> Option<&'a str> {
    spelled(name, schema.fields().map(|field| field.name()))
}

/// The encoded record of a row.
pub fn record(columns: &Columns, row: &[String], cut: &Cut) -> Result<Parsed, String> {
    let cells = columns.names.iter().zip(row).map(|(name, cell)| (name.as_str(), cell.as_str()));
    let key = columns.key.and_then(|at| cells.clone().nth(at));
    let cells: Vec<_> = cells.filter(|(name, _)| !name.is_empty()).collect();
    let is_key = |name: &str| {
        columns.key.and_then(|at| columns.names.get(at)).is_some_and(|key| key == name)
    };
    let key = key.map(|(name, cell)| key_of(name, cell, cut.writers.key.as_ref())).transpose()?;
    let key = key.map(String::into_bytes);
    if cut.tombstones && cells.iter().all(|(name, cell)| is_key(name) || cell.is_empty()) {
        return cut.writers.encode(Parsed { key, ..Parsed::default() });
    }

    let schema = cut.writers.value.as_ref().map(RecordWriter::schema);
    let field = |name: &str| Some(schema?.field(name)?.schema());
    let values: Vec<_> =
        cells.iter().map(|&(name, cell)| (name, json_of(cell, field(name).as_deref()))).collect();
    let encode = |missing: Option<&str>| {
        let fields = values.iter().filter_map(|(name, json)| {
            Some(format!("{}:{}", Value::from(*name), json.as_deref().or(missing)?))
        });
        let value = Some(format!("{{{}}}", Vec::from_iter(fields).join(",")).into_bytes());
        cut.writers.encode(Parsed { key: key.clone(), value, ..Parsed::default() })
    };
    // JSON Schema lets a field be missing that must not be null. Avro wants the null unless the field has a default.
    encode(None).or_else(|error| {
        let is_missed = values.iter().any(|(name, json)| json.is_none() && error.contains(name));
        if is_missed { encode(Some("null")) } else { Err(error) }
    })
}

fn key_of(name: &str, cell: &str, writer: Option<&RecordWriter>) -> Result<String, String> {
    if cell.is_empty() {
        return Err(format!("the key column {name:?} is empty"));
    }
    let Some(schema) = writer.map(RecordWriter::schema) else { return Ok(cell.to_owned()) };
    let json = |schema: &Schema| json_of(cell, Some(schema)).unwrap_or_default();
    Ok(match field_name(schema, name).and_then(|name| schema.field(name)) {
        Some(field) => format!("{{{}:{}}}", Value::from(field.name()), json(&field.schema())),
        None => json(schema),
    })
}

/// `None` for an empty cell that stands for no value. A cell that does not fit its type becomes a string, which the
/// schema's writer reads as a date or rejects by name.
fn json_of(cell: &str, schema: Option<&Schema>) -> Option<String> {
    let string = || Some(Value::from(cell).to_string());
    let Some(schema) = schema else { return string() };
    let (text, is_decimal) =
        (cell.trim(), matches!(schema.logical(), Some(Logical::Decimal { .. })));
    // A spreadsheet counts days from 1900, and a schema from 1970.
    let needs_text = match schema.logical() {
        Some(Logical::Date | Logical::Time) => true,
        Some(Logical::Timestamp) => !text.parse().is_ok_and(|ms: i64| ms >= TIMESTAMP_MIN_MS),
        _ => false,
    };
    match schema.kind() {
        _ if cell.is_empty() && schema.is_optional() => None,
        Type::String | Type::Bytes if !is_decimal => string(),
        _ if text.is_empty() => None,
        Type::Boolean if ["true", "false"].iter().any(|it| it.eq_ignore_ascii_case(text)) => {
            Some(text.to_ascii_lowercase())
        }
        _ if !needs_text && serde_json::from_str::<&RawValue>(text).is_ok() => {
            Some(text.to_owned())
        }
        _ => string(),
    }
}
