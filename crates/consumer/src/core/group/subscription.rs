//! A consumer's subscription.

use crate::core::error::ConsumerError;
use headwater_client::{Cluster, MetadataRequestFor};
use regex::bytes::{Regex, RegexBuilder};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Topics, by name or by pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Topics {
    /// The topics with these names.
    Names(BTreeSet<Arc<str>>),
    /// All current and future topics that match, except internal ones.
    Pattern(Pattern),
}

/// A regular expression that matches whole topic names. The syntax is RE2's, without its rarest features.
#[derive(Clone, Debug)]
pub struct Pattern {
    text: String,
    regex: Regex,
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Pattern {}

impl Pattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// [`ConsumerError::Pattern`] if it is not a valid regular expression.
    pub fn new(text: impl Into<String>) -> Result<Self, ConsumerError> {
        let text = text.into();
        // Unicode support is not needed, because topic names are ASCII.
        let compile = |pattern: &str| {
            let built = RegexBuilder::new(pattern).unicode(false).build();
            built.map_err(|error| error.to_string())
        };
        // Compile the pattern without the anchors first, because an invalid one like `a)|(b` would become valid inside
        // the added parentheses.
        match compile(&text).and_then(|_| compile(&format!(r"\A(?:{text})\z"))) {
            Ok(regex) => Ok(Self { text, regex }),
            Err(reason) => Err(ConsumerError::Pattern { pattern: text, reason }),
        }
    }

    /// The expression.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether the whole name matches.
    pub fn matches(&self, topic: &str) -> bool {
        self.regex.is_match(topic.as_bytes())
    }
}

impl Topics {
    /// The subscribed topic names. A pattern is matched against the cached metadata.
    pub(crate) fn names(&self, cluster: &Cluster) -> BTreeSet<Arc<str>> {
        match self {
            Self::Names(names) => names.clone(),
            Self::Pattern(pattern) => {
                let matching = cluster
                    .topics()
                    .filter(|topic| !topic.internal && pattern.matches(topic.name.as_str()));
                matching.map(|topic| Arc::from(topic.name.as_str())).collect()
            }
        }
    }

    /// The metadata request that covers these topics.
    pub(crate) fn metadata(&self) -> MetadataRequestFor {
        match self {
            Self::Names(names) => {
                MetadataRequestFor::Topics(names.iter().map(|name| name.to_string()).collect())
            }
            Self::Pattern(_) => MetadataRequestFor::AllTopics,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names_only() {
        let pattern = Pattern::new("orders|bills-.*").unwrap();
        let matches = |name: &str| pattern.matches(name);
        assert!(matches("orders") && matches("bills-2026"));
        assert!(!matches("orders-old") && !matches("my-orders"));
    }

    #[test]
    fn an_invalid_pattern_is_rejected() {
        for text in ["(", "a)|(b", "[z-a]"] {
            let error = Pattern::new(text).unwrap_err();
            assert!(matches!(error, ConsumerError::Pattern { .. }), "{text}");
        }
    }
}
