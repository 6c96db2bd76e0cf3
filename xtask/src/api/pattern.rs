//! Lines in which a type may have several names.
//!
//! A signature is first written with references, such as `Vec<«12 Event»>`. Each reference then becomes a choice of
//! names, such as `Vec<«Event|Fact»>`. All other text must match exactly.

use serde_json::Value;

/// A reference to the item `id`, which the source calls `written`.
pub fn reference(id: &Value, written: &str) -> String {
    format!("«{id} {written}»")
}

/// Replaces each reference with a choice of `names`.
pub fn resolve(line: &str, names: impl Fn(&Value, &str) -> Vec<String>) -> String {
    replace(line, |reference| {
        let (id, written) = reference.split_once(' ').unwrap_or_default();
        format!("«{}»", names(&id.parse().unwrap_or_default(), written).join("|"))
    })
}

/// The line with the first name of each choice.
pub fn first(pattern: &str) -> String {
    replace(pattern, |choice| choice.split('|').take(1).collect())
}

pub fn matches(pattern: &str, line: &str) -> bool {
    let Some((before, choice, after)) = split(pattern) else { return pattern == line };
    let rest = |name| line.strip_prefix(before)?.strip_prefix(name);
    choice.split('|').filter_map(rest).any(|rest| matches(after, rest))
}

fn replace(mut text: &str, with: impl Fn(&str) -> String) -> String {
    let mut replaced = String::new();
    while let Some((before, inside, after)) = split(text) {
        replaced.extend([before, &with(inside)]);
        text = after;
    }
    replaced + text
}

/// The text before, inside and after the first pair of marks.
fn split(text: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_once('«')?;
    let (inside, after) = rest.split_once('»')?;
    Some((before, inside, after))
}
