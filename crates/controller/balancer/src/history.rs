//! Follows moves from their start until their partitions have rested. It only damps and explains: a balancer that
//! starts without it is still safe.

use crate::disk::Amount;
use crate::model::{Model, Part};
use crate::problems::Problems;
use crate::status::LISTED_MOVES_MAX;
use crate::{Move, ProblemKind, Reason};
use headwater_types::{BrokerId, TopicId};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// A move that the metadata does not show after this time was refused.
const START_TIME_MAX: Duration = Duration::from_secs(30);
/// A move whose new replicas keep their size for this long is reported.
const STALL_TIME: Duration = Duration::from_secs(5 * 60);
/// The rest of a target doubles with each failure, up to this many times the first.
const TARGET_REST_FACTOR_MAX: u32 = 16;

pub(crate) type Key = (TopicId, i32);

#[derive(Debug, Default)]
pub(crate) struct History {
    started: BTreeMap<Key, Started>,
    resting: BTreeMap<Key, Rest>,
    /// The rests that began until then keep no replica in place.
    released_until: Option<Duration>,
    recent: VecDeque<Move>,
    /// The targets of failed moves: the end of each one's last rest, and its length as a multiple of the first.
    failed_targets: BTreeMap<BrokerId, (Duration, u32)>,
}

#[derive(Debug)]
struct Started {
    plan: Move,
    size: Option<Amount>,
    /// The size of the new replicas, and the time when it last changed.
    progress: (Amount, Duration),
}

#[derive(Debug, Default)]
struct Rest {
    since: Duration,
    joined: Vec<BrokerId>,
    left: Vec<BrokerId>,
    keeps_leader: bool,
    size: Option<Amount>,
}

pub(crate) fn key(part: &Part<'_>) -> Key {
    (part.topic.id, part.input.index)
}

impl History {
    /// Ends the rests that began at or before `time`.
    pub fn end_rests(&mut self, time: Duration) {
        self.resting.retain(|_, rest| rest.since > time);
    }

    /// Lets all replicas that have moved so far move again. Returns whether there are any.
    pub fn release(&mut self, now: Duration) -> bool {
        self.released_until = Some(now);
        !self.resting.is_empty()
    }

    /// Notes the end of a partition's move, and protects its recent changes.
    pub fn restrict(&mut self, part: &mut Part<'_>, now: Duration) {
        let has_arrived = |one: &Started| part.input.target().eq(one.plan.to.iter().copied());
        if let Some(running) = &part.input.reassignment {
            part.resting.extend(running.adding.iter().chain(&running.removing));
            part.arrived.extend(&running.adding);
            part.keeps_leader = true;
        } else if self.started.get(&key(part)).is_some_and(has_arrived)
            && let Some(Started { plan, size, .. }) = self.started.remove(&key(part))
        {
            let rest = self.resting.entry(key(part)).or_default();
            rest.joined.retain(|id| plan.to.contains(id));
            rest.joined.extend(plan.to.iter().filter(|id| !plan.from.contains(id)));
            rest.left.retain(|id| !plan.to.contains(id));
            rest.left.extend(plan.from.iter().filter(|id| !plan.to.contains(id)));
            (rest.since, rest.size, rest.keeps_leader) = (now, size, plan.reason == Reason::Leader);
            self.recent.push_front(plan);
            self.recent.truncate(LISTED_MOVES_MAX);
        }
        if let Some(rest) = self.resting.get(&key(part)) {
            part.arrived.extend(&rest.joined);
            if Some(rest.since) > self.released_until {
                part.resting.extend(rest.joined.iter().chain(&rest.left));
                part.keeps_leader |= rest.keeps_leader;
            }
            if part.input.original().all(|id| rest.joined.contains(&id)) {
                // All reported sizes may be from the middle of the copy.
                part.bytes = part.bytes.max(rest.size);
            }
        }
    }

    /// Starts a rest for the nodes that have `failed` as targets, and marks all resting nodes.
    pub fn rest_targets(
        &mut self,
        model: &mut Model<'_>,
        failed: &[usize],
        rest: Duration,
        now: Duration,
    ) {
        let memory = rest.saturating_mul(TARGET_REST_FACTOR_MAX);
        self.failed_targets.retain(|_, (until, _)| now.saturating_sub(*until) < memory);
        for &node in failed {
            let (until, factor) = self.failed_targets.entry(model.nodes[node].id).or_default();
            if *until <= now {
                *factor = (*factor * 2).clamp(1, TARGET_REST_FACTOR_MAX);
                *until = now.saturating_add(rest.saturating_mul(*factor));
            }
        }
        for node in &mut model.nodes {
            node.is_resting = self.failed_targets.get(&node.id).is_some_and(|one| one.0 > now);
        }
    }

    /// Tells the model which space the brokers may not have reported as free yet.
    pub fn count_freed(&self, model: &mut Model<'_>) {
        for rest in self.resting.values() {
            for &id in &rest.left {
                if let Some(node) = model.node(id) {
                    model.nodes[node].storage.freed += rest.size.unwrap_or(0);
                }
            }
        }
    }

    /// The balancer's running moves, in a model that no goal has changed yet. Forgets the moves that have vanished.
    pub fn running(
        &mut self,
        model: &Model<'_>,
        problems: &mut Problems,
        now: Duration,
    ) -> Vec<Move> {
        let mut before = std::mem::take(&mut self.started);
        let mut moves = Vec::new();
        for part in &model.parts {
            let Some(running) = part.input.automatic_move() else { continue };
            let plan = model.to_move(part);
            let logs = running.adding.iter().filter_map(|&id| part.replica(id)?.log);
            let copied = logs.map(|log| Amount::from(log.bytes)).sum();
            let inherited =
                || Started { plan: plan.clone(), size: part.bytes, progress: (copied, now) };
            let mut started = before.remove(&key(part)).unwrap_or_else(inherited);
            if started.progress.0 != copied {
                started.progress = (copied, now);
            } else if now.saturating_sub(started.progress.1) >= STALL_TIME {
                problems.note_partition(ProblemKind::Stalled, part);
            }
            moves.push(Move { reason: started.plan.reason, ..plan });
            self.started.insert(key(part), started);
        }
        before.retain(|_, one| now.saturating_sub(one.progress.1) < START_TIME_MAX);
        self.started.append(&mut before);
        moves
    }

    pub fn start(&mut self, part: &Part<'_>, plan: Move, now: Duration) {
        self.started.insert(key(part), Started { plan, size: part.bytes, progress: (0, now) });
    }

    pub fn recent(&self) -> Vec<Move> {
        self.recent.iter().cloned().collect()
    }
}
