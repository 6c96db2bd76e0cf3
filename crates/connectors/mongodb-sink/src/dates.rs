//! Reads a time with a pattern of Java's `DateTimeFormatter`. It knows numbers, offsets and optional sections.

use mongodb::bson::DateTime;
use std::iter::Peekable;
use std::str::Chars;

/// The forms that the original's default accepts, and fractions of any length.
pub(crate) const ISO: &str = "yyyy-MM-dd['T'][ ][HH:mm:ss[.S][ ][X[ ]['['VV']']]]";
const SECTIONS_DEEP_MAX: usize = 8;

pub(crate) struct DatePattern(Vec<Piece>);

enum Piece {
    Text(char),
    /// A letter, and how often it stands there.
    Field(char, usize),
    Optional(Vec<Piece>),
}

#[derive(Clone, Default)]
struct Read<'a> {
    rest: &'a str,
    /// The year, month, day, hour, minute and second.
    numbers: [u32; 6],
    fraction: &'a str,
    offset: String,
}

impl DatePattern {
    pub fn new(pattern: &str) -> Result<Self, String> {
        pieces(&mut pattern.chars().peekable(), 0).map(Self)
    }

    /// A time without an offset is in UTC.
    pub fn parse(&self, text: &str) -> Option<DateTime> {
        let start = Read { rest: text, offset: "Z".to_owned(), ..Read::default() };
        let read = start.all(&self.0).filter(|it| it.rest.is_empty())?;
        let Read { numbers: [year, month, day, hour, minute, second], fraction, offset, .. } = read;
        let text = format!(
            "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{fraction:0<3.3}{offset}"
        );
        DateTime::parse_rfc3339_str(text).ok()
    }
}

fn pieces(pattern: &mut Peekable<Chars<'_>>, depth: usize) -> Result<Vec<Piece>, String> {
    let mut all = Vec::new();
    while let Some(next) = pattern.next() {
        match next {
            '[' if depth < SECTIONS_DEEP_MAX => {
                all.push(Piece::Optional(pieces(pattern, depth + 1)?))
            }
            ']' if depth > 0 => break,
            '[' | ']' => return Err("the pattern has too many brackets".to_owned()),
            '\'' if pattern.next_if_eq(&'\'').is_some() => all.push(Piece::Text('\'')),
            '\'' => all.extend(pattern.by_ref().take_while(|it| *it != '\'').map(Piece::Text)),
            _ if next.is_ascii_alphabetic() => {
                let count = 1 + std::iter::from_fn(|| pattern.next_if_eq(&next)).count();
                match (next, count) {
                    ('y' | 'u', 4)
                    | ('M' | 'd' | 'H' | 'm' | 's', 1 | 2)
                    | ('V', 2)
                    | ('S' | 'X' | 'x' | 'Z', _) => {
                        all.push(Piece::Field(next, count));
                    }
                    _ => {
                        return Err(
                            "the pattern may have only yyyy, MM, dd, HH, mm, ss, S, X, Z and VV"
                                .to_owned(),
                        );
                    }
                }
            }
            _ => all.push(Piece::Text(next)),
        }
    }
    Ok(all)
}

impl<'a> Read<'a> {
    fn all(mut self, pieces: &[Piece]) -> Option<Self> {
        for piece in pieces {
            match *piece {
                Piece::Text(it) => self.rest = self.rest.strip_prefix(it)?,
                Piece::Optional(ref inner) => self = self.clone().all(inner).unwrap_or(self),
                Piece::Field('S', count) => {
                    self.fraction = self.digits(count, if count == 1 { 9 } else { count })?
                }
                // The name of a zone adds nothing to the offset before it.
                Piece::Field('V', _) if self.offset != "Z" || self.rest.starts_with("UTC]") => {
                    self.rest = self.rest.trim_start_matches(|it| it != ']');
                }
                Piece::Field('X' | 'x' | 'Z' | 'V', _) => self.offset()?,
                Piece::Field(letter, count) => {
                    let number = self.digits(count, count.max(2))?.parse().ok()?;
                    *self.numbers.get_mut("yMdHms".find(letter).unwrap_or(0))? = number;
                }
            }
        }
        Some(self)
    }

    fn offset(&mut self) -> Option<()> {
        let (sign, rest) = self.rest.split_at_checked(1).filter(|it| "Z+-".contains(it.0))?;
        self.rest = rest;
        if sign != "Z" {
            let hours = self.digits(2, 2)?;
            self.rest = self.rest.strip_prefix(':').unwrap_or(self.rest);
            self.offset = format!("{sign}{hours}:{}", self.digits(2, 2).unwrap_or("00"));
        }
        Some(())
    }

    fn digits(&mut self, least: usize, most: usize) -> Option<&'a str> {
        let count = self.rest.bytes().take(most).take_while(u8::is_ascii_digit).count();
        let (digits, rest) = self.rest.split_at_checked(count).filter(|_| count >= least)?;
        self.rest = rest;
        Some(digits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_read_as_in_java() {
        for (pattern, text, millis) in [
            (ISO, "1970-01-02", Some(86_400_000)),
            (ISO, "1970-01-01 00:00:01", Some(1000)),
            (ISO, "1970-01-01T00:00:01.234567Z", Some(1234)),
            (ISO, "1970-01-01T01:00:01.5+01:00[Europe/Paris]", Some(1500)),
            (ISO, "1970-01-01T00:00:00 -0130", Some(5_400_000)),
            (ISO, "1970-01-01T00:00:00 Europe/Paris", None),
            (ISO, "1970-02-30", None),
            (ISO, "1700001215", None),
            ("d/M/yyyy HH'h'mm", "2/1/1970 00h01", Some(86_460_000)),
            ("yyyyMMddHHmmssSSS", "19700101000001002", Some(1002)),
        ] {
            let read = DatePattern::new(pattern).unwrap().parse(text);
            assert_eq!(read.map(DateTime::timestamp_millis), millis, "{text}");
        }
        for pattern in ["dd MMM yyyy", "yy", "hh a", "]", &"[".repeat(100)] {
            assert!(DatePattern::new(pattern).is_err(), "{pattern}");
        }
    }
}
