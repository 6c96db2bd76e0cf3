//! The scalar functions, one file for each family.
//!
//! A function that can build more than it was given checks the size first. An error never repeats
//! a value, because errors go to the processing log.

mod array;
mod choice;
mod compiled;
mod encoding;
mod fields;
mod json;
mod map;
mod mask;
mod math;
mod md5;
mod pattern;
mod regex;
mod standard;
#[cfg(test)]
mod tests;
mod text;
mod time;
mod url;

pub use pattern::TimePattern;

use crate::{EvalError, Functions, check_bytes, check_items, compare, weight};
use headwater_formats::Value;
use std::cmp::Ordering;

type Result<T = Value> = std::result::Result<T, EvalError>;

pub(crate) fn register(functions: &mut Functions) {
    array::register(functions);
    choice::register(functions);
    encoding::register(functions);
    fields::register(functions);
    json::register(functions);
    map::register(functions);
    mask::register(functions);
    math::register(functions);
    md5::register(functions);
    regex::register(functions);
    standard::register(functions);
    text::register(functions);
    time::register(functions);
    url::register(functions);
}

/// Builds an array, and stops as soon as it is too long or too large.
fn array_of(items: impl IntoIterator<Item = Result>) -> Result {
    let (mut array, mut bytes) = (Vec::new(), 0);
    for item in items {
        let item = item?;
        bytes += weight(&item);
        check_bytes(bytes)?;
        check_items(array.len() + 1)?;
        array.push(item);
    }
    Ok(Value::Array(array))
}

/// Appends to a text unless it would grow too large.
fn append(out: &mut String, text: &str) -> Result<()> {
    check_bytes(out.len() + text.len())?;
    out.push_str(text);
    Ok(())
}

/// A length or a position as an `INT`.
fn count(count: usize) -> Value {
    i32::try_from(count).ok().into()
}

/// The byte at which the character `index` starts, or the end of the text.
fn byte_of(text: &str, index: usize) -> usize {
    text.char_indices().nth(index).map_or(text.len(), |(at, _)| at)
}

/// A value as the key of a set or a map.
struct Key<'a>(&'a Value);

impl Ord for Key<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        compare(self.0, other.0)
    }
}

impl PartialOrd for Key<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Key<'_> {}
