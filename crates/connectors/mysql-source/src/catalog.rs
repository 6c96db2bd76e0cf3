//! Reads tables and their columns from `information_schema`, as they are now.

use crate::cell::Cell;
use crate::charset::{Charset, Charsets};
use crate::column::{Column, Definition, Kind};
use crate::input::from_hex;
use crate::server::Server;
use crate::settings::Config;
use crate::statement::{Token, Tokens};
use headwater_mysql::{Fault, Row, Session, quote_name};
use std::fmt::{self, Display};

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name {
    pub database: String,
    pub table: String,
}

impl Name {
    pub(crate) fn new(database: &str, table: &str) -> Self {
        Self { database: database.to_owned(), table: table.to_owned() }
    }

    pub(crate) fn quoted(&self) -> String {
        format!("{}.{}", quote_name(&self.database), quote_name(&self.table))
    }

    pub(crate) fn lowercase(&self) -> Self {
        Self { database: self.database.to_lowercase(), table: self.table.to_lowercase() }
    }
}

impl Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.database, self.table)
    }
}

pub(crate) struct Listed {
    pub name: Name,
    /// An estimate.
    pub rows: u64,
    pub has_transactions: bool,
}

/// The captured tables that the user can see, by name.
pub(crate) async fn tables(session: &mut Session, config: &Config) -> Result<Vec<Listed>, Fault> {
    let sql = "select table_schema, table_name, table_rows, engine in (select engine from \
        information_schema.engines where transactions = 'YES') from information_schema.tables \
        where table_type in ('BASE TABLE', 'SYSTEM VERSIONED') and table_schema <> 'performance_schema'";
    let listed = |row: &Row| Listed {
        name: Name::new(row.text(0), row.text(1)),
        rows: row.number(2),
        has_transactions: row.number(3) == 1,
    };
    let mut tables: Vec<_> = session.query(sql).await?.iter().map(listed).collect();
    tables.retain(|it| config.captures(&it.name));
    tables.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(tables)
}

/// A table that is gone, or that the user cannot see, has no columns.
pub(crate) async fn define(
    session: &mut Session,
    server: &Server,
    charsets: &Charsets,
    name: &Name,
) -> Result<Definition, Fault> {
    let sql = "select column_name, data_type, column_type, is_nullable, column_default, extra, \
        character_set_name, character_maximum_length, numeric_precision, numeric_scale, datetime_precision, \
        table_schema, table_name from information_schema.columns where table_schema = ? and table_name = ? \
        order by ordinal_position";
    let (mut rows, mut columns) =
        (session.select(sql, &[&name.database, &name.table]).await?, Vec::new());
    while let Some(row) = rows.next().await?.map(Row::new) {
        let found = Name::new(row.text(11), row.text(12));
        // The comparison above may ignore the case, and two tables may differ only in that.
        if found == *name || server.variable("lower_case_table_names") != "0" {
            let kind = kind(&row, charsets);
            let default = default(&row, &kind, server).unwrap_or_default();
            let is_optional = row.text(3) == "YES";
            columns.push(Column { name: row.text(0).to_owned(), kind, is_optional, default });
        }
    }
    let indexes = match session.query(&format!("show index from {}", name.quoted())).await {
        Err(fault) if fault.is_missing_table() || (fault.is_denied() && columns.is_empty()) => {
            return Ok(Definition::default());
        }
        outcome => outcome?,
    };
    // The server lists first the index that it takes as the primary key, if there is one.
    let first = indexes.first().map(|row| row.text(2));
    let place = |row: &Row| {
        let is_whole = row.text(2) == "PRIMARY" || (row.get(7).is_none() && row.text(10) != "HASH");
        let place = columns.iter().position(|it| it.name == row.text(4) && !it.is_optional);
        place.filter(|_| row.number(1) == 0 && is_whole)
    };
    let key = indexes.iter().filter(|row| Some(row.text(2)) == first).map(place);
    Ok(Definition { key: key.collect::<Option<_>>().unwrap_or_default(), columns })
}

fn kind(row: &Row, charsets: &Charsets) -> Kind {
    let int = |bytes| Kind::Int { bytes, is_unsigned: row.text(2).contains("unsigned") };
    let (length, digits) = (row.number(7) as usize, row.number(10) as usize);
    let text = |length| match charsets.named(row.text(6)) {
        Charset::Unknown => Kind::Unknown,
        charset => Kind::Text { charset, length },
    };
    let labels = || Tokens::new(row.text(2)).filter_map(Token::into_text).collect();
    match row.text(1) {
        "tinyint" => int(1),
        "smallint" => int(2),
        "mediumint" => int(3),
        "int" => int(4),
        "bigint" => int(8),
        "float" => Kind::Float { has_scale: row.get(9).is_some() },
        "double" => Kind::Double,
        "decimal" => Kind::Decimal { precision: row.number(8) as u8, scale: row.number(9) as u8 },
        "bit" => Kind::Bit(row.number(8) as usize),
        "year" => Kind::Year,
        "date" => Kind::Date,
        "time" => Kind::Time(digits),
        "datetime" => Kind::DateTime(digits),
        "timestamp" => Kind::Timestamp(digits),
        "char" | "varchar" => text(Some(length)),
        "tinytext" | "text" | "mediumtext" | "longtext" => text(None),
        "binary" => Kind::Binary { filled: length },
        "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => Kind::Binary { filled: 0 },
        "enum" => Kind::Enum(labels()),
        "set" => Kind::Set(labels()),
        "json" => Kind::Json,
        "point" => Kind::Point,
        "geometry" | "linestring" | "polygon" | "multipoint" | "multilinestring"
        | "multipolygon" | "geomcollection" | "geometrycollection" => Kind::Geometry,
        "vector" => Kind::Vector,
        "uuid" => Kind::Uuid,
        "inet4" => Kind::Inet(4),
        "inet6" => Kind::Inet(16),
        _ => Kind::Unknown,
    }
}

fn default(row: &Row, kind: &Kind, server: &Server) -> Option<Cell> {
    let given = row.get(4)?;
    if given.to_ascii_lowercase().starts_with("current_timestamp") {
        // Debezium gives the start of 1970 for the current time.
        match kind {
            Kind::DateTime(_) => return Some(Cell::Moment([1970, 1, 1], 0)),
            Kind::Timestamp(_) => return Some(Cell::Micros(0)),
            _ => {}
        }
    }
    // MariaDB puts a constant text in quotes. MySQL marks an expression.
    let quoted = Tokens::new(given).next().and_then(Token::into_text).filter(|_| server.is_mariadb);
    let is_constant = if server.is_mariadb {
        quoted.is_some()
    } else {
        !row.text(5).contains("DEFAULT_GENERATED")
    };
    let text = quoted.as_deref().unwrap_or(given);
    let bytes = |text: &str| Cell::Bytes(text.as_bytes().to_vec().into());
    Some(match kind {
        _ if !is_constant && !server.is_mariadb => return None,
        Kind::Int { .. } | Kind::Year => Cell::Int(text.parse::<i128>().ok()? as i64),
        Kind::Float { .. } => Cell::Float(text.parse().ok()?),
        Kind::Double => Cell::Double(text.parse().ok()?),
        Kind::Decimal { .. } => bytes(text),
        Kind::Bit(_) => {
            let bits = u64::from_str_radix(text.strip_prefix("b'")?.strip_suffix('\'')?, 2).ok()?;
            Cell::Bytes(bits.to_be_bytes().to_vec().into())
        }
        _ if !is_constant => return None,
        Kind::Date | Kind::DateTime(_) | Kind::Timestamp(_) => {
            let (date, time) = text.split_once(' ').unwrap_or((text, "0:0:0"));
            let date: Vec<_> = date.split('-').map(|it| it.parse().ok()).collect::<Option<_>>()?;
            Cell::moment(kind, date.try_into().ok()?, micros(time)?)
        }
        Kind::Time(_) => Cell::Micros(micros(text)?),
        Kind::Binary { .. } => match text.strip_prefix("0x").filter(|_| !server.is_mariadb) {
            Some(digits) => Cell::Bytes(from_hex(digits)?.into()),
            None => bytes(text),
        },
        Kind::Text { .. } | Kind::Enum(_) | Kind::Set(_) | Kind::Uuid | Kind::Inet(_) => {
            bytes(text)
        }
        _ => return None,
    })
}

/// Reads `-838:59:59.5`.
fn micros(time: &str) -> Option<i64> {
    let (whole, fraction) = time.split_once('.').unwrap_or((time, ""));
    let mut seconds = 0;
    for part in whole.trim_start_matches('-').splitn(3, ':') {
        seconds = seconds * 60 + i64::from(part.parse::<u16>().ok()?);
    }
    let micros = seconds * 1_000_000 + format!("{fraction:0<6.6}").parse::<i64>().ok()?;
    Some(if time.starts_with('-') { -micros } else { micros })
}
