//! The followers that wait for updates of one partition: see [`crate::replication::replica_session`].

use crate::outbox::Outbox;
use crate::replication::replica_session::{ReplicaSession, Urgency};
use headwater_replication::FollowerFetch;
use headwater_types::{EndOffset, TopicPartition};
use std::sync::{Arc, Weak};

/// One partition's entry in a follower's Fetch request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplicaRead {
    pub partition: TopicPartition,
    /// The follower's position in the log.
    pub fetch: FollowerFetch,
    /// The high watermark that the follower knows.
    pub high_watermark: EndOffset,
    /// Whether the follower refuses to truncate, because it has committed records that the leader lacks.
    pub refuses_truncation: bool,
    /// How soon the follower must be sent a new high watermark. Consumers that fetch from the follower cannot see the
    /// new records until then.
    pub commit_urgency: Urgency,
    /// The maximum number of bytes to read.
    pub bytes_max: usize,
}

/// One fetch session that includes the partition.
#[derive(Debug)]
pub(super) struct Watch {
    pub session: Weak<ReplicaSession>,
    pub read: ReplicaRead,
    /// The urgency with which the partition is queued for the session's next response. `None` if it is not queued.
    queued: Option<Urgency>,
}

impl Watch {
    /// Queues the partition for the session's next response. If it is already queued, this only raises its urgency.
    pub fn notify(&mut self, urgency: Urgency, out: &mut Outbox) {
        if self.queued < Some(urgency)
            && let Some(session) = self.session.upgrade()
        {
            let is_new = self.queued.replace(urgency).is_none();
            session.notify(is_new.then_some(self.read.partition), urgency, out);
        }
    }

    fn belongs_to(&self, session: &ReplicaSession) -> bool {
        std::ptr::eq(self.session.as_ptr(), session)
    }
}

/// All fetch sessions that include the partition.
#[derive(Debug, Default)]
pub(super) struct Watches(Vec<Watch>);

impl Watches {
    /// Records or replaces a session's fetch position. Pass `urgency` if there is already an update to send to the
    /// follower.
    pub fn add(
        &mut self,
        session: &Arc<ReplicaSession>,
        read: ReplicaRead,
        urgency: Option<Urgency>,
        out: &mut Outbox,
    ) {
        let queued = self.get(session).and_then(|watch| watch.queued);
        self.remove(session);
        let mut watch = Watch { session: Arc::downgrade(session), read, queued };
        if let Some(urgency) = urgency {
            watch.notify(urgency, out);
        }
        // Reserve no spare capacity, because a broker may lead many thousand partitions, and each has few followers.
        self.0.reserve_exact(1);
        self.0.push(watch);
    }

    pub fn get(&self, session: &ReplicaSession) -> Option<&Watch> {
        self.0.iter().find(|watch| watch.belongs_to(session))
    }

    /// Records that the partition was removed from the session's queue but left out of the response, so that its next
    /// change queues it again.
    pub fn mark_dequeued(&mut self, session: &ReplicaSession) {
        self.0
            .iter_mut()
            .filter(|watch| watch.belongs_to(session))
            .for_each(|watch| watch.queued = None);
    }

    /// Removes this session, and all sessions that have ended.
    pub fn remove(&mut self, session: &ReplicaSession) {
        self.0.retain(|watch| !watch.belongs_to(session) && watch.session.strong_count() > 0);
    }

    pub fn iter(&self) -> impl Iterator<Item = &Watch> {
        self.0.iter()
    }

    /// Notifies all followers that the high watermark has advanced.
    pub fn notify_of_commit(&mut self, out: &mut Outbox) {
        self.0.iter_mut().for_each(|watch| watch.notify(watch.read.commit_urgency, out));
    }

    /// Notifies all followers of an update.
    pub fn notify(&mut self, urgency: Urgency, out: &mut Outbox) {
        self.0.iter_mut().for_each(|watch| watch.notify(urgency, out));
    }
}
