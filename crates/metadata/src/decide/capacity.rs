//! Rejects replicas and configs that a broker's memory cannot hold.
//!
//! A broker registers its limits in the names of features, such as `headwater.replicas.max=6000`. Every release stores
//! unknown features and ignores them, so this needs no new record. Only growth is rejected, so a broker that is over
//! its limit keeps working, and topics can be deleted.

use super::{Emitter, INTERNAL_TOPICS};
use crate::command::open::OpenCommand;
use crate::command::{Command, CommandError};
use crate::config::BrokerConfig;
use crate::image::{BrokerImage, ConfigResourceKind, FeatureRange, Image};
use crate::record::Kind;
use headwater_settings::internal::Budget;
use headwater_types::{BrokerId, ErrorCode};
use std::collections::BTreeMap;

const REPLICAS_FEATURE: &str = "headwater.replicas.max=";
const CONFIGS_FEATURE: &str = "headwater.configs.bytes.max=";

/// A topic's config up to this length is part of the memory of its replicas.
const SHORT_VALUE_BYTES: usize = 256;
/// The memory of a group's configs without their texts.
const RESOURCE_BYTES: usize = 1 << 10;

/// The features in which a broker registers its limits.
pub fn capacity_features(settings: &BrokerConfig) -> impl Iterator<Item = (String, FeatureRange)> {
    let configs_bytes = settings.memory.bytes(Budget::Configs);
    let limits = [(REPLICAS_FEATURE, settings.max_replicas), (CONFIGS_FEATURE, configs_bytes)];
    let range = FeatureRange { min_level: 0, max_level: 1 };
    limits.into_iter().filter_map(move |(name, limit)| Some((format!("{name}{}", limit?), range)))
}

fn limit_of(broker: &BrokerImage, feature: &str) -> Option<usize> {
    broker.features.keys().find_map(|name| name.strip_prefix(feature)?.parse().ok())
}

/// The checks that apply to the result of a command.
#[derive(Clone, Copy)]
pub(super) enum Check {
    Nothing,
    NewPartitions,
    NewPartitionsAndConfigs,
    Moves,
}

impl Check {
    pub(super) fn of(command: &OpenCommand) -> Self {
        match command {
            OpenCommand::Plain(
                Command::CreateTopics(_)
                | Command::AlterConfigs(_)
                | Command::IncrementalAlterConfigs(_),
            ) => Self::NewPartitionsAndConfigs,
            OpenCommand::Plain(Command::ReassignPartitions(_)) => Self::Moves,
            // An adopted topic is on the broker's disk already.
            OpenCommand::Plain(Command::AdoptTopic(_)) => Self::Nothing,
            _ => Self::NewPartitions,
        }
    }

    pub(super) fn run(self, out: &Emitter) -> Result<(), CommandError> {
        let (before, after) = (&out.base, out.discarded.as_ref().unwrap_or(out.image()));
        let has_new_partitions = after.partition_count() > before.partition_count();
        match self {
            Self::Nothing => return Ok(()),
            Self::NewPartitions | Self::NewPartitionsAndConfigs if !has_new_partitions => {}
            _ => check_replicas(before, after)?,
        }
        let mut kinds = out.records.iter().filter_map(|record| record.kind.as_ref());
        if matches!(self, Self::NewPartitionsAndConfigs) && kinds.any(is_counted_config) {
            check_configs(before, after)?;
        }
        Ok(())
    }
}

fn check_replicas(before: &Image, after: &Image) -> Result<(), CommandError> {
    let limits = after.brokers().filter_map(|one| Some((one.id, limit_of(one, REPLICAS_FEATURE)?)));
    let limits: Vec<_> = limits.filter(|(_, limit)| after.partition_count() > *limit).collect();
    if limits.is_empty() {
        return Ok(());
    }
    let (old, new) = (count_replicas(before), count_replicas(after));
    for (broker, limit) in limits {
        let [old, new] =
            [&old, &new].map(|counts| counts.get(&broker).copied().unwrap_or_default());
        // The coordinators' topics are always admitted, because all clients need them.
        if new.all > limit && new.of_users > old.of_users {
            let text = format!(
                "Broker {broker} would have {} replicas, and can hold {limit}. Delete topics, add brokers, or \
                 raise the broker's memory limit or max.replicas.",
                new.all
            );
            return Err(CommandError::new(ErrorCode::PolicyViolation, text));
        }
    }
    Ok(())
}

#[derive(Clone, Copy, Default)]
struct Replicas {
    all: usize,
    of_users: usize,
}

fn count_replicas(image: &Image) -> BTreeMap<BrokerId, Replicas> {
    let mut counts = BTreeMap::<BrokerId, Replicas>::new();
    for topic in image.topics() {
        let is_of_users = !INTERNAL_TOPICS.contains(&&*topic.name);
        for broker in topic.partitions().flat_map(|(_, partition)| partition.replicas.iter()) {
            let count = counts.entry(*broker).or_default();
            count.all += 1;
            count.of_users += usize::from(is_of_users);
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
        CreatePartitions, CreateTopics, DeleteTopics, MorePartitions, NewTopic, RegisterBroker,
        TopicRef,
    };
    use crate::decide::OFFSETS_TOPIC;
    use crate::decide::tests::{TestCluster, broker, create};

    fn register(cluster: &mut TestCluster, incarnation: u8, limit: &str) {
        let features = vec![(limit.to_owned(), FeatureRange { min_level: 0, max_level: 1 })];
        let incarnation_id = headwater_types::Uuid([incarnation; 16]);
        let broker = RegisterBroker { features, incarnation_id, ..broker(1) };
        cluster.run(Command::RegisterBroker(broker)).unwrap();
    }

    fn run(cluster: &mut TestCluster, command: Command) -> Result<(), ErrorCode> {
        cluster.run(command).map(drop).map_err(|error| error.code)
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
        let error = cluster.run(creating("a", 11, false)).unwrap_err();
        assert!(error.to_string().contains("Broker 1 would have 11 replicas, and can hold 10."));
        assert_eq!(run(cluster, creating("a", 10, false)), Ok(()));
        let topics = vec![MorePartitions { name: "a".into(), count: 11, assignments: None }];
        let more = CreatePartitions { topics, validate_only: false };
        assert_eq!(run(cluster, Command::CreatePartitions(more)), FULL);
        assert_eq!(run(cluster, creating(OFFSETS_TOPIC, 5, false)), Ok(()));
        assert_eq!(cluster.image.partition_count(), 15);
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
}
