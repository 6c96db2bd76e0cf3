//! The requests with which a partition leader asks the transaction coordinator to verify that partitions belong to a
//! transaction, or to add them to it (KIP-890).
//!
//! One request is in flight to each other broker at a time. The next one carries all verifications that were queued
//! meanwhile.

use super::RESPONSE_BYTES_MAX;
use super::routing::{outcome_of, send_each, wait};
use crate::call::{Call, HandlerResult};
use crate::coordinators::{TRANSACTIONS_TOPIC, leader_of, partition_in};
use crate::outbox::{Outbox, Wake};
use crate::peers::{InFlight, OutboundRequest, PeerConnection, PeerRequest, RequestId};
use headwater_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use headwater_protocol::wire::Str;
use headwater_transaction::{Change, Partitions, Producer, Protocol, Request, Response};
use headwater_types::{BrokerId, ErrorCode, Now, Ticket};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;

/// How long a transactional write waits for a remote coordinator's verification, in ms. After that the write fails, and
/// the producer retries.
const WAIT_MAX_MS: u64 = 3_000;

/// The maximum number of verifications queued for one broker. Each client connection has at most one, but a client that
/// keeps reconnecting could queue any number.
const QUEUED_MAX: usize = 100_000;

/// The maximum number of verifications in one request.
const REQUEST_TRANSACTIONS_MAX: usize = 1_000;

/// Asks the coordinator of `id` whether `partitions` belong to the transaction. An empty list succeeds immediately.
/// With `transaction.version` 2 the coordinator also adds them. Later requests on the connection wait for the result,
/// so that sequence numbers stay in order.
///
/// Error codes are as in the latest AddPartitionsToTxn version, except that a temporarily unavailable coordinator
/// always results in COORDINATOR_NOT_AVAILABLE.
pub(crate) fn start_verification(
    call: &mut Call<'_>,
    id: &str,
    (producer, protocol): (Producer, Protocol),
    partitions: Partitions,
) -> Verification {
    if partitions.is_empty() {
        return Verification::Done(Ok(()));
    }
    let pending = PendingVerification { began_ms: call.now.monotonic_ms, deadline_ms: None };
    // Copy the id, because a slice of the request would keep its records in memory.
    let id = Str::from(id);
    let Some(broker) = leader_of(&call.view.image, TRANSACTIONS_TOPIC, &id) else {
        return Verification::Done(pending.finish(call, Err(ErrorCode::CoordinatorNotAvailable)));
    };
    if broker == call.node.me() {
        let verification = match protocol {
            Protocol::First => Change::Verify { producer, partitions },
            Protocol::Second => Change::Add { producer, partitions, protocol },
        };
        let partition = partition_in(&call.view.image, TRANSACTIONS_TOPIC, &id);
        return match send_each(call, vec![(partition, Request::Change(id, verification))])
            .as_deref()
        {
            None => Verification::Close,
            Some([]) => Verification::Pending(pending),
            Some([response, ..]) => Verification::Done(pending.finish(call, response.producer())),
        };
    }
    let Some(ticket) = call.ticket() else { return Verification::Close };
    let until_ms = call.now.monotonic_ms.saturating_add(WAIT_MAX_MS);
    let verification = VerificationRequest { ticket, until_ms, id, producer, protocol, partitions };
    if !call.node.transactions.verifications.queue(broker, verification, call.now, call.out) {
        return Verification::Done(pending.finish(call, Err(ErrorCode::CoordinatorNotAvailable)));
    }
    Verification::Pending(PendingVerification { deadline_ms: Some(until_ms), ..pending })
}

/// Like [`start_verification`], but parks the request if necessary, and calls `then` with the result.
pub(crate) fn verify<T: 'static>(
    call: &mut Call<'_>,
    id: &str,
    (producer, protocol): (Producer, Protocol),
    partitions: Partitions,
    then: impl FnOnce(&mut Call<'_>, Result<(), ErrorCode>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    match start_verification(call, id, (producer, protocol), partitions) {
        Verification::Done(result) => then(call, result),
        Verification::Pending(pending) => {
            wait(Vec::new(), 1, pending.deadline_ms, move |call, responses| {
                let result = pending.finish(call, outcome_of(&responses));
                then(call, result)
            })
        }
        Verification::Close => HandlerResult::Close,
    }
}

/// The state of a verification that has just started.
pub(crate) enum Verification {
    Done(Result<(), ErrorCode>),
    /// The request must be parked until the coordinator responds.
    Pending(PendingVerification),
    /// The connection must be closed.
    Close,
}

/// A verification that waits for the coordinator's response.
pub(crate) struct PendingVerification {
    began_ms: u64,
    /// When to stop waiting. `None` if the coordinator is on this broker, because a local coordinator enforces its own
    /// deadline.
    pub deadline_ms: Option<u64>,
}

impl PendingVerification {
    /// Returns the result, if `wake` ends the verification.
    pub fn poll(&self, call: &Call<'_>, wake: Wake) -> Option<Result<(), ErrorCode>> {
        let outcome = match wake {
            Wake::Transaction(response) => response.producer(),
            Wake::Deadline => Err(ErrorCode::CoordinatorNotAvailable),
            _ => return None,
        };
        Some(self.finish(call, outcome))
    }

    /// Updates the metrics, and translates the coordinator's error.
    fn finish(
        &self,
        call: &Call<'_>,
        outcome: Result<Producer, ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let counters = &call.node.transactions.counters;
        counters.verifications.add(call.now.monotonic_ms.saturating_sub(self.began_ms));
        counters.failed_verifications.fetch_add(outcome.is_err().into(), Relaxed);
        outcome.map(drop).map_err(translate_error)
    }
}

fn translate_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorLoadInProgress | ErrorCode::NotCoordinator => {
            ErrorCode::CoordinatorNotAvailable
        }
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        // Do not pass the authorization error to the producer, because it is this broker that lacks the permission.
        ErrorCode::ClusterAuthorizationFailed => ErrorCode::InvalidTxnState,
        other => other,
    }
}

struct VerificationRequest {
    ticket: Ticket,
    until_ms: u64,
    id: Str,
    producer: Producer,
    protocol: Protocol,
    partitions: Partitions,
}

impl VerificationRequest {
    fn to_request(&self) -> AddPartitionsToTxnTransaction {
        let topics = self.partitions.iter().map(|(name, indexes)| AddPartitionsToTxnTopic {
            name: name.clone(),
            partitions: indexes.iter().copied().collect(),
            ..Default::default()
        });
        AddPartitionsToTxnTransaction {
            transactional_id: self.id.clone(),
            producer_id: self.producer.id.0,
            producer_epoch: self.producer.epoch.0,
            verify_only: self.protocol == Protocol::First,
            topics: topics.collect(),
            ..Default::default()
        }
    }

    fn complete(self, error: ErrorCode, out: &mut Outbox) {
        let changed = headwater_transaction::Answer::Changed(self.producer);
        let outcome = (error == ErrorCode::None).then_some(changed).ok_or(error);
        out.resume(self.ticket, Wake::Transaction(Box::new(Response { id: self.id, outcome })));
    }
}

/// The transaction verifications that are queued or in flight to coordinators on other brokers.
#[derive(Default)]
pub(crate) struct Verifications(Mutex<State>);

#[derive(Default)]
struct State {
    queued: BTreeMap<BrokerId, VecDeque<VerificationRequest>>,
    /// The verifications in each in-flight request, keyed by transactional id because that is all that a response
    /// names.
    in_flight: InFlight<BTreeMap<Str, VerificationRequest>>,
}

impl Verifications {
    /// Queues a verification for the transaction coordinator on `broker`. Returns false if that broker's queue is full.
    fn queue(
        &self,
        broker: BrokerId,
        verification: VerificationRequest,
        now: Now,
        out: &mut Outbox,
    ) -> bool {
        let mut state = self.0.lock();
        let queued = state.queued.entry(broker).or_default();
        let has_room = queued.len() < QUEUED_MAX;
        if has_room {
            queued.push_back(verification);
            state.send(broker, now, out);
        }
        has_room
    }

    /// Handles a remote coordinator's AddPartitionsToTxn response. `response` is `None` if that broker cannot be
    /// reached.
    pub fn handle_response(
        &self,
        id: RequestId,
        response: Option<AddPartitionsToTxnResponse>,
        now: Now,
        out: &mut Outbox,
    ) {
        let mut state = self.0.lock();
        let Some(mut sent) = state.in_flight.complete(id) else { return };
        let response = response.unwrap_or_default();
        for result in &response.results_by_transaction {
            if let Some(verification) = sent.remove(&result.transactional_id) {
                verification.complete(error_of(result), out);
            }
        }
        let error =
            ErrorCode::from_code(response.error_code).filter(|error| *error != ErrorCode::None);
        for verification in sent.into_values() {
            verification.complete(error.unwrap_or(ErrorCode::CoordinatorNotAvailable), out);
        }
        state.send(id.broker, now, out);
    }
}

/// Returns one error for the whole transaction. It prefers the error that caused the failure to the
/// OPERATION_NOT_ATTEMPTED of the other partitions.
fn error_of(result: &AddPartitionsToTxnResult) -> ErrorCode {
    let partitions = result.topic_results.iter().flat_map(|topic| &topic.results_by_partition);
    let errors = partitions.map(|one| ErrorCode::from_code(one.partition_error_code));
    let errors = errors.map(|error| error.unwrap_or(ErrorCode::UnknownServerError));
    let weight =
        |error: &ErrorCode| (*error != ErrorCode::None, *error != ErrorCode::OperationNotAttempted);
    errors.max_by_key(weight).unwrap_or(ErrorCode::CoordinatorNotAvailable)
}

impl State {
    /// Sends the queued verifications, unless a request is in flight.
    fn send(&mut self, broker: BrokerId, now: Now, out: &mut Outbox) {
        let key = (broker, PeerConnection::Verifications);
        if self.in_flight.is_busy(key) {
            return;
        }
        let (queued, mut batch) = (self.queued.entry(broker).or_default(), BTreeMap::new());
        for verification in std::mem::take(queued) {
            if verification.until_ms <= now.monotonic_ms {
                continue;
            }
            if batch.len() == REQUEST_TRANSACTIONS_MAX || batch.contains_key(&verification.id) {
                queued.push_back(verification);
            } else {
                batch.insert(verification.id.clone(), verification);
            }
        }
        if batch.is_empty() {
            return;
        }
        let transactions = batch.values().map(VerificationRequest::to_request).collect();
        let request = AddPartitionsToTxnRequest { transactions, ..Default::default() };
        out.send(OutboundRequest {
            id: self.in_flight.start(key, batch),
            timeout_ms: WAIT_MAX_MS,
            response_bytes_max: RESPONSE_BYTES_MAX,
            body: PeerRequest::AddPartitionsToTxn(request),
        });
    }
}
