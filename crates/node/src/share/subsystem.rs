//! Joins a broker's two roles for share groups: partition leader ([`crate::share`]) and share coordinator
//! ([`crate::share_state`]). The members belong to the group coordinator.

use super::Shares;
use crate::coordinators::Coordinator;
use crate::facts::Facts;
use crate::node::{Node, View};
use crate::outbox::Outbox;
use crate::share_state::{Persister, SharePeers, StateUpkeep};
use headwater_metadata::image::Delta;
use headwater_share::internal::{ShareStates, StateNews};
use headwater_types::{BrokerId, Now};
use std::sync::Arc;

/// The share partitions that this broker leads, its share coordinator, and the request queues between such parts.
pub(crate) struct ShareSubsystem {
    pub partitions: Shares,
    pub coordinator: Coordinator<ShareStates>,
    pub maintenance: StateUpkeep,
    pub persister: Persister,
    pub peers: SharePeers,
}

impl ShareSubsystem {
    pub fn new(events: &Arc<Facts>) -> Self {
        Self {
            partitions: Shares::default(),
            coordinator: Coordinator::new(Arc::clone(events)),
            maintenance: StateUpkeep::default(),
            persister: Persister::default(),
            peers: SharePeers::default(),
        }
    }

    /// Applies leader changes and topic deletions.
    pub fn apply_metadata(&self, me: BrokerId, view: &View, delta: &Delta, out: &mut Outbox) {
        if Coordinator::<ShareStates>::is_concerned(delta) {
            self.coordinator.follow(me, view, delta, out);
            self.persister.coordinators_changed(out);
        }
        if !delta.topics_deleted.is_empty() {
            for hosted in self.coordinator.all() {
                hosted.tell(&[StateNews::TopicsDeleted], out);
            }
        }
        self.partitions.follow(me, view, out);
    }

    /// Does the periodic work of both roles.
    pub fn tick(&self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        self.partitions.tick(node, now, out);
        self.maintenance.tick(node, view, now, out);
    }

    /// Sends the queued requests to share coordinators and other brokers.
    pub fn poll_requests(&self, node: &Node, now: Now, out: &mut Outbox) {
        self.persister.attend(node, now, out);
        self.peers.attend(node, now, out);
    }
}
