//! The one error type of all SQL crates, and the search for the name that a user probably meant.

use std::fmt;

/// A place in a script.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The line, counted from 1. The default, 0, marks a node that no user wrote.
    pub line: u32,
    /// The character in the line, counted from 1.
    pub column: u32,
}

/// The reason why a statement was refused. It prints as `line 2, column 7: message`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlError {
    /// The reason, for the user.
    pub message: String,
    /// The place of the mistake, if it has one.
    pub position: Option<Position>,
}

impl SqlError {
    /// An error without a place.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), position: None }
    }

    /// An error at a place. The default position counts as no place.
    pub fn at(position: Position, message: impl Into<String>) -> Self {
        Self::new(message).or_at(position)
    }

    /// Adds a place, unless the error has one.
    #[must_use]
    pub fn or_at(mut self, position: Position) -> Self {
        self.position = self.position.or((position.line > 0).then_some(position));
        self
    }

    /// Appends "Did you mean X?" if one of the known names is near to `name`.
    #[must_use]
    pub fn suggest<S: AsRef<str>>(
        mut self,
        name: &str,
        known: impl IntoIterator<Item = S>,
    ) -> Self {
        if let Some(near) = nearest(name, known) {
            let stop = if self.message.ends_with('.') { "" } else { "." };
            self.message = format!("{}{stop} Did you mean {}?", self.message, near.as_ref());
        }
        self
    }
}

impl fmt::Display for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Position { line, column }) = self.position {
            write!(f, "line {line}, column {column}: ")?;
        }
        f.write_str(&self.message)
    }
}

impl std::error::Error for SqlError {}

/// Longer names get no suggestion, because a comparison takes quadratic time.
const COMPARED_BYTES_MAX: usize = 128;

/// The known name that is nearest to `name`, if a few slips of the finger explain the difference.
/// Case does not count.
pub fn nearest<S: AsRef<str>>(name: &str, known: impl IntoIterator<Item = S>) -> Option<S> {
    known
        .into_iter()
        .filter_map(|candidate| Some((slips(name, candidate.as_ref())?, candidate)))
        .min_by_key(|(slips, _)| *slips)
        .map(|(_, candidate)| candidate)
}

/// The number of letters to add, drop, change or swap, if that is at most one in three.
fn slips(name: &str, known: &str) -> Option<usize> {
    if name.len().max(known.len()) > COMPARED_BYTES_MAX {
        return None;
    }
    let slips = strsim::osa_distance(&name.to_uppercase(), &known.to_uppercase());
    (slips <= (name.len().max(known.len()) + 1) / 3).then_some(slips)
}
