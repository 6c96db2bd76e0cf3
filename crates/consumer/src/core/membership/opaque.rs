//! JoinGroup, SyncGroup and Heartbeat with metadata and assignments that only the caller understands.

use super::unless_passing;
use crate::core::group::refused;
use crate::core::{ConsumerError, Farewell, GroupAnswer, GroupCall, GroupSettings};
use bytes::Bytes;
use headwater_client::core::{Backoff, CallError, GroupMember};
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;

/// News for the caller of an [`OpaqueMember`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OpaqueEvent {
    /// The group rebalances. Finish the work, and call [`OpaqueMember::join`]. Heartbeats go on meanwhile.
    Rebalancing,
    /// Others may have the work already. Drop it, and call [`OpaqueMember::join`].
    Lost,
    /// This member leads. These are all members with their metadata; call [`OpaqueMember::assign`].
    Lead(Vec<(Str, Bytes)>),
    /// The leader's assignment for this member.
    Assigned(Bytes),
}

#[derive(Debug, PartialEq)]
enum Phase {
    AwaitsCaller,
    Joining,
    Syncing(Vec<SyncGroupRequestAssignment>),
    Stable,
    Rebalancing,
}

/// A member of a classic group of any protocol type.
#[derive(Debug)]
pub struct OpaqueMember {
    join: JoinGroupRequest,
    protocol: Str,
    heartbeat_interval_ms: u64,
    generation: i32,
    phase: Phase,
    due_ms: u64,
    backoff: Backoff,
}

impl OpaqueMember {
    /// A member that waits for [`OpaqueMember::join`].
    pub fn new(
        group: &GroupSettings,
        protocol_type: &str,
        rebalance_timeout_ms: i32,
        backoff: Backoff,
    ) -> Self {
        let join = JoinGroupRequest {
            group_id: group.id.as_str().into(),
            group_instance_id: group.instance_id.as_deref().map(Str::from),
            session_timeout_ms: group.session_timeout_ms,
            rebalance_timeout_ms,
            protocol_type: protocol_type.into(),
            ..Default::default()
        };
        let heartbeat_interval_ms = group.heartbeat_interval_ms;
        Self {
            join,
            protocol: Str::new(),
            heartbeat_interval_ms,
            generation: -1,
            phase: Phase::AwaitsCaller,
            due_ms: 0,
            backoff,
        }
    }

    /// Joins the next generation.
    pub fn join(&mut self, protocol: &str, metadata: Bytes) {
        self.protocol = protocol.into();
        self.join.protocols = vec![JoinGroupRequestProtocol {
            name: protocol.into(),
            metadata,
            ..Default::default()
        }];
        (self.phase, self.due_ms) = (Phase::Joining, 0);
    }

    /// The leader's answer to [`OpaqueEvent::Lead`].
    pub fn assign(&mut self, assignments: impl IntoIterator<Item = (Str, Bytes)>) {
        let each = assignments.into_iter().map(|(member_id, assignment)| {
            SyncGroupRequestAssignment { member_id, assignment, ..Default::default() }
        });
        (self.phase, self.due_ms) = (Phase::Syncing(each.collect()), 0);
    }

    /// The time of the next request.
    pub fn due_ms(&self) -> u64 {
        if self.phase == Phase::AwaitsCaller { u64::MAX } else { self.due_ms }
    }

    /// The next request; `None` while the member waits for its caller.
    pub fn request(&self) -> Option<GroupCall> {
        let JoinGroupRequest { group_id, member_id, group_instance_id, protocol_type, .. } =
            self.join.clone();
        // A rebalance may take longer, but a coordinator without power never answers. A repeated request does no harm.
        let wait_ms = u64::from(self.join.session_timeout_ms.unsigned_abs());
        let generation_id = self.generation;
        Some(match &self.phase {
            Phase::AwaitsCaller => return None,
            Phase::Joining => GroupCall::Join { request: self.join.clone(), wait_ms },
            Phase::Syncing(assignments) => {
                let request = SyncGroupRequest {
                    group_id,
                    generation_id,
                    member_id,
                    group_instance_id,
                    protocol_type: Some(protocol_type),
                    protocol_name: Some(self.protocol.clone()),
                    assignments: assignments.clone(),
                    ..Default::default()
                };
                GroupCall::Sync { request, wait_ms }
            }
            Phase::Stable | Phase::Rebalancing => GroupCall::Heartbeat(HeartbeatRequest {
                group_id,
                generation_id,
                member_id,
                group_instance_id,
                ..Default::default()
            }),
        })
    }

    /// Takes the outcome of the last request.
    ///
    /// # Errors
    /// The coordinator has refused the member. If the caller goes on, the member retries.
    pub fn answered(
        &mut self,
        now_ms: u64,
        outcome: Result<GroupAnswer, CallError>,
    ) -> Result<Option<OpaqueEvent>, ConsumerError> {
        let answer = match outcome {
            Ok(answer) => answer,
            Err(error) => return self.retry(now_ms, error.into()),
        };
        self.due_ms = now_ms.saturating_add(self.heartbeat_interval_ms);
        let event = match (ErrorCode::from_code(answer.code()), answer) {
            (Some(ErrorCode::MemberIdRequired), GroupAnswer::Join(joined)) => {
                (self.join.member_id, self.due_ms) = (joined.member_id, 0);
                None
            }
            (Some(ErrorCode::None), GroupAnswer::Join(joined)) => {
                (self.join.member_id, self.generation) = (joined.member_id, joined.generation_id);
                self.assign([]);
                (joined.leader == self.join.member_id && !joined.skip_assignment).then(|| {
                    self.phase = Phase::AwaitsCaller;
                    OpaqueEvent::Lead(
                        joined.members.into_iter().map(|it| (it.member_id, it.metadata)).collect(),
                    )
                })
            }
            (Some(ErrorCode::None), GroupAnswer::Sync(synced)) => {
                self.phase = Phase::Stable;
                Some(OpaqueEvent::Assigned(synced.assignment))
            }
            (Some(ErrorCode::None), _) => None,
            (Some(ErrorCode::RebalanceInProgress), _) => {
                let before = std::mem::replace(&mut self.phase, Phase::Rebalancing);
                (before != Phase::Rebalancing).then_some(OpaqueEvent::Rebalancing)
            }
            (Some(code @ (ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration)), _) => {
                if code == ErrorCode::UnknownMemberId {
                    self.join.member_id = Str::new();
                }
                self.phase = Phase::AwaitsCaller;
                Some(OpaqueEvent::Lost)
            }
            (_, answer) => {
                return self.retry(
                    now_ms,
                    refused(answer.api(), &self.join.group_id, answer.code(), None),
                );
            }
        };
        self.backoff.succeeded();
        Ok(event)
    }

    /// The name under which the member commits offsets, while it has an assignment.
    pub fn identity(&self) -> Option<GroupMember> {
        let mut member = GroupMember::outside(&*self.join.group_id);
        (member.member_id, member.epoch) = (self.join.member_id.to_string(), self.generation);
        member.instance_id = self.join.group_instance_id.as_deref().map(str::to_owned);
        matches!(self.phase, Phase::Stable | Phase::Rebalancing).then_some(member)
    }

    /// The last request of a member that leaves. A static member has none, because the group expects it back.
    pub fn farewell(&self) -> Option<GroupCall> {
        let (group, member_id) = (self.join.group_id.clone(), self.join.member_id.clone());
        (!member_id.is_empty() && self.join.group_instance_id.is_none())
            .then_some(GroupCall::Leave(Farewell { group, member_id }))
    }

    fn retry(
        &mut self,
        now_ms: u64,
        error: ConsumerError,
    ) -> Result<Option<OpaqueEvent>, ConsumerError> {
        self.due_ms = now_ms.saturating_add(self.backoff.failed());
        unless_passing(error)
    }
}
