//! Functions with regular expressions. They find and replace matches as Java's `Matcher` does.

mod engine;

use super::compiled::Compiled;
use super::{Result, append, array_of};
use crate::{Args, Category, Functions, Scalar, check_bytes};
use engine::{Groups, Pattern};
use headwater_formats::Value;

type Run = fn(Args<'_>, &Pattern) -> Result;

/// The number is the argument that holds the pattern.
const FUNCTIONS: [(&str, &str, usize, Run, &str); 4] = [
    (
        "REGEXP_EXTRACT",
        "(pattern STRING, text STRING, [group INT]) -> STRING",
        0,
        |a, pattern| {
            let Some(group) = group(a, pattern) else { return Ok(Value::Null) };
            let first = pattern.matches(a.str(1)?).next().transpose()?;
            Ok(first.and_then(|groups| Some(groups.get(group)?.as_str())).into())
        },
        "Returns the first match, or a group of it.",
    ),
    (
        "REGEXP_EXTRACT_ALL",
        "(pattern STRING, text STRING, [group INT]) -> ARRAY<STRING>",
        0,
        |a, pattern| {
            let Some(group) = group(a, pattern) else { return Ok(Value::Null) };
            let all = pattern.matches(a.str(1)?);
            array_of(all.map(|groups| Ok(groups?.get(group).map(|it| it.as_str()).into())))
        },
        "Returns all matches, or a group of each.",
    ),
    (
        "REGEXP_REPLACE",
        "(text STRING, pattern STRING, replacement STRING) -> STRING",
        1,
        replace,
        "Replaces all matches; `$1` and `${name}` in the replacement stand for groups.",
    ),
    (
        "REGEXP_SPLIT_TO_ARRAY",
        "(text STRING, pattern STRING) -> ARRAY<STRING>",
        1,
        split,
        "Splits a text at each match.",
    ),
];

pub(super) fn register(f: &mut Functions) {
    for (name, signature, index, run, description) in FUNCTIONS {
        f.define(name, Category::RegularExpression, description).prepared(signature, move |call| {
            let pattern = Compiled::new(call, index, Pattern::new)?;
            Ok(Scalar::new(move |a| pattern.with(a, |pattern| run(a, pattern))))
        });
    }
}

fn group(a: Args<'_>, pattern: &Pattern) -> Option<usize> {
    usize::try_from(a.get(2).as_i64().unwrap_or(0)).ok().filter(|it| *it < pattern.groups())
}

fn split(a: Args<'_>, pattern: &Pattern) -> Result {
    let (text, mut start) = (a.str(0)?, 0);
    let cuts = pattern.matches(text).map(|groups| groups.map(|it| it.get(0).map(|it| it.range())));
    array_of(cuts.chain([Ok(None)]).filter_map(|cut| match cut {
        Err(error) => Some(Err(error)),
        // An empty match cuts off no empty part.
        Ok(Some(cut)) if cut.is_empty() && (cut.start == start || cut.start == text.len()) => None,
        Ok(Some(cut)) => {
            Some(Ok(text.get(std::mem::replace(&mut start, cut.end)..cut.start).into()))
        }
        Ok(None) => Some(Ok(text.get(start..).into())),
    }))
}

fn replace(a: Args<'_>, pattern: &Pattern) -> Result {
    let (text, replacement) = (a.str(0)?, a.str(2)?);
    let (mut out, mut start) = (String::new(), 0);
    for (done, groups) in pattern.matches(text).enumerate() {
        // A replacement of empty groups adds nothing, and still takes time.
        check_bytes(done.saturating_mul(replacement.len()))?;
        let groups = groups?;
        let Some(whole) = groups.get(0) else { continue };
        append(&mut out, text.get(start..whole.start()).unwrap_or_default())?;
        expand(replacement, &groups, pattern, &mut out)?;
        start = whole.end();
    }
    append(&mut out, text.get(start..).unwrap_or_default())?;
    Ok(out.into())
}

fn expand(mut rest: &str, groups: &Groups<'_>, pattern: &Pattern, out: &mut String) -> Result<()> {
    while let Some(at) = rest.find(['\\', '$']) {
        let (plain, special) = rest.split_at(at);
        append(out, plain)?;
        let piece;
        (piece, rest) = if let Some(escaped) = special.strip_prefix('\\') {
            let next = escaped.chars().next().ok_or("the replacement ends with a backslash")?;
            escaped.split_at(next.len_utf8())
        } else {
            let (group, after) = reference(special, pattern)
                .ok_or(r"a $ in the replacement names no group; write \$ for the sign")?;
            (groups.get(group).map_or("", |it| it.as_str()), after)
        };
        append(out, piece)?;
    }
    append(out, rest)
}

/// Reads `$1` or `${name}`. A further digit counts only while the pattern has such a group.
fn reference<'a>(text: &'a str, pattern: &Pattern) -> Option<(usize, &'a str)> {
    if let Some(named) = text.strip_prefix("${") {
        let (name, rest) = named.split_once('}')?;
        return Some((pattern.group_named(name)?, rest));
    }
    let text = text.strip_prefix('$')?;
    let digits = text.bytes().take(4).take_while(u8::is_ascii_digit).count();
    (1..=digits).rev().find_map(|count| {
        let (number, rest) = text.split_at(count);
        Some((number.parse().ok().filter(|it| *it < pattern.groups())?, rest))
    })
}
