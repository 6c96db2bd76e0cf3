//! The fetch sessions that wait for updates of one partition: see [`crate::update_queue`].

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

/// The data that a partition stores for one fetch session.
pub(super) trait Interest {
    type Session: std::fmt::Debug;

    /// Notifies the session of an update. `is_new` is false if the partition is already in its queue.
    fn notify(&self, session: &Self::Session, is_new: bool, urgency: Urgency, out: &mut Outbox);
}

impl Interest for ReplicaRead {
    type Session = ReplicaSession;

    fn notify(&self, session: &ReplicaSession, is_new: bool, urgency: Urgency, out: &mut Outbox) {
        session.updates.notify(is_new.then_some(self.partition), urgency, out);
    }
}

/// One fetch session that includes the partition.
#[derive(Debug)]
pub(super) struct Watch<I: Interest> {
    pub session: Weak<I::Session>,
    pub read: I,
    /// The urgency with which the partition is queued for the session's next response. `None` if it is not queued.
    queued: Option<Urgency>,
}

impl<I: Interest> Watch<I> {
    /// Queues the partition for the session's next response. If it is already queued, this only raises its urgency.
    pub fn notify(&mut self, urgency: Urgency, out: &mut Outbox) {
        if self.queued < Some(urgency)
            && let Some(session) = self.session.upgrade()
        {
            let is_new = self.queued.replace(urgency).is_none();
            self.read.notify(&session, is_new, urgency, out);
        }
    }

    fn belongs_to(&self, session: &I::Session) -> bool {
        std::ptr::eq(self.session.as_ptr(), session)
    }
}

/// All fetch sessions that include the partition.
#[derive(Debug)]
pub(super) struct Watches<I: Interest>(Vec<Watch<I>>);

impl<I: Interest> Default for Watches<I> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<I: Interest> Watches<I> {
    /// Records or replaces a session's fetch position. Pass `urgency` if there is already an update to send to the
    /// follower.
    pub fn add(
        &mut self,
        session: &Arc<I::Session>,
        read: I,
        urgency: Option<Urgency>,
        out: &mut Outbox,
    ) {
        let queued = self.get(session).and_then(|watch| watch.queued);
        self.remove(session);
        let mut watch = Watch { session: Arc::downgrade(session), read, queued };
        if let Some(urgency) = urgency {
            watch.notify(urgency, out);
        }
        self.push(watch);
    }

    /// Records that a session has just read the partition, so that the next change queues it.
    pub fn renew(&mut self, session: &Arc<I::Session>, read: I) {
        match self.0.iter_mut().find(|watch| watch.belongs_to(session)) {
            Some(watch) => (watch.read, watch.queued) = (read, None),
            None => self.push(Watch { session: Arc::downgrade(session), read, queued: None }),
        }
    }

    fn push(&mut self, watch: Watch<I>) {
        // Reserve no spare capacity, because a broker may lead many thousand partitions, and each has few sessions.
        self.0.reserve_exact(1);
        self.0.push(watch);
    }

    pub fn get(&self, session: &I::Session) -> Option<&Watch<I>> {
        self.0.iter().find(|watch| watch.belongs_to(session))
    }

    /// Records that the partition was removed from the session's queue but left out of the response, so that its next
    /// change queues it again.
    pub fn mark_dequeued(&mut self, session: &I::Session) {
        self.0
            .iter_mut()
            .filter(|watch| watch.belongs_to(session))
            .for_each(|watch| watch.queued = None);
    }

    /// Removes this session, and all sessions that have ended.
    pub fn remove(&mut self, session: &I::Session) {
        self.0.retain(|watch| !watch.belongs_to(session) && watch.session.strong_count() > 0);
    }

    pub fn iter(&self) -> impl Iterator<Item = &Watch<I>> {
        self.0.iter()
    }

    /// Removes the consumers' sessions that have ended or are already notified. The latter register again with their
    /// next read, so an abandoned session does not slow down commits.
    pub fn prune(&mut self) {
        self.0
            .retain(|watch| watch.session.strong_count() > 0 && watch.queued != Some(Urgency::Now));
        self.0.shrink_to_fit();
    }

    /// Notifies all sessions of an update.
    pub fn notify(&mut self, urgency: Urgency, out: &mut Outbox) {
        self.0.iter_mut().for_each(|watch| watch.notify(urgency, out));
    }
}

impl Watches<ReplicaRead> {
    /// Notifies all followers that the high watermark has advanced.
    pub fn notify_of_commit(&mut self, out: &mut Outbox) {
        self.0.iter_mut().for_each(|watch| watch.notify(watch.read.commit_urgency, out));
    }
}
