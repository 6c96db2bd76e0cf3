//! Collects the obstacles of a plan, and puts each kind into words once.

use crate::model::{Model, Node, Part};
use crate::{Problem, ProblemKind};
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

fn message(kind: ProblemKind, subjects: &str) -> String {
    let (cause, remedy) = match kind {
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
            ("Too few brokers are left to rebuild replicas", "Start or add a broker")
        }
        ProblemKind::NoRoom => (
            "No broker has room to rebuild replicas",
            "Add a broker or disk space, or delete records",
        ),
        ProblemKind::DiskLimit => (
            "Log directories stay above confluent.balancer.disk.max.load",
            "Add a broker or disk space, or delete records",
        ),
        ProblemKind::Stalled => (
            "Moves make no progress",
            "Check their brokers and the throttle, or cancel them with `headwater partition reassign --cancel`",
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
    };
    format!("{cause}: {subjects}. {remedy}.")
}
