//! The request and response types of earlier releases, kept for API compatibility.

use crate::api::{Api as AnyApi, Response as AnyResponse};
use crate::{Caller, StreamsHeartbeatAnswer};
use headwater_protocol::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use headwater_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use headwater_protocol::messages::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use headwater_protocol::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse,
};
use headwater_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use headwater_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use headwater_protocol::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse};
use headwater_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use headwater_protocol::messages::offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use headwater_protocol::messages::offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};
use headwater_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use headwater_protocol::messages::streams_group_describe::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use headwater_protocol::messages::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};
use headwater_types::ErrorCode;

/// A request and its sender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The sender.
    pub caller: Caller,
    /// The request body.
    pub api: Api,
}

/// The request body of each group API.
///
/// A request that names several groups, or none, covers only this partition's groups. The broker splits the client's
/// request by partition, and merges the responses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Api {
    /// Become or stay a member of a classic group.
    JoinGroup(JoinGroupRequest),
    /// Submit or fetch the assignment.
    SyncGroup(SyncGroupRequest),
    /// Keep a classic member's session alive.
    Heartbeat(HeartbeatRequest),
    /// Remove members from a group.
    LeaveGroup(LeaveGroupRequest),
    /// Commit offsets. Each topic in the request carries both its name and its id, if known.
    OffsetCommit(OffsetCommitRequest),
    /// Fetch committed offsets. Uses the layout of version 8 and later, and topics have both name and id.
    OffsetFetch(OffsetFetchRequest),
    /// Delete committed offsets.
    OffsetDelete(OffsetDeleteRequest),
    /// List groups.
    ListGroups(ListGroupsRequest),
    /// Describe classic groups.
    DescribeGroups(DescribeGroupsRequest),
    /// Delete groups.
    DeleteGroups(DeleteGroupsRequest),
    /// Join, stay in or leave a consumer group (KIP-848).
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest),
    /// Describe consumer groups.
    ConsumerGroupDescribe(ConsumerGroupDescribeRequest),
    /// Join, stay in or leave a streams group (KIP-1071).
    StreamsGroupHeartbeat(Box<StreamsGroupHeartbeatRequest>),
    /// Describe streams groups.
    StreamsGroupDescribe(StreamsGroupDescribeRequest),
}

/// The response to an [`Api`] request. Each variant answers the request variant of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant answers that of the same name")]
pub enum Response {
    JoinGroup(JoinGroupResponse),
    SyncGroup(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    LeaveGroup(LeaveGroupResponse),
    OffsetCommit(OffsetCommitResponse),
    OffsetFetch(OffsetFetchResponse),
    OffsetDelete(OffsetDeleteResponse),
    ListGroups(ListGroupsResponse),
    DescribeGroups(DescribeGroupsResponse),
    DeleteGroups(DeleteGroupsResponse),
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
    ConsumerGroupDescribe(ConsumerGroupDescribeResponse),
    StreamsGroupHeartbeat(Box<StreamsHeartbeatAnswer>),
    StreamsGroupDescribe(StreamsGroupDescribeResponse),
}

impl Api {
    /// The response that rejects the whole request with `error`.
    pub fn refuse(&self, error: ErrorCode) -> Response {
        Response::from_internal(AnyApi::from(self.clone()).refuse(error))
    }
}

impl Response {
    /// Turns this response into an error response for the same request.
    pub fn failed(self, error: ErrorCode) -> Self {
        Self::from_internal(self.into_internal().failed(error))
    }

    /// Converts the coordinator's response to this type. It must be the response to a request of this module's `Api`.
    pub(super) fn from_internal(response: AnyResponse) -> Self {
        Self::try_from_internal(response)
            .unwrap_or_else(|_| unreachable!("a response has the variant of its request"))
    }
}

/// Implements the conversions between this module's request and response enums and the internal ones, matching variants
/// by name.
macro_rules! conversions {
    ($($variant:ident,)*) => {
        impl From<Api> for AnyApi {
            fn from(api: Api) -> Self {
                match api {
                    $(Api::$variant(request) => Self::$variant(request),)*
                }
            }
        }

        impl Response {
            /// Converts this to the response type of `GroupCoordinator`.
            #[doc(hidden)]
            pub fn into_internal(self) -> AnyResponse {
                match self {
                    $(Self::$variant(response) => AnyResponse::$variant(response),)*
                }
            }

            /// Converts the coordinator's internal response. Returns it unchanged as `Err` if this enum has no matching
            /// variant.
            #[doc(hidden)]
            pub fn try_from_internal(response: AnyResponse) -> Result<Self, Box<AnyResponse>> {
                match response {
                    $(AnyResponse::$variant(response) => Ok(Self::$variant(response)),)*
                    other => Err(Box::new(other)),
                }
            }
        }
    };
}

conversions! {
    JoinGroup,
    SyncGroup,
    Heartbeat,
    LeaveGroup,
    OffsetCommit,
    OffsetFetch,
    OffsetDelete,
    ListGroups,
    DescribeGroups,
    DeleteGroups,
    ConsumerGroupHeartbeat,
    ConsumerGroupDescribe,
    StreamsGroupHeartbeat,
    StreamsGroupDescribe,
}
