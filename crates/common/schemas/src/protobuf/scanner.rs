//! Reads the words, strings and punctuation of a `.proto` text, and skips comments.

use super::tree::integer;
use crate::InvalidSchema;
use crate::limits::PROTOBUF_NAME_BYTES_MAX;

pub(super) type Parsed<T> = Result<T, InvalidSchema>;

pub(super) struct Scanner<'a> {
    text: &'a str,
    /// The end of `text` that is still unread. It never begins with space or a whole comment.
    rest: &'a str,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a str) -> Self {
        let mut scanner = Self { text, rest: text.trim_start_matches('\u{feff}') };
        scanner.advance(0);
        scanner
    }

    /// An error at the next token.
    pub fn error(&self, reason: impl std::fmt::Display) -> InvalidSchema {
        let read = self.text.get(..self.text.len() - self.rest.len()).unwrap_or_default();
        let line = read.matches('\n').count() + 1;
        let column = read.chars().rev().take_while(|&c| c != '\n').count() + 1;
        InvalidSchema::new(format!("line {line}, column {column}: {reason}"))
    }

    pub fn expected(&self, wanted: &str) -> InvalidSchema {
        let found = match (self.peek_word(), self.peek()) {
            (_, None) => "the end of the text".to_owned(),
            _ if self.rest.starts_with("/*") => "a comment without an end".to_owned(),
            ("", Some(mark)) => format!("{mark:?}"),
            (word, _) => format!("'{word:.40}'"),
        };
        self.error(format!("expected {wanted}, found {found}"))
    }

    pub fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    /// The next name or number. Empty if something else follows.
    pub fn peek_word(&self) -> &'a str {
        let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-' | '+');
        self.rest.split(|c| !is_part(c)).next().unwrap_or_default()
    }

    pub fn take(&mut self, mark: char) -> bool {
        let found = self.rest.starts_with(mark);
        if found {
            self.advance(mark.len_utf8());
        }
        found
    }

    pub fn take_word(&mut self, word: &str) -> bool {
        let found = self.rest.starts_with(word) && self.peek_word() == word;
        if found {
            self.advance(word.len());
        }
        found
    }

    pub fn require(&mut self, mark: char) -> Parsed<()> {
        if self.take(mark) { Ok(()) } else { Err(self.expected(&format!("'{mark}'"))) }
    }

    /// A number or a name, as written.
    pub fn word(&mut self) -> Parsed<String> {
        let sign = if self.take('-') { "-" } else { "" };
        let word = self.peek_word();
        if word.is_empty() || word.starts_with('-') {
            return Err(self.expected("a value"));
        }
        self.advance(word.len());
        Ok(format!("{sign}{word}"))
    }

    pub fn number(&mut self) -> Parsed<i32> {
        let before = self.rest;
        let number = self.word().ok().and_then(|word| i32::try_from(integer(&word)?).ok());
        number.ok_or_else(|| {
            self.rest = before;
            self.expected("an integer of 32 bits")
        })
    }

    /// A name without dots. Confluent's parser takes hyphens and leading digits too.
    pub fn name(&mut self) -> Parsed<String> {
        let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
        let name = self.rest.split(|c| !is_part(c)).next().unwrap_or_default();
        if name.is_empty() {
            return Err(self.expected("a name"));
        }
        if name.len() > PROTOBUF_NAME_BYTES_MAX {
            return Err(self.too_long());
        }
        self.advance(name.len());
        Ok(name.to_owned())
    }

    /// Names with dots between them, and perhaps one before them. Space may surround a dot.
    pub fn dotted_name(&mut self) -> Parsed<String> {
        let mut name = String::new();
        loop {
            if self.take('.') {
                name.push('.');
            } else if !name.is_empty() {
                return Ok(name);
            }
            name += &self.name()?;
            if name.len() > PROTOBUF_NAME_BYTES_MAX {
                return Err(self.too_long());
            }
        }
    }

    fn too_long(&self) -> InvalidSchema {
        self.error(format!("a name is longer than {PROTOBUF_NAME_BYTES_MAX} bytes"))
    }

    pub fn at_string(&self) -> bool {
        self.rest.starts_with(['"', '\''])
    }

    /// One string, or several in a row.
    pub fn string(&mut self) -> Parsed<Vec<u8>> {
        if !self.at_string() {
            return Err(self.expected("a string"));
        }
        let mut bytes = Vec::new();
        while let [quote @ (b'"' | b'\''), inner @ ..] = self.rest.as_bytes() {
            let after = unescape(inner, Some(*quote), &mut bytes)
                .ok_or_else(|| self.error("a string has no end or has a bad escape"))?;
            self.advance(self.rest.len() - after.len());
        }
        Ok(bytes)
    }

    fn advance(&mut self, bytes_count: usize) {
        let mut rest = self.rest.get(bytes_count..).unwrap_or_default();
        loop {
            rest = rest.trim_start();
            if let Some(comment) = rest.strip_prefix("//") {
                rest = comment.split_once('\n').map_or("", |(_, after)| after);
            } else if let Some((_, after)) =
                rest.strip_prefix("/*").and_then(|c| c.split_once("*/"))
            {
                rest = after;
            } else {
                self.rest = rest;
                return;
            }
        }
    }
}

/// Decodes C escapes up to `quote`, or without one up to the end. Returns the bytes after it.
pub(super) fn unescape<'a>(
    mut rest: &'a [u8],
    quote: Option<u8>,
    out: &mut Vec<u8>,
) -> Option<&'a [u8]> {
    while let Some((&byte, after)) = rest.split_first() {
        rest = after;
        if Some(byte) == quote {
            return Some(rest);
        }
        if byte != b'\\' {
            out.push(byte);
            continue;
        }
        let (&escape, after) = rest.split_first()?;
        let (from, radix, digits_max) = match escape {
            b'0'..=b'7' => (rest, 8, 3),
            b'x' | b'X' => (after, 16, 2),
            b'u' => (after, 16, 4),
            b'U' => (after, 16, 8),
            _ => {
                let control = b"abtnvfr".iter().zip(7..).find(|(letter, _)| **letter == escape);
                out.push(control.map_or(escape, |(_, code)| code));
                rest = after;
                continue;
            }
        };
        let digits = from.iter().take(digits_max).map_while(|&d| char::from(d).to_digit(radix));
        let (count, code) = digits.fold((0, 0), |(count, code), d| (count + 1, code * radix + d));
        rest = from.get(count..).filter(|_| count > 0)?;
        if matches!(escape, b'u' | b'U') {
            out.extend(char::from_u32(code)?.encode_utf8(&mut [0; 4]).bytes());
        } else {
            out.push(u8::try_from(code).ok()?);
        }
    }
    quote.is_none().then_some(rest)
}
