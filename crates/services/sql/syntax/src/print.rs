//! Prints trees as SQL on one line. The parser reads the text back to an equal tree.

mod expr;
mod query;
mod statement;

use std::fmt::{self, Display, Formatter};

pub(crate) use expr::Level;

use crate::keywords::{is_ambiguous, is_reserved};
use crate::lexer::is_word_char;
use crate::{Name, TimeUnit};

/// Prints a name in backticks.
#[derive(Clone, Copy, Debug)]
pub struct Quoted<'a>(pub &'a str);

impl Display for Quoted<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.0.replace('`', "``"))
    }
}

/// Prints a name, in backticks if it needs them.
#[derive(Clone, Copy, Debug)]
pub struct Identifier<'a>(pub &'a str);

impl Display for Identifier<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let name = self.0;
        let is_plain = name.starts_with(|c: char| c.is_ascii_uppercase() || c == '_')
            && name.chars().all(|c| is_word_char(c) && !c.is_ascii_lowercase())
            && !is_reserved(name)
            && !is_ambiguous(name);
        if is_plain { f.write_str(name) } else { Quoted(name).fmt(f) }
    }
}

/// Prints a text in single quotes.
#[derive(Clone, Copy, Debug)]
pub struct Text<'a>(pub &'a str);

impl Display for Text<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "'{}'", self.0.replace('\'', "''"))
    }
}

impl Display for Name {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        Identifier(&self.text).fmt(f)
    }
}

/// Prints items with commas between them.
pub(crate) fn list<T>(items: &[T], item: fn(&T, &mut Formatter<'_>) -> fmt::Result) -> List<'_, T> {
    List { items, item }
}

pub(crate) struct List<'a, T> {
    items: &'a [T],
    item: fn(&T, &mut Formatter<'_>) -> fmt::Result,
}

impl<T> Display for List<'_, T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (index, item) in self.items.iter().enumerate() {
            f.write_str(when(index > 0, ", "))?;
            (self.item)(item, f)?;
        }
        Ok(())
    }
}

/// Prints items as they print themselves, with commas between them.
fn commas<T: Display>(items: &[T]) -> List<'_, T> {
    list(items, T::fmt)
}

fn when(condition: bool, words: &str) -> &str {
    if condition { words } else { "" }
}

/// Prints the words and the value, if there is a value.
struct Clause<T>(&'static str, Option<T>);

impl<T: Display> Display for Clause<T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.1.as_ref().map_or(Ok(()), |value| write!(f, "{} {value}", self.0))
    }
}

/// Prints milliseconds in the largest unit that divides them.
struct Length(i64);

impl Display for Length {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let units = [TimeUnit::Days, TimeUnit::Hours, TimeUnit::Minutes, TimeUnit::Seconds];
        let unit = units
            .into_iter()
            .find(|unit| self.0 % unit.millis() == 0)
            .unwrap_or(TimeUnit::Milliseconds);
        write!(f, "{} {unit}", self.0 / unit.millis())
    }
}
