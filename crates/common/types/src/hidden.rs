//! The names that stand for topics which a caller may not describe.
//!
//! A list of the whole cluster keeps such a topic under an alias, because a shorter list would look complete.

use crate::TopicId;
use crate::topics::NAME_CHARS_MAX;

/// Stands for a topic whose id is unknown.
pub const NAMELESS: &str = "[hidden]";

const ALIAS_PREFIX: &str = "[hidden:";

/// The alias of a topic. All brokers give the same one, and no topic can have it as its name.
pub fn alias(id: TopicId) -> String {
    format!("{ALIAS_PREFIX}{id}]")
}

/// The id in an alias, or `None` for any other name.
pub fn id_of_alias(name: &str) -> Option<TopicId> {
    name.strip_prefix(ALIAS_PREFIX)?.strip_suffix(']')?.parse().ok()
}

/// Whether a name stands for a hidden topic.
pub fn is_alias(name: &str) -> bool {
    name == NAMELESS || name.starts_with(ALIAS_PREFIX)
}

/// Replaces the names of topics in a text, also within `TOPIC-0` or `TOPIC-value`. `shown` gives the name to show for a
/// topic, and `None` for any other word. The longest name counts, so `orders-eu` stays if only `orders` is hidden.
pub fn redact(text: &str, shown: impl Fn(&str) -> Option<String>) -> String {
    let (mut redacted, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(first) = rest.chars().next() {
        let topic = ends_of_names(rest).find_map(|end| Some((end, shown(rest.get(..end)?)?)));
        let word_end = rest.find(|it: char| !it.is_ascii_alphanumeric()).unwrap_or(rest.len());
        let end = topic.as_ref().map_or(word_end.max(first.len_utf8()), |(end, _)| *end);
        let (head, tail) = rest.split_at(end);
        redacted.push_str(topic.as_ref().map_or(head, |(_, name)| name));
        rest = tail;
    }
    redacted
}

/// The positions at which a topic's name at the start of `text` could end, the last one first.
fn ends_of_names(text: &str) -> impl Iterator<Item = usize> {
    let is_legal = |it: &u8| it.is_ascii_alphanumeric() || b"._-".contains(it);
    let length = text.bytes().take(NAME_CHARS_MAX).take_while(is_legal).count();
    (1..=length)
        .rev()
        .filter(|&end| !text.as_bytes().get(end).is_some_and(u8::is_ascii_alphanumeric))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Uuid;

    #[test]
    fn an_alias_has_the_topics_id() {
        let id = Uuid([7; 16]);
        assert_eq!(id_of_alias(&alias(id)), Some(id));
        assert_eq!((id_of_alias("orders"), id_of_alias(NAMELESS)), (None, None));
        assert!(is_alias(&alias(id)) && is_alias(NAMELESS) && !is_alias("hidden"));
    }

    #[test]
    fn only_the_names_of_hidden_topics_are_replaced() {
        let shown = |name: &str| match name {
            "pay" | "_hr.a" => Some("?".to_owned()),
            "pay-eu" => Some(name.to_owned()),
            _ => None,
        };
        for (text, redacted) in [
            ("pay", "?"),
            ("Topic 'pay' has failed: pay-0, pay.", "Topic '?' has failed: ?-0, ?."),
            ("/data/pay-12/x.log of __diverged.pay.3", "/data/?-12/x.log of __diverged.?.3"),
            ("pay-eu-0, payment, repay and päy", "pay-eu-0, payment, repay and päy"),
            ("«_hr.a-value»", "«?-value»"),
            ("", ""),
        ] {
            assert_eq!(redact(text, shown), redacted);
        }
    }
}
