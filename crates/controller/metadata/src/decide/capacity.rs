//! Rejects replicas and configs that a broker's memory cannot hold.
//!
//! A broker registers its limits in the names of features, such as `headwater.replicas.max=6000`. Every release stores
//! unknown features and ignores them, so this needs no new record. Only growth is rejected, so a broker that is over
//! its limit keeps working, and topics can be deleted.
//!
//! While other state leaves less room for replicas than their maximum, a broker registers again with that lower number.

use super::Emitter;
use crate::command::{Command, CommandError};
use crate::config::{BrokerConfig, item_bytes_max, key_map_bytes_max};
use crate::image::{
    BrokerImage, ConfigResource, ConfigResourceKind, Configs, FeatureRange, Image, PartitionImage,
};
use crate::limits::PARTITIONS_PER_TOPIC_MAX;
use crate::record::Kind;
use headwater_settings::Budget;
use headwater_types::topics::INTERNAL_TOPICS;
use headwater_types::{BrokerId, ErrorCode};
use std::collections::BTreeMap;

const REPLICAS_FEATURE: &str = "headwater.replicas.max=";
const ROOM_FEATURE: &str = "headwater.replicas.room=";
const CONFIGS_FEATURE: &str = "headwater.configs.bytes.max=";
const BATCH_FEATURE: &str = "headwater.batch.bytes.max=";
const BUFFER_FEATURE: &str = "headwater.buffer.bytes.max=";
const KEY_MAP_FEATURE: &str = "headwater.cleaner.bytes.max=";
const MEMORY_FEATURE: &str = "headwater.memory.bytes.max=";

/// The dynamic settings that are sizes in memory, each with the feature that limits it.
const SIZES: [(&str, &str); 6] = [
    ("max.message.bytes", BATCH_FEATURE),
    ("message.max.bytes", BATCH_FEATURE),
    ("log.cleaner.io.buffer.size", BUFFER_FEATURE),
    ("log.cleaner.dedupe.buffer.size", KEY_MAP_FEATURE),
    ("group.coordinator.memory.bytes", MEMORY_FEATURE),
    ("transaction.coordinator.memory.bytes", MEMORY_FEATURE),
];

/// A topic's config up to this length is part of the memory of its replicas.
const SHORT_VALUE_BYTES: usize = 256;
/// The memory of a group's configs without their texts.
const RESOURCE_BYTES: usize = 1 << 10;

/// The features in which a broker registers its limits.
pub fn capacity_features(settings: &BrokerConfig) -> impl Iterator<Item = (String, FeatureRange)> {
    let memory = settings.memory;
    let limits = [
        (REPLICAS_FEATURE, settings.max_replicas),
        (CONFIGS_FEATURE, memory.bytes(Budget::Configs)),
        (BATCH_FEATURE, settings.limited_batch_bytes),
        (BUFFER_FEATURE, memory.limit().map(|_| item_bytes_max(memory))),
        (KEY_MAP_FEATURE, memory.limit().map(|_| key_map_bytes_max(memory))),
        (MEMORY_FEATURE, memory.limit()),
    ];
    limits.into_iter().filter_map(|(name, limit)| Some(feature(name, limit?)))
}

/// The feature in which a broker registers that its pool can hold only `count` replicas for now.
pub fn replica_room_feature(count: usize) -> (String, FeatureRange) {
    feature(ROOM_FEATURE, count)
}

fn feature(name: &str, limit: usize) -> (String, FeatureRange) {
    (format!("{name}{limit}"), FeatureRange { min_level: 0, max_level: 1 })
}

fn limit_of(broker: &BrokerImage, feature: &str) -> Option<usize> {
    broker.features.keys().find_map(|name| name.strip_prefix(feature)?.parse().ok())
}

/// Rejects a raised size that a broker's memory limit cannot honour. Any broker may get a topic's replicas.
pub(super) fn check_settings(
    image: &Image,
    resource: &ConfigResource,
    configs: &Configs,
    existing: &Configs,
) -> Result<(), CommandError> {
    let only = match resource.kind {
        ConfigResourceKind::Broker => resource.name.parse().ok().map(BrokerId),
        ConfigResourceKind::Topic => None,
        _ => return Ok(()),
    };
    for (name, feature) in SIZES {
        let size = |configs: &Configs| configs.get(name)?.trim().parse::<usize>().ok();
        let Some(bytes) = size(configs).filter(|bytes| Some(*bytes) > size(existing)) else {
            continue;
        };
        if feature == BATCH_FEATURE && !is_promise(image, resource, bytes) {
            continue;
        }
        let brokers = image.brokers().filter(|one| only.is_none_or(|id| id == one.id));
        let limits = brokers.filter_map(|one| Some((limit_of(one, feature)?, one.id)));
        if let Some((limit, broker)) = limits.min()
            && bytes > limit
        {
            let other_way = match feature {
                BATCH_FEATURE => ", or set message.max.bytes in its file",
                _ => "",
            };
            let text = format!(
                "{name}={bytes} is more than the memory limit of broker {broker} allows, which is {limit}. Raise \
                 that limit{other_way}."
            );
            return Err(CommandError::new(ErrorCode::InvalidConfig, text));
        }
    }
    Ok(())
}

/// Whether producers would count on this batch size. The largest value only means "no limit", and a mirror copies its
/// source's value.
fn is_promise(image: &Image, resource: &ConfigResource, bytes: usize) -> bool {
    let is_mirrored = resource.kind == ConfigResourceKind::Topic
        && image.topic_id(&resource.name).is_some_and(|id| {
            image.mirror_topic_by_id(id).is_some_and(|entry| entry.state.is_copying())
        });
    bytes != i32::MAX as usize && !is_mirrored
}

/// The checks that apply to the result of a command.
#[derive(Clone, Copy)]
pub(super) enum Check {
    Nothing,
    NewPartitions,
    Configs,
    Moves,
}

impl Check {
    pub(super) fn of(command: &Command) -> Self {
        match command {
            // CreateTopics checks the replicas of each topic itself.
            Command::CreateTopics(_)
            | Command::AlterConfigs(_)
            | Command::IncrementalAlterConfigs(_) => Self::Configs,
            Command::ReassignPartitions(_) | Command::ReassignPlanned { .. } => Self::Moves,
            // An adopted topic is on the broker's disk already.
            Command::AdoptTopic(_) => Self::Nothing,
            _ => Self::NewPartitions,
        }
    }

    pub(super) fn run(self, out: &Emitter) -> Result<(), CommandError> {
        let (before, after) = (&out.base, out.discarded.as_ref().unwrap_or(out.image()));
        let has_new_partitions = after.partition_count() > before.partition_count();
        let mut kinds = out.records.iter().filter_map(|record| record.kind.as_ref());
        match self {
            Self::Moves => check_replicas(before, after),
            Self::NewPartitions if has_new_partitions => check_replicas(before, after),
            Self::Configs if kinds.any(is_counted_config) => check_configs(before, after),
            _ => Ok(()),
        }
    }
}

/// The number of replicas and the limit of each broker that one command could fill.
#[derive(Clone, Debug)]
pub(super) struct Room(BTreeMap<BrokerId, (usize, usize)>);

impl Room {
    pub(super) fn of(image: &Image) -> Self {
        let limits = limits_below(image, image.partition_count() + PARTITIONS_PER_TOPIC_MAX);
        let counts = if limits.is_empty() { BTreeMap::new() } else { count_replicas(image, image) };
        let count = |broker| counts.get(&broker).map_or(0, |count| count.all);
        Self(limits.into_iter().map(|(broker, limit)| (broker, (count(broker), limit))).collect())
    }

    /// The number of further replicas that a broker can hold.
    pub(super) fn left(&self, broker: BrokerId) -> usize {
        self.0.get(&broker).map_or(usize::MAX, |(count, limit)| limit.saturating_sub(*count))
    }

    /// The room that a new topic leaves.
    pub(super) fn after(
        &self,
        image: &Image,
        topic: &str,
        partitions: &[PartitionImage],
    ) -> Result<Self, CommandError> {
        let mut after = self.clone();
        for broker in partitions.iter().flat_map(|partition| partition.replicas.iter()) {
            after.0.entry(*broker).and_modify(|(count, _)| *count += 1);
        }
        let mut brokers = after.0.iter().zip(self.0.values());
        match brokers.find(|((_, (new, limit)), (old, _))| new > limit && new > old) {
            Some(((broker, (count, limit)), _)) if !INTERNAL_TOPICS.contains(&topic) => {
                Err(too_many(image, *broker, *count, *limit))
            }
            _ => Ok(after),
        }
    }
}

/// The most replicas that a broker can hold now, if it has a limit.
pub fn replica_limit(broker: &BrokerImage) -> Option<usize> {
    match limit_of(broker, ROOM_FEATURE) {
        // A broker that is down cannot raise its room again, and must not block new topics.
        Some(room) if !broker.fenced => Some(room),
        _ => limit_of(broker, REPLICAS_FEATURE),
    }
}

fn limits_below(image: &Image, count: usize) -> Vec<(BrokerId, usize)> {
    let limits = image.brokers().filter_map(|one| Some((one.id, replica_limit(one)?)));
    limits.filter(|(_, limit)| *limit < count).collect()
}

fn check_replicas(before: &Image, after: &Image) -> Result<(), CommandError> {
    let limits = limits_below(after, after.partition_count());
    if limits.is_empty() {
        return Ok(());
    }
    let (old, new) = (count_replicas(before, before), count_replicas(after, before));
    for (broker, limit) in limits {
        let [old, new] =
            [&old, &new].map(|counts| counts.get(&broker).copied().unwrap_or_default());
        if new.all > limit && new.checked > old.checked {
            return Err(too_many(after, broker, new.all, limit));
        }
    }
    Ok(())
}

/// `room` is the broker's current limit. A count within its maximum gets an error that clients retry.
fn too_many(image: &Image, broker: BrokerId, count: usize, room: usize) -> CommandError {
    let limit =
        image.broker(broker).and_then(|one| limit_of(one, REPLICAS_FEATURE)).unwrap_or(room);
    if count <= limit {
        let text = format!(
            "Broker {broker} would have {count} replicas, and its memory has room for {room} now. `headwater cluster \
             memory` shows what fills it."
        );
        return CommandError::new(ErrorCode::ThrottlingQuotaExceeded, text);
    }
    let text = format!(
        "Broker {broker} would have {count} replicas, and can hold {limit}. Delete topics, add brokers, or raise the \
         broker's memory limit or max.replicas."
    );
    CommandError::new(ErrorCode::PolicyViolation, text)
}

#[derive(Clone, Copy, Default)]
struct Replicas {
    all: usize,
    /// Not those of the coordinators' topics, which all clients need, or of partitions that need healing.
    checked: usize,
}

fn count_replicas(image: &Image, before: &Image) -> BTreeMap<BrokerId, Replicas> {
    let mut counts = BTreeMap::<BrokerId, Replicas>::new();
    let down = before.brokers().map(|one| one.id).filter(|id| !before.is_active(*id));
    let down: Vec<_> = down.collect();
    for topic in image.topics() {
        let is_of_users = !INTERNAL_TOPICS.contains(&&*topic.name);
        let old_topic = before.topic(topic.id).filter(|_| !down.is_empty());
        for (index, partition) in topic.partitions() {
            let old = old_topic.and_then(|topic| topic.partition(index));
            let heals = old.is_some_and(|old| old.replicas.iter().any(|id| down.contains(id)));
            for broker in partition.replicas.iter() {
                let count = counts.entry(*broker).or_default();
                count.all += 1;
                count.checked += usize::from(is_of_users && !heals);
            }
        }
    }
    counts
}

fn is_counted_config(record: &Kind) -> bool {
    let Kind::Config(config) = record else { return false };
    let is_of_group = config.resource_type == i32::from(ConfigResourceKind::Group.code());
    config.value.as_ref().is_some_and(|value| is_of_group || value.len() > SHORT_VALUE_BYTES)
}

/// Every broker holds all configs, so the smallest limit applies.
fn check_configs(before: &Image, after: &Image) -> Result<(), CommandError> {
    let limits = after.brokers().filter_map(|one| Some((limit_of(one, CONFIGS_FEATURE)?, one.id)));
    let Some((limit, broker)) = limits.min() else { return Ok(()) };
    let bytes = configs_bytes(after);
    if bytes <= limit || bytes <= configs_bytes(before) {
        return Ok(());
    }
    let text = format!(
        "The configs of groups and topics would take {bytes} bytes, and broker {broker} can hold {limit}. Delete \
         configs, or raise the broker's memory limit."
    );
    Err(CommandError::new(ErrorCode::PolicyViolation, text))
}

fn configs_bytes(image: &Image) -> usize {
    let of_topics = image.topics().flat_map(|topic| topic.configs.values());
    let of_topics = of_topics.map(|value| value.len()).filter(|bytes| *bytes > SHORT_VALUE_BYTES);
    let groups = image.config_resources().filter(|(one, _)| one.kind == ConfigResourceKind::Group);
    let of_groups = groups.map(|(group, configs)| {
        let texts = configs.iter().map(|(name, value)| name.len() + value.len());
        RESOURCE_BYTES + group.name.len() + texts.sum::<usize>()
    });
    of_topics.chain(of_groups).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{
        CommandReply, CreatePartitions, CreateTopics, DeleteTopics, MorePartitions, NewTopic,
        ReassignPartitions, Reassignment, RegisterBroker, TopicRef,
    };
    use crate::decide::tests::{TestCluster, broker, create};
    use headwater_types::topics::OFFSETS_TOPIC;

    fn register(cluster: &mut TestCluster, incarnation: u8, limit: &str) {
        let features = vec![(limit.to_owned(), FeatureRange { min_level: 0, max_level: 1 })];
        let incarnation_id = headwater_types::Uuid([incarnation; 16]);
        let broker = RegisterBroker { features, incarnation_id, ..broker(1) };
        cluster.run(Command::RegisterBroker(broker)).unwrap();
    }

    fn run(cluster: &mut TestCluster, command: Command) -> Result<(), ErrorCode> {
        outcomes(cluster, command).into_iter().try_for_each(|one| one.map_err(|error| error.code))
    }

    /// The result of each new topic, or of the whole command.
    fn outcomes(cluster: &mut TestCluster, command: Command) -> Vec<Result<(), CommandError>> {
        match cluster.run(command) {
            Ok(CommandReply::TopicsCreated(all)) => {
                all.into_iter().map(|it| it.map(drop)).collect()
            }
            other => vec![other.map(drop)],
        }
    }

    fn creating(name: &str, partitions: i32, validate_only: bool) -> Command {
        let topics = vec![NewTopic { partitions, ..create(name) }];
        Command::CreateTopics(CreateTopics { topics, validate_only })
    }

    const FULL: Result<(), ErrorCode> = Err(ErrorCode::PolicyViolation);

    #[test]
    fn a_broker_gets_no_more_replicas_than_it_has_registered() {
        let cluster = &mut TestCluster::default();
        register(cluster, 1, "headwater.replicas.max=10");
        assert_eq!(run(cluster, creating("a", 11, true)), FULL);
        let error = outcomes(cluster, creating("a", 11, false)).remove(0).unwrap_err();
        assert!(error.to_string().contains("Broker 1 would have 11 replicas, and can hold 10."));
        assert_eq!(run(cluster, creating("a", 10, false)), Ok(()));
        let topics = vec![MorePartitions { name: "a".into(), count: 11, assignments: None }];
        let more = CreatePartitions { topics, validate_only: false };
        assert_eq!(run(cluster, Command::CreatePartitions(more)), FULL);
        assert_eq!(run(cluster, creating(OFFSETS_TOPIC, 5, false)), Ok(()));
        assert_eq!(cluster.image.partition_count(), 15);
    }

    #[test]
    fn a_broker_with_a_short_pool_is_avoided_until_it_registers_more_room() {
        let cluster = &mut TestCluster::default();
        let register = |cluster: &mut TestCluster, room: Option<usize>| {
            let mut features = vec![feature(REPLICAS_FEATURE, 10)];
            features.extend(room.map(replica_room_feature));
            cluster.run(Command::RegisterBroker(RegisterBroker { features, ..broker(1) })).unwrap();
        };
        let short = Err(ErrorCode::ThrottlingQuotaExceeded);
        register(cluster, Some(3));
        assert_eq!(run(cluster, creating("a", 11, false)), FULL);
        assert_eq!(run(cluster, creating("a", 4, false)), short);
        assert_eq!(run(cluster, creating("a", 3, false)), Ok(()));
        let topics = vec![MorePartitions { name: "a".into(), count: 4, assignments: None }];
        let more = Command::CreatePartitions(CreatePartitions { topics, validate_only: false });
        assert_eq!(run(cluster, more), short);

        cluster.run(Command::RegisterBroker(broker(2))).unwrap();
        let create_single = |cluster: &mut TestCluster, name: &str| {
            let topics = vec![NewTopic { partitions: 6, replication_factor: 1, ..create(name) }];
            run(cluster, Command::CreateTopics(CreateTopics { topics, validate_only: false }))
                .unwrap();
            replicas_on(cluster, 1)
        };
        assert_eq!(create_single(cluster, "b"), 3);
        register(cluster, None);
        assert!(create_single(cluster, "c") > 3);

        register(cluster, Some(3));
        let replicated = || {
            let topics = vec![NewTopic { partitions: 1, replication_factor: 2, ..create("d") }];
            Command::CreateTopics(CreateTopics { topics, validate_only: false })
        };
        assert_eq!(run(cluster, replicated()), short);
        cluster.run(Command::FenceBroker(BrokerId(1))).unwrap();
        assert_eq!(run(cluster, replicated()), Ok(()));
    }

    #[test]
    fn a_broker_over_its_limit_registers_and_its_topics_can_be_deleted() {
        let cluster = &mut TestCluster::default();
        register(cluster, 1, "a release without limits");
        assert_eq!(run(cluster, creating("a", 100, false)), Ok(()));
        register(cluster, 2, "headwater.replicas.max=10");
        assert_eq!(run(cluster, creating("b", 1, false)), FULL);
        let delete = DeleteTopics { topics: vec![TopicRef::Name("a".into())] };
        assert_eq!(run(cluster, Command::DeleteTopics(delete)), Ok(()));
        assert_eq!(run(cluster, creating("b", 10, false)), Ok(()));
    }

    #[test]
    fn only_long_values_of_topics_count_as_configs() {
        let cluster = &mut TestCluster::default();
        register(cluster, 1, "headwater.configs.bytes.max=1000");
        let with_value = |name, bytes| {
            let configs = vec![("any".to_owned(), Some("v".repeat(bytes)))];
            let topics = vec![NewTopic { configs, ..create(name) }];
            Command::CreateTopics(CreateTopics { topics, validate_only: false })
        };
        assert_eq!(run(cluster, with_value("a", 1_000)), Ok(()));
        assert_eq!(run(cluster, with_value("b", SHORT_VALUE_BYTES + 1)), FULL);
        assert_eq!(run(cluster, with_value("b", SHORT_VALUE_BYTES)), Ok(()));
    }

    #[test]
    fn a_size_that_a_broker_cannot_hold_is_refused_by_name() {
        use crate::command::{ConfigChange, ConfigOp, IncrementalAlterConfigs, ResourceChanges};
        let configs = |bytes: &str| vec![("max.message.bytes".to_owned(), Some(bytes.to_owned()))];
        let create_with = |cluster: &mut TestCluster, name, bytes| {
            let topics = vec![NewTopic { configs: configs(bytes), ..create(name) }];
            outcomes(cluster, Command::CreateTopics(CreateTopics { topics, validate_only: false }))
                .remove(0)
        };
        let alter = |cluster: &mut TestCluster, resource, name: &str, bytes: &str| {
            let change =
                ConfigChange { name: name.into(), op: ConfigOp::Set, value: Some(bytes.into()) };
            let resources = vec![ResourceChanges { resource, changes: vec![change] }];
            let command = IncrementalAlterConfigs { resources, validate_only: false };
            match cluster.run(Command::IncrementalAlterConfigs(command)) {
                Ok(CommandReply::ConfigsAltered(results)) => results[0].1.is_ok(),
                other => panic!("{other:?}"),
            }
        };
        let cluster = &mut TestCluster::default();
        register(cluster, 1, "a release without limits");
        assert_eq!(create_with(cluster, "old", "9000"), Ok(()));
        register(cluster, 2, "headwater.batch.bytes.max=1000");
        let refusal = create_with(cluster, "a", "1001").unwrap_err().to_string();
        assert!(
            refusal.contains("max.message.bytes=1001 is more than the memory limit of broker 1")
        );
        assert_eq!(create_with(cluster, "a", "1000"), Ok(()));
        assert_eq!(create_with(cluster, "unlimited", "2147483647"), Ok(()));
        let old = || ConfigResource::topic("old");
        assert!(alter(cluster, old(), "retention.ms", "5"));
        assert!(alter(cluster, old(), "max.message.bytes", "8000"));
        assert!(!alter(cluster, old(), "max.message.bytes", "8001"));
        assert!(!alter(cluster, ConfigResource::all_brokers(), "message.max.bytes", "1001"));
    }

    fn replicas_on(cluster: &TestCluster, id: i32) -> usize {
        count_replicas(&cluster.image, &cluster.image).get(&BrokerId(id)).map_or(0, |it| it.all)
    }

    #[test]
    fn only_the_topics_that_do_not_fit_fail() {
        let cluster = &mut TestCluster::default();
        register(cluster, 1, "headwater.replicas.max=10");
        assert_eq!(run(cluster, creating("a", 5, false)), Ok(()));
        let topics = [("a", 5), ("b", 6), ("c", 5), ("d", 1)]
            .map(|(name, partitions)| NewTopic { partitions, ..create(name) });
        let command = CreateTopics { topics: topics.into(), validate_only: false };
        let results = outcomes(cluster, Command::CreateTopics(command));
        let codes: Vec<_> = results.into_iter().map(|it| it.map_err(|error| error.code)).collect();
        assert_eq!(codes, [Err(ErrorCode::TopicAlreadyExists), FULL, Ok(()), FULL]);
    }

    #[test]
    fn a_full_broker_is_avoided_and_takes_only_moves_that_heal() {
        let cluster = &mut TestCluster::default();
        register(cluster, 1, "headwater.replicas.max=3");
        cluster.run(Command::RegisterBroker(broker(2))).unwrap();
        for name in ["a", "b"] {
            let topics = vec![NewTopic { partitions: 20, replication_factor: 1, ..create(name) }];
            let command = Command::CreateTopics(CreateTopics { topics, validate_only: false });
            assert_eq!(run(cluster, command), Ok(()));
        }
        assert_eq!([1, 2].map(|id| replicas_on(cluster, id)), [3, 37]);

        let moving = || {
            let partition = headwater_types::PartitionIndex(0);
            let replicas = Some(vec![BrokerId(1)]);
            let partitions = vec![Reassignment { topic: "b".into(), partition, replicas }];
            ReassignPartitions { partitions, allow_replication_factor_change: true }
        };
        let planned = Command::ReassignPlanned { command: moving(), unpins: false };
        assert!(matches!(Check::of(&planned), Check::Moves));
        assert_eq!(run(cluster, Command::ReassignPartitions(moving())), FULL);
        cluster.run(Command::FenceBroker(BrokerId(2))).unwrap();
        assert_eq!(run(cluster, Command::ReassignPartitions(moving())), Ok(()));
        assert_eq!(replicas_on(cluster, 1), 4);
    }
}
