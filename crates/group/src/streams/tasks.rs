//! Sets of tasks, and their forms in messages and records.

use crate::copy::copy_str;
use headwater_protocol::messages::streams_group_records::TaskIds;
use headwater_protocol::wire::Str;
use std::collections::{BTreeMap, BTreeSet};

/// A member's role for a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// The member processes the task's records.
    Active,
    /// The member keeps a copy of the task's state.
    Standby,
}

/// A Kafka Streams task together with its role: active or standby.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Task {
    pub role: Role,
    pub subtopology: Str,
    pub partition: i32,
}

impl Task {
    pub fn as_role(&self, role: Role) -> Self {
        Self { role, ..self.clone() }
    }
}

pub(super) type Tasks = BTreeSet<Task>;

/// Tasks, each with the epoch in which the member got it.
pub(super) type TaskEpochs = BTreeMap<Task, i32>;

/// Builds a task for each of a subtopology's partitions. The subtopology id is copied, so the tasks do not keep the
/// message's buffer alive.
pub(super) fn tasks_of<'a>(
    role: Role,
    subtopology: &str,
    partitions: &'a [i32],
) -> impl Iterator<Item = Task> + use<'a> {
    let subtopology = copy_str(subtopology);
    partitions.iter().map(move |&partition| Task {
        role,
        subtopology: subtopology.clone(),
        partition,
    })
}

/// Groups the partitions of the tasks with `role` by subtopology. `tasks` must be sorted.
pub(super) fn by_subtopology<'a>(
    role: Role,
    tasks: impl IntoIterator<Item = &'a Task>,
) -> impl Iterator<Item = (Str, Vec<i32>)> {
    let mut all: BTreeMap<Str, Vec<i32>> = BTreeMap::new();
    for task in tasks.into_iter().filter(|task| task.role == role) {
        all.entry(task.subtopology.clone()).or_default().push(task.partition);
    }
    all.into_iter()
}

/// Reads the tasks and their assignment epochs from a coordinator record. A task without a stored epoch gets `epoch`,
/// the latest in which it could have been assigned.
pub(super) fn from_record(active: &[TaskIds], standby: &[TaskIds], epoch: i32) -> TaskEpochs {
    let mut held = TaskEpochs::new();
    for (role, all) in [(Role::Active, active), (Role::Standby, standby)] {
        for ids in all {
            let epochs =
                ids.assignment_epochs.iter().flatten().copied().chain(std::iter::repeat(epoch));
            held.extend(tasks_of(role, &ids.subtopology_id, &ids.partitions).zip(epochs));
        }
    }
    held
}

/// Converts tasks to the record format, without epochs.
pub(super) fn to_record<'a>(role: Role, tasks: impl IntoIterator<Item = &'a Task>) -> Vec<TaskIds> {
    let ids =
        |(subtopology_id, partitions)| TaskIds { subtopology_id, partitions, ..Default::default() };
    by_subtopology(role, tasks).map(ids).collect()
}

/// Converts the active tasks to the record format, with their epochs.
pub(super) fn active_to_record(held: &TaskEpochs) -> Vec<TaskIds> {
    let mut all = to_record(Role::Active, held.keys());
    // Active tasks sort first in `held`, so the leading epochs belong to them.
    let mut epochs = held.values().copied();
    for ids in &mut all {
        ids.assignment_epochs = Some(epochs.by_ref().take(ids.partitions.len()).collect());
    }
    all
}
