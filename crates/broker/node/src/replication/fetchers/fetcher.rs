//! Decides when this broker fetches from one other broker, and which partitions each fetch includes.
//!
//! A followed partition is *due* (the next fetch must include it), *outstanding* (the leader's session has its
//! position), or both if its position has changed. A partition in a response is no longer outstanding and is due again:
//! see [`crate::replication::replica_session`]. If a response is lost, all partitions are due for a new session.

use super::PartitionRef;
use super::request::{LocalIdentity, Topics, forgotten};
use super::response::PartitionResponse;
use super::sync_wait::SyncWait;
use crate::clients::fetch_session::{NO_SESSION, next_epoch};
use crate::events::NodeEvent;
use crate::outbox::Outbox;
use crate::partition::Busy;
use crate::peers::{OutboundRequest, PeerConnection, PeerRequest, RequestId};
use crate::replica_fetch;
use crate::replication::replication_throttle::ReplicationThrottle;
use crate::shell::Timer;
use headwater_metadata::config::BrokerConfig;
use headwater_protocol::messages::fetch::{FetchRequest, FetchResponse};
use headwater_replication::FollowerFetch;
use headwater_types::{BrokerId, Now, PartitionIndex, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A partition's backoff after its first error, in ms. It is short, because the usual cause is a leader change that one
/// of the two brokers has not seen yet.
const BACKOFF_MIN_MS: u64 = 20;

/// How long a leader must be unreachable before the outage is logged, in ms. This keeps the brief outage of a clean
/// restart out of the log.
const OUTAGE_LOGGED_MS: u64 = 1_000;

/// The minimum number of fetches that an idle follower sends per broker session timeout, so that its leader does not
/// remove it from the ISR for being silent.
const FETCHES_PER_SESSION_MIN: u64 = 3;

/// How long the fetcher waits before retrying a partition that another thread is using, in ms.
const BUSY_MS: u64 = 2;

/// A partition's backoff while the throttle allows no bytes, in ms.
const THROTTLED_MS: u64 = 50;

/// A failure is logged after this many consecutive errors, which take about ten seconds.
const ERRORS_LOGGED_AT: u32 = 15;

/// The minimum time that a fetch stays in flight before one with new partitions replaces it, in ms.
const IN_FLIGHT_MS_MIN: u64 = 20;

/// The bytes by which a response may exceed the requested maximum, because the leader returns the first batch whole.
const BATCH_BYTES_MAX: usize = 512 << 20;

/// The default time that a follower waits for a response beyond the fetch's maximum wait, in ms. A configured
/// `replica.socket.timeout.ms` replaces it, but cannot go below `RESPONSE_TIMEOUT_MS_MIN`.
const RESPONSE_TIMEOUT_MS: u64 = 10_000;
const RESPONSE_TIMEOUT_MS_MIN: u64 = 1_000;

/// A backoff: the number of consecutive errors, and the time until which no fetch is sent.
#[derive(Clone, Copy, Debug, Default)]
struct Backoff {
    errors: u32,
    until_ms: u64,
}

impl Backoff {
    fn begin(&mut self, max_ms: u64, now: Now) {
        let pause_ms = BACKOFF_MIN_MS.saturating_mul(1 << self.errors.min(16)).min(max_ms);
        self.errors = self.errors.saturating_add(1);
        self.until_ms = now.monotonic_ms.saturating_add(pause_ms);
    }
}

/// Tracks whether the leader is responding to fetches.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Reachability {
    #[default]
    Good,
    Failing {
        since_ms: u64,
    },
    /// The leader has been unreachable for long enough that the outage was logged.
    Lost,
}

struct FollowedPartition {
    partition: PartitionRef,
    backoff: Backoff,
    /// Whether this partition has not been part of any fetch yet.
    is_new: bool,
    /// Whether the records from this partition's last fetch count against the replication throttle.
    is_throttled: bool,
}

/// The positions that were sent to the leader and have no response yet.
type Positions = BTreeMap<TopicPartition, FollowerFetch>;

/// The follower's state of its fetch session with the leader.
#[derive(Default)]
struct Session {
    id: i32,
    /// The fetch session epoch of the next request.
    epoch: i32,
    outstanding: Positions,
    /// Partitions to remove from the leader's session.
    forgotten: Vec<TopicPartition>,
}

impl Session {
    fn forget(&mut self, id: &TopicPartition) {
        self.forgotten.extend(self.outstanding.remove(id).map(|_| *id));
    }
}

/// The state of one connection.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum RequestState {
    #[default]
    Idle,
    /// The request with this number is in flight.
    InFlight(u64),
    /// The response is being applied.
    Applying,
}

/// The partitions that this broker fetches from one leader.
#[derive(Default)]
pub(crate) struct Fetcher {
    followed: BTreeMap<TopicPartition, FollowedPartition>,
    due: BTreeSet<TopicPartition>,
    session: Session,
    records: RequestState,
    /// When the last fetch for records was sent.
    sent_ms: u64,
    /// Whether the last fetch replaced one that was in flight. A replacement is never replaced in turn; otherwise
    /// constantly adding partitions could keep any fetch from completing.
    has_replaced: bool,
    reports: RequestState,
    /// The positions sent in the in-flight report. A report is a Fetch request that only tells the leader this
    /// follower's positions.
    reported: Positions,
    last_number: u64,
    /// Partitions whose log position has changed for a reason other than a fetch response, usually because an fsync
    /// completed.
    changed: BTreeSet<TopicPartition>,
    /// Partitions whose records are committed without a sync.
    without_sync: BTreeSet<TopicPartition>,
    /// The backoff after the leader could not be reached.
    backoff: Backoff,
    reachability: Reachability,
    backoff_max_ms: u64,
    /// How long to wait for a response beyond the fetch's maximum wait time. See [`RESPONSE_TIMEOUT_MS`].
    response_timeout_ms: u64,
    pub sync_wait: SyncWait,
    /// The replication throttle, which all fetchers share.
    throttle: Arc<ReplicationThrottle>,
}

impl Fetcher {
    pub fn new(throttle: &Arc<ReplicationThrottle>, settings: &BrokerConfig) -> Self {
        Self {
            throttle: Arc::clone(throttle),
            backoff_max_ms: settings.replica_fetch_backoff_ms.max(BACKOFF_MIN_MS),
            response_timeout_ms: settings
                .replica_socket_timeout_set_ms
                .unwrap_or(RESPONSE_TIMEOUT_MS)
                .max(RESPONSE_TIMEOUT_MS_MIN),
            ..Self::default()
        }
    }

    /// Starts following a partition. If it is already followed, resets its backoff and includes it in the next fetch,
    /// as needed after a metadata change.
    pub fn add(&mut self, id: TopicPartition, partition: &PartitionRef) {
        if self.followed.is_empty() && self.reachability != Reachability::Lost {
            // The fetcher had no partitions, so its recorded connection failures are out of date. Forget them.
            self.reachability = Reachability::Good;
        }
        let is_new = !self.session.outstanding.contains_key(&id);
        let followed = FollowedPartition {
            partition: Arc::clone(partition),
            backoff: Backoff::default(),
            is_new,
            is_throttled: false,
        };
        self.followed.insert(id, followed);
        self.due.insert(id);
    }

    pub fn remove(&mut self, id: &TopicPartition) {
        self.followed.remove(id);
        self.without_sync.remove(id);
        self.session.forget(id);
    }

    /// Records whether a request reached the leader. Returns the event to log, if there is one.
    pub fn update_reachability(
        &mut self,
        leader: BrokerId,
        problem: Option<&String>,
        now: Now,
    ) -> Option<NodeEvent> {
        let Some(problem) = problem else {
            return (std::mem::take(&mut self.reachability) == Reachability::Lost)
                .then_some(NodeEvent::LeaderReached { leader });
        };
        match self.reachability {
            Reachability::Good => {
                self.reachability = Reachability::Failing { since_ms: now.monotonic_ms }
            }
            Reachability::Failing { since_ms }
                if now.monotonic_ms.saturating_sub(since_ms) >= OUTAGE_LOGGED_MS =>
            {
                self.reachability = Reachability::Lost;
                return Some(NodeEvent::LeaderUnreachable { leader, problem: problem.clone() });
            }
            Reachability::Failing { .. } | Reachability::Lost => {}
        }
        None
    }

    fn is_reachable(&self) -> bool {
        self.backoff.errors == 0
    }

    /// Whether all followed partitions had `durability=fsync` at their last fetch.
    pub fn syncs_everything(&self) -> bool {
        self.without_sync.is_empty()
    }

    pub fn mark_changed(&mut self, changed: &[TopicPartition]) {
        // While no fetch is in flight, the next one is the first request that can carry a position.
        let is_idle = self.records == RequestState::Idle;
        let marked = if is_idle { &mut self.due } else { &mut self.changed };
        marked.extend(changed.iter().filter(|id| self.followed.contains_key(id)));
    }

    /// Sends a fetch for records, unless one is in flight.
    pub fn fetch(
        &mut self,
        leader: BrokerId,
        me: &LocalIdentity,
        settings: &BrokerConfig,
        now: Now,
        out: &mut Outbox,
    ) {
        if self.records != RequestState::Idle {
            if self.records == RequestState::Applying
                || self.has_replaced
                || !self.lacks_new_partition(now, out)
            {
                return;
            }
            let due_ms = self.sent_ms.saturating_add(IN_FLIGHT_MS_MIN);
            if due_ms > now.monotonic_ms {
                return out.schedule(Timer::Replication(leader), Some(due_ms));
            }
            (self.records, self.has_replaced) = (RequestState::Idle, true);
            self.end_session();
        }
        if self.backoff.until_ms > now.monotonic_ms {
            return out.schedule(Timer::Replication(leader), Some(self.backoff.until_ms));
        }
        let (topics, resume_ms) = self.collect_due(settings, now, out);
        if self.session.outstanding.is_empty() {
            self.end_session();
            if resume_ms < u64::MAX {
                out.schedule(Timer::Replication(leader), Some(resume_ms));
            }
            return;
        }
        let resting_ms = resume_ms.saturating_sub(now.monotonic_ms);
        let limit_ms = i32::try_from(
            resting_ms.min(settings.broker_session_timeout_ms / FETCHES_PER_SESSION_MIN),
        );
        let wait_ms = settings.replica_fetch_wait_max_ms.min(limit_ms.unwrap_or(i32::MAX));
        let request = FetchRequest {
            session_id: self.session.id,
            session_epoch: self.session.epoch,
            forgotten_topics_data: forgotten(&std::mem::take(&mut self.session.forgotten)),
            ..topics.into_request(me, wait_ms, settings.replica_fetch_response_max_bytes.max(1))
        };
        self.sent_ms = now.monotonic_ms;
        self.records = self.send(leader, PeerConnection::Records, request, out);
    }

    /// Collects the due partitions that can be fetched now. Also returns the earliest time at which a skipped partition
    /// can be fetched.
    fn collect_due(
        &mut self,
        settings: &BrokerConfig,
        now: Now,
        out: &mut Outbox,
    ) -> (Topics, u64) {
        let (mut topics, mut resume_ms) = (Topics::default(), u64::MAX);
        let allowance = self.throttle.allowance(settings.follower_replication_throttled_rate, now);
        let mut allowance = allowance.map(|bytes| i32::try_from(bytes).unwrap_or(i32::MAX));
        self.due.extend(std::mem::take(&mut self.changed));
        if self.is_report_late(now) {
            self.due.extend(self.reported.keys());
        }
        self.due.retain(|id| {
            let Some(followed) = self.followed.get_mut(id) else { return false };
            if followed.backoff.until_ms > now.monotonic_ms {
                resume_ms = resume_ms.min(followed.backoff.until_ms);
                return true;
            }
            match followed.partition.next_fetch(now, out) {
                Ok(Some(next)) if next.is_throttled && allowance == Some(0) => {
                    followed.is_new = false;
                    followed.backoff.until_ms = now.monotonic_ms.saturating_add(THROTTLED_MS);
                    resume_ms = resume_ms.min(followed.backoff.until_ms);
                }
                Ok(Some(next)) => {
                    followed.is_new = false;
                    followed.is_throttled = next.is_throttled && allowance.is_some();
                    let mut bytes_max = settings.replica_fetch_max_bytes.max(1);
                    if let Some(left) = allowance.as_mut().filter(|_| next.is_throttled) {
                        bytes_max = bytes_max.min(*left);
                        *left -= bytes_max;
                    }
                    match next.fetch.log.syncs {
                        true => self.without_sync.remove(id),
                        false => self.without_sync.insert(*id),
                    };
                    topics.push(*id, &next, bytes_max);
                    self.session.outstanding.insert(*id, next.fetch);
                    return false;
                }
                Ok(None) => self.session.forget(id),
                Err(Busy) => resume_ms = resume_ms.min(now.monotonic_ms.saturating_add(BUSY_MS)),
            }
            true
        });
        (topics, resume_ms)
    }

    /// Whether the separate request that reports this follower's log positions has been in flight for as long as a
    /// whole fetch. Its connection is often idle, and may have died silently. If the report is late, the next fetch
    /// repeats those positions, because producers wait for them.
    fn is_report_late(&self, now: Now) -> bool {
        let was_held = now.monotonic_ms.saturating_sub(self.sent_ms) >= IN_FLIGHT_MS_MIN;
        matches!(self.reports, RequestState::InFlight(number) if was_held || number < self.last_number)
    }

    /// Whether a newly followed partition may be missing from the in-flight fetch. As a side effect, starts opening the
    /// logs of such partitions.
    fn lacks_new_partition(&self, now: Now, out: &mut Outbox) -> bool {
        let due = self.due.iter().filter_map(|id| self.followed.get(id));
        let new = due.filter(|followed| followed.is_new);
        new.filter(|new| !matches!(new.partition.next_fetch(now, out), Ok(None))).count() > 0
    }

    fn end_session(&mut self) {
        self.due.extend(std::mem::take(&mut self.session).outstanding.into_keys());
    }

    /// Reports this follower's changed log positions to the leader, unless a report is in flight or the next fetch will
    /// carry them. `now` is `None` after an fsync, because disk completions carry no time.
    pub fn report(
        &mut self,
        leader: BrokerId,
        me: &LocalIdentity,
        now: Option<Now>,
        out: &mut Outbox,
    ) {
        if self.reports != RequestState::Idle
            || self.records == RequestState::Idle
            || !self.is_reachable()
        {
            return;
        }
        let mut topics = Topics::default();
        self.changed.retain(|id| {
            match self.followed.get(id).map(|followed| followed.partition.position_report()) {
                Some(Ok(Some(next))) => {
                    topics.push(*id, &next, 0);
                    self.reported.insert(*id, next.fetch);
                }
                Some(Ok(None)) => drop(self.due.insert(*id)),
                Some(Err(Busy)) => return true,
                None => {}
            }
            false
        });
        if !self.reported.is_empty() {
            let request = topics.into_request(me, 0, 0);
            self.reports = self.send(leader, PeerConnection::Reports, request, out);
        } else if !self.changed.is_empty() {
            // Only partitions that another thread has locked are left. Retry soon, because a producer may be waiting
            // for them.
            let at_ms = now.map(|now| now.monotonic_ms.saturating_add(BUSY_MS));
            out.schedule(Timer::Replication(leader), at_ms);
        }
    }

    fn send(
        &mut self,
        broker: BrokerId,
        connection: PeerConnection,
        mut request: FetchRequest,
        out: &mut Outbox,
    ) -> RequestState {
        self.last_number = self.last_number.wrapping_add(1);
        let number = self.last_number;
        replica_fetch::set_number(&mut request, number);
        let wait_ms = u64::try_from(request.max_wait_ms).unwrap_or(0);
        let timeout_ms = wait_ms.saturating_add(self.response_timeout_ms);
        let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0);
        out.send(OutboundRequest {
            id: RequestId { broker, connection, number },
            timeout_ms,
            response_bytes_max: bytes_max.saturating_add(BATCH_BYTES_MAX),
            body: PeerRequest::Fetch(request),
        });
        RequestState::InFlight(number)
    }

    fn request_state(&mut self, connection: PeerConnection) -> &mut RequestState {
        match connection {
            PeerConnection::Records => &mut self.records,
            _ => &mut self.reports,
        }
    }

    /// Whether the fetcher still expects the response to a request.
    pub fn awaits(&mut self, connection: PeerConnection, number: u64) -> bool {
        *self.request_state(connection) == RequestState::InFlight(number)
    }

    /// Accepts a response, or `None` if it was lost. Returns the parts to apply. No other request is sent on the
    /// connection until [`Fetcher::end_response`].
    pub fn begin_response(
        &mut self,
        connection: PeerConnection,
        response: Option<FetchResponse>,
        now: Now,
    ) -> Vec<PartitionResponse> {
        *self.request_state(connection) = RequestState::Applying;
        match response {
            Some(_) => self.backoff = Backoff::default(),
            None => self.backoff.begin(self.backoff_max_ms, now),
        }
        let response = response.unwrap_or_default();
        let positions = match connection {
            PeerConnection::Records => &mut self.session.outstanding,
            _ => &mut self.reported,
        };
        let mut partition_responses = Vec::new();
        for topic in response.responses {
            for data in topic.partitions {
                let partition = PartitionIndex(data.partition_index);
                let id = TopicPartition { topic: topic.topic_id, partition };
                // If the response lists a partition more than once, use only the first entry.
                if let Some((fetch, followed)) = positions.remove(&id).zip(self.followed.get(&id)) {
                    if let Some(records) = data.records.as_ref().filter(|_| followed.is_throttled) {
                        self.throttle.take(records.length());
                    }
                    let partition = Arc::clone(&followed.partition);
                    partition_responses.push(PartitionResponse { partition, fetch, data });
                }
            }
        }
        match connection {
            PeerConnection::Records if response.session_id == NO_SESSION => self.end_session(),
            PeerConnection::Records => {
                self.session.id = response.session_id;
                self.session.epoch = next_epoch(self.session.epoch);
            }
            // The next fetch repeats the reported positions that got no response, because the leader may not have
            // received them.
            _ => {
                self.due.extend(std::mem::take(&mut self.reported).into_keys());
            }
        }
        partition_responses
    }

    /// Records that a partition's response was applied.
    pub fn record_success(&mut self, connection: PeerConnection, id: TopicPartition) {
        if let (PeerConnection::Records, Some(followed)) = (connection, self.followed.get_mut(&id))
        {
            followed.backoff = Backoff::default();
            self.due.insert(id);
        }
    }

    /// Records that a partition's response was an error, or could not be applied. Returns whether to log the failure.
    pub fn record_failure(&mut self, id: TopicPartition, now: Now) -> bool {
        let Some(followed) = self.followed.get_mut(&id) else { return false };
        followed.backoff.begin(self.backoff_max_ms, now);
        self.due.insert(id);
        followed.backoff.errors == ERRORS_LOGGED_AT
    }

    /// Frees the connection after the whole response was applied.
    pub fn end_response(&mut self, connection: PeerConnection) {
        *self.request_state(connection) = RequestState::Idle;
        self.has_replaced &= connection != PeerConnection::Records;
    }
}
