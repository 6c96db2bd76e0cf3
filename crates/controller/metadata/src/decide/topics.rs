//! Creating topics.

use super::admission::{self, Admission, TopicState};
use super::capacity::{Room, check_settings};
use super::configs::ElectionRules;
use super::extensions::{balancer, dead_letters, growth, tiers};
use super::placement::Placer;
use super::{DecideContext, Emitter, check_item_count, emptied};
use crate::command::{
    CommandError, CommandReply, CreateTopics, CreatedTopic, ItemResult, NewTopic,
};
use crate::image::{ConfigResource, ConfigResourceKind, Configs, Image, PartitionImage};
use crate::limits;
use crate::record::{ConfigRecord, Kind, TopicRecord};
use headwater_types::topics::{self, DEFAULT_REPLICATION_FACTOR_MAX};
use headwater_types::{BrokerId, ErrorCode, LeaderEpoch, PartitionIndex, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// The topic in which Kafka keeps its own metadata; no client may create it.
const METADATA_TOPIC: &str = "__cluster_metadata";

pub(super) fn create(
    out: &mut Emitter,
    command: &CreateTopics,
    context: &mut DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    check_item_count(command.topics.len())?;
    check_partition_count(out.image(), command, context)?;
    let duplicates = duplicates(command.topics.iter().map(|topic| topic.name.as_str()));
    // Check names only against the topics that existed before this request. As in Kafka, one request can thus create
    // two colliding names, such as `a.b` and `a_b`.
    let before = out.image().clone();
    let mut room = Room::of(&before);
    let mut placer = Placer::within(&before, &room, (context.ids)());
    let mut admission = Admission::new(&before, context);
    let mut results: Vec<ItemResult<CreatedTopic>> = Vec::with_capacity(command.topics.len());
    for topic in &command.topics {
        let result = if duplicates.contains(topic.name.as_str()) {
            Err(CommandError::new(ErrorCode::InvalidRequest, "Duplicate topic name."))
        } else {
            plan(&before, topic, context, &mut placer)
        };
        let result = result.and_then(|plan| {
            let resource = ConfigResource::topic(topic.name.as_str());
            check_settings(&before, &resource, plan.state().configs, &Configs::new())?;
            // A violated rule is the better explanation, because the client can act on it.
            let left = room.after(&before, &topic.name, &plan.partitions).or_else(|full| {
                admission.check(&before, &topic.name, None, plan.state(), context).and(Err(full))
            })?;
            admission.admit_topic(&before, &topic.name, plan.state(), context)?;
            room = left;
            Ok(plan)
        });
        // A rejected topic takes no room.
        placer.set_room(&room);
        results.push(match result {
            Err(error) => Err(error),
            Ok(plan) => {
                dead_letters::mark_early(out, &topic.name)?;
                dead_letters::mark(out, &topic.name)?;
                Ok(emit_topic(out, topic, plan, context)?)
            }
        });
    }
    if command.validate_only {
        out.discard();
    }
    Ok(CommandReply::TopicsCreated(results))
}

/// A validated new topic whose records have not been emitted yet.
pub(super) struct Plan {
    pub configs: Configs,
    /// The initial state of each partition; never empty.
    pub partitions: Vec<PartitionImage>,
    replication_factor: i16,
}

impl Plan {
    pub(super) fn state(&self) -> TopicState<'_> {
        let replicas = self.replication_factor.unsigned_abs().into();
        TopicState { partitions: self.partitions.len(), replicas, configs: &self.configs }
    }
}

/// As in Kafka, rejects the whole request if its topics have too many partitions in total.
fn check_partition_count(
    image: &Image,
    command: &CreateTopics,
    context: &DecideContext<'_>,
) -> Result<(), CommandError> {
    let requested = |topic: &NewTopic| {
        if !topic.assignments.is_empty() {
            topic.assignments.len()
        } else if topic.partitions == -1 {
            usize::try_from(context.policy.num_partitions).unwrap_or(0)
        } else {
            usize::try_from(topic.partitions).unwrap_or(0)
        }
    };
    let wished = command.topics.iter().map(requested).fold(0usize, usize::saturating_add);
    if wished > limits::PARTITIONS_PER_TOPIC_MAX {
        return Err(CommandError::new(
            ErrorCode::PolicyViolation,
            "Excessively large number of partitions per request.",
        ));
    }
    check_cluster_size(image, wished)
}

/// Rejects new partitions beyond the cluster's limit.
pub(super) fn check_cluster_size(image: &Image, additional: usize) -> Result<(), CommandError> {
    let total = image.partition_count().saturating_add(additional);
    if total > limits::PARTITIONS_PER_CLUSTER_MAX {
        let text = format!(
            "The cluster has {} partition(s); {additional} more would exceed its limit of {}.",
            image.partition_count(),
            limits::PARTITIONS_PER_CLUSTER_MAX
        );
        return Err(CommandError::new(ErrorCode::PolicyViolation, text));
    }
    Ok(())
}

/// The items that appear more than once.
pub(super) fn duplicates<T: Ord + Copy>(items: impl Iterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    items.filter(|&item| !seen.insert(item)).collect()
}

/// Validates a new topic with Kafka's checks, in Kafka's order, and assigns its replicas.
pub(super) fn plan(
    before: &Image,
    topic: &NewTopic,
    context: &mut DecideContext<'_>,
    placer: &mut Placer,
) -> ItemResult<Plan> {
    check_new_name(before, &topic.name)?;
    let configs = topic_configs(&topic.name, &topic.configs, context)?;
    tiers::check_level(before, &configs)?;
    super::configs::check_newly_dynamic(before, &configs)?;
    let partitions = if topic.assignments.is_empty() {
        automatic_partitions(before, topic, context, placer)?
    } else {
        manual_partitions(before, topic)?
    };
    let replicas = partitions.first().map_or(0, |partition| partition.replicas.len());
    let replication_factor = i16::try_from(replicas).unwrap_or(i16::MAX);
    Ok(Plan { configs, partitions, replication_factor })
}

/// Checks that a new topic may use this name. The checks run in the same order as in Kafka.
pub(super) fn check_new_name(before: &Image, name: &str) -> Result<(), CommandError> {
    if name == METADATA_TOPIC {
        return Err(CommandError::new(
            ErrorCode::InvalidRequest,
            format!("Creation of internal topic {METADATA_TOPIC} is prohibited."),
        ));
    }
    if before.topic_named(name).is_some() {
        return Err(CommandError::new(
            ErrorCode::TopicAlreadyExists,
            format!("Topic '{name}' already exists."),
        ));
    }
    if let Some(other) = before.colliding_topic(name) {
        return Err(CommandError::new(
            ErrorCode::InvalidTopicException,
            format!("Topic '{name}' collides with existing topic: {other}"),
        ));
    }
    check_topic_name(name)
}

/// Validates a topic name.
///
/// # Errors
///
/// [`ErrorCode::InvalidTopicException`] with Kafka's message.
pub fn check_topic_name(name: &str) -> Result<(), CommandError> {
    topics::check_name(name).map_err(|reason| {
        CommandError::new(
            ErrorCode::InvalidTopicException,
            format!("Topic name is invalid: {reason}"),
        )
    })
}

pub(super) fn topic_configs(
    topic: &str,
    configs: &[(String, Option<String>)],
    context: &DecideContext<'_>,
) -> ItemResult<Configs> {
    let nulls: Vec<&str> = configs
        .iter()
        .filter(|(_, value)| value.is_none())
        .map(|(name, _)| name.as_str())
        .collect();
    if !nulls.is_empty() {
        let text = format!("Null value not supported for topic configs: {}", nulls.join(","));
        return Err(CommandError::new(ErrorCode::InvalidConfig, text));
    }
    let configs: Configs = configs
        .iter()
        .filter_map(|(name, value)| Some((name.as_str().into(), value.as_deref()?.into())))
        .collect();
    if !configs.is_empty() {
        let resource = ConfigResource::topic(topic);
        context.policy.configs.validate(&resource, &configs, &Configs::new())?;
    }
    super::configs::check_sizes(&configs)?;
    Ok(configs)
}

fn automatic_partitions(
    before: &Image,
    topic: &NewTopic,
    context: &DecideContext<'_>,
    placer: &mut Placer,
) -> ItemResult<Vec<PartitionImage>> {
    if topic.replication_factor < -1 || topic.replication_factor == 0 {
        return Err(CommandError::new(
            ErrorCode::InvalidReplicationFactor,
            "Replication factor must be larger than 0, or -1 to use the default value.",
        ));
    }
    if topic.partitions < -1 || topic.partitions == 0 {
        return Err(CommandError::new(
            ErrorCode::InvalidPartitions,
            "Number of partitions was set to an invalid non-positive value.",
        ));
    }
    let partitions =
        if topic.partitions == -1 { context.policy.num_partitions } else { topic.partitions };
    let replicas = match (topic.replication_factor, context.policy.default_replication_factor) {
        (-1, None) => placer.broker_count().clamp(1, DEFAULT_REPLICATION_FACTOR_MAX),
        (-1, Some(default)) => usize::try_from(default).unwrap_or(0),
        (requested, _) => usize::try_from(requested).unwrap_or(0),
    };
    placer.check(replicas).map_err(|error| unable_to_replicate(replicas, error))?;
    check_replica_count(replicas)?;
    (0..partitions)
        .map(|_| {
            let replicas = placer.place(replicas);
            new_partition(before, replicas).ok_or_else(all_fenced)
        })
        .collect()
}

fn unable_to_replicate(replicas: usize, error: CommandError) -> CommandError {
    let reason = error.message.unwrap_or_default();
    let text = format!("Unable to replicate the partition {replicas} time(s): {reason}");
    CommandError::new(error.code, text)
}

/// Kafka's error if no replica can lead.
pub(super) fn all_fenced() -> CommandError {
    CommandError::new(
        ErrorCode::InvalidReplicationFactor,
        "All brokers are currently fenced or in controlled shutdown.",
    )
}

fn check_replica_count(replicas: usize) -> Result<(), CommandError> {
    if replicas > limits::REPLICAS_PER_PARTITION_MAX {
        let text = format!("More than {} replicas.", limits::REPLICAS_PER_PARTITION_MAX);
        return Err(CommandError::new(ErrorCode::InvalidReplicationFactor, text));
    }
    Ok(())
}

fn manual_partitions(before: &Image, topic: &NewTopic) -> ItemResult<Vec<PartitionImage>> {
    let refuse = |text: &str| Err(CommandError::new(ErrorCode::InvalidRequest, text));
    if topic.replication_factor != -1 {
        return refuse(
            "A manual partition assignment was specified, but replication factor was not set to \
             -1.",
        );
    }
    if topic.partitions != -1 {
        return refuse(
            "A manual partition assignment was specified, but numPartitions was not set to -1.",
        );
    }
    let mut partitions: BTreeMap<PartitionIndex, PartitionImage> = BTreeMap::new();
    let mut replication_factor = None;
    for (index, replicas) in &topic.assignments {
        let bad = |text: String| CommandError::new(ErrorCode::InvalidReplicaAssignment, text);
        if partitions.contains_key(index) {
            return Err(bad(format!(
                "Found multiple manual partition assignments for partition {index}"
            )));
        }
        check_assignment(before, replicas, replication_factor)?;
        replication_factor = Some(replicas.len());
        let partition = new_partition(before, replicas.clone()).ok_or_else(|| fenced(*index))?;
        partitions.insert(*index, partition);
    }
    let expected = (0..).map(PartitionIndex);
    if !partitions.keys().zip(expected).all(|(&index, expected)| index == expected) {
        return Err(CommandError::new(
            ErrorCode::InvalidReplicaAssignment,
            "partitions should be a consecutive 0-based integer sequence",
        ));
    }
    Ok(partitions.into_values().collect())
}

/// Kafka's error if no broker of a manual assignment can lead.
pub(super) fn fenced(index: PartitionIndex) -> CommandError {
    CommandError::new(
        ErrorCode::InvalidReplicaAssignment,
        format!(
            "All brokers specified in the manual partition assignment for partition {index} are \
             fenced or in controlled shutdown."
        ),
    )
}

/// Validates a manual replica assignment for one partition.
///
/// # Errors
///
/// The assignment is invalid. The error has Kafka's message.
pub fn check_assignment(
    image: &Image,
    replicas: &[BrokerId],
    replication_factor: Option<usize>,
) -> Result<(), CommandError> {
    let refuse = |text: String| Err(CommandError::new(ErrorCode::InvalidReplicaAssignment, text));
    if replicas.is_empty() {
        return refuse("The manual partition assignment includes an empty replica list.".into());
    }
    let mut sorted = replicas.to_vec();
    sorted.sort_unstable();
    let mut previous = None;
    for broker in sorted {
        if image.broker(broker).is_none() {
            return refuse(format!(
                "The manual partition assignment includes broker {broker}, but no such broker is \
                 registered."
            ));
        }
        if previous == Some(broker) {
            return refuse(format!(
                "The manual partition assignment includes the broker {broker} more than once."
            ));
        }
        previous = Some(broker);
    }
    match replication_factor {
        Some(expected) if expected != replicas.len() => refuse(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this \
             is not consistent with previous partitions, which have {expected} replica(s).",
            replicas.len()
        )),
        _ => check_replica_count(replicas.len()),
    }
}

/// The initial state of a partition; `None` if none of its replicas can lead.
pub(super) fn new_partition(image: &Image, replicas: Vec<BrokerId>) -> Option<PartitionImage> {
    let isr: Vec<BrokerId> =
        replicas.iter().copied().filter(|&broker| image.is_active(broker)).collect();
    let leader = *isr.first()?;
    let directories = replicas
        .iter()
        .map(|&id| image.broker(id).map(|broker| broker.default_directory()).unwrap_or_default())
        .collect();
    Some(PartitionImage {
        replicas,
        directories,
        isr,
        leader: Some(leader),
        leader_epoch: LeaderEpoch(0),
        ..PartitionImage::default()
    })
}

/// Adds a new partition's inactive replicas to the ELR if its ISR is below `min.insync.replicas`. They cannot miss
/// committed records, because such a partition commits none. With an empty ELR, the partition would stay leaderless
/// forever if its first leader lost its disk.
pub(super) fn make_absent_eligible(partitions: &mut [PartitionImage], rules: ElectionRules) {
    for new in
        partitions.iter_mut().filter(|new| new.isr.len() < new.min_in_sync(rules.min_in_sync))
    {
        new.elr = new.replicas.iter().copied().filter(|id| !new.isr.contains(id)).collect();
        new.elr.sort_unstable();
    }
}

fn emit_topic(
    out: &mut Emitter,
    topic: &NewTopic,
    mut plan: Plan,
    context: &mut DecideContext<'_>,
) -> Result<CreatedTopic, CommandError> {
    let id = context.topic_id(out.image());
    make_absent_eligible(
        &mut plan.partitions,
        ElectionRules::of_configs(out.image(), &plan.configs, context),
    );
    emit_records(out, id, &topic.name, &plan.configs, &plan.partitions)?;
    growth::mark_new(out, id, topic, context)?;
    let assigned = topic.assignments.iter().map(|(index, _)| *index).collect();
    balancer::set_pins(out, id, assigned, true, context)?;
    emptied::release(out, plan.partitions.iter().flat_map(|one| one.replicas.iter().copied()))?;
    tiers::handle_config_change(out, &topic.name, context)?;
    Ok(CreatedTopic {
        id,
        name: topic.name.as_str().into(),
        partitions: i32::try_from(plan.partitions.len()).unwrap_or(i32::MAX),
        replication_factor: plan.replication_factor,
    })
}

/// Emits the records of a topic, its configs and its partitions.
pub(super) fn emit_records(
    out: &mut Emitter,
    id: TopicId,
    name: &str,
    configs: &Configs,
    partitions: &[PartitionImage],
) -> Result<(), CommandError> {
    admission::require_level(out, configs, &Configs::new())?;
    out.emit(Kind::Topic(TopicRecord { topic_id: Some(id.into()), name: name.to_owned() }))?;
    for (name, value) in configs {
        out.emit(Kind::Config(ConfigRecord {
            resource_type: ConfigResourceKind::Topic.code().into(),
            topic_id: Some(id.into()),
            resource_name: String::new(),
            name: name.to_string(),
            value: Some(value.to_string()),
        }))?;
    }
    for (index, partition) in (0..).map(PartitionIndex).zip(partitions) {
        out.emit(Kind::Partition(partition.to_record(id, index)))?;
    }
    Ok(())
}
