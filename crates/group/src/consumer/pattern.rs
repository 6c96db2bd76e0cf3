//! Subscriptions by regular expression (`SubscribedTopicRegex` of KIP-848).
//!
//! Clients use RE2 syntax, which the `regex` crate supports except for `\Q..\E` and `\C`. Topic names are ASCII, so
//! character classes are too, and `\p{..}` is rejected.

use regex::bytes::{Regex, RegexBuilder};
use thiserror::Error;

/// The maximum length of an expression, in bytes.
const EXPRESSION_BYTES_MAX: usize = 64 << 10;

/// The memory limit for a compiled regular expression. Even a short one such as `(a{1000}){1000}` can be huge once
/// compiled. The limit also bounds the time to match a topic name.
const COMPILED_BYTES_MAX: usize = 256 << 10;

/// A regular expression that is not valid in a subscription.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("SubscribedTopicRegex `{expression}` is no regular expression: {reason}")]
pub(crate) struct InvalidPattern {
    /// The expression, truncated if it is long.
    expression: String,
    /// Why it is invalid.
    reason: String,
}

/// A compiled regular expression that must match a whole topic name.
#[derive(Clone, Debug)]
pub(crate) struct TopicPattern(Regex);

impl TopicPattern {
    /// Compiles `expression`.
    ///
    /// # Errors
    /// The expression is invalid or too large. The member gets INVALID_REGULAR_EXPRESSION.
    pub(crate) fn parse(expression: &str) -> Result<Self, InvalidPattern> {
        let invalid = |reason: String| InvalidPattern {
            expression: expression.chars().take(249).collect(),
            reason,
        };
        if expression.len() > EXPRESSION_BYTES_MAX {
            return Err(invalid(format!("it is longer than {EXPRESSION_BYTES_MAX} bytes")));
        }
        let compile = |pattern: &str| {
            let compiled =
                RegexBuilder::new(pattern).unicode(false).size_limit(COMPILED_BYTES_MAX).build();
            compiled.map_err(|error| match error {
                regex::Error::CompiledTooBig(_) => invalid("it is too large".to_owned()),
                // The error's last line has the reason. The earlier lines only mark the position.
                error => {
                    let text = error.to_string();
                    let reason = text.lines().last().unwrap_or_default();
                    invalid(reason.trim_start_matches("error: ").to_owned())
                }
            })
        };
        // Validate the expression before wrapping it in anchors, because the invalid `a)|(b` would become valid inside
        // the added parentheses.
        compile(expression)?;
        compile(&format!(r"\A(?:{expression})\z")).map(Self)
    }

    /// Whether the whole of `topic` matches.
    pub(crate) fn matches(&self, topic: &str) -> bool {
        self.0.is_match(topic.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matching(expression: &str, topics: &[&str]) -> Vec<String> {
        let pattern = TopicPattern::parse(expression).unwrap();
        topics
            .iter()
            .filter(|topic| pattern.matches(topic))
            .map(|&topic| topic.to_owned())
            .collect()
    }

    #[test]
    fn the_whole_name_matches() {
        let topics = ["orders", "orders-2", "my-orders", "o"];
        assert_eq!(matching("orders", &topics), ["orders"]);
        assert_eq!(
            matching("o|orders", &topics),
            ["orders", "o"],
            "the longer way is looked for too"
        );
        assert_eq!(matching(r"orders-\d+", &topics), ["orders-2"]);
        assert_eq!(matching("^orders.*$", &topics), ["orders", "orders-2"]);
        assert_eq!(matching("(?i)ORDERS", &topics), ["orders"]);
        assert_eq!(matching("", &topics), [""; 0]);
        assert_eq!(matching(r"[[:alpha:]]{1}", &topics), ["o"]);
    }

    #[test]
    fn an_invalid_expression_is_rejected_with_a_reason() {
        for expression in ["[", "a)|(b", "*", r"(?=a)", r"\1", "a{2,1}"] {
            let error = TopicPattern::parse(expression).unwrap_err().to_string();
            assert!(error.starts_with(&format!("SubscribedTopicRegex `{expression}` is no ")));
        }
        assert_eq!(
            TopicPattern::parse("[a").unwrap_err().to_string(),
            "SubscribedTopicRegex `[a` is no regular expression: unclosed character class"
        );
    }

    #[test]
    fn an_oversized_expression_is_rejected() {
        assert!(TopicPattern::parse(&"a".repeat(4_000)).is_ok());
        assert!(TopicPattern::parse(&"a|".repeat(EXPRESSION_BYTES_MAX)).is_err());
        assert!(TopicPattern::parse("(a{100}){200}").is_err(), "not even a medium one");
        assert!(TopicPattern::parse("((a{1000}){1000}){1000}").is_err());
        assert!(TopicPattern::parse(&"(".repeat(EXPRESSION_BYTES_MAX)).is_err());
    }
}
