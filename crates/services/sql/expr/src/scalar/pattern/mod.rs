//! The patterns of Java's `DateTimeFormatter`, with the names and weeks of the United States.
//!
//! This file compiles a pattern. `print` and `parse` run it.

mod calendar;
mod parse;
mod print;
mod zone;

pub(super) use zone::Zone;

use calendar::Field;
use std::iter::Peekable;
use std::str::Chars;

/// The most bytes of a pattern.
const PATTERN_BYTES_MAX: usize = 1024;

/// The most optional sections that a pattern may nest.
const SECTIONS_DEPTH_MAX: usize = 16;

/// The most digits of a number, as in Java.
const DIGITS_MAX: usize = 19;

/// A pattern for dates and times, such as `yyyy-MM-dd'T'HH:mm:ss.SSSXXX`.
///
/// ```
/// use headwater_sql_expr::TimePattern;
///
/// let pattern = TimePattern::new("dd.MM.yyyy[ HH:mmXXX]")?;
/// assert_eq!(pattern.parse_millis("02.01.1970")?, 86_400_000);
/// assert_eq!(pattern.parse_millis("01.01.1970 01:01+01:00")?, 60_000);
/// # Ok::<(), String>(())
/// ```
#[derive(Clone, Debug)]
pub struct TimePattern(Vec<Piece>);

#[derive(Clone, Debug)]
enum Piece {
    Text(char),
    Number {
        field: Field,
        min: usize,
        max: usize,
    },
    /// The last two digits of a year from 2000 to 2099.
    ShortYear(Field),
    /// So many digits of the fraction of a second.
    Fraction(usize),
    Name(Field, Length),
    /// The count of letters picks the form, as for `X`. `zulu` writes no offset as `Z`.
    Offset {
        count: usize,
        zulu: bool,
    },
    /// `GMT+8`, or in full `GMT+08:00`.
    GmtOffset(Length),
    ZoneId,
    ZoneName(Length),
    /// Spaces fill the piece to this width.
    Padded(usize, Box<Piece>),
    Optional(Vec<Piece>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Length {
    Narrow,
    Short,
    Full,
}

impl TimePattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    ///
    /// The pattern is not valid. The error is a sentence for the user.
    pub fn new(pattern: &str) -> Result<Self, String> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(format!("a time pattern may have {PATTERN_BYTES_MAX} bytes at most"));
        }
        section(&mut pattern.chars().peekable(), 0).map(Self)
    }

    /// The milliseconds since 1970 that `text` names. A text without a zone is in UTC. Missing
    /// fields come from 1970-01-01T00:00.
    ///
    /// # Errors
    ///
    /// The text does not fit the pattern, or names no date. The error does not repeat the text.
    pub fn parse_millis(&self, text: &str) -> Result<i64, String> {
        self.parse(text)?.millis(&Zone::UTC)
    }
}

fn section(rest: &mut Peekable<Chars>, depth: usize) -> Result<Vec<Piece>, String> {
    let mut pieces = Vec::new();
    while let Some(next) = rest.next() {
        match next {
            '\'' if rest.next_if_eq(&'\'').is_some() => pieces.push(Piece::Text('\'')),
            '\'' => loop {
                let quoted = rest.next().ok_or("a quote in the time pattern is not closed")?;
                if quoted == '\'' && rest.next_if_eq(&'\'').is_none() {
                    break;
                }
                pieces.push(Piece::Text(quoted));
            },
            '[' if depth == SECTIONS_DEPTH_MAX => {
                return Err(format!("a time pattern may nest {SECTIONS_DEPTH_MAX} [ at most"));
            }
            '[' => pieces.push(Piece::Optional(section(rest, depth + 1)?)),
            ']' if depth == 0 => return Err("the time pattern has a ] without a [".into()),
            ']' => break,
            '{' | '}' | '#' => return Err(format!("a {next} in a time pattern needs quotes")),
            'p' => {
                let width = run(rest, 'p');
                let letter = rest.next_if(char::is_ascii_alphabetic);
                let letter = letter.ok_or("a p in a time pattern needs a letter after it")?;
                pieces.push(Piece::Padded(width, Box::new(piece(letter, run(rest, letter))?)));
            }
            letter if letter.is_ascii_alphabetic() => {
                pieces.push(piece(letter, run(rest, letter))?);
            }
            other => pieces.push(Piece::Text(other)),
        }
    }
    Ok(pieces)
}

/// The length of a run of `letter`, of which the caller has taken the first.
fn run(rest: &mut Peekable<Chars>, letter: char) -> usize {
    1 + std::iter::from_fn(|| rest.next_if_eq(&letter)).count()
}

fn piece(letter: char, count: usize) -> Result<Piece, String> {
    let length = match count {
        4 => Length::Full,
        5 => Length::Narrow,
        _ => Length::Short,
    };
    let number = |field, max| Piece::Number { field, min: count, max };
    Ok(match (letter, count, Field::of(letter)) {
        ('u' | 'y' | 'Y', 2, Some(field)) => Piece::ShortYear(field),
        ('u' | 'y' | 'Y' | 'g' | 'A' | 'n' | 'N', ..=DIGITS_MAX, Some(field)) => {
            number(field, DIGITS_MAX)
        }
        ('e' | 'c', 3..=5, _) => Piece::Name(Field::Weekday, length),
        ('G' | 'E', ..=5, Some(field))
        | ('M' | 'L' | 'Q' | 'q', 3..=5, Some(field))
        | ('a', 1, Some(field)) => Piece::Name(field, length),
        ('D', 2 | 3, Some(field)) => number(field, 3),
        ('W' | 'c', 1, Some(field)) | ('e', _, Some(field)) if count <= 2 => number(field, count),
        ('w', 1, Some(field)) => number(field, 2),
        (_, 1, Some(field)) => number(field, DIGITS_MAX),
        ('M' | 'L' | 'Q' | 'q' | 'd' | 'w' | 'h' | 'H' | 'k' | 'K' | 'm' | 's', 2, Some(field)) => {
            number(field, 2)
        }
        ('S', ..=9, _) => Piece::Fraction(count),
        ('X' | 'x', ..=5, _) => Piece::Offset { count, zulu: letter == 'X' },
        ('Z', ..=3, _) => Piece::Offset { count: 2, zulu: false },
        ('Z', 5, _) => Piece::Offset { count, zulu: true },
        ('Z', 4, _) | ('O', 1 | 4, _) => Piece::GmtOffset(length),
        ('V', 2, _) => Piece::ZoneId,
        ('z', ..=4, _) => Piece::ZoneName(length),
        _ => {
            let letters = letter.to_string().repeat(count);
            return Err(format!("{letters} is no field of a time pattern; text needs quotes"));
        }
    })
}
