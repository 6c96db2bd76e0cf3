//! Finds the values that are valid for their type, but can match nothing that the user has meant.

use crate::setting::{Kind, Setting};
use crate::table::list;
use headwater_types::topics::check_name;

/// The meaning of a setting's text, or of each item of its list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Syntax {
    /// Anything but a value with a comment behind it.
    Plain,
    /// Any text, which is used as it is.
    Literal,
    /// The exact name of a field, a column or a header. In a list, a name with a space stands in backticks.
    Name,
    /// The same, but a `*` stands for any name.
    Wildcard,
    /// A regular expression.
    Pattern,
    /// The name of a topic.
    Topic,
    /// A part of a topic's name. It may have variables such as `${table}` and `$1`.
    TopicPart,
    /// A regular expression for the names of topics.
    TopicPattern,
}

/// Checks that a value means what it seems to mean. The error has the right spelling, and does not quote the value.
pub(crate) fn check(setting: &Setting, value: &str) -> Result<(), String> {
    let (value, is_list) = (value.trim(), setting.kind == Kind::List);
    if setting.kind == Kind::Password || setting.syntax == Syntax::Literal {
        return Ok(());
    }
    if has_comment(value) {
        return Err("the text from # on is part of the value; put a comment on its own line".into());
    }
    match (setting.syntax, is_list) {
        (Syntax::Name, true) => list(value).try_for_each(listed_name),
        (Syntax::Wildcard, _) => list(value).try_for_each(spaces),
        (Syntax::Name, false) => single(value).and_then(|()| name(value)),
        (Syntax::Topic, true) => list(value).try_for_each(topic),
        (Syntax::Topic, false) => single(value).and_then(|()| topic(value)),
        (Syntax::TopicPart, _) => topic_part(value),
        (Syntax::Pattern, true) if list(value).any(|it| has_bare(it, char::is_whitespace)) => {
            Err("an item has a space; put commas between items, and write a space in a name as [ ]"
                .into())
        }
        (Syntax::TopicPattern, _) if has_bare(value, |it| it == ',' || it.is_whitespace()) => {
            Err("no topic's name has a comma or a space; write alternatives as a|b".into())
        }
        (Syntax::Plain | Syntax::Literal | Syntax::Pattern | Syntax::TopicPattern, _) => Ok(()),
    }
}

/// A list's item without the backticks around a name with a space.
pub(crate) fn unquoted(item: &str) -> &str {
    match item.strip_prefix('`').and_then(|it| it.strip_suffix('`')) {
        Some(name) if name.contains(' ') && !name.contains('`') => name,
        _ => item,
    }
}

/// Whether ` #` follows a word or a list of words. SQL and JSON have their own use for that sign.
fn has_comment(value: &str) -> bool {
    let mut signs = value.match_indices('#').filter_map(|(at, _)| value.get(..at));
    signs.find(|before| before.ends_with(char::is_whitespace)).is_some_and(|before| {
        !before.contains(['"', '\'', '`'])
            && list(before).all(|it| !it.contains(char::is_whitespace))
    })
}

fn single(value: &str) -> Result<(), String> {
    match value.contains(',') {
        true => Err("it takes one name, and no list".into()),
        false => Ok(()),
    }
}

fn name(item: &str) -> Result<(), String> {
    if item.contains('*') {
        return Err("it takes exact names, and * is no wildcard here".into());
    }
    if (item.starts_with(['"', '\'', '[']) || item.contains(';')) && !is_quoted_table(item) {
        return Err("it takes bare names, without quotes, brackets or semicolons".into());
    }
    Ok(())
}

/// Whether an item is SQL's `"schema"."table"`.
fn is_quoted_table(item: &str) -> bool {
    item.contains("\".\"") || item.contains("`.`")
}

fn listed_name(item: &str) -> Result<(), String> {
    spaces(item).and_then(|()| name(item))
}

fn spaces(item: &str) -> Result<(), String> {
    // In one pair such as `First Name:name`, a space can only be part of a name.
    let is_one_pair = item.matches(':').count() == 1;
    let is_quoted = unquoted(item) != item || is_quoted_table(item);
    if item.contains(char::is_whitespace) && !is_quoted && !is_one_pair {
        let rule = "an item has a space; put commas between names, and backticks around a name with a space";
        return Err(rule.into());
    }
    Ok(())
}

fn topic(item: &str) -> Result<(), String> {
    if item.contains('*') {
        return Err(
            "it takes exact names, and * is no wildcard here; a sink has topics.regex".into()
        );
    }
    check_name(item).map_err(|reason| format!("no topic can have this name: {reason}"))
}

fn topic_part(value: &str) -> Result<(), String> {
    let mut is_variable = false;
    for character in value.chars() {
        match character {
            '{' => is_variable = true,
            '}' => is_variable = false,
            '.' | '_' | '-' | '$' | '\\' => {}
            other if is_variable || other.is_ascii_alphanumeric() => {}
            other => return Err(format!("no topic's name can have the character {other:?}")),
        }
    }
    Ok(())
}

/// Whether a regular expression has such a character outside escapes, classes and counts.
fn has_bare(pattern: &str, is_wanted: impl Fn(char) -> bool) -> bool {
    let (mut characters, mut depth) = (pattern.chars(), 0_usize);
    while let Some(character) = characters.next() {
        match character {
            '\\' => drop(characters.next()),
            '[' | '{' => depth += 1,
            ']' | '}' => depth = depth.saturating_sub(1),
            other if depth == 0 && is_wanted(other) => return true,
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_syntax_takes_its_values_and_refuses_their_near_misses() {
        let (one, many) = (Setting::text("a", ""), Setting::list("a", ""));
        for (setting, good, bad) in [
            (
                one,
                &["a#b", "select a #> b from t", r#"{"a":" # b"}"#][..],
                &["a # b", "a, b #c"][..],
            ),
            (one.of(Syntax::Literal), &["Order # 5"], &[]),
            (one.of(Syntax::Name), &["first name"], &["a,b", "a*", "a # b", "\"a\""]),
            (
                many.of(Syntax::Name),
                &["a, b", "`first name`,b", "`Item #`", "First Name:name"],
                &["a b", "a;b", "*", "a # b", "[\"a\"]", "a:b c:d"],
            ),
            (many.of(Syntax::Wildcard), &["a.*, `b c`"], &["a b"]),
            (many.of(Syntax::Pattern), &["a.*, b[ ]c", r"a\ b"], &["a b", "a # b"]),
            (one.of(Syntax::Topic), &["a.b-c"], &["a,b", "a b", "a*", "a/b"]),
            (many.of(Syntax::Topic), &["a, b"], &["a b", "a.*"]),
            (one.of(Syntax::TopicPart), &["a-", "${a b}.$1"], &["a b", "a,b", "*"]),
            (one.of(Syntax::TopicPattern), &["a|b", "a{1,2}[^,]"], &["a,b", "a | b"]),
        ] {
            for value in good {
                assert_eq!(check(&setting, value), Ok(()), "{value}");
            }
            for value in bad {
                assert!(check(&setting, value).is_err(), "{value}");
            }
        }
        assert_eq!(["`a b`", "`a`"].map(unquoted), ["a b", "`a`"]);
    }
}
