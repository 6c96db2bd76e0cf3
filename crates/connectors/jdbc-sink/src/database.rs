//! The part of the sink that differs between databases. The modules `postgres` and `mysql` implement it.

use crate::column_type::ColumnType;
use crate::config::Config;
use crate::constraints::{Breach, Constraint};
use crate::layout::Column;
use crate::mysql::Mysql;
use crate::postgres::Postgres;
use crate::rows::{Row, Rows};
use headwater_connector::{Error, async_trait};
use headwater_formats::Value;
use headwater_jdbc::Target;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The server ends a session that is idle in a transaction for so long. This frees the locks of a stalled worker.
pub(crate) const IDLE_SECONDS_MAX: u32 = 300;

/// The reason why a record is not written.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Only the record is at fault.
    Record(String),
    /// The record breaks a foreign key or a unique constraint.
    Breach(Breach),
    /// The user lacks a permission.
    Denied(Error),
    Task(Error),
}

impl Failure {
    /// The server has rejected a row. Its message may quote the row's values.
    pub fn of_row(config: &Config, message: &str, code: fmt::Arguments<'_>) -> Self {
        let message = if config.hides_values { "[hidden]" } else { message };
        Self::Record(format!("the database rejects the row: {message} ({code})"))
    }

    /// The record's failure comes from a foreign key, or else from a unique constraint.
    pub fn of_constraint(self, is_foreign: bool, name: Option<&str>) -> Self {
        let Self::Record(reason) = self else { return self };
        Self::Breach(Breach { reason, is_foreign, name: name.map(str::to_owned) })
    }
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

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Record(reason) | Failure::Breach(Breach { reason, .. }) => Self::fatal(reason),
            Failure::Denied(error) | Failure::Task(error) => error,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    Postgres,
    /// MySQL or MariaDB.
    Mysql,
}

impl Dialect {
    pub fn quote_name(self, name: &str) -> String {
        match self {
            Self::Postgres => headwater_postgres::quote_name(name),
            Self::Mysql => headwater_mysql::quote_name(name),
        }
    }

    pub fn quote_text(self, text: &str) -> String {
        match self {
            Self::Postgres => headwater_postgres::quote_text(text),
            Self::Mysql => crate::mysql::quote_text(text),
        }
    }
}

/// A table's name. It is displayed with quotes, as statements need it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TableName {
    /// The schema or database if one is named, and then the table.
    pub parts: Vec<String>,
    quoted: String,
}

impl TableName {
    pub fn new(dialect: Dialect, parts: Vec<String>) -> Self {
        let quoted: Vec<_> = parts.iter().map(|part| dialect.quote_name(part)).collect();
        Self { parts, quoted: quoted.join(".") }
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.quoted)
    }
}

/// The types of a table's columns, by [`Config::column_key`].
pub(crate) type ColumnTypes = BTreeMap<String, ColumnType>;

/// The time at which a transaction checks deferrable constraints.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Constraints {
    AsDeclared,
    Immediate,
}

/// A connection. DDL commits an open transaction in MySQL, so callers run it only between transactions.
#[async_trait]
pub(crate) trait Database: Send {
    /// Runs one or more statements. It returns the rows of a query, with an empty text for null.
    async fn query(&mut self, sql: &str) -> Result<Vec<Vec<String>>, Failure>;

    async fn begin(&mut self, constraints: Constraints) -> Result<(), Failure>;

    /// Ends the transaction with `COMMIT` or `ROLLBACK`.
    async fn end(&mut self, statement: &str) -> Result<(), Failure>;

    /// Appends a value that is not null, in the form that [`send`](Self::send) needs.
    fn write_cell(&self, column: &Column, value: &Value, out: &mut Vec<u8>) -> Result<(), String>;

    /// Writes a part of the rows, in their order.
    async fn send(&mut self, rows: &Rows, part: &[Row]) -> Result<(), Failure>;

    /// `None` means that the table does not exist.
    async fn columns(&mut self, table: &TableName) -> Result<Option<ColumnTypes>, Failure>;

    /// The unique indexes of an existing table, and the foreign keys that this session checks for it. It may run in a
    /// transaction.
    async fn constraints(&mut self, table: &TableName) -> Result<Vec<Constraint>, Failure>;

    /// Fails if the server would not roll back the table's rows, or would not find a row by the key of an upsert.
    async fn check_table(
        &mut self,
        _table: &TableName,
        _upsert_key: &[&str],
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// The type, default and constraint of a new column.
    fn definition(&self, column: &Column) -> Result<String, String>;

    /// Creates the table, unless another task was faster.
    async fn create(&mut self, table: &TableName, definitions: &str) -> Result<(), Failure>;

    /// Adds the columns, unless another task was faster.
    async fn add_columns(&mut self, table: &TableName, columns: &[String]) -> Result<(), Failure>;

    /// Waits until no other task alters a table. Only then does a task know the types that it would replace.
    async fn lock_tables(&mut self) -> Result<(), Failure>;

    async fn unlock_tables(&mut self) -> Result<(), Failure>;

    /// Runs an `ALTER TABLE` under that lock. Only an error that may pass is transient.
    async fn alter(&mut self, statement: &str) -> Result<(), Failure>;

    /// A `GRANT` statement for each of these permissions that the user lacks on an existing table.
    async fn missing_grants(
        &mut self,
        table: &TableName,
        permissions: &[&str],
    ) -> Result<Vec<String>, Failure>;

    /// The statement that an administrator must run before the user can create the table.
    async fn creation_fix(&mut self, table: &TableName) -> Result<Option<String>, Failure>;
}

pub(crate) async fn connect(config: &Arc<Config>) -> Result<Box<dyn Database>, Error> {
    Ok(match &config.url.target {
        Target::Postgres(target) => Box::new(Postgres::connect(target, Arc::clone(config)).await?),
        Target::Mysql(target) => Box::new(Mysql::connect(target, Arc::clone(config)).await?),
    })
}

/// The cells of a row that [`Database::query`] has returned.
pub(crate) fn fields<const N: usize>(row: Vec<String>) -> Result<[String; N], Error> {
    row.try_into().map_err(|_| Error::fatal("the database has sent a row of an unexpected length"))
}
