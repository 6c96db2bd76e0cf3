//! Constants: numbers, texts and lengths of time.

use super::{Parsed, Parser};
use crate::lexer::{FIRST, Kind, Lexer, Token};
use crate::{DECIMAL_DIGITS_MAX, Literal, TimeUnit};

const UNITS: [(&str, TimeUnit); 5] = [
    ("MILLISECONDS", TimeUnit::Milliseconds),
    ("SECONDS", TimeUnit::Seconds),
    ("MINUTES", TimeUnit::Minutes),
    ("HOURS", TimeUnit::Hours),
    ("DAYS", TimeUnit::Days),
];

impl Parser<'_> {
    /// Takes a constant if one is next.
    pub(super) fn literal(&mut self) -> Parsed<Option<Literal>> {
        let (token, second) = (self.peek(), self.ahead(1));
        let literal = match token.kind {
            Kind::Text => Literal::String(token.unquoted()),
            Kind::Number => number(token, token.text.to_owned())?,
            Kind::Symbol if token.is("-") && second.kind == Kind::Number => {
                self.advance();
                number(token, format!("-{}", second.text))?
            }
            Kind::Word if token.is("DECIMAL") && second.kind == Kind::Text => {
                self.advance();
                quoted_decimal(second)?
            }
            Kind::Word if token.is("NULL") => Literal::Null,
            Kind::Word if token.is("TRUE") => Literal::Boolean(true),
            Kind::Word if token.is("FALSE") => Literal::Boolean(false),
            _ => return Ok(None),
        };
        self.advance();
        Ok(Some(literal))
    }

    pub(super) fn text(&mut self) -> Parsed<String> {
        match self.peek().kind {
            Kind::Text => Ok(self.advance().unquoted()),
            _ => Err(self.unexpected("a text in single quotes")),
        }
    }

    /// A whole number without a sign.
    pub(super) fn count<T: TryFrom<u64>>(&mut self) -> Parsed<T> {
        let token = self.peek();
        if token.kind != Kind::Number || !token.text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(self.unexpected("a whole number"));
        }
        self.advance();
        let count = token.text.parse::<u64>().ok().and_then(|count| T::try_from(count).ok());
        count.ok_or_else(|| token.error("The number is too large."))
    }

    pub(super) fn duration_ms(&mut self) -> Parsed<i64> {
        let start = self.peek();
        let count: i64 = self.count()?;
        let Some(unit) = unit(self.peek()) else {
            self.expected.extend(UNITS.map(|(word, _)| word));
            return Err(self.error());
        };
        self.advance();
        count
            .checked_mul(unit.millis())
            .ok_or_else(|| start.error("The length of time is too large."))
    }
}

/// The unit that the token names, in the singular or the plural.
pub(super) fn unit(token: Token<'_>) -> Option<TimeUnit> {
    let found =
        UNITS.iter().find(|(word, _)| token.is(word) || token.is(word.trim_end_matches('S')));
    found.map(|(_, unit)| *unit)
}

fn number(token: Token<'_>, text: String) -> Parsed<Literal> {
    if text.contains(['e', 'E']) {
        let double = text.parse().ok().filter(|double: &f64| double.is_finite());
        double
            .map(Literal::Double)
            .ok_or_else(|| token.error("The number is too large for a DOUBLE."))
    } else if text.contains('.') {
        if text.bytes().filter(u8::is_ascii_digit).count() > DECIMAL_DIGITS_MAX as usize {
            return Err(
                token.error(format!("A DECIMAL may have at most {DECIMAL_DIGITS_MAX} digits."))
            );
        }
        Ok(Literal::Decimal(text))
    } else {
        let whole =
            text.parse().map(Literal::Integer).or_else(|_| text.parse().map(Literal::BigInt));
        whole.map_err(|_| {
            token.error("The number is too large for a BIGINT. With a point, it is a DECIMAL.")
        })
    }
}

/// The text of `DECIMAL '1.5'`.
fn quoted_decimal(token: Token<'_>) -> Parsed<Literal> {
    let text = token.unquoted();
    let digits = text.strip_prefix('-').unwrap_or(&text);
    match Lexer::new(digits, FIRST).next() {
        Ok(Some(Token { kind: Kind::Number, text: all, .. }))
            if all == digits && !all.contains(['e', 'E']) =>
        {
            number(token, if text.contains('.') { text } else { text + "." })
        }
        _ => Err(token.error("Expected digits with an optional sign and point after DECIMAL.")),
    }
}
