//! A connection for queries, and the meaning of the server's errors.

use crate::settings::Config;
use headwater_connector::Error;
use mysql_async::prelude::Queryable;
use mysql_async::{BinaryProtocol, Conn, DriverError, IoError, QueryResult, Value};
use std::io::ErrorKind;
use std::time::Duration;
use tokio::time::timeout;

/// The server waits so long for a connector that Kafka holds back, and for the next query.
const PATIENCE_SECONDS: u32 = 86_400;
/// The server cannot send the log from the wanted position.
pub(crate) const LOG_UNREADABLE: u16 = 1236;

/// The reason for which a request has failed.
pub(crate) struct Fault {
    /// The server's code, or 0.
    pub code: u16,
    pub error: Error,
}

impl Fault {
    pub(crate) fn is_denied(&self) -> bool {
        matches!(self.code, 1044 | 1045 | 1142 | 1143 | 1227)
    }

    pub(crate) fn is_missing_table(&self) -> bool {
        matches!(self.code, 1049 | 1146)
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self { code: 0, error }
    }
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Self {
        fault.error
    }
}

impl From<mysql_async::Error> for Fault {
    fn from(error: mysql_async::Error) -> Self {
        use mysql_async::Error::{Driver, Io, Server};
        let tls = |error: &dyn std::fmt::Display| {
            Error::fatal(format!(
                "TLS with the server has failed ({error}): check database.ssl.mode and the stores"
            ))
        };
        Self::from(match error {
            Server(error) => return of_server(&error),
            Io(IoError::Io(error)) if error.to_string().contains("certificate") => tls(&error),
            Io(IoError::Io(error)) if error.kind() == ErrorKind::InvalidData => {
                Error::transient(format!("the server's answer cannot be read: {error}"))
            }
            Io(IoError::Io(error)) => {
                Error::transient(format!("the connection to the server has failed: {error}"))
            }
            Io(IoError::Tls(error)) => tls(&error),
            Driver(DriverError::NoClientSslFlagFromServer) => tls(&"the server offers none"),
            // The text of this error has the bytes of the packet, which may be a row.
            Driver(DriverError::UnexpectedPacket { .. }) => {
                Error::transient("the server has sent an unexpected packet")
            }
            Driver(error @ (DriverError::ConnectionClosed | DriverError::PacketOutOfOrder)) => {
                Error::transient(error)
            }
            error => Error::fatal(error),
        })
    }
}

fn of_server(error: &mysql_async::ServerError) -> Fault {
    let (code, message) = (error.code, error.message.trim_end_matches('.'));
    let text = format!("the server says: {message} (error {code})");
    let error = match code {
        1045 | 1698 => Error::fatal(format!(
            "{text}: check database.user and database.password, and the user's rights"
        )),
        // A replica with the same id has connected, which may be this task on another worker.
        LOG_UNREADABLE | 4052 if message.contains("same server_") => {
            let cure = "give each connector its own database.server.id";
            return Error::transient(format!("{text}: {cure}")).into();
        }
        // A table was dropped, or the user has too many connections.
        1049 | 1146 | 1203 | 1226 => Error::transient(text),
        1130 | LOG_UNREADABLE | 1381 | 3159 => Error::fatal(text),
        _ if ["22", "28", "42"].iter().any(|it| error.state.starts_with(it)) => Error::fatal(text),
        _ => Error::transient(text),
    };
    Fault { code, error }
}

pub(crate) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = mysql_async::Result<T>>,
) -> Result<T, Fault> {
    match timeout(limit, work).await {
        Ok(outcome) => Ok(outcome?),
        Err(_) => Err(Error::transient("the server has not answered in time").into()),
    }
}

/// A short row as texts.
#[derive(Default)]
pub(crate) struct Row(pub Vec<Option<String>>);

impl Row {
    pub(crate) fn new(values: Vec<Value>) -> Self {
        let text = |value| match value {
            Value::NULL => None,
            Value::Bytes(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
            other => Some(other.as_sql(false)),
        };
        Self(values.into_iter().map(text).collect())
    }

    pub(crate) fn get(&self, index: usize) -> Option<&str> {
        self.0.get(index)?.as_deref()
    }

    pub(crate) fn text(&self, index: usize) -> &str {
        self.get(index).unwrap_or_default()
    }

    pub(crate) fn number(&self, index: usize) -> u64 {
        self.text(index).parse().unwrap_or_default()
    }
}

/// The rows of a query, one at a time.
pub(crate) struct Rows<'a> {
    result: QueryResult<'a, 'static, BinaryProtocol>,
    is_busy: &'a mut bool,
    limit: Duration,
}

impl Rows<'_> {
    pub(crate) fn names(&self) -> Vec<String> {
        self.result.columns_ref().iter().map(|it| it.name_str().into_owned()).collect()
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Value>>, Fault> {
        let row = within(self.limit, self.result.next()).await?;
        *self.is_busy = row.is_some();
        Ok(row.map(mysql_async::Row::unwrap))
    }
}

pub(crate) struct Session {
    connection: Option<Conn>,
    /// The server has not finished its answer.
    is_busy: bool,
    limit: Duration,
}

impl Session {
    pub(crate) async fn open(config: &Config) -> Result<Self, Fault> {
        let login = async {
            match Conn::new(config.login.clone().ssl_opts(config.tls.options.clone())).await {
                Err(mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer))
                    if config.tls.is_optional =>
                {
                    Conn::new(config.login.clone()).await
                }
                outcome => outcome,
            }
        };
        let connection = Some(within(config.connect_timeout, login).await?);
        let mut session = Self { connection, is_busy: false, limit: config.query_timeout };
        for statement in &config.statements {
            session.query(statement).await?;
        }
        // A default of the server must not pad texts, hide rows, or keep a transaction open.
        let setup = format!(
            "set names utf8mb4, time_zone = '+00:00', autocommit = 1, sql_select_limit = {}, \
             sql_mode = replace(@@sql_mode, 'PAD_CHAR_TO_FULL_LENGTH', ''), lock_wait_timeout = {}, \
             net_write_timeout = {PATIENCE_SECONDS}, wait_timeout = {PATIENCE_SECONDS}",
            u64::MAX,
            config.lock_seconds
        );
        session.query(&setup).await?;
        Ok(session)
    }

    pub(crate) async fn query(&mut self, sql: &str) -> Result<Vec<Row>, Fault> {
        self.is_busy = true;
        let connection = self.connection.as_mut().ok_or_else(closed)?;
        let rows: Vec<mysql_async::Row> = within(self.limit, connection.query(sql)).await?;
        self.is_busy = false;
        Ok(rows.into_iter().map(|row| Row::new(row.unwrap())).collect())
    }

    /// The first row, or an empty one.
    pub(crate) async fn row(&mut self, sql: &str) -> Result<Row, Fault> {
        Ok(self.query(sql).await?.into_iter().next().unwrap_or_default())
    }

    /// Starts one statement with a text for each `?`. The caller reads all of its rows.
    pub(crate) async fn select(&mut self, sql: &str, texts: &[&str]) -> Result<Rows<'_>, Fault> {
        self.is_busy = true;
        let connection = self.connection.as_mut().ok_or_else(closed)?;
        let result =
            within(self.limit, connection.exec_iter(sql.to_owned(), texts.to_vec())).await?;
        Ok(Rows { result, is_busy: &mut self.is_busy, limit: self.limit })
    }

    pub(crate) fn into_connection(mut self) -> Result<Conn, Error> {
        self.connection.take().ok_or_else(closed)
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

/// A connection for short queries between long pauses.
#[derive(Default)]
pub(crate) struct Spare(Option<Session>);

impl Spare {
    pub(crate) async fn get(&mut self, config: &Config) -> Result<&mut Session, Fault> {
        if let Some(mut session) = self.0.take()
            && session.query("do 0").await.is_ok()
        {
            return Ok(self.0.insert(session));
        }
        Ok(self.0.insert(Session::open(config).await?))
    }
}

pub(crate) fn quote(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}
