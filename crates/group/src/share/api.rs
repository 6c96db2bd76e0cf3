//! Share group requests, their responses, and the reasons for rejecting them.

use headwater_protocol::Refuse;
use headwater_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
};
use headwater_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
};
use headwater_protocol::messages::share_group_describe::DescribedGroup;
use headwater_protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, TopicPartition};
use thiserror::Error;

/// A request about share groups of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareApi {
    /// Join, stay in or leave a group.
    Heartbeat(ShareGroupHeartbeatRequest),
    /// Describe these groups.
    Describe(Vec<Str>),
    /// List the partitions in which these groups may have a start offset.
    Partitions(Vec<Str>),
    /// Reset start offsets.
    AlterOffsets(AlterShareGroupOffsetsRequest),
    /// Delete the state of topics.
    DeleteOffsets(DeleteShareGroupOffsetsRequest),
}

/// The response to the [`ShareApi`] of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareAnswer {
    /// The member's epoch and assignment.
    Heartbeat(ShareGroupHeartbeatResponse),
    /// One entry for each group.
    Describe(Vec<DescribedGroup>),
    /// Each group with its partitions, in order. A missing group has none.
    Partitions(Vec<(Str, Result<Vec<TopicPartition>, ErrorCode>)>),
    /// The result of each partition.
    AlterOffsets(AlterShareGroupOffsetsResponse),
    /// The result of each topic.
    DeleteOffsets(DeleteShareGroupOffsetsResponse),
}

impl ShareApi {
    /// The error response for a request that had no effect.
    pub fn refuse(&self, error: ErrorCode) -> ShareAnswer {
        self.refuse_with(error, None)
    }

    pub(super) fn refuse_with(&self, error: ErrorCode, message: Option<Str>) -> ShareAnswer {
        match self {
            Self::Heartbeat(it) => ShareAnswer::Heartbeat(it.refused(error, message)),
            Self::AlterOffsets(it) => ShareAnswer::AlterOffsets(it.refused(error, message)),
            Self::DeleteOffsets(it) => ShareAnswer::DeleteOffsets(it.refused(error, message)),
            Self::Describe(ids) => {
                let refused = |group_id: &Str| DescribedGroup {
                    group_id: group_id.clone(),
                    error_code: error.code(),
                    ..Default::default()
                };
                ShareAnswer::Describe(ids.iter().map(refused).collect())
            }
            Self::Partitions(ids) => {
                ShareAnswer::Partitions(ids.iter().map(|id| (id.clone(), Err(error))).collect())
            }
        }
    }
}

impl ShareAnswer {
    /// Turns this response into an error response for the same request.
    pub(crate) fn failed(self, error: ErrorCode) -> Self {
        let request = match self {
            Self::Heartbeat(_) => ShareApi::Heartbeat(Default::default()),
            Self::AlterOffsets(_) => ShareApi::AlterOffsets(Default::default()),
            Self::DeleteOffsets(_) => ShareApi::DeleteOffsets(Default::default()),
            Self::Describe(groups) => {
                ShareApi::Describe(groups.into_iter().map(|it| it.group_id).collect())
            }
            Self::Partitions(groups) => {
                ShareApi::Partitions(groups.into_iter().map(|(id, _)| id).collect())
            }
        };
        request.refuse(error)
    }
}

/// Why a request is rejected. Kafka's tools print these texts.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum Refusal {
    #[error("{0}")]
    Invalid(&'static str),
    #[error("The group id is empty.")]
    NoGroupId,
    #[error("Group {0} not found.")]
    UnknownGroup(Str),
    #[error("Group {0} is not a share group.")]
    OtherKind(Str),
    #[error("The group is not empty.")]
    NotEmpty,
    #[error("Another change of the group's offsets is under way.")]
    Busy,
    #[error("The share group has reached its maximum capacity of {0} members.")]
    Full(usize),
    #[error("{0} is not a member of the group.")]
    UnknownMember(Str),
    #[error("The member names epoch {named} and is in {known}. It must join again.")]
    FencedEpoch { named: i32, known: i32 },
}

impl Refusal {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) => ErrorCode::InvalidRequest,
            Self::NoGroupId => ErrorCode::InvalidGroupId,
            Self::UnknownGroup(_) | Self::OtherKind(_) => ErrorCode::GroupIdNotFound,
            Self::NotEmpty => ErrorCode::NonEmptyGroup,
            // Clients retry it at the same broker.
            Self::Busy => ErrorCode::CoordinatorLoadInProgress,
            Self::Full(_) => ErrorCode::GroupMaxSizeReached,
            Self::UnknownMember(_) => ErrorCode::UnknownMemberId,
            Self::FencedEpoch { .. } => ErrorCode::FencedMemberEpoch,
        }
    }
}
