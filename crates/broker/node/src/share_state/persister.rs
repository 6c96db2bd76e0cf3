//! Sends each share state operation to its share coordinator, and returns the result to the caller.

use super::queue::{PendingOp, Queue};
use super::{PollTimer, RESPONSE_BYTES_MAX, StateCallback, schedule_poll_now, wire};
use crate::coordinators::{HostedMachine, internal_topic, partition_in, partition_of};
use crate::node::{Node, View};
use crate::outbox::Outbox;
use crate::peers::{OutboundRequest, PeerConnection, PeerResponse, RequestId};
use crate::transactions::Timed;
use headwater_metadata::command::{Command, CreateTopics};
use headwater_share::{ShareKey, ShareStates, StateClusterView, StateOp, StateResult};
use headwater_types::topics::SHARE_STATE_TOPIC;
use headwater_types::{BrokerId, ErrorCode, Now, PartitionIndex, Ticket, WorkerId};
use parking_lot::Mutex;
use std::sync::Arc;

/// The minimum time between two requests to create `__share_group_state`, in ms.
const CREATE_EVERY_MS: u64 = 1_000;

/// The number of connections to each other broker. A group always uses the same one.
const CONNECTIONS: u8 = 8;

const NOT_AVAILABLE: StateResult = Err(ErrorCode::CoordinatorNotAvailable);

/// Sends this broker's share state operations to the share coordinators.
#[derive(Default)]
pub(crate) struct Persister(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    queue: Queue,
    timer: PollTimer,
    /// When the creation of `__share_group_state` may be requested again.
    create_from_ms: u64,
    writes: Timed,
    failed_writes: u64,
}

/// Where a key's coordinator runs.
enum Route {
    Local(Arc<HostedMachine<ShareStates>>),
    Remote(BrokerId),
    Unknown,
}

/// The context for one pass over the persister's queue.
struct Round<'a> {
    node: &'a Node,
    view: Arc<View>,
    /// Whether this broker's metadata has stopped updating. If so, the coordinator may have moved without this broker
    /// knowing.
    is_metadata_stuck: bool,
    now: Now,
    /// The callbacks to run when no lock is held.
    completed: Vec<(StateCallback, StateResult)>,
}

impl Persister {
    /// Queues an operation for its share coordinator. The caller may hold any lock. `done` is called exactly once,
    /// later, with no lock held.
    ///
    /// The persister creates the topic, finds the coordinator, and retries for `share.coordinator.write.timeout.ms`.
    /// After that, or after an unexpected error, the result is COORDINATOR_NOT_AVAILABLE. The operation may still take
    /// effect.
    pub fn submit(&self, key: ShareKey, op: StateOp, out: &mut Outbox, done: StateCallback) {
        self.add(PendingOp::new(key, op, done, false), out);
    }

    pub(super) fn add(&self, pending: PendingOp, out: &mut Outbox) {
        if self.0.lock().queue.add(pending) {
            schedule_poll_now(out);
        }
    }

    /// Retries waiting operations at once, because the topic was created or one of its leaders has changed.
    pub fn coordinators_changed(&self, out: &mut Outbox) {
        let queue = &mut self.0.lock().queue;
        if !queue.is_empty() {
            queue.reroute();
            schedule_poll_now(out);
        }
    }

    /// Returns the timing metrics of this broker's share state writes, and the number of failed writes.
    pub(super) fn writes(&self) -> (Timed, u64) {
        let inner = self.0.lock();
        (inner.writes, inner.failed_writes)
    }

    /// Collects the local coordinators' responses, fails expired operations, and sends the ready ones.
    pub fn poll(&self, node: &Node, now: Now, out: &mut Outbox) {
        self.run_round(Round::new(node, now), out);
    }

    /// Handles a remote share coordinator's response, or the failure to reach it.
    pub fn handle_response(
        &self,
        node: &Node,
        request: RequestId,
        response: Option<PeerResponse>,
        now: Now,
        out: &mut Outbox,
    ) {
        let results = response.as_ref().map(wire::results).unwrap_or_default();
        let mut round = Round::new(node, now);
        let mut inner = self.0.lock();
        let mut sent = inner.queue.take_sent(request);
        for (partition, result) in results {
            if let Some(id) = sent.remove(&partition) {
                inner.handle_result(id, result, &mut round);
            }
        }
        for id in sent.into_values() {
            inner.handle_result(id, NOT_AVAILABLE, &mut round);
        }
        drop(inner);
        self.run_round(round, out);
    }

    fn run_round(&self, mut round: Round<'_>, out: &mut Outbox) {
        let (node, now) = (round.node, round.now);
        let timeout_ms = round.view.settings.share_write_timeout_ms;
        let local = self.0.lock().route(&mut round, out);
        let mut responses = node.shares.coordinator.take_responses();
        for (hosted, ticket, request) in local {
            let response = hosted.handle_internal_request(node, ticket, request, now, out);
            responses.extend(response.map(|response| (ticket, response)));
        }
        let mut inner = self.0.lock();
        for (ticket, result) in responses {
            inner.handle_result(id_of(ticket), result, &mut round);
        }
        for pending in inner.queue.take_failed(now.monotonic_ms, timeout_ms) {
            inner.complete(pending, NOT_AVAILABLE, &mut round);
        }
        for (id, body) in inner.queue.take_requests() {
            let response_bytes_max = RESPONSE_BYTES_MAX;
            out.send(OutboundRequest { id, timeout_ms, response_bytes_max, body });
        }
        let next_ms = inner.queue.next_ms(timeout_ms);
        inner.timer.set(next_ms, now, out);
        drop(inner);
        for (done, result) in round.completed {
            done(node, result, now, out);
        }
    }
}

/// A request for a share coordinator on this broker.
type LocalRequest = (Arc<HostedMachine<ShareStates>>, Ticket, (ShareKey, StateOp));

impl Inner {
    /// Queues each ready operation on a connection to its share coordinator. Returns the operations whose coordinator
    /// is this broker.
    fn route(&mut self, round: &mut Round<'_>, out: &mut Outbox) -> Vec<LocalRequest> {
        let mut local = Vec::new();
        for id in self.queue.take_ready(round.now.monotonic_ms) {
            let Some(pending) = self.queue.get(id) else { continue };
            match round.route(&pending.key) {
                Route::Local(hosted) => {
                    local.push((hosted, ticket_of(id), (pending.key.clone(), pending.op.clone())));
                }
                _ if pending.is_from_peer => {
                    self.handle_result(id, Err(ErrorCode::NotCoordinator), round)
                }
                Route::Remote(broker) => {
                    let index = partition_of(&pending.key.group, CONNECTIONS.into());
                    let connection = PeerConnection::ShareState(u8::try_from(index).unwrap_or(0));
                    self.queue.enqueue((broker, connection), id);
                }
                Route::Unknown => {
                    self.create_topic(round, out);
                    self.queue.pause(id, round.now.monotonic_ms);
                }
            }
        }
        local
    }

    fn create_topic(&mut self, round: &Round<'_>, out: &mut Outbox) {
        let (image, now_ms) = (&round.view.image, round.now.monotonic_ms);
        if now_ms >= self.create_from_ms
            && image.topic_named(SHARE_STATE_TOPIC).is_none()
            && let Some(topic) = internal_topic(SHARE_STATE_TOPIC, round.node.server(), image)
        {
            self.create_from_ms = now_ms.saturating_add(CREATE_EVERY_MS);
            let create = CreateTopics { topics: vec![topic], validate_only: false };
            out.submit(Command::CreateTopics(create), None);
        }
    }

    /// Handles the result of one attempt: retries the operation or completes it.
    fn handle_result(&mut self, id: u64, mut result: StateResult, round: &mut Round<'_>) {
        let Some(pending) = self.queue.get(id) else { return };
        if let (StateOp::Read(epoch), Ok(Some(state))) = (&pending.op, &mut result) {
            // Use the request's leader epoch, because the ReadShareGroupState response does not include one.
            state.leader_epoch = state.leader_epoch.max(*epoch);
        }
        if let Some(error) = result.as_ref().err().copied().filter(|_| !pending.is_from_peer) {
            match error {
                ErrorCode::FencedLeaderEpoch
                | ErrorCode::FencedStateEpoch
                | ErrorCode::InvalidRequest
                | ErrorCode::PolicyViolation => {}
                // Fail if this broker does not know the partition either. Otherwise retry, because the coordinator's
                // metadata lags.
                ErrorCode::UnknownTopicOrPartition
                    if !round.view.has_partition(pending.key.partition) => {}
                // The coordinator cannot read its log. Fail a request for the state summary at once, so that an
                // operator sees the cause. Retry other operations, because a new leader may be able to read the log.
                ErrorCode::CorruptMessage if matches!(pending.op, StateOp::Summary) => {}
                ErrorCode::UnknownTopicOrPartition
                | ErrorCode::CorruptMessage
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator
                | ErrorCode::NotEnoughReplicas => {
                    return self.queue.pause(id, round.now.monotonic_ms);
                }
                _ => result = NOT_AVAILABLE,
            }
        }
        if let Some(pending) = self.queue.remove(id) {
            self.complete(pending, result, round);
        }
    }

    fn complete(&mut self, pending: PendingOp, result: StateResult, round: &mut Round<'_>) {
        if matches!(pending.op, StateOp::Write(_)) && !pending.is_from_peer {
            let now_ms = round.now.monotonic_ms;
            self.writes.count += 1;
            self.writes.sum_ms += now_ms.saturating_sub(pending.since_ms.unwrap_or(now_ms));
            self.failed_writes += u64::from(result.is_err());
        }
        round.completed.push((pending.done, result));
    }
}

impl<'a> Round<'a> {
    fn new(node: &'a Node, now: Now) -> Self {
        let is_left_behind = node.is_metadata_stuck();
        Self {
            node,
            view: node.view(),
            is_metadata_stuck: is_left_behind,
            now,
            completed: Vec::new(),
        }
    }

    fn route(&self, key: &ShareKey) -> Route {
        let image = &self.view.image;
        let index = partition_in(image, SHARE_STATE_TOPIC, &key.to_string());
        let topic = image.topic_named(SHARE_STATE_TOPIC);
        match topic.and_then(|topic| topic.partition(PartitionIndex(index))?.leader) {
            Some(leader) if leader != self.node.me() => Route::Remote(leader),
            Some(_) if !self.is_metadata_stuck => {
                self.node.shares.coordinator.hosted(index).map_or(Route::Unknown, Route::Local)
            }
            _ => Route::Unknown,
        }
    }
}

/// Encodes an operation id as a ticket, because a state machine identifies its callers by ticket. The ticket belongs to
/// no worker.
fn ticket_of(id: u64) -> Ticket {
    Ticket { worker: WorkerId(u16::MAX), place: id as u32, generation: (id >> 32) as u32 }
}

fn id_of(ticket: Ticket) -> u64 {
    (u64::from(ticket.generation) << 32) | u64::from(ticket.place)
}
