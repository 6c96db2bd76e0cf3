//! Parses the frames of replication, and in them version 1 of `pgoutput`.

use crate::fields::{Cell, Fields, malformed};
use bytes::Bytes;
use headwater_connector::Error;

/// The microseconds from 1970 to 2000, where PostgreSQL's clock starts.
pub(crate) const EPOCH_MICROS: i64 = 946_684_800_000_000;

#[derive(Debug, PartialEq)]
pub(crate) enum Frame {
    /// The server has sent each transaction that committed before this position.
    Keepalive(u64),
    /// A message, and the position of its record in the log.
    Data(u64, Message),
}

#[derive(Debug, PartialEq)]
pub(crate) enum Message {
    /// `micros` is the time of the commit, since 1970. `commit` is the start of the commit's record.
    Begin {
        commit: u64,
        xid: u32,
        micros: i64,
    },
    /// `end` is the position after the commit's record.
    Commit {
        end: u64,
    },
    Origin {
        name: String,
        lsn: u64,
    },
    Relation(Relation),
    Type,
    /// An insert has only `new`, a delete only `old`, and an update may lack `old`.
    Change {
        table: u32,
        is_insert: bool,
        old: Option<Old>,
        new: Option<Vec<Cell>>,
    },
    Truncate(Vec<u32>),
    /// A call of `pg_logical_emit_message`.
    Note {
        is_transactional: bool,
        prefix: String,
        content: Bytes,
    },
}

/// The row before an update or a delete.
#[derive(Debug, PartialEq)]
pub(crate) struct Old {
    /// Otherwise only the columns of the replica identity have their values.
    pub is_whole: bool,
    pub cells: Vec<Cell>,
}

impl Old {
    /// Gives `new` each large value that the update did not change, and that this row has.
    pub(crate) fn complete(&self, new: &mut [Cell]) {
        for (before, after) in self.cells.iter().zip(new) {
            if *after == Cell::Unchanged && *before != Cell::Null {
                *after = before.clone();
            }
        }
    }
}

/// A table as it was at the time of the changes that follow.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Relation {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    /// `relreplident`: `d` is the primary key, `i` another index, `f` the whole row and `n` nothing.
    pub identity: u8,
    pub columns: Vec<Attribute>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Attribute {
    pub name: String,
    pub type_oid: u32,
    pub modifier: i32,
    pub is_identity: bool,
}

pub(crate) fn frame(mut fields: Fields) -> Result<Frame, Error> {
    match (fields.u8()?, fields.u64()?) {
        (b'k', lsn) => Ok(Frame::Keepalive(lsn)),
        (b'w', lsn) => {
            fields.bytes(16)?;
            Ok(Frame::Data(lsn, message(&mut fields)?))
        }
        _ => Err(malformed()),
    }
}

fn message(fields: &mut Fields) -> Result<Message, Error> {
    Ok(match fields.u8()? {
        b'B' => {
            let commit = fields.u64()?;
            let micros = fields.u64()?.cast_signed().saturating_add(EPOCH_MICROS);
            Message::Begin { commit, micros, xid: fields.u32()? }
        }
        b'C' => {
            fields.bytes(9)?;
            Message::Commit { end: fields.u64()? }
        }
        b'O' => Message::Origin { lsn: fields.u64()?, name: fields.name()? },
        b'R' => Message::Relation(relation(fields)?),
        b'Y' => Message::Type,
        operation @ (b'I' | b'U' | b'D') => {
            let table = fields.u32()?;
            let (old, new) = match (operation, fields.u8()?) {
                (b'I' | b'U', b'N') => (None, Some(cells(fields)?)),
                (b'U' | b'D', kind @ (b'K' | b'O')) => {
                    let old = Some(Old { is_whole: kind == b'O', cells: cells(fields)? });
                    match operation {
                        b'D' => (old, None),
                        _ if fields.u8()? == b'N' => (old, Some(cells(fields)?)),
                        _ => return Err(malformed()),
                    }
                }
                _ => return Err(malformed()),
            };
            Message::Change { table, is_insert: operation == b'I', old, new }
        }
        b'T' => {
            let count = fields.u32()?;
            fields.u8()?;
            Message::Truncate((0..count).map(|_| fields.u32()).collect::<Result<_, _>>()?)
        }
        b'M' => {
            let is_transactional = fields.u8()? & 1 == 1;
            fields.u64()?;
            let (prefix, length) = (fields.name()?, fields.u32()?);
            Message::Note { is_transactional, prefix, content: fields.bytes(length as usize)? }
        }
        _ => return Err(malformed()),
    })
}

fn relation(fields: &mut Fields) -> Result<Relation, Error> {
    let (oid, schema, name, identity) =
        (fields.u32()?, fields.name()?, fields.name()?, fields.u8()?);
    let columns = (0..fields.u16()?).map(|_| {
        Ok(Attribute {
            is_identity: fields.u8()? & 1 == 1,
            name: fields.name()?,
            type_oid: fields.u32()?,
            modifier: fields.u32()?.cast_signed(),
        })
    });
    Ok(Relation { oid, schema, name, identity, columns: columns.collect::<Result<_, Error>>()? })
}

fn cells(fields: &mut Fields) -> Result<Vec<Cell>, Error> {
    let count = fields.u16()?;
    let mut cells = Vec::with_capacity(count.into());
    for _ in 0..count {
        cells.push(match fields.u8()? {
            b'n' => Cell::Null,
            b'u' => Cell::Unchanged,
            b't' => {
                let length = fields.u32()?;
                Cell::Text(fields.text(length as usize)?)
            }
            _ => return Err(malformed()),
        });
    }
    Ok(cells)
}

#[cfg(test)]
mod tests {
    use super::*;

    const UPDATE: &[u8] = b"U\0\0\0\x07K\0\x02t\0\0\0\x011nN\0\x02t\0\0\0\x012u";
    const MESSAGES: [&[u8]; 8] = [
        UPDATE,
        b"B\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x01\0\0\0\x05",
        b"R\0\0\0\x07public\0t\0d\0\x01\x01id\0\0\0\0\x17\xff\xff\xff\xff",
        b"I\0\0\0\x07N\0\x01t\0\0\0\x02\xc3\xa9",
        b"D\0\0\0\x07O\0\x01n",
        b"T\0\0\0\x02\0\0\0\0\x07\0\0\0\x08",
        b"M\x01\0\0\0\0\0\0\0\x09p\0\0\0\0\x02hi",
        b"O\0\0\0\0\0\0\0\x09node\0",
    ];

    fn parse(message: &[u8]) -> Result<Frame, Error> {
        frame(Fields([b"w\0\0\0\0\0\0\0\x09", &[0; 16][..], message].concat().into()))
    }

    #[test]
    fn an_update_has_its_old_key_and_its_new_row() {
        let old = Old { is_whole: false, cells: vec![Cell::Text("1".into()), Cell::Null] };
        let new = vec![Cell::Text("2".into()), Cell::Unchanged];
        let change = Message::Change { table: 7, is_insert: false, old: Some(old), new: Some(new) };
        assert_eq!(parse(UPDATE), Ok(Frame::Data(9, change)));
    }

    #[test]
    fn a_message_that_is_cut_short_is_an_error() {
        for message in MESSAGES {
            parse(message).unwrap();
            for length in 0..message.len() {
                assert_eq!(parse(&message[..length]), Err(malformed()), "{message:?} at {length}");
            }
        }
    }

    #[test]
    fn a_changed_byte_gives_a_message_or_the_error() {
        for message in MESSAGES {
            for (place, byte) in
                (0..message.len()).flat_map(|it| (0..=255).map(move |byte| (it, byte)))
            {
                let mut changed = message.to_vec();
                changed[place] = byte;
                assert!(parse(&changed).err().is_none_or(|error| error == malformed()));
            }
        }
    }

    #[test]
    fn false_counts_and_bad_text_are_errors() {
        let messages: [&[u8]; 4] = [
            b"T\xff\xff\xff\xff\0\0\0\0\x07",
            b"I\0\0\0\x07N\0\x01t\xff\xff\xff\xffa",
            b"I\0\0\0\x07N\0\x01t\0\0\0\x01\xff",
            b"I\0\0\0\x07K\0\x01n",
        ];
        for message in messages {
            assert_eq!(parse(message), Err(malformed()));
        }
    }
}
