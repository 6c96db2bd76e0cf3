//! The names under which a request's sender sees topics. No response names a topic that the sender may not describe.
//!
//! A list of topics leaves such a topic out, as in Kafka. A list of the cluster's replicas, moves or mirrored topics keeps
//! it under an alias, because an operator takes an empty list for finished work.

use crate::authorizer::{Operation, Resource};
use crate::call::Call;
use headwater_protocol::wire::Str;
use headwater_types::{TopicId, hidden};

impl Call<'_> {
    /// Whether the sender may describe a topic, which need not exist. It writes nothing to the audit log.
    pub(crate) fn may_describe(&self, topic: &str) -> bool {
        self.would_allow(Operation::Describe, Resource::Topic(topic))
    }

    /// The name or the alias of the topic with this id.
    pub(crate) fn shown_topic(&self, name: &str, id: TopicId) -> Str {
        if self.may_describe(name) { name.into() } else { hidden::alias(id).into() }
    }

    /// The same for a topic that may not exist in this cluster.
    pub(crate) fn shown_name(&self, name: &str) -> Str {
        match self.view.image.topic_id(name) {
            Some(id) => self.shown_topic(name, id),
            None if self.may_describe(name) => name.into(),
            None => Str::from_static(hidden::NAMELESS),
        }
    }

    /// A text with aliases for this cluster's hidden topics.
    pub(crate) fn shown_text(&self, text: &str) -> Str {
        let shown = |name: &str| {
            self.view.image.topic_id(name).map(|id| self.shown_topic(name, id).to_string())
        };
        hidden::redact(text, shown).into()
    }

    /// The topic that a request names by its alias, or by a name that the sender may describe.
    pub(crate) fn requested_topic_id(&self, name: &str) -> Option<TopicId> {
        match hidden::id_of_alias(name) {
            Some(id) => Some(id),
            None if self.may_describe(name) => self.view.image.topic_id(name),
            None => None,
        }
    }
}
