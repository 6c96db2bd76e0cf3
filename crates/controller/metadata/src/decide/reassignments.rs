//! Moving the replicas of partitions between brokers (KIP-455).
//!
//! A reassignment adds the new replicas and marks the old ones for removal. [`Transition`] removes them once the new
//! ones are in the ISR.

use super::admission::{Admission, TopicState};
use super::configs::ElectionRules;
use super::extensions::{balancer, growth};
use super::placement::Placer;
use super::topics::check_assignment;
use super::transition::{Transition, change_topic};
use super::{DecideContext, Emitter, check_item_count, emptied};
use crate::command::{CommandError, CommandReply, ItemResult, ReassignPartitions, Reassignment};
use crate::image::{Image, PartitionImage};
use crate::record::Kind;
use headwater_types::topics::{DEFAULT_REPLICATION_FACTOR_MAX, INTERNAL_TOPICS};
use headwater_types::{BrokerId, ErrorCode, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// The settings that say how many replicas the [`INTERNAL_TOPICS`] have.
const INTERNAL_REPLICATION_FACTORS: [&str; INTERNAL_TOPICS.len()] = [
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "share.coordinator.state.topic.replication.factor",
];

pub(super) fn reassign(
    out: &mut Emitter,
    command: &ReassignPartitions,
    context: &DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    reassign_and_pin(out, command, Some(true), context).map(CommandReply::PartitionsReassigned)
}

/// Reassigns partitions, and takes over the balancer's moves of them. `is_pinned` is their new state, if it changes.
pub(super) fn reassign_and_pin(
    out: &mut Emitter,
    command: &ReassignPartitions,
    is_pinned: Option<bool>,
    context: &DecideContext<'_>,
) -> Result<Vec<ItemResult<()>>, CommandError> {
    check_item_count(command.partitions.len())?;
    let mut accepted: BTreeMap<TopicId, Vec<_>> = BTreeMap::new();
    let mut results = Vec::with_capacity(command.partitions.len());
    let (mut left, mut joined) = (BTreeSet::new(), BTreeSet::new());
    let admission = Admission::new(out.image(), context);
    for request in &command.partitions {
        let planned = plan(out.image(), command, request, &admission, context);
        if let Ok((topic, _)) = planned
            && ends_growth(out.image(), topic, request, is_pinned)
        {
            growth::unmark(out, topic)?;
        }
        if let Ok((topic, Some(new))) = &planned {
            let old = out.image().topic(*topic).and_then(|it| it.partition(request.partition));
            let before = old.map(PartitionImage::target_replicas).unwrap_or_default();
            let after = new.target_replicas();
            joined.extend(after.iter().filter(|id| !before.contains(id)));
            // A cancellation says nothing about the future of the move's target.
            left.extend(
                before.iter().filter(|id| !after.contains(id) && request.replicas.is_some()),
            );
            out.emit(Kind::Partition(new.to_record(*topic, request.partition)))?;
        }
        if let Ok((topic, _)) = planned {
            let partition = request.partition;
            balancer::mark_move(out, TopicPartition { topic, partition }, false)?;
            if is_pinned.is_some() || request.replicas.is_some() {
                balancer::set_placement(out, TopicPartition { topic, partition }, Vec::new())?;
            }
            accepted.entry(topic).or_default().push(partition);
        }
        results.push(planned.map(drop));
    }
    if let Some(is_pinned) = is_pinned {
        for (topic, partitions) in accepted {
            balancer::set_pins(out, topic, partitions, is_pinned, context)?;
        }
    }
    emptied::release(out, joined)?;
    emptied::record(out, left, context)?;
    Ok(results)
}

/// Whether an operator chooses fewer replicas than growth would give, or cancels new ones. A drain chooses no number.
fn ends_growth(
    image: &Image,
    topic: TopicId,
    request: &Reassignment,
    is_pinned: Option<bool>,
) -> bool {
    let Some(old) = image.topic(topic).and_then(|it| it.partition(request.partition)) else {
        return false;
    };
    match &request.replicas {
        None => old.adding_replicas.len() > old.removing_replicas.len(),
        Some(target) if target.len() >= DEFAULT_REPLICATION_FACTOR_MAX => false,
        Some(target) => is_pinned == Some(true) || target.len() != old.target_replicas().len(),
    }
}

/// Validates a reassignment with Kafka's checks, in Kafka's order. Returns the partition's new state if it changes.
fn plan(
    image: &Image,
    command: &ReassignPartitions,
    request: &Reassignment,
    admission: &Admission,
    context: &DecideContext<'_>,
) -> ItemResult<(TopicId, Option<PartitionImage>)> {
    let unknown = |text: String| CommandError::new(ErrorCode::UnknownTopicOrPartition, text);
    let (name, index) = (&request.topic, request.partition);
    let topic = image
        .topic_named(name)
        .ok_or_else(|| unknown(format!("Unable to find a topic named {name}.")))?;
    let state = topic
        .partition(index)
        .ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;
    let mut transition = Transition::new(image, state, ElectionRules::of(image, topic, context));
    let Some(target) = &request.replicas else {
        return Ok((topic.id, cancel(transition, request)?));
    };
    check_assignment(image, target, None)?;
    let (from, to) = (state.original_replicas().len(), target.len());
    if from != to && !command.allow_replication_factor_change {
        let text = format!("The replication factor is changed from {from} to {to}");
        return Err(CommandError::new(ErrorCode::InvalidReplicationFactor, text));
    }
    if from != to {
        let with = |replicas| TopicState { replicas, ..TopicState::of(topic) };
        admission.check(image, name, Some(with(from)), with(to), context)?;
    }
    begin(&mut transition, target);
    Ok((topic.id, transition.finish()))
}

/// Begins a reassignment, or gives the running one another target.
pub(super) fn begin(transition: &mut Transition<'_>, target: &[BrokerId]) {
    let old = transition.old;
    let original = old.original_replicas();
    let mut adding: Vec<_> = target.iter().copied().filter(|id| !original.contains(id)).collect();
    // If this replaces a running reassignment, drop the replicas that only the old target needed. But keep the
    // electable ones while too few of the original replicas are in sync.
    let in_sync = original.iter().filter(|id| old.isr.contains(id)).count();
    let is_short = in_sync < old.min_in_sync(transition.rules.min_in_sync);
    let mut removing = old.replicas.clone();
    let needed = |id: &BrokerId| original.contains(id) || is_short && is_electable(old, id);
    // A new replica that has become the leader stays until its transfer. It counts as both added and removed.
    let leader = transition.running_leader().filter(|id| !needed(id));
    removing.retain(|id| !target.contains(id) && (needed(id) || leader == Some(*id)));
    transition.next_leader = None;
    if let Some(leader) = leader.filter(|id| !target.contains(id)) {
        adding.push(leader);
        transition.request_transfer(target);
    }
    adding.sort_unstable();
    removing.sort_unstable();
    transition.set_replicas([target, &removing].concat());
    transition.new.adding_replicas = adding;
    transition.new.removing_replicas = removing;
}

/// Cancels a reassignment by restoring the original replicas, unless that may lose committed records.
fn cancel(
    mut transition: Transition<'_>,
    request: &Reassignment,
) -> ItemResult<Option<PartitionImage>> {
    let old = transition.old;
    if !old.is_reassigning() {
        let text = "No partition reassignment is in progress.";
        return Err(CommandError::new(ErrorCode::NoReassignmentInProgress, text));
    }
    let original = old.original_replicas();
    let is_complete = |id: &BrokerId| old.isr.contains(id) || old.elr.contains(id);
    let copies = original.iter().filter(|id| is_complete(id)).count();
    let ElectionRules { unclean: allows_loss, min_in_sync, .. } = transition.rules;
    let restored = PartitionImage { replicas: original.clone(), ..PartitionImage::default() };
    let is_short = copies < restored.min_in_sync(min_in_sync);
    let has_successor = original.iter().any(|id| old.isr.contains(id));
    let leaves = transition.running_leader().filter(|id| !original.contains(id));
    transition.next_leader = None;
    match leaves.filter(|_| has_successor && !is_short) {
        Some(leader) => {
            transition.set_replicas([original.as_slice(), &[leader]].concat());
            transition.new.adding_replicas = vec![leader];
            transition.new.removing_replicas = vec![leader];
            transition.request_transfer(&original);
        }
        None => transition.set_replicas(original),
    }
    let new = transition.finish();
    if !old.adding_replicas.iter().any(|id| is_electable(old, id)) {
        return Ok(new);
    }
    let leader = new.as_ref().and_then(|new| new.leader);
    let reason = if !leader.is_some_and(|id| allows_loss || is_complete(&id)) {
        "it would require an unclean leader election."
    } else if is_short && !allows_loss {
        "fewer than min.insync.replicas copies would be left. Reassign it to its old replicas instead."
    } else {
        return Ok(new);
    };
    let Reassignment { topic, partition, .. } = request;
    let text =
        format!("Unable to revert partition assignment for {topic}:{partition} because {reason}");
    Err(CommandError::new(ErrorCode::InvalidReplicaAssignment, text))
}

/// Whether a replica is in the ISR, the ELR or the last known ELR, so that the partition may depend on its records.
fn is_electable(partition: &PartitionImage, replica: &BrokerId) -> bool {
    let PartitionImage { isr, elr, last_known_elr, .. } = partition;
    isr.contains(replica) || elr.contains(replica) || last_known_elr.contains(replica)
}

/// Adds replicas to internal topics that were created while the cluster had too few brokers. Skips a topic that already
/// has a replica on `newcomer`, so that a mere restart does not override the operator's assignment.
pub(super) fn grow_internal_topics(
    out: &mut Emitter,
    newcomer: BrokerId,
    context: &DecideContext<'_>,
) -> Result<(), CommandError> {
    for (name, setting) in INTERNAL_TOPICS.into_iter().zip(INTERNAL_REPLICATION_FACTORS) {
        let Some(topic) = out.image().topic_named(name).cloned() else { continue };
        if topic.partitions().any(|(_, one)| one.replicas.contains(&newcomer)) {
            continue;
        }
        let set = context.policy.configs.set_at_start(setting);
        let wanted = set.and_then(|text| text.trim().parse().ok());
        let wanted = wanted.unwrap_or(DEFAULT_REPLICATION_FACTOR_MAX);
        let mut placer = Placer::of_active(out.image());
        let all = out.image().brokers().map(|one| one.id);
        let excluded: Vec<_> = all.filter(|id| out.image().is_excluded(*id)).collect();
        let is_short = |one: &PartitionImage| one.target_replicas().len() < wanted;
        change_topic(out, context, &topic, is_short, |transition| {
            let old = transition.old;
            let mut target = old.target_replicas();
            let before = target.len();
            placer.extend(
                &mut target,
                wanted,
                &[old.removing_replicas.as_slice(), &excluded].concat(),
            );
            if target.len() > before {
                placer.choose_leader(&mut target);
                begin(transition, &target);
            }
        })?;
    }
    Ok(())
}
