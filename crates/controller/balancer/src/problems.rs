//! Collects the obstacles of a plan, and puts each kind into words once.

use crate::model::{Model, Node, Part};
use crate::{Cluster, Problem, ProblemKind};
use std::collections::BTreeMap;

/// If a larger share of the brokers is down, the cause is probably the network, and copying would overload the rest.
const DOWN_PERCENT_MAX: usize = 40;
/// A message names this many brokers or partitions.
const NAMES_MAX: usize = 5;

#[derive(Default)]
pub(crate) struct Problems(BTreeMap<ProblemKind, Subjects>);

#[derive(Default)]
struct Subjects {
    count: usize,
    /// The first few, and their topics.
    names: Vec<String>,
    topics: Vec<String>,
}

impl Problems {
    pub fn note(&mut self, kind: ProblemKind, name: impl FnOnce() -> String) {
        let subjects = self.0.entry(kind).or_default();
        subjects.count += 1;
        subjects.names.extend((subjects.count <= NAMES_MAX).then(name));
    }

    pub fn note_partition(&mut self, kind: ProblemKind, part: &Part<'_>) {
        self.note(kind, || format!("{}-{}", part.topic.name, part.input.index));
        let subjects = self.0.entry(kind).or_default();
        subjects.topics.extend((subjects.count <= NAMES_MAX).then(|| part.topic.name.clone()));
    }

    pub fn note_brokers<'n>(&mut self, kind: ProblemKind, nodes: impl Iterator<Item = &'n Node>) {
        nodes.for_each(|node| self.note(kind, || format!("broker {}", node.id)));
    }

    /// Returns whether there is an outage. A dead broker stops counting once its replicas are rebuilt.
    pub fn note_outage(&mut self, model: &Model<'_>) -> bool {
        let down =
            || model.nodes.iter().filter(|node| !node.is_active && node.replicas.count() > 0);
        let all = down().count() + model.nodes.iter().filter(|node| node.is_active).count();
        if down().count() * 100 > all * DOWN_PERCENT_MAX {
            self.note_brokers(ProblemKind::Outage, down());
        }
        self.has(ProblemKind::Outage)
    }

    pub fn note_leaderless(&mut self, model: &Model<'_>) {
        for part in model.parts.iter().filter(|part| model.copies(part) == 0) {
            self.note_partition(ProblemKind::NoLeader, part);
        }
    }

    pub fn note_full_disks(&mut self, model: &Model<'_>) {
        self.note_brokers(
            ProblemKind::DiskLimit,
            model.above_limit().filter(|node| node.is_active),
        );
    }

    pub fn has(&self, kind: ProblemKind) -> bool {
        self.0.contains_key(&kind)
    }

    pub fn into_list(self) -> Vec<Problem> {
        let problems = self.0.into_iter().map(|(kind, Subjects { count, names, topics })| {
            let subjects = match count - names.len() {
                0 => names.join(", "),
                more => format!("{} and {more} more", names.join(", ")),
            };
            Problem { kind, message: message(kind, &subjects), topics }
        });
        problems.collect()
    }
}

/// Tells which partitions and brokers the balancer leaves alone, and how to change that.
pub(crate) fn notes(cluster: &Cluster, model: &Model<'_>) -> Vec<String> {
    let mut notes = Vec::new();
    let pinned = model.parts.iter().filter(|part| part.input.is_pinned);
    let exists = |id: &_| cluster.brokers.iter().any(|one| one.id == *id);
    let placements = pinned.clone().filter_map(|part| part.input.placement.as_ref());
    let healed = placements.filter(|placement| placement.iter().all(exists)).count();
    if let count @ 1.. = pinned.count() {
        notes.push(format!(
            "Partitions that are pinned or excluded, and move only to heal: {count}. `headwater topic describe` shows \
             the pins, and `headwater partition reassign --balance` removes them."
        ));
    }
    if healed > 0 {
        notes.push(format!("Healed partitions that will return to their brokers: {healed}."));
    }
    let has_racks = cluster.brokers.iter().any(|one| one.rack.is_some());
    let mut by_text: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for broker in &cluster.brokers {
        let Some(node) = model.node(broker.id).map(|node| &model.nodes[node]) else { continue };
        let release = " `headwater cluster balancer --release` lets them take part again.";
        let exclusion = match node {
            _ if broker.is_in_maintenance => Some(("are in maintenance", release)),
            _ if broker.is_emptied => Some(("were emptied, and get no replicas", release)),
            Node { is_active: false, .. } => None,
            Node { is_open: false, .. } => {
                Some(("are cordoned or full, or were cut off from their followers", ""))
            }
            Node { is_resting: true, .. } => Some(("rest after a failed move", "")),
            Node { is_unstable: true, .. } => {
                Some(("were down lately, and get no only copy yet", ""))
            }
            _ => None,
        };
        let lacks_rack = (has_racks && broker.rack.is_none()).then_some((
            "have no broker.rack",
            " Racks are repaired only if all brokers have one.",
        ));
        for text in exclusion.into_iter().chain(lacks_rack) {
            by_text.entry(text).or_default().push(broker.id.to_string());
        }
    }
    for ((state, remedy), ids) in by_text {
        notes.push(format!("Brokers that {state}: {}.{remedy}", ids.join(", ")));
    }
    notes
}

pub(crate) fn message(kind: ProblemKind, subjects: &str) -> String {
    let (cause, remedy) = match kind {
        ProblemKind::NoQuorum => {
            ("Nothing moves or heals", "`headwater cluster health` shows what to do")
        }
        ProblemKind::Outage => (
            &*format!(
                "Nothing moves, because more than {DOWN_PERCENT_MAX} % of the brokers are down"
            ),
            "Start them, or move their replicas with `headwater cluster drain`",
        ),
        ProblemKind::NoLeader => (
            "Partitions have no leader to copy from",
            "Start their brokers. If those are lost for good, `headwater cluster health` shows how to recover with data loss",
        ),
        ProblemKind::TooFewBrokers => {
            ("Too few brokers are left to rebuild replicas", "Start, add or release a broker")
        }
        ProblemKind::NoRoom => (
            "No broker has room to rebuild replicas",
            "Add a broker or disk space, delete records, or raise confluent.balancer.disk.max.load",
        ),
        ProblemKind::DiskLimit => (
            "Log directories stay above confluent.balancer.disk.max.load",
            "Add a broker or disk space, or delete records",
        ),
        ProblemKind::Stalled => (
            "Moves make no progress",
            "Check their brokers and the throttle, or cancel them with `headwater partition reassign --cancel`",
        ),
        ProblemKind::Resting => (
            "The only brokers with room for these replicas rest after a failed move",
            "Healing continues afterwards",
        ),
        ProblemKind::Down => (
            "Brokers are down or have a failed log directory",
            "Balancing waits until they return or their replicas are rebuilt",
        ),
        ProblemKind::CatchingUp => {
            ("Replicas are out of sync", "Balancing waits until they catch up")
        }
        ProblemKind::NoLoads => {
            ("Disk usage is unknown", "Balancing waits for it, but healing does not")
        }
        ProblemKind::ManualMove => {
            ("Other reassignments are running", "Balancing waits until they finish")
        }
        ProblemKind::Uneven => ("The load is uneven", "A rebalance starts if it stays uneven"),
        ProblemKind::NoRoomToGrow => (
            "No broker has room for further replicas",
            "They are added once a broker is below confluent.balancer.disk.max.load and max.replicas",
        ),
    };
    format!("{cause}: {subjects}. {remedy}.")
}
