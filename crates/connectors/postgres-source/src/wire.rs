//! A small client of PostgreSQL's protocol: the login, simple queries, and the frames of replication.
//!
//! Rows of a snapshot and rows of the log both arrive as text, so one parser reads them.

use crate::fields::{Cell, Fields, malformed};
use bytes::{Buf, BufMut, BytesMut};
use headwater_connector::Error;
use headwater_postgres::{Stream, Target, classify_io, classify_state};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::frontend;
use std::io;
use std::str::FromStr;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};

/// The server builds no larger message.
const MESSAGE_BYTES_MAX: usize = 1 << 30;
/// The size of one read from the socket.
const READ_BYTES: usize = 128 << 10;

/// The forms of values that the parsers expect, whatever the role's defaults are. A snapshot may take hours.
const SESSION: &str = "set datestyle = 'ISO'; set timezone = 'UTC'; set intervalstyle = 'iso_8601'; \
    set bytea_output = 'hex'; set extra_float_digits = 3; set standard_conforming_strings = on; \
    set client_encoding = 'UTF8'; set statement_timeout = 0; set idle_in_transaction_session_timeout = 0; \
    set client_min_messages = warning; select set_config(name, '0', false) from pg_settings \
        where name in ('transaction_timeout', 'idle_session_timeout', 'jit'); \
    select current_setting('server_version_num'), pg_backend_pid()";
/// The SQLSTATE of an object that does not exist.
pub(crate) const UNDEFINED_OBJECT: &str = "42704";

/// Whether the server has reported an SQLSTATE that starts with `state`.
pub(crate) fn has_state(error: &Error, state: &str) -> bool {
    error.to_string().contains(&format!("(SQLSTATE {state}"))
}

fn broken(error: io::Error) -> Error {
    classify_io(&error)
}

/// A row of a query's answer.
#[derive(Debug, Default)]
pub(crate) struct Row(pub Vec<Cell>);

impl Row {
    pub(crate) fn get(&self, index: usize) -> Option<&str> {
        self.0.get(index)?.text()
    }

    /// Null is an empty text.
    pub(crate) fn text(&self, index: usize) -> &str {
        self.get(index).unwrap_or_default()
    }

    pub(crate) fn flag(&self, index: usize) -> bool {
        self.text(index) == "t"
    }

    pub(crate) fn parse<T: FromStr>(&self, index: usize) -> Result<T, Error> {
        self.text(index).parse().map_err(|_| malformed())
    }
}

/// A part of a query's answer.
pub(crate) enum Answer {
    Columns(Vec<String>),
    /// A row, and the size of its message.
    Row(Row, usize),
    /// The server waits for the next query.
    End,
    /// The server has started to replicate.
    Replicating,
}

pub(crate) struct Reader {
    socket: ReadHalf<Stream>,
    buffer: BytesMut,
}

impl Reader {
    /// The next message, if all of it has arrived. Notices are logged, and an error of the server is an error.
    pub(crate) fn buffered(&mut self) -> Result<Option<(u8, Fields)>, Error> {
        while let Some([tag, length @ ..]) = self.buffer.first_chunk::<5>().copied() {
            let length = u32::from_be_bytes(length) as usize;
            if !(4..=MESSAGE_BYTES_MAX + 4).contains(&length) {
                return Err(malformed());
            }
            if self.buffer.len() <= length {
                break;
            }
            self.buffer.advance(5);
            let fields = Fields(self.buffer.split_to(length - 4).freeze());
            if length > READ_BYTES {
                // The room of a huge value is freed with that value.
                self.buffer = BytesMut::from(&*self.buffer);
            }
            match tag {
                b'E' => return Err(complaint(fields)?),
                b'N' => match complaint(fields)? {
                    notice if has_state(&notice, UNDEFINED_OBJECT) => return Err(notice),
                    notice => tracing::debug!("{notice}"),
                },
                b'S' | b'A' => {}
                _ => return Ok(Some((tag, fields))),
            }
        }
        Ok(None)
    }

    /// Waits for more bytes. Dropping the future loses none.
    pub(crate) async fn fill(&mut self) -> Result<(), Error> {
        if self.buffer.capacity() - self.buffer.len() < READ_BYTES / 16 {
            self.buffer.reserve(READ_BYTES.max(self.buffer.len()));
        }
        match self.socket.read_buf(&mut self.buffer).await.map_err(broken)? {
            0 => Err(Error::transient("PostgreSQL closed the connection")),
            _ => Ok(()),
        }
    }

    async fn next(&mut self) -> Result<(u8, Fields), Error> {
        loop {
            match self.buffered()? {
                Some(message) => return Ok(message),
                None => self.fill().await?,
            }
        }
    }
}

fn complaint(mut fields: Fields) -> Result<Error, Error> {
    let (mut state, mut message) = (String::new(), String::new());
    loop {
        match fields.u8()? {
            0 => return Ok(classify_state(&state, &message)),
            b'C' => state = fields.name()?,
            b'M' => message = fields.name()?,
            // PostgreSQL 18 only warns of a missing publication, and skips the changes. Older servers fail.
            b'R' => {
                if fields.name()? == "LoadPublications" {
                    state = UNDEFINED_OBJECT.to_owned();
                }
            }
            _ => drop(fields.name()?),
        }
    }
}

pub(crate) struct Writer(WriteHalf<Stream>);

impl Writer {
    async fn send(
        &mut self,
        build: impl FnOnce(&mut BytesMut) -> io::Result<()>,
    ) -> Result<(), Error> {
        let mut message = BytesMut::new();
        build(&mut message)
            .map_err(|error| Error::fatal(format!("a text for PostgreSQL: {error}")))?;
        self.0.write_all(&message).await.map_err(broken)?;
        self.0.flush().await.map_err(broken)
    }

    /// Tells the server that it may forget the log before `confirmed`, and asks for an answer.
    pub(crate) async fn status(&mut self, confirmed: u64, clock: i64) -> Result<(), Error> {
        self.send(|out| {
            out.put_slice(b"d\0\0\0\x26r");
            [confirmed; 3].into_iter().for_each(|lsn| out.put_u64(lsn));
            out.put_i64(clock);
            out.put_u8(1);
            Ok(())
        })
        .await
    }
}

/// A connection. It is of no use after an error, except one that [`Wire::try_query`] has caught.
pub(crate) struct Wire {
    pub reader: Reader,
    pub writer: Writer,
    /// `server_version_num`.
    pub version: u32,
    /// The server's process.
    pub pid: u32,
}

impl Wire {
    /// Logs in and runs `statements`. A connection for replication takes SQL too.
    pub(crate) async fn connect(
        target: &Target,
        statements: &[String],
        replicates: bool,
    ) -> Result<Self, Error> {
        let attempts = async {
            let refusal = match Self::log_in(target, target.stream().await?, replicates).await {
                Err(refusal) if target.ssl_root_cert.is_none() && has_state(&refusal, "28000") => {
                    refusal
                }
                outcome => return outcome,
            };
            // pg_hba.conf may allow this login only without TLS.
            let Some(stream) = target.plain_stream().await? else { return Err(refusal) };
            match Self::log_in(target, stream, replicates).await {
                Err(error) if has_state(&error, "") => Err(refusal),
                outcome => outcome,
            }
        };
        let late = |_| Error::transient("PostgreSQL did not finish the login in time");
        let mut wire =
            tokio::time::timeout(target.connect_timeout, attempts).await.map_err(late)??;
        for statement in statements {
            wire.query(statement).await?;
        }
        let row = wire.row(SESSION).await?;
        (wire.version, wire.pid) = (row.parse(0)?, row.parse(1)?);
        Ok(wire)
    }

    async fn log_in(target: &Target, stream: Stream, replicates: bool) -> Result<Self, Error> {
        let (socket, writer) = tokio::io::split(stream);
        let (mut reader, mut writer) = (Reader { socket, buffer: BytesMut::new() }, Writer(writer));
        let parameters = [
            ("user", target.user.as_str()),
            ("database", &target.database),
            ("application_name", &target.application_name),
            ("client_encoding", "UTF8"),
        ];
        let parameters =
            parameters.into_iter().chain(replicates.then_some(("replication", "database")));
        writer.send(|out| frontend::startup_message(parameters, out)).await?;
        let password = || {
            let missing = || Error::fatal("PostgreSQL asks for a password: set database.password");
            target.password.as_deref().map(str::as_bytes).ok_or_else(missing)
        };
        let unproven =
            |error| Error::fatal(format!("the SCRAM login to PostgreSQL failed: {error}"));
        let mut scram: Option<ScramSha256> = None;
        loop {
            let (tag, mut fields) = reader.next().await?;
            match tag {
                b'R' => {}
                b'K' => continue,
                // A server that starts SCRAM must prove that it knows the password.
                b'Z' if scram.is_none() => return Ok(Self { reader, writer, version: 0, pid: 0 }),
                _ => return Err(malformed()),
            }
            match (fields.u32()?, &mut scram) {
                (0, None) => {}
                (3, None) => {
                    let password = password()?;
                    writer.send(|out| frontend::password_message(password, out)).await?;
                }
                (5, None) => {
                    let hash =
                        md5_hash(target.user.as_bytes(), password()?, fields.u32()?.to_be_bytes());
                    writer.send(|out| frontend::password_message(hash.as_bytes(), out)).await?;
                }
                (10, None) => {
                    let own =
                        scram.insert(ScramSha256::new(password()?, ChannelBinding::unsupported()));
                    let first = own.message();
                    writer
                        .send(|out| frontend::sasl_initial_response(SCRAM_SHA_256, first, out))
                        .await?;
                }
                (11, Some(own)) => {
                    own.update(&fields.0).map_err(unproven)?;
                    let proof = own.message();
                    writer.send(|out| frontend::sasl_response(proof, out)).await?;
                }
                (12, Some(own)) => {
                    own.finish(&fields.0).map_err(unproven)?;
                    scram = None;
                }
                (_, Some(_)) => return Err(malformed()),
                (_, None) => {
                    return Err(Error::fatal(
                        "PostgreSQL asks for a login that the connector lacks: use scram-sha-256 or cert in pg_hba.conf",
                    ));
                }
            }
        }
    }

    /// Sends a query. [`answer`](Self::answer) reads its rows one by one.
    pub(crate) async fn start(&mut self, sql: &str) -> Result<(), Error> {
        self.writer.send(|out| frontend::query(sql, out)).await
    }

    /// The same for a query with a stranger's text in it. The server refuses a second statement.
    pub(crate) async fn start_single(&mut self, sql: &str) -> Result<(), Error> {
        let build = |out: &mut BytesMut| {
            frontend::parse("", sql, [], out)?;
            // Bind, without names and parameters, and with text as the format.
            out.put_slice(b"B\0\0\0\x0c\0\0\0\0\0\0\0\0");
            frontend::describe(b'P', "", out)?;
            frontend::execute("", 0, out)?;
            frontend::sync(out);
            Ok(())
        };
        self.writer.send(build).await
    }

    pub(crate) async fn answer(&mut self) -> Result<Answer, Error> {
        loop {
            let (tag, mut fields) = self.reader.next().await?;
            match tag {
                b'D' => {
                    let (size, count) = (fields.0.len(), fields.u16()?);
                    let mut cells = Vec::with_capacity(count.into());
                    for _ in 0..count {
                        cells.push(match fields.u32()? {
                            u32::MAX => Cell::Null,
                            length => Cell::Text(fields.text(length as usize)?),
                        });
                    }
                    return Ok(Answer::Row(Row(cells), size));
                }
                b'T' => {
                    let count = fields.u16()?;
                    let names = (0..count).map(|_| {
                        let name = fields.name()?;
                        fields.bytes(18).map(|_| name)
                    });
                    return names.collect::<Result<_, _>>().map(Answer::Columns);
                }
                b'Z' => return Ok(Answer::End),
                b'W' => return Ok(Answer::Replicating),
                b'C' | b'I' | b'1' | b'2' => {}
                _ => return Err(malformed()),
            }
        }
    }

    /// All rows of a query with a small answer.
    pub(crate) async fn query(&mut self, sql: &str) -> Result<Vec<Row>, Error> {
        self.start(sql).await?;
        let mut rows = Vec::new();
        loop {
            match self.answer().await? {
                Answer::Row(row, _) => rows.push(row),
                Answer::Columns(_) => {}
                Answer::End => return Ok(rows),
                Answer::Replicating => return Err(malformed()),
            }
        }
    }

    /// The same for a query that the server may reject. The connection is still usable after the inner error.
    pub(crate) async fn try_query(&mut self, sql: &str) -> Result<Result<Vec<Row>, Error>, Error> {
        match self.query(sql).await {
            Err(error)
                if has_state(&error, "") && matches!(self.answer().await, Ok(Answer::End)) =>
            {
                Ok(Err(error))
            }
            outcome => outcome.map(Ok),
        }
    }

    /// The row of a query that has one.
    pub(crate) async fn row(&mut self, sql: &str) -> Result<Row, Error> {
        self.query(sql).await?.pop().ok_or_else(malformed)
    }
}
