//! Reads JSON token by token, without a tree. Numbers stay text, so the caller loses no digit.

use crate::limits::VALUE_DEPTH_MAX;
use crate::{ErrorKind, FormatError};
use std::borrow::Cow;

/// The kind of the next value.
#[derive(Clone, Copy, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "JSON has these kinds")]
pub enum Token {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

impl Token {
    pub fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Number => "number",
            Self::String => "string",
            Self::Array => "array",
            Self::Object => "object",
        }
    }

    pub(crate) fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// A position in a text. A clone looks ahead.
#[derive(Clone)]
pub struct Scanner<'a> {
    text: &'a str,
    at: usize,
    leading_zeros: bool,
}

impl<'a> Scanner<'a> {
    /// Like Java's converter, it takes numbers such as `007`.
    pub fn new(text: &'a str) -> Self {
        Self { leading_zeros: true, ..Self::strict(text) }
    }

    pub(crate) fn strict(text: &'a str) -> Self {
        let mark = '\u{feff}';
        Self {
            text,
            at: if text.starts_with(mark) { mark.len_utf8() } else { 0 },
            leading_zeros: false,
        }
    }

    #[inline]
    fn rest(&self) -> &'a [u8] {
        self.text.as_bytes().get(self.at..).unwrap_or_default()
    }

    #[inline]
    fn since(&self, start: usize) -> &'a str {
        self.text.get(start..self.at).unwrap_or_default()
    }

    /// The next byte that is not white space.
    #[inline]
    fn next_byte(&mut self) -> Option<u8> {
        loop {
            match self.text.as_bytes().get(self.at) {
                Some(b' ' | b'\t' | b'\n' | b'\r') => self.at += 1,
                other => return other.copied(),
            }
        }
    }

    /// Takes `literal` if the text goes on with exactly these bytes.
    #[inline]
    pub(crate) fn take(&mut self, literal: &[u8]) -> bool {
        let found = self.rest().starts_with(literal);
        self.at += if found { literal.len() } else { 0 };
        found
    }

    #[cold]
    fn expected(&self, wanted: &str) -> FormatError {
        let ends = if self.rest().is_empty() { ", where the text ends" } else { "" };
        FormatError::data(format_args!("invalid JSON: expected {wanted} at byte {}{ends}", self.at))
    }

    #[inline]
    pub fn peek(&mut self) -> Result<Token, FormatError> {
        match self.next_byte() {
            Some(b'"') => Ok(Token::String),
            Some(b'-' | b'0'..=b'9') => Ok(Token::Number),
            Some(b'{') => Ok(Token::Object),
            Some(b'[') => Ok(Token::Array),
            Some(b't' | b'f') => Ok(Token::Boolean),
            Some(b'n') => Ok(Token::Null),
            _ => Err(self.expected("a value")),
        }
    }

    #[inline]
    pub fn end(&mut self) -> Result<(), FormatError> {
        self.next_byte().map_or(Ok(()), |_| Err(self.expected("the end of the text")))
    }

    // The methods for one kind of value follow a `peek` that found this kind.

    #[inline]
    pub fn null(&mut self) -> Result<(), FormatError> {
        if self.take(b"null") { Ok(()) } else { Err(self.expected("a value")) }
    }

    #[inline]
    pub fn boolean(&mut self) -> Result<bool, FormatError> {
        let value = self.take(b"true");
        if value || self.take(b"false") { Ok(value) } else { Err(self.expected("a value")) }
    }

    #[inline]
    pub fn number(&mut self) -> Result<&'a str, FormatError> {
        let start = self.at;
        self.take(b"-");
        if self.leading_zeros || !self.take(b"0") {
            self.digits()?;
        }
        if self.take(b".") {
            self.digits()?;
        }
        if self.take(b"e") || self.take(b"E") {
            let _sign = self.take(b"+") || self.take(b"-");
            self.digits()?;
        }
        Ok(self.since(start))
    }

    #[inline]
    fn digits(&mut self) -> Result<(), FormatError> {
        let count = self.rest().iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        if count > 0 { Ok(()) } else { Err(self.expected("a digit")) }
    }

    #[inline]
    pub fn string(&mut self) -> Result<Cow<'a, str>, FormatError> {
        self.at += 1;
        let mut text = Cow::Borrowed(self.plain_run());
        while !self.take(b"\"") {
            if !self.take(b"\\") {
                return Err(self.expected("the end of the string"));
            }
            text.to_mut().push(self.escape()?);
            text.to_mut().push_str(self.plain_run());
        }
        Ok(text)
    }

    #[inline]
    fn plain_run(&mut self) -> &'a str {
        let start = self.at;
        self.at += plain_prefix(self.rest(), false);
        self.since(start)
    }

    fn escape(&mut self) -> Result<char, FormatError> {
        let character = match self.rest().first() {
            Some(byte @ (b'"' | b'\\' | b'/')) => char::from(*byte),
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => return self.unicode_escape(),
            _ => return Err(self.expected("an escape")),
        };
        self.at += 1;
        Ok(character)
    }

    /// Java's strings can hold half of a surrogate pair. Ours hold U+FFFD in its place.
    fn unicode_escape(&mut self) -> Result<char, FormatError> {
        let mut code = self.code_unit().ok_or_else(|| self.expected("four hex digits"))?;
        let mut ahead = self.clone();
        if (0xd800..0xdc00).contains(&code)
            && ahead.take(b"\\")
            && let Some(low @ 0xdc00..0xe000) = ahead.code_unit()
        {
            code = 0x1_0000 + ((code - 0xd800) << 10) + (low - 0xdc00);
            *self = ahead;
        }
        Ok(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER))
    }

    fn code_unit(&mut self) -> Option<u32> {
        let digits = self.rest().strip_prefix(b"u")?.get(..4)?;
        let push = |code: u32, digit: &u8| Some(code << 4 | char::from(*digit).to_digit(16)?);
        let code = digits.iter().try_fold(0, push)?;
        self.at += 5;
        Some(code)
    }

    /// Enters an array or an object at `depth`, and tells whether it has a first item.
    #[inline]
    pub fn open(&mut self, close: u8, depth: usize) -> Result<bool, FormatError> {
        if depth >= VALUE_DEPTH_MAX {
            return Err(FormatError::too_deep(ErrorKind::Data));
        }
        self.at += 1;
        let empty = self.next_byte() == Some(close);
        self.at += usize::from(empty);
        Ok(!empty)
    }

    /// Moves on after an item, and tells whether another follows.
    #[inline]
    pub fn more(&mut self, close: u8) -> Result<bool, FormatError> {
        let next = self.next_byte();
        if next != Some(b',') && next != Some(close) {
            return Err(self.expected(if close == b'}' { "`,` or `}`" } else { "`,` or `]`" }));
        }
        self.at += 1;
        Ok(next == Some(b','))
    }

    /// Reads a key and its colon.
    #[inline]
    pub fn key(&mut self) -> Result<Cow<'a, str>, FormatError> {
        if self.next_byte() != Some(b'"') {
            return Err(self.expected("a key"));
        }
        let key = self.string()?;
        self.next_byte();
        if self.take(b":") { Ok(key) } else { Err(self.expected("`:`")) }
    }

    /// Checks one value and returns its text.
    pub fn skip(&mut self, depth: usize) -> Result<&'a str, FormatError> {
        let token = self.peek()?;
        let start = self.at;
        match token {
            Token::Null => self.null()?,
            Token::Boolean => _ = self.boolean()?,
            Token::Number => _ = self.number()?,
            Token::String => _ = self.string()?,
            Token::Array | Token::Object => {
                let close = if token == Token::Array { b']' } else { b'}' };
                let mut more = self.open(close, depth)?;
                while more {
                    if token == Token::Object {
                        self.key()?;
                    }
                    self.skip(depth + 1)?;
                    more = self.more(close)?;
                }
            }
        }
        Ok(self.since(start))
    }
}

/// The count of bytes before the first quote, backslash or control character. With `astral` it also
/// stops at a character beyond U+FFFF.
pub(crate) fn plain_prefix(bytes: &[u8], astral: bool) -> usize {
    let special = |byte: &u8| {
        (*byte < 0x20) | (*byte == b'"') | (*byte == b'\\') | (astral & (*byte >= 0xf0))
    };
    // The compiler tests a whole chunk at once, because the fold has no branch.
    let plain = |chunk: &&[u8; 16]| !chunk.iter().fold(false, |found, byte| found | special(byte));
    let start = bytes.as_chunks().0.iter().take_while(plain).count() * 16;
    start + bytes.iter().skip(start).take_while(|byte| !special(byte)).count()
}

#[cold]
pub fn not_utf8(error: &std::str::Utf8Error) -> FormatError {
    FormatError::data(format_args!("invalid JSON: byte {} is not UTF-8", error.valid_up_to()))
}
