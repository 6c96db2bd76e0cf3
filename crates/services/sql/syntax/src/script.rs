//! Splits a script into statements without parsing them.

use std::borrow::Cow;

use crate::lexer::{FIRST, Lexer, Token};
use crate::{Position, SqlError, Statement, Types, Variables, parser};

/// The text of one statement of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Piece<'a> {
    /// The text from the first word up to and with the semicolon.
    pub text: &'a str,
    /// The place of the first word in the script.
    pub start: Position,
}

impl<'a> Piece<'a> {
    /// Replaces the variables and parses the statement. Positions count in the whole script.
    ///
    /// # Errors
    /// The statement is too large, too deep or malformed, or it uses an unknown type or variable.
    pub fn parse(&self, types: &Types, variables: &Variables) -> Result<Statement, SqlError> {
        parser::parse_at(&self.substituted(variables)?, self.start, types)
    }

    /// The text with each `${name}` replaced.
    ///
    /// # Errors
    /// The statement is too large, or a variable outside quotes is unknown or holds more than a name or a
    /// constant.
    pub fn substituted(&self, variables: &Variables) -> Result<Cow<'a, str>, SqlError> {
        variables.substitute(self.text, self.start)
    }
}

/// The statements of a script. The last one needs no semicolon, and empty ones are left out.
///
/// # Errors
/// A quote or a comment has no end.
pub fn split(script: &str) -> Result<Vec<Piece<'_>>, SqlError> {
    let piece = |first: Token<'_>, end| Piece {
        text: script.get(first.offset..end).unwrap_or_default(),
        start: first.position,
    };
    let mut lexer = Lexer::new(script, FIRST);
    let (mut pieces, mut first, mut end) = (Vec::new(), None, 0);
    while let Some(token) = lexer.next()? {
        end = token.end_offset();
        if token.is(";") {
            pieces.extend(first.take().map(|first| piece(first, end)));
        } else {
            first = first.or(Some(token));
        }
    }
    pieces.extend(first.map(|first| piece(first, end)));
    Ok(pieces)
}

/// Whether every statement of the script has its semicolon, so that a prompt need not wait for more lines.
pub fn is_complete(script: &str) -> bool {
    split(script).is_ok_and(|pieces| pieces.last().is_none_or(|last| last.text.ends_with(';')))
}
