//! Cuts text into tokens, and drops spaces and comments.
//!
//! The lexer fails only if a quote or a comment has no end. The parser refuses all other mistakes, so that a
//! script can be split although one of its statements is wrong.

use crate::{Position, SqlError};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A keyword or a name without quotes.
    Word,
    /// A name in backticks or double quotes.
    QuotedName,
    /// A text in single quotes.
    Text,
    Number,
    /// `${name}`.
    Variable,
    /// An operator, a bracket, or anything that the language does not know.
    Symbol,
    End,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Token<'a> {
    pub(crate) kind: Kind,
    /// The token as written, with its quotes.
    pub(crate) text: &'a str,
    /// The bytes before the token.
    pub(crate) offset: usize,
    pub(crate) position: Position,
}

impl Token<'_> {
    /// Whether this is the keyword or symbol. Quotes are part of the text, so a quoted token never is.
    pub(crate) fn is(&self, word: &str) -> bool {
        self.text.eq_ignore_ascii_case(word)
    }

    /// The text without its quotes.
    pub(crate) fn unquoted(&self) -> String {
        match (self.kind, self.text.split_at_checked(1)) {
            (Kind::QuotedName | Kind::Text, Some((quote, rest))) => {
                rest.strip_suffix(quote).unwrap_or(rest).replace(&quote.repeat(2), quote)
            }
            _ => self.text.to_owned(),
        }
    }

    pub(crate) fn end_offset(&self) -> usize {
        self.offset + self.text.len()
    }

    pub(crate) fn error(&self, message: impl Into<String>) -> SqlError {
        SqlError::at(self.position, message)
    }
}

/// The place of a text's first character.
pub(crate) const FIRST: Position = Position { line: 1, column: 1 };

const BYTE_ORDER_MARK: char = '\u{feff}';

const PAIRS: [&str; 9] = ["::", "<=", ">=", "<>", "!=", "->", "=>", ":=", "||"];

pub(crate) struct Lexer<'a> {
    rest: &'a str,
    offset: usize,
    position: Position,
}

impl<'a> Lexer<'a> {
    pub(crate) fn new(text: &'a str, start: Position) -> Self {
        Self { rest: text, offset: 0, position: start }
    }

    /// The next token, or `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<Token<'a>>, SqlError> {
        self.skip_blanks()?;
        let rest = self.rest;
        let Some(first) = rest.chars().next() else { return Ok(None) };
        let (kind, bytes) = if first == '\'' {
            (Kind::Text, self.quoted_bytes(first)?)
        } else if first == '`' || first == '"' {
            (Kind::QuotedName, self.quoted_bytes(first)?)
        } else if let Some(bytes) = number_bytes(rest) {
            match span(rest, bytes, is_word_char) {
                end if end == bytes => (Kind::Number, bytes),
                // A name may start with digits.
                end if end == span(rest, 0, is_word_char) => (Kind::Word, end),
                end => (Kind::Symbol, end),
            }
        } else if first.is_ascii_alphabetic() || first == '_' {
            (Kind::Word, span(rest, 0, is_word_char))
        } else if let Some(name) = variable_name(rest) {
            (Kind::Variable, name.len() + "${}".len())
        } else if PAIRS.iter().any(|pair| rest.starts_with(pair)) {
            (Kind::Symbol, 2)
        } else {
            (Kind::Symbol, first.len_utf8())
        };
        let start = self.end();
        Ok(Some(Token { kind, text: self.take(bytes), ..start }))
    }

    /// An empty token at the place that the lexer has reached.
    pub(crate) fn end(&self) -> Token<'a> {
        Token { kind: Kind::End, text: "", offset: self.offset, position: self.position }
    }

    fn skip_blanks(&mut self) -> Result<(), SqlError> {
        loop {
            self.take(span(self.rest, 0, |c| c.is_whitespace() || c == BYTE_ORDER_MARK));
            if self.rest.starts_with("--") {
                self.take(span(self.rest, 0, |c| c != '\n' && c != '\r'));
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                let bytes = comment.find("*/").ok_or_else(|| self.unclosed("*/"))?;
                self.take(bytes + "/**/".len());
            } else {
                return Ok(());
            }
        }
    }

    /// A doubled quote stands for the quote itself.
    fn quoted_bytes(&self, quote: char) -> Result<usize, SqlError> {
        let mut rest = self.rest;
        while let Some(inside) = rest.strip_prefix(quote) {
            (_, rest) =
                inside.split_once(quote).ok_or_else(|| self.unclosed(&quote.to_string()))?;
        }
        Ok(self.rest.len() - rest.len())
    }

    fn unclosed(&self, closing: &str) -> SqlError {
        SqlError::at(
            self.position,
            format!("Expected a closing {closing} for the one that opens here."),
        )
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at_checked(bytes).unwrap_or((self.rest, ""));
        for c in taken.chars() {
            let Position { line, column } = self.position;
            self.position = match c {
                '\n' => Position { line: line.saturating_add(1), column: 1 },
                BYTE_ORDER_MARK => self.position,
                _ => Position { line, column: column.saturating_add(1) },
            };
        }
        self.rest = rest;
        self.offset += taken.len();
        taken
    }
}

pub(crate) fn is_word_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || c == '@'
}

/// The name, if the text starts with `${name}`.
pub(crate) fn variable_name(text: &str) -> Option<&str> {
    let inside = text.strip_prefix("${")?;
    let (name, rest) = inside.split_at_checked(span(inside, 0, is_word_char))?;
    (!name.is_empty() && rest.starts_with('}')).then_some(name)
}

/// The offset of the first character from `start` on that does not belong.
fn span(text: &str, start: usize, belongs: fn(char) -> bool) -> usize {
    let rest = text.get(start..).unwrap_or_default();
    start + rest.find(|c| !belongs(c)).unwrap_or(rest.len())
}

/// The length of the number that the text starts with: `1`, `1.`, `.5` or `1.5e-3`.
fn number_bytes(text: &str) -> Option<usize> {
    let digits = |start| span(text, start, |c| c.is_ascii_digit());
    let has =
        |at: usize, any: &[u8]| text.as_bytes().get(at).is_some_and(|byte| any.contains(byte));
    let whole = digits(0);
    let end = if has(whole, b".") { digits(whole + 1) } else { whole };
    if whole == 0 && end <= 1 {
        return None;
    }
    let exponent = end + 1 + usize::from(has(end + 1, b"+-"));
    Some(if has(end, b"eE") && digits(exponent) > exponent { digits(exponent) } else { end })
}
