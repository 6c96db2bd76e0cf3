//! The cluster as it will be after the running and the planned moves. The goals edit this model, and the plan is
//! its difference from the input. So a plan never copies a replica that a later goal would move again.

use crate::disk::{Amount, Disk, Storage, reported};
use crate::{BrokerLoad, Cluster, Move, Partition, Reason, Replica, Settings, Topic};
use headwater_types::BrokerId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub(crate) struct Model<'a> {
    /// In the order of their ids.
    pub nodes: Vec<Node>,
    /// The nodes that may get replicas.
    pub open: Vec<usize>,
    /// By topic. The largest come first, so that small ones can even out the remainder.
    pub parts: Vec<Part<'a>>,
    /// Each topic's range of `parts`.
    pub topics: Vec<Range<usize>>,
    pub disk_percent_max: Amount,
    /// Whether only a few moves start at once. Many spread over the log directories of a broker, but a few may not.
    pub is_stepwise: bool,
    /// The speed of one move if it shares the throttle with as many as possible.
    copy_bytes_per_second: Amount,
}

pub(crate) struct Node {
    pub id: BrokerId,
    /// Equal for the brokers of one rack. `None` counts as one more rack.
    pub rack: Option<usize>,
    pub is_active: bool,
    pub is_open: bool,
    pub is_in_maintenance: bool,
    /// Whether it has been down lately. It then gets no partition for itself.
    pub is_unstable: bool,
    /// Whether a move to it has failed lately. It then gets only replicas that a partition needs to commit.
    pub is_resting: bool,
    pub has_loads: bool,
    /// The number of further replicas that it can hold.
    pub replicas_left: Amount,
    pub storage: Storage,

    /// Bytes and number of its replicas.
    pub replicas: Tally,
    /// Traffic and number of the partitions that prefer it as leader.
    pub leaders: Tally,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Tally {
    pub load: Amount,
    /// Local and tiered partitions, by [`Part::class`].
    pub counts: [Amount; 2],
}

impl Tally {
    pub fn count(&self) -> Amount {
        self.counts.iter().sum()
    }

    fn add(&mut self, part: &Part<'_>, load: Amount, sign: Amount) {
        if part.is_selected {
            self.load += sign * load;
            self.counts[part.class()] += sign;
        }
    }
}

pub(crate) struct Part<'a> {
    pub topic: &'a Topic,
    pub input: &'a Partition,
    /// The nodes that shall hold it, the preferred leader first. Only [`Model::assign`] changes it.
    pub to: Vec<usize>,
    /// The size of its largest replica.
    pub bytes: Option<Amount>,
    /// The bytes that it gains before retention shrinks it again.
    pub headroom: Amount,
    /// Whether it counts for an even load. It always counts for disk space.
    pub is_selected: bool,
    /// Whether goals other than healing may change it.
    pub is_movable: bool,
    /// The brokers that it is joining or leaving, or did lately. Only healing reverses that.
    pub resting: Vec<BrokerId>,
    /// The brokers whose copy is so new that they may have reported only a part of it.
    pub arrived: Vec<BrokerId>,
    /// Whether its preferred leader stays.
    pub keeps_leader: bool,
    /// Whether the plan adds replicas to it, or takes such new ones back.
    pub is_growth: bool,
    /// The highest goal that has changed it.
    pub reason: Option<Reason>,
}

impl<'a> Part<'a> {
    pub fn size(&self) -> Amount {
        self.bytes.unwrap_or(0)
    }

    /// The bytes that count for an even load.
    pub fn weight(&self) -> Amount {
        if self.topic.is_tiered { 0 } else { self.size() + self.headroom }
    }

    pub fn traffic(&self) -> Amount {
        Amount::from(self.input.bytes_in_per_second) + Amount::from(self.input.bytes_out_per_second)
    }

    pub fn class(&self) -> usize {
        self.topic.is_tiered.into()
    }

    pub fn replica(&self, id: BrokerId) -> Option<&'a Replica> {
        self.input.replicas.iter().find(|one| one.broker == id)
    }

    pub fn is_lost_on(&self, node: &Node) -> bool {
        !node.is_active || self.replica(node.id).is_some_and(|one| one.is_failed)
    }

    /// The bytes that a replica on this broker still has to copy.
    pub fn lack(&self, id: BrokerId) -> Amount {
        let Some(replica) = self.replica(id) else { return self.size() };
        // The loads may be older than the end of a move.
        let is_new = self.arrived.contains(&id) || replica.log.is_none();
        if replica.is_failed || replica.is_in_sync && !is_new {
            return 0;
        }
        self.size() - replica.log.map_or(0, |log| log.bytes.into())
    }
}

impl Node {
    /// The disk that has this node's replica of a partition or would get it, if that is known.
    pub fn disk_of(&self, part: &Part<'_>) -> Option<usize> {
        match self.storage.disks.len() {
            1 => Some(0),
            count => Some(part.replica(self.id)?.log?.directory).filter(|&index| index < count),
        }
    }

    pub fn disk(&self, part: &Part<'_>) -> Disk {
        self.storage.get(self.disk_of(part))
    }

    pub fn room(&self, part: &Part<'_>) -> Amount {
        self.storage.room(self.disk_of(part))
    }
}

impl<'a> Model<'a> {
    /// `adjust` can restrict each partition before the model counts it.
    pub fn new(
        cluster: &'a Cluster,
        settings: &Settings,
        mut adjust: impl FnMut(&mut Part<'a>),
    ) -> Self {
        let nodes = nodes(cluster);
        let moves = settings.moves_per_broker_max.max(1) as Amount;
        let mut model = Self {
            open: (0..nodes.len()).filter(|&node| nodes[node].is_open).collect(),
            nodes,
            parts: Vec::new(),
            topics: Vec::new(),
            is_stepwise: false,
            disk_percent_max: (settings.disk_load_max.clamp(0.0, 1.0) * 100.0).round() as Amount,
            copy_bytes_per_second: (Amount::from(settings.throttle_bytes_per_second) / moves)
                .max(1),
        };
        let mut topics: Vec<_> = cluster.topics.iter().collect();
        topics.sort_by_cached_key(|one| Reverse(one.partitions.iter().map(Partition::bytes).max()));
        for topic in topics {
            let start = model.parts.len();
            for input in &topic.partitions {
                let mut part = model.part(topic, input);
                adjust(&mut part);
                model.count_logs(&part);
                model.parts.push(part);
                model.book(model.parts.len() - 1, 1);
            }
            model.parts[start..].sort_by_cached_key(|part| Reverse(part.size()));
            model.topics.push(start..model.parts.len());
        }
        model
    }

    fn part(&self, topic: &'a Topic, input: &'a Partition) -> Part<'a> {
        Part {
            topic,
            input,
            to: input.target().filter_map(|id| self.node(id)).collect(),
            bytes: input.bytes().map(Amount::from),
            headroom: 0,
            is_selected: true,
            is_movable: true,
            resting: Vec::new(),
            arrived: Vec::new(),
            keeps_leader: false,
            is_growth: false,
            reason: None,
        }
    }

    fn count_logs(&mut self, part: &Part<'_>) {
        for replica in &part.input.replicas {
            if let Some((node, log)) = self.node(replica.broker).zip(replica.log) {
                let disk = self.nodes[node].disk_of(part);
                self.nodes[node].storage.get_mut(disk).used += Amount::from(log.bytes);
            }
        }
    }

    pub fn node(&self, id: BrokerId) -> Option<usize> {
        self.nodes.binary_search_by_key(&id, |node| node.id).ok()
    }

    pub fn is_active(&self, id: BrokerId) -> bool {
        self.node(id).is_some_and(|node| self.nodes[node].is_active)
    }

    /// Gives a node no more replicas.
    pub fn close(&mut self, node: usize) {
        self.nodes[node].is_open = false;
        self.open.retain(|&other| other != node);
    }

    /// Changes the replicas of a partition.
    pub fn assign(&mut self, part: usize, reason: Reason, edit: impl FnOnce(&mut Vec<usize>)) {
        self.book(part, -1);
        let Part { to, reason: highest, .. } = &mut self.parts[part];
        edit(to);
        // A copy explains a move better than a change of leader does.
        let reasons = highest.iter().copied().chain([reason]);
        *highest = reasons.min_by_key(|&one| (one == Reason::Leader, one));
        self.book(part, 1);
    }

    /// Adds a partition to the sums of its nodes, or with a `sign` of -1 subtracts it.
    fn book(&mut self, part: usize, sign: Amount) {
        let part = &self.parts[part];
        for &node in &part.to {
            let lack = part.lack(self.nodes[node].id);
            let growth = self.growth(part, lack);
            let node = &mut self.nodes[node];
            node.replicas.add(part, part.weight(), sign);
            node.replicas_left -= sign;
            let log = part.replica(node.id).and_then(|one| one.log);
            let disk = node.disk_of(part);
            let is_growing = lack > 0 || part.replica(node.id).is_none_or(|one| !one.is_in_sync);
            node.storage.growing += sign * Amount::from(is_growing);
            let disk = node.storage.get_mut(disk);
            disk.kept += sign * log.map_or(0, |log| Amount::from(log.bytes));
            disk.incoming += sign * lack;
            disk.growth += sign * growth;
            disk.headroom += sign * part.headroom;
        }
        if let Some(&leader) = part.to.first() {
            self.nodes[leader].leaders.add(part, part.traffic(), sign);
        }
    }

    /// The bytes that producers add during a copy. Retention works too, so a copy is assumed to double at most.
    fn growth(&self, part: &Part<'_>, lack: Amount) -> Amount {
        let speed = self.copy_bytes_per_second;
        lack.saturating_mul(speed.min(part.input.bytes_in_per_second.into())) / speed
    }

    /// Whether a node's disk stays within `percent` if it gets a replica.
    pub fn fits(&self, part: &Part<'_>, node: usize, percent: Amount) -> bool {
        let node = &self.nodes[node];
        let lack = part.lack(node.id);
        lack <= node.room(part) && node.disk(part).takes(lack + self.growth(part, lack), percent)
    }

    /// Like `fits`, whichever log directory the broker chooses.
    pub fn fits_anywhere(&self, part: &Part<'_>, node: usize, percent: Amount) -> bool {
        let bytes = part.size() + self.growth(part, part.size());
        self.fits(part, node, percent)
            && (!self.is_stepwise || self.nodes[node].storage.takes_anywhere(bytes, percent))
    }

    /// Whether a node's disk with this replica stays within `percent` just before retention deletes segments.
    pub fn fits_at_peak(&self, part: &Part<'_>, node: usize, percent: Amount) -> bool {
        let disk = self.nodes[node].disk(part);
        let headroom = disk.headroom + part.headroom;
        headroom == 0 || disk.takes(headroom + part.lack(self.nodes[node].id), percent)
    }

    /// Whether a node may get a replica that could also stay where it is.
    pub fn accepts(&self, part: &Part<'_>, node: usize, percent: Amount) -> bool {
        !self.nodes[node].is_resting
            && (self.nodes[node].replicas_left > 0 || part.to.contains(&node))
            && self.fits_anywhere(part, node, percent)
            && self.fits_at_peak(part, node, percent)
    }

    /// How many of `replicas` are in the rack of `node`, apart from the one on `except`.
    pub fn in_rack(&self, replicas: &[usize], node: usize, except: usize) -> usize {
        let rack = self.nodes[node].rack;
        replicas.iter().filter(|&&one| one != except && self.nodes[one].rack == rack).count()
    }

    /// Whether a goal other than healing may move a replica: it loses no rack, and stays within `percent`.
    pub fn may_move(&self, part: &Part<'_>, from: usize, to: usize, percent: Amount) -> bool {
        !part.to.contains(&to)
            && self.in_rack(&part.to, to, from) <= self.in_rack(&part.to, from, from)
            && ![from, to].iter().any(|&node| part.resting.contains(&self.nodes[node].id))
            && (!self.nodes[to].is_unstable
                || part.to.iter().any(|&node| node != from && !self.nodes[node].is_unstable))
            && self.accepts(part, to, percent)
    }

    /// The replicas in sync that a new one can copy from.
    pub fn copies(&self, part: &Part<'_>) -> usize {
        let works = |one: &&Replica| one.is_in_sync && !one.is_failed && self.is_active(one.broker);
        part.input.leader.map_or(0, |_| part.input.replicas.iter().filter(works).count())
    }

    /// For each node, how often it is among the first `places` replicas of a topic's partitions.
    pub fn topic_counts(&self, topic: Range<usize>, places: usize) -> Vec<Amount> {
        let mut counts = vec![0; self.nodes.len()];
        for part in self.parts[topic].iter().filter(|part| part.is_selected) {
            part.to.iter().take(places).for_each(|&node| counts[node] += 1);
        }
        counts
    }

    pub fn ids(&self, part: &Part<'_>) -> impl Iterator<Item = BrokerId> {
        part.to.iter().map(|&node| self.nodes[node].id)
    }

    /// The partitions that the plan changes, the most urgent first.
    pub fn changed(&self) -> Vec<&Part<'a>> {
        let differs =
            |part: &&Part<'_>| part.reason.is_some() && self.ids(part).ne(part.input.target());
        let mut changed: Vec<_> = self.parts.iter().filter(differs).collect();
        changed.sort_by_cached_key(|part| {
            let urgency = matches!(part.reason, Some(Reason::Heal | Reason::Growth))
                .then(|| (self.copies(part), !part.topic.is_internal, part.size()));
            // A tiered partition takes seconds, so it does not wait for the long copies.
            let is_quick = part.reason == Some(Reason::Count) && part.topic.is_tiered;
            (if is_quick { Some(Reason::Leader) } else { part.reason }, urgency)
        });
        changed
    }

    pub fn to_move(&self, part: &Part<'_>) -> Move {
        let from: Vec<_> = part.input.original().collect();
        let lack = self.ids(part).filter(|id| !from.contains(id)).map(|id| part.lack(id)).sum();
        // An incomplete copy does not tell the size.
        let has_size = part.input.replicas.iter().any(|one| one.is_in_sync && one.log.is_some());
        Move {
            topic: part.topic.name.clone(),
            topic_id: part.topic.id,
            partition: part.input.index,
            from,
            to: self.ids(part).collect(),
            bytes: has_size.then(|| reported(lack)),
            reason: part.reason.unwrap_or(Reason::Inherited),
        }
    }

    pub fn moves(&self) -> Vec<Move> {
        self.changed().into_iter().map(|part| self.to_move(part)).collect()
    }

    pub fn loads(&self) -> Vec<BrokerLoad> {
        let load = |node: &Node| {
            let Storage { disks, unplaced, .. } = &node.storage;
            let bytes = disks.iter().chain([unplaced]).map(|disk| disk.kept + disk.incoming).sum();
            BrokerLoad {
                id: node.id,
                replicas: reported(node.replicas.count()),
                leaders: reported(node.leaders.count()),
                bytes: node.has_loads.then(|| reported(bytes)),
                bytes_per_second: reported(node.leaders.load),
                disk_percent: disks
                    .iter()
                    .filter_map(Disk::percent)
                    .chain(node.storage.get(None).percent().filter(|_| unplaced.incoming > 0))
                    .max()
                    .map(reported),
            }
        };
        self.nodes.iter().map(load).collect()
    }
}

/// The registered brokers, and the others that still have replicas.
fn nodes(cluster: &Cluster) -> Vec<Node> {
    let brokers: BTreeMap<_, _> = cluster.brokers.iter().map(|one| (one.id, one)).collect();
    let mut ids: BTreeSet<_> = brokers.keys().copied().collect();
    let partitions = cluster.topics.iter().flat_map(|topic| &topic.partitions);
    ids.extend(partitions.flat_map(|one| &one.replicas).map(|one| one.broker));
    let node = |id| {
        let broker = brokers.get(&id);
        let rack = broker.and_then(|one| one.rack.as_ref());
        let directories = broker.map_or(&[][..], |one| &one.directories);
        let disk = |index: usize| Disk {
            usable: directories.get(index).and_then(|one| one.usable_bytes).map(Amount::from),
            is_cordoned: directories.get(index).is_some_and(|one| one.is_cordoned),
            ..Disk::default()
        };
        Node {
            id,
            rack: rack.and_then(|_| brokers.values().position(|one| one.rack.as_ref() == rack)),
            is_active: broker.is_some_and(|one| one.is_active),
            is_open: broker.is_some_and(|one| {
                one.is_active && !one.is_cordoned && !one.is_emptied && !one.is_in_maintenance
            }) && (directories.is_empty()
                || directories.iter().any(|one| !one.is_cordoned)),
            is_in_maintenance: broker.is_some_and(|one| one.is_in_maintenance),
            is_unstable: false,
            is_resting: false,
            has_loads: !directories.is_empty(),
            replicas_left: broker
                .and_then(|one| one.replicas_max?.try_into().ok())
                .unwrap_or(u32::MAX)
                .into(),
            storage: Storage {
                disks: (0..directories.len().max(1)).map(disk).collect(),
                unplaced: Disk::default(),
                growing: 0,
                freed: 0,
            },
            replicas: Tally::default(),
            leaders: Tally::default(),
        }
    };
    ids.into_iter().map(node).collect()
}
