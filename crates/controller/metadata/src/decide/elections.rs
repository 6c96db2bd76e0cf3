//! Handles ElectLeaders: the partition leader elections that an administrator requests.

use super::configs::ElectionRules;
use super::transition::Transition;
use super::{DecideContext, Emitter, check_item_count};
use crate::command::{CommandError, CommandReply, ElectLeaders, ElectionType, ItemResult};
use crate::image::{Image, PartitionImage};
use crate::record::Kind;
use headwater_types::{BrokerId, ErrorCode, TopicPartition};

pub(super) fn elect(
    out: &mut Emitter,
    command: &ElectLeaders,
    context: &DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    let all = command.partitions.is_none();
    let partitions = match &command.partitions {
        Some(partitions) => {
            check_item_count(partitions.len())?;
            partitions.clone()
        }
        None => all_partitions(out.image()),
    };
    // Lift the limit on metadata records per command. The count is still bounded: at most one record per partition.
    out.lift_limit();
    let mut results = Vec::new();
    for partition in partitions {
        let outcome = match plan(out.image(), partition, command.election, context) {
            // As in Kafka, if the request covers all partitions, the response omits those that need no election.
            Err(error) if all && error.code == ErrorCode::ElectionNotNeeded => continue,
            Err(error) => Err(error),
            Ok(None) => Ok(()),
            Ok(Some(new)) => {
                out.emit(Kind::Partition(new.to_record(partition.topic, partition.partition)))?;
                Ok(())
            }
        };
        results.push((partition, outcome));
    }
    Ok(CommandReply::LeadersElected(results))
}

fn all_partitions(image: &Image) -> Vec<TopicPartition> {
    image
        .topics_by_name()
        .flat_map(|topic| {
            topic.partitions().map(|(partition, _)| TopicPartition { topic: topic.id, partition })
        })
        .collect()
}

/// Returns the new state, unless the leader has been asked already to make way for the preferred one.
fn plan(
    image: &Image,
    topic_partition: TopicPartition,
    election: ElectionType,
    context: &DecideContext<'_>,
) -> ItemResult<Option<PartitionImage>> {
    let unknown = |text: String| CommandError::new(ErrorCode::UnknownTopicOrPartition, text);
    let topic = image
        .topic(topic_partition.topic)
        .ok_or_else(|| unknown(format!("No such topic id as {}", topic_partition.topic)))?;
    let state = topic.partition(topic_partition.partition).ok_or_else(|| {
        unknown(format!("No such partition as {}-{}", topic.name, topic_partition.partition))
    })?;
    let is_done = |state: &PartitionImage| match election {
        ElectionType::Preferred => state.has_preferred_leader(),
        ElectionType::Unclean => state.leader.is_some(),
    };
    if is_done(state) {
        return Err(CommandError::new(
            ErrorCode::ElectionNotNeeded,
            "Leader election not needed for topic partition.",
        ));
    }
    let mut transition = Transition::new(image, state, ElectionRules::of(image, topic, context));
    transition.is_requested = true;
    transition.elect_preferred = election == ElectionType::Preferred;
    transition.rules.unclean = election == ElectionType::Unclean;
    if election == ElectionType::Unclean {
        // An operator who has lost a broker for good can unregister it, or take the move over.
        let may_return = |id: &BrokerId| image.broker(*id).is_some_and(|one| !one.is_active());
        transition.is_automatic_move = image.is_automatic_move(topic_partition)
            && state.original_replicas().iter().any(may_return);
        recreate_missing_replica(&mut transition);
    }
    let new = transition.finish();
    let result = new.as_ref().unwrap_or(state);
    if is_done(result) || result.next_leader.is_some_and(|id| result.replicas.starts_with(&[id])) {
        return Ok(new);
    }
    Err(match election {
        ElectionType::Preferred => ErrorCode::PreferredLeaderNotAvailable.into(),
        ElectionType::Unclean => ErrorCode::EligibleLeadersNotAvailable.into(),
    })
}

/// Recreates a replica, empty, in another log directory if an active broker has lost the directory with the partition's
/// only copy. Automatic unclean elections (`unclean.leader.election.enable`) never do this, because the disk may merely
/// be unmounted.
fn recreate_missing_replica(transition: &mut Transition<'_>) {
    let (image, partition) = (transition.image, transition.old);
    let mut brokers = partition.replicas.iter().filter_map(|&id| image.broker(id));
    // Do nothing if any replica is online, because even one that a reassignment is still adding may have some of the
    // records.
    if brokers.clone().any(|broker| partition.is_online_on(broker)) {
        return;
    }
    if let Some(broker) = brokers.find(|one| one.is_active() && partition.has_only_copy_on(one.id))
    {
        transition.lose_tail(broker.id);
        transition.set_directory(broker.id, broker.default_directory());
    }
}
