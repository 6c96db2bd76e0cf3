//! The automatic balancer. Each round plans from the cluster as it is, and starts only the first few moves.

use crate::disk::{Amount, Storage};
use crate::downtime::{Condition, Downtime, Downtimes};
use crate::even::{Goal, Reach};
use crate::history::History;
use crate::model::{Model, Node, Part};
use crate::peaks::Peaks;
use crate::problems::{Problems, notes};
use crate::status::LISTED_MOVES_MAX;
use crate::{Cluster, Move, Problem, ProblemKind, Reason, Settings, Status};
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A round changes at most this many partitions without copying, because clients must find each new leader.
const REORDERS_PER_ROUND_MAX: usize = 50;
/// A move waits at most this long for a target that is down.
const TARGET_DOWN_TIME_MAX: Duration = Duration::from_secs(60);

/// The memory between rounds. It holds no plan, so another broker can take over with a new one at any time.
#[derive(Debug, Default)]
pub struct Balancer {
    downtimes: Downtimes,
    peaks: Peaks,
    /// The brokers that have taken part in balancing, and have not been emptied since.
    members: BTreeSet<BrokerId>,
    /// The goals that are not met.
    uneven: BTreeMap<Goal, Phase>,
    history: History,
    reported: BTreeSet<ProblemKind>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The load may even out by itself, for example when retention deletes a segment.
    Waiting {
        since: Duration,
    },
    Rebalancing,
}

/// The result of one round.
#[derive(Debug, Default)]
pub struct Round {
    /// The moves to start now. If the controller refuses one, a later round plans it again.
    pub moves: Vec<Move>,
    /// The kinds of problems that the last round did not have.
    pub new_problems: Vec<Problem>,
    /// The state to show.
    pub status: Status,
}

impl Balancer {
    /// The counts that the next balancer needs to heal in time.
    pub fn downtimes(&self) -> Vec<(BrokerId, Downtime)> {
        self.downtimes.all()
    }

    /// Continues a count of an earlier balancer. It has no effect after the first round.
    pub fn inherit(&mut self, broker: BrokerId, downtime: Downtime) {
        self.downtimes.inherit(broker, downtime);
    }

    /// Plans one round. `now` is a monotonic time with any origin.
    pub fn step(&mut self, cluster: &Cluster, settings: &Settings, now: Duration) -> Round {
        if let Some(time) = now.checked_sub(settings.rest) {
            self.history.end_rests(time);
        }
        let mut model = self.model(cluster, settings, now);
        if self.admit_members(&model) {
            self.start_rebalance();
            // The fair shares have changed, so earlier moves are no reason to wait.
            if self.history.release(now) {
                model = self.model(cluster, settings, now);
            }
        }
        let mut problems = Problems::default();
        let brokers = model.loads();
        let mut running = self.history.running(&model, &mut problems, now);
        let heals = |one: &Move| one.from.iter().any(|&id| !model.is_active(id));
        if running.iter().any(|one| one.reason == Reason::Inherited && !heals(one)) {
            self.start_rebalance();
        }
        let storage = model.nodes.iter().map(|node| node.storage.clone()).collect();
        self.plan(&mut model, settings, &mut problems, now);

        let (due, later) = split_due(&model, storage, settings);
        let moves: Vec<_> = due.iter().map(|part| model.to_move(part)).collect();
        for (part, one) in due.iter().zip(&moves) {
            self.history.start(part, one.clone(), now);
        }
        let problems = problems.into_list();
        let is_new = |one: &&Problem| !self.reported.contains(&one.kind);
        let new_problems = problems.iter().filter(is_new).cloned().collect();
        self.reported = problems.iter().map(|one| one.kind).collect();
        let running_count = running.len();
        running.truncate(LISTED_MOVES_MAX);
        let planned = due.iter().chain(&later).take(LISTED_MOVES_MAX);
        let status = Status {
            is_enabled: settings.is_enabled,
            brokers,
            running,
            running_count,
            planned: planned.map(|part| model.to_move(part)).collect(),
            planned_count: due.len() + later.len(),
            recent: self.history.recent(),
            problems,
            notes: notes(cluster, &model),
        };
        Round { moves, new_problems, status }
    }

    fn model<'a>(&mut self, cluster: &'a Cluster, settings: &Settings, now: Duration) -> Model<'a> {
        self.peaks.begin_model();
        let mut model = Model::new(cluster, settings, |part| {
            let input = part.input;
            part.is_movable =
                !input.is_pinned && input.leader.is_some() && !input.has_manual_move();
            part.keeps_leader = part.topic.is_internal;
            self.history.restrict(part, now);
            self.peaks.estimate(part);
        });
        self.history.count_freed(&mut model);
        model.is_stepwise = true;
        model
    }

    /// Runs the goals in order, as far as the state of the cluster allows.
    fn plan(
        &mut self,
        model: &mut Model<'_>,
        settings: &Settings,
        problems: &mut Problems,
        now: Duration,
    ) {
        problems.note_leaderless(model);
        // After an outage the brokers return one by one, and the last ones get the whole time too.
        let is_outage = problems.note_outage(model);
        let conditions = conditions(model, is_outage);
        let ids = model.nodes.iter().map(|node| node.id);
        self.downtimes.update(ids.zip(conditions.iter().copied()), settings, now);
        if is_outage {
            return;
        }
        for node in &mut model.nodes {
            node.is_unstable = self.downtimes.of(node.id).is_some();
        }
        let down_for = |node: &Node| {
            let time = self.downtimes.of(node.id).unwrap_or_default();
            if node.is_active { time.log_dir } else { time.broker }
        };
        let threshold = settings.heal_after.unwrap_or(Duration::MAX);
        let may_return = note_brokers(model, &conditions, problems, |node| {
            Some(settings.heal_after?.saturating_sub(down_for(node)))
        });
        let failed = model.redirect(|node| {
            node.is_in_maintenance || down_for(node) >= threshold.min(TARGET_DOWN_TIME_MAX)
        });
        self.history.rest_targets(model, &failed, settings.rest, now);
        // A proposal never starts, so it must neither delay the growth nor take its room.
        if !settings.is_enabled && !may_return {
            model.grow(problems);
        }
        model.heal(problems, |node| !node.is_in_maintenance && down_for(node) >= threshold);
        if model.make_way_for_healing() || may_return {
            return;
        }
        if settings.is_enabled {
            model.grow(problems);
        }
        if problems.has(ProblemKind::NoLoads) {
            return;
        }
        // This goal waits neither for a dead broker nor for another partition's move, because both can last for ever.
        if !problems.has(ProblemKind::CatchingUp) {
            model.restore_placements();
        }
        let unrest = [ProblemKind::Down, ProblemKind::CatchingUp, ProblemKind::ManualMove];
        let is_calm = !unrest.into_iter().any(|kind| problems.has(kind));
        // While a rolling restart adds racks, the rack of the remaining brokers is unknown.
        if is_calm && model.open.iter().all(|&node| model.nodes[node].rack.is_some()) {
            model.spread_over_racks();
        }
        // This goal does not wait for replicas to catch up, because those on a full disk never do.
        model.relieve_disks();
        problems.note_full_disks(model);
        if is_calm {
            self.even_out(model, settings, problems, now);
        }
    }

    /// Returns whether an empty broker has joined. It may have a few replicas already, such as those of a new topic.
    fn admit_members(&mut self, model: &Model<'_>) -> bool {
        let open = || model.open.iter().map(|&node| &model.nodes[node]);
        let count: Amount = open().map(|node| node.replicas.count()).sum();
        let bytes: Amount = open().map(|node| node.replicas.load).sum();
        let is_below =
            |own: Amount, total, divisor| own * divisor * (model.open.len() as Amount) < total;
        let has_joined = open().filter(|node| !self.members.contains(&node.id)).any(|node| {
            match self.members.is_empty() {
                // All brokers are new to a balancer that has just taken over.
                true => is_below(node.replicas.count(), count, 10),
                false => {
                    is_below(node.replicas.count(), count, 2)
                        || is_below(node.replicas.load, bytes, 2)
                }
            }
        });
        let stays = |node: &Node| self.members.contains(&node.id) && node.replicas.count() > 0;
        let members = model.nodes.iter().filter(|node| node.is_open || stays(node));
        self.members = members.map(|node| node.id).collect();
        has_joined
    }

    fn start_rebalance(&mut self) {
        self.uneven = Goal::ALL.map(|goal| (goal, Phase::Rebalancing)).into();
    }

    fn even_out(
        &mut self,
        model: &mut Model<'_>,
        settings: &Settings,
        problems: &mut Problems,
        now: Duration,
    ) {
        let is_changing =
            |part: &Part<'_>| part.reason.is_some() || part.input.reassignment.is_some();
        let is_quiet = |model: &Model<'_>| !model.parts.iter().any(is_changing);
        for goal in Goal::ALL {
            // Each move of a replica changes the choice of leaders.
            if goal == Goal::Leaders && !is_quiet(model) {
                continue;
            }
            let since = match self.uneven.remove(&goal) {
                Some(Phase::Rebalancing) => None,
                _ if !settings.balances_any_load || !model.is_uneven(goal) => continue,
                Some(Phase::Waiting { since }) => Some(since),
                None => Some(now),
            };
            if let Some(since) = since
                && settings.is_enabled
                && now.saturating_sub(since) < settings.rest
            {
                self.uneven.insert(goal, Phase::Waiting { since });
                problems.note(ProblemKind::Uneven, || format!("{goal:?}").to_lowercase());
                continue;
            }
            self.uneven.insert(goal, Phase::Rebalancing);
            // Only a part of the plan starts now. Indirect moves wait, because a later plan may not need them.
            if !model.even_out(goal, Reach::Direct) {
                model.even_out(goal, Reach::Any);
            }
        }
        if is_quiet(model) {
            self.uneven.retain(|_, phase| *phase != Phase::Rebalancing);
        }
    }
}

/// The state of each node.
fn conditions(model: &Model<'_>, is_outage: bool) -> Vec<Condition> {
    let of_node = |node: &Node| Condition {
        is_down: !node.is_active,
        is_excused: is_outage || node.is_in_maintenance,
        ..Condition::default()
    };
    let mut conditions: Vec<_> = model.nodes.iter().map(of_node).collect();
    for input in model.parts.iter().map(|part| part.input) {
        for replica in &input.replicas {
            let Some(node) = model.node(replica.broker) else { continue };
            let condition = &mut conditions[node];
            condition.has_replicas = true;
            condition.has_failed_log_dir |= replica.is_failed;
            condition.is_behind |= !replica.is_in_sync
                && !replica.is_failed
                && !condition.is_down
                && input.leader.is_some()
                && input.keeps(replica.broker);
        }
    }
    conditions
}

/// Notes which brokers are down or behind. `heals_in` gives the time until a node is healed. Returns whether balancing
/// must wait for a broker's return.
fn note_brokers(
    model: &Model<'_>,
    conditions: &[Condition],
    problems: &mut Problems,
    heals_in: impl Fn(&Node) -> Option<Duration>,
) -> bool {
    let mut may_return = false;
    for (node, condition) in model.nodes.iter().zip(conditions) {
        if condition.is_down && condition.has_replicas || condition.has_failed_log_dir {
            let outlook = match heals_in(node).map(|time| time.as_millis().div_ceil(1_000)) {
                _ if node.is_in_maintenance => "in maintenance".to_owned(),
                None => "healing is off".to_owned(),
                Some(0) => "healing has started".to_owned(),
                Some(seconds @ ..120) => format!("healing starts in {seconds} s"),
                Some(seconds) => format!("healing starts in {} min", seconds.div_ceil(60)),
            };
            problems.note(ProblemKind::Down, || format!("broker {} ({outlook})", node.id));
            may_return |= !node.is_in_maintenance && heals_in(node) != Some(Duration::ZERO);
        }
    }
    let behind = model.nodes.iter().zip(conditions).filter(|(_, one)| one.is_behind);
    problems.note_brokers(ProblemKind::CatchingUp, behind.map(|(node, _)| node));
    let silent = model.nodes.iter().filter(|node| node.is_active && !node.has_loads);
    problems.note_brokers(ProblemKind::NoLoads, silent);
    for part in model.parts.iter().filter(|part| part.input.has_manual_move()) {
        problems.note_partition(ProblemKind::ManualMove, part);
    }
    may_return
}

/// Splits the plan into the moves that can start now and the rest. Copying slows producers down on both its ends.
/// `storage` is that of each node without the plan.
fn split_due<'m, 'a>(
    model: &'m Model<'a>,
    mut storage: Vec<Storage>,
    settings: &Settings,
) -> (Vec<&'m Part<'a>>, Vec<&'m Part<'a>>) {
    let mut sending: BTreeMap<Option<BrokerId>, usize> = BTreeMap::new();
    let mut receiving: BTreeMap<BrokerId, usize> = BTreeMap::new();
    for input in model.parts.iter().map(|part| part.input) {
        if let Some(running) = input.automatic_move().filter(|_| input.is_copying()) {
            *sending.entry(input.leader).or_default() += 1;
            running.adding.iter().for_each(|&id| *receiving.entry(id).or_default() += 1);
        }
    }
    let is_busy =
        |count: Option<&usize>| count.copied().unwrap_or(0) >= settings.moves_per_broker_max;
    let mut reorders = 0;
    model.changed().into_iter().partition(|part| {
        let running = part.input.reassignment.as_ref();
        let is_allowed = settings.is_enabled || part.is_growth && part.reason != Some(Reason::Heal);
        if !is_allowed || running.is_some() && part.reason > Some(Reason::Redirect) {
            return false;
        }
        let new = || model.ids(part).filter(|&id| part.replica(id).is_none());
        if new().next().is_none() {
            reorders += 1;
            return reorders <= REORDERS_PER_ROUND_MAX;
        }
        let is_sending = part.input.is_copying();
        if !is_sending && is_busy(sending.get(&part.input.leader))
            || new().any(|id| is_busy(receiving.get(&id)))
        {
            return false;
        }
        // A replica that fits only into a broker's emptiest directory waits until no other is copied there.
        let targets = || new().filter_map(|id| model.node(id));
        let may_overflow = |one: &Storage| {
            one.disks.len() > 1 && one.growing > 0 && !one.takes_anywhere(part.size(), 100)
        };
        if targets().any(|node| may_overflow(&storage[node])) {
            return false;
        }
        for node in targets() {
            storage[node].unplaced.incoming += part.size();
            storage[node].growing += 1;
        }
        *sending.entry(part.input.leader).or_default() += usize::from(!is_sending);
        new().for_each(|id| *receiving.entry(id).or_default() += 1);
        true
    })
}
