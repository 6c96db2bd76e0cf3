//! What a topic may be called, and which topics are the broker's own.

use crate::coordinators::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use headwater_metadata::decide::INTERNAL_TOPICS;
use headwater_metadata::limits::TOPIC_NAME_CHARS_MAX;

/// The metadata log's name; no topic may take it.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// Whether a name follows Kafka's rule: 1 to 249 of letters, digits, `.`, `_`, `-`, and neither
/// `.` nor `..`.
pub fn is_valid_topic_name(name: &str) -> bool {
    (1..=TOPIC_NAME_CHARS_MAX).contains(&name.len())
        && name != "."
        && name != ".."
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Whether a topic belongs to a coordinator that is not built yet, that of share groups. As a
/// plain topic it would delete the coordinator's state after `retention.ms`, so nobody may create it.
pub fn awaits_coordinator(name: &str) -> bool {
    is_internal(name) && ![OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&name)
}

/// Whether a topic is one of the broker's own: clients read it but do not write.
pub fn is_internal(name: &str) -> bool {
    INTERNAL_TOPICS.contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_topics_of_missing_coordinators_are_kept_free() {
        assert!(!awaits_coordinator("__transaction_state"));
        assert!(awaits_coordinator("__share_group_state"));
        assert!(!awaits_coordinator("__consumer_offsets"));
        assert!(!awaits_coordinator("__transaction_states"));
    }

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
