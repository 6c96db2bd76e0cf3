//! The client's cached metadata. It is an immutable snapshot that each response replaces, so any number of tasks may
//! read it.
//!
//! Leaders carry epochs. A response from a lagging broker never overwrites a newer leader, and a leader hint in a
//! Produce or Fetch response (KIP-951) applies only if it is newer.

use super::coordinator::FoundCoordinator;
use super::expiring::Expiring;
use super::limits::KEYS_PER_REQUEST_MAX;
use super::route::{Destination, Route, Unroutable};
use headwater_protocol::messages::metadata::{
    MetadataResponse, MetadataResponsePartition, MetadataResponseTopic,
};
use headwater_types::{BrokerId, ErrorCode, LeaderEpoch, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Where a broker listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerAddress {
    /// Its id.
    pub id: BrokerId,
    /// Host name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
    /// Its rack, if it has one.
    pub rack: Option<String>,
}

/// A topic as one Metadata response described it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// The topic id, or zero if the broker sends none.
    pub id: TopicId,
    /// Whether it is an internal topic, e.g. `__consumer_offsets`.
    pub internal: bool,
    /// Its partitions, by index.
    pub partitions: BTreeMap<i32, Partition>,
}

/// A partition as one Metadata response described it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The partition index.
    pub index: i32,
    /// Its leader, if it has one.
    pub leader: Option<BrokerId>,
    /// The leader epoch, or [`LeaderEpoch::NONE`] if the broker sends none.
    pub leader_epoch: LeaderEpoch,
    /// The replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas (ISR).
    pub in_sync: Vec<BrokerId>,
    /// The offline replicas.
    pub offline: Vec<BrokerId>,
}

/// A newer leader from a Produce or Fetch response (KIP-951).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderHint {
    /// The topic's name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The partition's new leader.
    pub leader: BrokerId,
    /// The epoch of that leader.
    pub epoch: LeaderEpoch,
    /// The leader's address, if the response includes it.
    pub address: Option<BrokerAddress>,
}

/// Cached metadata: the brokers, the controller and the requested topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    cluster_id: Option<String>,
    controller: Option<BrokerId>,
    brokers: BTreeMap<BrokerId, Arc<BrokerAddress>>,
    topics: BTreeMap<String, Arc<Topic>>,
    names: BTreeMap<TopicId, String>,
    /// Topics whose last response was an error, e.g. UNKNOWN_TOPIC_OR_PARTITION.
    topic_errors: Expiring<i16>,
    /// The name at which the next sweep of the topics starts.
    sweep_from: String,
    /// The coordinator of each group that was looked up, or the lookup's error code.
    coordinators: Expiring<Result<BrokerId, i16>>,
}

impl Cluster {
    /// The cluster's id.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// The broker that accepts requests for the controller.
    pub fn controller(&self) -> Option<BrokerId> {
        self.controller
    }

    /// All brokers, sorted by id.
    pub fn brokers(&self) -> impl ExactSizeIterator<Item = &Arc<BrokerAddress>> {
        self.brokers.values()
    }

    /// Where a broker listens.
    pub fn broker(&self, id: BrokerId) -> Option<&Arc<BrokerAddress>> {
        self.brokers.get(&id)
    }

    /// The cached metadata of all topics, sorted by name. Includes only existing topics that the client has requested.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &Arc<Topic>> {
        self.topics.values()
    }

    /// A topic's metadata, if it is cached.
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    /// Looks up a topic's name by its id.
    pub fn topic_name(&self, id: TopicId) -> Option<&str> {
        self.names.get(&id).map(String::as_str)
    }

    /// A topic's error code from the last response.
    pub fn topic_error(&self, name: &str) -> Option<i16> {
        self.topic_errors.get(name).copied()
    }

    /// A partition's leader and leader epoch.
    pub fn leader(&self, topic: &str, partition: i32) -> Option<(BrokerId, LeaderEpoch)> {
        let partition = self.topics.get(topic)?.partitions.get(&partition)?;
        partition.leader.map(|leader| (leader, partition.leader_epoch))
    }

    /// A group's coordinator, if it has been looked up.
    pub fn coordinator(&self, group: &str) -> Option<BrokerId> {
        self.coordinators.get(group).and_then(|outcome| outcome.as_ref().ok()).copied()
    }

    /// Resolves a destination, such as a partition's leader, to a broker, using the cached metadata.
    ///
    /// # Errors
    /// If the cached metadata has no broker for the destination. A metadata refresh may fix any of these errors.
    pub fn route(&self, destination: &Destination) -> Result<Route, Unroutable> {
        match destination {
            Destination::AnyBroker => Ok(Route::AnyBroker),
            Destination::Controller => self
                .controller
                .and_then(|id| self.route_if_known(id))
                .ok_or(Unroutable::NoController),
            Destination::Broker(id) => {
                self.route_if_known(*id).ok_or(Unroutable::UnknownBroker { broker: *id })
            }
            Destination::Leader { topic, partition } => {
                let unknown_topic = || Unroutable::UnknownTopic { topic: topic.clone() };
                let found = self.topics.get(topic).ok_or_else(unknown_topic)?;
                let (topic, partition) = (topic.clone(), *partition);
                match found.partitions.get(&partition) {
                    None => Err(Unroutable::UnknownPartition { topic, partition }),
                    Some(Partition { leader, .. }) => leader
                        .and_then(|id| self.route_if_known(id))
                        .ok_or(Unroutable::NoLeader { topic, partition }),
                }
            }
            Destination::Coordinator { group } => {
                let code = self.coordinators.get(group).and_then(|outcome| outcome.err());
                let route = self.coordinator(group).and_then(|id| self.route_if_known(id));
                route.ok_or_else(|| Unroutable::NoCoordinator { group: group.clone(), code })
            }
        }
    }

    /// The route to a broker, or `None` if it has left the metadata. Requests for a departed leader, controller or
    /// coordinator then have no route until a successor is known.
    fn route_if_known(&self, broker: BrokerId) -> Option<Route> {
        self.brokers.contains_key(&broker).then_some(Route::Broker(broker))
    }

    /// The metadata after a response for all topics. Topics that the response lacks are removed.
    #[must_use]
    pub fn after_all_topics(&self, response: &MetadataResponse) -> Cluster {
        let mut next = self.with_brokers(response);
        let before = std::mem::take(&mut next.topics);
        next.names = BTreeMap::new();
        next.topic_errors.retain(|_| false);
        for topic in &response.topics {
            next.insert(topic, &before);
        }
        next
    }

    /// Returns a copy of the metadata, updated from a response that covers only some topics. The other topics are
    /// unchanged.
    #[must_use]
    pub fn after_some_topics(&self, response: &MetadataResponse) -> Cluster {
        let mut next = self.with_brokers(response);
        for topic in &response.topics {
            next.insert(topic, &self.topics);
        }
        next
    }

    /// Returns a copy of the metadata with only the `wanted` topics, or `None` if there is no topic to remove.
    #[must_use]
    pub fn with_topics_only(&self, wanted: &[String]) -> Option<Cluster> {
        let wanted: BTreeSet<&str> = wanted.iter().map(String::as_str).collect();
        let is_wanted = |name: &String| wanted.contains(name.as_str());
        if self.topics.keys().chain(self.topic_errors.keys()).all(is_wanted) {
            return None;
        }
        let mut next = self.clone();
        next.topics.retain(|name, _| is_wanted(name));
        next.names.retain(|_, name| is_wanted(name));
        next.topic_errors.retain(is_wanted);
        Some(next)
    }

    /// Returns a copy of the metadata with a leader hint applied, or `None` if the hint changes nothing.
    #[must_use]
    pub fn after_hint(&self, hint: &LeaderHint) -> Option<Cluster> {
        let topic = self.topics.get(&hint.topic)?;
        let partition = topic.partitions.get(&hint.partition)?;
        if hint.epoch <= partition.leader_epoch {
            return None;
        }
        if hint.address.is_none() && !self.brokers.contains_key(&hint.leader) {
            return None;
        }
        let mut next = self.clone();
        if let Some(address) = &hint.address {
            next.brokers.insert(address.id, Arc::new(address.clone()));
        }
        let mut topic = Topic::clone(topic);
        if let Some(partition) = topic.partitions.get_mut(&hint.partition) {
            partition.leader = Some(hint.leader);
            partition.leader_epoch = hint.epoch;
        }
        next.topics.insert(hint.topic.clone(), Arc::new(topic));
        Some(next)
    }

    /// Returns a copy of the metadata, updated with the results of FindCoordinator.
    #[must_use]
    pub(crate) fn after_coordinators(&self, found: Vec<FoundCoordinator>) -> Cluster {
        let mut next = self.clone();
        for FoundCoordinator { group, outcome } in found {
            let outcome = outcome.map(|address| {
                let known = next.brokers.get(&address.id);
                // Keep the cached broker entry if its address is unchanged. FindCoordinator reports no rack, so
                // replacing the entry would lose it.
                let same = known
                    .is_some_and(|known| known.host == address.host && known.port == address.port);
                let id = address.id;
                if !same {
                    next.brokers.insert(id, Arc::new(address));
                }
                id
            });
            next.coordinators.insert(group, outcome);
        }
        next
    }

    /// A copy of the metadata with the group's cached coordinator cleared, or `None` if none was cached. Use it when
    /// that broker returns NOT_COORDINATOR or is unreachable.
    #[must_use]
    pub fn without_coordinator(&self, group: &str) -> Option<Cluster> {
        self.coordinators.get(group).map(|_| {
            let mut next = self.clone();
            next.coordinators.remove(group);
            next
        })
    }

    /// A copy of the metadata with the cached controller cleared. `None` if `broker` is not that controller.
    pub(crate) fn without_controller(&self, broker: BrokerId) -> Option<Cluster> {
        (self.controller == Some(broker)).then(|| Cluster { controller: None, ..self.clone() })
    }

    /// A copy of the metadata without old coordinators, or `None` if no sweep is due.
    pub(crate) fn without_old_coordinators(&self, now_ms: u64) -> Option<Cluster> {
        let mut next = self.coordinators.is_due(now_ms, 0).then(|| self.clone())?;
        next.coordinators.sweep(now_ms);
        Some(next)
    }

    /// A copy of the metadata without old topic errors, and the next cached topics to check. `None` if no sweep is due.
    pub(crate) fn sweep_topics(&self, now_ms: u64) -> Option<(Cluster, BTreeSet<String>)> {
        let mut next = self.topic_errors.is_due(now_ms, self.topics.len()).then(|| self.clone())?;
        next.topic_errors.sweep(now_ms);
        let mut names = self.topics.keys().skip_while(|name| **name < self.sweep_from).cloned();
        let checked = names.by_ref().take(KEYS_PER_REQUEST_MAX).collect();
        next.sweep_from = names.next().unwrap_or_default();
        Some((next, checked))
    }

    fn with_brokers(&self, response: &MetadataResponse) -> Cluster {
        let brokers = response
            .brokers
            .iter()
            .filter_map(|broker| {
                let address = BrokerAddress {
                    id: BrokerId(broker.node_id),
                    host: broker.host.to_string(),
                    port: u16::try_from(broker.port).ok()?,
                    rack: broker.rack.as_ref().map(|rack| rack.to_string()),
                };
                Some((address.id, Arc::new(address)))
            })
            .collect();
        Cluster {
            cluster_id: response.cluster_id.as_ref().map(|id| id.to_string()),
            controller: (response.controller_id >= 0).then_some(BrokerId(response.controller_id)),
            brokers,
            topics: self.topics.clone(),
            names: self.names.clone(),
            topic_errors: self.topic_errors.clone(),
            sweep_from: self.sweep_from.clone(),
            coordinators: self.coordinators.clone(),
        }
    }

    fn insert(&mut self, topic: &MetadataResponseTopic, before: &BTreeMap<String, Arc<Topic>>) {
        // Skip an entry without a name. The broker sends one when a topic was requested by an unknown id.
        let Some(name) = topic.name.as_ref().map(|name| name.to_string()) else { return };
        if topic.error_code != ErrorCode::None.code() {
            if let Some(gone) = self.topics.remove(&name) {
                self.names.remove(&gone.id);
            }
            self.topic_errors.insert(name, topic.error_code);
            return;
        }
        self.topic_errors.remove(&name);
        let same = before.get(&name).filter(|known| known.id == topic.topic_id);
        if let Some(known) = before.get(&name) {
            self.names.remove(&known.id);
        }
        let partitions = topic
            .partitions
            .iter()
            .map(|partition| {
                let known = same.and_then(|known| known.partitions.get(&partition.partition_index));
                (partition.partition_index, newest(partition, known))
            })
            .collect();
        if !topic.topic_id.is_zero() {
            self.names.insert(topic.topic_id, name.clone());
        }
        let topic = Topic {
            name: name.clone(),
            id: topic.topic_id,
            internal: topic.is_internal,
            partitions,
        };
        self.topics.insert(name, Arc::new(topic));
    }
}

/// The response's partition or the cached one, whichever has the newer leader epoch.
fn newest(answer: &MetadataResponsePartition, known: Option<&Partition>) -> Partition {
    let epoch = LeaderEpoch(answer.leader_epoch);
    if let Some(known) = known
        && epoch != LeaderEpoch::NONE
        && epoch < known.leader_epoch
    {
        return known.clone();
    }
    let ids = |ids: &[i32]| ids.iter().map(|&id| BrokerId(id)).collect();
    Partition {
        index: answer.partition_index,
        leader: (answer.leader_id >= 0).then_some(BrokerId(answer.leader_id)),
        leader_epoch: epoch,
        replicas: ids(&answer.replica_nodes),
        in_sync: ids(&answer.isr_nodes),
        offline: ids(&answer.offline_replicas),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_protocol::messages::metadata::MetadataResponseBroker;
    use headwater_protocol::wire::Str;
    use headwater_types::Uuid;
    use proptest::prelude::*;

    fn response(topics: Vec<MetadataResponseTopic>) -> MetadataResponse {
        let broker = |id: i32| MetadataResponseBroker {
            node_id: id,
            host: Str::from_static("host"),
            port: 9092 + id,
            ..Default::default()
        };
        MetadataResponse {
            brokers: vec![broker(1), broker(2)],
            cluster_id: Some(Str::from_static("c")),
            controller_id: 2,
            topics,
            ..Default::default()
        }
    }

    fn topic(name: &'static str, id: u8, leader: i32, epoch: i32) -> MetadataResponseTopic {
        MetadataResponseTopic {
            name: Some(Str::from_static(name)),
            topic_id: Uuid([id; 16]),
            partitions: vec![MetadataResponsePartition {
                partition_index: 0,
                leader_id: leader,
                leader_epoch: epoch,
                replica_nodes: vec![1, 2],
                isr_nodes: vec![1],
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    fn leader_of(topic: &str) -> Destination {
        Destination::Leader { topic: topic.to_owned(), partition: 0 }
    }

    #[test]
    fn a_response_for_some_topics_keeps_the_others() {
        let first = Cluster::default().after_all_topics(&response(vec![topic("a", 1, 1, 0)]));
        let second = first.after_some_topics(&response(vec![topic("b", 2, 2, 0)]));
        assert_eq!(second.topics().len(), 2);
        assert_eq!(second.route(&leader_of("a")), Ok(Route::Broker(BrokerId(1))));
        assert_eq!(second.route(&leader_of("b")), Ok(Route::Broker(BrokerId(2))));
        let third = second.after_all_topics(&response(vec![topic("b", 2, 2, 0)]));
        assert!(third.topic("a").is_none());
        assert_eq!(third.topic_name(Uuid([1; 16])), None);
        assert_eq!(third.topic_name(Uuid([2; 16])), Some("b"));
    }

    #[test]
    fn sweeps_check_many_topics_in_rotation() {
        let named = |number: usize| MetadataResponseTopic {
            name: Some(format!("{number:04}").into()),
            ..Default::default()
        };
        let mut cluster =
            Cluster::default().after_all_topics(&response((0..1_500).map(named).collect()));
        for (minute, first, count) in [(1, "0000", 1_000), (2, "1000", 500), (3, "0000", 1_000)] {
            let (next, names) = cluster.sweep_topics(minute * 60_000).unwrap();
            assert_eq!((names.first().unwrap().as_str(), names.len()), (first, count));
            cluster = next.after_some_topics(&response(Vec::new()));
        }
    }

    #[test]
    fn an_older_leader_epoch_is_ignored_for_the_same_topic_id() {
        let now = Cluster::default().after_all_topics(&response(vec![topic("a", 1, 1, 5)]));
        let older = now.after_some_topics(&response(vec![topic("a", 1, 2, 4)]));
        assert_eq!(older.leader("a", 0), Some((BrokerId(1), LeaderEpoch(5))));
        let newer = now.after_some_topics(&response(vec![topic("a", 1, 2, 6)]));
        assert_eq!(newer.leader("a", 0), Some((BrokerId(2), LeaderEpoch(6))));
        // The topic was deleted and recreated, so its epochs restart.
        let another = now.after_some_topics(&response(vec![topic("a", 9, 2, 0)]));
        assert_eq!(another.leader("a", 0), Some((BrokerId(2), LeaderEpoch(0))));
        assert_eq!(another.topic_name(Uuid([1; 16])), None);
    }

    #[test]
    fn a_leader_hint_applies_only_if_it_is_newer() {
        let now = Cluster::default().after_all_topics(&response(vec![topic("a", 1, 1, 5)]));
        let hint = |epoch: i32, leader: i32, address: Option<BrokerAddress>| LeaderHint {
            topic: "a".to_owned(),
            partition: 0,
            leader: BrokerId(leader),
            epoch: LeaderEpoch(epoch),
            address,
        };
        assert_eq!(now.after_hint(&hint(5, 2, None)), None);
        let moved = now.after_hint(&hint(6, 2, None)).unwrap();
        assert_eq!(moved.leader("a", 0), Some((BrokerId(2), LeaderEpoch(6))));
        assert_eq!(now.after_hint(&hint(6, 7, None)), None, "nobody knows where broker 7 listens");
        let address = BrokerAddress { id: BrokerId(7), host: "h".to_owned(), port: 1, rack: None };
        let moved = now.after_hint(&hint(6, 7, Some(address))).unwrap();
        assert_eq!(moved.route(&leader_of("a")), Ok(Route::Broker(BrokerId(7))));
    }

    #[test]
    fn the_roles_of_a_broker_that_has_left_are_vacant() {
        let (id, group) = (BrokerId(7), "g".to_owned());
        let outcome = Ok(BrokerAddress { id, host: "h".to_owned(), port: 1, rack: None });
        let found = vec![FoundCoordinator { group: group.clone(), outcome }];
        let mut without = response(vec![topic("a", 1, id.0, 5)]);
        without.controller_id = id.0;
        let cluster = Cluster::default().after_coordinators(found).after_all_topics(&without);
        for role in [Destination::Coordinator { group }, Destination::Controller, leader_of("a")] {
            let error = crate::core::CallError::from(cluster.route(&role).unwrap_err());
            assert_eq!(error.disposition(), crate::core::Disposition::Retriable, "{role}");
        }
    }

    #[test]
    fn each_reason_for_a_missing_route_has_its_own_error() {
        let cluster = Cluster::default().after_all_topics(&response(vec![topic("a", 1, -1, 5)]));
        let route = |destination| cluster.route(&destination);
        assert_eq!(route(Destination::AnyBroker), Ok(Route::AnyBroker));
        assert_eq!(route(Destination::Controller), Ok(Route::Broker(BrokerId(2))));
        assert_eq!(
            Cluster::default().route(&Destination::Controller),
            Err(Unroutable::NoController)
        );
        let nobody = Unroutable::UnknownBroker { broker: BrokerId(3) };
        assert_eq!(route(Destination::Broker(BrokerId(3))), Err(nobody));
        let topic = "a".to_owned();
        assert_eq!(
            route(leader_of("a")),
            Err(Unroutable::NoLeader { topic: topic.clone(), partition: 0 })
        );
        assert_eq!(
            route(Destination::Leader { topic: topic.clone(), partition: 1 }),
            Err(Unroutable::UnknownPartition { topic, partition: 1 })
        );
        assert_eq!(route(leader_of("b")), Err(Unroutable::UnknownTopic { topic: "b".to_owned() }));
    }

    proptest! {
        /// For any order of Metadata responses and leader hints, a leader epoch never decreases, and the maps
        /// between topic names and ids stay consistent.
        #[test]
        fn epochs_only_grow(
            steps in prop::collection::vec((0u8..4, 0usize..2, 1u8..3, 0i32..9, 1i32..3), 1..40),
        ) {
            let mut cluster = Cluster::default();
            for (kind, name, id, epoch, leader) in steps {
                let name = ["a", "b"][name];
                let before = cluster.topic(name).cloned();
                let mut answer = topic(name, id + if name == "a" { 0 } else { 10 }, leader, epoch);
                cluster = match kind {
                    0 => cluster.after_all_topics(&response(vec![answer])),
                    1 => cluster.after_some_topics(&response(vec![answer])),
                    2 => {
                        answer.error_code = 3;
                        cluster.after_some_topics(&response(vec![answer]))
                    }
                    _ => {
                        let (topic, partition) = (name.to_owned(), 0);
                        let (leader, epoch) = (BrokerId(leader), LeaderEpoch(epoch));
                        let hint = LeaderHint { topic, partition, leader, epoch, address: None };
                        cluster.after_hint(&hint).unwrap_or(cluster)
                    }
                };
                if let (Some(before), Some(now)) = (before, cluster.topic(name))
                    && before.id == now.id
                {
                    let epoch = |topic: &Topic| topic.partitions[&0].leader_epoch;
                    prop_assert!(epoch(now) >= epoch(&before));
                }
                for topic in cluster.topics() {
                    prop_assert_eq!(cluster.topic_name(topic.id), Some(topic.name.as_str()));
                }
                prop_assert_eq!(cluster.names.len(), cluster.topics.len());
            }
        }
    }

    #[test]
    fn a_topic_with_an_error_is_removed_and_its_error_code_is_kept() {
        let now = Cluster::default().after_all_topics(&response(vec![topic("a", 1, 1, 5)]));
        let mut gone = topic("a", 0, -1, -1);
        gone.error_code = 3;
        let next = now.after_some_topics(&response(vec![gone]));
        assert!(next.topic("a").is_none());
        assert_eq!(next.topic_error("a"), Some(3));
        let back = next.after_some_topics(&response(vec![topic("a", 3, 1, 0)]));
        assert_eq!(back.topic_error("a"), None);
    }
}
