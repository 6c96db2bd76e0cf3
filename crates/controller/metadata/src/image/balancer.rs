//! The balancer's durable state: its running moves, the pinned partitions, the topics that grow, the excluded brokers,
//! and whether it is on by default.

use super::{ConfigResource, ConfigResourceKind, Image, PartitionImage, TopicImage};
use crate::extension::Record;
use crate::record::{ConfigRecord, Kind};
use headwater_types::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use std::collections::BTreeSet;

/// The setting that turns the balancer on or off.
pub(crate) const BALANCER_ENABLE: &str = "confluent.balancer.enable";

/// The settings that list the brokers which get no new replicas.
pub(crate) const EMPTIED_BROKERS: &str = "balancer.emptied.brokers";
pub(crate) const MAINTENANCE_BROKERS: &str = "balancer.maintenance.brokers";

/// The broker resource with the defaults that the cluster was created with. No request can name it, because it is not a
/// broker id. Earlier releases keep it too, so it needs no `headwater.version`.
const INITIAL_DEFAULTS: &str = "initial-defaults";

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Marks {
    /// Each of these partitions is being reassigned.
    moves: RedBlackTreeSetSync<TopicPartition>,
    /// No set is empty.
    pins: RedBlackTreeMapSync<TopicId, BTreeSet<PartitionIndex>>,
    /// The operator's placement of each pinned partition that healing has moved away from it.
    placements: RedBlackTreeMapSync<TopicPartition, Vec<BrokerId>>,
    /// The topics that took the default replication factor while the cluster had too few brokers.
    growing: RedBlackTreeSetSync<TopicId>,
}

impl Marks {
    pub fn mark_move(&mut self, partition: TopicPartition, is_set: bool) {
        if is_set {
            self.moves.insert_mut(partition);
        } else if self.moves.contains(&partition) {
            self.moves.remove_mut(&partition);
        }
    }

    /// Records a placement, or forgets it if `replicas` is empty.
    pub fn place(&mut self, partition: TopicPartition, replicas: Vec<BrokerId>) {
        if replicas.is_empty() {
            self.placements.remove_mut(&partition);
        } else {
            self.placements.insert_mut(partition, replicas);
        }
    }

    /// Notes that no reassignment of a partition runs, and that it has these replicas.
    pub fn end_move(&mut self, partition: TopicPartition, replicas: &[BrokerId]) {
        self.mark_move(partition, false);
        if self.placements.get(&partition).is_some_and(|placement| placement == replicas) {
            self.placements.remove_mut(&partition);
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

    pub fn mark_growth(&mut self, topic: TopicId, is_set: bool) {
        if is_set {
            self.growing.insert_mut(topic);
        } else {
            self.growing.remove_mut(&topic);
        }
    }

    pub fn remove_topic(&mut self, topic: TopicId) {
        self.mark_growth(topic, false);
        self.pins.remove_mut(&topic);
        for partition in self.moves.clone().iter().filter(|one| one.topic == topic) {
            self.moves.remove_mut(partition);
        }
        for partition in self.placements.clone().keys().filter(|one| one.topic == topic) {
            self.placements.remove_mut(partition);
        }
    }

    pub fn to_records(&self) -> impl Iterator<Item = Record> {
        let moves =
            self.moves.iter().map(|&partition| Record::MoveMark { partition, is_set: true });
        let placements = self.placements.iter();
        let placements = placements
            .map(|(&partition, ids)| Record::Placement { partition, replicas: ids.clone() });
        let growing = self.growing.iter().map(|&topic| Record::GrowthMark { topic, is_set: true });
        moves.chain(placements).chain(growing).chain(self.pins.iter().map(|(&topic, pins)| {
            Record::Pins { topic, partitions: pins.iter().copied().collect(), is_set: true }
        }))
    }
}

impl PartitionImage {
    /// The new replicas that are still copying from the leader. Without a leader there are none.
    pub fn copying_replicas(&self) -> impl Iterator<Item = BrokerId> {
        self.adding_replicas
            .iter()
            .copied()
            .filter(|id| self.leader.is_some() && !self.isr.contains(id))
    }
}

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

    /// The topics that gain replicas as brokers join. Some may have all their replicas already.
    pub fn growing_topics(&self) -> impl Iterator<Item = &TopicImage> {
        self.extensions.balancer.growing.iter().filter_map(|&id| self.topic(id)).map(|it| &**it)
    }

    /// Whether a topic is one of [`Image::growing_topics`].
    pub fn is_growing(&self, topic: TopicId) -> bool {
        self.extensions.balancer.growing.contains(&topic)
    }

    /// Whether an operator has chosen this partition's replicas.
    pub fn is_pinned(&self, id: TopicPartition) -> bool {
        self.extensions.balancer.pins.get(&id.topic).is_some_and(|all| all.contains(&id.partition))
    }

    /// The replicas that a pinned partition had before it was healed, until it has returned to them.
    pub fn placement(&self, id: TopicPartition) -> Option<&[BrokerId]> {
        self.extensions.balancer.placements.get(&id).map(Vec::as_slice)
    }

    /// The brokers that a cluster-wide setting lists.
    pub(crate) fn listed_brokers(&self, setting: &str) -> impl Iterator<Item = BrokerId> {
        let list = self.configs(&ConfigResource::all_brokers()).and_then(|all| all.get(setting));
        let ids = list.into_iter().flat_map(|list| list.split(','));
        ids.filter_map(|id| id.trim().parse().ok().map(BrokerId))
    }

    /// Whether a broker was emptied, or is in maintenance.
    pub(crate) fn is_excluded(&self, broker: BrokerId) -> bool {
        let lists = [EMPTIED_BROKERS, MAINTENANCE_BROKERS];
        lists.into_iter().any(|setting| self.listed_brokers(setting).any(|id| id == broker))
    }

    /// Whether the balancer is turned off in the dynamic configs of a registered broker.
    pub fn has_broker_without_balancer(&self) -> bool {
        let overrides =
            self.brokers().filter_map(|one| self.configs(&ConfigResource::broker(one.id)));
        let mut values = overrides.filter_map(|all| all.get(BALANCER_ENABLE));
        values.any(|value| value.trim().eq_ignore_ascii_case("false"))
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
