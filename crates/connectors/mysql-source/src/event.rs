//! The events of the binary log that matter to the connector.

use crate::charset::Charsets;
use crate::gtid::Gtid;
use crate::input::{Input, malformed};
use crate::position::Place;
use crate::sql::{Ddl, Dialect, Environment, Statement};
use bytes::Bytes;
use headwater_connector::Error;
use std::io::Read;

/// MariaDB's compressed events are no larger than others.
const INFLATED_BYTES_MAX: u64 = 1 << 30;
/// The flag of an event that a replica may pass over.
const IGNORABLE: u16 = 0x80;
/// The flag of a statement that may use a temporary table.
const THREAD_SPECIFIC: u16 = 4;
/// MariaDB's `binlog_alter_two_phase` logs an `ALTER` when it starts, and again when it commits or rolls back.
const ALTER_START_OR_ROLLBACK: u8 = 2 | 8;

#[derive(Clone, Copy, Default)]
pub(crate) struct Header {
    pub code: u8,
    pub flags: u16,
    pub server: u32,
    pub seconds: u32,
    pub size: u32,
    /// The low 32 bits of the place of the next event.
    pub end: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Insert,
    Update,
    Delete,
    /// An update that has only the changed parts of its JSON.
    PartialUpdate,
}

pub(crate) enum Event {
    Rotate(Place),
    /// The first event of a file.
    Format,
    Heartbeat,
    /// A transaction or a single statement follows. In MariaDB this event also begins the transaction.
    Group {
        gtid: Option<Gtid>,
        micros: Option<i64>,
        begins: bool,
        is_xa: bool,
    },
    /// A compressed transaction. Its events follow.
    Payload,
    Query(Query),
    /// The statement behind the next rows.
    RowsQuery(String),
    /// The table's number, and the rest of the event.
    TableMap(u64, Bytes),
    Rows(Rows),
    /// The commit of a transaction, or the end of its first phase.
    End,
    /// The server says that its log lacks changes, or the event is unknown.
    Unreadable(u8),
    Other,
}

pub(crate) struct Query {
    pub thread: i64,
    pub sql: String,
    pub statement: Statement,
}

pub(crate) struct Rows {
    pub table: u64,
    pub operation: Operation,
    pub column_count: usize,
    /// Each image has all columns.
    pub is_whole: bool,
    pub images: Bytes,
}

impl Event {
    /// `data` has neither header nor checksum.
    pub(crate) fn parse(
        header: Header,
        data: &[u8],
        charsets: &Charsets,
        is_mariadb: bool,
    ) -> Result<Self, Error> {
        let (Header { code, flags, server, .. }, mut input) = (header, Input(data));
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        Ok(match code {
            4 => Self::Rotate(Place { pos: input.little(8)?, file: text(input.0).into() }),
            15 => Self::Format,
            27 | 41 => Self::Heartbeat,
            33 | 34 => mysql_group(code == 33, input)?,
            // An id with a tag counts as none.
            42 => Self::Group { gtid: None, micros: None, begins: false, is_xa: false },
            162 => {
                let (number, domain, flags) =
                    (input.little(8)?, input.little(4)? as u32, input.byte()?);
                let gtid = Some(Gtid::Mariadb { domain, server, number });
                Self::Group { gtid, micros: None, begins: flags & 1 == 0, is_xa: flags & 64 != 0 }
            }
            40 => Self::Payload,
            2 | 18 | 165 => Self::Query(query(header, input, charsets, is_mariadb)?),
            29 => Self::RowsQuery(text(data.get(1..).unwrap_or_default())),
            19 => Self::TableMap(table(&mut input)?, Bytes::copy_from_slice(input.0)),
            23..=25 | 30..=32 | 39 | 166..=171 => Self::Rows(rows(code, input)?),
            16 | 38 => Self::End,
            // These carry a statement's variables or files, or the state of replication.
            3 | 5 | 9 | 11 | 13 | 14 | 17 | 28 | 35..=37 | 160 | 161 | 163 | 164 => Self::Other,
            _ if flags & IGNORABLE != 0 => Self::Other,
            _ => Self::Unreadable(code),
        })
    }

    /// A compressed event takes more memory than its header says.
    pub(crate) fn inflated_bytes(&self) -> usize {
        match self {
            Self::Rows(rows) => rows.images.len(),
            Self::Query(query) => query.sql.len(),
            _ => 0,
        }
    }
}

fn mysql_group(has_id: bool, mut input: Input<'_>) -> Result<Event, Error> {
    input.byte()?;
    let source = u128::from(input.big(8)?) << 64 | u128::from(input.big(8)?);
    let gtid = Some(Gtid::Mysql { source, number: input.little(8)? }).filter(|_| has_id);
    // Since MySQL 8.0 the time of the commit follows. Its highest bit announces the time on the first server.
    let mut micros = input.take(17).and_then(|_| input.little(7)).ok();
    if micros.is_some_and(|it| it >> 55 == 1) {
        micros = input.little(7).ok();
    }
    let micros = micros.filter(|it| *it > 0).map(u64::cast_signed);
    Ok(Event::Group { gtid, micros, begins: false, is_xa: false })
}

fn query(
    header: Header,
    mut input: Input<'_>,
    charsets: &Charsets,
    is_mariadb: bool,
) -> Result<Query, Error> {
    let (thread, _seconds) = (input.little(4)?.cast_signed(), input.take(4)?);
    let (name_bytes, error, variable_bytes) = (input.byte()?, input.little(2)?, input.little(2)?);
    input.take(if header.code == 18 { 13 } else { 0 })?;
    let variables = Variables::read(Input(input.take(variable_bytes as usize)?))?;
    let database = String::from_utf8_lossy(input.take(name_bytes.into())?);
    input.byte()?;
    let charset = charsets.of_collation(variables.client_collation);
    let sql = match header.code {
        165 => charset.text(&inflate(input)?),
        _ => charset.text(input.0),
    };
    let environment = Environment {
        dialect: Dialect { is_mariadb, sql_mode: variables.sql_mode },
        database: &database,
        server_charset: charsets.name_of_collation(variables.server_collation),
    };
    let statement = match Statement::parse(&sql, environment) {
        _ if variables.alter_phase & ALTER_START_OR_ROLLBACK != 0 => Statement::Other,
        // The statement has failed halfway, or may have changed a temporary table of the same name.
        Statement::Ddl(ddl)
            if error != 0
                || (header.flags & THREAD_SPECIFIC != 0
                    && matches!(ddl, Ddl::Alter(..) | Ddl::Rename(_))) =>
        {
            Statement::Ddl(Ddl::Unknown(ddl.names()))
        }
        statement => statement,
    };
    Ok(Query { thread, statement, sql })
}

/// The session's variables that change the meaning of a statement.
#[derive(Default)]
struct Variables {
    sql_mode: u64,
    client_collation: usize,
    server_collation: usize,
    alter_phase: u8,
}

impl Variables {
    /// The variables have no common length, so reading ends at the first unknown one.
    fn read(mut input: Input<'_>) -> Result<Self, Error> {
        let mut all = Self::default();
        while let Ok(code) = input.byte() {
            match code {
                1 => all.sql_mode = input.little(8)?,
                4 => {
                    all.client_collation = input.little(2)? as usize;
                    all.server_collation = (input.little(4)? >> 16) as usize;
                }
                130 => return input.byte().map(|alter_phase| Self { alter_phase, ..all }),
                5 | 6 => _ = input.sized(1)?,
                11 => _ = (input.sized(1)?, input.sized(1)?),
                7 | 8 => _ = input.take(2)?,
                128 => _ = input.take(3)?,
                0 | 3 | 10 => _ = input.take(4)?,
                9 | 129 => _ = input.take(8)?,
                // MariaDB's `character_set_collations` may come before the client's character set.
                131 => {
                    let pairs = usize::from(input.byte()?);
                    input.take(4 * pairs)?;
                }
                _ => break,
            }
        }
        Ok(all)
    }
}

fn table(input: &mut Input<'_>) -> Result<u64, Error> {
    let (number, _flags) = (input.little(6)?, input.take(2)?);
    Ok(number)
}

fn rows(code: u8, mut input: Input<'_>) -> Result<Rows, Error> {
    let table = table(&mut input)?;
    if matches!(code, 30..=39 | 169..) {
        let extra = input.little(2)? as usize;
        input.take(extra.saturating_sub(2))?;
    }
    let operation = match code {
        23 | 30 | 166 | 169 => Operation::Insert,
        25 | 32 | 168 | 171 => Operation::Delete,
        39 => Operation::PartialUpdate,
        _ => Operation::Update,
    };
    let (column_count, mut is_whole) = (input.packed()?, true);
    for _ in 0..if operation == Operation::Update { 2 } else { 1 } {
        let present = input.take(column_count.div_ceil(8))?;
        is_whole &= (0..column_count).all(|it| crate::input::bit(present, it));
    }
    let images = if code >= 166 { inflate(input)?.into() } else { Bytes::copy_from_slice(input.0) };
    Ok(Rows { table, operation, column_count, is_whole, images })
}

/// MariaDB's `log_bin_compress` writes the size, and then a stream of zlib.
fn inflate(mut input: Input<'_>) -> Result<Vec<u8>, Error> {
    let size_bytes = input.byte()? & 7;
    let (size, mut bytes) = (input.big(size_bytes.into())?, Vec::new());
    let mut stream = flate2::read::ZlibDecoder::new(input.0).take(size.min(INFLATED_BYTES_MAX));
    match stream.read_to_end(&mut bytes) {
        Ok(count) if count as u64 == size => Ok(bytes),
        _ => Err(malformed()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_after_the_collations_of_mariadb_are_read() {
        let bytes = [131, 1, 45, 0, 0, 9, 4, 8, 0, 8, 0, 45, 0, 130, 2];
        let all = Variables::read(Input(&bytes)).unwrap();
        assert_eq!((all.client_collation, all.server_collation, all.alter_phase), (8, 45, 2));
    }
}
