//! The rules for topic names, and which topics are internal.

use headwater_types::topics::{INTERNAL_TOPICS, NAME_CHARS_MAX};

/// The metadata log's name; no topic may take it.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// Whether a topic name is legal in Kafka: 1 to 249 characters, each an ASCII letter, a digit, `.`, `_` or `-`. The
/// names `.` and `..` are not allowed.
pub fn is_valid_topic_name(name: &str) -> bool {
    (1..=NAME_CHARS_MAX).contains(&name.len())
        && name != "."
        && name != ".."
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Whether a topic is internal: clients may read it but not write to it.
pub fn is_internal(name: &str) -> bool {
    INTERNAL_TOPICS.contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_kafkas_rule() {
        for good in ["a", "A-b_c.9", "...", &"x".repeat(249)] {
            assert!(is_valid_topic_name(good), "{good}");
        }
        for bad in ["", ".", "..", "a/b", "a b", "é", "a\0", &"x".repeat(250)] {
            assert!(!is_valid_topic_name(bad), "{bad}");
        }
    }
}
