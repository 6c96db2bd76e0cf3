//! Widens and relaxes the columns that cannot take a record. No change drops a column or a value.
//!
//! A column changes only when a value needs it. So a table that is stricter than the schema stays as it is while the
//! records fit.

use crate::capacity::wider_type;
use crate::change::Change;
use crate::column_type::ColumnType;
use crate::config::Config;
use crate::database::{Database, Dialect, Failure};
use crate::plan::Plan;
use crate::{mysql, postgres};
use headwater_connector::Record;
use headwater_formats::Value;

/// The statement that makes the table fit the record, if it does not.
pub(crate) fn statement(
    config: &Config,
    plan: &Plan,
    record: &Record,
    change: &Change<'_>,
) -> Option<String> {
    let clause = |stored: &ColumnType, wider: Option<&str>| match config.dialect {
        Dialect::Postgres => Some(postgres::alteration(stored, wider)),
        Dialect::Mysql => mysql::alteration(stored, wider),
    };
    let mut clauses = Vec::from_iter(plan.unfilled.iter().filter_map(|it| clause(it, None)));
    for column in &plan.columns {
        let Ok(value) = column.value(config, record, change.fields()) else { continue };
        clauses.extend(match &*value {
            Value::Null if column.stored.declaration.is_relaxable => clause(&column.stored, None),
            Value::Null => None,
            value => wider_type(config.dialect, column, value)
                .and_then(|wider| clause(&column.stored, Some(&wider))),
        });
    }
    (!clauses.is_empty()).then(|| format!("ALTER TABLE {} {}", plan.table, clauses.join(", ")))
}

/// Runs the statement, and returns the server's reason if it refuses.
pub(crate) async fn run(
    database: &mut dyn Database,
    statement: &str,
) -> Result<Option<String>, Failure> {
    match database.alter(statement).await {
        Ok(()) => Ok(None),
        Err(Failure::Task(error)) if error.is_transient() => Err(error.into()),
        Err(Failure::Record(reason)) => Ok(Some(reason)),
        Err(Failure::Breach(breach)) => Ok(Some(breach.reason)),
        Err(Failure::Denied(error) | Failure::Task(error)) => Ok(Some(error.to_string())),
    }
}
