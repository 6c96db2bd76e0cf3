//! Finds the event time that all input has passed on its way through a task, from the group's commits.
//!
//! A task that gets no newer record closes its windows by this time. A partition that has caught up still holds it
//! back, because its next record may be old. Only an empty partition does not.

use super::watermark::{Committed, Partition, Snapshot, Stages, Upstream};
use crate::graph::Role;
use crate::internal::Plan;
use std::collections::{BTreeMap, BTreeSet};

/// The low watermark of input without records.
const EMPTY: i64 = i64::MAX;

/// Facts about the paths of records through a plan.
#[derive(Clone, Default)]
pub(super) struct Paths {
    /// The source topics whose records only fill stores, such as the table of a stream-table join.
    lookups: BTreeSet<usize>,
    /// The subtopologies that can emit a record long after they have read it.
    holding_back: BTreeSet<usize>,
}

impl Paths {
    pub fn of(plan: &Plan) -> Self {
        // Children come behind their parents.
        let mut emitting = BTreeSet::new();
        for (id, node) in plan.nodes.iter().enumerate().rev() {
            let is_end = matches!(node.role, Role::Sink(_)) || node.closes.is_some();
            if is_end || node.children.iter().any(|child| emitting.contains(child)) {
                emitting.insert(id);
            }
        }
        let readers = plan.readers.iter().enumerate();
        let lookups = readers.filter(|it| it.1.is_some_and(|node| !emitting.contains(&node)));
        let holds_back = |node: &usize| plan.nodes.get(*node).is_some_and(|it| it.holds_back);
        let parts = plan.subtopologies.iter().enumerate();
        let holding_back = parts.filter(|it| it.1.nodes.iter().any(holds_back));
        Self {
            lookups: lookups.map(|it| it.0).collect(),
            holding_back: holding_back.map(|it| it.0).collect(),
        }
    }
}

/// Gives the time of each task under each of its partitions.
pub(super) fn low_watermarks(
    stages: &Stages,
    committed: &BTreeMap<Partition, Committed>,
    snapshot: &Snapshot,
) -> BTreeMap<Partition, i64> {
    let mut poll = Poll { stages, committed, snapshot, outputs: BTreeMap::new() };
    let mut found = BTreeMap::new();
    for (index, sources) in &stages.sources {
        let is_input = |topic: &usize| !stages.paths.lookups.contains(topic);
        let inputs = Vec::from_iter(sources.iter().copied().filter(is_input));
        let commits =
            |partition| inputs.iter().filter_map(move |it| committed.get(&(*it, partition)));
        let tasks = snapshot.tasks.get(index).into_iter().flatten();
        // A record that a filter has removed further upstream closes no window.
        let taken = tasks.clone().flat_map(|task| commits(task.stamp.partition));
        let newest = taken.map(|it| it.time).max().unwrap_or(-1);
        let sends_older =
            stages.setting_time.contains(index) || stages.paths.holding_back.contains(index);
        let mut output = EMPTY;
        for task in tasks {
            let partition = task.stamp.partition;
            let time = inputs.iter().map(|topic| poll.input(*topic, task)).min().unwrap_or(EMPTY);
            found.extend(sources.iter().map(|topic| ((*topic, partition), time.min(newest))));
            // The input of such a task says nothing about the records that it has yet to send.
            let sent = commits(partition).filter(|it| sends_older && it.time >= 0);
            output = sent.filter_map(|it| it.sent_time).fold(output.min(time), i64::min);
        }
        poll.outputs.insert(*index, output);
    }
    found
}

struct Poll<'a> {
    stages: &'a Stages,
    committed: &'a BTreeMap<Partition, Committed>,
    snapshot: &'a Snapshot,
    /// By subtopology: the low watermark of the records that its tasks have sent.
    outputs: BTreeMap<usize, i64>,
}

impl Poll<'_> {
    /// The low watermark of the records that a task has processed from a topic.
    fn input(&self, topic: usize, task: &Upstream) -> i64 {
        let (at, ends) = ((topic, task.stamp.partition), &self.snapshot.ends);
        let (offset, time) = self.committed.get(&at).map_or((0, -1), |it| (it.offset, it.time));
        let is_read = ends.get(at).is_some_and(|end| offset >= end);
        let written = self.stages.writer(topic).and_then(|writer| self.outputs.get(&writer));
        match written {
            _ if at.1 >= ends.count(topic) => EMPTY,
            Some(written) if is_read => *written,
            Some(written) => time.min(*written),
            None if is_read && time < 0 && task.caught_up.poll == self.snapshot.poll => EMPTY,
            None => time,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::watermark::{Ends, Observation, Tracker};
    use super::*;
    use crate::{JoinWindow, SECOND, Stream, Suppress, Topology, Tumbling};

    /// A topic, a partition, the count of unread records, the time taken and the time sent.
    type State = (&'static str, i32, i64, i64, i64);

    /// The low watermarks of the two tasks that count. The partitions without a state are empty.
    fn counted(input: fn(&mut Topology) -> Stream<i64, i64>, states: &[State]) -> [i64; 2] {
        let mut topology = Topology::new("app");
        let groups = input(&mut topology).group_by("groups", |_, value| *value);
        let counts = groups.windowed(Tumbling::of(SECOND)).count("counts");
        counts.suppress("final", Suppress::until_input_passes());
        let plan = topology.plan().unwrap();
        let topic = |name: &str| plan.topics.iter().position(|it| it.name.contains(name)).unwrap();
        let mut after = Ends(vec![vec![Some(0); 2]; plan.topics.len()]);
        let mut committed = BTreeMap::new();
        for &(name, partition, unread, time, sent) in states {
            after.0[topic(name)][partition as usize] = Some(1 + unread);
            let commit = Committed { offset: 1, time, sent_time: Some(sent) };
            committed.insert((topic(name), partition), commit);
        }
        let seen = Observation { before: after.clone(), committed, after, ..Default::default() };
        let snapshot = Tracker::new(Stages::of(&plan), 100, 0).observe(0, seen);
        [0, 1].map(|partition| snapshot.low_watermarks[&(topic("groups"), partition)])
    }

    #[test]
    fn each_partition_with_records_holds_the_time_back() {
        for (other, unread, expected) in [
            (Some(("left", 1, 0, 70, 10)), 0, [70, 70]),
            (Some(("left", 1, 0, 70, 10)), 1, [70, 10]),
            (Some(("left", 1, 5, -1, -1)), 0, [-1, -1]),
            (None, 0, [80, 80]),
        ] {
            // The record of the time 90 has not passed a filter.
            let mut states = vec![
                ("left", 0, 0, 90, 80),
                ("groups", 0, 0, 80, -1),
                ("groups", 1, unread, 10, -1),
            ];
            states.extend(other);
            assert_eq!(counted(|it| it.stream("left"), &states), expected, "{states:?}");
        }
    }

    #[test]
    fn the_time_passes_a_quiet_join_and_ignores_its_table() {
        let join = |it: &mut Topology| {
            let table = it.table::<i64, i64>("right", "rows");
            it.stream::<i64, i64>("left").repartition("moved").join_table("j", &table, |a, _| *a)
        };
        let states = [
            ("left", 0, 0, 90, 90),
            ("right", 1, 0, 1, 10),
            ("moved", 0, 0, 90, 90),
            ("moved", 1, 0, 10, 10),
            ("groups", 0, 0, 90, -1),
        ];
        assert_eq!(counted(join, &states), [90, 90]);
    }

    #[test]
    fn a_left_join_has_only_come_as_far_as_its_results() {
        let join = |it: &mut Topology| {
            let [left, right] = ["left", "right"].map(|name| it.stream::<i64, i64>(name));
            left.left_join("j", &right, JoinWindow::of(SECOND), |a, _| *a)
        };
        let states = [("left", 0, 0, 90, 90), ("left", 1, 0, 90, 10), ("groups", 0, 0, 90, -1)];
        assert_eq!(counted(join, &states), [10, 10]);
    }
}
