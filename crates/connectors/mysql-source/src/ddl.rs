//! The record of a DDL statement. It has Debezium's schema, and its list `tableChanges` is empty.

use crate::event::Query;
use crate::task::Task;
use headwater_connector::{Data, Record};
use headwater_debezium::envelope::now_nanos;
use headwater_debezium::{named, optional, required};
use headwater_formats::{FormatError, SchemaBuilder, Type, Value};

pub(crate) fn record(
    task: &Task<'_>,
    query: &Query,
    database: &str,
    source: Value,
) -> Result<Record, FormatError> {
    let part = |name: &str| named(Type::Struct, &format!("connector.{name}"));
    let texts = SchemaBuilder::array(required(Type::String)?).optional().build()?;
    let column = part("schema.Column")
        .field("name", required(Type::String)?)
        .field("jdbcType", required(Type::Int32)?)
        .field("nativeType", optional(Type::Int32)?)
        .field("typeName", required(Type::String)?)
        .field("typeExpression", optional(Type::String)?)
        .field("charsetName", optional(Type::String)?)
        .field("length", optional(Type::Int32)?)
        .field("scale", optional(Type::Int32)?)
        .field("position", required(Type::Int32)?)
        .field("optional", optional(Type::Boolean)?)
        .field("autoIncremented", optional(Type::Boolean)?)
        .field("generated", optional(Type::Boolean)?)
        .field("comment", optional(Type::String)?)
        .field("defaultValueExpression", optional(Type::String)?)
        .field("enumValues", texts.clone());
    let table = part("schema.Table")
        .optional()
        .field("defaultCharsetName", optional(Type::String)?)
        .field("primaryKeyColumnNames", texts)
        .field("columns", SchemaBuilder::array(column.build()?).build()?)
        .field("comment", optional(Type::String)?);
    let change = part("schema.Change")
        .field("type", required(Type::String)?)
        .field("id", required(Type::String)?)
        .field("table", table.build()?);
    let connector = task.config.connector;
    let key = part(&format!("{connector}.SchemaChangeKey"))
        .field("databaseName", required(Type::String)?);
    let value = part(&format!("{connector}.SchemaChangeValue"))
        .field("source", task.source_schema.clone())
        .field("ts_ms", required(Type::Int64)?)
        .field("databaseName", optional(Type::String)?)
        .field("schemaName", optional(Type::String)?)
        .field("ddl", optional(Type::String)?)
        .field("tableChanges", SchemaBuilder::array(change.build()?).build()?);
    let (millis, sql) = ((now_nanos() / 1_000_000).into(), query.sql.trim().into());
    let fields = vec![source, millis, database.into(), Value::Null, sql, Value::Array(Vec::new())];
    let mut record = Record::new(
        task.config.common.prefix.clone(),
        Data::new(key.build()?, Value::Struct(vec![database.into()])),
        Data::new(value.build()?, Value::Struct(fields)),
    );
    record.partition = Some(0);
    Ok(record)
}
