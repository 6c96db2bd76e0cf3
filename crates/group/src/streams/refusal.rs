//! The reasons for rejecting a heartbeat, and the request checks that need no group state.

use super::topology::{ID_BYTES_MAX, TASKS_MAX};
use crate::instances::{InstanceError, STATIC_LEAVE_EPOCH};
use headwater_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, TaskIds, TaskOffset,
};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use std::collections::BTreeSet;
use thiserror::Error;

/// `MemberEpoch` of a member that joins.
pub(super) const JOIN_EPOCH: i32 = 0;

/// The `MemberEpoch` that a member sends to leave the group.
pub(super) const LEAVE_EPOCH: i32 = -1;

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum Refusal {
    #[error("group.coordinator.rebalance.protocols has no `streams`")]
    Disabled,
    #[error("{0}")]
    Invalid(&'static str),
    #[error("{0}")]
    InvalidTopology(String),
    #[error("Task {partition} of subtopology {subtopology} does not exist in the topology.")]
    UnknownTask { subtopology: Str, partition: i32 },
    #[error("Group {0} not found.")]
    UnknownGroup(Str),
    #[error("Group {0} is not a streams group.")]
    OtherKind(Str),
    #[error("The streams group has reached its maximum capacity of {0} members.")]
    Full(usize),
    #[error("{0} is not a member of the group.")]
    UnknownMember(Str),
    #[error(transparent)]
    Instance(#[from] InstanceError),
    #[error(
        "The member names epoch {received} and is in {expected}. It must give up all tasks and join again."
    )]
    FencedEpoch { received: i32, expected: i32 },
}

impl Refusal {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Disabled => ErrorCode::UnsupportedVersion,
            Self::Invalid(_) | Self::UnknownTask { .. } => ErrorCode::InvalidRequest,
            Self::InvalidTopology(_) => ErrorCode::StreamsInvalidTopology,
            Self::UnknownGroup(_) | Self::OtherKind(_) => ErrorCode::GroupIdNotFound,
            Self::Full(_) => ErrorCode::GroupMaxSizeReached,
            Self::UnknownMember(_) => ErrorCode::UnknownMemberId,
            Self::Instance(error) => error.code(),
            Self::FencedEpoch { .. } => ErrorCode::FencedMemberEpoch,
        }
    }
}

/// Validates the parts of a request that do not depend on the group's state.
pub(super) fn check(request: &StreamsGroupHeartbeatRequest) -> Result<(), Refusal> {
    let blank = |text: &str| text.trim().is_empty();
    let joins = request.member_epoch == JOIN_EPOCH;
    let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let is_empty = |list: &&Option<Vec<TaskIds>>| list.as_ref().is_some_and(Vec::is_empty);
    let owned = || lists.iter().copied().flatten().flatten();
    let reports = || request.task_offsets.iter().chain(&request.task_end_offsets);
    let broken = [
        (
            owned().map(|ids| ids.partitions.len()).sum::<usize>() > TASKS_MAX
                || owned().any(|ids| ids.subtopology_id.len() > ID_BYTES_MAX),
            "The member names tasks that no topology can have.",
        ),
        (
            blank(&request.member_id) || blank(&request.group_id),
            "MemberId and GroupId must not be empty.",
        ),
        (request.rack_id.as_deref().is_some_and(blank), "RackId must not be empty."),
        (request.instance_id.as_deref().is_some_and(blank), "InstanceId must not be empty."),
        (
            request.member_epoch == STATIC_LEAVE_EPOCH && request.instance_id.is_none(),
            "Only a member with an InstanceId can leave temporarily.",
        ),
        (request.member_epoch < STATIC_LEAVE_EPOCH, "There is no such MemberEpoch."),
        (
            joins && request.rebalance_timeout_ms == -1,
            "A joining member must send its RebalanceTimeoutMs.",
        ),
        (joins && !lists.iter().all(is_empty), "A joining member must send empty lists of tasks."),
        (
            joins != request.topology.is_some(),
            "A member sends its Topology when it joins, and only then.",
        ),
        (
            lists.iter().any(|list| list.is_some() != request.active_tasks.is_some()),
            "A member sends all lists of tasks or none.",
        ),
        (
            reports().any(|list| {
                list.len() > TASKS_MAX
                    || list.iter().any(|it| it.subtopology_id.len() > ID_BYTES_MAX)
            }),
            "The member reports offsets of tasks that no topology can have.",
        ),
        (
            reports().any(|list| repeats_a_task(list)),
            "The member reports two offsets for one task.",
        ),
    ];
    broken
        .into_iter()
        .find(|(is_broken, _)| *is_broken)
        .map_or(Ok(()), |(_, text)| Err(Refusal::Invalid(text)))
}

fn repeats_a_task(list: &[TaskOffset]) -> bool {
    let mut seen = BTreeSet::new();
    list.iter().any(|it| !seen.insert((&it.subtopology_id, it.partition)))
}
