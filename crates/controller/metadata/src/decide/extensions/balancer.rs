//! Starts the balancer's moves, and records which partitions an operator has placed.
//!
//! The balancer may plan from old metadata, and two brokers may both believe that they run it. So the controller checks
//! each move again.

use super::emit;
use crate::command::{CommandError, CommandReply, ItemResult};
use crate::decide::admission::{Admission, TopicState};
use crate::decide::configs::ElectionRules;
use crate::decide::transition::Transition;
use crate::decide::{
    DecideContext, Emitter, check_assignment, check_item_count, features, is_cordoned,
    reassignments,
};
use crate::extension::{AutomaticMove, Record};
use crate::image::{BALANCER_ENABLE, ConfigResource, Image, PartitionImage, TopicImage};
use crate::record::Kind;
use crate::version;
use headwater_types::topics::DEFAULT_REPLICATION_FACTOR_MAX;
use headwater_types::{BrokerId, ErrorCode, PartitionIndex, TopicId, TopicPartition};

pub(in crate::decide) fn start_moves(
    out: &mut Emitter,
    moves: &[AutomaticMove],
    moves_per_broker_max: usize,
    context: &DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    check_item_count(moves.len())?;
    // Topics grow even while the balancer is off.
    let is_growth = !moves.is_empty() && moves.iter().all(|one| changes_count(out.image(), one));
    if cluster_setting(out.image()) == Some(false) && !is_growth {
        return Err(CommandError::new(ErrorCode::PolicyViolation, "The balancer is turned off."));
    }
    record_use(out)?;
    let mut results = Vec::with_capacity(moves.len());
    for one in moves {
        let planned = plan(out.image(), one, moves_per_broker_max, context);
        if let Ok(Some(new)) = &planned {
            let partition = one.partition;
            let placement = placement_after(out.image(), partition, new, context);
            out.emit(Kind::Partition(new.to_record(partition.topic, partition.partition)))?;
            mark_move(out, partition, new.is_reassigning())?;
            set_placement(out, partition, placement)?;
        }
        results.push(planned.map(drop));
    }
    Ok(CommandReply::Items(results))
}

fn changes_count(image: &Image, AutomaticMove { partition, replicas, .. }: &AutomaticMove) -> bool {
    let old = image.topic(partition.topic).and_then(|topic| topic.partition(partition.partition));
    old.is_some_and(|old| old.target_replicas().len() != replicas.len())
}

/// The replicas to which a partition shall return after a move, if an operator has chosen them or excluded its topic.
fn placement_after(
    image: &Image,
    id: TopicPartition,
    new: &PartitionImage,
    context: &DecideContext<'_>,
) -> Vec<BrokerId> {
    let Some(topic) = image.topic(id.topic) else { return Vec::new() };
    let lists = |name, is_match: &dyn Fn(&str) -> bool| {
        let list = setting(image, name, context).unwrap_or_default();
        list.split(',').map(str::trim).any(|one| !one.is_empty() && is_match(one))
    };
    let is_kept = image.is_pinned(id)
        || lists("confluent.balancer.exclude.topic.names", &|name| *topic.name == *name)
        || lists("confluent.balancer.exclude.topic.prefixes", &|it| topic.name.starts_with(it));
    let before = || topic.partition(id.partition).map(PartitionImage::original_replicas);
    let placement = image.placement(id).map(<[_]>::to_vec).or_else(before);
    placement.filter(|ids| is_kept && *ids != new.replicas).unwrap_or_default()
}

/// Records a placement, or forgets it if it is empty. A cluster with an older node records none.
pub(in crate::decide) fn set_placement(
    out: &mut Emitter,
    partition: TopicPartition,
    replicas: Vec<BrokerId>,
) -> Result<(), CommandError> {
    if out.image().placement(partition).unwrap_or_default() == replicas
        || features::check_nodes_support(out.image(), version::PLACEMENTS).is_err()
    {
        return Ok(());
    }
    emit_uncounted(out, &Record::Placement { partition, replicas })
}

/// Validates a move. Returns the partition's new state if it changes.
fn plan(
    image: &Image,
    wanted: &AutomaticMove,
    moves_per_broker_max: usize,
    context: &DecideContext<'_>,
) -> ItemResult<Option<PartitionImage>> {
    let id = wanted.partition;
    let topic = image.topic(id.topic).ok_or(ErrorCode::UnknownTopicId)?;
    let old = topic.partition(id.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if old.partition_epoch != wanted.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion.into());
    }
    if old.is_reassigning() && !image.is_automatic_move(id) {
        return Err(ErrorCode::ReassignmentInProgress.into());
    }
    // Without a leader there is nothing to copy from, and an unclean election could choose the empty new replica.
    if old.leader.is_none() {
        return Err(ErrorCode::LeaderNotAvailable.into());
    }
    check_count(image, topic, old, wanted.replicas.len(), context)?;
    // A new pin does not change the epoch, so the plan may not know it.
    let is_online = |id: &BrokerId| image.broker(*id).is_some_and(|one| old.is_online_on(one));
    let heals = old.replicas.iter().any(|id| !is_online(id) && !wanted.replicas.contains(id));
    let keeps_placed = |placement: &[BrokerId]| {
        old.replicas.iter().all(|id| !placement.contains(id) || wanted.replicas.contains(id))
    };
    let returns = image.placement(id).is_some_and(keeps_placed);
    if image.is_pinned(id) && !old.is_reassigning() && !heals && !returns {
        return Err(ErrorCode::PolicyViolation.into());
    }
    // A replica may stay on an unregistered broker, because there may be room to replace only some of the lost ones.
    let mut added = wanted.replicas.clone();
    for kept in &old.replicas {
        if let Some(place) = added.iter().position(|id| id == kept) {
            added.remove(place);
        }
    }
    if !added.is_empty() {
        check_targets(image, old, &added)?;
        check_limit(image, (id, old), &added, moves_per_broker_max)?;
    }
    let mut transition = Transition::new(image, old, ElectionRules::of(image, topic, context));
    transition.is_automatic_move = true;
    transition.elect_preferred = added.is_empty() && !old.is_reassigning();
    reassignments::begin(&mut transition, &wanted.replicas);
    Ok(transition.finish())
}

/// A move keeps the number of replicas, unless it grows a marked topic or takes such growth back.
fn check_count(
    image: &Image,
    topic: &TopicImage,
    old: &PartitionImage,
    count: usize,
    context: &DecideContext<'_>,
) -> ItemResult<()> {
    let (original, target) = (old.original_replicas().len(), old.target_replicas().len());
    if count == target || (original..target).contains(&count) {
        return Ok(());
    }
    if count < target || count > DEFAULT_REPLICATION_FACTOR_MAX || !image.is_growing(topic.id) {
        return Err(ErrorCode::InvalidReplicationFactor.into());
    }
    let with = |replicas| TopicState { replicas, ..TopicState::of(topic) };
    let admission = Admission::new(image, context);
    admission.check(image, &topic.name, Some(with(original)), with(count), context)
}

fn check_targets(image: &Image, old: &PartitionImage, added: &[BrokerId]) -> ItemResult<()> {
    check_assignment(image, added, None)?;
    let is_open = |id: &BrokerId| {
        !old.replicas.contains(id)
            && !image.is_full(*id)
            && !image.is_excluded(*id)
            && image.broker(*id).is_some_and(|one| one.is_active() && !is_cordoned(image, one))
    };
    if added.iter().all(is_open) { Ok(()) } else { Err(ErrorCode::IneligibleReplica.into()) }
}

/// Limits the moves that copy from the partition's leader, and those that copy to each added replica.
fn check_limit(
    image: &Image,
    (id, old): (TopicPartition, &PartitionImage),
    added: &[BrokerId],
    limit: usize,
) -> ItemResult<()> {
    let others = || {
        let others = image.automatic_moves().filter(|(other, _)| *other != id).map(|(_, one)| one);
        others.filter(|one| one.copying_replicas().next().is_some())
    };
    let copies_to = |broker: &BrokerId| {
        others().flat_map(PartitionImage::copying_replicas).filter(|id| id == broker).count()
    };
    // A running move can always get another target, even if elections have put its leader above the limit.
    let is_source_busy =
        !old.is_reassigning() && others().filter(|one| one.leader == old.leader).count() >= limit;
    if is_source_busy || added.iter().any(|broker| copies_to(broker) >= limit) {
        return Err(ErrorCode::ThrottlingQuotaExceeded.into());
    }
    Ok(())
}

/// Sets or removes the mark of an automatic move.
pub(in crate::decide) fn mark_move(
    out: &mut Emitter,
    partition: TopicPartition,
    is_set: bool,
) -> Result<(), CommandError> {
    if out.image().is_automatic_move(partition) == is_set {
        return Ok(());
    }
    emit_uncounted(out, &Record::MoveMark { partition, is_set })
}

/// Pins or unpins partitions of a topic. Does nothing in a cluster whose balancer has never been on.
pub(in crate::decide) fn set_pins(
    out: &mut Emitter,
    topic: TopicId,
    mut partitions: Vec<PartitionIndex>,
    is_set: bool,
    context: &DecideContext<'_>,
) -> Result<(), CommandError> {
    partitions
        .retain(|&partition| out.image().is_pinned(TopicPartition { topic, partition }) != is_set);
    if partitions.is_empty() || !records_pins(out.image(), context) {
        return Ok(());
    }
    emit_uncounted(out, &Record::Pins { topic, partitions, is_set })
}

fn emit_uncounted(out: &mut Emitter, record: &Record) -> Result<(), CommandError> {
    out.uncounted(|out| {
        record_use(out)?;
        emit(out, record)
    })
}

/// Makes [`Image::has_used_balancer`] true, unless the cluster runs without `headwater.version`.
fn record_use(out: &mut Emitter) -> Result<(), CommandError> {
    features::require(out, version::BALANCER)?;
    let level = out.image().feature_level(version::FEATURE);
    if level >= version::BALANCER_MARK && !out.image().has_used_balancer() {
        out.emit(Image::balancer_used_record())?;
    }
    Ok(())
}

/// A setting of the cluster, or else of this controller's start.
fn setting(image: &Image, name: &str, context: &DecideContext<'_>) -> Option<String> {
    let set = image.configs(&ConfigResource::all_brokers()).and_then(|all| all.get(name));
    set.map(ToString::to_string).or_else(|| context.policy.configs.set_at_start(name))
}

/// Whether the balancer is or was on, so that the operator's placements need to be recorded.
pub(in crate::decide) fn records_pins(image: &Image, context: &DecideContext<'_>) -> bool {
    let set = || setting(image, BALANCER_ENABLE, context);
    let is_on = || set().map_or(image.balances_by_default(), |text| is_true(&text));
    image.has_used_balancer()
        || is_on() && features::check_nodes_support(image, version::BALANCER).is_ok()
}

fn cluster_setting(image: &Image) -> Option<bool> {
    Some(is_true(image.configs(&ConfigResource::all_brokers())?.get(BALANCER_ENABLE)?))
}

fn is_true(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("true")
}
