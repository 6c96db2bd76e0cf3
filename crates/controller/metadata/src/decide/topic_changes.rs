//! Adding partitions to topics, and deleting topics.

use super::admission::Admission;
use super::configs::ElectionRules;
use super::extensions::{balancer, check_not_mirrored, dead_letters, growth, tiers};
use super::placement::Placer;
use super::topics::{
    all_fenced, check_assignment, check_cluster_size, duplicates, fenced, make_absent_eligible,
    new_partition,
};
use super::{DecideContext, Emitter, check_item_count, too_large};
use crate::command::{
    CommandError, CommandReply, CreatePartitions, DeleteTopics, DeletedTopic, ItemResult,
    MorePartitions, TopicRef,
};
use crate::image::{Image, PartitionImage, TopicImage};
use crate::limits;
use crate::record::{Kind, RemoveTopicRecord};
use headwater_types::topics::INTERNAL_TOPICS;
use headwater_types::{ErrorCode, PartitionIndex, TopicId};
use std::sync::Arc;

pub(super) fn create_partitions(
    out: &mut Emitter,
    command: &CreatePartitions,
    context: &mut DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    check_item_count(command.topics.len())?;
    let duplicates = duplicates(command.topics.iter().map(|topic| topic.name.as_str()));
    let mut placer = Placer::new(out.image(), (context.ids)());
    let mut admission = Admission::new(out.image(), context);
    let mut results: Vec<ItemResult<()>> = Vec::with_capacity(command.topics.len());
    for more in &command.topics {
        if duplicates.contains(more.name.as_str()) {
            let error = CommandError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
            results.push(Err(error));
            continue;
        }
        let planned = check_not_mirrored(out.image(), &more.name)
            .and_then(|()| plan_new_partitions(out.image(), more, &mut placer));
        let planned = planned.and_then(|(topic, new)| {
            admission.admit_partitions(out.image(), &topic, new.len(), context)?;
            Ok((topic, new))
        });
        let outcome = match planned {
            Err(error) => Err(error),
            Ok((_, partitions)) if out.remaining_capacity() < partitions.len() => Err(too_large()),
            Ok((topic, mut partitions)) => {
                make_absent_eligible(
                    &mut partitions,
                    ElectionRules::of(out.image(), &topic, context),
                );
                let indexes = (topic.partition_count()..)
                    .map(|index| PartitionIndex(i32::try_from(index).unwrap_or(i32::MAX)));
                let assigned = more.assignments.as_ref().map_or(0, Vec::len);
                let assigned = indexes.clone().take(assigned).collect();
                // The source of a stopped mirror may have these partitions too. Epochs must tell their records apart.
                let stop_epoch = out.image().mirror_topic(&more.name).map(|entry| entry.stop_epoch);
                for (index, mut partition) in indexes.zip(partitions) {
                    partition.leader_epoch = stop_epoch.unwrap_or(partition.leader_epoch);
                    out.emit(Kind::Partition(partition.to_record(topic.id, index)))?;
                }
                balancer::set_pins(out, topic.id, assigned, true, context)?;
                if more.assignments.is_some() {
                    growth::unmark(out, topic.id)?;
                }
                Ok(())
            }
        };
        results.push(outcome);
    }
    if command.validate_only {
        out.discard();
    }
    Ok(CommandReply::PartitionsCreated(results))
}

/// Validates a CreatePartitions request for one topic, and places the new replicas. Returns the topic and its new
/// partitions.
pub(super) fn plan_new_partitions(
    image: &Image,
    more: &MorePartitions,
    placer: &mut Placer,
) -> ItemResult<(Arc<TopicImage>, Vec<PartitionImage>)> {
    let topic = image
        .topic_named(&more.name)
        .ok_or(CommandError::bare(ErrorCode::UnknownTopicOrPartition))?;
    let current = topic.partition_count();
    let wished = usize::try_from(more.count).unwrap_or(0);
    let refuse = |text: String| Err(CommandError::new(ErrorCode::InvalidPartitions, text));
    if more.count >= 0 && wished == current {
        return refuse(format!("Topic already has {current} partition(s)."));
    }
    if wished < current {
        return refuse(format!(
            "The topic {} currently has {current} partition(s); {} would not be an increase.",
            more.name, more.count
        ));
    }
    // Reject new partitions for an internal topic. Kafka allows them, but the new partition count maps most groups to
    // another partition, so they lose their state at once or after a restart.
    if INTERNAL_TOPICS.contains(&&*more.name) {
        return refuse(format!(
            "The number of partitions of {} cannot be changed: its records would not be found \
             again.",
            more.name
        ));
    }
    let additional = wished - current;
    if let Some(assignments) = &more.assignments
        && assignments.len() != additional
    {
        return Err(CommandError::new(
            ErrorCode::InvalidReplicaAssignment,
            format!(
                "Attempted to add {additional} additional partition(s), but only {} \
                 assignment(s) were specified.",
                assignments.len()
            ),
        ));
    }
    if wished > limits::PARTITIONS_PER_TOPIC_MAX {
        return Err(CommandError::new(
            ErrorCode::PolicyViolation,
            format!("A topic has at most {} partitions.", limits::PARTITIONS_PER_TOPIC_MAX),
        ));
    }
    check_cluster_size(image, additional)?;
    let replication_factor = topic.replication_factor();
    let partitions = match &more.assignments {
        Some(assignments) => {
            let mut partitions = Vec::with_capacity(additional);
            for (index, replicas) in (current..).zip(assignments) {
                check_assignment(image, replicas, Some(replication_factor))?;
                let index = PartitionIndex(i32::try_from(index).unwrap_or(i32::MAX));
                let partition = new_partition(image, replicas.clone());
                partitions.push(partition.ok_or_else(|| fenced(index))?);
            }
            partitions
        }
        None => {
            placer.check(replication_factor)?;
            (0..additional)
                .map(|_| new_partition(image, placer.place(replication_factor)))
                .collect::<Option<Vec<_>>>()
                .ok_or_else(all_fenced)?
        }
    };
    Ok((Arc::clone(topic), partitions))
}

pub(super) fn delete(
    out: &mut Emitter,
    command: &DeleteTopics,
    context: &DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    if !context.policy.delete_topic_enable {
        return Err(CommandError::bare(ErrorCode::TopicDeletionDisabled));
    }
    check_item_count(command.topics.len())?;
    let duplicates = duplicates(command.topics.iter());
    // Compare ids to find a topic that is listed once by name and once by id.
    let twice = {
        let image = out.image();
        let ids = command.topics.iter().filter_map(|topic| find(image, topic).ok());
        self::duplicates(ids.map(|topic| topic.id))
    };
    let admission = Admission::new(out.image(), context);
    let mut results = Vec::with_capacity(command.topics.len());
    for topic in &command.topics {
        let invalid = |text: &str| CommandError::new(ErrorCode::InvalidRequest, text);
        let found = find(out.image(), topic).cloned();
        let mut result = DeletedTopic {
            id: match topic {
                TopicRef::Id(id) => *id,
                TopicRef::Name(_) => TopicId::ZERO,
            },
            name: match topic {
                TopicRef::Name(name) => Some(name.as_str().into()),
                TopicRef::Id(_) => None,
            },
            outcome: Ok(()),
        };
        result.outcome = match (topic, found) {
            (TopicRef::Id(id), _) if id.is_zero() => {
                Err(invalid("Neither topic name nor id were specified."))
            }
            (TopicRef::Name(_), _) if duplicates.contains(topic) => {
                Err(invalid("Duplicate topic name."))
            }
            (TopicRef::Id(_), _) if duplicates.contains(topic) => {
                Err(invalid("Duplicate topic id."))
            }
            (_, Err(error)) => Err(error),
            (_, Ok(found)) if twice.contains(&found.id) => {
                result.id = found.id;
                Err(invalid("The provided topic name maps to an ID that was already supplied."))
            }
            (_, Ok(found)) => {
                result.id = found.id;
                result.name = Some(Arc::clone(&found.name));
                let record = RemoveTopicRecord { topic_id: Some(found.id.into()) };
                check_not_mirrored(out.image(), &found.name)
                    .and_then(|()| admission.check_deletion(&found))
                    .and_then(|()| tiers::delete_data(out, &found))
                    .and_then(|()| out.emit(Kind::RemoveTopic(record)))
                    .and_then(|()| dead_letters::unmark(out, &found.name))
            }
        };
        results.push(result);
    }
    Ok(CommandReply::TopicsDeleted(results))
}

fn find<'a>(image: &'a Image, topic: &TopicRef) -> ItemResult<&'a Arc<TopicImage>> {
    match topic {
        TopicRef::Name(name) => image.topic_named(name).ok_or_else(|| {
            CommandError::new(
                ErrorCode::UnknownTopicOrPartition,
                "This server does not host this topic-partition.",
            )
        }),
        TopicRef::Id(id) => image.topic(*id).ok_or_else(|| {
            CommandError::new(ErrorCode::UnknownTopicId, "This server does not host this topic ID.")
        }),
    }
}
