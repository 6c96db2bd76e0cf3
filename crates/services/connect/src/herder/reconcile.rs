//! Compares the tasks that should run on this worker with those that run, without I/O.

use super::plan::{Work, Works};
use crate::storage::config::{Configs, TargetState};
use std::collections::BTreeMap;

/// A task that was started and not stopped. Each `_at` is the offset of the config topic at that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Running {
    pub started_at: Option<i64>,
    pub failed_at: Option<i64>,
    pub is_paused: bool,
}

/// One action on a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Stop,
    /// Stop it. The next steps start it again.
    Restart,
    Start {
        is_paused: bool,
    },
    Pause,
    Resume,
}

/// All tasks that should run on some worker. With `fences`, a source waits until its earlier tasks are fenced.
pub(super) fn wanted(configs: &Configs, fences: bool) -> Works {
    let mut works = Works::new();
    for (name, stored) in &configs.connectors {
        let waits = fences && stored.has_source_tasks() && !configs.is_fenced(name);
        if let Some(version) = stored.commit_at
            && stored.is_current()
            && configs.target(name) != TargetState::Stopped
            && !waits
        {
            let tasks = 0..stored.tasks.len();
            works.extend(tasks.map(|task| Work { connector: name.clone(), task, version }));
        }
    }
    works
}

/// The next steps towards running exactly `due`. Nothing starts while anything must stop.
pub(super) fn steps(
    configs: &Configs,
    due: &Works,
    running: &BTreeMap<Work, Running>,
) -> Vec<(Work, Step)> {
    let is_paused = |work: &Work| configs.target(&work.connector) == TargetState::Paused;
    let step = |work: &Work, running: &Running| {
        let Some(stored) = configs.connectors.get(&work.connector).filter(|_| due.contains(work))
        else {
            return Some(Step::Stop);
        };
        let restart_at = |only_failed| stored.task_restart_at(work.task, only_failed);
        if restart_at(false) > running.started_at
            || (running.failed_at.is_some() && restart_at(true) > running.failed_at)
        {
            return Some(Step::Restart);
        }
        match (running.is_paused, is_paused(work)) {
            (false, true) => Some(Step::Pause),
            (true, false) => Some(Step::Resume),
            _ => None,
        }
    };
    let mut steps: Vec<_> =
        running.iter().filter_map(|(work, it)| Some((work.clone(), step(work, it)?))).collect();
    if !steps.iter().any(|(_, step)| matches!(step, Step::Stop | Step::Restart)) {
        let missing = due.iter().filter(|work| !running.contains_key(work));
        steps
            .extend(missing.map(|work| (work.clone(), Step::Start { is_paused: is_paused(work) })));
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::config::{
        Restart, connector_record, fencing_record, restart_record, target_record, task_records,
    };
    use crate::storage::{Record, apply_all};
    use headwater_connector::Properties;
    use proptest::prelude::*;

    #[derive(Default)]
    struct Alone {
        configs: Configs,
        running: BTreeMap<Work, Running>,
    }

    impl Alone {
        fn write(&mut self, records: &[Record]) {
            let first = self.configs.offset.map_or(0, |it| it + 1);
            apply_all(&mut self.configs, first, records);
        }

        fn configure(&mut self, name: &str, tasks: usize) {
            self.write(&[connector_record(name, Some(&Properties::new()), None)]);
            self.write(&task_records(name, &Properties::new(), tasks, true));
        }

        fn restart(&mut self, name: &str, only_failed: bool, task: Option<usize>) {
            self.write(&[restart_record(name, Restart { include_tasks: true, only_failed, task })]);
        }

        /// Takes all steps, and gives the numbers of the tasks that it has started.
        fn settle(&mut self) -> Vec<usize> {
            let (due, mut started) = (wanted(&self.configs, false), Vec::new());
            for _ in 0..2 {
                for (work, step) in steps(&self.configs, &due, &self.running) {
                    match step {
                        Step::Stop | Step::Restart => assert!(self.running.remove(&work).is_some()),
                        Step::Start { is_paused } => {
                            let is_rival = |it: &Work| {
                                it.connector == work.connector && it.version != work.version
                            };
                            assert!(!self.running.keys().any(is_rival));
                            started.push(work.task);
                            let running = Running {
                                started_at: self.configs.offset,
                                failed_at: None,
                                is_paused,
                            };
                            assert!(self.running.insert(work, running).is_none());
                        }
                        step => {
                            self.running.get_mut(&work).unwrap().is_paused = step == Step::Pause
                        }
                    }
                }
            }
            assert_eq!(steps(&self.configs, &due, &self.running), []);
            started
        }
    }

    #[test]
    fn a_restart_reaches_only_the_tasks_that_it_names() {
        let mut worker = Alone::default();
        worker.configure("a", 3);
        assert_eq!(worker.settle(), [0, 1, 2]);
        worker.restart("a", false, Some(1));
        assert_eq!(worker.settle(), [1]);
        worker.restart("a", true, None);
        worker.running.values_mut().last().unwrap().failed_at = worker.configs.offset;
        assert!(worker.settle().is_empty(), "the request is older than the failure");
        worker.restart("a", true, None);
        assert_eq!(worker.settle(), [2]);
        worker.restart("a", false, None);
        assert_eq!(worker.settle(), [0, 1, 2]);
    }

    #[test]
    fn an_exactly_once_source_waits_for_the_fence_after_its_commit() {
        let mut worker = Alone::default();
        worker.write(&[fencing_record("a", 5)]);
        worker.configure("a", 2);
        assert!(wanted(&worker.configs, true).is_empty());
        worker.write(&[fencing_record("a", 2)]);
        assert_eq!(wanted(&worker.configs, true).len(), 2);
    }

    proptest! {
        #[test]
        fn the_tasks_follow_any_history(history in prop::collection::vec((0..6_u8, any::<bool>(), 0..3_usize), 0..30)) {
            const TARGETS: [TargetState; 3] = [TargetState::Started, TargetState::Paused, TargetState::Stopped];
            let (mut worker, mut counts, mut targets) = (Alone::default(), BTreeMap::new(), BTreeMap::new());
            for (kind, is_first, number) in history {
                let name = if is_first { "a" } else { "a-0" };
                match kind {
                    0 | 1 => {
                        worker.configure(name, number);
                        counts.insert(name, number);
                    }
                    2 => {
                        worker.write(&[target_record(name, Some(TARGETS[number]))]);
                        targets.insert(name, TARGETS[number]);
                    }
                    3 => {
                        worker.write(&[connector_record(name, None, None)]);
                        counts.remove(name);
                    }
                    4 => worker.restart(name, false, Some(number)),
                    _ => drop(worker.settle()),
                }
            }
            worker.settle();
            let mut expected = Vec::new();
            for (name, count) in counts {
                let target = targets.get(name).copied().unwrap_or_default();
                let count = if target == TargetState::Stopped { 0 } else { count };
                expected.extend((0..count).map(|task| (name, task, target == TargetState::Paused)));
            }
            let found: Vec<_> = worker.running.iter().map(|(work, it)| (work.connector.as_str(), work.task, it.is_paused)).collect();
            prop_assert_eq!(found, expected);
        }
    }
}
