//! Prints a date, a time or an instant with a pattern.

use super::calendar::{Field, OUT_OF_RANGE, from_millis};
use super::zone::{offset_form, write_offset};
use super::{Length, Piece, TimePattern, Zone};
use crate::clock::DAY_MS;
use jiff::civil::DateTime;
use std::fmt::Write;

#[derive(Clone, Copy)]
enum Kind<'a> {
    Date,
    Time,
    Instant(i64, &'a Zone),
}

impl TimePattern {
    pub(in crate::scalar) fn print_date(&self, days: i32) -> Result<String, String> {
        self.print(i64::from(days) * DAY_MS, Kind::Date)
    }

    pub(in crate::scalar) fn print_time(&self, millis: i32) -> Result<String, String> {
        self.print(millis.into(), Kind::Time)
    }

    pub(in crate::scalar) fn print_instant(
        &self,
        millis: i64,
        zone: &Zone,
    ) -> Result<String, String> {
        let local = millis.checked_add(i64::from(zone.offset_seconds(millis)) * 1000);
        self.print(local.ok_or(OUT_OF_RANGE)?, Kind::Instant(millis, zone))
    }

    fn print(&self, local: i64, kind: Kind) -> Result<String, String> {
        let (moment, mut out) = (from_millis(local)?, String::with_capacity(32));
        match self.0.iter().try_for_each(|piece| print(piece, moment, kind, &mut out)) {
            Some(()) => Ok(out),
            None => Err("the time pattern has a field that the value lacks or overfills".into()),
        }
    }
}

fn print(piece: &Piece, moment: DateTime, kind: Kind, out: &mut String) -> Option<()> {
    let get = |field: Field| match (kind, field.is_time()) {
        (Kind::Date, true) | (Kind::Time, false) => None,
        _ => Some(field.get(moment)),
    };
    let zoned = || match kind {
        Kind::Instant(millis, zone) => Some((millis, zone)),
        Kind::Date | Kind::Time => None,
    };
    let offset = || zoned().map(|(millis, zone)| zone.offset_seconds(millis));
    let start = out.len();
    match *piece {
        Piece::Text(text) => out.push(text),
        Piece::Number { field, min, .. } => {
            let number = get(field)?;
            let sign = if number < 0 { "-" } else { "" };
            write!(out, "{sign}{:0min$}", number.unsigned_abs()).ok()?;
        }
        Piece::ShortYear(field) => write!(out, "{:02}", get(field)?.abs() % 100).ok()?,
        Piece::Fraction(digits) => {
            write!(out, "{:09}", get(Field::Nano)?).ok()?;
            out.truncate(start + digits);
        }
        Piece::Name(field, length) => {
            let number = get(field)?;
            out.push_str(field.names(length).find(|(it, _)| *it == number)?.1);
        }
        Piece::Offset { zulu: true, .. } if offset()? == 0 => out.push('Z'),
        Piece::Offset { count, .. } => {
            let (separator, min, max) = offset_form(count);
            write_offset(out, offset()?, 2, separator, min, max);
        }
        Piece::GmtOffset(length) => {
            out.push_str("GMT");
            let width = if length == Length::Full { 2 } else { 1 };
            if offset()? != 0 {
                write_offset(out, offset()?, width, ":", width, 3);
            }
        }
        Piece::ZoneId => out.push_str(&zoned()?.1.id),
        Piece::ZoneName(length) => {
            let (millis, zone) = zoned()?;
            let name = if length == Length::Full { Zone::full_name } else { Zone::short_name };
            out.push_str(&name(zone, millis));
        }
        Piece::Padded(width, ref inner) => {
            print(inner, moment, kind, out)?;
            out.insert_str(start, &" ".repeat(width.checked_sub(out.len() - start)?));
        }
        Piece::Optional(ref pieces) => {
            if pieces.iter().try_for_each(|piece| print(piece, moment, kind, out)).is_none() {
                out.truncate(start);
            }
        }
    }
    Some(())
}
