//! Incremental fetch sessions (KIP-227): a consumer lists its partitions once, and then sends only changes. Responses
//! include only the partitions that have changed.
//!
//! Any connection of the same principal may use a session id, so sessions are stored here. The cache has a fixed number
//! of slots. If none is free, a new session may evict one that has long been idle, or an old one with fewer partitions.
//! Otherwise the client gets no session and sends full fetches, which always works.

use bytestring::ByteString;
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch, Offset, SplitMix64, TopicId};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// A session that has been idle this long may be evicted by any new session. A session this old may be evicted by one
/// with more partitions (Kafka's `min.incremental.fetch.session.eviction.ms`).
pub const IDLE_BEFORE_EVICTION_MS: u64 = 120_000;

/// The maximum number of partitions in a session. A client with more sends full fetches.
pub const SESSION_PARTITIONS_MAX: usize = 50_000;

/// The maximum total number of partitions in all fetch sessions. That many take about 40 MB.
pub const CACHED_PARTITIONS_MAX: usize = 200_000;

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

/// The offsets last reported for a partition. A session has none before its first response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedOffsets {
    /// The high watermark.
    pub high_watermark: EndOffset,
    /// The log start offset.
    pub log_start: Offset,
}

#[derive(Debug)]
struct CachedPartition {
    requested: PartitionFetch,
    reported: Option<ReportedOffsets>,
}

#[derive(Debug)]
struct Session {
    /// The session's owner. No other principal can see the session's topics or close it.
    principal: Box<str>,
    /// The epoch that the next request must have.
    next_epoch: i32,
    by_id: bool,
    created_ms: u64,
    used_ms: u64,
    /// Maps each partition to its position in the read order, which is its key in `partitions`.
    positions: BTreeMap<FetchKey, u64>,
    /// The session's partitions, in the order in which they are read. A partition that returned records moves to the
    /// end.
    partitions: BTreeMap<u64, CachedPartition>,
    next_position: u64,
}

impl Session {
    fn put(&mut self, requested: PartitionFetch) {
        if let Some(cached) = self
            .positions
            .get(&requested.key)
            .and_then(|position| self.partitions.get_mut(position))
        {
            cached.requested = requested;
            return;
        }
        self.positions.insert(requested.key.clone(), self.next_position);
        self.partitions.insert(self.next_position, CachedPartition { requested, reported: None });
        self.next_position += 1;
    }

    fn forget(&mut self, key: &FetchKey) {
        if let Some(position) = self.positions.remove(key) {
            self.partitions.remove(&position);
        }
    }

    fn move_to_end(&mut self, key: &FetchKey) {
        if let Some(position) = self.positions.get_mut(key)
            && let Some(cached) = self.partitions.remove(position)
        {
            *position = self.next_position;
            self.partitions.insert(self.next_position, cached);
            self.next_position += 1;
        }
    }

    fn requested(&self) -> Vec<PartitionFetch> {
        self.partitions.values().map(|cached| cached.requested.clone()).collect()
    }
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

/// Whether a fetch gets a full or an incremental response, and which session it uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionPlan {
    /// A full response, without a session.
    Full {
        /// The requested partitions, in request order.
        requested: Vec<PartitionFetch>,
    },
    /// A full response, with a newly created session.
    Created {
        /// The session's id.
        id: i32,
        /// The requested partitions, in request order.
        requested: Vec<PartitionFetch>,
    },
    /// A response with only the partitions that have changed.
    Incremental {
        /// The session's id.
        id: i32,
        /// All of the session's partitions, in the order in which they are to be served.
        requested: Vec<PartitionFetch>,
    },
}

/// All sessions of this broker.
#[derive(Debug)]
pub struct FetchSessions {
    slots_max: usize,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    sessions: BTreeMap<i32, Session>,
    /// Generates the session ids.
    random: SplitMix64,
}

impl FetchSessions {
    /// A cache for `slots_max` sessions. `seed` seeds the random ids.
    pub fn new(slots_max: usize, seed: u64) -> Self {
        Self {
            slots_max,
            state: Mutex::new(State { sessions: BTreeMap::new(), random: SplitMix64::new(seed) }),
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
        let mut state = self.state.lock();
        let cached = state.partitions_count();
        if state.sessions.get(&request.id).is_some_and(|one| *one.principal != *request.principal) {
            request.id = NO_SESSION;
        }
        match request.epoch {
            FINAL_EPOCH => {
                state.sessions.remove(&request.id);
                Ok(SessionPlan::Full { requested: named })
            }
            INITIAL_EPOCH => {
                state.sessions.remove(&request.id);
                Ok(state.create(self.slots_max, request, named, now_ms))
            }
            epoch => {
                let session =
                    state.sessions.get_mut(&request.id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
                if session.next_epoch != epoch {
                    return Err(ErrorCode::InvalidFetchSessionEpoch);
                }
                if session.by_id != request.by_id {
                    return Err(ErrorCode::FetchSessionTopicIdError);
                }
                if session.partitions.len() + named.len() > SESSION_PARTITIONS_MAX
                    || cached + named.len() > CACHED_PARTITIONS_MAX
                {
                    state.sessions.remove(&request.id);
                    return Err(ErrorCode::FetchSessionIdNotFound);
                }
                session.next_epoch = next_epoch(epoch);
                session.used_ms = now_ms;
                for key in forgotten {
                    session.forget(key);
                }
                for requested in named {
                    session.put(requested);
                }
                if session.partitions.is_empty() {
                    state.sessions.remove(&request.id);
                    return Ok(SessionPlan::Full { requested: Vec::new() });
                }
                Ok(SessionPlan::Incremental { id: request.id, requested: session.requested() })
            }
        }
    }

    /// Returns whether an incremental response must include a partition, because it has records, changed offsets, or an
    /// error or hint (`must`). Also remembers the reported offsets, and moves a partition with records to the end of
    /// the session's fetch order.
    pub fn update_partition(
        &self,
        id: i32,
        key: &FetchKey,
        reported: ReportedOffsets,
        has_records: bool,
        must: bool,
    ) -> bool {
        let mut state = self.state.lock();
        let Some(session) = state.sessions.get_mut(&id) else { return true };
        let Some(cached) =
            session.positions.get(key).and_then(|position| session.partitions.get_mut(position))
        else {
            return true;
        };
        let has_changed = cached.reported != Some(reported);
        // After an error, the next successful result is reported even if its offsets are unchanged.
        cached.reported = if must { None } else { Some(reported) };
        if has_records {
            session.move_to_end(key);
        }
        has_records || must || has_changed
    }

    /// How many sessions there are, and how many partitions they hold together.
    pub fn counts(&self) -> (usize, usize) {
        let state = self.state.lock();
        (state.sessions.len(), state.partitions_count())
    }
}

impl State {
    fn create(
        &mut self,
        slots_max: usize,
        request: SessionRequest<'_>,
        requested: Vec<PartitionFetch>,
        now_ms: u64,
    ) -> SessionPlan {
        if requested.is_empty() || requested.len() > SESSION_PARTITIONS_MAX {
            return SessionPlan::Full { requested };
        }
        let no_place = |state: &Self| {
            state.sessions.len() >= slots_max
                || state.partitions_count() + requested.len() > CACHED_PARTITIONS_MAX
        };
        while no_place(self) {
            if !self.evict(requested.len(), now_ms) {
                return SessionPlan::Full { requested };
            }
        }
        let id = self.new_session_id();
        let mut session = Session {
            next_epoch: next_epoch(INITIAL_EPOCH),
            principal: request.principal.into(),
            by_id: request.by_id,
            created_ms: now_ms,
            used_ms: now_ms,
            positions: BTreeMap::new(),
            partitions: BTreeMap::new(),
            next_position: 0,
        };
        for one in &requested {
            session.put(one.clone());
        }
        self.sessions.insert(id, session);
        SessionPlan::Created { id, requested }
    }

    fn partitions_count(&self) -> usize {
        self.sessions.values().map(|session| session.partitions.len()).sum()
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
                .min_by_key(|(_, session)| session.partitions.len())
                .filter(|(_, session)| session.partitions.len() < partitions)
        };
        let Some((&id, _)) = idle.or_else(smallest) else { return false };
        self.sessions.remove(&id).is_some()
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
        match sessions.begin(request(0, 0), named, &[], now_ms) {
            Ok(SessionPlan::Created { id, .. }) => id,
            other => panic!("{other:?}"),
        }
    }

    fn reported_offsets(high_watermark: i64) -> ReportedOffsets {
        ReportedOffsets { high_watermark: EndOffset(high_watermark), log_start: Offset(0) }
    }

    #[test]
    fn a_session_remembers_adds_and_forgets() {
        let sessions = FetchSessions::new(10, 1);
        let id = created(&sessions, vec![partition_fetch(0, 5), partition_fetch(1, 6)], 0);
        let plan = sessions.begin(
            request(id, 1),
            vec![partition_fetch(1, 7), partition_fetch(2, 0)],
            &[key(0)],
            0,
        );
        assert_eq!(
            plan,
            Ok(SessionPlan::Incremental {
                id,
                requested: vec![partition_fetch(1, 7), partition_fetch(2, 0)]
            })
        );
    }

    #[test]
    fn only_changed_partitions_are_included() {
        let sessions = FetchSessions::new(10, 1);
        let id = created(&sessions, vec![partition_fetch(0, 0)], 0);
        assert!(
            sessions.update_partition(id, &key(0), reported_offsets(5), false, false),
            "said for the first time"
        );
        assert!(
            !sessions.update_partition(id, &key(0), reported_offsets(5), false, false),
            "nothing new"
        );
        assert!(
            sessions.update_partition(id, &key(0), reported_offsets(6), false, false),
            "the high watermark moved"
        );
        assert!(
            sessions.update_partition(id, &key(0), reported_offsets(6), true, false),
            "records"
        );
        assert!(
            sessions.update_partition(id, &key(0), reported_offsets(-1), false, true),
            "an error"
        );
        assert!(
            sessions.update_partition(id, &key(0), reported_offsets(6), false, false),
            "well again"
        );
    }

    #[test]
    fn a_served_partition_moves_to_the_end() {
        let sessions = FetchSessions::new(10, 1);
        let id = created(
            &sessions,
            vec![partition_fetch(0, 0), partition_fetch(1, 0), partition_fetch(2, 0)],
            0,
        );
        sessions.update_partition(id, &key(0), reported_offsets(1), true, false);
        let plan = sessions.begin(request(id, 1), Vec::new(), &[], 0);
        let order = vec![partition_fetch(1, 0), partition_fetch(2, 0), partition_fetch(0, 0)];
        assert_eq!(plan, Ok(SessionPlan::Incremental { id, requested: order }));
    }

    #[test]
    fn epochs_must_be_consecutive_and_wrap_to_one() {
        let sessions = FetchSessions::new(10, 1);
        let id = created(&sessions, vec![partition_fetch(0, 0)], 0);
        let bad = sessions.begin(request(id, 2), Vec::new(), &[], 0);
        assert_eq!(bad, Err(ErrorCode::InvalidFetchSessionEpoch));
        let unknown = sessions.begin(request(id ^ 1, 1), Vec::new(), &[], 0);
        assert_eq!(unknown, Err(ErrorCode::FetchSessionIdNotFound));
        let by_id = SessionRequest { by_id: true, ..request(id, 1) };
        let mixed = sessions.begin(by_id, Vec::new(), &[], 0);
        assert_eq!(mixed, Err(ErrorCode::FetchSessionTopicIdError));
        assert!(sessions.begin(request(id, 1), Vec::new(), &[], 0).is_ok());
        assert_eq!(next_epoch(i32::MAX), 1);
    }

    #[test]
    fn a_closed_session_is_gone() {
        let sessions = FetchSessions::new(10, 1);
        let id = created(&sessions, vec![partition_fetch(0, 0)], 0);
        let full = sessions.begin(request(id, -1), vec![partition_fetch(0, 9)], &[], 0);
        assert_eq!(full, Ok(SessionPlan::Full { requested: vec![partition_fetch(0, 9)] }));
        assert_eq!(sessions.counts(), (0, 0));
    }

    #[test]
    fn partitions_are_bounded_over_all_sessions() {
        let sessions = FetchSessions::new(1000, 1);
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
    fn a_session_without_partitions_ends() {
        let sessions = FetchSessions::new(10, 1);
        let id = created(&sessions, vec![partition_fetch(0, 5)], 0);
        let ended = sessions.begin(request(id, 1), Vec::new(), &[key(0)], 0);
        assert_eq!(ended, Ok(SessionPlan::Full { requested: Vec::new() }));
        assert_eq!(sessions.counts(), (0, 0));
    }

    #[test]
    fn a_larger_session_evicts_an_old_smaller_one() {
        let sessions = FetchSessions::new(1, 1);
        let small = created(&sessions, vec![partition_fetch(0, 0)], 0);
        let later_ms = IDLE_BEFORE_EVICTION_MS + 1;
        // The small session is old, but still in use.
        assert!(sessions.begin(request(small, 1), Vec::new(), &[], later_ms).is_ok());
        let same_size = sessions.begin(request(0, 0), vec![partition_fetch(1, 0)], &[], later_ms);
        assert!(matches!(same_size, Ok(SessionPlan::Full { .. })));
        created(&sessions, vec![partition_fetch(1, 0), partition_fetch(2, 0)], later_ms);
        let gone = sessions.begin(request(small, 2), Vec::new(), &[], later_ms);
        assert_eq!(gone, Err(ErrorCode::FetchSessionIdNotFound));
    }

    #[test]
    fn the_cache_is_bounded_and_evicts_only_idle_sessions() {
        let sessions = FetchSessions::new(2, 1);
        let first = created(&sessions, vec![partition_fetch(0, 0)], 0);
        created(&sessions, vec![partition_fetch(0, 0)], 1);
        let declined = sessions.begin(request(0, 0), vec![partition_fetch(0, 0)], &[], 1000);
        assert!(matches!(declined, Ok(SessionPlan::Full { .. })));
        created(&sessions, vec![partition_fetch(0, 0)], IDLE_BEFORE_EVICTION_MS + 1);
        assert_eq!(sessions.counts().0, 2);
        let gone = sessions.begin(request(first, 1), Vec::new(), &[], 0);
        assert_eq!(gone, Err(ErrorCode::FetchSessionIdNotFound));
    }
}
