//! The reasons for rejecting a request about a share group.

use headwater_protocol::Refuse;
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use thiserror::Error;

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
    #[error("The member names epoch {received} and is in {expected}. It must join again.")]
    FencedEpoch { received: i32, expected: i32 },
}

impl Refusal {
    /// The error response for `request`.
    pub fn response_to<R: Refuse>(&self, request: &R) -> R::Response {
        request.refused(self.code(), Some(self.to_string().into()))
    }

    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) => ErrorCode::InvalidRequest,
            Self::NoGroupId => ErrorCode::InvalidGroupId,
            Self::UnknownGroup(_) | Self::OtherKind(_) => ErrorCode::GroupIdNotFound,
            Self::NotEmpty => ErrorCode::NonEmptyGroup,
            // Clients retry this error on the same broker.
            Self::Busy => ErrorCode::CoordinatorLoadInProgress,
            Self::Full(_) => ErrorCode::GroupMaxSizeReached,
            Self::UnknownMember(_) => ErrorCode::UnknownMemberId,
            Self::FencedEpoch { .. } => ErrorCode::FencedMemberEpoch,
        }
    }
}
