//! The four requests of the classic group protocol, and their answers.

use headwater_protocol::ApiKey;
use headwater_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use headwater_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use headwater_protocol::messages::leave_group::{
    LeaveGroupRequest, LeaveGroupResponse, MemberIdentity,
};
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};
use headwater_protocol::wire::Str;

/// The first version of LeaveGroup that has a list of members.
const LEAVE_LIST_FROM: i16 = 3;

/// One request to the group's coordinator.
#[derive(Clone, Debug, PartialEq)]
pub enum Call {
    /// The coordinator answers when all members have joined.
    Join {
        /// The request.
        request: JoinGroupRequest,
        /// How long the coordinator may take, in milliseconds.
        wait_ms: u64,
    },
    /// The coordinator answers when the leader has sent the assignments.
    Sync {
        /// The request.
        request: SyncGroupRequest,
        /// How long the coordinator may take, in milliseconds.
        wait_ms: u64,
    },
    /// Keeps the session alive.
    Heartbeat(HeartbeatRequest),
    /// Ends the session.
    Leave {
        /// The group.
        group: Str,
        /// The member.
        member_id: Str,
    },
}

/// The answer to a [`Call`].
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// The response to [`Call::Join`].
    Join(JoinGroupResponse),
    /// The response to [`Call::Sync`].
    Sync(SyncGroupResponse),
    /// The response to [`Call::Heartbeat`].
    Heartbeat(HeartbeatResponse),
    /// The response to [`Call::Leave`].
    Leave(LeaveGroupResponse),
}

impl Answer {
    /// The response's top-level error code.
    pub fn code(&self) -> i16 {
        match self {
            Self::Join(response) => response.error_code,
            Self::Sync(response) => response.error_code,
            Self::Heartbeat(response) => response.error_code,
            Self::Leave(response) => response.error_code,
        }
    }

    pub(super) fn api(&self) -> ApiKey {
        match self {
            Self::Join(_) => ApiKey::JoinGroup,
            Self::Sync(_) => ApiKey::SyncGroup,
            Self::Heartbeat(_) => ApiKey::Heartbeat,
            Self::Leave(_) => ApiKey::LeaveGroup,
        }
    }
}

/// Builds the request for [`Call::Leave`] at the given API version.
pub fn leave_request(group_id: Str, member_id: Str, version: i16) -> LeaveGroupRequest {
    if version < LEAVE_LIST_FROM {
        return LeaveGroupRequest { group_id, member_id, ..Default::default() };
    }
    let member = MemberIdentity { member_id, ..Default::default() };
    LeaveGroupRequest { group_id, members: vec![member], ..Default::default() }
}
