//! Reads JSON token by token, without a tree. Numbers stay text, so the caller loses no digit.
//!
//! Schemas, records and the console's filter all use [`Scanner`], each with its own [`Dialect`]. Records spend most of
//! their time here, and some callers are optimised for size, so the small steps are always inlined. A debug build
//! does not inline them, because the frames of recursive readers would grow.

use std::borrow::Cow;
use std::marker::PhantomData;

/// The limit and the errors of one use of the scanner, and its extensions. The defaults are strict JSON.
pub trait Dialect: Clone {
    type Error;
    /// The most arrays and objects that a value may nest.
    const DEPTH_MAX: usize;
    /// Whether the text may begin with a byte order mark.
    const BYTE_ORDER_MARK: bool = false;
    /// Whether `007` is a number.
    const LEADING_ZEROS: bool = false;
    /// Whether `//` and `/* */` comments count as white space.
    const COMMENTS: bool = false;

    /// The error for a text that lacks `wanted` at the byte `at`.
    fn expected(wanted: &str, text: &str, at: usize) -> Self::Error;

    /// The error for an array or an object beyond the limit.
    fn too_deep(text: &str, at: usize) -> Self::Error;

    /// The scanner calls this for each half of a surrogate pair that it replaces. Skipping a string replaces nothing.
    fn replaced_surrogate() {}
}

/// The kind of the next value.
#[derive(Clone, Copy, PartialEq, Eq)]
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

    #[inline]
    pub fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// A position in a text. A clone looks ahead.
#[derive(Clone)]
pub struct Scanner<'a, D> {
    text: &'a str,
    /// The end of `text` that the scanner has not consumed.
    rest: &'a [u8],
    dialect: PhantomData<D>,
}

impl<'a, D: Dialect> Scanner<'a, D> {
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub fn new(text: &'a str) -> Self {
        let rest = text.strip_prefix('\u{feff}').filter(|_| D::BYTE_ORDER_MARK).unwrap_or(text);
        Self { text, rest: rest.as_bytes(), dialect: PhantomData }
    }

    /// The number of consumed bytes.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub fn position(&self) -> usize {
        self.text.len() - self.rest.len()
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn since(&self, start: usize) -> &'a str {
        self.text.get(start..self.position()).unwrap_or_default()
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn advance(&mut self, bytes: usize) {
        self.rest = self.rest.get(bytes..).unwrap_or_default();
    }

    /// The next byte that is not white space.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn next_byte(&mut self) -> Option<u8> {
        loop {
            self.rest = match self.rest {
                [byte, ..] if *byte > b' ' && !D::COMMENTS => return Some(*byte),
                [b' ' | b'\t' | b'\n' | b'\r', rest @ ..] => rest,
                [b'/', rest @ ..] if D::COMMENTS => match after_comment(rest) {
                    Some(rest) => rest,
                    None => return Some(b'/'),
                },
                rest => return rest.first().copied(),
            };
        }
    }

    /// Takes `literal` if the text goes on with exactly these bytes.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub fn take(&mut self, literal: &[u8]) -> bool {
        self.rest.strip_prefix(literal).map(|rest| self.rest = rest).is_some()
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn expected(&self, wanted: &str) -> D::Error {
        D::expected(wanted, self.text, self.position())
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    pub fn peek(&mut self) -> Result<Token, D::Error> {
        match self.next_byte() {
            Some(b'"') => Ok(Token::String),
            Some(b'-' | b'0'..=b'9') => Ok(Token::Number),
            Some(b'{') => Ok(Token::Object),
            Some(b'[') => Ok(Token::Array),
            Some(b't' | b'f') => Ok(Token::Boolean),
            Some(b'n') => Ok(Token::Null),
            _ => Err(self.expected("a JSON value")),
        }
    }

    #[inline]
    pub fn end(&mut self) -> Result<(), D::Error> {
        self.next_byte().map_or(Ok(()), |_| Err(self.expected("the end of the text")))
    }

    // The methods for one kind of value follow a `peek` that found this kind.

    #[cfg_attr(not(debug_assertions), inline(always))]
    pub fn null(&mut self) -> Result<(), D::Error> {
        if self.take(b"null") { Ok(()) } else { Err(self.expected("a JSON value")) }
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    pub fn boolean(&mut self) -> Result<bool, D::Error> {
        let value = self.take(b"true");
        if value || self.take(b"false") { Ok(value) } else { Err(self.expected("a JSON value")) }
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    pub fn number(&mut self) -> Result<&'a str, D::Error> {
        let start = self.position();
        self.take(b"-");
        if D::LEADING_ZEROS || !self.take(b"0") {
            self.digits()?;
        }
        if self.take(b".") {
            self.digits()?;
        }
        if let [b'e' | b'E', b'+' | b'-', rest @ ..] | [b'e' | b'E', rest @ ..] = self.rest {
            self.rest = rest;
            self.digits()?;
        }
        Ok(self.since(start))
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn digits(&mut self) -> Result<(), D::Error> {
        let mut rest = self.rest;
        while let [b'0'..=b'9', after @ ..] = rest {
            rest = after;
        }
        let has_any = rest.len() < self.rest.len();
        self.rest = rest;
        if has_any { Ok(()) } else { Err(self.expected("a digit")) }
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    pub fn string(&mut self) -> Result<Cow<'a, str>, D::Error> {
        self.advance(1);
        let plain = self.plain_run();
        if self.take(b"\"") { Ok(plain.into()) } else { self.unescape(plain).map(Cow::Owned) }
    }

    /// Reads the rest of a string that begins with `plain`.
    fn unescape(&mut self, plain: &str) -> Result<String, D::Error> {
        let mut text = plain.to_owned();
        while !self.take(b"\"") {
            // Java's strings can hold half of a surrogate pair. Ours hold U+FFFD in its place.
            text.push(self.escape()?.unwrap_or_else(|| {
                D::replaced_surrogate();
                char::REPLACEMENT_CHARACTER
            }));
            text.push_str(self.plain_run());
        }
        Ok(text)
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn skip_string(&mut self) -> Result<(), D::Error> {
        self.advance(1);
        loop {
            self.rest = after_plain(self.rest);
            if self.take(b"\"") {
                return Ok(());
            }
            self.rest = match self.rest {
                [b'\\', b'"' | b'\\' | b'n', rest @ ..] => rest,
                // Only the clone needs an address, so the scanner stays in registers.
                _ => {
                    let mut ahead = self.clone();
                    ahead.escape()?;
                    ahead.rest
                }
            };
        }
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn plain_run(&mut self) -> &'a str {
        let start = self.position();
        self.rest = after_plain(self.rest);
        self.since(start)
    }

    /// Gives `None` for half of a surrogate pair.
    fn escape(&mut self) -> Result<Option<char>, D::Error> {
        if !self.take(b"\\") {
            return Err(self.expected("the closing quote of the string"));
        }
        let character = match self.rest.first() {
            Some(byte @ (b'"' | b'\\' | b'/')) => char::from(*byte),
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => return self.unicode_escape(),
            _ => return Err(self.expected("an escape sequence")),
        };
        self.advance(1);
        Ok(Some(character))
    }

    fn unicode_escape(&mut self) -> Result<Option<char>, D::Error> {
        self.advance(1);
        let mut code = self.code_unit().ok_or_else(|| self.expected("four hexadecimal digits"))?;
        let mut ahead = self.clone();
        if (0xd800..0xdc00).contains(&code)
            && ahead.take(b"\\u")
            && let Some(low @ 0xdc00..0xe000) = ahead.code_unit()
        {
            code = 0x1_0000 + ((code - 0xd800) << 10) + (low - 0xdc00);
            *self = ahead;
        }
        Ok(char::from_u32(code))
    }

    fn code_unit(&mut self) -> Option<u32> {
        let push = |code: u32, digit: &u8| Some(code << 4 | char::from(*digit).to_digit(16)?);
        let code = self.rest.get(..4)?.iter().try_fold(0, push)?;
        self.advance(4);
        Some(code)
    }

    /// Enters an array or an object at `depth`, and tells whether it has a first item.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub fn open(&mut self, close: u8, depth: usize) -> Result<bool, D::Error> {
        if depth >= D::DEPTH_MAX {
            return Err(D::too_deep(self.text, self.position()));
        }
        self.advance(1);
        Ok(!self.take_token(close))
    }

    /// Moves on after an item, and tells whether another follows.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub fn more(&mut self, close: u8) -> Result<bool, D::Error> {
        let more = self.take_token(b',');
        if more || self.take(&[close]) {
            return Ok(more);
        }
        Err(self.expected(if close == b'}' { "',' or '}'" } else { "',' or ']'" }))
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn take_token(&mut self, token: u8) -> bool {
        self.take(&[token]) || (self.next_byte().is_some() && self.take(&[token]))
    }

    /// Reads a key and its colon.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub fn key(&mut self) -> Result<Cow<'a, str>, D::Error> {
        self.before_key()?;
        let key = self.string()?;
        self.colon().map(|()| key)
    }

    /// Checks a key and its colon, and returns the key with its quotes and escapes.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub fn skip_key(&mut self) -> Result<&'a str, D::Error> {
        self.before_key()?;
        let start = self.position();
        self.skip_string()?;
        let key = self.since(start);
        self.colon().map(|()| key)
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn before_key(&mut self) -> Result<(), D::Error> {
        let is_string = self.next_byte() == Some(b'"');
        if is_string { Ok(()) } else { Err(self.expected("a string in double quotes")) }
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn colon(&mut self) -> Result<(), D::Error> {
        if self.take_token(b':') { Ok(()) } else { Err(self.expected("':'")) }
    }

    /// Checks one value and returns its text. It allocates nothing.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub fn skip(&mut self, depth: usize) -> Result<&'a str, D::Error> {
        let token = self.peek()?;
        let start = self.position();
        match token {
            Token::Null => self.null()?,
            Token::Boolean => _ = self.boolean()?,
            Token::Number => _ = self.number()?,
            Token::String => self.skip_string()?,
            Token::Array => self.rest = Self::after_nested(self.text, self.rest, b']', depth)?,
            Token::Object => self.rest = Self::after_nested(self.text, self.rest, b'}', depth)?,
        }
        Ok(self.since(start))
    }

    fn after_nested(
        text: &'a str,
        rest: &'a [u8],
        close: u8,
        depth: usize,
    ) -> Result<&'a [u8], D::Error> {
        let mut scanner = Self { text, rest, dialect: PhantomData };
        let mut more = scanner.open(close, depth)?;
        while more {
            if close == b'}' {
                scanner.skip_key()?;
            }
            scanner.skip(depth + 1)?;
            more = scanner.more(close)?;
        }
        Ok(scanner.rest)
    }
}

/// The bytes after the comment whose first slash stands before `bytes`, if it is one and has an end.
fn after_comment(bytes: &[u8]) -> Option<&[u8]> {
    match bytes.split_first()? {
        (b'/', rest) => rest.get(rest.iter().take_while(|it| !b"\n\r".contains(it)).count()..),
        (b'*', rest) => rest.get(rest.windows(2).position(|it| it == b"*/")? + 2..),
        _ => None,
    }
}

/// The bytes from the first quote, backslash or control character on. It tests eight bytes at once.
#[cfg_attr(not(debug_assertions), inline(always))]
fn after_plain(mut bytes: &[u8]) -> &[u8] {
    let each = |byte: u8| u64::from_le_bytes([byte; 8]);
    while let Some((word, rest)) = bytes.split_first_chunk() {
        let word = u64::from_le_bytes(*word);
        // Flipping one bit turns a quote into 0x20, just above the control characters. A borrow marks a stop.
        let low = (word ^ each(2)).wrapping_sub(each(0x21));
        let backslashes = (word ^ each(b'\\')).wrapping_sub(each(1));
        match (low | backslashes) & !word & each(0x80) {
            0 => bytes = rest,
            stops => return bytes.get(stops.trailing_zeros() as usize / 8..).unwrap_or_default(),
        }
    }
    while let [byte, rest @ ..] = bytes
        && !matches!(byte, ..b' ' | b'"' | b'\\')
    {
        bytes = rest;
    }
    bytes
}

// The functions below take valid JSON of any depth, and check nothing.

/// The items of an array, or the keys and values of an object in turns. Other values have no parts.
#[inline]
pub fn parts(json: &str) -> impl Iterator<Item = &str> {
    let inner = json.strip_prefix(['{', '[']).and_then(|it| it.strip_suffix(['}', ']']));
    let mut depth = 0_usize;
    let is_separator = move |byte| {
        match byte {
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth == 0 && matches!(byte, b',' | b':')
    };
    let parts = split_outside_strings(inner.unwrap_or_default(), is_separator);
    parts.map(str::trim_ascii).filter(|part| !part.is_empty())
}

/// The pieces of the text between its white space. Together they are the same JSON on one line.
#[inline]
pub fn without_space(json: &str) -> impl Iterator<Item = &str> {
    split_outside_strings(json, |byte| byte <= b' ')
}

#[inline]
fn split_outside_strings(
    mut json: &str,
    mut is_separator: impl FnMut(u8) -> bool,
) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let mut rest = Some(json.as_bytes()).filter(|it| !it.is_empty())?;
        while let [byte, after @ ..] = rest
            && !is_separator(*byte)
        {
            rest = after;
            if *byte == b'"' {
                rest = after_plain(rest);
                while let [b'\\', _, after @ ..] = rest {
                    rest = after_plain(after);
                }
                rest = rest.get(1..).unwrap_or_default();
            }
        }
        let (piece, rest) = json.split_at_checked(json.len() - rest.len())?;
        json = rest.get(1..).unwrap_or_default();
        Some(piece)
    })
}
