//! The handle of a state topic, and the trait of its state.

use crate::admin::{Admin, Edge};
use crate::follower::Follower;
use crate::limits::REPORT_EVERY;
use crate::{Connect, Error, Fencing, TopicSpec, Writer, protection};
use parking_lot::RwLock;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::time::{Instant, timeout};

/// A value that is built from the records of a topic.
pub trait State: Send + Sync + 'static {
    /// Takes the next committed record. Each partition's records come once, in their order.
    ///
    /// Compaction leaves tombstones whose record is gone, and other programs may have written anything. So the state must
    /// accept each record. It must not block, because readers wait meanwhile.
    fn apply(&mut self, record: &Entry<'_>);
}

/// A record of a state topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    /// The partition.
    pub partition: i32,
    /// The offset in the partition.
    pub offset: i64,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value. A tombstone has none.
    pub value: Option<&'a [u8]>,
}

impl<'a> Entry<'a> {
    /// A record of partition 0 with timestamp 0, for tests of a state.
    pub fn new(offset: i64, key: Option<&'a [u8]>, value: Option<&'a [u8]>) -> Self {
        Self { partition: 0, offset, timestamp: 0, key, value }
    }
}

/// A state that follows its topic. Clones share the state. The following ends when the last clone and the last writer are dropped.
pub struct StateTopic<S> {
    state: Arc<RwLock<S>>,
    follower: Arc<Follower>,
    lost_records: Arc<AtomicU64>,
}

impl<S: State> StateTopic<S> {
    /// Creates and checks the topic as the spec says, and loads it into `state`. A task then follows the topic, and protects it
    /// from deletion.
    ///
    /// The load stops in front of an open transaction, because only a new writer may be able to end it. [`Self::catch_up`] and
    /// [`Self::writer`] read beyond it.
    ///
    /// # Errors
    /// The topic is unsuitable or cannot be read. Or a step has made no progress for the client's `default.api.timeout.ms`.
    pub async fn open(connection: Connect, spec: TopicSpec, state: S) -> Result<Self, Error> {
        let admin = Admin { client: connection.client(), spec: Arc::new(spec) };
        let found = admin.find_or_create().await?;
        let ((), starts, ends) = tokio::try_join!(
            admin.check(&found),
            admin.offsets(Edge::Start, found.partitions.len()),
            admin.offsets(Edge::LastStable, found.partitions.len()),
        )?;
        let state = Arc::new(RwLock::new(state));
        let protecting = protection::protect(connection, Arc::clone(&admin.spec));
        let follower = Follower::start(admin, found.id, &starts, Arc::clone(&state), protecting);
        let follower = Arc::new(follower);
        load(&follower, &ends).await?;
        Ok(Self { state, follower, lost_records: Arc::new(sum(starts).into()) })
    }

    /// Reads the state. No record is applied meanwhile, so `read` should be short and must not call this method again.
    ///
    /// Until a write has returned, the state may show only a part of it. After a failure the state stays as it was.
    pub fn read<R>(&self, read: impl FnOnce(&S) -> R) -> R {
        read(&self.state.read())
    }

    /// Waits until the state has all records that were committed before the call. It also waits for open transactions to end.
    ///
    /// A broker that is cut off from its cluster may answer as the leader for some seconds, and name an old end.
    ///
    /// # Errors
    /// The spec's timeout is over, or the topic has [failed](Self::failed).
    pub async fn catch_up(&self) -> Result<(), Error> {
        let admin = &self.follower.admin;
        admin.within(admin.spec.timeout, "catch up with", self.follower.catch_up()).await?
    }

    /// Starts a writer, and catches up. With a transactional id, no record of an older writer can be committed afterwards.
    ///
    /// # Errors
    /// As [`Self::catch_up`]. If [`Error::is_unavailable_here`], a retry does not help.
    pub async fn writer(&self, fencing: Fencing) -> Result<Writer, Error> {
        Writer::start(Arc::clone(&self.follower), fencing).await
    }

    /// Repeats the check of [`Self::open`], and updates [`Self::lost_records`].
    ///
    /// # Errors
    /// If [`Error::is_unsuitable`], the topic has failed the check. Otherwise the cluster has not answered, or the topic is gone.
    pub async fn check(&self) -> Result<(), Error> {
        let admin = &self.follower.admin;
        let work = async {
            let found = admin.look_up(admin.name()).await;
            if let Some(found) = found.map_err(|cause| admin.failed("describe", cause))? {
                self.follower.is(&found)?;
                let starts = admin.offsets(Edge::Start, self.follower.partitions).await?;
                self.lost_records.fetch_max(sum(starts), Ordering::Relaxed);
                return admin.check(&found).await;
            }
            // The follower decides whether the topic is gone, because one broker may lag.
            Err(self.failed().await)
        };
        admin.within(admin.spec.timeout, "check", work).await?
    }

    /// The number of offsets that retention or DeleteRecords has removed from the front of the partitions, as of the last
    /// check. Compaction alone leaves it at 0. A state that is loaded from such a topic may be incomplete.
    pub fn lost_records(&self) -> u64 {
        self.lost_records.load(Ordering::Relaxed)
    }

    /// Waits until the state cannot follow any more: the topic was deleted, its log was truncated, the right to read it is
    /// gone, or it was closed. An outage of the brokers is no failure. To go on, open the topic with an empty state.
    pub async fn failed(&self) -> Error {
        self.follower.failed().await
    }

    /// Stops following, for all clones and writers.
    pub async fn close(&self) {
        self.follower.stop();
        self.follower.failed().await;
    }

    pub(crate) fn admin(&self) -> &Admin {
        &self.follower.admin
    }
}

async fn load(follower: &Follower, ends: &[i64]) -> Result<(), Error> {
    let (admin, began) = (&follower.admin, Instant::now());
    let (topic, patience) = (admin.name(), admin.client.config().call_timeout);
    let position = || sum(follower.places().iter().map(|place| place.next));
    let (mut reached, mut moved) = (position(), began);
    loop {
        if let Ok(outcome) = timeout(REPORT_EVERY, follower.reach(ends)).await {
            break outcome?;
        }
        if position() > reached {
            (reached, moved) = (position(), Instant::now());
        } else if moved.elapsed() >= patience {
            return Err(admin.timed_out("load", patience));
        }
        tracing::info!(topic, reached, end = sum(ends.iter().copied()), "loading the topic");
    }
    let records: u64 = follower.places().iter().map(|place| place.applied).sum();
    tracing::info!(topic, records, elapsed_ms = began.elapsed().as_millis(), "loaded the topic");
    Ok(())
}

fn sum(offsets: impl IntoIterator<Item = i64>) -> u64 {
    offsets.into_iter().fold(0, u64::saturating_add_signed)
}

impl<S> Clone for StateTopic<S> {
    fn clone(&self) -> Self {
        Self {
            state: Arc::clone(&self.state),
            follower: Arc::clone(&self.follower),
            lost_records: Arc::clone(&self.lost_records),
        }
    }
}

impl<S> std::fmt::Debug for StateTopic<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = self.follower.admin.name();
        f.debug_struct("StateTopic").field("name", &name).finish_non_exhaustive()
    }
}
