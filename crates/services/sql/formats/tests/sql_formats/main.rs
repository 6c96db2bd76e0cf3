//! Tests of the formats through the crate's public interface.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests")]

mod cdc;
mod checks;
mod json;
mod plain;
mod properties;
mod registry;

use bytes::Bytes;
use headwater_formats::Value;
use headwater_sql_formats::{
    Error, Format, FormatSpec, Layout, MemoryRegistry, ParsedSchema, Part, Registry, SchemaType,
};
use headwater_sql_syntax::{Column, SqlType, Types, parse_type};
use std::sync::Arc;

/// One part of the topic `trips`, with a registry of its own.
#[derive(Clone)]
struct Topic {
    part: Part,
    spec: FormatSpec,
    columns: Vec<Column>,
    memory: Arc<MemoryRegistry>,
    registry: Arc<dyn Registry>,
}

impl Topic {
    fn values(format: Format, columns: &str) -> Self {
        let memory = Arc::new(MemoryRegistry::default());
        let (spec, columns) = (FormatSpec::new(format), self::columns(columns));
        Self { part: Part::Value, spec, columns, registry: memory.clone(), memory }
    }

    fn keys(format: Format, columns: &str) -> Self {
        Self { part: Part::Key, ..Self::values(format, columns) }
    }

    fn with_columns(&self, columns: &str) -> Self {
        Self { columns: self::columns(columns), ..self.clone() }
    }

    fn layout(&self) -> Layout<'_> {
        Layout { topic: "trips", part: self.part, spec: &self.spec, columns: &self.columns }
    }

    fn add_schema(&self, schema_type: SchemaType, text: &str) -> i32 {
        let schema = ParsedSchema::parse(schema_type, text, &[]).unwrap();
        self.memory.insert(&self.part.subject("trips"), &schema, None)
    }

    fn read(&self, bytes: impl AsRef<[u8]>) -> Result<Option<Vec<Value>>, Error> {
        let mut row = vec![Value::from("before")];
        let reader = self.layout().reader(&self.registry)?;
        let outcome = reader.read(bytes.as_ref(), &mut row);
        assert_eq!(row.len(), 1 + if outcome == Ok(true) { self.columns.len() } else { 0 });
        Ok(outcome?.then(|| row.split_off(1)))
    }

    fn row(&self, bytes: impl AsRef<[u8]>) -> Vec<Value> {
        self.read(bytes).unwrap().unwrap()
    }

    /// The text of the error for a bad record.
    fn refusal(&self, bytes: impl AsRef<[u8]>) -> String {
        let error = self.read(bytes).unwrap_err();
        assert!(error.is_bad_record(), "{error:?}");
        error.to_string()
    }

    fn write(&self, row: &[Value]) -> Result<Option<Bytes>, Error> {
        self.layout().writer(&self.registry)?.to_bytes(row)
    }

    fn bytes(&self, row: &[Value]) -> Bytes {
        self.write(row).unwrap().unwrap()
    }
}

fn columns(text: &str) -> Vec<Column> {
    match parse_type(&format!("STRUCT<{text}>"), &Types::new()).unwrap() {
        SqlType::Struct(fields) => fields.into_iter().map(|it| Column::value(it.0, it.1)).collect(),
        _ => Vec::new(),
    }
}

fn decimal(text: &str) -> Value {
    Value::Decimal(text.parse().unwrap())
}
