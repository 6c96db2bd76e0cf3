//! Replication between brokers: the follower's fetchers, and the leader's fetch sessions and ISR changes.
//!
//! This module batches the work of many partitions into requests. Each [`Partition`](crate::Partition) decides on its own
//! high watermark, ISR and truncation. Nothing here knows groups or transactions.

pub(crate) mod fetchers;
pub(crate) mod isr;
pub(crate) mod mirror_state;
pub(crate) mod mirror_verifications;
pub(crate) mod mirrors;
pub(crate) mod preferred_leaders;
pub(crate) mod replica_session;
pub(crate) mod replication_throttle;

use crate::node::{Node, View};
use crate::outbox::Outbox;
use fetchers::Fetchers;
use headwater_types::Now;
use isr::IsrCheckSchedule;
use mirror_state::SharedMirrorState;
use preferred_leaders::LeaderRebalanceSchedule;
use replica_session::ReplicaSessions;
use replication_throttle::ReplicationThrottle;
use std::sync::Arc;

/// The replication state that spans partitions.
#[derive(Default)]
pub(crate) struct ReplicationSubsystem {
    pub fetchers: Arc<Fetchers>,
    pub sessions: ReplicaSessions,
    pub leader_throttle: ReplicationThrottle,
    pub isr_checks: IsrCheckSchedule,
    pub leader_rebalance: LeaderRebalanceSchedule,
    pub mirrors: SharedMirrorState,
}

impl ReplicationSubsystem {
    /// Polls each fetcher, and requests the preferred leader elections that are due.
    pub fn tick(&self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        node.report_changes(out);
        for leader in self.fetchers.leaders() {
            node.replicate(leader, now, out);
        }
        node.rebalance_leaders(view, now, out);
    }
}
