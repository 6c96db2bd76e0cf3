//! The part of the image that describes tiered storage.

use super::Image;
use crate::extension::{Record, TierDeletion, TierTopic};
use headwater_types::{TopicId, Uuid};
use rpds::RedBlackTreeMapSync;
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Tiers {
    /// The tiered topics by topic id. Each of them also exists in the image.
    pub topics: RedBlackTreeMapSync<TopicId, Arc<TierTopic>>,
    /// The remote data that awaits deletion, by tier id.
    pub deletions: RedBlackTreeMapSync<Uuid, TierDeletion>,
}

impl Tiers {
    pub fn to_records(&self) -> impl Iterator<Item = Record> {
        let topics = self.topics.values().map(|topic| Record::TierTopic(TierTopic::clone(topic)));
        topics.chain(self.deletions.values().cloned().map(Record::TierDeletion))
    }
}

#[doc(hidden)]
impl Image {
    /// A topic's tiered storage entry; `None` if the topic is not tiered.
    pub fn tier_topic(&self, topic: TopicId) -> Option<&Arc<TierTopic>> {
        self.extensions.tiers.topics.get(&topic)
    }

    /// All tiered topics, sorted by topic id.
    pub fn tier_topics(&self) -> impl Iterator<Item = &Arc<TierTopic>> {
        self.extensions.tiers.topics.values()
    }

    /// The pending deletions of tiered storage data, sorted by tier id.
    pub fn tier_deletions(&self) -> impl Iterator<Item = &TierDeletion> {
        self.extensions.tiers.deletions.values()
    }

    /// The same image without the pending deletions, so that their data stays in the store.
    pub fn without_tier_deletions(&self) -> Self {
        let mut image = self.clone();
        image.extensions.tiers.deletions = RedBlackTreeMapSync::default();
        image
    }
}
