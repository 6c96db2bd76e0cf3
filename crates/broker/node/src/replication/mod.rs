//! Replication between brokers: the follower's fetchers, and the leader's fetch sessions and ISR changes.
//!
//! This module batches the work of many partitions into requests. Each [`Partition`](crate::Partition) decides on its own
//! high watermark, ISR and truncation. Nothing here knows groups or transactions.

pub(crate) mod comparisons;
pub(crate) mod fetchers;
pub(crate) mod isr;
pub(crate) mod mirror_state;
pub(crate) mod mirror_verifications;
pub(crate) mod mirrors;
pub(crate) mod move_throttle;
pub(crate) mod preferred_leaders;
pub(crate) mod reachability;
pub(crate) mod replica_session;
pub(crate) mod replication_throttle;
pub(crate) mod transfers;

use crate::node::{Node, View};
use crate::outbox::Outbox;
use comparisons::Comparisons;
use fetchers::Fetchers;
use headwater_types::{ErrorCode, Now};
use isr::IsrCheckSchedule;
use mirror_state::SharedMirrorState;
use move_throttle::MoveThrottle;
use preferred_leaders::LeaderRebalanceSchedule;
use reachability::Reachability;
use replica_session::ReplicaSessions;
use replication_throttle::ReplicationThrottle;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use transfers::Transfers;

/// The replication state that spans partitions.
#[derive(Default)]
pub(crate) struct ReplicationSubsystem {
    pub fetchers: Arc<Fetchers>,
    pub sessions: ReplicaSessions,
    pub leader_throttle: ReplicationThrottle,
    pub move_throttle: MoveThrottle,
    pub isr_checks: IsrCheckSchedule,
    pub transfers: Arc<Transfers>,
    pub reachability: Reachability,
    pub comparisons: Comparisons,
    pub leader_rebalance: LeaderRebalanceSchedule,
    pub mirrors: SharedMirrorState,
    /// The value of [`Node::is_metadata_stuck`] at the last tick, which requests can read without a lock.
    was_metadata_stuck: AtomicBool,
}

impl Node {
    /// Sends a client to another broker if this one cannot apply metadata changes. Others may lead its partitions by
    /// now, so a consumer would wait in vain, and records with acks=1 would be lost.
    pub(crate) fn check_may_lead(&self) -> Result<(), ErrorCode> {
        match self.replication.was_metadata_stuck.load(Ordering::Relaxed)
            && self.is_metadata_stuck()
        {
            true => Err(ErrorCode::NotLeaderOrFollower),
            false => Ok(()),
        }
    }
}

impl ReplicationSubsystem {
    /// Polls each fetcher, and requests the preferred leader elections that are due.
    pub fn tick(&self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        self.was_metadata_stuck.store(node.is_metadata_stuck(), Ordering::Relaxed);
        node.report_changes(out);
        for leader in self.fetchers.leaders() {
            node.replicate(leader, now, out);
        }
        self.reachability.tick(&view.image, now, out);
        self.move_throttle.remove_ended(&view.image);
        if !node.was_cut_off(now) {
            node.rebalance_leaders(view, now, out);
        }
    }
}
