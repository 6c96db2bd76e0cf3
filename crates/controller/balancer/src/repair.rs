//! The goals that keep records safe: all replicas exist, they are spread over the racks, and no disk fills.

use crate::disk::{Amount, reported};
use crate::even::SMALL_BYTES_MAX;
use crate::model::{Model, Node, Part};
use crate::problems::Problems;
use crate::{ProblemKind, Reason, Refusal};
use headwater_types::BrokerId;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// No healing fills a disk beyond this, because a full disk stops writes. An operator's move uses a rack twice first.
const NEARLY_FULL_PERCENT: Amount = 95;

impl Model<'_> {
    /// Takes back the automatic moves whose target is lost, cordoned or out of space. The goals then choose another.
    /// Returns the targets that have failed.
    pub fn redirect(&mut self, is_overdue: impl Fn(&Node) -> bool) -> Vec<usize> {
        let mut failed = Vec::new();
        for index in 0..self.parts.len() {
            let Some(running) = self.parts[index].input.automatic_move() else { continue };
            let mut dropped = Vec::new();
            for place in 0..self.parts[index].to.len() {
                let part = &self.parts[index];
                let node = &self.nodes[part.to[place]];
                let cannot_finish = match part.is_lost_on(node) {
                    true => is_overdue(node),
                    false => {
                        part.replica(node.id).is_some_and(|one| !one.is_in_sync)
                            && (!node.is_open || node.disk(part).passes(self.nearly_full()))
                    }
                };
                let old = running.removing.iter().filter_map(|&id| self.node(id));
                let old = old.filter(|old| !part.to.contains(old)).min_by_key(|&old| {
                    (part.is_lost_on(&self.nodes[old]), self.in_rack(&part.to, old, part.to[place]))
                });
                let is_additional = part.to.len() - dropped.len() > part.input.original().count();
                if cannot_finish
                    && running.adding.contains(&node.id)
                    && self.copies(part) > 0
                    && (old.is_some() || is_additional)
                {
                    failed.extend((node.is_open || !node.is_active).then_some(part.to[place]));
                    match old {
                        Some(old) => self.assign(index, Reason::Redirect, |to| to[place] = old),
                        None => dropped.push(part.to[place]),
                    }
                    self.parts[index].is_movable = false;
                }
            }
            if !dropped.is_empty() {
                self.assign(index, Reason::Redirect, |to| to.retain(|it| !dropped.contains(it)));
                self.parts[index].is_growth = true;
            }
        }
        failed
    }

    fn nearly_full(&self) -> Amount {
        NEARLY_FULL_PERCENT.max(self.disk_percent_max)
    }

    /// Replaces the replicas that are lost on the nodes that are overdue. It needs no loads.
    pub fn heal(&mut self, problems: &mut Problems, is_overdue: impl Fn(&Node) -> bool) {
        let refusals = self.replace(Reason::Heal, |model, part, node| {
            part.is_lost_on(node)
                && is_overdue(node)
                && !part.input.has_manual_move()
                && model.copies(part) > 0
        });
        for (index, refusal) in refusals {
            let part = &self.parts[index];
            let will_do = |&node: &usize| {
                self.nodes[node].is_resting
                    && !part.to.contains(&node)
                    && self.fits(part, node, self.disk_percent_max)
            };
            let kind = match refusal {
                _ if self.open.iter().any(will_do) => ProblemKind::Resting,
                Refusal::TooFewBrokers { .. } => ProblemKind::TooFewBrokers,
                Refusal::NoRoom { .. } => ProblemKind::NoRoom,
            };
            problems.note_partition(kind, part);
        }
        for part in self.parts.iter().filter(|part| part.input.has_manual_move()) {
            let mut nodes = part.to.iter().map(|&node| &self.nodes[node]);
            if nodes
                .any(|node| part.input.adds(node.id) && part.is_lost_on(node) && is_overdue(node))
            {
                problems.note_partition(ProblemKind::Stalled, part);
            }
        }
    }

    /// Cancels the optional moves that compete with a planned heal for its source or target. Returns whether a heal is
    /// planned.
    pub fn make_way_for_healing(&mut self) -> bool {
        let (mut sources, mut targets) = (BTreeSet::new(), BTreeSet::new());
        for part in self.parts.iter().filter(|part| part.reason == Some(Reason::Heal)) {
            sources.insert(part.input.leader);
            targets.extend(self.ids(part).filter(|&id| part.replica(id).is_none()));
        }
        for index in 0..self.parts.len() {
            let input = self.parts[index].input;
            if let Some(running) = input.automatic_move()
                && input.is_copying()
                && (sources.contains(&input.leader)
                    || running.adding.iter().any(|id| targets.contains(id)))
                && input.replicas.iter().all(|one| !one.is_failed && self.is_active(one.broker))
            {
                let original = input.original().filter_map(|id| self.node(id)).collect();
                self.assign(index, Reason::Redirect, |to| *to = original);
            }
        }
        !sources.is_empty()
    }

    /// Replaces the replicas that `must_go`. Returns the partitions where that is impossible, which block no other.
    pub fn replace(
        &mut self,
        reason: Reason,
        must_go: impl Fn(&Self, &Part<'_>, &Node) -> bool,
    ) -> Vec<(usize, Refusal)> {
        let mut due = Vec::new();
        for (topic, parts) in self.topics.iter().enumerate() {
            for (index, part) in parts.clone().zip(&self.parts[parts.clone()]) {
                if part.to.iter().any(|&node| must_go(self, part, &self.nodes[node])) {
                    due.push((self.copies(part), topic, index));
                }
            }
        }
        // The partitions with the fewest copies get the free space first.
        due.sort_unstable();
        if reason == Reason::Heal {
            // Internal and small partitions come next, because they restore the most for the least.
            due.sort_by_key(|&(copies, _, index)| {
                (copies, !self.parts[index].topic.is_internal, Reverse(index))
            });
        }
        let mut refusals = Vec::new();
        for of_topic in due.chunk_by(|one, other| one.1 == other.1) {
            let mut counts = self.topic_counts(self.topics[of_topic[0].1].clone(), usize::MAX);
            for &(.., index) in of_topic {
                let part = &self.parts[index];
                let (wanted, goes) =
                    (part.to.len(), |&node: &usize| must_go(self, part, &self.nodes[node]));
                let mut kept: Vec<_> = part.to.iter().copied().filter(|node| !goes(node)).collect();
                let places: Vec<_> = (0..wanted).filter(|&place| goes(&part.to[place])).collect();
                let outcome = places.into_iter().try_for_each(|place| {
                    let node =
                        self.choose_target(&self.parts[index], reason, &kept, wanted, &counts)?;
                    // The new replica inherits the place, so that leaders stay as even as they were.
                    self.assign(index, reason, |to| to[place] = node);
                    kept.push(node);
                    counts[node] += 1;
                    Ok(())
                });
                refusals.extend(outcome.err().map(|refusal| (index, refusal)));
            }
        }
        refusals
    }

    /// Whether healing may put a replica beside `kept` on a node. Only a partition that cannot commit, or is tiny, may
    /// pass the disk limit.
    fn may_heal(&self, part: &Part<'_>, kept: &[usize], node: usize) -> bool {
        let is_new = |&&one: &&usize| {
            let id = self.nodes[one].id;
            part.replica(id).is_none_or(|replica| !replica.is_in_sync && part.input.adds(id))
        };
        let is_tiny = part.bytes.is_some_and(|bytes| bytes + part.headroom <= SMALL_BYTES_MAX);
        if self.copies(part) + kept.iter().filter(is_new).count() < part.input.min_in_sync {
            let may_pass = is_tiny || self.fits_at_peak(part, node, self.nearly_full());
            let percent = if may_pass { self.nearly_full() } else { self.disk_percent_max };
            return self.fits(part, node, percent);
        }
        let percent = if is_tiny { self.nearly_full() } else { self.disk_percent_max };
        let Node { is_resting, has_loads, .. } = self.nodes[node];
        // A broker that has missed one report must not get all that the others have no room for.
        let is_known =
            has_loads || is_tiny || self.open.iter().all(|&one| !self.nodes[one].has_loads);
        !is_resting && is_known && self.fits_anywhere(part, node, percent)
    }

    /// The best node for a replica beside `kept`. An operator's move may pass the disk limit.
    pub fn choose_target(
        &self,
        part: &Part<'_>,
        reason: Reason,
        kept: &[usize],
        wanted: usize,
        topic_counts: &[Amount],
    ) -> Result<usize, Refusal> {
        let replica = |node: usize| part.replica(self.nodes[node].id);
        let free = || {
            self.candidates(kept.first()).filter(|&node| {
                !part.to.contains(&node) && replica(node).is_none_or(|one| !one.is_failed)
            })
        };
        let room = |node: usize| self.nodes[node].room(part);
        let fitting = free().filter(|&node| part.lack(self.nodes[node].id) <= room(node));
        let allowed = fitting.filter(|&node| match reason {
            Reason::Heal => self.may_heal(part, kept, node),
            Reason::Growth => self.may_grow(part, node),
            _ => true,
        });
        let best = allowed.min_by_key(|&node| {
            let is_nearly_full = !self.fits(part, node, self.nearly_full());
            let Node { has_loads, is_resting, is_unstable, .. } = self.nodes[node];
            let is_doubtful = !has_loads
                || is_resting
                || is_unstable
                || !self.fits(part, node, self.disk_percent_max);
            let in_rack = self.in_rack(kept, node, node);
            let load = self.rank(part, node, topic_counts);
            let will_lead = part.to.first().is_some_and(|leader| !kept.contains(leader));
            let leaders = will_lead.then(|| self.nodes[node].leaders.count());
            (is_nearly_full, in_rack, is_doubtful, replica(node).is_none(), load, leaders)
        });
        best.ok_or_else(|| match free().max_by_key(|&node| room(node)) {
            Some(node) => self.no_room(part, node, part.lack(self.nodes[node].id)),
            None => Refusal::TooFewBrokers {
                topic: part.topic.name.clone(),
                partition: part.input.index,
                wanted,
                found: kept.len(),
            },
        })
    }

    /// The refusal for a node whose disk cannot take `more` bytes beside those of the plan.
    pub fn no_room(&self, part: &Part<'_>, node: usize, more: Amount) -> Refusal {
        let node = &self.nodes[node];
        let disk = node.disk(part);
        let (needed, usable) = match disk.usable {
            Some(usable) if disk.incoming + more > usable => (disk.incoming + more, usable),
            _ => (part.size(), node.storage.largest_room()),
        };
        Refusal::NoRoom {
            broker: node.id,
            needed_bytes: reported(needed),
            usable_bytes: reported(usable),
        }
    }

    /// The open nodes, beginning after `first`, so that ties do not all go to the lowest id.
    fn candidates(&self, first: Option<&usize>) -> impl Iterator<Item = usize> {
        let (before, after) =
            self.open.split_at(self.open.partition_point(|node| Some(node) <= first));
        after.iter().chain(before).copied()
    }

    /// The node with the lowest rank needs the replica most. Small partitions go by count.
    pub fn rank(&self, part: &Part<'_>, node: usize, topic_counts: &[Amount]) -> [Amount; 3] {
        let tally = &self.nodes[node].replicas;
        let load = if part.weight() > SMALL_BYTES_MAX { tally.load } else { 0 };
        [load, topic_counts[node], tally.counts[part.class()]]
    }

    /// Returns healed partitions to the brokers that an operator has chosen, once those are stable.
    pub fn restore_placements(&mut self) {
        for index in 0..self.parts.len() {
            let input = self.parts[index].input;
            let Some(placement) = input.placement.as_ref().filter(|_| input.reassignment.is_none())
            else {
                continue;
            };
            let home: Vec<_> = placement.iter().filter_map(|&id| self.node(id)).collect();
            for (place, &node) in home.iter().enumerate() {
                let (part, target) = (&self.parts[index], &self.nodes[node]);
                let substitutes = (0..part.to.len()).filter(|&at| !home.contains(&part.to[at]));
                if let Some(at) = substitutes.min_by_key(|&at| at != place)
                    && !part.to.contains(&node)
                    && target.is_open
                    && !target.is_unstable
                    && self.copies(part) > 0
                    && self.accepts(part, node, self.disk_percent_max)
                {
                    self.assign(index, Reason::Placement, |to| to[at] = node);
                }
            }
            let to = &self.parts[index].to;
            if *to != home && to.len() == home.len() && to.iter().all(|node| home.contains(node)) {
                self.assign(index, Reason::Placement, |to| *to = home);
            }
        }
    }

    /// Whether a replica of a pinned partition stands in for a broker that is not about to take it back.
    fn is_lasting_substitute(&self, part: &Part<'_>, node: usize) -> bool {
        let is_back = |id: &BrokerId| {
            self.node(*id).is_some_and(|one| self.nodes[one].is_open && !part.to.contains(&one))
        };
        part.input.placement.as_ref().is_some_and(|placement| {
            !placement.contains(&self.nodes[node].id) && !placement.iter().any(is_back)
        })
    }

    /// Moves replicas from a rack that has several of a partition to one that has fewer.
    pub fn spread_over_racks(&mut self) {
        let rack = |node: &usize| self.nodes[*node].rack;
        if self.open.iter().all(|node| Some(rack(node)) == self.open.first().map(rack)) {
            return;
        }
        for topic in self.topics.clone() {
            let mut counts = self.topic_counts(topic.clone(), usize::MAX);
            for index in topic {
                while let Some((place, node)) = self.rack_move(&self.parts[index], &counts) {
                    counts[self.parts[index].to[place]] -= 1;
                    counts[node] += 1;
                    self.assign(index, Reason::Rack, |to| to[place] = node);
                }
            }
        }
    }

    fn rack_move(&self, part: &Part<'_>, counts: &[Amount]) -> Option<(usize, usize)> {
        let moves = part.to.iter().enumerate().filter_map(|(place, &from)| {
            let neighbours = self.in_rack(&part.to, from, from);
            if neighbours == 0 || !part.is_movable && !self.is_lasting_substitute(part, from) {
                return None;
            }
            let to = self.optional_target(part, from, counts)?;
            let gain = neighbours - self.in_rack(&part.to, to, from);
            (gain > 0).then(|| (gain, self.rank(part, from, counts), place, to))
        });
        moves.max().map(|(.., place, to)| (place, to))
    }

    /// The best node for a replica that could also stay on `from`.
    fn optional_target(&self, part: &Part<'_>, from: usize, counts: &[Amount]) -> Option<usize> {
        self.candidates(Some(&from))
            .filter(|&to| self.may_move(part, from, to, self.disk_percent_max))
            .min_by_key(|&to| (self.in_rack(&part.to, to, from), self.rank(part, to, counts)))
    }

    /// Moves replicas out of the log directories that are above the limit.
    pub fn relieve_disks(&mut self) {
        if self.above_limit().next().is_none() {
            return;
        }
        let counts = vec![0; self.nodes.len()];
        let is_useful =
            |&index: &usize| self.parts[index].is_movable && self.parts[index].size() > 0;
        let mut parts: Vec<_> = (0..self.parts.len()).filter(is_useful).collect();
        parts.sort_by_key(|&index| Reverse(self.parts[index].size()));
        // First the largest replicas that are not more than the excess, then the smallest that ends it.
        let within = parts.iter().map(|&index| (index, false));
        for (index, may_overshoot) in within.chain(parts.iter().rev().map(|&index| (index, true))) {
            for place in 0..self.parts[index].to.len() {
                let part = &self.parts[index];
                let from = &self.nodes[part.to[place]];
                let excess = from.disk(part).excess(self.disk_percent_max, from.storage.freed);
                if (part.size() <= excess || may_overshoot && excess > 0)
                    && let Some(node) = self.optional_target(part, part.to[place], &counts)
                {
                    self.assign(index, Reason::Disk, |to| to[place] = node);
                }
            }
        }
    }

    /// The nodes with a log directory that is above the limit after all moves.
    pub fn above_limit(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| {
            node.storage
                .disks
                .iter()
                .any(|disk| disk.excess(self.disk_percent_max, node.storage.freed) > 0)
        })
    }
}
