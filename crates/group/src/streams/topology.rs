//! Resolves a topology against the cluster's topics, to find its tasks and the partition counts of its internal topics.

use super::assignor::TaskCount;
use super::refusal::Refusal;
use crate::ClusterView;
use crate::copy::copy_str;
use crate::metadata_hash::hash_of_topics;
use headwater_protocol::messages::streams_group_heartbeat as wire;
use headwater_protocol::messages::streams_group_records::{
    CopartitionGroup, KeyValue, StreamsGroupTopologyValue, Subtopology, TopicInfo,
};
use headwater_protocol::wire::Str;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of subtopologies per group. It is limited because computing their partition counts blocks the
/// other groups of the same `__consumer_offsets` partition.
const SUBTOPOLOGIES_MAX: usize = 1_000;

/// The maximum number of topic references in a topology, including repeats and those in copartition groups.
const TOPIC_REFERENCES_MAX: usize = 10_000;

/// The maximum number of tasks per group.
pub(super) const TASKS_MAX: usize = 50_000;

/// The maximum length of a subtopology id. It is limited because every comparison of two tasks compares their
/// subtopology ids. Kafka Streams uses small numbers as ids.
pub(super) const ID_BYTES_MAX: usize = 255;

/// The maximum number of topics that a status message lists.
const STATUS_TOPICS_MAX: usize = 3;

/// Kafka's status codes in a heartbeat response.
pub(super) mod status {
    pub const STALE_TOPOLOGY: i8 = 0;
    pub const MISSING_SOURCE_TOPICS: i8 = 1;
    pub const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
    pub const MISSING_INTERNAL_TOPICS: i8 = 3;
    pub const SHUTDOWN_APPLICATION: i8 = 4;
    pub const ASSIGNMENT_DELAYED: i8 = 5;
    pub const MISSING_CLIENT_TAGS: i8 = 6;

    /// Builds a status from its code and a detail message.
    pub fn new(status_code: i8, detail: impl Into<super::Str>) -> super::wire::Status {
        super::wire::Status { status_code, status_detail: detail.into(), ..Default::default() }
    }
}

/// A topology resolved against the current topics.
#[derive(Debug, Default)]
pub(super) struct ConfiguredTopology {
    pub metadata_hash: i64,
    /// The reason why the group is not ready.
    pub problem: Option<wire::Status>,
    /// The number of tasks in each subtopology. Empty unless the group is ready.
    pub tasks: Vec<TaskCount>,
    /// Internal topics that have to be created, with their numbers of partitions.
    pub missing: Vec<TopicInfo>,
}

/// The reason why a topology's tasks cannot be computed.
enum TopologyError {
    /// The cluster's topics do not fit the topology yet. Creating or changing topics can fix that.
    NotReady(wire::Status),
    Refused(Refusal),
}

fn invalid(text: impl Into<String>) -> TopologyError {
    TopologyError::Refused(Refusal::InvalidTopology(text.into()))
}

fn mispartitioned(text: String) -> TopologyError {
    TopologyError::NotReady(status::new(status::INCORRECTLY_PARTITIONED_TOPICS, text))
}

/// The topics that a subtopology reads.
pub(super) fn source_topics(one: &Subtopology) -> impl Iterator<Item = &Str> {
    one.source_topics.iter().chain(one.repartition_source_topics.iter().map(|topic| &topic.name))
}

fn internal_topics(one: &Subtopology) -> impl Iterator<Item = &TopicInfo> {
    one.repartition_source_topics.iter().chain(&one.state_changelog_topics)
}

/// Validates the topology in a heartbeat, and converts it to a record value that shares no memory with the request.
pub(super) fn parse(topology: &wire::Topology) -> Result<StreamsGroupTopologyValue, Refusal> {
    let refuse = |text: String| Err(Refusal::InvalidTopology(text));
    let mentions = |one: &wire::Subtopology| {
        let grouped = one
            .copartition_groups
            .iter()
            .map(|it| 1 + it.source_topics.len() + it.repartition_source_topics.len());
        let internal = one.repartition_source_topics.len() + one.state_changelog_topics.len();
        one.source_topics.len()
            + one.repartition_sink_topics.len()
            + internal
            + grouped.sum::<usize>()
    };
    let all = &topology.subtopologies;
    if all.len() > SUBTOPOLOGIES_MAX
        || all.iter().map(mentions).sum::<usize>() > TOPIC_REFERENCES_MAX
    {
        return refuse(format!(
            "A topology may have {SUBTOPOLOGIES_MAX} subtopologies and name {TOPIC_REFERENCES_MAX} topics."
        ));
    }
    let mut ids = BTreeSet::new();
    for one in all {
        if one.subtopology_id.len() > ID_BYTES_MAX {
            return refuse(format!("The id of a subtopology may have {ID_BYTES_MAX} bytes."));
        }
        if !one.source_topic_regex.is_empty() {
            return Err(Refusal::Invalid(
                "Regular expressions for source topics are not supported yet.",
            ));
        }
        if let Some(wire::TopicInfo { name, partitions, .. }) =
            one.state_changelog_topics.iter().find(|it| it.partitions != 0)
        {
            return refuse(format!(
                "Changelog topic {name} must have an undefined partition count, but it is set to {partitions}."
            ));
        }
        let has_negative =
            topology.epoch < 0 || one.repartition_source_topics.iter().any(|it| it.partitions < 0);
        if !ids.insert(&one.subtopology_id) || has_negative {
            return refuse(format!(
                "Subtopology {} comes twice, or has a negative number.",
                one.subtopology_id
            ));
        }
    }
    let subtopologies = all.iter().map(parse_subtopology).collect();
    Ok(StreamsGroupTopologyValue { epoch: topology.epoch, subtopologies, ..Default::default() })
}

fn parse_subtopology(one: &wire::Subtopology) -> Subtopology {
    let names = |names: &[Str]| names.iter().map(|name| copy_str(name)).collect();
    let topic = |it: &wire::TopicInfo| TopicInfo {
        name: copy_str(&it.name),
        partitions: it.partitions,
        replication_factor: it.replication_factor,
        topic_configs: parse_pairs(&it.topic_configs),
        ..Default::default()
    };
    let group = |it: &wire::CopartitionGroup| CopartitionGroup {
        source_topics: it.source_topics.clone(),
        repartition_source_topics: it.repartition_source_topics.clone(),
        ..Default::default()
    };
    Subtopology {
        subtopology_id: copy_str(&one.subtopology_id),
        source_topics: names(&one.source_topics),
        state_changelog_topics: one.state_changelog_topics.iter().map(topic).collect(),
        repartition_sink_topics: names(&one.repartition_sink_topics),
        repartition_source_topics: one.repartition_source_topics.iter().map(topic).collect(),
        copartition_groups: one.copartition_groups.iter().map(group).collect(),
        ..Default::default()
    }
}

/// Copies configs or tags. If a key repeats, the first one wins, because Apache Kafka cannot load a record with
/// duplicates.
pub(super) fn parse_pairs(pairs: &[wire::KeyValue]) -> Vec<KeyValue> {
    let mut seen = BTreeSet::new();
    pairs
        .iter()
        .filter(|it| seen.insert(&it.key))
        .map(|it| KeyValue {
            key: copy_str(&it.key),
            value: copy_str(&it.value),
            ..Default::default()
        })
        .collect()
}

/// Whether two topologies differ at most in the order of their subtopologies.
pub(super) fn is_same(one: &StreamsGroupTopologyValue, other: &StreamsGroupTopologyValue) -> bool {
    fn by_id(topology: &StreamsGroupTopologyValue) -> BTreeMap<&Str, &Subtopology> {
        topology.subtopologies.iter().map(|it| (&it.subtopology_id, it)).collect()
    }
    one.epoch == other.epoch && by_id(one) == by_id(other)
}

/// Resolves a topology against the cluster's topics.
pub(super) fn configure(
    topology: &StreamsGroupTopologyValue,
    cluster: &dyn ClusterView,
) -> Result<ConfiguredTopology, Refusal> {
    let all = &topology.subtopologies[..];
    let names = all.iter().flat_map(|one| {
        one.source_topics.iter().chain(internal_topics(one).map(|topic| &topic.name))
    });
    let metadata_hash = hash_of_topics(names.collect(), cluster);
    match (PartitionCounts { subtopologies: all, cluster, decided: BTreeMap::new() }).configure() {
        Ok(configured) => Ok(ConfiguredTopology { metadata_hash, ..configured }),
        Err(TopologyError::NotReady(status)) => Ok(ConfiguredTopology {
            metadata_hash,
            problem: Some(status),
            ..ConfiguredTopology::default()
        }),
        Err(TopologyError::Refused(refusal)) => Err(refusal),
    }
}

/// The partition count of each topic in a topology.
struct PartitionCounts<'a> {
    subtopologies: &'a [Subtopology],
    cluster: &'a dyn ClusterView,
    /// The partition counts that the internal topics need.
    decided: BTreeMap<&'a Str, i32>,
}

impl<'a> PartitionCounts<'a> {
    fn configure(mut self) -> Result<ConfiguredTopology, TopologyError> {
        let sources = self.subtopologies.iter().flat_map(|one| &one.source_topics);
        let absent: BTreeSet<_> =
            sources.filter(|name| self.cluster.topic(name).is_none()).collect();
        if !absent.is_empty() {
            let text = format!("Source topics {} are missing.", summary(absent.into_iter()));
            return Err(TopologyError::NotReady(status::new(status::MISSING_SOURCE_TOPICS, text)));
        }
        self.decide_repartition_topics()?;
        for one in self.subtopologies {
            one.copartition_groups.iter().try_for_each(|group| self.copartition(one, group))?;
        }
        let mut tasks = Vec::new();
        for one in self.subtopologies {
            let count = source_topics(one).filter_map(|name| self.count(name)).max();
            let count = count.ok_or_else(|| {
                invalid(format!("No source topics found for subtopology {}", one.subtopology_id))
            })?;
            self.decided
                .extend(one.state_changelog_topics.iter().map(|topic| (&topic.name, count)));
            tasks.push(TaskCount {
                subtopology: one.subtopology_id.clone(),
                count,
                has_state: !one.state_changelog_topics.is_empty(),
            });
        }
        if tasks.iter().map(|one| one.count.unsigned_abs() as usize).fold(0, usize::saturating_add)
            > TASKS_MAX
        {
            return Err(invalid(format!("A topology may have {TASKS_MAX} tasks.")));
        }
        let missing = self.missing()?;
        if missing.is_empty() {
            return Ok(ConfiguredTopology { tasks, ..ConfiguredTopology::default() });
        }
        let text = format!(
            "Internal topics are missing: {}",
            summary(missing.iter().map(|topic| &topic.name))
        );
        Ok(ConfiguredTopology {
            problem: Some(status::new(status::MISSING_INTERNAL_TOPICS, text)),
            missing,
            ..ConfiguredTopology::default()
        })
    }

    /// A topic's actual partition count if it exists, otherwise the computed one.
    fn count(&self, name: &Str) -> Option<i32> {
        self.cluster
            .topic(name)
            .map(|topic| topic.partitions)
            .or_else(|| self.decided.get(name).copied())
    }

    /// Decides the partition count of each repartition topic. Unless the topology specifies it, it is the largest
    /// partition count among the source topics of the subtopology that writes to the topic.
    fn decide_repartition_topics(&mut self) -> Result<(), TopologyError> {
        let read = || self.subtopologies.iter().flat_map(|one| &one.repartition_source_topics);
        self.decided.extend(
            read()
                .filter(|topic| topic.partitions != 0)
                .map(|topic| (&topic.name, topic.partitions)),
        );
        let mut waiting: Vec<_> = self.subtopologies.iter().collect();
        while !waiting.is_empty() {
            let before = waiting.len();
            waiting.retain(|one| {
                let external = one
                    .source_topics
                    .iter()
                    .filter_map(|name| Some(self.cluster.topic(name)?.partitions));
                let internal = one
                    .repartition_source_topics
                    .iter()
                    .filter_map(|topic| self.decided.get(&topic.name).copied());
                let Some(count) = external.chain(internal).max() else {
                    return one
                        .repartition_sink_topics
                        .iter()
                        .any(|name| !self.decided.contains_key(name));
                };
                for name in &one.repartition_sink_topics {
                    self.decided.entry(name).or_insert(count);
                }
                false
            });
            if waiting.len() == before {
                return Err(invalid("The repartition topics of the topology form a loop."));
            }
        }
        match read().find(|topic| !self.decided.contains_key(&topic.name)) {
            Some(topic) => Err(invalid(format!(
                "No subtopology writes to the repartition topic {}.",
                topic.name
            ))),
            None => Ok(()),
        }
    }

    /// Checks that copartitioned topics have the same partition count, and assigns that count to the repartition topics
    /// that have no fixed one.
    fn copartition(
        &mut self,
        one: &'a Subtopology,
        group: &CopartitionGroup,
    ) -> Result<(), TopologyError> {
        let unknown = || {
            invalid(format!(
                "A copartition group of subtopology {} names no topic of it.",
                one.subtopology_id
            ))
        };
        let external =
            select_by_index(&one.source_topics, &group.source_topics).ok_or_else(unknown)?;
        let internal =
            select_by_index(&one.repartition_source_topics, &group.repartition_source_topics)
                .ok_or_else(unknown)?;
        let with_count = |name: &'a Str| Some((name, self.count(name)?));
        let fixed = internal.iter().filter(|topic| topic.partitions != 0).map(|topic| &topic.name);
        let fixed: BTreeMap<_, _> = fixed.filter_map(with_count).collect();
        let external: BTreeMap<_, _> = external.into_iter().filter_map(with_count).collect();
        let given = if external.is_empty() { &fixed } else { &external };
        // Keep Kafka's exact wording in the errors below, because applications show it and Kafka's tests compare it.
        if given.values().min() != given.values().max() {
            let each: Vec<_> =
                given.iter().map(|(name, count)| format!("{name}={count}")).collect();
            let text = format!(
                "Following topics do not have the same number of partitions: [{{{}}}]",
                each.join(", ")
            );
            return Err(mispartitioned(text));
        }
        if let Some(source) = external.values().next()
            && let Some((name, count)) = fixed.iter().find(|(_, count)| *count != source)
        {
            return Err(mispartitioned(format!(
                "Number of partitions [{count}] of repartition topic [{name}] doesn't match number of partitions [{source}] of the source topic."
            )));
        }
        let widest = || internal.iter().filter_map(|topic| self.count(&topic.name)).max();
        if let Some(count) = given.values().next().copied().or_else(widest) {
            self.decided.extend(
                internal
                    .iter()
                    .filter(|topic| topic.partitions == 0)
                    .map(|topic| (&topic.name, count)),
            );
        }
        Ok(())
    }

    fn missing(&self) -> Result<Vec<TopicInfo>, TopologyError> {
        let internal: BTreeMap<_, _> = self
            .subtopologies
            .iter()
            .flat_map(internal_topics)
            .map(|topic| (&topic.name, topic))
            .collect();
        let mut missing = Vec::new();
        for (name, topic) in internal {
            let partitions = self.decided.get(name).copied().unwrap_or(topic.partitions);
            match self.cluster.topic(name).map(|found| found.partitions) {
                None => missing.push(TopicInfo { partitions, ..topic.clone() }),
                Some(found) if found == partitions => {}
                Some(found) => {
                    let text = format!(
                        "Existing topic {name} has different number of partitions: expected {partitions}, found {found}"
                    );
                    return Err(mispartitioned(text));
                }
            }
        }
        Ok(missing)
    }
}

/// Returns the items of `all` at `indexes`, or `None` if an index is out of range.
fn select_by_index<'a, T>(all: &'a [T], indexes: &[i16]) -> Option<Vec<&'a T>> {
    indexes.iter().map(|index| all.get(usize::try_from(*index).ok()?)).collect()
}

fn summary<'a>(names: impl ExactSizeIterator<Item = &'a Str>) -> String {
    let more = names.len().saturating_sub(STATUS_TOPICS_MAX);
    let first = names.take(STATUS_TOPICS_MAX).map(|name| &**name).collect::<Vec<_>>().join(", ");
    if more == 0 { first } else { format!("{first} and {more} additional topics") }
}
