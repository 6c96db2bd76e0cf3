//! Finds, creates and widens tables.

use crate::change::table_of_confluent;
use crate::config::Config;
use crate::database::{ColumnTypes, Database, Dialect, Failure, TableName};
use crate::layout::Column;
use headwater_connector::Error;

/// The table for the name, and its columns if it exists. A table that Confluent's class has filled stays in use.
pub(crate) async fn locate(
    database: &mut dyn Database,
    config: &Config,
    topic: &str,
    table: TableName,
) -> Result<(TableName, Option<ColumnTypes>), Failure> {
    let types = database.columns(&table).await?;
    if types.is_none()
        && let Some(other) = table_of_confluent(config, topic)
        && let Some(types) = database.columns(&other).await?
    {
        return Ok((other, Some(types)));
    }
    Ok((table, types))
}

pub(crate) fn missing(config: &Config, table: &TableName) -> String {
    let fix = if config.is_debezium { "schema.evolution=basic" } else { "auto.create=true" };
    let hidden =
        if config.dialect == Dialect::Mysql { ", or the user has no permission on it" } else { "" };
    format!("the table {table} does not exist{hidden}: create it, or set {fix}")
}

pub(crate) async fn create(
    database: &mut dyn Database,
    config: &Config,
    table: &TableName,
    columns: &[Column],
) -> Result<ColumnTypes, Failure> {
    let mut parts = Vec::new();
    for column in columns {
        parts.push(definition(database, config, column)?);
    }
    let keys = columns.iter().filter(|column| column.is_key);
    let keys: Vec<_> = keys.map(|column| config.dialect.quote_name(&column.name)).collect();
    parts.extend((!keys.is_empty()).then(|| format!("PRIMARY KEY ({})", keys.join(", "))));
    database.create(table, &parts.join(", ")).await?;
    database.columns(table).await?.ok_or_else(|| changing(table))
}

/// Adds the columns that the table lacks, and binds each column to its type. If one cannot be added, the record is
/// rejected.
pub(crate) async fn fit(
    database: &mut dyn Database,
    config: &Config,
    table: &TableName,
    mut types: ColumnTypes,
    columns: &mut [Column],
) -> Result<(), Failure> {
    let mut additions = Vec::new();
    for column in columns.iter() {
        let fix = match () {
            () if types.contains_key(&config.column_key(&column.name)) => continue,
            () if column.is_key => "add it, or correct the key's fields",
            () if !config.widens && config.is_debezium => "add it, or set schema.evolution=basic",
            () if !config.widens => "add it, or set auto.evolve=true",
            () if !column.schema.is_optional() && column.schema.default_value().is_none() => {
                "add it by hand, because the field is not optional and has no default"
            }
            () => {
                additions.push(definition(database, config, column)?);
                continue;
            }
        };
        let name = config.dialect.quote_name(&column.name);
        return Err(Failure::Record(format!("{table} has no column {name}: {fix}")));
    }
    if !additions.is_empty() {
        database.add_columns(table, &additions).await.map_err(|failure| match failure {
            Failure::Denied(error) => Failure::Denied(Error::fatal(format_args!(
                "{table} needs the columns {}: add them, or let the user alter the table ({error})",
                additions.join(", ")
            ))),
            failure => failure,
        })?;
        types = database.columns(table).await?.unwrap_or_default();
    }
    for column in columns {
        let stored = types.remove(&config.column_key(&column.name));
        column.bind(config, stored.ok_or_else(|| changing(table))?);
    }
    Ok(())
}

fn definition(database: &dyn Database, config: &Config, column: &Column) -> Result<String, String> {
    let rest = database.definition(column);
    let rest = rest.map_err(|reason| format!("field {}: {reason}", column.name))?;
    Ok(format!("{} {rest}", config.dialect.quote_name(&column.name)))
}

fn changing(table: &TableName) -> Failure {
    Error::transient(format_args!("another session is changing {table}")).into()
}
