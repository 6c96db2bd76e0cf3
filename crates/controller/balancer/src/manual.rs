//! Whole plans for an operator's commands. They follow the rules of the automatic balancer, but also move pinned
//! partitions, and have no limit on the number of moves.

use crate::disk::Amount;
use crate::even::{Goal, Reach};
use crate::model::{Model, Part};
use crate::problems::Problems;
use crate::status::LISTED_MOVES_MAX;
use crate::{Cluster, Move, Partition, Reason, Settings, Status, Topic};
use headwater_types::BrokerId;

/// One goal's moves can open new ones to another, so a plan repeats the goals at most this many times.
const PASSES_MAX: usize = 4;

/// The reason why a plan is impossible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Too few brokers are active and not cordoned.
    TooFewBrokers {
        /// The topic's name.
        topic: String,
        /// The partition's number.
        partition: i32,
        /// Its number of replicas.
        wanted: usize,
        /// The number of brokers that can hold one.
        found: usize,
    },
    /// A log directory cannot hold the replicas that it would get.
    NoRoom {
        /// Its broker.
        broker: BrokerId,
        /// The bytes that the plan and the running moves copy there, at least.
        needed_bytes: u64,
        /// Its free bytes.
        usable_bytes: u64,
    },
}

/// Spreads the selected partitions over the racks, relieves full disks, and evens out these partitions' loads.
pub fn balance(
    cluster: &Cluster,
    settings: &Settings,
    is_selected: impl Fn(&Topic, &Partition) -> bool,
) -> Vec<Move> {
    let mut model = Model::new(cluster, settings, |part| {
        part.is_selected = is_selected(part.topic, part.input);
        part.is_movable = part.is_selected;
    });
    model.spread_over_racks();
    model.relieve_disks();
    for _ in 0..PASSES_MAX {
        let mut has_changed = false;
        // The whole plan runs at once, so leaders are chosen among the final replicas.
        for goal in [Goal::Bytes, Goal::Replicas, Goal::Traffic, Goal::Leaders] {
            if model.is_uneven(goal) {
                has_changed |=
                    model.even_out(goal, Reach::Direct) | model.even_out(goal, Reach::Any);
            }
        }
        if !has_changed {
            break;
        }
    }
    model.moves()
}

/// Replaces some brokers in all their partitions.
///
/// # Errors
/// The other brokers are too few, or have no room.
pub fn drain(
    cluster: &Cluster,
    settings: &Settings,
    brokers: &[BrokerId],
) -> Result<Vec<Move>, Refusal> {
    let mut model = Model::new(cluster, settings, |_| {});
    for node in 0..model.nodes.len() {
        if brokers.contains(&model.nodes[node].id) {
            model.close(node);
        }
    }
    let refusals = model.replace(Reason::Manual, |_, part, node| {
        // A running move to a dead broker would keep the old replica for ever.
        let is_stuck = !node.is_active && part.input.adds(node.id);
        brokers.contains(&node.id)
            || is_stuck && brokers.iter().any(|&id| part.replica(id).is_some())
    });
    refusals.into_iter().next().map_or_else(|| Ok(model.moves()), |(_, refusal)| Err(refusal))
}

/// Gives each partition the number of replicas that `factor` names, as far as possible. Also returns the first
/// obstacle.
pub fn resize(
    cluster: &Cluster,
    settings: &Settings,
    factor: impl Fn(&Topic, &Partition) -> Option<usize>,
) -> (Vec<Move>, Option<Refusal>) {
    let mut model = Model::new(cluster, settings, |_| {});
    let (mut refusal, mut chosen) = (None, vec![0_usize; model.nodes.len()]);
    for topic in model.topics.clone() {
        let mut counts = model.topic_counts(topic.clone(), usize::MAX);
        for index in topic {
            let part = &model.parts[index];
            let Some(wanted) = factor(part.topic, part.input) else { continue };
            let before = part.to.len();
            for _ in wanted..before {
                let Some(spare) = most_dispensable(&model, &model.parts[index], &counts) else {
                    break;
                };
                model.assign(index, Reason::Manual, |to| to.retain(|&node| node != spare));
                counts[spare] -= 1;
            }
            let grown = model.add_replicas(index, Reason::Manual, wanted, &mut counts);
            refusal = refusal.or(grown.err());
            // A topic that began on one broker has all its leaders there.
            let to = &model.parts[index].to;
            let open =
                to.iter().copied().enumerate().filter(|&(_, node)| model.nodes[node].is_open);
            if to.len() > before
                && let Some((place, node)) = open.min_by_key(|&(_, node)| chosen[node])
            {
                chosen[node] += 1;
                model.assign(index, Reason::Manual, |to| to.rotate_left(place));
            }
        }
    }
    (model.moves(), refusal)
}

fn most_dispensable(model: &Model<'_>, part: &Part<'_>, counts: &[Amount]) -> Option<usize> {
    part.to.iter().copied().max_by_key(|&node| {
        let is_in_sync = part.replica(model.nodes[node].id).is_some_and(|one| one.is_in_sync);
        let (in_rack, follows) =
            (model.in_rack(&part.to, node, node), part.to.first() != Some(&node));
        (!is_in_sync, !model.nodes[node].is_open, in_rack, follows, model.rank(part, node, counts))
    })
}

/// Checks a plan that an operator has written.
///
/// # Errors
/// The plan copies more to a log directory than it can hold.
pub fn check_room<'t>(
    cluster: &Cluster,
    target: impl Fn(&Topic, &Partition) -> Option<&'t [BrokerId]>,
) -> Result<(), Refusal> {
    let mut model = Model::new(cluster, &Settings::default(), |_| {});
    for index in 0..model.parts.len() {
        if let Some(ids) = target(model.parts[index].topic, model.parts[index].input) {
            let nodes = ids.iter().filter_map(|&id| model.node(id)).collect();
            model.assign(index, Reason::Manual, |to| *to = nodes);
        }
    }
    for part in model.changed().into_iter().filter(|part| part.size() > 0) {
        for (&index, node) in part.to.iter().map(|index| (index, &model.nodes[*index])) {
            let is_too_large =
                node.disk_of(part).is_none() && part.size() > node.storage.largest_room();
            if part.replica(node.id).is_none() && (is_too_large || node.disk(part).overflows()) {
                return Err(model.no_room(part, index, 0));
            }
        }
    }
    Ok(())
}

/// Tells how the balancer would heal the loss of some brokers, and of those that are down already. The status has the
/// loads after the healing. Also returns the bytes to copy, unless a size is unknown.
pub fn preview_loss(
    cluster: &Cluster,
    settings: &Settings,
    lost: &[BrokerId],
) -> (Status, Option<u64>) {
    let mut model = Model::new(cluster, settings, |_| {});
    for node in 0..model.nodes.len() {
        if lost.contains(&model.nodes[node].id) {
            model.close(node);
            model.nodes[node].is_active = false;
        } else if model.nodes[node].storage.largest_room() == 0 {
            model.close(node);
        }
    }
    let mut problems = Problems::default();
    if !problems.note_outage(&model) {
        model.heal(&mut problems, |_| true);
    }
    problems.note_leaderless(&model);
    problems.note_full_disks(&model);
    let mut planned = model.moves();
    let planned_count = planned.len();
    let bytes = planned.iter().try_fold(0, |sum, one| Some(one.bytes?.saturating_add(sum)));
    planned.truncate(LISTED_MOVES_MAX);
    let mut brokers = model.loads();
    brokers.retain(|one| model.is_active(one.id));
    let problems = problems.into_list();
    (Status { brokers, planned, planned_count, problems, ..Status::default() }, bytes)
}
