//! Functions that hide the characters of a text.

use super::{Result, append};
use crate::{Args, Category, Functions};
use std::ops::Range;

const MASKS: &str = "upper STRING?, lower STRING?, digit STRING?, other STRING?";

/// Takes the length of the text and the count in the call, and gives the characters to hide.
type Hidden = fn(usize, usize) -> Range<usize>;

const PARTIAL: [(&str, Hidden, &str); 4] = [
    ("MASK_LEFT", |_, count| 0..count, "Masks the first characters, as MASK does."),
    ("MASK_RIGHT", |all, count| all - count..all, "Masks the last characters, as MASK does."),
    ("MASK_KEEP_LEFT", |all, count| count..all, "Masks all but the first characters."),
    ("MASK_KEEP_RIGHT", |all, count| 0..all - count, "Masks all but the last characters."),
];

pub(super) fn register(f: &mut Functions) {
    let all = |a: Args<'_>| mask(a, 1, 0..usize::MAX);
    f.define(
        "MASK",
        Category::String,
        "Replaces upper case by X, lower case by x, digits by n and the rest by -, or by the \
         given characters; NULL leaves that kind as it is.",
    )
    .scalar("(text STRING) -> STRING", all)
    .scalar(&format!("(text STRING, {MASKS}) -> STRING"), all);
    for (name, hidden, description) in PARTIAL {
        let run = move |a: Args<'_>| {
            let count = usize::try_from(a.int(1)?).map_err(|_| "the count is negative")?;
            let length = a.str(0)?.chars().count();
            mask(a, 2, hidden(length, count.min(length)))
        };
        f.define(name, Category::String, description)
            .scalar("(text STRING, count INT) -> STRING", run)
            .scalar(&format!("(text STRING, count INT, {MASKS}) -> STRING"), run);
    }
}

/// The masks are the arguments from `first` on, if the call has them.
fn mask(a: Args<'_>, first: usize, hidden: Range<usize>) -> Result {
    let mut masks = [Some('X'), Some('x'), Some('n'), Some('-')];
    for (mask, given) in masks.iter_mut().zip(a.iter().skip(first)) {
        let first = |text: &str| text.chars().next().ok_or("a mask is empty; expected a character");
        *mask = given.as_str().map(first).transpose()?;
    }
    let [upper, lower, digit, other] = masks;
    let mut out = String::new();
    for (index, it) in a.str(0)?.chars().enumerate() {
        let mask = match it {
            _ if !hidden.contains(&index) => None,
            _ if it.is_uppercase() => upper,
            _ if it.is_lowercase() => lower,
            _ if it.is_numeric() => digit,
            _ => other,
        };
        append(&mut out, mask.unwrap_or(it).encode_utf8(&mut [0; 4]))?;
    }
    Ok(out.into())
}
