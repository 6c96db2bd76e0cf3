//! The literals of `INTERVAL`, in PostgreSQL's spelling and in the standard's.

use super::{Parsed, Parser};
use crate::ExprKind;
use crate::lexer::Kind;

const DAY_MS: i128 = 86_400_000;

/// The names of each unit, with its months and its milliseconds. A name may also end with `s`.
const UNITS: [(&str, i128, i128); 8] = [
    ("year yr y", 12, 0),
    ("month mon", 1, 0),
    ("week w", 0, 7 * DAY_MS),
    ("day d", 0, DAY_MS),
    ("hour hr h", 0, 3_600_000),
    ("millisecond msec ms", 0, 1),
    ("minute min m", 0, 60_000),
    ("second sec s", 0, 1_000),
];

impl Parser<'_> {
    /// The part after `INTERVAL`: `'1 day 02:30'`, `'1' DAY` or `1 DAY`.
    pub(super) fn interval(&mut self) -> Parsed<ExprKind> {
        let token = self.advance();
        let (mut text, next) = (token.unquoted(), self.peek());
        // After a text with its own units, a word is an alias.
        if !text.contains(char::is_alphabetic)
            && next.kind == Kind::Word
            && next.text.len() > 2
            && unit(next.text).is_some()
        {
            text = format!("{text} {}", self.advance().text);
            // The standard lets the unit name the digits of its count.
            if self.ahead(1).kind == Kind::Number && self.ahead(2).is(")") && self.eat_quietly("(")
            {
                self.advance();
                self.advance();
            }
        }
        let (months, millis) = sum(&text).ok_or_else(|| {
            token.error(
                "Expected an interval such as '1 year 2 months 3 days 04:05:06', in whole months \
                 and milliseconds.",
            )
        })?;
        Ok(ExprKind::Interval { months, millis })
    }
}

fn unit(word: &str) -> Option<(i128, i128)> {
    let singular = word.strip_suffix(['s', 'S']).unwrap_or(word);
    let is_named = |name: &str| [word, singular].iter().any(|it| it.eq_ignore_ascii_case(name));
    let found = UNITS.iter().find(|(names, ..)| names.split(' ').any(is_named));
    found.map(|&(_, months, millis)| (months, millis))
}

/// The months and the milliseconds of all quantities in a text.
fn sum(text: &str) -> Option<(i64, i64)> {
    let (mut months, mut millis) = (0_i64, 0_i64);
    let mut words = text.split_whitespace().peekable();
    words.peek()?;
    while let Some(word) = words.next() {
        if word.contains(':') {
            millis = millis.checked_add(clock(word)?)?;
            continue;
        }
        let (number, name) = word.split_at(word.find(char::is_alphabetic).unwrap_or(word.len()));
        let unit = unit(if name.is_empty() { words.next()? } else { name })?;
        months = months.checked_add(product(number, unit.0)?)?;
        millis = millis.checked_add(product(number, unit.1)?)?;
    }
    Some((months, millis))
}

/// The milliseconds of `-04:05` or `04:05:06.5`.
fn clock(text: &str) -> Option<i64> {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |digits| (-1, digits));
    let mut parts = digits.splitn(3, ':').zip([3_600_000, 60_000, 1_000]);
    parts.try_fold(0_i64, |sum, (number, unit)| sum.checked_add(product(number, sign * unit)?))
}

/// A number such as `-1.5` times `unit`, if the result is whole.
fn product(number: &str, unit: i128) -> Option<i64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let scaled = format!("{whole}{fraction}").parse::<i128>().ok()?.checked_mul(unit)?;
    let divisor = 10_i128.checked_pow(fraction.len().try_into().ok()?)?;
    (scaled / divisor).try_into().ok().filter(|_| scaled % divisor == 0)
}
