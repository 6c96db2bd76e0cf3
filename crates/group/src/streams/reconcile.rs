//! Reconciliation of task assignments: a member first revokes the tasks that it loses. It gets a new task only when no
//! other member has a conflicting claim on that task.

use super::state::StreamsGroup;
use super::tasks::{Role, Task, TaskEpochs, Tasks, active_to_record, from_record, to_record};
use headwater_protocol::messages::streams_group_records::StreamsGroupCurrentMemberAssignmentValue;

/// Kafka's codes for a member's reconciliation state.
const STABLE: i8 = 1;
const UNREVOKED_TASKS: i8 = 2;
const UNRELEASED_TASKS: i8 = 3;

/// The tasks that a member has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CurrentAssignment {
    pub epoch: i32,
    pub previous_epoch: i32,
    state: i8,
    pub assigned: TaskEpochs,
    /// The tasks that the member must revoke. It owns them until a heartbeat confirms the revocation.
    pub revoking: TaskEpochs,
}

impl CurrentAssignment {
    /// The assignment of a member that has just joined.
    pub const EMPTY: Self = Self {
        epoch: 0,
        previous_epoch: -1,
        state: STABLE,
        assigned: TaskEpochs::new(),
        revoking: TaskEpochs::new(),
    };

    pub fn has_reached(&self, epoch: i32) -> bool {
        self.state == STABLE && self.epoch == epoch
    }

    /// The epoch in which the member got a task, if the task is still assigned to it or pending revocation.
    pub fn assignment_epoch(&self, task: &Task) -> Option<i32> {
        self.assigned.get(task).or_else(|| self.revoking.get(task)).copied()
    }

    pub fn from_record(value: &StreamsGroupCurrentMemberAssignmentValue) -> Self {
        let epoch = value.member_epoch;
        Self {
            epoch,
            previous_epoch: value.previous_member_epoch,
            state: value.state,
            assigned: from_record(&value.active_tasks, &value.standby_tasks, epoch),
            revoking: from_record(
                &value.active_tasks_pending_revocation,
                &value.standby_tasks_pending_revocation,
                epoch,
            ),
        }
    }

    pub fn to_record(&self) -> StreamsGroupCurrentMemberAssignmentValue {
        StreamsGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state,
            active_tasks: active_to_record(&self.assigned),
            standby_tasks: to_record(Role::Standby, self.assigned.keys()),
            active_tasks_pending_revocation: active_to_record(&self.revoking),
            standby_tasks_pending_revocation: to_record(Role::Standby, self.revoking.keys()),
            ..Default::default()
        }
    }
}

impl StreamsGroup {
    /// Returns the member's assignment after one more reconciliation step, or `None` if no step is possible now.
    /// `owned` has the tasks that the member reports as owned, if it reported them.
    pub(super) fn next_step(
        &self,
        member_id: &str,
        owned: Option<&Tasks>,
    ) -> Option<CurrentAssignment> {
        let ((member, metadata), target_epoch) = (self.member(member_id)?, self.assignment_epoch());
        let current = member.current();
        let may_have = |tasks: &TaskEpochs| {
            tasks.keys().any(|task| owned.is_none_or(|owned| owned.contains(task)))
        };
        if current.has_reached(target_epoch) || may_have(&current.revoking) {
            return None;
        }
        let is_wanted = |task: &Task| member.target().is_some_and(|target| target.contains(task));
        let is_free = |task: &Task| !self.is_unreleased(member_id, &metadata.process_id, task);
        // A task changes its role in one response, so that the member keeps the task's stores open. So a standby stays
        // until it becomes active, and an active task becomes a standby while it is being revoked.
        let stays = |task: &Task| is_wanted(task) || is_wanted(&task.as_role(Role::Active));
        let (mut assigned, revoking): (TaskEpochs, TaskEpochs) =
            current.assigned.clone().into_iter().partition(|(task, _)| stays(task));
        let standbys = revoking.keys().map(|task| task.as_role(Role::Standby));
        let demoted = standbys.filter(|task| is_wanted(task) && is_free(task));
        assigned.extend(demoted.map(|task| (task, current.epoch)));
        if may_have(&revoking) {
            return Some(CurrentAssignment {
                state: UNREVOKED_TASKS,
                assigned,
                revoking,
                ..*current
            });
        }
        let mut state = STABLE;
        for task in member
            .target()
            .into_iter()
            .flatten()
            .filter(|task| !current.assigned.contains_key(task))
        {
            if is_free(task) {
                assigned.remove(&task.as_role(Role::Standby));
                assigned.insert(task.clone(), target_epoch);
            } else {
                state = UNRELEASED_TASKS;
            }
        }
        let previous_epoch =
            if current.epoch == target_epoch { current.previous_epoch } else { current.epoch };
        Some(CurrentAssignment {
            epoch: target_epoch,
            previous_epoch,
            state,
            assigned,
            revoking: TaskEpochs::new(),
        })
        .filter(|next| next != current)
    }

    /// Whether this member must wait for another member to release the task. A task has only one active owner. Within
    /// one process, only one member may hold it in any role, because they share its state directory.
    fn is_unreleased(&self, member_id: &str, process_id: &str, task: &Task) -> bool {
        let (active, standby) = (task.as_role(Role::Active), task.as_role(Role::Standby));
        self.members().filter(|(id, ..)| *id != member_id).any(|(_, other, metadata)| {
            let has = |task| other.current().assignment_epoch(task).is_some();
            match metadata.process_id == process_id {
                true => has(&active) || has(&standby),
                false => task.role == Role::Active && has(&active),
            }
        })
    }
}
