//! Regular expressions in `pattern` and `patternProperties`.

use std::collections::BTreeSet;

use jsonschema::{Draft, PatternOptions, ValidationOptions, Validator};

use crate::InvalidSchema;
use crate::limits::{JSON_SCHEMA_BACKTRACKS_MAX, JSON_SCHEMA_PATTERNS_BYTES_MAX};

/// One pattern gets at most this fraction of the bound on all.
const SHARES_MIN: usize = 32;

/// Options for a validator that fetches nothing and bounds the work of each pattern. The schema's
/// `patterns_count` patterns share one bound on their size.
pub(super) fn bounded_options<'a>(patterns_count: usize) -> ValidationOptions<'a> {
    let patterns = PatternOptions::fancy_regex()
        .backtrack_limit(JSON_SCHEMA_BACKTRACKS_MAX)
        .size_limit(JSON_SCHEMA_PATTERNS_BYTES_MAX / patterns_count.max(SHARES_MIN));
    jsonschema::options().offline().with_draft(Draft::Draft202012).with_pattern_options(patterns)
}

/// Estimates the memory of a schema's patterns once they are compiled.
pub(super) fn compiled_bytes(patterns: &BTreeSet<&str>) -> usize {
    let share = JSON_SCHEMA_PATTERNS_BYTES_MAX / patterns.len().max(SHARES_MIN);
    patterns.iter().map(|text| unbounded_bytes(text).min(share)).sum()
}

/// A counted repetition copies the part before it, so a short pattern can be large.
fn unbounded_bytes(text: &str) -> usize {
    const BASE_BYTES: usize = 8 << 10;
    const CHARACTER_BYTES: usize = 64;
    /// A class such as `.` or `[^a]`, which matches each length of UTF-8.
    const ANY_BYTES: usize = 1 << 10;
    /// A Unicode property such as `\p{L}`.
    const PROPERTY_BYTES: usize = 48 << 10;
    let (mut outer, mut sum, mut last, mut classes) = (Vec::new(), 0_usize, 0_usize, 0_usize);
    let mut rest = text.chars();
    while let Some(character) = rest.next() {
        last = match (character, classes) {
            ('\\', _) => match rest.next() {
                Some('p' | 'P') => {
                    if rest.next() == Some('{') {
                        _ = rest.find(|it| *it == '}');
                    }
                    PROPERTY_BYTES
                }
                _ => ANY_BYTES,
            },
            ('[', _) | ('(', 0) => {
                classes += usize::from(character == '[');
                outer.push(std::mem::take(&mut sum));
                0
            }
            (']', 1..) | (')', 0) => {
                classes = classes.saturating_sub(1);
                std::mem::replace(&mut sum, outer.pop().unwrap_or(0))
            }
            ('{', 0) => {
                let bounds: String = rest.by_ref().take_while(|it| *it != '}').collect();
                let counts = bounds.split(',').filter_map(|it| it.trim().parse::<usize>().ok());
                last.saturating_mul(counts.max().unwrap_or(0))
            }
            ('.', 0) | ('^', 1..) => ANY_BYTES,
            _ => CHARACTER_BYTES * character.len_utf8(),
        };
        sum = sum.saturating_add(last);
    }
    outer.into_iter().fold(sum.saturating_add(BASE_BYTES), usize::saturating_add)
}

/// A compiled pattern.
pub(super) struct Pattern(Option<Validator>);

impl Pattern {
    pub(super) fn new(text: &str, patterns_count: usize) -> Self {
        Self(bounded_options(patterns_count).build(&serde_json::json!({ "pattern": text })).ok())
    }

    /// Whether the pattern occurs in `name`. `None` means that it did not compile.
    pub(super) fn finds(&self, name: &str) -> Option<bool> {
        Some(self.0.as_ref()?.is_valid(&name.into()))
    }
}

/// Whether the pattern may need backtracking, for a look-around or a back-reference.
pub(super) fn may_backtrack(text: &str) -> bool {
    let after = |mark| text.split(mark).skip(1).filter_map(|rest| rest.chars().next());
    after("(?").any(|next| next != ':') || after("\\").any(|next| "123456789kbB".contains(next))
}

/// Refuses only a pattern that is broken in every dialect. Confluent's registry accepts Java's
/// dialect, so a full parse in another dialect would refuse too much.
pub(super) fn validate(text: &str) -> Result<(), InvalidSchema> {
    let refuse = |problem| Err(InvalidSchema::new(format!("the pattern {text:?} {problem}")));
    let (mut groups, mut in_class, mut previous) = (0usize, false, '|');
    let mut rest = text.chars();
    while let Some(character) = rest.next() {
        match character {
            '\\' => match rest.next() {
                None => return refuse("ends with a backslash"),
                Some('Q') => rest = rest.as_str().split_once("\\E").unwrap_or_default().1.chars(),
                Some(_) => {}
            },
            ']' if in_class => in_class = previous == '[',
            '^' if in_class && previous == '[' => continue,
            _ if in_class => {}
            '[' => in_class = true,
            '(' => groups += 1,
            ')' if groups == 0 => return refuse("closes a group that it did not open"),
            ')' => groups -= 1,
            '*' | '+' | '?' if previous == '|' || previous == '(' && character != '?' => {
                return refuse("repeats nothing");
            }
            _ => {}
        }
        previous = character;
    }
    if in_class || groups > 0 { refuse("leaves a bracket open") } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repetition_multiplies_only_the_part_before_it() {
        let bytes = |text: &'static str| compiled_bytes(&BTreeSet::from([text]));
        assert!(bytes("^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$") < 32 << 10);
        for large in [r"\p{L}{100}", r"[\p{L}(]{1,100}", "((a{100}){100}){100}"] {
            assert_eq!(bytes(large), JSON_SCHEMA_PATTERNS_BYTES_MAX / SHARES_MIN, "{large}");
        }
    }
}
