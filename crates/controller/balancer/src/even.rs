//! The goals that even out the brokers: traffic by changing preferred leaders, bytes by moving replicas, and the
//! numbers of both.
//!
//! The goals cannot undo each other. A move for load shortens the brokers' distance from the band around the fair
//! share. A move for counts never lengthens that distance.

use crate::Reason;
use crate::disk::{Amount, Disk};
use crate::model::{Model, Part, Tally};

/// A partition up to this size is always cheap enough to move for even counts.
pub(crate) const SMALL_BYTES_MAX: Amount = 128 << 10;
/// Loads that differ by less are even, however small the cluster is. In bytes, or bytes a second.
const TOLERANCE_MIN: Amount = SMALL_BYTES_MAX / 2;
/// A rebalance stops this close to the fair share, and starts at twice the distance.
const BYTES_TOLERANCE_PERCENT: Amount = 5;
/// Traffic varies more than size does.
const TRAFFIC_TOLERANCE_PERCENT: Amount = 10;
/// A rebalance stays this far below the disk limit, so that a little growth does not send the replica back.
pub(crate) const DISK_MARGIN_PERCENT: Amount = 5;
/// Limits the time of one plan. The next plan continues the work.
const SWEEPS_MAX: usize = 16;

/// A figure that shall be even.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Goal {
    Traffic,
    Bytes,
    Replicas,
    Leaders,
}

impl Goal {
    pub const ALL: [Self; 4] = [Self::Traffic, Self::Bytes, Self::Replicas, Self::Leaders];

    fn copies(self) -> bool {
        matches!(self, Self::Bytes | Self::Replicas)
    }

    fn is_load(self) -> bool {
        matches!(self, Self::Traffic | Self::Bytes)
    }

    /// How many replicas of a partition count.
    fn places(self) -> usize {
        if self.copies() { usize::MAX } else { 1 }
    }
}

/// The pairs of brokers between which a sweep moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// From above the fair share to below it. No broker both gives and takes, so each copy is necessary.
    Direct,
    /// From any broker to one with less. Racks and disks can make the fair share unreachable.
    Any,
}

/// The rules of one pass over all partitions.
#[derive(Clone, Copy)]
struct Sweep {
    goal: Goal,
    reach: Reach,
    /// The fair load of one broker.
    share: Amount,
    /// Half the width of the band around `share`.
    tolerance: Amount,
    /// A partition below this load cannot help: it is 1 % of the mean.
    negligible: Amount,
    /// The source must have at least this many more of the partition's topic than the target.
    topic_gap_min: Amount,
    /// Total counts that differ by at most this are even.
    count_tolerance: Amount,
}

/// The replicas or leaders of one topic on each node.
struct TopicCounts {
    of: Vec<Amount>,
    on_open_nodes: Amount,
}

impl Model<'_> {
    /// Whether a figure is uneven enough to start a rebalance, and a move would help.
    pub fn is_uneven(&self, goal: Goal) -> bool {
        let mut sweep = self.rules(goal, Reach::Any);
        if goal.is_load() {
            sweep.tolerance *= 2;
        } else {
            let most = self.open.iter().map(|&node| self.tally(goal, node).count()).max();
            sweep.count_tolerance = (most.unwrap_or(0) * 2 * BYTES_TOLERANCE_PERCENT / 100).max(1);
        }
        !self.is_done(&sweep)
            && (0..self.topics.len()).any(|topic| {
                let counts = self.counts(goal, topic);
                let parts = &self.parts[self.topics[topic].clone()];
                parts.iter().any(|part| self.best_move(&sweep, part, &counts).is_some())
            })
    }

    /// Evens out one figure. Returns whether it has changed anything.
    pub fn even_out(&mut self, goal: Goal, reach: Reach) -> bool {
        let mut sweep = self.rules(goal, reach);
        let mut has_changed = false;
        // Topics grow at different rates, so the moves that also spread a topic come first.
        for &gap in if goal.is_load() { &[2, 1, Amount::MIN][..] } else { &[2, 1] } {
            sweep.topic_gap_min = gap;
            // A direct move only narrows the choice, so a second sweep would find next to nothing.
            for _ in 0..if reach == Reach::Direct { 1 } else { SWEEPS_MAX } {
                if self.is_done(&sweep) || !self.sweep(&sweep) {
                    break;
                }
                has_changed = true;
            }
        }
        has_changed
    }

    fn sweep(&mut self, sweep: &Sweep) -> bool {
        let mut has_changed = false;
        for topic in 0..self.topics.len() {
            let mut counts = self.counts(sweep.goal, topic);
            for index in self.topics[topic].clone() {
                while let Some((place, node)) = self.best_move(sweep, &self.parts[index], &counts) {
                    counts.of[self.parts[index].to[place]] -= 1;
                    counts.of[node] += 1;
                    self.apply(sweep.goal, index, place, node);
                    has_changed = true;
                }
            }
            if self.is_done(sweep) {
                break;
            }
        }
        has_changed
    }

    fn apply(&mut self, goal: Goal, index: usize, place: usize, node: usize) {
        let reason = match goal {
            Goal::Traffic | Goal::Leaders => Reason::Leader,
            Goal::Bytes => Reason::Bytes,
            Goal::Replicas => Reason::Count,
        };
        let part = &self.parts[index];
        let mut leader = if place == 0 { node } else { part.to[0] };
        if goal.copies() && place == 0 && part.traffic() > 0 {
            // The traffic must go somewhere, and the new replica's broker may be the busiest.
            let followers = part.to[1..].iter().copied().filter(|&one| self.nodes[one].is_open);
            let least =
                [node].into_iter().chain(followers).min_by_key(|&one| self.nodes[one].leaders.load);
            leader = least.unwrap_or(node);
        }
        self.assign(index, reason, |to| {
            if goal.copies() {
                to[place] = node;
            }
            let first = to.iter().position(|&one| one == leader).unwrap_or(0);
            to.swap(0, first);
        });
    }

    /// The place in the partition's replicas and the node that shall take it.
    fn best_move(
        &self,
        sweep: &Sweep,
        part: &Part<'_>,
        counts: &TopicCounts,
    ) -> Option<(usize, usize)> {
        let goal = sweep.goal;
        let load = if goal.copies() { part.weight() } else { part.traffic() };
        let is_suited = match goal {
            Goal::Traffic => !part.keeps_leader && load > sweep.negligible,
            Goal::Bytes => load > sweep.negligible,
            Goal::Replicas => load <= sweep.negligible.max(SMALL_BYTES_MAX),
            Goal::Leaders => !part.keeps_leader,
        };
        if !is_suited || !part.is_movable {
            return None;
        }
        let surplus = |node: usize| match goal.is_load() {
            true => self.tally(goal, node).load - sweep.share,
            false => counts.of[node] * self.open.len() as Amount - counts.on_open_nodes,
        };
        let is_direct = sweep.reach == Reach::Direct;
        let mut best = None;
        for (place, &from) in part.to.iter().enumerate().take(goal.places()) {
            if !self.nodes[from].is_open || is_direct && surplus(from) <= 0 {
                continue;
            }
            for &to in if goal.copies() { &self.open } else { &part.to } {
                let topic_gap = counts.of[from] - counts.of[to];
                if topic_gap < sweep.topic_gap_min || is_direct && surplus(to) >= 0 {
                    continue;
                }
                let (source, target) = (self.tally(goal, from), self.tally(goal, to));
                let gain = if goal.is_load() {
                    let helps = sweep.helps(source.load, target.load, load);
                    helps.then_some((source.load - target.load, topic_gap))
                } else {
                    let gaps =
                        (topic_gap, source.counts[part.class()] - target.counts[part.class()]);
                    let helps = gaps > (1, sweep.count_tolerance);
                    (helps && sweep.is_harmless(source.load, target.load, load)).then_some(gaps)
                };
                // In a tie a follower moves, because clients do not notice that.
                let choice = gain.map(|gain| (gain, place, to));
                if choice > best && self.allows(goal, part, from, to) {
                    best = choice;
                }
            }
        }
        best.map(|(_, place, to)| (place, to))
    }

    fn allows(&self, goal: Goal, part: &Part<'_>, from: usize, to: usize) -> bool {
        match goal.copies() {
            true => self.may_move(part, from, to, self.fill_percent_max()),
            false => self.nodes[to].is_open,
        }
    }

    fn fill_percent_max(&self) -> Amount {
        (self.disk_percent_max - DISK_MARGIN_PERCENT).max(self.disk_percent_max / 2)
    }

    fn tally(&self, goal: Goal, node: usize) -> &Tally {
        if goal.copies() { &self.nodes[node].replicas } else { &self.nodes[node].leaders }
    }

    fn counts(&self, goal: Goal, topic: usize) -> TopicCounts {
        let of = self.topic_counts(self.topics[topic].clone(), goal.places());
        TopicCounts { on_open_nodes: self.open.iter().map(|&node| of[node]).sum(), of }
    }

    fn is_done(&self, sweep: &Sweep) -> bool {
        let is_even = |&node: &usize| {
            (self.tally(sweep.goal, node).load - sweep.share).abs() <= sweep.tolerance
        };
        sweep.goal.is_load() && self.open.iter().all(is_even)
    }

    fn rules(&self, goal: Goal, reach: Reach) -> Sweep {
        let tallies = || self.open.iter().map(|&node| self.tally(goal, node));
        let total: Amount = tallies().map(|tally| tally.load).sum();
        let (share, percent) = match goal.copies() {
            true => (self.fair_bytes(total), BYTES_TOLERANCE_PERCENT),
            false => (total / self.open.len().max(1) as Amount, TRAFFIC_TOLERANCE_PERCENT),
        };
        Sweep {
            goal,
            reach,
            share,
            tolerance: (share * percent / 100).max(TOLERANCE_MIN),
            negligible: total / tallies().map(Tally::count).sum::<Amount>().max(1) / 100,
            topic_gap_min: if goal.is_load() { Amount::MIN } else { 1 },
            count_tolerance: 1,
        }
    }

    /// The mean, after the brokers that are too small for it have taken as much as they can.
    fn fair_bytes(&self, mut total: Amount) -> Amount {
        let limit = |&node: &usize| {
            let capacity: Option<Amount> =
                self.nodes[node].storage.disks.iter().map(Disk::capacity).sum();
            capacity.map_or(Amount::MAX, |bytes| bytes * self.fill_percent_max() / 100)
        };
        let mut limits: Vec<_> = self.open.iter().map(limit).collect();
        limits.sort_unstable();
        let mut share = 0;
        for (done, &limit) in limits.iter().enumerate() {
            share = total / (limits.len() - done) as Amount;
            total -= share.min(limit);
        }
        share
    }
}

impl Sweep {
    /// Whether moving `load` is worth its cost. It must not merely swap the roles of the two brokers.
    fn helps(&self, source: Amount, target: Amount, load: Amount) -> bool {
        let gap = source - target;
        gap > self.tolerance
            && load * 4 <= gap * 3
            && (source > self.share + self.tolerance || target < self.share - self.tolerance)
            && (self.reach == Reach::Any || load <= (source - self.share).min(self.share - target))
    }

    fn is_harmless(&self, source: Amount, target: Amount, load: Amount) -> bool {
        load == 0
            || load <= source - target
            || source - load >= self.share - self.tolerance
                && target + load <= self.share + self.tolerance
    }
}
