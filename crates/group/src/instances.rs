//! Static membership in consumer and streams groups: which member may use a `group.instance.id`.
//!
//! An instance id has one holder. Another member gets it only after the holder has left temporarily, or was removed.

use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use thiserror::Error;

/// `MemberEpoch` of a static member that leaves temporarily. The member keeps this epoch while it is away.
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;

/// A heartbeat's claim to an instance id.
pub(crate) struct Claim<'a> {
    pub instance: &'a Str,
    pub member: &'a Str,
    pub joins: bool,
}

/// The member that has an instance id.
pub(crate) struct Holder<'a> {
    pub member: &'a Str,
    /// Whether a joining member may take its place.
    pub is_replaceable: bool,
}

/// The result of a valid claim.
pub(crate) enum Admission {
    /// Nobody has the instance id.
    New,
    /// The sender has it already.
    Holder,
    /// The sender takes the place of this member, whose id may be its own.
    Replaces(Str),
}

/// Why a claim is rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum InstanceError {
    #[error("nobody in the group has the instance id {0}")]
    Unknown(Str),
    #[error("{member} cannot join as {instance}: that is {holder}, which has not left")]
    Unreleased { member: Str, instance: Str, holder: Str },
    #[error("{member} is {instance} no longer: {holder} is")]
    Fenced { member: Str, instance: Str, holder: Str },
}

impl InstanceError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Unknown(_) => ErrorCode::UnknownMemberId,
            Self::Unreleased { .. } => ErrorCode::UnreleasedInstanceId,
            Self::Fenced { .. } => ErrorCode::FencedInstanceId,
        }
    }
}

impl Claim<'_> {
    /// A holder's repeated join passes, because it may have missed the first response.
    pub fn check(self, holder: Option<Holder<'_>>) -> Result<Admission, InstanceError> {
        let holder = match holder {
            None if self.joins => return Ok(Admission::New),
            None => return Err(InstanceError::Unknown(self.instance.clone())),
            Some(holder) if self.joins && holder.is_replaceable => {
                return Ok(Admission::Replaces(holder.member.clone()));
            }
            Some(holder) if holder.member == self.member => return Ok(Admission::Holder),
            Some(holder) => holder.member.clone(),
        };
        let (member, instance) = (self.member.clone(), self.instance.clone());
        Err(match self.joins {
            true => InstanceError::Unreleased { member, instance, holder },
            false => InstanceError::Fenced { member, instance, holder },
        })
    }
}
