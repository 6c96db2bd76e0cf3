//! The image: all of a cluster's metadata at one position of the metadata log.
//!
//! It is immutable and shares its structure with its predecessors, so a copy costs a few pointers and a reader may keep
//! one indefinitely. An [`ImageBuilder`] builds a new one from records alone. This module makes no decisions.

mod apply;
mod balancer;
mod broker;
mod configs;
mod controller_state;
mod deleted;
mod delta;
mod export;
mod extensions;
mod full;
mod member;
mod mirrors;
mod partition_record;
mod tiers;
mod topic;

pub use apply::{ApplyError, ImageBuilder, apply};
pub(crate) use balancer::{BALANCER_ENABLE, EMPTIED_BROKERS, MAINTENANCE_BROKERS};
pub use broker::{BrokerImage, Endpoint, FeatureRange, SecurityProtocol};
pub use configs::{ConfigResource, ConfigResourceKind, Configs};
pub use delta::{Changes, Delta, TopicChange, delta};
pub use member::{MemberImage, Vote};
pub use topic::{MIN_IN_SYNC_UNSET, PartitionImage, TopicImage, default_min_in_sync};

use deleted::DeletedTopics;
use headwater_types::{BrokerId, EndOffset, LeaderEpoch, TopicId};
use rpds::RedBlackTreeMapSync;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The metadata log position up to which an image has applied records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The offset after the last applied entry; 0 for an empty image.
    pub end: EndOffset,
    /// The leader epoch of the last applied entry.
    pub epoch: LeaderEpoch,
}

/// A cluster's metadata as of one position in the metadata log.
///
/// ```
/// use headwater_metadata::image::Image;
///
/// let image = Image::default();
/// assert!(image.topic_named("orders").is_none());
/// assert_eq!(image.topic_count(), 0);
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Image {
    position: Position,
    cluster_id: Option<Arc<str>>,
    features: RedBlackTreeMapSync<Arc<str>, i16>,
    brokers: RedBlackTreeMapSync<BrokerId, Arc<BrokerImage>>,
    members: RedBlackTreeMapSync<BrokerId, MemberImage>,
    topics: RedBlackTreeMapSync<TopicId, Arc<TopicImage>>,
    topic_ids: RedBlackTreeMapSync<Arc<str>, TopicId>,
    deleted_topics: DeletedTopics,
    /// The topic names that contain `.` or `_`, keyed by the name with each `.` replaced by `_`. Topics with the same
    /// key have colliding metric names, so they can coexist only if one request created them together.
    normalized_names: RedBlackTreeMapSync<Arc<str>, Arc<BTreeSet<Arc<str>>>>,
    /// The configs of all resources except topics, whose configs are in [`TopicImage::configs`].
    configs: configs::ByResource,
    /// The total number of partitions of all topics.
    partition_count: usize,
    next_producer_id: i64,
    last_broker_epoch: i64,
    extensions: extensions::Extensions,
}

impl Image {
    /// The metadata log position up to which this image has applied records.
    pub fn position(&self) -> Position {
        self.position
    }

    /// The cluster id, once the first leader has set it.
    pub fn cluster_id(&self) -> Option<&Arc<str>> {
        self.cluster_id.as_ref()
    }

    /// The finalised level of a feature; 0 where it is not finalised.
    pub fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// All finalised features by name.
    pub fn features(&self) -> impl Iterator<Item = (&Arc<str>, i16)> {
        self.features.iter().map(|(name, &level)| (name, level))
    }

    /// A broker's registration.
    pub fn broker(&self, id: BrokerId) -> Option<&Arc<BrokerImage>> {
        self.brokers.get(&id)
    }

    /// All registered brokers in id order, including fenced ones.
    pub fn brokers(&self) -> impl Iterator<Item = &Arc<BrokerImage>> {
        self.brokers.values()
    }

    /// How many brokers are registered.
    pub fn broker_count(&self) -> usize {
        self.brokers.size()
    }

    /// Whether a broker may lead and join ISRs: it is registered, not fenced, and not in controlled shutdown.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|broker| broker.is_active())
    }

    /// Looks up a member of the metadata quorum by node id.
    pub fn member(&self, node: BrokerId) -> Option<&MemberImage> {
        self.members.get(&node)
    }

    /// The members of the metadata quorum by node id. Empty if the cluster has only ever had one node.
    pub fn members(&self) -> impl Iterator<Item = &MemberImage> {
        self.members.values()
    }

    /// A topic by its id.
    pub fn topic(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.get(&id)
    }

    /// Whether the topic is known to have been deleted. False for a topic that is merely unknown. Only the last
    /// [`DELETED_TOPICS_KEPT`](crate::limits::DELETED_TOPICS_KEPT) deletions are remembered.
    pub fn was_deleted(&self, id: TopicId) -> bool {
        self.deleted_topics.contains(id)
    }

    /// A topic by its name.
    pub fn topic_named(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(self.topic_ids.get(name)?)
    }

    /// Looks up a topic's id by its name.
    pub fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.topic_ids.get(name).copied()
    }

    /// All topics, ordered by id.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.values()
    }

    /// All topics, sorted by name.
    pub fn topics_by_name(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topic_ids.values().filter_map(|id| self.topics.get(id))
    }

    /// The topics in name order, starting at `first` (inclusive).
    pub fn topics_by_name_from<'a>(
        &'a self,
        first: &'a str,
    ) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        self.topic_ids
            .range::<str, _>((std::ops::Bound::Included(first), std::ops::Bound::Unbounded))
            .filter_map(|(_, id)| self.topics.get(id))
    }

    /// How many topics there are.
    pub fn topic_count(&self) -> usize {
        self.topics.size()
    }

    /// The total partition count across all topics.
    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// A resource's config overrides; `None` if it has none.
    pub fn configs(&self, resource: &ConfigResource) -> Option<&Arc<Configs>> {
        match resource.kind {
            ConfigResourceKind::Topic => {
                let configs = &self.topic_named(&resource.name)?.configs;
                (!configs.is_empty()).then_some(configs)
            }
            _ => self.configs.0.get(resource),
        }
    }

    /// The config overrides of all resources except topics.
    pub fn config_resources(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<Configs>)> {
        self.configs.0.iter()
    }

    /// The first producer id that has not been allocated to a broker.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// The highest broker epoch assigned so far.
    pub fn last_broker_epoch(&self) -> i64 {
        self.last_broker_epoch
    }

    /// An existing topic whose name collides with `name` when `.` and `_` count as equal. A name without either never
    /// collides.
    pub fn colliding_topic(&self, name: &str) -> Option<&Arc<str>> {
        if !has_collision_chars(name) {
            return None;
        }
        self.normalized_names.get(normalize_name(name).as_str())?.first()
    }
}

/// Whether metrics of a topic may collide with those of another one (Kafka replaces `.` by `_`).
pub(crate) fn has_collision_chars(name: &str) -> bool {
    name.contains(['.', '_'])
}

/// Replaces `.` with `_`, so that colliding topic names compare equal.
pub(crate) fn normalize_name(name: &str) -> String {
    name.replace('.', "_")
}
