//! The `sticky` assignor: it spreads active tasks evenly over the members, and prefers to keep a task on the member
//! that has its state.

use super::task_offsets::Offsets;
use super::tasks::{Role, Task, Tasks};
use headwater_protocol::wire::Str;
use std::cmp::Reverse;
use std::collections::BTreeMap;

pub(super) const NAME: &str = "sticky";

/// A member as the assignor sees it.
pub(super) struct MemberSpec<'a> {
    pub process_id: &'a Str,
    /// The member's previous target assignment.
    pub previous: Option<&'a Tasks>,
    /// The state on the member's disk. After a restart, nothing else ties the member to its former tasks.
    pub offsets: &'a Offsets,
}

/// The tasks of one subtopology.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TaskCount {
    pub subtopology: Str,
    pub count: i32,
    /// Whether the subtopology is stateful. Only stateful tasks get standby replicas.
    pub has_state: bool,
}

/// Computes each member's target tasks, in the order of `members`. No process gets a task twice, so a group with too
/// few processes gets fewer standbys.
pub(super) fn assign(
    members: &[MemberSpec<'_>],
    counts: &[TaskCount],
    standbys: usize,
) -> Vec<Tasks> {
    let tasks_of = |one: &TaskCount| {
        let subtopology = one.subtopology.clone();
        (0..one.count).map(move |partition| Task {
            role: Role::Active,
            subtopology: subtopology.clone(),
            partition,
        })
    };
    let mut plan = Plan::new(members);
    plan.assign_active(counts.iter().flat_map(tasks_of).collect());
    plan.assign_standbys(
        &counts.iter().filter(|one| one.has_state).flat_map(tasks_of).collect::<Vec<_>>(),
        standbys,
    );
    plan.assignments.into_iter().map(|assignment| assignment.tasks).collect()
}

struct Plan {
    /// The tasks planned for each member, by member index.
    assignments: Vec<MemberAssignment>,
    processes: Vec<Process>,
    /// The members with a tie to a task: the index of each, and the offset that its state has reached. The tasks have
    /// the role [`Role::Active`].
    ties: BTreeMap<(Tie, Task), Vec<(usize, i64)>>,
}

/// A reason to prefer a member for a task.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tie {
    /// Its previous target had the task in this role.
    Had(Role),
    /// It has state of the task on its disk.
    Stores,
}

const WAS_ACTIVE: Option<Tie> = Some(Tie::Had(Role::Active));
const WAS_STANDBY: Option<Tie> = Some(Tie::Had(Role::Standby));

struct MemberAssignment {
    process: usize,
    tasks: Tasks,
}

#[derive(Clone, Default)]
struct Process {
    members: usize,
    /// All tasks of the process, with their role normalized to [`Role::Active`].
    tasks: Tasks,
}

impl Plan {
    fn new(members: &[MemberSpec<'_>]) -> Self {
        let (mut numbers, mut plan) = (
            BTreeMap::new(),
            Self { assignments: Vec::new(), processes: Vec::new(), ties: BTreeMap::new() },
        );
        for (index, member) in members.iter().enumerate() {
            let process = *numbers.entry(member.process_id).or_insert(plan.processes.len());
            plan.processes.resize(numbers.len(), Process::default());
            plan.processes.get_mut(process).into_iter().for_each(|process| process.members += 1);
            plan.assignments.push(MemberAssignment { process, tasks: Tasks::new() });
            for task in member.previous.into_iter().flatten() {
                let key = task.as_role(Role::Active);
                let offset = member.offsets.get(&key).copied().unwrap_or(0);
                plan.ties.entry((Tie::Had(task.role), key)).or_default().push((index, offset));
            }
            for (task, &offset) in member.offsets {
                plan.ties.entry((Tie::Stores, task.clone())).or_default().push((index, offset));
            }
        }
        plan
    }

    fn assign_active(&mut self, mut tasks: Vec<Task>) {
        let Some(share) = tasks.len().checked_div(self.assignments.len()) else { return };
        // This many members get one task more than `share`.
        let mut extra = tasks.len() % self.assignments.len();
        // Sort by partition, so that a member that gives up tasks keeps the same partition numbers across
        // subtopologies.
        tasks.sort_by_key(|task| task.partition);
        for tie in [WAS_ACTIVE, WAS_STANDBY, Some(Tie::Stores), None] {
            if tie.is_none() {
                // Sort the remaining tasks by subtopology, so that each subtopology is spread over all processes.
                tasks.sort();
            }
            tasks.retain(|task| {
                let tasks_max = share + usize::from(extra > 0);
                let Some(count) = self.assign_task(task, tie, tasks_max) else {
                    return true;
                };
                extra -= usize::from(count > share);
                false
            });
        }
    }

    fn assign_standbys(&mut self, tasks: &[Task], standbys: usize) {
        let standbys = standbys.min(self.processes.len().saturating_sub(1));
        let active: usize = self.assignments.iter().map(|assignment| assignment.tasks.len()).sum();
        let share = (active + tasks.len() * standbys).div_ceil(self.assignments.len().max(1));
        let copies = tasks
            .iter()
            .flat_map(|task| std::iter::repeat_n(task.as_role(Role::Standby), standbys));
        let mut copies: Vec<_> = copies.collect();
        for (tie, tasks_max) in [
            (WAS_STANDBY, share),
            (WAS_ACTIVE, share),
            (Some(Tie::Stores), share),
            (None, usize::MAX),
        ] {
            copies.retain(|task| self.assign_task(task, tie, tasks_max).is_none());
        }
    }

    /// Gives a task to a member with fewer than `tasks_max` tasks. With a `tie`, only members with that tie to the task
    /// qualify, and the one with the newest state wins. Otherwise the least loaded one does. Returns the member's new
    /// task count.
    fn assign_task(&mut self, task: &Task, tie: Option<Tie>, tasks_max: usize) -> Option<usize> {
        let key = task.as_role(Role::Active);
        let load = |number: usize| {
            let assignment = self
                .assignments
                .get(number)
                .filter(|assignment| assignment.tasks.len() < tasks_max)?;
            let process = self
                .processes
                .get(assignment.process)
                .filter(|process| !process.tasks.contains(&key))?;
            // The process's tasks per member, in fixed point with 20 fractional bits.
            Some(((process.tasks.len() << 20) / process.members, assignment.tasks.len(), number))
        };
        let (_, _, chosen) = match tie {
            Some(tie) => {
                let tied = self.ties.get(&(tie, key.clone()))?.iter();
                let ranked =
                    tied.filter_map(|&(number, offset)| Some((Reverse(offset), load(number)?)));
                ranked.min()?.1
            }
            None => (0..self.assignments.len()).filter_map(load).min()?,
        };
        let assignment = self.assignments.get_mut(chosen)?;
        self.processes.get_mut(assignment.process)?.tasks.insert(key);
        assignment.tasks.insert(task.clone());
        Some(assignment.tasks.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn targets(
        processes: &[Str],
        previous: &[Tasks],
        counts: &[TaskCount],
        standbys: usize,
    ) -> Vec<Tasks> {
        let offsets = &Offsets::new();
        let member = |(index, process_id)| MemberSpec {
            process_id,
            previous: previous.get::<usize>(index),
            offsets,
        };
        assign(&processes.iter().enumerate().map(member).collect::<Vec<_>>(), counts, standbys)
    }

    fn active(tasks: &Tasks) -> Tasks {
        tasks.iter().filter(|task| task.role == Role::Active).cloned().collect()
    }

    proptest! {
        #[test]
        fn assignments_are_balanced_complete_and_sticky_with_copies_on_distinct_processes(
            processes in prop::collection::vec(0..4, 1..7),
            counts in prop::collection::vec((1..9, any::<bool>()), 1..4),
            standbys in 0..3_usize,
        ) {
            let mut processes: Vec<Str> = processes.iter().map(|number: &i32| number.to_string().into()).collect();
            let counts = (0..).zip(counts).map(|(id, (count, has_state)): (i32, _)| TaskCount { subtopology: id.to_string().into(), count, has_state });
            let counts: Vec<_> = counts.collect();
            let first = targets(&processes, &[], &counts, standbys);
            let sizes = || first.iter().map(|tasks| active(tasks).len());
            prop_assert!(sizes().max().unwrap() - sizes().min().unwrap() <= 1);
            let distinct = processes.iter().collect::<std::collections::BTreeSet<_>>().len();
            for (one, partition) in counts.iter().flat_map(|one| (0..one.count).map(move |partition| (one, partition))) {
                let task = Task { role: Role::Active, subtopology: one.subtopology.clone(), partition };
                let holders = |role| -> Vec<&Str> {
                    processes.iter().zip(&first).filter(|(_, tasks)| tasks.contains(&task.as_role(role))).map(|(process, _)| process).collect()
                };
                let mut all = [holders(Role::Active), holders(Role::Standby)].concat();
                prop_assert_eq!(holders(Role::Active).len(), 1);
                all.sort();
                all.dedup();
                prop_assert_eq!(all.len(), if one.has_state { 1 + standbys.min(distinct - 1) } else { 1 });
            }
            processes.push("new".into());
            for (before, after) in first.iter().zip(targets(&processes, &first, &counts, standbys)) {
                let gained = active(&after).difference(before).count();
                prop_assert!(gained == 0 || active(before).is_subset(&after), "a member swaps no tasks");
            }
        }
    }

    #[test]
    fn a_standby_takes_over() {
        let counts = [TaskCount { subtopology: "0".into(), count: 3, has_state: true }];
        let mut before = targets(&["a".into(), "b".into(), "c".into()], &[], &counts, 1);
        let orphan = active(&before.pop().unwrap()).pop_first().unwrap();
        let after = targets(&["a".into(), "b".into()], &before, &counts, 1);
        let heir = after.iter().position(|tasks| tasks.contains(&orphan)).unwrap();
        assert!(before[heir].contains(&orphan.as_role(Role::Standby)));
    }
}
