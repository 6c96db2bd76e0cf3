//! Connects a broker's two roles for share groups: partition leader ([`crate::share`]) and share coordinator
//! ([`crate::share_state`]). Group membership is handled by the group coordinator.

use super::Shares;
use crate::coordinators::Coordinator;
use crate::events::NodeEvents;
use crate::node::{Node, View};
use crate::outbox::Outbox;
use crate::share_state::{Persister, SharePeers, StateMaintenance};
use headwater_metadata::image::Delta;
use headwater_share::{ShareStates, StateNotification};
use headwater_types::{BrokerId, Now};
use std::sync::Arc;

/// The share partitions that this broker leads, its share coordinator, and its queues of requests to share coordinators
/// and other brokers.
pub(crate) struct ShareSubsystem {
    pub partitions: Shares,
    pub coordinator: Coordinator<ShareStates>,
    pub maintenance: StateMaintenance,
    pub persister: Persister,
    pub peers: SharePeers,
}

impl ShareSubsystem {
    pub fn new(events: &Arc<NodeEvents>, pool: &headwater_settings::Pool) -> Self {
        Self {
            partitions: Shares::new(pool),
            coordinator: Coordinator::new(Arc::clone(events), pool),
            maintenance: StateMaintenance::default(),
            persister: Persister::default(),
            peers: SharePeers::default(),
        }
    }

    /// Applies leader changes and topic deletions.
    pub fn apply_metadata(&self, me: BrokerId, view: &View, delta: &Delta, out: &mut Outbox) {
        if Coordinator::<ShareStates>::is_affected_by(delta) {
            self.coordinator.apply_metadata(me, view, delta, out);
            self.persister.coordinators_changed(out);
        }
        if !delta.topics_deleted.is_empty() {
            for hosted in self.coordinator.all() {
                hosted.notify(&[StateNotification::TopicsDeleted], out);
            }
        }
        self.partitions.apply_metadata(me, view, out);
    }

    /// Runs the periodic work of this broker's share partitions and share coordinators.
    pub fn tick(&self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        self.partitions.tick(node, now, out);
        self.maintenance.tick(node, view, now, out);
    }

    /// Sends the queued requests to share coordinators and other brokers.
    pub fn poll_requests(&self, node: &Node, now: Now, out: &mut Outbox) {
        self.persister.poll(node, now, out);
        self.peers.poll(node, now, out);
    }
}
