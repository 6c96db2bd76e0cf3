//! The resources that follow the ACLs of a topic: its records under another name, and its subjects.

use super::{Acl, Operation, Resource, ResourceType};

const DEAD_LETTERS: &str = ".iceberg-dlq";
/// No topic's name has the first character, so no ACL for a prefix of topics matches by accident.
const DELETED: &str = "@deleted:";
/// No client has this principal.
const MARKER: &str = "Headwater:recreated";
/// Nor this one.
const EARLY_MARKER: &str = "Headwater:awaits-topic";
/// No topic has a longer name. The limit bounds the checks for a name that repeats the suffix.
const TOPIC_BYTES_MAX: usize = 249;

/// The topic of the records that do not fit the Iceberg table of `topic`.
pub fn dead_letters_of(topic: &str) -> String {
    format!("{topic}{DEAD_LETTERS}")
}

/// The inverse of [`dead_letters_of`].
#[inline]
pub fn topic_of_dead_letters(name: &str) -> Option<&str> {
    name.strip_suffix(DEAD_LETTERS)
        .filter(|topic| !topic.is_empty() && name.len() <= TOPIC_BYTES_MAX)
}

/// The topic resource that stands for the rows of earlier topics of this name.
pub fn deleted_rows_of(topic: &str) -> String {
    format!("{DELETED}{topic}")
}

/// The entry which says that a topic of dead letters is older than its table's topic. It is an ACL so that the services
/// learn it with the others, and it matches no client.
pub fn mark_of(dead_letters: &str) -> Option<Acl> {
    entry(MARKER, dead_letters)
}

/// The entry which says that a topic of dead letters was created while its table's topic did not exist.
pub fn early_mark_of(dead_letters: &str) -> Option<Acl> {
    entry(EARLY_MARKER, dead_letters)
}

/// Whether an ACL is one of those two entries.
pub(super) fn is_mark(acl: &Acl) -> bool {
    [MARKER, EARLY_MARKER].contains(&acl.principal()) && acl.resource().name.starts_with(DELETED)
}

fn entry(principal: &str, dead_letters: &str) -> Option<Acl> {
    topic_of_dead_letters(dead_letters)?;
    let name = deleted_rows_of(dead_letters);
    Acl::deny(principal, Operation::Read, Resource::literal(ResourceType::Topic, &name)).ok()
}

/// The inverse of [`deleted_rows_of`].
pub(super) fn topic_of_deleted_rows(name: &str) -> Option<&str> {
    name.strip_prefix(DELETED)
}

/// The subject without its context, and without its last hyphen and what follows. That fits `TOPIC-key`, `TOPIC-value`
/// and `TOPIC-RECORD`, because a record's name has no hyphen. Any other subject counts as a topic of its own name.
pub fn topic_of_subject(mut subject: &str) -> &str {
    // The registry reads `:.::.b:x` as `:.b:x`, and `:.b` as `:.b:`. All spellings of a subject must give one topic.
    while let Some(rest) = subject.strip_prefix(":.") {
        subject = rest.split_once(':').map_or("", |(_, name)| name);
    }
    subject.rsplit_once('-').map_or(subject, |(topic, _)| topic)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_follows_its_topic() {
        for (subject, topic) in [
            ("orders-value", "orders"),
            ("shop-orders-key", "shop-orders"),
            ("orders-value-value", "orders-value"),
            ("orders-com.example.Order", "orders"),
            (":.eu-west:orders-value", "orders"),
            (":.eu-west:orders", "orders"),
            (":.::.b:orders-value", "orders"),
            (":.::.::.b:orders-value", "orders"),
            (":.eu-west", ""),
            (":a:orders-value", ":a:orders"),
            ("com.example.Order", "com.example.Order"),
        ] {
            assert_eq!(topic_of_subject(subject), topic);
        }
    }
}
