//! Counts a group's subscribers, so that a member joins or leaves without a pass over all the others.

use headwater_protocol::messages::consumer_group_records::ConsumerGroupMemberMetadataValue;
use headwater_protocol::wire::Str;
use std::collections::BTreeMap;

/// Member counts: in total, per topic and per regex. No entry is zero.
#[derive(Clone, Debug, Default)]
pub(super) struct Subscriptions {
    pub members: usize,
    pub names: BTreeMap<Str, usize>,
    pub expressions: BTreeMap<Str, usize>,
}

impl Subscriptions {
    /// Adds a member with `change` 1, or removes it with -1. Returns whether an entry has appeared or disappeared.
    pub fn count(&mut self, member: &ConsumerGroupMemberMetadataValue, change: isize) -> bool {
        let entries = self.names.len() + self.expressions.len();
        self.members = self.members.saturating_add_signed(change);
        for name in &member.subscribed_topic_names {
            count(&mut self.names, name, change);
        }
        if let Some(regex) = member.subscribed_topic_regex.as_ref().filter(|it| !it.is_empty()) {
            count(&mut self.expressions, regex, change);
        }
        entries != self.names.len() + self.expressions.len()
    }
}

fn count(counts: &mut BTreeMap<Str, usize>, key: &Str, change: isize) {
    let count = counts.entry(key.clone()).or_default();
    *count = count.saturating_add_signed(change);
    if *count == 0 {
        counts.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumer::{ConsumerGroup, target_value};
    use headwater_protocol::messages::consumer_group_records::ConsumerGroupRegularExpressionValue;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn scanned_topics(group: &ConsumerGroup) -> BTreeSet<Str> {
        group.members().flat_map(|(_, _, it)| group.topics_of(it)).cloned().collect()
    }

    proptest! {
        #[test]
        fn the_counts_equal_a_pass_over_the_members_after_any_records(
            steps in prop::collection::vec((0..3, any::<bool>(), "[a-d]", "[xy]?", prop::collection::vec("[r-u]", 0..3)), 1..80),
        ) {
            let mut group = ConsumerGroup::default();
            for (kind, has_value, id, regex, topics) in steps {
                let topics: Vec<Str> = topics.into_iter().map(Str::from).collect();
                let before = scanned_topics(&group);
                group.transient.topics_hash = Some(1);
                if kind == 0 {
                    group.put_target(&id.into(), has_value.then(|| target_value(&BTreeSet::new())));
                } else if kind == 1 && !regex.is_empty() {
                    let value = ConsumerGroupRegularExpressionValue { topics, ..Default::default() };
                    group.put_resolved(&regex.into(), has_value.then_some(value));
                } else {
                    let value = ConsumerGroupMemberMetadataValue {
                        subscribed_topic_names: topics,
                        subscribed_topic_regex: Some(regex.into()),
                        ..Default::default()
                    };
                    group.put_member(&id.into(), has_value.then_some(value));
                }
                let after = scanned_topics(&group);
                prop_assert!(group.topics().into_iter().eq(&after));
                prop_assert!(before == after || group.transient.topics_hash.is_none());
                prop_assert_eq!(group.is_subscribed_to("r"), after.contains("r"));
                prop_assert_eq!(group.members_count(), group.members().count());
                prop_assert_eq!(group.has_targets(), group.members().any(|(_, it, _)| it.has_target()));
            }
        }
    }
}
