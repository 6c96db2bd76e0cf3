//! Commands about the metadata quorum. The active controller answers them from Raft's state.

use headwater_types::{BrokerId, DirectoryId, EndOffset, LeaderEpoch};

/// A node and its metadata log directory (KIP-853).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterKey {
    /// The node.
    pub node: BrokerId,
    /// The `directory.id` of the node's metadata log directory. It is zero until the node has reported it.
    pub directory: DirectoryId,
}

/// The quorum as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumProgress {
    /// The leader.
    pub leader: BrokerId,
    /// The leader's epoch (its Raft term).
    pub epoch: LeaderEpoch,
    /// The offset just after the last committed entry.
    pub high_watermark: EndOffset,
    /// The voters, ordered by node id.
    pub voters: Vec<MemberProgress>,
    /// The non-voting members, ordered by node id.
    pub observers: Vec<MemberProgress>,
}

/// How far one member has copied the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberProgress {
    /// The member.
    pub key: VoterKey,
    /// The end offset of the member's metadata log; -1 if the member has not responded to this leader.
    pub log_end: EndOffset,
    /// When the member last responded, by the leader's wall clock; -1 if it never has.
    pub last_heard_ms: i64,
    /// When the member last had all committed entries; -1 if the leader does not know.
    pub last_caught_up_ms: i64,
}
