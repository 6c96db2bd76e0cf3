//! ISR changes from leaders, and log directory assignments from brokers.

use super::configs::ElectionRules;
use super::transition::Transition;
use super::{DecideContext, Emitter, check_item_count};
use crate::command::{
    AlterPartition, AlteredPartition, AssignReplicasToDirs, CommandError, CommandReply, ItemResult,
    PartitionAlteration, ReplicaDirectory,
};
use crate::image::{Image, PartitionImage};
use crate::record::Kind;
use headwater_types::{BrokerId, DirectoryId, ErrorCode, TopicPartition};
use std::collections::BTreeSet;

pub(super) fn alter(
    out: &mut Emitter,
    command: &AlterPartition,
    context: &DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    check_broker_epoch(out.image(), command.broker, command.broker_epoch)?;
    check_item_count(command.partitions.len())?;
    let mut results = Vec::with_capacity(command.partitions.len());
    for proposal in &command.partitions {
        let outcome = match check_alteration(out.image(), command.broker, proposal) {
            Err(code) => Err(code.into()),
            Ok(()) => alter_one(out, proposal, context)?,
        };
        results.push((proposal.partition, outcome));
    }
    Ok(CommandReply::PartitionsAltered(results))
}

fn alter_one(
    out: &mut Emitter,
    proposal: &PartitionAlteration,
    context: &DecideContext<'_>,
) -> Result<ItemResult<AlteredPartition>, CommandError> {
    let image = out.image();
    let found = find(image, proposal.partition).zip(image.topic(proposal.partition.topic));
    let Some((state, topic)) = found else {
        return Ok(Err(ErrorCode::UnknownTopicOrPartition.into()));
    };
    let mut transition = Transition::new(image, state, ElectionRules::of(image, topic, context));
    transition.is_automatic_move = image.is_automatic_move(proposal.partition);
    let names = |broker| proposal.new_isr.iter().any(|(id, _)| Some(*id) == broker);
    // A leader confirms a transfer by leaving itself out. It stays in sync.
    transition.is_transferred = names(state.next_leader) && !names(state.leader);
    if !transition.is_transferred {
        transition.new.isr = proposal.new_isr.iter().map(|(id, _)| *id).collect();
    }
    transition.new.leader_recovering = proposal.leader_recovering;
    let old_leader = state.leader;
    // Bump the partition epoch even if the ISR is unchanged. A leader proposes the current ISR when it does not know
    // the outcome of an earlier request, and the bump invalidates that request if it is still in flight.
    let new = transition.finish().unwrap_or_else(|| state.with_next_partition_epoch());
    out.emit(Kind::Partition(
        new.to_record(proposal.partition.topic, proposal.partition.partition),
    ))?;
    if new.leader != old_leader {
        return Ok(Err(ErrorCode::NewLeaderElected.into()));
    }
    Ok(Ok(AlteredPartition {
        leader: new.leader,
        leader_epoch: new.leader_epoch,
        isr: new.isr,
        partition_epoch: new.partition_epoch,
        leader_recovering: new.leader_recovering,
    }))
}

/// Validates a proposed ISR change with Kafka's checks, in Kafka's order.
fn check_alteration(
    image: &Image,
    broker: BrokerId,
    proposal: &PartitionAlteration,
) -> Result<(), ErrorCode> {
    if image.topic(proposal.partition.topic).is_none() {
        return Err(ErrorCode::UnknownTopicId);
    }
    let partition = find(image, proposal.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if proposal.leader_epoch > partition.leader_epoch
        || proposal.partition_epoch > partition.partition_epoch
    {
        // The sender has newer metadata than this controller, so this controller is no longer the active one.
        return Err(ErrorCode::NotController);
    }
    if proposal.leader_epoch < partition.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if partition.leader != Some(broker) {
        return Err(ErrorCode::InvalidRequest);
    }
    if proposal.partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let mut seen = BTreeSet::new();
    let replicas = &partition.replicas;
    if !proposal.new_isr.iter().all(|(id, _)| replicas.contains(id) && seen.insert(*id)) {
        return Err(ErrorCode::InvalidRequest);
    }
    // A leader that removes itself from the ISR hands leadership to the remaining members.
    let hands_over = !seen.is_empty() && seen.iter().all(|id| partition.isr.contains(id));
    // A leader that is cut off from its followers names one eligible replica instead.
    let names_eligible = seen.len() == 1 && seen.iter().all(|id| partition.elr.contains(id));
    if !seen.contains(&broker) && !hands_over && !names_eligible {
        return Err(ErrorCode::InvalidRequest);
    }
    if proposal.leader_recovering && (proposal.new_isr.len() > 1 || !partition.leader_recovering) {
        return Err(ErrorCode::InvalidRequest);
    }
    // KIP-903: each proposed ISR member must have its current broker epoch. Otherwise it has restarted since the leader
    // saw its fetch, and may have lost records. An epoch of -1 skips this check.
    let eligible = |id: BrokerId, epoch: i64| {
        let known = image.broker(id).filter(|known| epoch == -1 || epoch == known.epoch);
        known.is_some_and(|known| partition.is_online_on(known))
    };
    if !proposal.new_isr.iter().all(|&(id, epoch)| eligible(id, epoch)) {
        return Err(ErrorCode::IneligibleReplica);
    }
    Ok(())
}

pub(super) fn assign_directories(
    out: &mut Emitter,
    command: &AssignReplicasToDirs,
    context: &DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    check_broker_epoch(out.image(), command.broker, command.broker_epoch)?;
    check_item_count(command.replicas.len())?;
    let mut results = Vec::with_capacity(command.replicas.len());
    for replica in &command.replicas {
        let outcome = match plan_directory(out.image(), command.broker, replica, context) {
            Err(code) => Err(code.into()),
            Ok(None) => Ok(()),
            Ok(Some(new)) => {
                let TopicPartition { topic, partition } = replica.partition;
                out.emit(Kind::Partition(new.to_record(topic, partition)))?;
                Ok(())
            }
        };
        results.push((replica.partition, outcome));
    }
    Ok(CommandReply::ReplicasAssigned(results))
}

fn plan_directory(
    image: &Image,
    broker: BrokerId,
    replica: &ReplicaDirectory,
    context: &DecideContext<'_>,
) -> Result<Option<PartitionImage>, ErrorCode> {
    let topic = image.topic(replica.partition.topic).ok_or(ErrorCode::UnknownTopicId)?;
    let partition = find(image, replica.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let before = partition.directory_of(broker).ok_or(ErrorCode::NotLeaderOrFollower)?;
    let is_online =
        |log_dir| image.broker(broker).is_some_and(|one| one.log_dirs.contains(&log_dir));
    let mut transition =
        Transition::new(image, partition, ElectionRules::of(image, topic, context));
    transition.is_automatic_move = image.is_automatic_move(replica.partition);
    transition.set_directory(broker, replica.directory);
    if replica.directory == DirectoryId::LOST && before != DirectoryId::LOST {
        // The broker wants to discard a damaged log. Allow that only if another online replica is in the ISR or ELR,
        // and so has all committed records.
        let can_lead =
            |id: BrokerId| image.broker(id).is_some_and(|one| partition.is_online_on(one));
        if !partition.isr.iter().chain(&partition.elr).any(|&id| id != broker && can_lead(id)) {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        transition.lose_log(broker);
        // Bump the leader epoch, so that the leader forgets how far this replica had fetched.
        transition.restart_leader = true;
    } else {
        let was_offline = before != replica.directory && !before.is_zero() && !is_online(before);
        // A replica that moves out of an offline log directory has lost its log, because the broker cannot have copied
        // it. A partition's only copy is exempt: the broker reports a new directory for it only if it found the files
        // there.
        if was_offline && !partition.has_only_copy_on(broker) {
            transition.lose_log(broker);
        } else if !is_online(replica.directory) {
            transition.leave_isr(broker);
        }
    }
    Ok(transition.finish())
}

/// Looks up a partition's state in the metadata image.
pub(super) fn find(image: &Image, partition: TopicPartition) -> Option<&PartitionImage> {
    image.topic(partition.topic)?.partition(partition.partition)
}

/// Rejects a request from an earlier incarnation of a broker.
pub(super) fn check_broker_epoch(
    image: &Image,
    broker: BrokerId,
    epoch: i64,
) -> Result<(), CommandError> {
    match image.broker(broker) {
        None => Err(CommandError::new(
            ErrorCode::StaleBrokerEpoch,
            format!("No broker registration found for broker id {broker}"),
        )),
        Some(known) if known.epoch != epoch => Err(CommandError::new(
            ErrorCode::StaleBrokerEpoch,
            format!("Expected broker epoch {}, but got broker epoch {epoch}", known.epoch),
        )),
        Some(_) => Ok(()),
    }
}
