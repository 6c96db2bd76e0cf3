//! The requests that the group coordinator handles, and each API's error response.

use crate::StreamsHeartbeatAnswer;
use headwater_protocol::Refuse;
use headwater_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
};
use headwater_protocol::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use headwater_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use headwater_protocol::messages::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use headwater_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
};
use headwater_protocol::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse,
};
use headwater_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use headwater_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use headwater_protocol::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse};
use headwater_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use headwater_protocol::messages::offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use headwater_protocol::messages::offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};
use headwater_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse,
};
use headwater_protocol::messages::share_group_describe::DescribedGroup as DescribedShareGroup;
use headwater_protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use headwater_protocol::messages::streams_group_describe::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use headwater_protocol::messages::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, TopicPartition, Uuid};
use std::net::IpAddr;

/// A request and its sender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The sender.
    pub caller: Caller,
    /// The request body.
    pub api: Api,
}

/// The sender and context of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The request's client id, or empty if it has none.
    pub client_id: Str,
    /// Where the request came from.
    pub host: IpAddr,
    /// The version of the request's API.
    pub api_version: i16,
    /// A random id, unique to this request. A member that the request creates gets its id from it.
    pub fresh_id: Uuid,
}

/// The request body of each group API.
///
/// A request for several or all groups covers only those in this partition of `__consumer_offsets`. The broker splits
/// the client's request by partition, and merges the responses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Api {
    /// Become or stay a member of a classic group.
    JoinGroup(JoinGroupRequest),
    /// Fetch a classic member's assignment. The group leader also submits the assignments of all members.
    SyncGroup(SyncGroupRequest),
    /// Keep a classic member's session alive.
    Heartbeat(HeartbeatRequest),
    /// Remove members from a group.
    LeaveGroup(LeaveGroupRequest),
    /// Commit offsets. Each topic in the request carries both its name and its id, if they are known.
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
    /// Join, stay in or leave a share group (KIP-932).
    ShareGroupHeartbeat(ShareGroupHeartbeatRequest),
    /// Describe these share groups.
    ShareGroupDescribe(Vec<Str>),
    /// List the partitions in which these share groups may have a start offset.
    ShareGroupPartitions(Vec<Str>),
    /// Reset a share group's start offsets.
    AlterShareGroupOffsets(AlterShareGroupOffsetsRequest),
    /// Delete a share group's state for some topics.
    DeleteShareGroupOffsets(DeleteShareGroupOffsetsRequest),
}

/// The response to an [`Api`] of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant answers that of the same name")]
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
    ShareGroupHeartbeat(ShareGroupHeartbeatResponse),
    ShareGroupDescribe(Vec<DescribedShareGroup>),
    /// Each group with its partitions, in order. A missing group has none.
    ShareGroupPartitions(Vec<(Str, Result<Vec<TopicPartition>, ErrorCode>)>),
    AlterShareGroupOffsets(AlterShareGroupOffsetsResponse),
    DeleteShareGroupOffsets(DeleteShareGroupOffsetsResponse),
}

impl Api {
    /// The group id if this is a membership request, for which an empty id is invalid. Offset requests return `None`,
    /// because old clients commit under an empty group id.
    pub(crate) fn member_group(&self) -> Option<&Str> {
        match self {
            Self::JoinGroup(it) => Some(&it.group_id),
            Self::SyncGroup(it) => Some(&it.group_id),
            Self::Heartbeat(it) => Some(&it.group_id),
            Self::LeaveGroup(it) => Some(&it.group_id),
            Self::ConsumerGroupHeartbeat(it) => Some(&it.group_id),
            Self::StreamsGroupHeartbeat(it) => Some(&it.group_id),
            Self::OffsetCommit(_)
            | Self::OffsetFetch(_)
            | Self::OffsetDelete(_)
            | Self::ListGroups(_)
            | Self::DescribeGroups(_)
            | Self::DeleteGroups(_)
            | Self::ConsumerGroupDescribe(_)
            | Self::StreamsGroupDescribe(_) => None,
            // The share group handlers check the group id themselves, because Kafka adds an error message for these
            // APIs.
            Self::ShareGroupHeartbeat(_)
            | Self::ShareGroupDescribe(_)
            | Self::ShareGroupPartitions(_)
            | Self::AlterShareGroupOffsets(_)
            | Self::DeleteShareGroupOffsets(_) => None,
        }
    }

    /// The response that rejects the whole request with `error`.
    pub fn refuse(&self, error: ErrorCode) -> Response {
        match self {
            Self::JoinGroup(it) => Response::JoinGroup(it.refused(error, None)),
            Self::SyncGroup(it) => Response::SyncGroup(it.refused(error, None)),
            Self::Heartbeat(it) => Response::Heartbeat(it.refused(error, None)),
            Self::LeaveGroup(it) => Response::LeaveGroup(it.refused(error, None)),
            Self::OffsetCommit(it) => Response::OffsetCommit(it.refused(error, None)),
            Self::OffsetFetch(it) => Response::OffsetFetch(it.refused(error, None)),
            Self::OffsetDelete(it) => Response::OffsetDelete(it.refused(error, None)),
            Self::ListGroups(it) => Response::ListGroups(it.refused(error, None)),
            Self::DescribeGroups(it) => Response::DescribeGroups(it.refused(error, None)),
            Self::DeleteGroups(it) => Response::DeleteGroups(it.refused(error, None)),
            Self::ConsumerGroupHeartbeat(it) => {
                Response::ConsumerGroupHeartbeat(it.refused(error, None))
            }
            Self::StreamsGroupHeartbeat(it) => {
                Response::StreamsGroupHeartbeat(Box::new(it.refused(error, None).into()))
            }
            Self::StreamsGroupDescribe(it) => {
                Response::StreamsGroupDescribe(it.refused(error, None))
            }
            Self::ConsumerGroupDescribe(it) => {
                Response::ConsumerGroupDescribe(it.refused(error, None))
            }
            Self::ShareGroupHeartbeat(it) => Response::ShareGroupHeartbeat(it.refused(error, None)),
            Self::AlterShareGroupOffsets(it) => {
                Response::AlterShareGroupOffsets(it.refused(error, None))
            }
            Self::DeleteShareGroupOffsets(it) => {
                Response::DeleteShareGroupOffsets(it.refused(error, None))
            }
            Self::ShareGroupDescribe(ids) => {
                let refused = |group_id: &Str| DescribedShareGroup {
                    group_id: group_id.clone(),
                    error_code: error.code(),
                    ..Default::default()
                };
                Response::ShareGroupDescribe(ids.iter().map(refused).collect())
            }
            Self::ShareGroupPartitions(ids) => Response::ShareGroupPartitions(
                ids.iter().map(|id| (id.clone(), Err(error))).collect(),
            ),
        }
    }
}

impl Response {
    /// Turns this response into an error response for the same request.
    pub fn failed(self, error: ErrorCode) -> Self {
        // Build the error response by reconstructing a request for the same items and rejecting that request.
        let request = match self {
            Self::OffsetCommit(mut response) => {
                for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions)
                {
                    partition.error_code = error.code();
                }
                return Self::OffsetCommit(response);
            }
            // The error response omits any newly generated member id, because the log does not store that id.
            Self::JoinGroup(_) => Api::JoinGroup(JoinGroupRequest::default()),
            Self::SyncGroup(_) => Api::SyncGroup(SyncGroupRequest::default()),
            Self::Heartbeat(_) => Api::Heartbeat(HeartbeatRequest::default()),
            Self::LeaveGroup(_) => Api::LeaveGroup(LeaveGroupRequest::default()),
            Self::OffsetDelete(_) => Api::OffsetDelete(OffsetDeleteRequest::default()),
            Self::ListGroups(_) => Api::ListGroups(ListGroupsRequest::default()),
            Self::ConsumerGroupHeartbeat(_) => {
                Api::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest::default())
            }
            Self::OffsetFetch(response) => {
                let group = |group_id| OffsetFetchRequestGroup { group_id, ..Default::default() };
                let groups = response.groups.into_iter().map(|it| group(it.group_id)).collect();
                Api::OffsetFetch(OffsetFetchRequest { groups, ..Default::default() })
            }
            Self::DescribeGroups(response) => {
                let groups = response.groups.into_iter().map(|group| group.group_id).collect();
                Api::DescribeGroups(DescribeGroupsRequest { groups, ..Default::default() })
            }
            Self::DeleteGroups(response) => {
                let groups_names =
                    response.results.into_iter().map(|group| group.group_id).collect();
                Api::DeleteGroups(DeleteGroupsRequest { groups_names, ..Default::default() })
            }
            Self::StreamsGroupHeartbeat(_) => Api::StreamsGroupHeartbeat(Box::default()),
            Self::StreamsGroupDescribe(response) => {
                let group_ids = response.groups.into_iter().map(|group| group.group_id).collect();
                Api::StreamsGroupDescribe(StreamsGroupDescribeRequest {
                    group_ids,
                    ..Default::default()
                })
            }
            Self::ConsumerGroupDescribe(response) => {
                let group_ids = response.groups.into_iter().map(|group| group.group_id).collect();
                let request = ConsumerGroupDescribeRequest { group_ids, ..Default::default() };
                Api::ConsumerGroupDescribe(request)
            }
            Self::ShareGroupHeartbeat(_) => Api::ShareGroupHeartbeat(Default::default()),
            Self::AlterShareGroupOffsets(_) => Api::AlterShareGroupOffsets(Default::default()),
            Self::DeleteShareGroupOffsets(_) => Api::DeleteShareGroupOffsets(Default::default()),
            Self::ShareGroupDescribe(groups) => {
                Api::ShareGroupDescribe(groups.into_iter().map(|it| it.group_id).collect())
            }
            Self::ShareGroupPartitions(groups) => {
                Api::ShareGroupPartitions(groups.into_iter().map(|(id, _)| id).collect())
            }
        };
        request.refuse(error)
    }
}

/// Builds a JoinGroup error response.
pub(crate) fn refused_join(member_id: Str, error: ErrorCode) -> JoinGroupResponse {
    JoinGroupResponse { member_id, error_code: error.code(), ..Default::default() }
}
