//! A quorum member's entry in the cluster metadata.

use super::{ApplyError, Endpoint};
use crate::record::{MemberRecord, uuid};
use headwater_types::{BrokerId, DirectoryId};

/// A node that keeps a copy of the metadata log, as a voter or as an observer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberImage {
    /// The member's node id.
    pub node: BrokerId,
    /// The member's Raft id, which is tied to its metadata directory.
    pub raft_id: u64,
    /// The `directory.id` of the member's metadata directory, which operators use to identify it.
    pub directory: DirectoryId,
    /// The endpoint at which other nodes reach this member's controller.
    pub endpoint: Option<Endpoint>,
    /// Whether `process.roles` has `broker`.
    pub is_broker: bool,
    /// Whether this member should be a voter.
    pub vote: Vote,
    /// The highest level of `headwater.version` that the member supports.
    pub version_max: i16,
}

/// Whether a quorum member should be a voter or an observer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i32)]
pub enum Vote {
    /// The member never votes, because it lacks the controller role.
    Never = 0,
    /// The member is an observer until an operator promotes it to voter.
    OnRequest = 1,
    /// The member is a voter, or becomes one once it has caught up with the metadata log.
    Wanted = 2,
    /// An operator has removed this member from the voters. It is never promoted again automatically, regardless of its
    /// own settings.
    Removed = 3,
}

impl MemberImage {
    /// The record with this member's full state.
    pub fn to_record(&self) -> MemberRecord {
        MemberRecord {
            node_id: self.node.0,
            raft_id: self.raft_id,
            directory_id: Some(self.directory.into()),
            endpoint: self.endpoint.as_ref().map(Endpoint::to_record),
            is_broker: self.is_broker,
            vote: self.vote as i32,
            version_max: self.version_max.into(),
        }
    }

    /// Builds a quorum member from its metadata record.
    ///
    /// # Errors
    /// A number is out of range.
    pub fn from_record(record: &MemberRecord) -> Result<Self, ApplyError> {
        let out = |field, value: i32| ApplyError::OutOfRange {
            record: "member",
            field,
            value: value.into(),
        };
        if record.node_id < 0 {
            return Err(out("node id", record.node_id));
        }
        let votes = [Vote::Never, Vote::OnRequest, Vote::Wanted, Vote::Removed];
        let vote = votes.into_iter().find(|vote| *vote as i32 == record.vote);
        let endpoint = record.endpoint.as_ref().map(|one| Endpoint::from_record(one, "member"));
        Ok(Self {
            node: BrokerId(record.node_id),
            raft_id: record.raft_id,
            directory: uuid(record.directory_id),
            endpoint: endpoint.transpose()?,
            is_broker: record.is_broker,
            vote: vote.ok_or_else(|| out("vote", record.vote))?,
            version_max: i16::try_from(record.version_max)
                .map_err(|_| out("version", record.version_max))?,
        })
    }
}
