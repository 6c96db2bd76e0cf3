//! The balancer's durable state: its running moves, the pinned partitions, and whether it is on by default.

use super::{ConfigResource, ConfigResourceKind, Image, PartitionImage};
use crate::extension::Record;
use crate::record::{ConfigRecord, Kind};
use headwater_types::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use std::collections::BTreeSet;

/// The setting that turns the balancer on or off.
pub(crate) const BALANCER_ENABLE: &str = "confluent.balancer.enable";

/// The broker resource with the defaults that the cluster was created with. No request can name it, because it is not a
/// broker id. Earlier releases keep it too, so it needs no `headwater.version`.
const INITIAL_DEFAULTS: &str = "initial-defaults";

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Marks {
    /// Each of these partitions is being reassigned.
    moves: RedBlackTreeSetSync<TopicPartition>,
    /// No set is empty.
    pins: RedBlackTreeMapSync<TopicId, BTreeSet<PartitionIndex>>,
}

impl Marks {
    pub fn mark_move(&mut self, partition: TopicPartition, is_set: bool) {
        if is_set {
            self.moves.insert_mut(partition);
        } else if self.moves.contains(&partition) {
            self.moves.remove_mut(&partition);
        }
    }

    pub fn pin(&mut self, topic: TopicId, partitions: Vec<PartitionIndex>, is_set: bool) {
        let mut pins = self.pins.get(&topic).cloned().unwrap_or_default();
        for index in partitions {
            if is_set {
                pins.insert(index);
            } else {
                pins.remove(&index);
            }
        }
        if pins.is_empty() {
            self.pins.remove_mut(&topic);
        } else {
            self.pins.insert_mut(topic, pins);
        }
    }

    pub fn remove_topic(&mut self, topic: TopicId) {
        self.pins.remove_mut(&topic);
        for partition in self.moves.clone().iter().filter(|one| one.topic == topic) {
            self.moves.remove_mut(partition);
        }
    }

    pub fn to_records(&self) -> impl Iterator<Item = Record> {
        let moves =
            self.moves.iter().map(|&partition| Record::MoveMark { partition, is_set: true });
        moves.chain(self.pins.iter().map(|(&topic, pins)| Record::Pins {
            topic,
            partitions: pins.iter().copied().collect(),
            is_set: true,
        }))
    }
}

impl PartitionImage {
    /// The new replicas that are still copying from the leader. Without a leader there are none.
    #[doc(hidden)]
    pub fn copying_replicas(&self) -> impl Iterator<Item = BrokerId> {
        self.adding_replicas
            .iter()
            .copied()
            .filter(|id| self.leader.is_some() && !self.isr.contains(id))
    }
}

#[doc(hidden)]
impl Image {
    /// The running reassignments that the balancer has started.
    pub fn automatic_moves(&self) -> impl Iterator<Item = (TopicPartition, &PartitionImage)> {
        let marked = self.extensions.balancer.moves.iter();
        marked.filter_map(|&id| Some((id, self.topic(id.topic)?.partition(id.partition)?)))
    }

    /// Whether the balancer is moving this partition.
    pub fn is_automatic_move(&self, partition: TopicPartition) -> bool {
        self.extensions.balancer.moves.contains(&partition)
    }

    /// Whether an operator has chosen this partition's replicas.
    pub fn is_pinned(&self, id: TopicPartition) -> bool {
        self.extensions.balancer.pins.get(&id.topic).is_some_and(|all| all.contains(&id.partition))
    }

    /// Whether the cluster was created with the balancer on by default.
    pub fn balances_by_default(&self) -> bool {
        let resource =
            ConfigResource { kind: ConfigResourceKind::Broker, name: INITIAL_DEFAULTS.into() };
        self.configs(&resource).is_some_and(|all| all.contains_key(BALANCER_ENABLE))
    }

    /// The record that makes [`Image::balances_by_default`] true.
    pub(crate) fn balancer_default_record() -> Kind {
        Kind::Config(ConfigRecord {
            resource_type: ConfigResourceKind::Broker.code().into(),
            topic_id: None,
            resource_name: INITIAL_DEFAULTS.to_owned(),
            name: BALANCER_ENABLE.to_owned(),
            value: Some(true.to_string()),
        })
    }
}
