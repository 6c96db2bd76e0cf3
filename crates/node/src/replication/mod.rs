//! Replication between brokers: the follower's fetchers, and the leader's fetch sessions and ISR changes.
//!
//! This module batches the work of many partitions into requests. Each [`Partition`](crate::Partition) decides on its own
//! high watermark, ISR and truncation. Nothing here knows groups or transactions.

use crate::fetchers::Fetchers;
use crate::in_sync::InSyncReviews;
use crate::mirror_board::MirrorBoard;
use crate::node::{Node, View};
use crate::outbox::Outbox;
use crate::preferred_leaders::LeadershipReviews;
use crate::replica_session::ReplicaSessions;
use crate::replication_throttle::ReplicationThrottle;
use headwater_types::Now;
use std::sync::Arc;

/// The replication state that spans partitions.
#[derive(Default)]
pub(crate) struct ReplicationSubsystem {
    pub fetchers: Arc<Fetchers>,
    pub sessions: ReplicaSessions,
    pub leader_throttle: ReplicationThrottle,
    pub isr_checks: InSyncReviews,
    pub leader_rebalance: LeadershipReviews,
    pub mirrors: MirrorBoard,
}

impl ReplicationSubsystem {
    /// Polls each fetcher, and requests the preferred leader elections that are due.
    pub fn tick(&self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        node.report_changes(out);
        for leader in self.fetchers.leaders() {
            node.replicate(leader, now, out);
        }
        node.review_leadership(view, now, out);
    }
}
