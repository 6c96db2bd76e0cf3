//! The records at the start and the end of a transaction, and the numbers of its changes.

use crate::{named, optional, required};
use bytestring::ByteString;
use headwater_connector::{Data, Record};
use headwater_formats::{FormatError, Schema, SchemaBuilder, Type, Value};
use std::collections::BTreeMap;

/// The schema of an envelope's field `transaction`.
pub fn block_schema() -> Result<Schema, FormatError> {
    SchemaBuilder::new(Type::Struct)
        .optional()
        .name("event.block")
        .version(1)
        .field("id", required(Type::String)?)
        .field("total_order", required(Type::Int64)?)
        .field("data_collection_order", required(Type::Int64)?)
        .build()
}

/// Counts the changes of the current transaction.
pub struct Transactions {
    topic: ByteString,
    key: Schema,
    value: Schema,
    total: i64,
    by_table: BTreeMap<ByteString, i64>,
}

impl Transactions {
    pub fn new(topic: ByteString) -> Result<Self, FormatError> {
        let collection = SchemaBuilder::new(Type::Struct)
            .name("event.collection")
            .version(1)
            .optional()
            .field("data_collection", required(Type::String)?)
            .field("event_count", required(Type::Int64)?);
        let key = named(Type::Struct, "connector.common.TransactionMetadataKey")
            .field("id", required(Type::String)?);
        let value = named(Type::Struct, "connector.common.TransactionMetadataValue")
            .field("status", required(Type::String)?)
            .field("id", required(Type::String)?)
            .field("event_count", optional(Type::Int64)?)
            .field(
                "data_collections",
                SchemaBuilder::array(collection.build()?).optional().build()?,
            )
            .field("ts_ms", required(Type::Int64)?);
        Ok(Self {
            topic,
            key: key.build()?,
            value: value.build()?,
            total: 0,
            by_table: BTreeMap::new(),
        })
    }

    pub fn begin(&mut self, id: String, millis: i64) -> Record {
        self.total = 0;
        self.by_table.clear();
        self.record("BEGIN", id, Value::Null, Value::Null, millis)
    }

    /// Counts a change, and returns the field `transaction` of its envelope.
    pub fn count(&mut self, id: &str, table: &ByteString) -> Value {
        let count = self.by_table.entry(table.clone()).or_default();
        *count += 1;
        self.total += 1;
        Value::Struct(vec![id.into(), self.total.into(), (*count).into()])
    }

    pub fn end(&self, id: String, millis: i64) -> Record {
        let entry = |(name, count): (&ByteString, &i64)| {
            Value::Struct(vec![name.clone().into(), (*count).into()])
        };
        let tables = Value::Array(self.by_table.iter().map(entry).collect());
        self.record("END", id, self.total.into(), tables, millis)
    }

    fn record(&self, status: &str, id: String, count: Value, tables: Value, millis: i64) -> Record {
        let id = Value::from(id);
        let key = Data::new(self.key.clone(), Value::Struct(vec![id.clone()]));
        let value = Value::Struct(vec![status.into(), id, count, tables, millis.into()]);
        Record::new(self.topic.clone(), key, Data::new(self.value.clone(), value))
    }
}
