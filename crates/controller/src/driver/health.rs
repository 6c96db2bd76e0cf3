//! This node's readiness as a quorum member, and the health of its disks.

use super::Driver;
use crate::core::{DiskHealth, node_of};
use headwater_metadata::image::Vote;

/// How long this node remembers a response from another cluster's controller, in ticks. It is longer than that
/// controller takes to restart.
const FOREIGN_QUORUM_TICKS: u32 = 100;

/// The information from other controllers that determines whether this node reports itself as ready.
#[derive(Debug, Default)]
pub(super) struct Readiness {
    /// The index that this node must apply to be ready: the active controller's applied index when it first confirmed
    /// this process as a member.
    must_apply: Option<u64>,
    /// A description of the last contact with another cluster's controller, and the ticks until it expires.
    foreign_quorum: Option<(String, u32)>,
}

impl Readiness {
    /// Records that the active controller has confirmed this node as a member. `applied` is that controller's applied
    /// index.
    pub(super) fn confirm(&mut self, applied: u64) {
        self.must_apply.get_or_insert(applied);
    }

    pub(super) fn record_foreign_quorum(&mut self, reason: &str) {
        self.foreign_quorum = Some((reason.to_owned(), FOREIGN_QUORUM_TICKS));
    }

    pub(super) fn tick(&mut self) {
        let stranger = self.foreign_quorum.take();
        self.foreign_quorum =
            stranger.and_then(|(reason, ticks)| Some((reason, ticks.checked_sub(1)?)));
    }
}

impl<T> Driver<T> {
    /// Records the latest health of this node's disks. If they hang while other nodes' disks are healthy, this node
    /// loses the quorum's leadership, and its broker is fenced.
    pub fn set_disk_health(&mut self, health: DiskHealth) {
        self.core.set_disk_health(health);
    }

    /// The reason why this node is not ready as a quorum member, if any. `None` does not imply that the quorum has a
    /// leader.
    pub fn not_ready_reason(&self) -> Option<&str> {
        if !self.has_peers() {
            return self
                .introductions
                .readiness
                .foreign_quorum
                .as_ref()
                .map(|(reason, _)| reason.as_str());
        }
        let own = self.image().member(node_of(self.raft_id));
        if self.reported_stall {
            Some("there is no room for metadata")
        } else if !self.has_caught_up() {
            Some("this node has not caught up with the active controller yet")
        } else if own.is_some_and(|own| own.vote == Vote::Wanted)
            && !self.core.is_voter(self.raft_id)
        {
            Some("this controller does not vote yet")
        } else {
            None
        }
    }

    /// Whether this node has applied all metadata that was committed before this process started.
    pub(crate) fn has_caught_up(&self) -> bool {
        let applied = u64::try_from(self.image().position().end.0).unwrap_or(0);
        let must_apply = self.introductions.readiness.must_apply;
        self.is_active() || must_apply.is_some_and(|goal| applied >= goal)
    }

    /// See [`Core::keep_alive_messages`](crate::core::Core::keep_alive_messages).
    #[cfg(feature = "net")]
    pub(crate) fn keep_alive_messages(&self) -> Vec<crate::messages::RaftMessage> {
        self.core.keep_alive_messages()
    }

    /// The term, and the Raft id of the current leader, if this node knows one.
    #[cfg(feature = "net")]
    pub(crate) fn leadership(&self) -> (u64, Option<u64>) {
        self.core.leadership()
    }
}
