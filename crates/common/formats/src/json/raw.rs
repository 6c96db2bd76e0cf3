//! A checked JSON value as a slice of its text. A writer walks it without a tree, so it needs little memory.
//!
//! Each level scans its parts again. The bound on the depth bounds that work.

use super::scan::{Dialect, DialectScanner, Record, Token, not_utf8, parts};
use crate::limits::{COMPARED_NAME_BYTES_MAX, VALUE_DEPTH_MAX};
use crate::{ErrorKind, FormatError};
use std::borrow::Cow;
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Raw<'a>(&'a str);

pub(crate) type Member<'a> = (Cow<'a, str>, Raw<'a>);

/// Strict JSON, with room for the wrapper of an Avro union around each level.
#[derive(Clone)]
struct WithWrappers;

impl Dialect for WithWrappers {
    type Error = FormatError;
    const DEPTH_MAX: usize = 2 * VALUE_DEPTH_MAX + 1;
    const BYTE_ORDER_MARK: bool = true;

    fn expected(wanted: &str, text: &str, at: usize) -> FormatError {
        Record::<false>::expected(wanted, text, at)
    }

    fn too_deep(_: &str, _: usize) -> FormatError {
        FormatError::too_deep(ErrorKind::Data)
    }
}

impl<'a> Raw<'a> {
    pub fn parse(json: &'a [u8]) -> Result<Self, FormatError> {
        let text = std::str::from_utf8(json).map_err(|error| not_utf8(&error))?;
        let mut scanner = DialectScanner::<WithWrappers>::new(text);
        let value = scanner.skip(0)?;
        scanner.end().map(|()| Self(value))
    }

    /// The value as it was written.
    pub fn text(self) -> &'a str {
        self.0
    }

    pub fn token(self) -> Token {
        DialectScanner::<WithWrappers>::new(self.0).peek().unwrap_or(Token::Null)
    }

    /// The content of a string, or the text of another value.
    pub fn string(self) -> Result<Cow<'a, str>, FormatError> {
        if self.token() != Token::String {
            return Ok(self.0.into());
        }
        let text = DialectScanner::<WithWrappers>::new(self.0).string()?;
        // The scanner replaces half of a surrogate pair, and serde_json rejects it.
        let may_be_replaced = matches!(text, Cow::Owned(_)) && text.contains('\u{fffd}');
        if may_be_replaced && serde_json::from_str::<String>(self.0).is_err() {
            let reason = "the string has half of a surrogate pair, which UTF-8 cannot store";
            return Err(FormatError::data(reason));
        }
        Ok(text)
    }

    /// The items of an array.
    pub fn items(self) -> impl Iterator<Item = Self> {
        parts(self.0).map(Self)
    }

    /// The keys and values of an object, with any repeats.
    pub fn entries(self) -> impl Iterator<Item = (Self, Self)> {
        let mut parts = self.items();
        std::iter::from_fn(move || Some((parts.next()?, parts.next()?)))
    }

    /// The members of an object. A repeated name must repeat its value, because a record can hold only one.
    pub fn members(self) -> Result<Vec<Member<'a>>, FormatError> {
        let (mut members, mut seen) = (Vec::new(), BTreeMap::new());
        for (key, value) in self.entries() {
            let name = key.string()?;
            match seen.insert(name.clone(), value) {
                None => members.push((name, value)),
                Some(earlier) if earlier == value => {}
                Some(_) => return Err(repeated().in_field(&name)),
            }
        }
        Ok(members)
    }
}

/// The field of which the name of a member is probably a misspelling.
pub(crate) fn nearest_field<'a>(
    name: &str,
    fields: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    if name.len() > COMPARED_NAME_BYTES_MAX {
        return None;
    }
    headwater_types::nearest(name, fields.filter(|it| it.len() <= COMPARED_NAME_BYTES_MAX))
}

pub(crate) fn repeated() -> FormatError {
    FormatError::data("the object has two different values for this member")
}
