//! Java's `SimpleDateFormat`, in UTC and with the names and weeks of the United States.

use super::calendar;
use std::fmt::Write;

pub(crate) const DAY_MS: i64 = 86_400_000;

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const WEEKDAYS: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

/// A year of two digits lies in the hundred years that start here.
const FIRST_SHORT_YEAR: i64 = 1950;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Piece {
    Text(char),
    /// A letter, and how often it stands there.
    Field(char, usize),
}

pub(crate) struct DateFormat(Vec<Piece>);

impl DateFormat {
    pub fn new(pattern: &str) -> Result<Self, String> {
        let (mut pieces, mut is_quoted) = (Vec::new(), false);
        let mut characters = pattern.chars().peekable();
        while let Some(next) = characters.next() {
            match next {
                '\'' if characters.next_if_eq(&'\'').is_some() => pieces.push(Piece::Text('\'')),
                '\'' => is_quoted = !is_quoted,
                _ if is_quoted || !next.is_ascii_alphabetic() => pieces.push(Piece::Text(next)),
                _ => {
                    let count = 1 + std::iter::from_fn(|| characters.next_if_eq(&next)).count();
                    if !"GyYMLwWDdFEuaHkKhmsSzZX".contains(next) || (next == 'X' && count > 3) {
                        return Err(format!("the pattern's letter {next} is not valid here"));
                    }
                    pieces.push(Piece::Field(next, count));
                }
            }
        }
        if is_quoted { Err("the pattern has an open quote".to_owned()) } else { Ok(Self(pieces)) }
    }

    /// Refuses the patterns that [`Self::parse`] does not read as Java does.
    pub fn check_readable(&self) -> Result<(), String> {
        let has = |letter| self.0.iter().any(|it| matches!(it, Piece::Field(l, _) if *l == letter));
        let unread = if has('d') { "GYwWFD" } else { "GYwWFEu" };
        match unread.chars().find(|letter| has(*letter)) {
            Some('Y') => Err("Y is the year of a week, and cannot be read; write y".to_owned()),
            Some(letter) => Err(format!("the letter {letter} cannot be read in this pattern")),
            None => Ok(()),
        }
    }

    pub fn format(&self, millis: i64) -> String {
        let (days, time) = (millis.div_euclid(DAY_MS), millis.rem_euclid(DAY_MS));
        let ((year, month, day), hour) = (calendar::date(days), time / 3_600_000);
        let of_era = |year: i64| if year > 0 { year } else { 1 - year };
        let mut out = String::new();
        for piece in &self.0 {
            let (letter, count) = match *piece {
                Piece::Field(letter, count) => (letter, count),
                Piece::Text(text) => {
                    out.push(text);
                    continue;
                }
            };
            let name = |names: &[&'static str], index: i64| {
                let name = names.get(index as usize).copied().unwrap_or_default();
                if count < 4 { name.get(..3).unwrap_or(name) } else { name }
            };
            let short = |year: i64| if count == 2 { year % 100 } else { year };
            let number_or_text = match letter {
                'G' => Err(if year > 0 { "AD" } else { "BC" }),
                'M' | 'L' if count > 2 => Err(name(&MONTHS, month - 1)),
                'E' => Err(name(&WEEKDAYS, calendar::weekday(days))),
                'a' => Err(if hour < 12 { "AM" } else { "PM" }),
                'z' => Err(if count < 4 { "UTC" } else { "Coordinated Universal Time" }),
                'Z' => Err("+0000"),
                'X' => Err("Z"),
                'y' => Ok(short(of_era(year))),
                'Y' => Ok(short(calendar::week(days).0)),
                'M' | 'L' => Ok(month),
                'w' => Ok(calendar::week(days).1),
                'W' => Ok((day - 1 + calendar::weekday(days - day + 1)) / 7 + 1),
                'D' => Ok(days - calendar::days(year, 1, 0)),
                'd' => Ok(day),
                'F' => Ok((day - 1) / 7 + 1),
                'u' => Ok((calendar::weekday(days) + 6) % 7 + 1),
                'H' => Ok(hour),
                'k' => Ok((hour + 23) % 24 + 1),
                'K' => Ok(hour % 12),
                'h' => Ok((hour + 11) % 12 + 1),
                'm' => Ok(time / 60_000 % 60),
                's' => Ok(time / 1000 % 60),
                _ => Ok(time % 1000),
            };
            match number_or_text {
                Ok(number) => {
                    out.extend((number < 0).then_some('-'));
                    let number = number.unsigned_abs();
                    let digits = number.checked_ilog10().unwrap_or(0) as usize + 1;
                    out.extend(std::iter::repeat_n('0', count.saturating_sub(digits)));
                    _ = write!(out, "{number}");
                }
                Err(text) => out += text,
            }
        }
        out
    }

    /// Reads the start of `text`. As in Java, a number beyond its range carries over.
    pub fn parse(&self, text: &str) -> Option<i64> {
        let (mut year, mut month, mut day) = (1970, 1, 1);
        let (mut hour_of_day, mut hour, mut is_pm) = (None, 0, false);
        let (mut minute, mut second, mut milli, mut offset) = (0, 0, 0, 0);
        let mut reader = Reader(text);
        for (index, piece) in self.0.iter().enumerate() {
            let (letter, count) = match *piece {
                Piece::Field(letter, count) => (letter, count),
                Piece::Text(text) => {
                    reader.0 = reader.0.strip_prefix(text)?;
                    continue;
                }
            };
            // Only the count of letters parts two numbers that touch.
            let width = self.0.get(index + 1).is_some_and(is_number).then_some(count);
            let before = reader.0.len();
            reader.0 = reader.0.trim_start_matches([' ', '\t']);
            let width = width.map(|width| width.saturating_sub(before - reader.0.len()));
            match letter {
                'M' | 'L' if count > 2 => month = reader.name(&MONTHS)? + 1,
                'E' => _ = reader.name(&WEEKDAYS)?,
                'a' => is_pm = reader.name(&["AM", "PM"])? == 1,
                'z' | 'Z' => offset = reader.zone()?,
                'X' => offset = reader.iso_zone(count)?,
                _ => {
                    let before = reader.0.len();
                    let number = reader.number(width)?;
                    match letter {
                        'y' if count <= 2 && before - reader.0.len() == 2 && number >= 0 => {
                            year = FIRST_SHORT_YEAR + (number - FIRST_SHORT_YEAR).rem_euclid(100);
                        }
                        'y' => year = number,
                        'M' | 'L' => month = number,
                        'd' => day = number,
                        'D' => (month, day) = (1, number),
                        'H' => hour_of_day = Some(number),
                        'k' => hour_of_day = Some(if number == 24 { 0 } else { number }),
                        'K' => hour = number,
                        'h' => hour = if number == 12 { 0 } else { number },
                        'm' => minute = number,
                        's' => second = number,
                        // Java would count microseconds as milliseconds, and move the time by minutes.
                        'S' if count > 3 && before - reader.0.len() > 3 => {
                            let finer = u32::try_from(before - reader.0.len() - 3).ok()?;
                            milli = number / 10_i64.checked_pow(finer)?;
                        }
                        'S' => milli = number,
                        _ => {}
                    }
                }
            }
        }
        let hour = hour_of_day.unwrap_or(hour + 12 * i64::from(is_pm));
        let time = ((hour * 60 + minute - offset) * 60 + second) * 1000 + milli;
        calendar::days(year, month, day).checked_mul(DAY_MS)?.checked_add(time)
    }
}

fn is_number(piece: &Piece) -> bool {
    match *piece {
        Piece::Field('M' | 'L', count) => count <= 2,
        Piece::Field(letter, _) => !"GEazZX".contains(letter),
        Piece::Text(_) => false,
    }
}

struct Reader<'a>(&'a str);

impl Reader<'_> {
    /// Takes `word` in any case.
    fn word(&mut self, word: &str) -> bool {
        let split = self.0.split_at_checked(word.len());
        let found = split.filter(|(start, _)| start.eq_ignore_ascii_case(word));
        found.map(|(_, rest)| self.0 = rest).is_some()
    }

    /// The position of a full or a short name.
    fn name(&mut self, names: &[&str]) -> Option<i64> {
        let mut is_next = |name: &&str| self.word(name) || self.word(name.get(..3).unwrap_or(name));
        names.iter().position(&mut is_next).map(|index| index as i64)
    }

    fn number(&mut self, width: Option<usize>) -> Option<i64> {
        let field = self.0.get(..width.unwrap_or(self.0.len()))?;
        let sign = usize::from(field.starts_with('-'));
        let length = sign + field.bytes().skip(sign).take_while(u8::is_ascii_digit).count();
        let (digits, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        digits.parse::<i32>().ok().map(i64::from)
    }

    /// Two digits below `limit`.
    fn pair(&mut self, limit: i64) -> Option<i64> {
        let before = self.0.len();
        self.number(Some(2)).filter(|it| before - self.0.len() == 2 && (0..limit).contains(it))
    }

    fn sign(&mut self) -> Option<i64> {
        [("+", 1), ("-", -1)].into_iter().find(|(sign, _)| self.word(sign)).map(|(_, sign)| sign)
    }

    /// The minutes east of UTC, from `+0100`, `GMT+1:00` or a name of UTC.
    fn zone(&mut self) -> Option<i64> {
        if self.word("GMT") {
            let Some(sign) = self.sign() else { return Some(0) };
            let hours = self.number(None).filter(|hours| (0..24).contains(hours))?;
            self.word(":").then_some(())?;
            return Some(sign * (hours * 60 + self.pair(60)?));
        }
        if self.word("UTC") || self.word("Coordinated Universal Time") {
            return Some(0);
        }
        Some(self.sign()? * (self.pair(24)? * 60 + self.pair(60)?))
    }

    /// The minutes east of UTC, from `Z`, or by `count` from `+01`, `+0100` or `+01:00`.
    fn iso_zone(&mut self, count: usize) -> Option<i64> {
        if let Some(rest) = self.0.strip_prefix('Z') {
            self.0 = rest;
            return Some(0);
        }
        let (sign, hours) = (self.sign()?, self.pair(24)?);
        (count != 3 || self.word(":")).then_some(())?;
        Some(sign * (hours * 60 + if count == 1 { 0 } else { self.pair(60)? }))
    }
}
