//! Incremental fetch sessions (KIP-227): a consumer lists its partitions once, and then sends only changes. Responses
//! include only the partitions that have changed.
//!
//! Any connection of the same principal may use a session id, so sessions are stored here. The cache has a fixed number
//! of slots. If none is free, a new session may evict one that has long been idle, or an old one with fewer partitions.
//! Otherwise the client gets no session and sends full fetches, which always works.
//!
//! This file has the cache. [`super::consumer_session`] has the partitions of one session.

use super::consumer_session::SessionPartitions;
use bytestring::ByteString;
use headwater_types::topics::NAME_CHARS_MAX;
use headwater_types::{ErrorCode, LeaderEpoch, Offset, SplitMix64, Ticket, TopicId};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A session that has been idle this long may be evicted by any new session. A session this old may be evicted by one
/// with more partitions (Kafka's `min.incremental.fetch.session.eviction.ms`).
pub const IDLE_BEFORE_EVICTION_MS: u64 = 120_000;

/// The maximum number of partitions in a session. A client with more sends full fetches.
pub const SESSION_PARTITIONS_MAX: usize = 50_000;

/// The maximum total number of partitions in all fetch sessions. Implicit sessions may have as many again. A
/// memory limit lowers both.
pub const CACHED_PARTITIONS_MAX: usize = 200_000;

/// The most memory that a partition takes in a session, which may hold two copies of its topic's name.
pub const PARTITION_BYTES_MAX: usize = 350 + 2 * NAME_CHARS_MAX;

const _: () = assert!(SESSION_PARTITIONS_MAX <= CACHED_PARTITIONS_MAX);

/// The epoch that requests no session, or closes one.
pub const FINAL_EPOCH: i32 = -1;
/// The epoch that requests a new session.
pub const INITIAL_EPOCH: i32 = 0;
/// The session id of a fetch that has no session.
pub const NO_SESSION: i32 = 0;

/// How a fetch names a partition: by topic id from version 13 on, by name before.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FetchKey {
    /// Zero if the request uses topic names.
    pub topic_id: TopicId,
    /// Empty if the request uses topic ids.
    pub topic_name: ByteString,
    /// The partition index.
    pub partition: i32,
}

/// The fetch parameters of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionFetch {
    /// Which partition.
    pub key: FetchKey,
    /// The fetch offset.
    pub offset: Offset,
    /// The maximum number of bytes to return.
    pub bytes_max: i32,
    /// The leader epoch that the client knows, or -1.
    pub current_leader_epoch: LeaderEpoch,
    /// The leader epoch of the last record that the client has fetched, or -1.
    pub last_fetched_epoch: LeaderEpoch,
}

impl PartitionFetch {
    /// Whether the name is too long for a topic. No session keeps such a name, because it may have 32 KiB.
    pub fn has_long_name(&self) -> bool {
        self.key.topic_name.len() > NAME_CHARS_MAX
    }
}

struct Session {
    /// The session's owner. No other principal can see the session's topics or close it.
    principal: Box<str>,
    /// The epoch that the next request must have.
    next_epoch: i32,
    by_id: bool,
    created_ms: u64,
    used_ms: u64,
    partitions_count: usize,
    /// A fetch holds this lock while it reads, so it must not be taken under the cache's lock.
    partitions: Arc<Mutex<SessionPartitions>>,
}

/// The session fields of a fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionRequest<'a> {
    /// The principal that sent the request.
    pub principal: &'a str,
    /// The fetch session id, or 0 if there is no session.
    pub id: i32,
    /// The session epoch: -1 for a fetch without a session, 0 to create a session, and otherwise the previous epoch
    /// plus one.
    pub epoch: i32,
    /// Whether the request names topics by id.
    pub by_id: bool,
}

/// Whether a fetch uses a session.
pub enum SessionPlan {
    /// A full response, without a session.
    Full {
        /// The requested partitions, in request order.
        requested: Vec<PartitionFetch>,
    },
    /// A response with the partitions that are new to the session, or have changed.
    InSession(SessionFetch),
}

impl SessionPlan {
    pub fn session_id(&self) -> i32 {
        match self {
            Self::Full { .. } => NO_SESSION,
            Self::InSession(fetch) => fetch.id,
        }
    }
}

/// One fetch's access to its session. It stays valid if the session is closed or evicted meanwhile.
pub struct SessionFetch {
    /// The session's id.
    pub id: i32,
    /// An earlier fetch of the session that still waits on another connection. The caller must wake it.
    pub superseded: Option<Ticket>,
    /// The session's count of fetches when this one began.
    number: u64,
    partitions: Arc<Mutex<SessionPartitions>>,
}

impl SessionFetch {
    /// The latest fetch of a session that the client knows nothing of.
    pub(super) fn implicit(partitions: &Arc<Mutex<SessionPartitions>>) -> Self {
        let number = partitions.lock().fetches_count;
        Self { id: NO_SESSION, superseded: None, number, partitions: Arc::clone(partitions) }
    }

    /// Returns `None` if a later fetch has taken the session over, on another connection.
    pub fn lock(&self) -> Option<MutexGuard<'_, SessionPartitions>> {
        Some(self.partitions.lock()).filter(|session| session.fetches_count == self.number)
    }
}

/// All sessions of this broker.
pub struct FetchSessions {
    slots_max: usize,
    state: Mutex<State>,
}

struct State {
    sessions: BTreeMap<i32, Session>,
    /// The sum over all sessions.
    partitions_count: usize,
    partitions_max: usize,
    /// The number of requests for a session that found no room.
    declined: u64,
    /// Removed sessions. Dropping one visits all its partitions, so that happens after the lock is released.
    ended: Vec<Session>,
    /// Generates the session ids.
    random: SplitMix64,
}

impl FetchSessions {
    /// A cache for `slots_max` sessions with `partitions_max` partitions in all. `seed` seeds the random ids.
    pub fn new(slots_max: usize, partitions_max: usize, seed: u64) -> Self {
        Self {
            slots_max,
            state: Mutex::new(State {
                sessions: BTreeMap::new(),
                partitions_count: 0,
                partitions_max,
                declined: 0,
                ended: Vec::new(),
                random: SplitMix64::new(seed),
            }),
        }
    }

    /// Finds, creates or closes the session of a request.
    ///
    /// # Errors
    /// `FETCH_SESSION_ID_NOT_FOUND`, `INVALID_FETCH_SESSION_EPOCH` or `FETCH_SESSION_TOPIC_ID_ERROR`. The client then
    /// sends a full fetch.
    pub fn begin(
        &self,
        mut request: SessionRequest<'_>,
        named: Vec<PartitionFetch>,
        forgotten: &[FetchKey],
        now_ms: u64,
    ) -> Result<SessionPlan, ErrorCode> {
        if (request.id, request.epoch) == (NO_SESSION, FINAL_EPOCH) {
            return Ok(SessionPlan::Full { requested: named });
        }
        let has_long_name = named.iter().any(PartitionFetch::has_long_name);
        let found = self.with_state(|state| {
            if state
                .sessions
                .get(&request.id)
                .is_some_and(|one| *one.principal != *request.principal)
            {
                request.id = NO_SESSION;
            }
            Ok::<_, ErrorCode>(match request.epoch {
                FINAL_EPOCH => {
                    state.remove(request.id);
                    None
                }
                INITIAL_EPOCH if has_long_name => {
                    state.remove(request.id);
                    None
                }
                INITIAL_EPOCH => {
                    state.remove(request.id);
                    state.create(self.slots_max, request, named.len(), now_ms)
                }
                _ if has_long_name => {
                    state.remove(request.id);
                    return Err(ErrorCode::FetchSessionIdNotFound);
                }
                _ => Some((request.id, state.advance(request, named.len(), now_ms)?)),
            })
        })?;
        let Some((id, partitions)) = found else {
            return Ok(SessionPlan::Full { requested: named });
        };
        let mut session = partitions.lock();
        let count_before = session.count();
        session.update(named, forgotten);
        if session.count() != count_before {
            let is_kept = self.with_state(|state| {
                state.resize(id, session.count());
                state.sessions.contains_key(&id)
            });
            if !is_kept && session.count() > 0 && request.epoch != INITIAL_EPOCH {
                return Err(ErrorCode::FetchSessionIdNotFound);
            }
        }
        if session.count() == 0 {
            return Ok(SessionPlan::Full { requested: Vec::new() });
        }
        let (number, superseded) = (session.fetches_count, session.updates.take_parked());
        drop(session);
        Ok(SessionPlan::InSession(SessionFetch { id, superseded, number, partitions }))
    }

    fn with_state<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let outcome = change(&mut state);
        let _ended = std::mem::take(&mut state.ended);
        drop(state);
        outcome
    }

    /// How many sessions there are, and how many partitions they hold together.
    pub fn counts(&self) -> (usize, usize) {
        let state = self.state.lock();
        (state.sessions.len(), state.partitions_count)
    }

    /// The number of requests for a session that found no room.
    pub fn declined(&self) -> u64 {
        self.state.lock().declined
    }
}

impl State {
    /// Adds an empty session, and reserves room for its partitions. Returns `None` if there is no room.
    fn create(
        &mut self,
        slots_max: usize,
        request: SessionRequest<'_>,
        partitions_count: usize,
        now_ms: u64,
    ) -> Option<(i32, Arc<Mutex<SessionPartitions>>)> {
        if !(1..=SESSION_PARTITIONS_MAX).contains(&partitions_count) {
            return None;
        }
        if partitions_count > self.partitions_max {
            self.declined += 1;
            return None;
        }
        while self.sessions.len() >= slots_max
            || self.partitions_count + partitions_count > self.partitions_max
        {
            if !self.evict(partitions_count, now_ms) {
                self.declined += 1;
                return None;
            }
        }
        let (id, partitions) = (self.new_session_id(), Arc::default());
        let session = Session {
            next_epoch: next_epoch(INITIAL_EPOCH),
            principal: request.principal.into(),
            by_id: request.by_id,
            created_ms: now_ms,
            used_ms: now_ms,
            partitions_count,
            partitions: Arc::clone(&partitions),
        };
        self.sessions.insert(id, session);
        self.partitions_count += partitions_count;
        Some((id, partitions))
    }

    /// Checks an incremental request, and moves its session to the next epoch.
    fn advance(
        &mut self,
        request: SessionRequest<'_>,
        named_count: usize,
        now_ms: u64,
    ) -> Result<Arc<Mutex<SessionPartitions>>, ErrorCode> {
        let session =
            self.sessions.get_mut(&request.id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.next_epoch != request.epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.by_id != request.by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        // The session may have the named partitions already, so `resize` checks the sum.
        if named_count > SESSION_PARTITIONS_MAX.min(self.partitions_max) {
            self.remove(request.id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        session.next_epoch = next_epoch(request.epoch);
        session.used_ms = now_ms;
        Ok(Arc::clone(&session.partitions))
    }

    /// Records a session's number of partitions. It ends if it has none, or too many.
    fn resize(&mut self, id: i32, count: usize) {
        let Some(session) = self.sessions.get_mut(&id) else { return };
        self.partitions_count -= std::mem::replace(&mut session.partitions_count, count);
        self.partitions_count += count;
        if count == 0 {
            self.ended.extend(self.sessions.remove(&id));
        } else if count > SESSION_PARTITIONS_MAX || self.partitions_count > self.partitions_max {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: i32) {
        self.resize(id, 0);
    }

    /// Tries to make room for a new session with `partitions` partitions, by evicting an idle session or an old one
    /// with fewer partitions.
    fn evict(&mut self, partitions: usize, now_ms: u64) -> bool {
        let is_long = |since_ms| now_ms.saturating_sub(since_ms) > IDLE_BEFORE_EVICTION_MS;
        let sessions = || self.sessions.iter();
        let idle = sessions()
            .min_by_key(|(_, session)| session.used_ms)
            .filter(|(_, session)| is_long(session.used_ms));
        let smallest = || {
            sessions()
                .filter(|(_, session)| is_long(session.created_ms))
                .min_by_key(|(_, session)| session.partitions_count)
                .filter(|(_, session)| session.partitions_count < partitions)
        };
        let Some((&id, _)) = idle.or_else(smallest) else { return false };
        self.remove(id);
        true
    }

    /// An id that is positive and not in use.
    fn new_session_id(&mut self) -> i32 {
        loop {
            let id = (self.random.draw() & 0x7fff_ffff) as i32;
            if id != NO_SESSION && !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }
}

/// Returns the next fetch session epoch. After `i32::MAX` it wraps to 1, because 0 requests a new session.
pub fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::consumer_session::Visited;

    fn key(partition: i32) -> FetchKey {
        FetchKey { topic_id: TopicId::ZERO, topic_name: ByteString::from_static("t"), partition }
    }

    fn partition_fetch(partition: i32, offset: i64) -> PartitionFetch {
        PartitionFetch {
            key: key(partition),
            offset: Offset(offset),
            bytes_max: 1000,
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
        }
    }

    fn request(id: i32, epoch: i32) -> SessionRequest<'static> {
        SessionRequest { principal: "User:a", id, epoch, by_id: false }
    }

    fn created(sessions: &FetchSessions, named: Vec<PartitionFetch>, now_ms: u64) -> i32 {
        let id = sessions.begin(request(0, 0), named, &[], now_ms).expect("valid").session_id();
        assert_ne!(id, NO_SESSION);
        id
    }

    /// The session id and the partitions to read. The first of them returns records.
    fn serve_first(plan: Result<SessionPlan, ErrorCode>) -> (i32, Vec<PartitionFetch>) {
        let fetch = match plan.expect("valid") {
            SessionPlan::Full { requested } => return (NO_SESSION, requested),
            SessionPlan::InSession(fetch) => fetch,
        };
        let (mut session, mut due) = (fetch.lock().expect("the latest fetch"), Vec::new());
        session.collect_due();
        session.visit_due(|entry, _| {
            due.push(entry.requested.clone());
            if due.len() == 1 { Visited::Served } else { Visited::Due }
        });
        (fetch.id, due)
    }

    #[test]
    fn a_session_remembers_adds_and_forgets() {
        let sessions = FetchSessions::new(10, CACHED_PARTITIONS_MAX, 1);
        let id = created(&sessions, vec![partition_fetch(0, 5), partition_fetch(1, 6)], 0);
        let plan = sessions.begin(
            request(id, 1),
            vec![partition_fetch(1, 7), partition_fetch(2, 0)],
            &[key(0)],
            0,
        );
        assert_eq!(serve_first(plan), (id, vec![partition_fetch(1, 7), partition_fetch(2, 0)]));
    }

    #[test]
    fn a_served_partition_moves_to_the_end() {
        let sessions = FetchSessions::new(10, CACHED_PARTITIONS_MAX, 1);
        let id = created(
            &sessions,
            vec![partition_fetch(0, 0), partition_fetch(1, 0), partition_fetch(2, 0)],
            0,
        );
        serve_first(sessions.begin(request(id, 1), Vec::new(), &[], 0));
        let plan = sessions.begin(request(id, 2), Vec::new(), &[], 0);
        let order = vec![partition_fetch(1, 0), partition_fetch(2, 0), partition_fetch(0, 0)];
        assert_eq!(serve_first(plan), (id, order));
    }

    #[test]
    fn epochs_must_be_consecutive_and_wrap_to_one() {
        let sessions = FetchSessions::new(10, CACHED_PARTITIONS_MAX, 1);
        let id = created(&sessions, vec![partition_fetch(0, 0)], 0);
        let bad = sessions.begin(request(id, 2), Vec::new(), &[], 0);
        assert_eq!(bad.err(), Some(ErrorCode::InvalidFetchSessionEpoch));
        let unknown = sessions.begin(request(id ^ 1, 1), Vec::new(), &[], 0);
        assert_eq!(unknown.err(), Some(ErrorCode::FetchSessionIdNotFound));
        let by_id = SessionRequest { by_id: true, ..request(id, 1) };
        let mixed = sessions.begin(by_id, Vec::new(), &[], 0);
        assert_eq!(mixed.err(), Some(ErrorCode::FetchSessionTopicIdError));
        assert!(sessions.begin(request(id, 1), Vec::new(), &[], 0).is_ok());
        assert_eq!(next_epoch(i32::MAX), 1);
    }

    #[test]
    fn a_closed_session_is_gone() {
        let sessions = FetchSessions::new(10, CACHED_PARTITIONS_MAX, 1);
        let id = created(&sessions, vec![partition_fetch(0, 0)], 0);
        let full = sessions.begin(request(id, -1), vec![partition_fetch(0, 9)], &[], 0);
        assert_eq!(serve_first(full), (NO_SESSION, vec![partition_fetch(0, 9)]));
        assert_eq!(sessions.counts(), (0, 0));
    }

    #[test]
    fn partitions_are_bounded_over_all_sessions() {
        let sessions = FetchSessions::new(1000, CACHED_PARTITIONS_MAX, 1);
        let many: Vec<_> =
            (0..SESSION_PARTITIONS_MAX as i32).map(|n| partition_fetch(n, 0)).collect();
        for _ in 0..CACHED_PARTITIONS_MAX / SESSION_PARTITIONS_MAX {
            created(&sessions, many.clone(), 0);
        }
        let declined = sessions.begin(request(0, 0), vec![partition_fetch(0, 0)], &[], 1);
        assert!(matches!(declined, Ok(SessionPlan::Full { .. })));
        created(&sessions, many, IDLE_BEFORE_EVICTION_MS + 1);
    }

    #[test]
    fn no_session_keeps_a_name_that_is_too_long_for_a_topic() {
        let sessions = FetchSessions::new(10, CACHED_PARTITIONS_MAX, 1);
        let named = |length| {
            let key = FetchKey { topic_name: "n".repeat(length).into(), ..key(0) };
            vec![PartitionFetch { key, ..partition_fetch(0, 0) }]
        };
        let full = sessions.begin(request(0, 0), named(NAME_CHARS_MAX + 1), &[], 0);
        assert_eq!(serve_first(full), (NO_SESSION, named(NAME_CHARS_MAX + 1)));
        let id = created(&sessions, named(NAME_CHARS_MAX), 0);
        let added = sessions.begin(request(id, 1), named(32_000), &[], 0);
        assert_eq!(added.err(), Some(ErrorCode::FetchSessionIdNotFound));
        assert_eq!(sessions.counts(), (0, 0));
    }

    #[test]
    fn a_session_without_partitions_ends() {
        let sessions = FetchSessions::new(10, CACHED_PARTITIONS_MAX, 1);
        let id = created(&sessions, vec![partition_fetch(0, 5)], 0);
        let ended = sessions.begin(request(id, 1), Vec::new(), &[key(0)], 0);
        assert_eq!(serve_first(ended), (NO_SESSION, Vec::new()));
        assert_eq!(sessions.counts(), (0, 0));
    }

    #[test]
    fn a_larger_session_evicts_an_old_smaller_one() {
        let sessions = FetchSessions::new(1, CACHED_PARTITIONS_MAX, 1);
        let small = created(&sessions, vec![partition_fetch(0, 0)], 0);
        let later_ms = IDLE_BEFORE_EVICTION_MS + 1;
        // The small session is old, but still in use.
        assert!(sessions.begin(request(small, 1), Vec::new(), &[], later_ms).is_ok());
        let same_size = sessions.begin(request(0, 0), vec![partition_fetch(1, 0)], &[], later_ms);
        assert!(matches!(same_size, Ok(SessionPlan::Full { .. })));
        created(&sessions, vec![partition_fetch(1, 0), partition_fetch(2, 0)], later_ms);
        let gone = sessions.begin(request(small, 2), Vec::new(), &[], later_ms);
        assert_eq!(gone.err(), Some(ErrorCode::FetchSessionIdNotFound));
    }

    #[test]
    fn the_cache_is_bounded_and_evicts_only_idle_sessions() {
        let sessions = FetchSessions::new(2, CACHED_PARTITIONS_MAX, 1);
        let first = created(&sessions, vec![partition_fetch(0, 0)], 0);
        created(&sessions, vec![partition_fetch(0, 0)], 1);
        let declined = sessions.begin(request(0, 0), vec![partition_fetch(0, 0)], &[], 1000);
        assert!(matches!(declined, Ok(SessionPlan::Full { .. })));
        created(&sessions, vec![partition_fetch(0, 0)], IDLE_BEFORE_EVICTION_MS + 1);
        assert_eq!(sessions.counts().0, 2);
        let gone = sessions.begin(request(first, 1), Vec::new(), &[], 0);
        assert_eq!(gone.err(), Some(ErrorCode::FetchSessionIdNotFound));
    }

    #[test]
    fn a_full_cache_ends_only_a_session_that_grows() {
        let sessions = FetchSessions::new(10, 2, 1);
        let id = created(&sessions, vec![partition_fetch(0, 0), partition_fetch(1, 0)], 0);
        let moved = sessions.begin(request(id, 1), vec![partition_fetch(1, 7)], &[], 0);
        assert_eq!(serve_first(moved).0, id);
        let grown = sessions.begin(request(id, 2), vec![partition_fetch(2, 0)], &[], 0);
        assert_eq!(grown.err(), Some(ErrorCode::FetchSessionIdNotFound));
        assert_eq!(sessions.counts(), (0, 0));
    }
}
