//! The status of the metadata quorum that the node reports. The shell gets it from the controller.

use headwater_metadata::image::Endpoint;
use headwater_types::{BrokerId, DirectoryId};

/// One member of the quorum, voter or observer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumReplica {
    /// The member's node id.
    pub node: BrokerId,
    /// The id of its metadata directory.
    pub directory: DirectoryId,
    /// The end offset of the replica's metadata log.
    pub log_end: i64,
    /// When the replica last fetched, in ms on the leader's wall clock; -1 if unknown.
    pub last_fetch_ms: i64,
    /// When the replica was last caught up with the leader, in ms; -1 if unknown.
    pub last_caught_up_ms: i64,
}

/// The status of the quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumStatus {
    /// The leader, if one is known.
    pub leader: Option<BrokerId>,
    /// The leader epoch (the Raft term).
    pub epoch: i32,
    /// All entries before this offset are committed.
    pub high_watermark: i64,
    /// The voting members.
    pub voters: Vec<QuorumReplica>,
    /// The members that replicate the metadata log but do not vote.
    pub observers: Vec<QuorumReplica>,
    /// The known endpoints of the voters' controllers. Empty for a single-node quorum, which opens no controller port.
    pub endpoints: Vec<(BrokerId, Vec<Endpoint>)>,
}

/// Provides the quorum's status.
pub trait QuorumSource: Send + Sync {
    /// The quorum's current status.
    fn status(&self) -> QuorumStatus;

    /// Whether the quorum has committed metadata that this node cannot apply, because its disk is full or hangs.
    fn is_left_behind(&self) -> bool {
        false
    }

    /// An epoch in which a member has recently seen two leaders.
    fn epoch_with_two_leaders(&self) -> Option<i32> {
        None
    }
}

/// A `QuorumSource` for tests, which always reports an empty quorum status.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoQuorum;

impl QuorumSource for NoQuorum {
    fn status(&self) -> QuorumStatus {
        QuorumStatus::default()
    }
}
