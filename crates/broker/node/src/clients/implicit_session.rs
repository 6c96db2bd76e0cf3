//! The fetch session that a connection keeps for a client which uses none. It has the partitions of the last fetch.
//!
//! It takes no slot of the session cache, so it cannot evict a session that a client has asked for.

use super::consumer_session::{ReportedOffsets, SessionPartitions};
use super::fetch_session::{PartitionFetch, SESSION_PARTITIONS_MAX, SessionFetch};
use headwater_types::buggify;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// For fewer partitions, reading them all costs no more than a session.
const PARTITIONS_MIN: usize = 16;

#[derive(Default)]
pub(crate) struct ImplicitSession(Option<Session>);

struct Session {
    partitions: Arc<Mutex<SessionPartitions>>,
    count: usize,
    /// The number of partitions in all of the broker's implicit sessions.
    total: Arc<AtomicUsize>,
}

impl ImplicitSession {
    /// Makes `requested` the session's partitions, and returns their offsets in the last response. Ends the session
    /// instead if they are too few, too many or not distinct, or if a name is too long for a topic.
    pub fn begin(
        &mut self,
        requested: &[PartitionFetch],
        total: &Arc<AtomicUsize>,
        total_max: usize,
    ) -> Option<(SessionFetch, Vec<Option<ReportedOffsets>>)> {
        let (known, count) = (self.0.take(), requested.len());
        let is_few =
            count < PARTITIONS_MIN && !buggify::fires("fetch: a session for few partitions");
        if is_few
            || count > SESSION_PARTITIONS_MAX
            || requested.iter().any(PartitionFetch::has_long_name)
        {
            return None;
        }
        let new = || Session { partitions: Arc::default(), count: 0, total: Arc::clone(total) };
        let mut session = known.unwrap_or_else(new);
        if session.count != count {
            total.fetch_sub(std::mem::replace(&mut session.count, count), Ordering::Relaxed);
            if total.fetch_add(count, Ordering::Relaxed) + count > total_max {
                return None;
            }
        }
        let reported = session.partitions.lock().replace(requested)?;
        Some((SessionFetch::implicit(&self.0.insert(session).partitions), reported))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.total.fetch_sub(self.count, Ordering::Relaxed);
    }
}

impl std::fmt::Debug for ImplicitSession {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ImplicitSession").field(&self.0.as_ref().map(|one| one.count)).finish()
    }
}
