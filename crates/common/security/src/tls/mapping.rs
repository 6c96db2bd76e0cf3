//! `ssl.principal.mapping.rules` (KIP-371): the first rule that matches a certificate's subject gives the user's name.

use regex::bytes::{Captures, Regex, RegexBuilder};

#[derive(Debug)]
pub(super) struct Rules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    Default,
    Replace { whole: Regex, pattern: Regex, replacement: String, case: fn(&str) -> String },
}

impl Rules {
    pub fn parse(mut text: &str) -> Result<Rules, String> {
        let mut rules = Vec::new();
        loop {
            text = text.trim_start_matches(|letter: char| letter == ',' || letter.is_whitespace());
            if text.is_empty() {
                return Ok(Rules(rules));
            }
            let (word, rest) = until_comma(text);
            if word.trim_end() == "DEFAULT" {
                rules.push(Rule::Default);
                text = rest;
                continue;
            }
            let invalid = || format!("`{text}` is neither DEFAULT nor RULE:pattern/replacement/");
            let (pattern, rest) =
                text.strip_prefix("RULE:").and_then(until_slash).ok_or_else(invalid)?;
            let (replacement, rest) = until_slash(rest).ok_or_else(invalid)?;
            // Kafka ignores further text up to the comma.
            let (flags, rest) = until_comma(rest);
            rules.push(Rule::Replace {
                pattern: compile(pattern)?,
                whole: compile(&format!(r"\A(?:{pattern})\z"))?,
                replacement: replacement.to_owned(),
                case: match flags.chars().next() {
                    Some('L') => str::to_lowercase,
                    Some('U') => str::to_uppercase,
                    _ => str::to_owned,
                },
            });
            text = rest;
        }
    }

    pub fn apply(&self, name: &str) -> Option<String> {
        for rule in &self.0 {
            let Rule::Replace { whole, pattern, replacement, case } = rule else {
                return Some(name.to_owned());
            };
            if whole.is_match(name.as_bytes()) {
                return Some(case(&replace_all(pattern, name.as_bytes(), replacement)?));
            }
        }
        None
    }
}

fn until_comma(text: &str) -> (&str, &str) {
    text.split_once(',').unwrap_or((text, ""))
}

/// Splits at the first slash that no backslash escapes.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|letter| {
        let ends = letter == '/' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        ends
    })
}

/// In Java, `\w` and similar classes match only ASCII. Unicode mode is needed only for a class with non-ASCII letters.
fn compile(pattern: &str) -> Result<Regex, String> {
    RegexBuilder::new(pattern).unicode(false).build().or_else(|_| Regex::new(pattern)).map_err(
        |error| {
            let error = error.to_string();
            let cause = error.rsplit("error: ").next().unwrap_or_default();
            format!("the pattern `{pattern}` is unusable: {cause}")
        },
    )
}

/// Java's `replaceAll`. Unlike the one of `regex`, it also replaces an empty match right behind another match.
fn replace_all(pattern: &Regex, name: &[u8], replacement: &str) -> Option<String> {
    let (mut result, mut copied, mut from) = (Vec::new(), 0, 0);
    while from <= name.len()
        && let Some(groups) = pattern.captures_at(name, from)
    {
        let found = groups.get(0)?;
        result.extend(name.get(copied..found.start())?);
        expand(replacement, &groups, &mut result)?;
        (copied, from) = (found.end(), found.end() + usize::from(found.is_empty()));
    }
    result.extend(name.get(copied..)?);
    String::from_utf8(result).ok()
}

/// A reference to a group that the pattern lacks stays as it is, as in Kafka.
fn expand(replacement: &str, groups: &Captures<'_>, result: &mut Vec<u8>) -> Option<()> {
    let mut bytes = replacement.bytes().peekable();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => result.push(bytes.next()?),
            b'$' if bytes.next_if_eq(&b'{').is_some() => {
                let name: String =
                    bytes.by_ref().take_while(|byte| *byte != b'}').map(char::from).collect();
                result.extend(groups.name(&name).iter().flat_map(|group| group.as_bytes()));
            }
            b'$' => {
                let mut index = None;
                while let Some(digit @ b'0'..=b'9') = bytes.peek()
                    && let longer = index.unwrap_or(0) * 10 + usize::from(digit - b'0')
                    && longer < groups.len()
                {
                    index = Some(longer);
                    bytes.next();
                }
                match index {
                    Some(index) => {
                        result.extend(groups.get(index).iter().flat_map(|group| group.as_bytes()))
                    }
                    None => result.push(byte),
                }
            }
            _ => result.push(byte),
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_rule_gives_the_name() {
        for (rules, user) in [
            ("DEFAULT", Some("CN=Zoë,OU=a/b")),
            (
                "RULE:^CN=(.*?),OU=x$/$1/ ,\n RULE:^CN=(.*?),OU=(.*)$/$1@$2/U, DEFAULT",
                Some("ZOË@A/B"),
            ),
            (r"RULE:CN=([a-zëZ]+),OU=a\/b/$1_x\/\$/L", Some("zoë_x/$")),
            (r"RULE:(?i)cn=(?<who>\w+).*/${who}$10$7/", Some("ZoZo0$7")),
            ("RULE:.*/x/", Some("xx")),
            ("RULE:CN=Zo/x/", None),
        ] {
            assert_eq!(
                Rules::parse(rules).unwrap().apply("CN=Zoë,OU=a/b").as_deref(),
                user,
                "{rules}"
            );
        }
    }

    #[test]
    fn broken_rules_are_refused() {
        for rules in
            ["default", "DEFAULTS", "RULE:a/b", "RULE:(/b/", "RULE:(?=a)/b/", "RULE:a)|(b/c/"]
        {
            assert!(Rules::parse(rules).is_err(), "{rules}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_last_default_leaves_no_name_without_a_user(rule in r"RULE:[a.*()|]{0,5}/[$01{}é]{0,5}/L?", name in "[ab]{0,4}") {
            if let Ok(rules) = Rules::parse(&format!("{rule},DEFAULT")) {
                assert!(rules.apply(&name).is_some());
            }
        }
    }
}
