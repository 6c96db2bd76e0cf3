//! The events of the binary log that matter to the connector.

use crate::charset::Charsets;
use crate::gtid::Gtid;
use crate::input::{Input, malformed};
use crate::position::Place;
use crate::statement::Statement;
use bytes::Bytes;
use headwater_connector::Error;
use std::io::Read;

/// MariaDB's compressed events are no larger than others.
const INFLATED_BYTES_MAX: u64 = 1 << 30;
/// The flag of an event that a replica may pass over.
const IGNORABLE: u16 = 0x80;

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
        code: u8,
        flags: u16,
        server: u32,
        data: &[u8],
        charsets: &Charsets,
    ) -> Result<Self, Error> {
        let mut input = Input(data);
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
            2 | 18 | 165 => Self::Query(query(code, input, charsets)?),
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

fn query(code: u8, mut input: Input<'_>, charsets: &Charsets) -> Result<Query, Error> {
    let (thread, _seconds) = (input.little(4)?.cast_signed(), input.take(4)?);
    let (name_bytes, _error, variable_bytes) = (input.byte()?, input.take(2)?, input.little(2)?);
    input.take(if code == 18 { 13 } else { 0 })?;
    let collation = client_collation(Input(input.take(variable_bytes as usize)?));
    let database = String::from_utf8_lossy(input.take(name_bytes.into())?);
    input.byte()?;
    let charset = charsets.of_collation(collation.unwrap_or_default());
    let sql = if code == 165 { charset.text(&inflate(input)?) } else { charset.text(input.0) };
    Ok(Query { thread, statement: Statement::parse(&sql, &database), sql })
}

/// The variables have no common length, but only these four come before the character sets.
fn client_collation(mut variables: Input<'_>) -> Result<usize, Error> {
    loop {
        match variables.byte()? {
            0 | 3 => variables.take(4)?,
            1 => variables.take(8)?,
            6 => variables.sized(1)?,
            4 => return Ok(variables.little(2)? as usize),
            _ => return Ok(0),
        };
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
