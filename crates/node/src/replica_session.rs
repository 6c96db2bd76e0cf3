//! The fetch sessions of followers. A fetch's cost depends on the number of changed partitions, not on how many the
//! follower has.
//!
//! A follower sends its position in a partition once. The partition stores it, and queues itself in the session when it
//! has an update. A response takes partitions from the front of the queue, so none starves.
//!
//! One rule differs from the sessions of consumers (KIP-227): **a partition leaves the session when a response includes
//! it.** The follower adds it again when it wants more. So a follower that backs off after an error gets nothing
//! meanwhile, and does not count as alive in that partition.

use crate::fetch_session::{FINAL_EPOCH, INITIAL_EPOCH, NO_SESSION, next_epoch};
use crate::outbox::Outbox;
use headwater_replication::FollowerRun;
use headwater_types::{BrokerId, ErrorCode, Now, Ticket, TopicPartition};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// How soon a follower needs an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// With the next response.
    Later,
    /// At once: the update completes the waiting fetch.
    Now,
}

/// One follower's session.
#[derive(Debug)]
pub(crate) struct ReplicaSession {
    /// [`NO_SESSION`] if it ends with its one fetch.
    pub id: i32,
    /// The follower, and the fetch that began the session.
    pub run: FollowerRun,
    /// When the last fetch came, on the monotonic clock.
    heard_ms: AtomicU64,
    /// Partitions take this lock under their own.
    news: Mutex<News>,
}

#[derive(Debug, Default)]
struct News {
    partitions: VecDeque<TopicPartition>,
    is_urgent: bool,
    parked: Option<Ticket>,
}

impl ReplicaSession {
    fn new(id: i32, run: FollowerRun, now: Now) -> Arc<Self> {
        Arc::new(Self { id, run, heard_ms: now.monotonic_ms.into(), news: Mutex::default() })
    }

    /// When the last fetch came, on the monotonic clock.
    pub fn heard_ms(&self) -> u64 {
        self.heard_ms.load(Ordering::Relaxed)
    }

    /// Queues a partition that has an update. `partition` is `None` if it is queued already.
    pub fn notify(&self, partition: Option<TopicPartition>, urgency: Urgency, out: &mut Outbox) {
        let news = &mut *self.news.lock();
        news.partitions.extend(partition);
        news.is_urgent |= urgency == Urgency::Now;
        if let Some(ticket) = news.parked.take_if(|_| news.is_urgent) {
            out.wake(ticket);
        }
    }

    /// Registers `ticket` to be woken by an urgent update. Returns false if there already is one.
    pub fn park(&self, ticket: Ticket) -> bool {
        let news = &mut *self.news.lock();
        news.parked = (!news.is_urgent).then_some(ticket);
        !news.is_urgent
    }

    /// Takes the queued partitions for a response.
    pub fn take_news(&self) -> VecDeque<TopicPartition> {
        std::mem::take(&mut *self.news.lock()).partitions
    }

    /// Puts partitions that the response left out back at the front of the queue.
    pub fn put_back(&self, mut partitions: VecDeque<TopicPartition>, urgency: Urgency) {
        let news = &mut *self.news.lock();
        news.is_urgent |= urgency == Urgency::Now && !partitions.is_empty();
        partitions.append(&mut news.partitions);
        news.partitions = partitions;
    }
}

/// The session of each other broker, with the epoch that its next fetch must name.
#[derive(Default)]
pub(crate) struct ReplicaSessions(Mutex<BTreeMap<BrokerId, (Arc<ReplicaSession>, i32)>>);

impl ReplicaSessions {
    /// Finds or begins the session of a fetch.
    ///
    /// # Errors
    /// The fetch does not continue the follower's session. The follower begins a new one.
    pub fn begin(
        &self,
        run: FollowerRun,
        id: i32,
        epoch: i32,
        now: Now,
    ) -> Result<Arc<ReplicaSession>, ErrorCode> {
        if epoch == FINAL_EPOCH {
            return Ok(ReplicaSession::new(NO_SESSION, run, now));
        }
        let mut sessions = self.0.lock();
        let known = sessions.get_mut(&run.replica);
        if epoch == INITIAL_EPOCH {
            let age = |run: FollowerRun| (run.broker_epoch, run.fetch_number);
            // A fetch that the follower has abandoned may arrive after the one that replaces it.
            if known.as_ref().is_some_and(|(known, _)| age(known.run) > age(run)) {
                return Err(ErrorCode::InvalidFetchSessionEpoch);
            }
            let id = next_epoch(known.map_or(NO_SESSION, |(known, _)| known.id));
            let session = ReplicaSession::new(id, run, now);
            sessions.insert(run.replica, (Arc::clone(&session), next_epoch(epoch)));
            return Ok(session);
        }
        let (session, expected) = known
            .filter(|(known, _)| known.id == id && known.run.broker_epoch == run.broker_epoch)
            .ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if *expected != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        *expected = next_epoch(epoch);
        session.heard_ms.fetch_max(now.monotonic_ms, Ordering::Relaxed);
        Ok(Arc::clone(session))
    }
}
