//! Turns a declared table into the definition with which rows are read.

use super::Table;
use crate::cell::Cell;
use crate::charset::{Charset, Charsets};
use crate::column::{Column, Definition, Kind};
use crate::name::is_same;
use crate::sql::{Declared, Index, Literal, PRIMARY, Part, Type};

/// The longest key of an InnoDB index.
const KEY_BYTES_MAX: usize = 3072;

impl Table {
    pub(crate) fn resolve(&self, charsets: &Charsets) -> Definition {
        let columns: Vec<_> = self.columns.iter().map(|it| column(it, charsets)).collect();
        let place = |part: &Part| columns.iter().position(|it| it.name == part.column);
        let is_hashed = |index: &&Index| {
            let parts = index.parts.iter().filter(|it| it.prefix.is_none());
            let bytes = parts.filter_map(|it| columns.get(place(it)?)?.bytes_max).sum::<usize>();
            self.is_hashed(index) || (index.is_unique && bytes > KEY_BYTES_MAX)
        };
        // Without its own columns for the period, a versioned table has two hidden ones at its end.
        let own_end = self.columns.iter().position(|it| it.is_row_end);
        let row_end = self.is_versioned.then(|| own_end.unwrap_or(columns.len() + 1));
        // Without a primary key, the server takes the first unique key whose columns are whole and never null.
        let key = self.indexes.iter().find(|it| it.is_unique && !is_hashed(it)).and_then(|index| {
            let whole = |part: &Part| {
                let is_whole = index.name == PRIMARY || part.prefix.is_none();
                place(part)
                    .filter(|it| is_whole && columns.get(*it).is_some_and(|it| !it.is_optional))
            };
            index.parts.iter().map(whole).collect::<Option<Vec<_>>>()
        });
        Definition {
            key: key.into_iter().flatten().filter(|it| Some(*it) != row_end).collect(),
            hashes_max: self.indexes.iter().filter(is_hashed).count(),
            row_end,
            columns,
        }
    }
}

fn column(declared: &Declared, charsets: &Charsets) -> Column {
    let (own, kind) = (&declared.kind, kind(&declared.kind, charsets));
    let width = own.charset.as_ref().map_or(1, |it| charsets.width(it));
    let is_sized = own.name.ends_with("char") || own.name.ends_with("binary");
    Column {
        name: declared.name.clone(),
        default: declared
            .default
            .as_ref()
            .and_then(|it| default(it, own, &kind))
            .unwrap_or_default(),
        kind,
        is_optional: declared.is_optional,
        bytes_max: is_sized.then(|| own.size(0).unwrap_or(1) as usize * width),
        is_boolean: own.name == "tinyint" && own.sizes == [1],
        comment: declared.comment.clone(),
    }
}

fn kind(own: &Type, charsets: &Charsets) -> Kind {
    let int = |bytes| Kind::Int { bytes, is_unsigned: own.is_unsigned };
    let size = |default| own.size(0).unwrap_or(default) as usize;
    let digits = size(0).min(6);
    let text = |length| match charsets.named(own.charset.as_deref().unwrap_or_default()) {
        Charset::Unknown => Kind::Unknown,
        charset => Kind::Text { charset, length },
    };
    match own.name {
        "tinyint" => int(1),
        "smallint" => int(2),
        "mediumint" => int(3),
        "int" => int(4),
        "bigint" => int(8),
        "float" => Kind::Float { has_scale: own.size(1).is_some() },
        "double" => Kind::Double,
        "decimal" => Kind::Decimal {
            precision: own.size(0).filter(|it| *it > 0).unwrap_or(10) as u8,
            scale: own.size(1).unwrap_or(0) as u8,
        },
        "bit" => Kind::Bit(size(1)),
        "year" => Kind::Year,
        "date" => Kind::Date,
        "time" => Kind::Time(digits),
        "datetime" => Kind::DateTime(digits),
        "timestamp" => Kind::Timestamp(digits),
        "char" | "varchar" => text(Some(size(1))),
        "tinytext" | "text" | "mediumtext" | "longtext" => text(None),
        "binary" => Kind::Binary { filled: size(1).min(255) },
        "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => Kind::Binary { filled: 0 },
        "enum" => Kind::Enum(own.labels.clone()),
        "set" => Kind::Set(own.labels.clone()),
        "json" => Kind::Json,
        "point" => Kind::Point,
        "geometry" | "geometrycollection" => Kind::Geometry,
        "vector" => Kind::Vector,
        "uuid" => Kind::Uuid,
        "inet4" => Kind::Inet(4),
        "inet6" => Kind::Inet(16),
        _ => Kind::Unknown,
    }
}

/// The value that the server stores for a default. It gives `None` for a rare spelling.
fn default(literal: &Literal, own: &Type, kind: &Kind) -> Option<Cell> {
    let bytes = |text: &str| Cell::Bytes(text.as_bytes().to_vec().into());
    let text = match (literal, kind) {
        // Debezium gives the start of 1970 for the current time.
        (Literal::Now, Kind::DateTime(_)) => return Some(Cell::Moment([1970, 1, 1], 0)),
        (Literal::Now, Kind::Timestamp(_)) => return Some(Cell::Micros(0)),
        (Literal::Now, _) => return None,
        (_, Kind::Binary { filled }) => {
            let mut all = match literal {
                Literal::Bytes(all) => all.clone(),
                Literal::Text(text) | Literal::Number(text) => text.as_bytes().to_vec(),
                Literal::Now => return None,
            };
            all.resize(all.len().max(*filled), 0);
            return Some(Cell::Bytes(all.into()));
        }
        (Literal::Bytes(all), Kind::Int { .. } | Kind::Bit(_)) => {
            &all.iter().fold(0, |sum: u64, byte| sum << 8 | u64::from(*byte)).to_string()
        }
        (Literal::Bytes(all), _) => str::from_utf8(all).ok()?,
        (Literal::Text(text) | Literal::Number(text), _) => text.as_str(),
    };
    Some(match kind {
        Kind::Int { .. } | Kind::Year => {
            let rounded = || text.parse::<f64>().ok().map(|it| it.round() as i128);
            Cell::Int(text.parse::<i128>().ok().or_else(rounded)? as i64)
        }
        Kind::Float { .. } => Cell::Float(text.parse().ok()?),
        Kind::Double => Cell::Double(text.parse().ok()?),
        Kind::Bit(_) => Cell::Bytes(text.parse::<u64>().ok()?.to_be_bytes().to_vec().into()),
        Kind::Date | Kind::DateTime(_) | Kind::Timestamp(_) if text == "0" => Cell::ZeroDate,
        Kind::Date | Kind::DateTime(_) | Kind::Timestamp(_) => {
            let (date, time) = text.split_once(' ').unwrap_or((text, "0:0:0"));
            let date: Vec<_> = date.split('-').map(|it| it.parse().ok()).collect::<Option<_>>()?;
            Cell::moment(kind, date.try_into().ok()?, micros(time)?)
        }
        Kind::Time(_) => Cell::Micros(micros(text)?),
        Kind::Enum(labels) => bytes(labels.iter().find(|it| is_same(it, text))?),
        Kind::Text { .. } if own.name == "char" => bytes(text.trim_end_matches(' ')),
        Kind::Decimal { scale, .. } => bytes(&round(text, (*scale).into())?),
        Kind::Text { .. } | Kind::Set(_) | Kind::Uuid | Kind::Inet(_) => bytes(text),
        _ => return None,
    })
}

/// The server rounds a half away from zero.
fn round(number: &str, scale: usize) -> Option<String> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let Some((kept, rest)) = fraction.split_at_checked(scale).filter(|it| !it.1.is_empty()) else {
        return Some(number.to_owned());
    };
    let digits = format!("0{}{kept}", whole.trim_start_matches('-')).parse::<u128>().ok()?;
    let digits = format!("{:01$}", digits.checked_add((rest >= "5").into())?, scale + 1);
    let (new_whole, new_fraction) = digits.split_at_checked(digits.len() - scale)?;
    let sign = if whole.starts_with('-') { "-" } else { "" };
    Some(format!("{sign}{new_whole}{}{new_fraction}", if scale > 0 { "." } else { "" }))
}

/// Reads `-838:59:59.5`.
fn micros(time: &str) -> Option<i64> {
    let (whole, fraction) = time.split_once('.').unwrap_or((time, ""));
    let (mut parts, mut seconds) = (whole.trim_start_matches('-').splitn(3, ':'), 0);
    for _ in 0..3 {
        seconds = seconds * 60 + i64::from(parts.next().unwrap_or("0").parse::<u16>().ok()?);
    }
    let micros = seconds * 1_000_000 + format!("{fraction:0<6.6}").parse::<i64>().ok()?;
    (whole.contains(':') || micros == 0).then_some(if time.starts_with('-') {
        -micros
    } else {
        micros
    })
}
