//! The part of the image that describes tiered storage.

use super::Image;
use crate::extension::{Record, TierDeletion, TierPartition, TierStore, TierTopic};
use headwater_types::{PartitionIndex, TopicId, TopicPartition, Uuid};
use rpds::RedBlackTreeMapSync;
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Tiers {
    /// The tiered topics by topic id. Each of them also exists in the image.
    pub topics: RedBlackTreeMapSync<TopicId, Arc<TierTopic>>,
    /// The remote data that awaits deletion, by tier id.
    pub deletions: RedBlackTreeMapSync<Uuid, TierDeletion>,
    pub store: Option<TierStore>,
    /// The partitions of `topics` that have a recorded event.
    pub partitions: RedBlackTreeMapSync<TopicPartition, TierPartition>,
}

impl Tiers {
    pub fn remove_topic(&mut self, topic: TopicId) {
        self.topics.remove_mut(&topic);
        let key = |index| TopicPartition { topic, partition: PartitionIndex(index) };
        for (key, _) in self.partitions.clone().range(key(0)..=key(i32::MAX)) {
            self.partitions.remove_mut(key);
        }
    }

    pub fn to_records(&self) -> impl Iterator<Item = Record> {
        let topics = self.topics.values().map(|topic| Record::TierTopic(TierTopic::clone(topic)));
        let partitions = self.partitions.iter().map(|(key, one)| Record::TierPartition(*key, *one));
        topics
            .chain(self.deletions.values().cloned().map(Record::TierDeletion))
            .chain(self.store.map(Record::TierStore))
            .chain(partitions)
    }
}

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

    /// The cluster's store. `None` until a cluster that supports `version::RECOVERY` has needed one.
    pub fn tier_store(&self) -> Option<TierStore> {
        self.extensions.tiers.store
    }

    /// The recorded events of a tiered partition.
    pub fn tier_partition(&self, partition: TopicPartition) -> TierPartition {
        self.extensions.tiers.partitions.get(&partition).copied().unwrap_or_default()
    }

    /// The same image without the pending deletions, so that their data stays in the store.
    pub fn without_tier_deletions(&self) -> Self {
        let mut image = self.clone();
        image.extensions.tiers.deletions = RedBlackTreeMapSync::default();
        image
    }
}
