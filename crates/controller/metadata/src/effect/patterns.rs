//! Finds a mirror's patterns that are valid regular expressions, but were meant as something else.
//!
//! `test-*` matches `test`, `test-` and `test--`, so as an exclusion it would let `test-1` through.

use headwater_security::acl::effect::{NoEffect, quoted};

/// The right spelling of a setting's patterns, or `None` if they are right, or if the setting has none.
pub(super) fn corrected(name: &str, list: &str) -> Option<String> {
    let right = with_dots(list);
    match name {
        // In brackets and after flags, a space may be meant.
        "topics.include" | "topics.exclude" if !list.contains('[') && !list.contains("(?") => {
            let trimmed = Vec::from_iter(list.split(',').map(str::trim)).join(",");
            let right = Vec::from_iter(right.split(',').map(with_bars)).join(",");
            (right != trimmed).then_some(right)
        }
        "topics.include" | "topics.exclude" | "groups.include" | "groups.exclude" => {
            (right != list).then_some(right)
        }
        _ => None,
    }
}

pub(super) fn explained(name: &str, right: &str) -> NoEffect {
    let text =
        format!("{name} takes regular expressions, separated by commas, that match whole names");
    NoEffect::new(text, format!("write {}", quoted(right)))
}

/// Puts a dot before each `*` that would repeat one letter of a name, or nothing.
fn with_dots(list: &str) -> String {
    let mut right = String::new();
    let (mut brackets, mut is_escaped, mut needs_dot) = (0_usize, false, true);
    for letter in list.chars() {
        if letter == '*' && needs_dot {
            right.push('.');
        }
        right.push(letter);
        match letter {
            '[' if !is_escaped => brackets += 1,
            ']' if !is_escaped => brackets = brackets.saturating_sub(1),
            _ => {}
        }
        let is_literal = match is_escaped {
            true => matches!(letter, '.' | '-'),
            false => letter.is_alphanumeric() || matches!(letter, '-' | '_' | ',' | ' '),
        };
        needs_dot = is_literal && brackets == 0;
        is_escaped = letter == '\\' && !is_escaped;
    }
    right
}

/// No topic's name has a space, a semicolon or a quote, so the first two were meant to separate names.
fn with_bars(pattern: &str) -> String {
    let pattern = pattern.replace(['"', '\''], "").replace(';', " ");
    let names = |part: &str| Vec::from_iter(part.split_whitespace()).join("|");
    Vec::from_iter(pattern.split('|').map(names)).join("|")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_pattern_or_another_separator_is_corrected() {
        for right in ["", "a{1,2}, b.*", r"\w*-[a-z*]*", "(ab)*c+", r"a\*", "[^ ]+", "a|b|"] {
            assert_eq!(corrected("topics.exclude", right), None, "{right}");
        }
        for (wrong, right) in [
            ("*", ".*"),
            ("test-*, *-tmp", "test-.*,.*-tmp"),
            (r"shop\.*", r"shop\..*"),
            ("a b;c | d", "a|b|c|d"),
            ("'a'", "a"),
        ] {
            assert_eq!(corrected("topics.exclude", wrong).as_deref(), Some(right));
            assert_eq!(corrected("topics.exclude", right), None, "{right}");
        }
        assert_eq!(corrected("groups.include", "my group*").as_deref(), Some("my group.*"));
        assert_eq!(corrected("sasl.password", "a* b"), None);
    }
}
