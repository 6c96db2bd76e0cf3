//! Reads a text with a pattern. Upper and lower case are the same.
//!
//! As in Java's "smart" style, February 31 is the last day of February, and 24:00 is the midnight
//! that ends a day.

use super::calendar::{EPOCH, Field, JULIAN_EPOCH, add_days, to_millis};
use super::zone::{offset_form, read_offset};
use super::{Length, Piece, TimePattern, Zone};
use crate::clock::DAY_MS;
use jiff::SignedDuration;
use jiff::civil::{Date, Time};

/// The fields that a text gave.
#[derive(Clone, Default)]
pub(in crate::scalar) struct Parsed {
    fields: Vec<(Field, i64)>,
    offset_seconds: Option<i32>,
    zone: Option<Zone>,
}

impl TimePattern {
    pub(in crate::scalar) fn parse(&self, text: &str) -> Result<Parsed, String> {
        match self.parse_start(text)? {
            (parsed, "") => Ok(parsed),
            (_, rest) => Err(misfit(text, rest)),
        }
    }

    /// Reads the start of a text, and returns the rest.
    pub(in crate::scalar) fn parse_start<'a>(
        &self,
        text: &'a str,
    ) -> Result<(Parsed, &'a str), String> {
        let (mut parsed, mut rest) = (Parsed::default(), text);
        parsed.read_all(&self.0, &mut rest).ok_or_else(|| misfit(text, rest))?;
        Ok((parsed, rest))
    }
}

fn misfit(text: &str, rest: &str) -> String {
    let place = text.chars().count() - rest.chars().count() + 1;
    format!("the text does not fit the time pattern at character {place}")
}

impl Parsed {
    fn read_all(&mut self, mut pieces: &[Piece], rest: &mut &str) -> Option<()> {
        while let Some((piece, later)) = pieces.split_first() {
            *rest = self.read(piece, later, rest)?;
            pieces = later;
        }
        Some(())
    }

    fn read<'a>(&mut self, piece: &Piece, later: &[Piece], text: &'a str) -> Option<&'a str> {
        let (field, (number, rest)) = match *piece {
            Piece::Text(expected) => return strip(text, expected.encode_utf8(&mut [0; 4])),
            Piece::Number { field, min, max } if min == max => (field, digits(text, min)?),
            Piece::Number { field, min, max } => {
                let negative = text.strip_prefix('-').filter(|_| field == Field::Year);
                let text = negative.unwrap_or(text);
                // In `yyyyMMdd` the year leaves four digits to the fields after it.
                let reserved: usize = later.iter().map_while(fixed_digits).sum();
                let found =
                    text.bytes().take(max + reserved).take_while(u8::is_ascii_digit).count();
                let (number, rest) = digits(text, found.saturating_sub(reserved).clamp(min, max))?;
                (field, (if negative.is_some() { -number } else { number }, rest))
            }
            Piece::ShortYear(field) => {
                (field, digits(text, 2).map(|(it, rest)| (2000 + it, rest))?)
            }
            Piece::Fraction(count) => {
                let (number, rest) = digits(text, count)?;
                (Field::Nano, (number * 10_i64.pow(9 - count as u32), rest))
            }
            Piece::Name(field, length) => {
                let mut names = field.names(length);
                (field, names.find_map(|(number, name)| Some((number, strip(text, name)?)))?)
            }
            Piece::Offset { count, zulu } => {
                let (separator, min, max) = offset_form(count);
                let zulu = strip(text, "Z").filter(|_| zulu).map(|rest| (0, rest));
                let (seconds, rest) = zulu.or_else(|| read_offset(text, 2, separator, min, max))?;
                self.offset_seconds = Some(seconds);
                return Some(rest);
            }
            Piece::GmtOffset(length) => {
                let (text, width) = (strip(text, "GMT")?, 1 + usize::from(length == Length::Full));
                let (seconds, rest) = read_offset(text, width, ":", width, 3).unwrap_or((0, text));
                self.offset_seconds = Some(seconds);
                return Some(rest);
            }
            Piece::ZoneId | Piece::ZoneName(_) => {
                let (zone, rest) = Zone::read(text)?;
                self.zone = Some(zone);
                return Some(rest);
            }
            Piece::Padded(width, ref inner) => {
                let (padded, rest) = text.split_at_checked(width)?;
                return self
                    .read(inner, &[], padded.trim_start_matches(' '))?
                    .is_empty()
                    .then_some(rest);
            }
            Piece::Optional(ref pieces) => {
                let (before, mut rest) = (self.clone(), text);
                if self.read_all(pieces, &mut rest).is_none() {
                    (*self, rest) = (before, text);
                }
                return Some(rest);
            }
        };
        self.fields.push((field, number));
        Some(rest)
    }

    pub fn has_date(&self) -> bool {
        self.fields.iter().any(|(field, _)| !field.is_time())
    }

    pub fn has_time(&self) -> bool {
        self.fields.iter().any(|(field, _)| field.is_time())
    }

    /// The instant. An offset or a zone in the text goes before `zone`.
    pub fn millis(&self, zone: &Zone) -> Result<i64, String> {
        let local = self.local_millis()?;
        match self.offset_seconds {
            Some(seconds) => Ok(local - i64::from(seconds) * 1000),
            None => self.zone.as_ref().unwrap_or(zone).instant_of(local),
        }
    }

    /// The date and the time as if they were in UTC.
    pub fn local_millis(&self) -> Result<i64, String> {
        let date = self.date().ok_or("the text names a date that does not exist")?;
        let (time, days) = self.time().ok_or("the text names a time that does not exist")?;
        let moment = date.to_datetime(time);
        let has = |field| self.get(field).is_some();
        let has_year = has(Field::Year) || has(Field::YearOfEra);
        let is_whole =
            has_year && (has(Field::DayOfYear) || (has(Field::Month) && has(Field::Day)));
        // One comparison finds both a field beyond its range and two fields that disagree.
        let agrees = |&(field, number): &(Field, i64)| match field {
            Field::Day => number.min(date.days_in_month().into()) == field.get(moment),
            Field::Hour if days == 1 => number == 24,
            Field::Hour1To12 if number == 0 => field.get(moment) == 12,
            Field::Hour1To24 if number == 0 => field.get(moment) == 24,
            Field::YearOfEra | Field::Year | Field::Month | Field::DayOfYear => {
                number == field.get(moment)
            }
            _ => (!field.is_time() && !is_whole) || number == field.get(moment),
        };
        if self.fields.iter().all(agrees) {
            Ok(to_millis(moment) + days * DAY_MS)
        } else {
            Err("the text has a field that is out of range or contradicts another".into())
        }
    }

    fn get(&self, field: Field) -> Option<i64> {
        self.fields.iter().find(|(it, _)| *it == field).map(|(_, number)| *number)
    }

    fn date(&self) -> Option<Date> {
        if let Some(day) = self.get(Field::JulianDay) {
            return add_days(EPOCH.date(), day - JULIAN_EPOCH);
        }
        let is_before_christ = self.get(Field::Era) == Some(0);
        let of_era =
            self.get(Field::YearOfEra).map(|it| if is_before_christ { 1 - it } else { it });
        let year = self.get(Field::Year).or(of_era).or(self.get(Field::WeekYear));
        let year = i16::try_from(year.unwrap_or(1970)).ok()?;
        let january = Date::new(year, 1, 1).ok()?;
        if let Some(day) = self.get(Field::DayOfYear) {
            return add_days(january, day - 1);
        }
        if let (Some(week), None) = (self.get(Field::Week), self.get(Field::Month)) {
            let weekday = self.get(Field::Weekday).unwrap_or(1);
            let first = i64::from(january.weekday().to_sunday_one_offset());
            let is_valid = (1..=53).contains(&week) && (1..=7).contains(&weekday);
            return is_valid.then(|| add_days(january, (week - 1) * 7 + weekday - first))?;
        }
        let quarter = self.get(Field::Quarter).map(|it| it.saturating_mul(3) - 2);
        let month = i8::try_from(self.get(Field::Month).or(quarter).unwrap_or(1)).ok()?;
        let day = i8::try_from(self.get(Field::Day).unwrap_or(1)).ok().filter(|day| *day <= 31)?;
        Date::new(year, month, day.min(Date::new(year, month, 1).ok()?.days_in_month())).ok()
    }

    /// The time, and 1 if it is the midnight that ends the day.
    fn time(&self) -> Option<(Time, i64)> {
        let since_midnight = |span| Some((Time::midnight().checked_add(span).ok()?, 0));
        if let Some(nanos) = self.get(Field::NanoOfDay) {
            return since_midnight(SignedDuration::from_nanos(nanos));
        }
        if let Some(millis) = self.get(Field::MilliOfDay) {
            return since_midnight(SignedDuration::from_millis(millis));
        }
        let or_zero = |field| self.get(field).unwrap_or(0);
        let in_half = self.get(Field::Hour0To11).unwrap_or(or_zero(Field::Hour1To12)) % 12;
        let hour = self.get(Field::Hour).or(self.get(Field::Hour1To24).map(|hour| hour % 24));
        let hour = hour.unwrap_or(or_zero(Field::Afternoon) * 12 + in_half);
        let (minute, second) = (or_zero(Field::Minute), or_zero(Field::Second));
        let nano = i32::try_from(or_zero(Field::Nano)).ok()?;
        if (hour, minute, second, nano) == (24, 0, 0, 0) {
            return Some((Time::midnight(), 1));
        }
        let small = |number| i8::try_from(number).ok();
        Some((Time::new(small(hour)?, small(minute)?, small(second)?, nano).ok()?, 0))
    }
}

fn fixed_digits(piece: &Piece) -> Option<usize> {
    match *piece {
        Piece::Number { min, max, .. } if min == max => Some(min),
        Piece::ShortYear(_) => Some(2),
        Piece::Fraction(count) => Some(count),
        _ => None,
    }
}

fn digits(text: &str, count: usize) -> Option<(i64, &str)> {
    let (digits, rest) = text.split_at_checked(count)?;
    digits.bytes().all(|it| it.is_ascii_digit()).then_some((digits.parse().ok()?, rest))
}

/// The text after `prefix`, in either case.
pub(super) fn strip<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}
