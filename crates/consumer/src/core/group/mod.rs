//! Membership in a group, by either of Kafka's protocols.
//!
//! A [`Member`] talks to the coordinator and reports the consumer's target assignment ([`Step::Reconcile`]). Revoking
//! partitions takes time, because the application must finish with them and their offsets must be committed;
//! [`Member::set_owned`] signals that it is done. Only then does the member notify the coordinator, so that no partition has
//! two consumers.

mod assignor;
mod classic;
mod consumer;
mod subscription;
mod user_data;

pub use assignor::Assignor;
pub use subscription::{Pattern, Topics};

pub(crate) use classic::ClassicMember;
pub(crate) use consumer::ConsumerMember;

use super::error::ConsumerError;
use super::limits::SILENCE_MS_MIN;
use super::offsets::Identity;
use super::partition::TopicPartition;
use crate::membership::core::{Answer, Call, leave_request};
use headwater_client::{CallError, Cluster, MetadataRequestFor, Refusal, Subject};
use headwater_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use headwater_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use headwater_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use headwater_protocol::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse};
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};
use headwater_protocol::wire::Str;
use headwater_protocol::{ApiKey, Request};
use headwater_types::ErrorCode;
use std::collections::BTreeSet;

/// One request to the group's coordinator.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupCall {
    /// The KIP-848 heartbeat, version 1 or later.
    ConsumerHeartbeat(ConsumerGroupHeartbeatRequest),
    /// JoinGroup. The coordinator holds it until all members have joined, at most `wait_ms`.
    Join {
        /// The request.
        request: JoinGroupRequest,
        /// How long the coordinator may hold the request before it responds, in ms.
        wait_ms: u64,
    },
    /// SyncGroup. The coordinator holds it until the leader has sent the assignments, at most `wait_ms`.
    Sync {
        /// The request.
        request: SyncGroupRequest,
        /// How long the coordinator may hold the request before it responds, in ms.
        wait_ms: u64,
    },
    /// The classic protocol's heartbeat.
    Heartbeat(HeartbeatRequest),
    /// Leaves a classic group.
    Leave(Farewell),
}

impl GroupCall {
    pub(crate) fn classic(call: Call) -> Self {
        match call {
            Call::Join { request, wait_ms } => Self::Join { request, wait_ms },
            Call::Sync { request, wait_ms } => Self::Sync { request, wait_ms },
            Call::Heartbeat(request) => Self::Heartbeat(request),
            Call::Leave { group, member_id } => Self::Leave(Farewell { group, member_id }),
        }
    }
}

/// The response to a `GroupCall`.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupResponse {
    /// The response to [`GroupCall::ConsumerHeartbeat`].
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
    /// The response to [`GroupCall::Join`].
    Join(JoinGroupResponse),
    /// The response to [`GroupCall::Sync`].
    Sync(SyncGroupResponse),
    /// The response to [`GroupCall::Heartbeat`].
    Heartbeat(HeartbeatResponse),
    /// The response to [`GroupCall::Leave`].
    Leave(LeaveGroupResponse),
}

impl GroupResponse {
    pub(crate) fn classic(answer: Answer) -> Self {
        match answer {
            Answer::Join(response) => Self::Join(response),
            Answer::Sync(response) => Self::Sync(response),
            Answer::Heartbeat(response) => Self::Heartbeat(response),
            Answer::Leave(response) => Self::Leave(response),
        }
    }

    fn into_classic(self) -> Option<Answer> {
        match self {
            Self::ConsumerHeartbeat(_) => None,
            Self::Join(response) => Some(Answer::Join(response)),
            Self::Sync(response) => Some(Answer::Sync(response)),
            Self::Heartbeat(response) => Some(Answer::Heartbeat(response)),
            Self::Leave(response) => Some(Answer::Leave(response)),
        }
    }

    /// The API key of this response.
    pub(super) fn api(&self) -> ApiKey {
        match self {
            Self::ConsumerHeartbeat(_) => ConsumerGroupHeartbeatRequest::KEY,
            Self::Join(_) => JoinGroupRequest::KEY,
            Self::Sync(_) => SyncGroupRequest::KEY,
            Self::Heartbeat(_) => HeartbeatRequest::KEY,
            Self::Leave(_) => LeaveGroupRequest::KEY,
        }
    }

    /// The response's top-level error code.
    pub fn code(&self) -> i16 {
        match self {
            Self::ConsumerHeartbeat(response) => response.error_code,
            Self::Join(response) => response.error_code,
            Self::Sync(response) => response.error_code,
            Self::Heartbeat(response) => response.error_code,
            Self::Leave(response) => response.error_code,
        }
    }
}

/// Identifies the member that leaves a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Farewell {
    /// The group.
    pub group: Str,
    /// The id of the leaving member.
    pub member_id: Str,
}

impl Farewell {
    /// Builds the LeaveGroup request at the given API version.
    pub fn request(&self, version: i16) -> LeaveGroupRequest {
        leave_request(self.group.clone(), self.member_id.clone(), version)
    }
}

/// An action that a member asks the consumer to perform.
#[derive(Debug)]
pub(crate) enum Step {
    /// Send this to the coordinator, and pass the outcome to [`Member::handle_response`].
    Send(GroupCall),
    /// Change the assignment to exactly these partitions, then call [`Member::set_owned`].
    Reconcile(BTreeSet<TopicPartition>),
    /// All partitions already belong to other members, so stop consuming them at once.
    PartitionsLost,
    /// Fetch this metadata, then poll the member again.
    Refresh(MetadataRequestFor),
    /// The coordinator does not speak this protocol.
    Unsupported,
    /// The membership has failed permanently. No further steps follow.
    Failed(ConsumerError),
    /// Wait until this time, or until a response arrives.
    Wait(u64),
}

/// How long a member may keep its partitions without an answer. A rebalance removes a silent member after the rebalance
/// timeout, even within its session.
fn silence_ms_max(session_ms: u64, rebalance_timeout_ms: u64, heartbeat_interval_ms: u64) -> u64 {
    let lowest_ms = heartbeat_interval_ms.saturating_mul(2).max(SILENCE_MS_MIN);
    session_ms.min(rebalance_timeout_ms.max(lowest_ms))
}

/// A member of a group.
pub(crate) trait Member: std::fmt::Debug + Send {
    /// Returns the next step.
    fn poll(&mut self, now_ms: u64, topics: &Topics, cluster: &Cluster) -> Step;

    /// Handles the outcome of the last [`Step::Send`].
    fn handle_response(&mut self, now_ms: u64, outcome: Result<GroupResponse, CallError>);

    /// Notifies the member that the consumer now owns exactly these partitions.
    fn set_owned(&mut self, now_ms: u64, owned: &BTreeSet<TopicPartition>);

    /// The earliest time at which the coordinator may remove the member. It counts from the last successful request's
    /// departure, because the response may have been delayed.
    fn session_ends_ms(&self) -> u64;

    /// Notifies the member that the consumer has dropped all partitions, because the session has ended.
    fn expire(&mut self);

    /// Returns [`Step::Send`] with a heartbeat for a second connection, or [`Step::Wait`].
    fn poll_side_heartbeat(&mut self, _now_ms: u64) -> Step {
        Step::Wait(u64::MAX)
    }

    /// Handles the outcome of that heartbeat.
    fn handle_side_response(&mut self, _now_ms: u64, _outcome: Result<GroupResponse, CallError>) {}

    /// The subscribed topics that do not exist, and that this member would otherwise assign as the group leader.
    fn missing_topics(&self, _cluster: &Cluster) -> Vec<String> {
        Vec::new()
    }

    /// The identity for offset commits. `None` outside the group, and during a rebalance in which the coordinator would
    /// reject them.
    fn identity(&self) -> Option<Identity>;

    /// The request to leave, if the coordinator knows this member. A static member does not leave permanently, because
    /// it is expected back.
    fn leave(&mut self) -> Option<GroupCall>;
}

/// Returns the error in `outcome` if it shows that the group has no working coordinator. The member keeps retrying
/// until there is one.
pub(crate) fn coordinator_error(
    group: &str,
    outcome: &Result<GroupResponse, CallError>,
) -> Option<ConsumerError> {
    match outcome {
        Ok(answer) => matches!(
            ErrorCode::from_code(answer.code()),
            Some(
                ErrorCode::CoordinatorLoadInProgress
                    | ErrorCode::CoordinatorNotAvailable
                    | ErrorCode::NotCoordinator
            )
        )
        .then(|| refused(answer.api(), group, answer.code(), None)),
        Err(error @ CallError::Unroutable(_)) => Some(error.clone().into()),
        // Ignore other errors, such as connection failures, because the client reports unreachable brokers separately.
        Err(_) => None,
    }
}

/// Converts the coordinator's error code into an error.
pub(super) fn refused(api: ApiKey, group: &str, code: i16, message: Option<&Str>) -> ConsumerError {
    let subject = Subject::Group(group.to_owned());
    let message = message.map(|text| text.to_string()).filter(|text| !text.is_empty());
    Refusal { api, broker: None, subject, code, message }.into()
}
