//! Java's regular expressions, as users write them in a connector's config or in a signal.
//!
//! The worker, the transforms and all connectors compile such expressions only here.

use fancy_regex::{Regex, RegexBuilder};

/// The steps back that one match may take. Only look-around and back references need any.
const BACKTRACKING_STEPS_MAX: usize = 1_000_000;
/// The memory for the automata of an expression, and the amount that each may have beyond its share.
const AUTOMATA_BYTES_MAX: usize = 10 << 20;
const AUTOMATON_BYTES_BASE: usize = 64 << 10;
/// The memory for the cache of one automaton.
const CACHE_BYTES_MAX: usize = 2 << 20;
/// The instructions of an expression that backtracks.
const INSTRUCTIONS_MAX: usize = 100_000;

const WORD: &str = "[0-9A-Za-z_]";

/// A compiled expression. As in Java, `\w`, `\d`, `\s` and `(?i)` know only ASCII.
#[derive(Clone, Debug)]
pub struct Pattern {
    regex: Regex,
    /// A construct to which Java gives another meaning.
    difference: Option<&'static str>,
}

impl Pattern {
    /// Matches anywhere in a text, as `Matcher.find` does.
    pub fn anywhere(pattern: &str) -> Result<Self, String> {
        let (pattern, difference) = translate(pattern)?;
        Ok(Self { regex: compile(&pattern, 1)?, difference })
    }

    /// Matches a whole text, as `Matcher.matches` does.
    pub fn whole(pattern: &str) -> Result<Self, String> {
        Self::whole_among(1, "", pattern)
    }

    /// Matches a whole text in any case, as Debezium's include lists do.
    pub fn whole_in_any_case(pattern: &str) -> Result<Self, String> {
        Self::whole_among(1, "is", pattern)
    }

    /// Matches a whole text with `flags` such as `is`. It shares the limits with `count` expressions in all.
    pub fn whole_among(count: usize, flags: &str, pattern: &str) -> Result<Self, String> {
        let (pattern, difference) = translate(pattern)?;
        // It must be valid alone too, or a stray bracket could close the group around it.
        compile(&pattern, count)?;
        Ok(Self { regex: compile(&format!(r"\A(?{flags}:{pattern})\z"), count)?, difference })
    }

    /// Rejects the constructs that work here, but mean something else in Java.
    pub fn only_as_in_java(self) -> Result<Self, String> {
        self.difference.map_or(Ok(self), |what| Err(unsupported(what)))
    }

    /// A match that needs too many steps is logged, and counts as none.
    pub fn matches(&self, text: &str) -> bool {
        self.decide(text).unwrap_or(false)
    }

    /// For settings that hide data: a match that needs too many steps is logged, and counts as one.
    pub fn may_match(&self, text: &str) -> bool {
        self.decide(text).unwrap_or(true)
    }

    fn decide(&self, text: &str) -> Option<bool> {
        let regex = &self.regex;
        let log =
            |error: &_| tracing::error!("simplify the expression {regex}: for {text}: {error}");
        regex.is_match(text).inspect_err(log).ok()
    }

    /// The engine, for groups and replacements.
    pub fn regex(&self) -> &Regex {
        &self.regex
    }
}

fn compile(pattern: &str, count: usize) -> Result<Regex, String> {
    let count = count.max(1);
    let build = |instructions: usize, automata: usize| {
        let bytes = AUTOMATON_BYTES_BASE + AUTOMATA_BYTES_MAX / count / automata;
        RegexBuilder::new(pattern)
            .backtrack_limit(BACKTRACKING_STEPS_MAX / count)
            .max_prog_size(instructions)
            .delegate_size_limit(bytes)
            .delegate_dfa_size_limit(bytes.min(CACHE_BYTES_MAX))
            .build()
    };
    // Most expressions are one automaton without instructions. One that backtracks has many automata, and only counts
    // such as `{9}` make them large.
    let built =
        build(0, 1).or_else(|_| build(INSTRUCTIONS_MAX, pattern.matches('{').count().max(1)));
    built.map_err(|error| format!("it is not a regular expression: {error}"))
}

fn unsupported(what: &str) -> String {
    format!("the regular expression has {what}, which is not supported")
}

/// Rewrites Java's syntax into the engine's, and names a construct that the two read differently.
fn translate(pattern: &str) -> Result<(String, Option<&'static str>), String> {
    let (mut out, mut rest, mut difference) = (String::new(), pattern, None);
    let (mut class_depth, mut is_unicode) = (0_usize, false);
    // The flag at the start of each open group. It returns when the group ends.
    let mut outer_flags = Vec::new();
    while let Some(next) = rest.chars().next() {
        rest = rest.strip_prefix(next).unwrap_or_default();
        match next {
            '\\' => {
                let mut characters = rest.chars();
                let escaped = characters.next().ok_or("it ends with a backslash")?;
                rest = characters.as_str();
                match escaped {
                    'Q' => {
                        let (quoted, after) = rest.split_once(r"\E").unwrap_or((rest, ""));
                        out += &fancy_regex::escape(quoted);
                        rest = after;
                    }
                    'w' => out += WORD,
                    'W' => out += "[^0-9A-Za-z_]",
                    'd' => out += "[0-9]",
                    'D' => out += "[^0-9]",
                    's' => out += r"[ \t-\r]",
                    'S' => out += r"[^ \t-\r]",
                    'b' if class_depth == 0 => {
                        out += &format!("(?:(?<={WORD})(?!{WORD})|(?<!{WORD})(?={WORD}))")
                    }
                    'B' if class_depth == 0 => {
                        out += &format!("(?:(?<={WORD})(?={WORD})|(?<!{WORD})(?!{WORD}))")
                    }
                    'p' | 'P' if is_unicode => out.extend(['\\', escaped]),
                    '<' | '>' => out.push(escaped),
                    'v' => (out, difference) = (out + r"\v", Some(r"\v")),
                    'p' | 'P' | 'h' | 'H' | 'g' | 'G' | 'K' | 'N' | 'O' | '0' => {
                        return Err(unsupported(&format!(r"\{escaped}")));
                    }
                    _ => out.extend(['\\', escaped]),
                }
                continue;
            }
            '[' => {
                if class_depth > 0 && rest.starts_with(':') {
                    difference = Some("[: in a class");
                }
                class_depth += 1;
            }
            ']' => class_depth = class_depth.saturating_sub(1),
            '-' | '~' if class_depth > 0 && rest.starts_with(next) => {
                difference = Some("-- or ~~ in a class");
            }
            '(' if class_depth == 0 => {
                let group = rest.strip_prefix('?').unwrap_or_default();
                let after =
                    group.trim_start_matches(|it: char| it.is_ascii_alphabetic() || it == '-');
                let flags = group.strip_suffix(after).unwrap_or_default();
                // The flags of `(?u)` hold until the end of the group around it.
                let only_sets_flags = !flags.is_empty() && after.starts_with(')');
                outer_flags.push((!only_sets_flags).then_some(is_unicode));
                if flags.chars().any(|flag| !"ims-".contains(flag)) {
                    difference = Some("a flag other than i, m and s");
                }
                // The engine cannot turn this flag off, so the translation applies it.
                if flags.contains('u') {
                    is_unicode = flags.split('-').next().is_some_and(|on| on.contains('u'));
                    out.extend(["(?u", flags.replace('u', "").trim_end_matches('-')]);
                    rest = after;
                    continue;
                }
            }
            ')' if class_depth == 0 => {
                is_unicode = outer_flags.pop().flatten().unwrap_or(is_unicode)
            }
            _ if class_depth == 0 && !next.is_ascii() && !is_unicode => {
                out += &format!("(?-i:{next})");
                continue;
            }
            _ => {}
        }
        out.push(next);
    }
    Ok((out, difference))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_match_as_in_java() {
        for (pattern, text, expected) in [
            (r"public\.(?!flyway).*", "public.orders", true),
            (r"public\.(?!flyway).*", "public.flyway_history", false),
            ("^((?!_tmp).)*$", "größe_tmp", false),
            ("(?!größe).*", "größe", false),
            (".*(?<!_old)", "orders_old", false),
            ("gr..e", "größe", true),
            (r"\w+", "größe", false),
            (r"[\w.]+\d\s\S", "a.b1 ß", true),
            (r"(a)\1b*+", "aab", true),
            (r"\Qa.b\E", "axb", false),
            ("(?i)ab", "AB", true),
            ("(?i)ä+", "Ä", false),
            ("(?iu)ä+", "Ä", true),
            ("(?i-u:ä)", "Ä", false),
            ("(?i)(?u:ä)ö", "Äö", true),
            ("(?i)(?u:ä)ö", "ÄÖ", false),
            ("(?i)((?u)ä)ö", "ÄÖ", false),
            ("(?iu)(ä)ö", "ÄÖ", true),
            (r"(?u)\p{L}+", "größe", true),
            (r"gr\b.\B.e", "größe", true),
            (r"a\bb", "ab", false),
            ("a|ab", "ab", true),
        ] {
            assert_eq!(
                Pattern::whole(pattern).unwrap().matches(text),
                expected,
                "{pattern} {text}"
            );
        }
    }

    #[test]
    fn automata_share_the_memory() {
        assert!(Pattern::whole("a{20000}").is_ok());
        assert!(Pattern::whole_among(1_000, "", "a{20000}").is_err());
        assert!(Pattern::whole(&"(?=a{20000}b*)".repeat(1_000)).is_err());
    }

    #[test]
    fn a_match_that_takes_too_long_hides_data() {
        let (pattern, text) = (Pattern::whole(r"((?!x)a+)+\1b").unwrap(), "a".repeat(40) + "cb");
        assert!(!pattern.matches(&text) && pattern.may_match(&text));
    }
}
