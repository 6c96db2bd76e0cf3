//! Lists the partitions that each Kafka Streams instance serves at its endpoint, for interactive queries.

use super::state::{Presence, StreamsGroup};
use super::tasks::{Role, Task, by_subtopology};
use super::topology::source_topics;
use crate::ClusterView;
use headwater_protocol::messages::streams_group_heartbeat::{
    Endpoint, EndpointToPartitions, TopicPartition,
};
use headwater_protocol::wire::Str;
use std::collections::{BTreeMap, BTreeSet};

impl StreamsGroup {
    /// The partitions served at each endpoint. Members with the same endpoint (the threads of one instance) are merged
    /// into one entry, because the Java client keeps only the last entry per endpoint.
    ///
    /// A `reader` that has joined here gets only the members that this coordinator has heard. The others may belong to the
    /// cluster that this one was copied from, and the reader would send its queries there.
    pub(super) fn endpoints(
        &self,
        reader: Presence,
        cluster: &dyn ClusterView,
    ) -> Vec<EndpointToPartitions> {
        let mut all: BTreeMap<_, BTreeSet<&Task>> = BTreeMap::new();
        for (_, member, metadata) in self.members() {
            let is_shown = member.presence != Presence::Stored || reader == Presence::Continued;
            if let Some(endpoint) = metadata.user_endpoint.as_ref().filter(|_| is_shown) {
                all.entry((endpoint.host.clone(), endpoint.port))
                    .or_default()
                    .extend(member.current().assigned.keys());
            }
        }
        let each = all.into_iter().map(|((host, port), tasks)| EndpointToPartitions {
            user_endpoint: Endpoint { host, port, ..Default::default() },
            active_partitions: self.partitions_of(Role::Active, &tasks, cluster),
            standby_partitions: self.partitions_of(Role::Standby, &tasks, cluster),
            ..Default::default()
        });
        each.collect()
    }

    fn partitions_of(
        &self,
        role: Role,
        tasks: &BTreeSet<&Task>,
        cluster: &dyn ClusterView,
    ) -> Vec<TopicPartition> {
        let mut all: BTreeMap<&Str, BTreeSet<i32>> = BTreeMap::new();
        for (id, numbers) in by_subtopology(role, tasks.iter().copied()) {
            let subtopologies = self.topology.iter().flat_map(|topology| &topology.subtopologies);
            let topics: BTreeSet<_> = subtopologies
                .filter(|one| one.subtopology_id == id)
                .flat_map(source_topics)
                .collect();
            for topic in topics {
                let count = cluster.topic(topic).map_or(0, |found| found.partitions);
                all.entry(topic)
                    .or_default()
                    .extend(numbers.iter().take_while(|number| **number < count));
            }
        }
        all.retain(|_, partitions| !partitions.is_empty());
        let each = all.into_iter().map(|(topic, partitions)| TopicPartition {
            topic: topic.clone(),
            partitions: partitions.into_iter().collect(),
            ..Default::default()
        });
        each.collect()
    }
}
