//! Writes the commit or abort markers of transactions to their partitions, and notifies the coordinator when all
//! markers are committed.
//!
//! One request is in flight to each other broker at a time. The next one carries all markers that have become due
//! meanwhile. Nothing here is durable: a new coordinator requests the markers again.

use super::RESPONSE_BYTES_MAX;
use crate::coordinators::{HostedMachine, OFFSETS_TOPIC};
use crate::error::code_of;
use crate::events::NodeEvent;
use crate::node::{Node, View};
use crate::outbox::Outbox;
use crate::partition::{Partition, PendingAppend};
use crate::peers::{InFlight, OutboundRequest, PeerConnection, PeerRequest, RequestId};
use crate::replication::mirrors::read_only;
use crate::shell::Timer;
use headwater_log::TransactionEnd;
use headwater_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use headwater_protocol::records::EndTransactionMarker;
use headwater_protocol::wire::Str;
use headwater_transaction::{Decision, Markers, Notification, Protocol, Transactions};
use headwater_types::{BrokerId, ErrorCode, LeaderEpoch, Now, PartitionIndex, ProducerId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The backoff before a failed write of a transaction marker is retried, in ms.
const RETRY_MS: u64 = 50;

/// How long a transaction's markers may keep failing before the broker warns, in ms.
const STUCK_AFTER_MS: u64 = 15_000;

/// The retry backoff after `STUCK_AFTER_MS`, in ms.
const STUCK_RETRY_MS: u64 = 1_000;

/// The timeout of a WriteTxnMarkers request, in ms. The receiving broker waits up to 5 s for the markers to commit. If
/// it must open a log first, the request may time out and be retried.
const RESPONSE_TIMEOUT_MS: u64 = 10_000;

/// The maximum number of partitions in one request.
const REQUEST_PARTITIONS_MAX: usize = 10_000;

/// Appends a transaction marker to a partition that this broker leads. For `__consumer_offsets`, also notifies the
/// group coordinator.
///
/// # Errors
/// The marker could not be appended.
pub(crate) fn write_marker(
    node: &Node,
    partition: &Arc<Partition>,
    end: TransactionEnd,
    now: Now,
    out: &mut Outbox,
) -> Result<PendingAppend, ErrorCode> {
    if &**partition.name() != OFFSETS_TOPIC {
        return partition
            .append_marker(LeaderEpoch::NONE, end, now, out)
            .map_err(|error| code_of(&error));
    }
    let groups = node
        .groups
        .coordinator
        .hosted(partition.id().partition.0)
        .or(Err(ErrorCode::NotLeaderOrFollower))?;
    groups.end_transaction(end, now, out)
}

/// The transaction markers waiting to be written for this broker's transaction coordinators.
#[derive(Default)]
pub(crate) struct MarkerQueue {
    /// New jobs for the next poll. A coordinator adds them while it holds its own lock, so no other lock may be taken
    /// while this lock is held.
    added: Mutex<Vec<Job>>,
    /// The jobs in progress. Take this lock before any coordinator or partition lock.
    state: Mutex<State>,
    /// Set when a thread cannot poll because `state` is locked. The lock's holder must then schedule another poll.
    needs_poll: AtomicBool,
    /// Whether the last poll has left a request in flight.
    has_in_flight: AtomicBool,
}

#[derive(Default)]
struct State {
    /// The jobs by producer id, because a WriteTxnMarkers response identifies a marker only by that id.
    jobs: BTreeMap<ProducerId, Job>,
    in_flight: InFlight<()>,
    /// When the next retry is scheduled.
    retry_ms: Option<u64>,
}

/// The markers of one transaction.
struct Job {
    /// The coordinator's partition of `__transaction_state`.
    coordinator: i32,
    /// The leader epoch of the coordinator's `__transaction_state` partition.
    coordinator_epoch: LeaderEpoch,
    decision: Decision,
    /// The partitions whose marker is not committed yet.
    remaining: BTreeMap<(Str, i32), Stage>,
    /// The time of the first failed attempt, if any.
    failing_since_ms: Option<u64>,
    /// Whether a warning about this job's failures has already been logged.
    is_reported: bool,
    /// Whether a marker was abandoned because its partition kept rejecting the producer epoch as stale.
    is_stale: bool,
    /// The job is skipped until this time, because all of its remaining markers are backing off before a retry.
    backoff_until_ms: u64,
    /// How many of this job's markers were for a leaderless partition when the job was last advanced.
    leaderless: u64,
}

enum Stage {
    /// The marker is to be written, but not before this time.
    Due(u64),
    /// The marker is in an in-flight WriteTxnMarkers request to the given broker.
    Sent(BrokerId),
    /// The marker was appended to a local log.
    Written(Arc<Partition>, PendingAppend),
}

impl MarkerQueue {
    /// Queues the transaction markers for a commit or abort decision, once that decision is committed in the
    /// transaction log.
    pub fn add(&self, from: &HostedMachine<Transactions>, markers: Markers, out: &mut Outbox) {
        let Markers { decision, partitions } = markers;
        let left = partitions.iter().flat_map(|(topic, indexes)| {
            indexes.iter().map(|index| ((topic.clone(), *index), Stage::Due(0)))
        });
        let (coordinator, coordinator_epoch) = (from.index(), from.epoch());
        let left = left.collect();
        let added = &mut *self.added.lock();
        // Schedule a poll only for the first added job, because one poll handles them all.
        if added.is_empty() {
            out.schedule(Timer::Markers, None);
        }
        added.push(Job {
            coordinator,
            coordinator_epoch,
            decision,
            remaining: left,
            failing_since_ms: None,
            is_reported: false,
            is_stale: false,
            backoff_until_ms: 0,
            leaderless: 0,
        });
    }

    /// Advances each pending transaction marker write as far as possible. Only one thread polls at a time. A second
    /// caller requests another poll and returns instead of waiting, because the first may be blocked on a stalled disk.
    pub fn poll(&self, node: &Node, now: Now, out: &mut Outbox) {
        self.needs_poll.store(true, Ordering::SeqCst);
        let Some(mut state) = self.state.try_lock() else { return };
        self.needs_poll.store(false, Ordering::SeqCst);
        self.advance_all(&mut state, node, now, out);
        drop(state);
        std::sync::atomic::fence(Ordering::SeqCst);
        if self.needs_poll.load(Ordering::SeqCst) {
            out.schedule(Timer::Markers, None);
        }
    }

    /// Schedules a poll if a WriteTxnMarkers request is in flight, because its transaction markers may have to be
    /// resent to a new leader.
    pub fn handle_leader_changes(&self, out: &mut Outbox) {
        if self.has_in_flight.load(Ordering::SeqCst) {
            out.schedule(Timer::Markers, None);
        }
    }

    fn advance_all(&self, state: &mut State, node: &Node, now: Now, out: &mut Outbox) {
        let State { jobs, in_flight, retry_ms } = state;
        let added = std::mem::take(&mut *self.added.lock());
        jobs.extend(added.into_iter().map(|job| (job.decision.producer.id, job)));
        // Read the metadata view after taking the new jobs, so that the view includes every topic that those jobs name.
        let view = &node.view();
        let mut round =
            Round { node, view, now, out, in_flight, requests: BTreeMap::new(), retry_ms: None };
        jobs.retain(|_, job| round.advance(job));
        let Round { requests, retry_ms: next_ms, .. } = round;
        let leaderless = jobs.values().map(|job| job.leaderless).sum();
        node.transactions.counters.leaderless_markers.store(leaderless, Ordering::Relaxed);
        for (broker, Outgoing { markers, .. }) in requests {
            let request = WriteTxnMarkersRequest { markers, ..Default::default() };
            out.send(OutboundRequest {
                id: in_flight.start((broker, PeerConnection::Markers), ()),
                timeout_ms: RESPONSE_TIMEOUT_MS,
                response_bytes_max: RESPONSE_BYTES_MAX,
                body: PeerRequest::WriteTxnMarkers(request),
            });
        }
        self.has_in_flight.store(!in_flight.is_empty(), Ordering::SeqCst);
        retry_ms.take_if(|at_ms| *at_ms <= now.monotonic_ms);
        if next_ms.is_some_and(|next_ms| retry_ms.is_none_or(|at_ms| at_ms > next_ms)) {
            *retry_ms = next_ms;
            out.schedule(Timer::Markers, next_ms);
        }
    }

    /// Handles another broker's WriteTxnMarkers response. `response` is `None` if that broker cannot be reached.
    pub fn handle_response(
        &self,
        node: &Node,
        id: RequestId,
        response: Option<WriteTxnMarkersResponse>,
        now: Now,
        out: &mut Outbox,
    ) {
        out.schedule(Timer::Markers, None);
        let State { jobs, in_flight, .. } = &mut *self.state.lock();
        if in_flight.complete(id).is_none() {
            return;
        }
        let mut errors = BTreeMap::new();
        for marker in response.unwrap_or_default().markers {
            for topic in marker.topics {
                for result in topic.partitions {
                    let error = ErrorCode::from_code(result.error_code)
                        .unwrap_or(ErrorCode::UnknownServerError);
                    errors.insert(
                        (marker.producer_id, (topic.name.clone(), result.partition_index)),
                        error,
                    );
                }
            }
        }
        for (producer, job) in jobs {
            let sent = job
                .remaining
                .iter()
                .filter(|(_, stage)| matches!(stage, Stage::Sent(to) if *to == id.broker));
            for key in sent.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
                let error = errors.get(&(producer.0, key.clone())).copied();
                job.handle_result(node, key, error.unwrap_or(ErrorCode::NetworkException), now);
            }
        }
    }
}

impl Job {
    /// Handles a failed attempt to write a transaction marker. Returns when to retry, or `None` if the partition can
    /// never accept the marker.
    ///
    /// Even epoch errors are retried, because a deposed coordinator stops once it sees the new metadata. A persistent
    /// INVALID_PRODUCER_EPOCH means that a log repair removed this coordinator's newer records, so no retry can
    /// succeed. The marker is then abandoned, to unblock the transactional id.
    fn handle_failure(
        &mut self,
        node: &Node,
        (topic, partition): &(Str, i32),
        error: ErrorCode,
        now: Now,
    ) -> Option<Stage> {
        let since_ms = *self.failing_since_ms.get_or_insert(now.monotonic_ms);
        let is_stuck = now.monotonic_ms.saturating_sub(since_ms) >= STUCK_AFTER_MS;
        let is_skipped = match error {
            ErrorCode::UnsupportedVersion | ErrorCode::UnsupportedForMessageFormat => true,
            ErrorCode::InvalidProducerEpoch => is_stuck,
            _ => false,
        };
        self.is_stale |= is_skipped && error == ErrorCode::InvalidProducerEpoch;
        if is_skipped || is_stuck && !std::mem::replace(&mut self.is_reported, true) {
            let (id, topic, partition) =
                (self.decision.id.clone(), Str::from(&**topic), PartitionIndex(*partition));
            node.events().record(NodeEvent::MarkerNotWritten { id, topic, partition, error });
        }
        let pause_ms = if is_stuck { STUCK_RETRY_MS } else { RETRY_MS };
        (!is_skipped).then(|| Stage::Due(now.monotonic_ms.saturating_add(pause_ms)))
    }

    /// Applies the result of an attempt to write one partition's transaction marker.
    fn handle_result(&mut self, node: &Node, key: (Str, i32), error: ErrorCode, now: Now) {
        let next = if error == ErrorCode::None {
            None
        } else {
            self.handle_failure(node, &key, error, now)
        };
        match next {
            Some(stage) => self.remaining.insert(key, stage),
            None => self.remaining.remove(&key),
        };
    }
}

/// One pass over all transactions whose markers are being written.
struct Round<'a> {
    node: &'a Node,
    view: &'a View,
    now: Now,
    out: &'a mut Outbox,
    in_flight: &'a InFlight<()>,
    requests: BTreeMap<BrokerId, Outgoing>,
    /// The time of the earliest retry.
    retry_ms: Option<u64>,
}

/// The next request to one broker.
#[derive(Default)]
struct Outgoing {
    markers: Vec<WritableTxnMarker>,
    partitions: usize,
}

impl Round<'_> {
    /// Returns whether the job has work left.
    fn advance(&mut self, job: &mut Job) -> bool {
        if job.backoff_until_ms > self.now.monotonic_ms {
            self.retry_ms = self.retry_ms.into_iter().chain([job.backoff_until_ms]).min();
            return true;
        }
        let hosted = self.node.transactions.coordinator.hosted(job.coordinator).ok();
        let Some(hosted) = hosted.filter(|hosted| hosted.epoch() == job.coordinator_epoch) else {
            return false;
        };
        let Job { decision, coordinator_epoch, remaining: left, leaderless, .. } = job;
        *leaderless = 0;
        let end = TransactionEnd {
            producer: decision.producer.id,
            epoch: decision.producer.epoch,
            marker: EndTransactionMarker {
                commit: decision.commit,
                coordinator_epoch: coordinator_epoch.0,
            },
            raises_epoch: decision.protocol == Protocol::Second,
        };
        let mut failed = Vec::new();
        left.retain(|key, stage| {
            let is_done = self.step(key, stage, end, leaderless);
            failed.extend(is_done.err().map(|error| (key.clone(), error)));
            is_done != Ok(true)
        });
        for (key, error) in failed {
            job.handle_result(self.node, key, error, self.now);
        }
        let Job { decision, remaining: left, backoff_until_ms: rests_until_ms, is_stale, .. } = job;
        let retries = left.values().filter_map(|stage| match stage {
            Stage::Due(at_ms) => Some(*at_ms).filter(|at_ms| *at_ms > self.now.monotonic_ms),
            Stage::Sent(..) | Stage::Written(..) => None,
        });
        if retries.clone().count() == left.len() {
            *rests_until_ms = retries.clone().min().unwrap_or(0);
        }
        self.retry_ms = retries.chain(self.retry_ms).min();
        if left.is_empty() {
            let counters = &self.node.transactions.counters;
            let timer = if decision.commit { &counters.commits } else { &counters.aborts };
            timer.add(
                u64::try_from(self.now.wall_ms.saturating_sub(decision.decided_ms)).unwrap_or(0),
            );
            let news =
                if *is_stale { Notification::MarkersStale } else { Notification::MarkersWritten };
            hosted.notify(&[news(decision.clone())], self.out);
        }
        !left.is_empty()
    }

    /// Takes the next step in writing one partition's transaction marker. Returns `true` if the marker is committed or
    /// no longer needed.
    fn step(
        &mut self,
        key: &(Str, i32),
        stage: &mut Stage,
        end: TransactionEnd,
        leaderless: &mut u64,
    ) -> Result<bool, ErrorCode> {
        let topic = self.view.image.topic_named(&key.0);
        let found = topic
            .and_then(|topic| Some((topic.id, topic.partition(PartitionIndex(key.1))?.leader)));
        // A deleted partition needs no marker, so count it as done.
        let Some((topic, leader)) = found else { return Ok(true) };
        // A mirror's read-only copy needs no marker, because it has accepted none of the transaction's records.
        if read_only(&self.view.image, &key.0).is_some() {
            return Ok(true);
        }
        *leaderless += u64::from(leader.is_none());
        match stage {
            Stage::Written(partition, pending_append) => {
                return partition.watch_marker(*pending_append).map_err(|error| code_of(&error));
            }
            // Wait for the response only while `broker` is still the leader, because a deposed leader may never
            // respond.
            Stage::Sent(broker) if leader == Some(*broker) => return Ok(false),
            Stage::Due(at_ms) if *at_ms > self.now.monotonic_ms => return Ok(false),
            Stage::Sent(..) | Stage::Due(_) => {}
        }
        let leader = leader.ok_or(ErrorCode::LeaderNotAvailable)?;
        if leader != self.node.me() {
            *stage = self.send(leader, key, end).unwrap_or(Stage::Due(0));
            return Ok(false);
        }
        let partition = self.view.partition(topic, key.1).ok_or(ErrorCode::NotLeaderOrFollower)?;
        if partition.needs_opening() {
            partition.open_in_background(self.now, self.out);
        }
        let pending_append = write_marker(self.node, partition, end, self.now, self.out)?;
        *stage = Stage::Written(Arc::clone(partition), pending_append);
        partition.watch_marker(pending_append).map_err(|error| code_of(&error))
    }

    /// Adds a transaction marker to the next request to `broker`, and returns the marker's new stage. Returns `None` if
    /// that request is full or an earlier one is still in flight.
    fn send(
        &mut self,
        broker: BrokerId,
        (topic, index): &(Str, i32),
        end: TransactionEnd,
    ) -> Option<Stage> {
        if self.in_flight.is_busy((broker, PeerConnection::Markers)) {
            return None;
        }
        let request = self.requests.entry(broker).or_default();
        if request.partitions == REQUEST_PARTITIONS_MAX {
            return None;
        }
        request.partitions += 1;
        if request.markers.last().is_none_or(|last| last.producer_id != end.producer.0) {
            let protocol = if end.raises_epoch { Protocol::Second } else { Protocol::First };
            request.markers.push(WritableTxnMarker {
                producer_id: end.producer.0,
                producer_epoch: end.epoch.0,
                transaction_result: end.marker.commit,
                coordinator_epoch: end.marker.coordinator_epoch,
                transaction_version: protocol.version(),
                ..Default::default()
            });
        }
        let topics = &mut request.markers.last_mut()?.topics;
        if topics.last().is_none_or(|last| last.name != *topic) {
            topics.push(WritableTxnMarkerTopic { name: topic.clone(), ..Default::default() });
        }
        topics.last_mut()?.partition_indexes.push(*index);
        Some(Stage::Sent(broker))
    }
}
