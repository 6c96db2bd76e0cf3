//! The fetch sessions of followers. A fetch's cost depends on the number of changed partitions, not on how many the
//! follower has.
//!
//! A follower sends its position in a partition once. The partition stores it, and queues itself in the session when it
//! has an update. A response takes partitions from the front of the queue, so none starves.
//!
//! One rule differs from the sessions of consumers (KIP-227): **a partition leaves the session when a response includes
//! it.** The follower adds it again when it wants more. So a follower that backs off after an error gets nothing
//! meanwhile, and does not count as alive in that partition.

use crate::clients::fetch_session::{FINAL_EPOCH, INITIAL_EPOCH, NO_SESSION, next_epoch};
use crate::update_queue::UpdateQueue;
pub(crate) use crate::update_queue::Urgency;
use headwater_replication::FollowerRun;
use headwater_types::{BrokerId, ErrorCode, Now, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// One follower's session.
#[derive(Debug)]
pub(crate) struct ReplicaSession {
    /// The session id, or [`NO_SESSION`] for a fetch without a session.
    pub id: i32,
    /// The follower's identity, and the sequence number of the fetch that began the session.
    pub run: FollowerRun,
    /// When the follower's last fetch arrived, on the monotonic clock.
    last_fetch_ms: AtomicU64,
    /// The partitions with updates for the follower.
    pub updates: UpdateQueue<TopicPartition>,
}

impl ReplicaSession {
    fn new(id: i32, run: FollowerRun, now: Now) -> Arc<Self> {
        Arc::new(Self {
            id,
            run,
            last_fetch_ms: now.monotonic_ms.into(),
            updates: UpdateQueue::default(),
        })
    }

    /// When the last fetch came, on the monotonic clock.
    pub fn last_fetch_ms(&self) -> u64 {
        self.last_fetch_ms.load(Ordering::Relaxed)
    }
}

/// The session of each other broker, with the epoch that its next fetch must name.
#[derive(Default)]
pub(crate) struct ReplicaSessions(Mutex<BTreeMap<BrokerId, (Arc<ReplicaSession>, i32)>>);

impl ReplicaSessions {
    /// Finds or begins the session of a fetch.
    ///
    /// # Errors
    /// The fetch does not match the follower's current session, so the follower must begin a new one.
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
            // Reject a fetch that is older than the current session. A fetch that the follower has abandoned may arrive
            // after its replacement.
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
        session.last_fetch_ms.fetch_max(now.monotonic_ms, Ordering::Relaxed);
        Ok(Arc::clone(session))
    }
}
