//! StreamsGroupHeartbeat (KIP-1071): the coordinator assigns tasks, and the member reports those that it holds.
//!
//! Heartbeats report a task as owned from the moment it is assigned until the caller confirms an assignment without it.
//! Otherwise the coordinator could reassign a task that the caller is just starting.

use super::unless_transient;
use crate::core::ConsumerError;
use crate::core::group::refused;
use headwater_client::internal::core::Backoff;
use headwater_client::{CallError, GroupMember, SendError};
use headwater_protocol::Request;
use headwater_protocol::messages::streams_group_heartbeat::{
    EndpointToPartitions, Status, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    TaskIds,
};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use std::collections::BTreeSet;

/// The delay of the first heartbeat after a change, in ms. It is short because more changes follow in a rebalance. The
/// delay then grows by 50 % with each heartbeat.
const FAST_HEARTBEAT_MS: u64 = 50;

/// Sets of Kafka Streams tasks. Each task is a `(subtopology id, partition)` pair.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskSet {
    /// The tasks that the member processes.
    pub active: BTreeSet<(Str, i32)>,
    /// The standby tasks: the member keeps a copy of their state, but does not process them.
    pub standby: BTreeSet<(Str, i32)>,
}

/// An event for the caller of a [`StreamsMember`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamsEvent {
    /// The new assignment. The caller must release all tasks that are not in it, and then call
    /// [`StreamsMember::confirm`].
    Assigned(TaskSet),
    /// Other members may already own the tasks, so the caller must drop them without a commit. The member then rejoins.
    Lost,
    /// The broker does not support streams groups.
    Unsupported,
}

/// A member of a streams group.
#[derive(Debug)]
pub struct StreamsMember {
    join: StreamsGroupHeartbeatRequest,
    epoch: i32,
    target: Option<TaskSet>,
    held: TaskSet,
    /// Whether a heartbeat response, and with it an assignment, may have been lost. Apache Kafka does not resend an
    /// assignment unless the member rejoins.
    may_have_missed: bool,
    status: Vec<Status>,
    endpoints: Option<Vec<EndpointToPartitions>>,
    endpoints_epoch: i32,
    pause_ms: u64,
    due_ms: u64,
    backoff: Backoff,
}

impl StreamsMember {
    /// Creates a member that uses `join` as the template for its heartbeats. The member fills in the epochs and tasks
    /// of each heartbeat.
    pub fn new(join: StreamsGroupHeartbeatRequest, backoff: Backoff) -> Self {
        Self {
            join,
            epoch: 0,
            target: None,
            held: TaskSet::default(),
            may_have_missed: false,
            status: Vec::new(),
            endpoints: None,
            endpoints_epoch: -1,
            pause_ms: FAST_HEARTBEAT_MS,
            due_ms: 0,
            backoff,
        }
    }

    /// The time of the next request.
    pub fn due_ms(&self) -> u64 {
        self.due_ms
    }

    /// Builds the next StreamsGroupHeartbeat request.
    pub fn request(&self) -> StreamsGroupHeartbeatRequest {
        StreamsGroupHeartbeatRequest {
            member_epoch: self.epoch,
            endpoint_information_epoch: self.endpoints_epoch,
            active_tasks: Some(to_wire(&self.held.active)),
            standby_tasks: Some(to_wire(&self.held.standby)),
            warmup_tasks: Some(Vec::new()),
            ..if self.epoch == 0 { self.join.clone() } else { self.leave_request() }
        }
    }

    /// Builds the heartbeat with which the member leaves the group.
    pub fn leave_request(&self) -> StreamsGroupHeartbeatRequest {
        let (group_id, member_id) = (self.join.group_id.clone(), self.join.member_id.clone());
        StreamsGroupHeartbeatRequest { group_id, member_id, member_epoch: -1, ..Default::default() }
    }

    /// Confirms that the caller has released all tasks except those of the newest [`StreamsEvent::Assigned`].
    pub fn confirm(&mut self) {
        if let Some(target) = self.target.as_ref().filter(|target| **target != self.held) {
            (self.held, self.due_ms) = (target.clone(), 0);
        }
    }

    /// Handles the outcome of the last request.
    ///
    /// # Errors
    /// The coordinator has rejected the member. If the caller keeps sending its requests, the member retries.
    pub fn handle_response(
        &mut self,
        now_ms: u64,
        outcome: Result<StreamsGroupHeartbeatResponse, CallError>,
    ) -> Result<Option<StreamsEvent>, ConsumerError> {
        self.due_ms = now_ms.saturating_add(self.backoff.failed());
        let error = match outcome {
            Err(CallError::Send { cause: SendError::Unsupported(_), .. }) => {
                return Ok(Some(StreamsEvent::Unsupported));
            }
            Err(error) => error.into(),
            Ok(response) => match ErrorCode::from_code(response.error_code) {
                Some(ErrorCode::None) => return Ok(self.handle_success(now_ms, response)),
                Some(ErrorCode::UnsupportedVersion) => return Ok(Some(StreamsEvent::Unsupported)),
                Some(
                    ErrorCode::UnknownMemberId
                    | ErrorCode::FencedMemberEpoch
                    | ErrorCode::GroupIdNotFound,
                ) if self.epoch != 0 => return Ok(Some(self.lose_tasks())),
                _ => refused(
                    StreamsGroupHeartbeatRequest::KEY,
                    &self.join.group_id,
                    response.error_code,
                    response.error_message.as_ref(),
                ),
            },
        };
        self.may_have_missed = self.epoch != 0;
        unless_transient(error)
    }

    /// The identity for offset commits, once the member has joined.
    pub fn identity(&self) -> Option<GroupMember> {
        let mut member = GroupMember::outside(&*self.join.group_id);
        (member.member_id, member.epoch) = (self.join.member_id.to_string(), self.epoch);
        (self.epoch != 0).then_some(member)
    }

    /// The coordinator's status messages, such as missing topics.
    pub fn status(&self) -> &[Status] {
        &self.status
    }

    /// The partitions served by each instance's endpoint, if they have changed since the last call.
    pub fn take_endpoints(&mut self) -> Option<Vec<EndpointToPartitions>> {
        self.endpoints.take()
    }

    fn handle_success(
        &mut self,
        now_ms: u64,
        response: StreamsGroupHeartbeatResponse,
    ) -> Option<StreamsEvent> {
        self.backoff.succeeded();
        if std::mem::take(&mut self.may_have_missed) && response.active_tasks.is_none() {
            return Some(self.lose_tasks());
        }
        let target = response.active_tasks.map(|active| TaskSet {
            active: from_wire(active),
            standby: from_wire(response.standby_tasks.unwrap_or_default()),
        });
        let target = target.filter(|target| Some(target) != self.target.as_ref());
        let has_changed = target.is_some() || response.member_epoch != self.epoch;
        let interval_ms = u64::from(response.heartbeat_interval_ms.unsigned_abs());
        self.pause_ms = if has_changed {
            FAST_HEARTBEAT_MS
        } else {
            (self.pause_ms * 3 / 2).min(interval_ms).max(FAST_HEARTBEAT_MS)
        };
        (self.epoch, self.due_ms) = (response.member_epoch, now_ms.saturating_add(self.pause_ms));
        self.status = response.status.unwrap_or_default();
        if response.partitions_by_user_endpoint.is_some() {
            (self.endpoints, self.endpoints_epoch) =
                (response.partitions_by_user_endpoint, response.endpoint_information_epoch);
        }
        let target = self.target.insert(target?);
        self.held.active.extend(target.active.iter().cloned());
        self.held.standby.extend(target.standby.iter().cloned());
        Some(StreamsEvent::Assigned(target.clone()))
    }

    fn lose_tasks(&mut self) -> StreamsEvent {
        (self.epoch, self.endpoints_epoch, self.may_have_missed) = (0, -1, false);
        (self.target, self.held) = (None, TaskSet::default());
        StreamsEvent::Lost
    }
}

fn to_wire(tasks: &BTreeSet<(Str, i32)>) -> Vec<TaskIds> {
    let mut all: Vec<TaskIds> = Vec::new();
    for (id, partition) in tasks {
        match all.last_mut().filter(|last| last.subtopology_id == *id) {
            Some(last) => last.partitions.push(*partition),
            None => all.push(TaskIds {
                subtopology_id: id.clone(),
                partitions: vec![*partition],
                ..Default::default()
            }),
        }
    }
    all
}

fn from_wire(all: Vec<TaskIds>) -> BTreeSet<(Str, i32)> {
    all.iter()
        .flat_map(|ids| {
            ids.partitions.iter().map(|partition| (ids.subtopology_id.clone(), *partition))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn respond(
        member: &mut StreamsMember,
        code: ErrorCode,
        active: Option<&[i32]>,
    ) -> Option<StreamsEvent> {
        let active_tasks = active
            .map(|active| vec![TaskIds { partitions: active.to_vec(), ..Default::default() }]);
        let response = StreamsGroupHeartbeatResponse {
            error_code: code.code(),
            member_epoch: 2,
            active_tasks,
            ..Default::default()
        };
        member.handle_response(0, Ok(response)).unwrap()
    }

    fn with_two_tasks() -> StreamsMember {
        let mut member =
            StreamsMember::new(Default::default(), Backoff::new(Default::default(), 1));
        assert!(respond(&mut member, ErrorCode::None, Some(&[0, 1])).is_some());
        member
    }

    #[test]
    fn a_task_is_reported_until_the_caller_has_given_it_up() {
        let mut member = with_two_tasks();
        assert!(respond(&mut member, ErrorCode::None, Some(&[0])).is_some());
        assert_eq!(member.request().active_tasks.unwrap()[0].partitions, [0, 1]);
        member.confirm();
        assert_eq!(member.request().active_tasks.unwrap()[0].partitions, [0]);
        assert_eq!(member.due_ms(), 0);
    }

    #[test]
    fn a_member_that_may_have_missed_an_assignment_joins_again() {
        let mut member = with_two_tasks();
        assert_eq!(respond(&mut member, ErrorCode::NotCoordinator, None), None);
        assert_eq!(respond(&mut member, ErrorCode::None, None), Some(StreamsEvent::Lost));
        assert_eq!((member.request().member_epoch, member.identity()), (0, None));
    }
}
