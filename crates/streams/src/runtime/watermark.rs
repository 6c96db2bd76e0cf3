//! Finds out how far each task of an application has come, from the group's offsets and the ends of the partitions.
//!
//! A task commits the time of its last stamp, so it will send no smaller stamp. A task that has caught up holds back
//! no record that existed before. Only the observer decides that, because a task's own claim would outlive its crash.

use super::low_watermark::{Paths, low_watermarks};
use super::stamp::Stamp;
use super::writers::{Step, Writers};
use crate::internal::{Plan, TopicKind};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A busy task has caught up if it commits each record within this time plus the commit interval.
const CAUGHT_UP_MS_MAX: u64 = 500;

/// A topic's index in the plan, and a partition.
pub(crate) type Partition = (usize, i32);

/// The repartition topics that carry watermarks.
#[derive(Clone, Default)]
pub(crate) struct Stages {
    /// By topic: the index of the subtopology that writes it.
    writers: Vec<Option<usize>>,
    /// The index and the sources of each subtopology. Writers come before their readers.
    pub(super) sources: Vec<(usize, Vec<usize>)>,
    /// The subtopologies that can give a record another timestamp.
    pub(super) setting_time: BTreeSet<usize>,
    pub(super) paths: Paths,
}

impl Stages {
    /// It leaves out the topics in a cycle, where a task would wait for itself.
    pub fn of(plan: &Plan) -> Self {
        let all = &plan.subtopologies;
        let writer = |topic: usize| {
            plan.topics.get(topic).filter(|it| it.kind == TopicKind::Repartition)?;
            let reader = plan.nodes.get((*plan.readers.get(topic)?)?)?;
            all.iter().position(|one| one.sinks.contains(&topic) && !reader.is_unordered)
        };
        let upstream_topics = |index: usize| {
            let (mut found, mut open) = (BTreeSet::new(), vec![index]);
            while let Some(one) = open.pop().and_then(|index| all.get(index)) {
                let new = one.sources.iter().copied().filter(|topic| found.insert(*topic));
                open.extend(new.filter_map(writer));
            }
            found
        };
        let writers = (0..plan.topics.len())
            .map(|topic| writer(topic).filter(|it| !upstream_topics(*it).contains(&topic)));
        let mut sources = Vec::from_iter(all.iter().map(|it| it.sources.clone()).enumerate());
        sources.sort_by_cached_key(|(index, _)| upstream_topics(*index).len());
        let sets_time = |node: &usize| plan.nodes.get(*node).is_some_and(|it| it.sets_time);
        let setting_time = all.iter().enumerate().filter(|it| it.1.nodes.iter().any(sets_time));
        Self {
            writers: writers.collect(),
            sources,
            setting_time: setting_time.map(|it| it.0).collect(),
            paths: Paths::of(plan),
        }
    }

    pub fn writer(&self, topic: usize) -> Option<usize> {
        *self.writers.get(topic)?
    }

    pub fn is_empty(&self) -> bool {
        self.writers.iter().all(Option::is_none)
    }
}

/// The high watermarks of all source partitions. `None` if the leader has not answered.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Ends(pub Vec<Vec<Option<i64>>>);

impl Ends {
    pub fn get(&self, (topic, partition): Partition) -> Option<i64> {
        *self.0.get(topic)?.get(usize::try_from(partition).ok()?)?
    }

    pub(super) fn count(&self, topic: usize) -> i32 {
        self.0.get(topic).map_or(0, |all| i32::try_from(all.len()).unwrap_or(i32::MAX))
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Committed {
    pub offset: i64,
    /// The largest timestamp that the task has taken from the partition, or -1.
    pub time: i64,
    /// `None` if the task runs without watermarks.
    pub sent_time: Option<i64>,
}

/// The answers of one poll. The shell asks for `after` when it has the other two.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Observation {
    pub before: Ends,
    pub committed: BTreeMap<Partition, Committed>,
    pub after: Ends,
    /// By source topic, if other applications write it. Their offsets are older than `after` too.
    pub writers: BTreeMap<usize, Vec<Step>>,
}

/// The start of a poll, with the records that existed then. The default lies before all records.
#[derive(Default)]
pub(crate) struct Moment {
    pub poll: u64,
    pub at_ms: u64,
    pub ends: Ends,
}

/// A record that waits in a task.
#[derive(Clone, Copy)]
pub(crate) struct Waiting {
    pub at: Partition,
    pub offset: i64,
    /// This poll starts after the record has come. It decides if the log is offline, or has lost the record.
    pub later_poll: u64,
}

impl Moment {
    pub fn is_after(&self, record: Waiting) -> bool {
        self.poll >= record.later_poll || self.ends.get(record.at) > Some(record.offset)
    }
}

/// A task as its peers and the tasks behind it see it.
#[derive(Clone)]
pub(crate) struct Upstream {
    pub stamp: Stamp,
    /// The task has committed the results of all input that existed at this moment.
    pub caught_up: Arc<Moment>,
    /// The partition that keeps it from catching up, in this task or further upstream.
    pub behind: Partition,
}

/// The progress of all tasks. It holds for a reader that has read its partition up to `ends`.
#[derive(Default)]
pub(crate) struct Snapshot {
    /// Counts from 1.
    pub poll: u64,
    pub start: Arc<Moment>,
    /// By source topic: the last moment that its writers have caught up with.
    pub written: BTreeMap<usize, Arc<Moment>>,
    pub ends: Ends,
    /// By the index of the subtopology.
    pub tasks: BTreeMap<usize, Vec<Upstream>>,
    /// A partition whose last commit was made without watermarks. Nothing is reordered while there is one, because
    /// an older release would repeat the records that were processed behind a committed offset.
    pub without_watermarks: Option<Partition>,
    /// By each partition of a task: the event time that all input has passed on its way through that task.
    pub low_watermarks: BTreeMap<Partition, i64>,
}

impl Snapshot {
    /// A poll that has not started yet. The next one may have.
    pub fn later_poll(&self) -> u64 {
        self.poll + 2
    }
}

/// The snapshots that a reader of one partition has reached, and will reach next.
#[derive(Default)]
pub(crate) struct Snapshots {
    pub current: Option<Arc<Snapshot>>,
    pub next: Option<Arc<Snapshot>>,
}

impl Snapshots {
    /// Returns whether `current` has changed.
    pub fn update(&mut self, newest: &Arc<Snapshot>, at: Partition, position: i64) -> bool {
        let holds = |it: &Snapshot| it.ends.get(at).is_some_and(|end| end <= position);
        let poll = self.current.as_ref().map(|it| it.poll);
        if holds(newest) {
            (self.current, self.next) = (Some(Arc::clone(newest)), None);
        } else {
            self.current = self.next.take_if(|it| holds(it)).or(self.current.take());
            if self.next.is_none() && newest.ends.get(at).is_some() {
                self.next = Some(Arc::clone(newest));
            }
        }
        poll != self.current.as_ref().map(|it| it.poll)
    }

    /// Whether the reader of `topic` has all that was written before this record of another partition.
    pub fn has_all_before(&self, topic: usize, record: Waiting) -> bool {
        let current = self.current.as_ref();
        current.is_some_and(|it| it.written.get(&topic).unwrap_or(&it.start).is_after(record))
    }
}

/// A partition has caught up with `moment` when its committed offset reaches `end`.
pub(super) struct Target {
    pub end: i64,
    pub moment: Arc<Moment>,
    pub set_ms: u64,
}

#[derive(Default)]
pub(super) struct Input {
    pub caught_up: Arc<Moment>,
    target: Option<Target>,
    sent_time: i64,
    /// When `sent_time` last changed.
    sent_ms: u64,
}

pub(crate) struct Tracker {
    stages: Stages,
    commit_interval_ms: u64,
    /// A task that has advanced within this time has not caught up.
    idle_ms: u64,
    poll: u64,
    inputs: BTreeMap<Partition, Input>,
    writers: BTreeMap<usize, Writers>,
}

impl Tracker {
    pub fn new(stages: Stages, commit_interval_ms: u64, idle_ms: u64) -> Self {
        let (inputs, writers) = Default::default();
        Self { stages, commit_interval_ms, idle_ms, poll: 0, inputs, writers }
    }

    pub fn observe(&mut self, now_ms: u64, mut seen: Observation) -> Snapshot {
        self.poll += 1;
        let before = std::mem::take(&mut seen.before);
        let start = Arc::new(Moment { poll: self.poll, at_ms: now_ms, ends: before });
        let written = BTreeMap::from_iter(seen.writers.iter().map(|(topic, steps)| {
            (*topic, self.writers.entry(*topic).or_default().observe(now_ms, &start, steps))
        }));
        let without_watermarks =
            seen.committed.iter().find(|it| it.1.sent_time.is_none()).map(|it| *it.0);
        let (poll, ends) = (self.poll, std::mem::take(&mut seen.after));
        let mut snapshot =
            Snapshot { poll, start, written, ends, without_watermarks, ..Snapshot::default() };
        for (index, sources) in self.stages.sources.clone() {
            let tasks = self.observe_tasks(index, &sources, &seen, &snapshot);
            snapshot.tasks.insert(index, tasks);
        }
        if without_watermarks.is_none() {
            snapshot.low_watermarks = low_watermarks(&self.stages, &seen.committed, &snapshot);
        }
        snapshot
    }

    /// The tasks of one subtopology. `so_far` has those of its writers.
    fn observe_tasks(
        &mut self,
        index: usize,
        sources: &[usize],
        seen: &Observation,
        so_far: &Snapshot,
    ) -> Vec<Upstream> {
        let Snapshot { poll, start: now, written, ends, tasks, .. } = so_far;
        let (mut own, mut busy) = (BTreeMap::<i32, Upstream>::new(), BTreeSet::new());
        let mut writers_time = None;
        for &topic in sources {
            let writers = self.stages.writer(topic).and_then(|writer| tasks.get(&writer));
            let slowest = writers.and_then(|all| all.iter().min_by_key(|it| it.caught_up.poll));
            let moment = slowest.map_or(written.get(&topic).unwrap_or(now), |it| &it.caught_up);
            let lagging = writers.into_iter().flatten().filter(|it| it.caught_up.poll < *poll);
            writers_time = lagging.map(|it| it.stamp.time).chain(writers_time).min();
            let patience = Patience {
                recent_ms: self.commit_interval_ms.saturating_add(CAUGHT_UP_MS_MAX),
                idle_ms: self.idle_ms,
                writer_steps: seen.writers.get(&topic).map(Vec::len),
            };
            for partition in 0..ends.count(topic) {
                let at = (topic, partition);
                let (input, commit) = (self.inputs.entry(at).or_default(), seen.committed.get(&at));
                let target = |end| Target { end, moment: Arc::clone(moment), set_ms: now.at_ms };
                input.observe(now.at_ms, commit, ends.get(at).map(target), patience);
                if ends.get(at).is_none_or(|end| commit.map_or(0, |it| it.offset) < end)
                    || (writers.is_none() && input.caught_up.poll < *poll)
                {
                    busy.insert(partition);
                }
                let new = Upstream {
                    stamp: Stamp { time: input.sent_time, partition },
                    caught_up: Arc::clone(&input.caught_up),
                    behind: slowest
                        .filter(|it| it.caught_up.poll < *poll)
                        .map_or(at, |it| it.behind),
                };
                own.entry(partition).and_modify(|task| task.combine(&new)).or_insert(new);
            }
        }
        // A task without input has come as far as its writers, although it has sent nothing. Their time says
        // nothing about its results if it gives them other timestamps.
        let writers_time = writers_time.filter(|_| !self.stages.setting_time.contains(&index));
        for (_, task) in own.iter_mut().filter(|it| !busy.contains(it.0)) {
            task.stamp.time = task.stamp.time.max(writers_time.unwrap_or(-1));
        }
        own.into_values().collect()
    }
}

/// The times within which a busy partition still counts as caught up.
#[derive(Clone, Copy)]
struct Patience {
    recent_ms: u64,
    idle_ms: u64,
    /// The inputs of the other applications that write the topic, if there are any.
    writer_steps: Option<usize>,
}

impl Input {
    fn observe(
        &mut self,
        now_ms: u64,
        commit: Option<&Committed>,
        next: Option<Target>,
        patience: Patience,
    ) {
        let Patience { recent_ms, idle_ms, writer_steps } = patience;
        let time = commit.and_then(|it| it.sent_time).unwrap_or(-1);
        if std::mem::replace(&mut self.sent_time, time) != time {
            self.sent_ms = now_ms;
        }
        let Some(reached) = self.reach(commit.map_or(0, |it| it.offset), next) else { return };
        // The lag of a source includes that of its writers, and each of their steps takes its own time.
        let since_ms = writer_steps.map_or(reached.set_ms, |_| reached.moment.at_ms);
        let total_ms = recent_ms.saturating_mul(writer_steps.unwrap_or(0) as u64 + 1);
        let is_recent = now_ms - reached.set_ms <= recent_ms && now_ms - since_ms <= total_ms;
        // A task that lags steadily holds results back only while its time moves.
        if (is_recent || self.sent_ms <= since_ms) && now_ms - self.sent_ms >= idle_ms {
            self.caught_up = reached.moment;
        }
    }

    /// The newest target that the committed offset has reached. An open target stays, so that a busy task can reach it.
    pub fn reach(&mut self, offset: i64, mut next: Option<Target>) -> Option<Target> {
        if let Some(reached) = next.take_if(|it| offset >= it.end) {
            self.target = None;
            return Some(reached);
        }
        let reached = self.target.take_if(|it| offset >= it.end);
        // A log that was recreated or truncated may never reach its old end.
        self.target.take_if(|old| next.as_ref().is_some_and(|next| next.end < old.end));
        self.target = self.target.take().or(next);
        reached
    }
}

impl Upstream {
    /// Adds another source of the same task.
    fn combine(&mut self, other: &Self) {
        let stamp = self.stamp.max(other.stamp);
        if other.caught_up.poll < self.caught_up.poll {
            self.clone_from(other);
        }
        self.stamp = stamp;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::writers::WriterInput;

    /// Topic 0 feeds subtopology 0, which feeds subtopology 1 through topic 1.
    fn tracker(idle_ms: u64) -> Tracker {
        let sources = vec![(0, vec![0]), (1, vec![1])];
        Tracker::new(
            Stages { writers: vec![None, Some(0)], sources, ..Stages::default() },
            100,
            idle_ms,
        )
    }

    /// The polls with which both tasks have caught up. Topic 1 is empty.
    fn polls(tracker: &mut Tracker, now_ms: u64, offset: i64, time: i64, end: i64) -> [u64; 2] {
        let ends = Ends(vec![vec![Some(end)], vec![Some(0)]]);
        let committed = [((0, 0), Committed { offset, time, sent_time: Some(time) })].into();
        let seen =
            Observation { before: ends.clone(), committed, after: ends, ..Default::default() };
        let snapshot = tracker.observe(now_ms, seen);
        [0, 1].map(|index| snapshot.tasks[&index][0].caught_up.poll)
    }

    #[test]
    fn a_busy_task_catches_up_with_an_earlier_poll_and_so_do_the_tasks_behind_it() {
        let tracker = &mut tracker(0);
        assert_eq!(polls(tracker, 0, 0, -1, 10), [0, 0]);
        assert_eq!(polls(tracker, 100, 10, 5, 20), [1, 1]);
        assert_eq!(polls(tracker, 200, 20, 6, 20), [3, 3]);
    }

    #[test]
    fn a_lagging_task_catches_up_only_if_it_sends_nothing_newer() {
        let tracker = &mut tracker(0);
        polls(tracker, 0, 0, -1, 10);
        assert_eq!(polls(tracker, 5_000, 10, 5, 20), [0, 0]);
        assert_eq!(polls(tracker, 10_000, 20, 5, 30), [2, 2]);
    }

    #[test]
    fn the_time_of_a_lagging_writer_passes_through_an_idle_task_that_keeps_timestamps() {
        let ends = Ends(vec![vec![Some(100), Some(0), Some(100)], vec![Some(0), Some(7)]]);
        let sent = |time| Committed { offset: 10, time, sent_time: Some(time) };
        let committed = [((0, 0), sent(50)), ((0, 2), sent(40))].into();
        let seen =
            Observation { before: ends.clone(), committed, after: ends, ..Default::default() };
        for (setting_time, expected) in [(None, [40, -1]), (Some(1), [-1, -1])] {
            let mut tracker = tracker(0);
            tracker.stages.setting_time.extend(setting_time);
            let snapshot = tracker.observe(0, seen.clone());
            assert_eq!(Vec::from_iter(snapshot.tasks[&1].iter().map(|it| it.stamp.time)), expected);
        }
    }

    #[test]
    fn only_the_writers_of_a_source_get_more_time_for_their_steps() {
        let patience = Patience { recent_ms: 600, idle_ms: 0, writer_steps: Some(2) };
        for (writers_ms, own_ms, poll) in [(1_200, 600, 1), (1_300, 600, 0), (0, 700, 0)] {
            let moment = Arc::new(Moment { poll: 1, ..Moment::default() });
            let target = Target { end: 10, moment, set_ms: writers_ms };
            let (mut input, commit) =
                (Input::default(), Committed { offset: 10, time: 5, sent_time: Some(5) });
            input.observe(writers_ms + own_ms, Some(&commit), Some(target), patience);
            assert_eq!(input.caught_up.poll, poll, "{writers_ms} {own_ms}");
        }
    }

    #[test]
    fn a_task_catches_up_with_a_log_that_has_become_shorter() {
        let tracker = &mut tracker(0);
        polls(tracker, 0, 0, -1, 1_000);
        polls(tracker, 100, 0, -1, 10);
        assert_eq!(polls(tracker, 200, 10, 5, 20), [2, 2]);
    }

    #[test]
    fn a_task_does_not_catch_up_while_the_writer_of_its_source_lags() {
        let mut tracker = tracker(0);
        // The task has read all of its source, and its time moves.
        for (now_ms, writer, poll) in [(0, (0, 10), 0), (5_000, (10, 20), 0), (5_100, (20, 20), 3)]
        {
            let ends = Ends(vec![vec![Some(writer.0)], vec![Some(0)]]);
            let own = Committed { offset: writer.0, time: writer.0, sent_time: Some(writer.0) };
            let input = WriterInput::new("writer", "input", Vec::new());
            let step = Step { input, offsets: vec![(writer.0, Some(writer.1))] };
            let (committed, writers) = ([((0, 0), own)].into(), [(0, vec![step])].into());
            let seen = Observation { before: ends.clone(), committed, after: ends, writers };
            assert_eq!(tracker.observe(now_ms, seen).tasks[&0][0].caught_up.poll, poll);
        }
    }

    #[test]
    fn a_later_poll_releases_a_record_that_the_log_has_lost() {
        let record = Waiting { at: (0, 0), offset: 1_000, later_poll: 3 };
        let moment = |poll| Moment { poll, at_ms: 0, ends: Ends(vec![vec![Some(900)]]) };
        assert_eq!([2, 3].map(|poll| moment(poll).is_after(record)), [false, true]);
    }

    #[test]
    fn the_idle_time_counts_from_the_last_advance() {
        let tracker = &mut tracker(1_000);
        assert_eq!(polls(tracker, 50, 10, 5, 10), [0, 0]);
        assert_eq!(polls(tracker, 1_050, 10, 5, 10), [2, 2]);
    }
}
