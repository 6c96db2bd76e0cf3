//! A connection for queries, with a time limit on each answer.

use crate::error::{Fault, within};
use crate::target::Target;
use headwater_connector::Error;
use mysql_async::prelude::Queryable;
use mysql_async::{BinaryProtocol, Conn, QueryResult, Value};
use std::time::Duration;

/// A short row as texts.
#[derive(Default)]
pub struct Row(pub Vec<Option<String>>);

impl Row {
    pub fn new(values: Vec<Value>) -> Self {
        let text = |value| match value {
            Value::NULL => None,
            Value::Bytes(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
            other => Some(other.as_sql(false)),
        };
        Self(values.into_iter().map(text).collect())
    }

    pub fn get(&self, index: usize) -> Option<&str> {
        self.0.get(index)?.as_deref()
    }

    pub fn text(&self, index: usize) -> &str {
        self.get(index).unwrap_or_default()
    }

    pub fn number(&self, index: usize) -> u64 {
        self.text(index).parse().unwrap_or_default()
    }
}

/// The rows of a query, one at a time.
pub struct Rows<'a> {
    result: QueryResult<'a, 'static, BinaryProtocol>,
    is_busy: &'a mut bool,
    limit: Duration,
}

impl Rows<'_> {
    pub fn columns(&self) -> &[mysql_async::Column] {
        self.result.columns_ref()
    }

    pub fn names(&self) -> Vec<String> {
        self.columns().iter().map(|it| it.name_str().into_owned()).collect()
    }

    pub async fn next(&mut self) -> Result<Option<Vec<Value>>, Fault> {
        let row = within(self.limit, self.result.next()).await?;
        *self.is_busy = row.is_some();
        Ok(row.map(mysql_async::Row::unwrap))
    }
}

/// Dropping it closes the connection at once, even in the middle of an answer.
pub struct Session {
    connection: Option<Conn>,
    /// The server has not finished its answer.
    is_busy: bool,
    limit: Duration,
}

impl Session {
    /// `limit` is the longest wait for an answer, or for its next row.
    pub async fn open(target: &Target, limit: Duration) -> Result<Self, Fault> {
        Ok(Self { connection: Some(target.connect().await?), is_busy: false, limit })
    }

    pub async fn query(&mut self, sql: &str) -> Result<Vec<Row>, Fault> {
        self.is_busy = true;
        let connection = self.connection.as_mut().ok_or_else(closed)?;
        let rows: Vec<mysql_async::Row> = within(self.limit, connection.query(sql)).await?;
        self.is_busy = false;
        Ok(rows.into_iter().map(|row| Row::new(row.unwrap())).collect())
    }

    /// The first row, or an empty one.
    pub async fn row(&mut self, sql: &str) -> Result<Row, Fault> {
        Ok(self.query(sql).await?.into_iter().next().unwrap_or_default())
    }

    /// Starts one statement with a text for each `?`. The caller reads all of its rows.
    pub async fn select(&mut self, sql: &str, texts: &[&str]) -> Result<Rows<'_>, Fault> {
        self.is_busy = true;
        let connection = self.connection.as_mut().ok_or_else(closed)?;
        let result =
            within(self.limit, connection.exec_iter(sql.to_owned(), texts.to_vec())).await?;
        Ok(Rows { result, is_busy: &mut self.is_busy, limit: self.limit })
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // Within a runtime, the client reads the rest of an answer before it closes, and that may be a whole table.
        if let Some(connection) = self.connection.take().filter(|_| self.is_busy) {
            drop(std::thread::Builder::new().spawn(move || drop(connection)));
        }
    }
}

fn closed() -> Error {
    Error::transient("the connection to the server is closed")
}

/// The name of a table, a column or the like, in backticks.
pub fn quote_name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}
