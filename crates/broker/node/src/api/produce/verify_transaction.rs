//! The third stage of handling a Produce request. It runs the request-level checks, and verifies the transaction with
//! its coordinator before the transaction's first batch in a partition (KIP-890).

use super::bounds::repeats_a_partition;
use super::request::{BY_ID_FROM, header_of};
use super::{Blocked, Produce, Wait};
use crate::authorizer::{Operation, Resource};
use crate::call::Call;
use crate::error::code_of;
use crate::outbox::Wake;
use crate::partition::{TransactionalBatch, VerificationGuard};
use crate::transactions::{PendingVerification, Verification, start_verification};
use headwater_log::Origin;
use headwater_protocol::messages::produce::{PartitionProduceData, ProduceRequest};
use headwater_protocol::records::ValidBatch;
use headwater_protocol::wire::Str;
use headwater_transaction::{Partitions, Producer, Protocol};
use headwater_types::{ErrorCode, TopicPartition};
use std::collections::BTreeMap;
use std::ops::ControlFlow::{self, Break, Continue};

/// First version that knows TRANSACTION_ABORTABLE.
const ABORTABLE_FROM: i16 = 11;
/// The first version in which Produce implicitly adds its partitions to the transaction (KIP-890).
const TRANSACTION_V2_FROM: i16 = 12;

/// Starts verifying with the transaction coordinator that the request's partitions belong to the producer's
/// transaction. Skips partitions in which that transaction is already open.
pub(super) fn start(call: &mut Call<'_>, produce: &mut Produce) -> ControlFlow<Blocked> {
    let checked = check_request(call, produce);
    produce.checks.request_error = checked.err();
    let Ok(Some(producer)) = checked else { return Continue(()) };

    let protocol =
        if call.api_version >= TRANSACTION_V2_FROM { Protocol::Second } else { Protocol::First };
    let is_enabled = protocol == Protocol::Second
        || call.view.settings.transaction_partition_verification_enable;
    let (verified, unconfirmed) = match is_enabled {
        true => verify_locally(call, &produce.request, producer),
        false => (TransactionChecks::Disabled, Partitions::new()),
    };
    produce.checks.transaction = verified;
    let id = produce.request.transactional_id.as_deref().unwrap_or_default();
    match start_verification(call, id, (producer, protocol), unconfirmed) {
        Verification::Done(result) => {
            finish(call, produce, result);
            Continue(())
        }
        Verification::Pending(pending) => Break(Blocked::On(Wait::Coordinator(pending))),
        Verification::Close => Break(Blocked::Close),
    }
}

/// Returns whether the coordinator has responded or timed out.
pub(super) fn poll(
    call: &Call<'_>,
    produce: &mut Produce,
    pending: &PendingVerification,
    wake: Wake,
) -> bool {
    let Some(result) = pending.poll(call, wake) else { return false };
    finish(call, produce, result);
    true
}

/// Applies the coordinator's result to the partitions that needed it.
fn finish(call: &Call<'_>, produce: &mut Produce, result: Result<(), ErrorCode>) {
    if let (Err(error), TransactionChecks::PerPartition(guards)) =
        (result, &mut produce.checks.transaction)
    {
        let unconfirmed = guards
            .values_mut()
            .filter(|guard| guard.is_ok_and(VerificationGuard::needs_coordinator));
        unconfirmed.for_each(|guard| *guard = Err(error_for_producer(error, call.api_version)));
    }
    // Authorize again, because the ACLs may have changed while the request waited for the transaction coordinator.
    if call.node.security.authorization.has_acls() {
        produce.checks.request_error = transactional_producer(call, &produce.request).err();
    }
}

/// Checks the request as a whole. Returns the producer of its transactional batches, if it has any.
fn check_request(call: &Call<'_>, produce: &Produce) -> Result<Option<Producer>, ErrorCode> {
    if produce.acks.is_none() {
        Err(ErrorCode::InvalidRequiredAcks)
    } else if repeats_a_partition(&produce.request) {
        Err(ErrorCode::InvalidRequest)
    } else {
        transactional_producer(call, &produce.request)
    }
}

/// The producer id and epoch of a partition's batch, or `None` if the batch is not transactional.
fn producer_of(data: &PartitionProduceData) -> Option<Producer> {
    let header = header_of(data).filter(|header| header.attributes.is_transactional())?;
    Some(Producer { id: header.producer_id, epoch: header.producer_epoch })
}

/// The producer of a request's transactional batches, if it has any.
///
/// # Errors
/// The transactional id is missing or not authorized, or the batches do not share one valid producer id and epoch. The
/// caller must reject the whole request.
fn transactional_producer(
    call: &Call<'_>,
    request: &ProduceRequest,
) -> Result<Option<Producer>, ErrorCode> {
    let mut producers =
        request.topic_data.iter().flat_map(|topic| &topic.partition_data).filter_map(producer_of);
    let Some(first) = producers.next() else { return Ok(None) };
    // Require a transactional id. Without one the transaction could never end, and would block `read_committed`
    // consumers forever.
    let id = request.transactional_id.as_deref();
    if !id.is_some_and(|id| call.allows(Operation::Write, Resource::TransactionalId(id))) {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    if first.id.0 < 0 || producers.any(|other| other != first) {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    Ok(Some(first))
}

/// Checks whether the producer's transaction is already open in each partition's log. Returns the results, and the
/// partitions that still need verification by the transaction coordinator.
fn verify_locally(
    call: &Call<'_>,
    request: &ProduceRequest,
    producer: Producer,
) -> (TransactionChecks, Partitions) {
    let (mut guards, mut unconfirmed) = (BTreeMap::new(), Partitions::new());
    let image = &call.view.image;
    for data in &request.topic_data {
        let topic = if call.api_version >= BY_ID_FROM {
            image.topic(data.topic_id)
        } else {
            image.topic_named(&data.name)
        };
        let Some(topic) =
            topic.filter(|topic| call.would_allow(Operation::Write, Resource::Topic(&topic.name)))
        else {
            continue;
        };
        let transactional = data.partition_data.iter().filter(|data| producer_of(data).is_some());
        for partition in transactional.filter_map(|data| call.view.partition(topic.id, data.index))
        {
            let guard =
                partition.begin_verification(producer, call.now).map_err(|error| code_of(&error));
            if guard.is_ok_and(VerificationGuard::needs_coordinator) {
                unconfirmed
                    .entry(Str::from(&*topic.name))
                    .or_default()
                    .insert(partition.id().partition.0);
            }
            guards.insert(partition.id(), guard);
        }
    }
    (TransactionChecks::PerPartition(guards), unconfirmed)
}

/// The producer's error if the coordinator did not confirm the transaction. Old clients retry NOT_ENOUGH_REPLICAS, but
/// not coordinator errors.
fn error_for_producer(error: ErrorCode, api_version: i16) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorNotAvailable => ErrorCode::NotEnoughReplicas,
        ErrorCode::ConcurrentTransactions if api_version < TRANSACTION_V2_FROM => {
            ErrorCode::NotEnoughReplicas
        }
        ErrorCode::TransactionAbortable if api_version < ABORTABLE_FROM => {
            ErrorCode::InvalidTxnState
        }
        other => other,
    }
}

/// The result of verifying a request's partitions against its transaction.
#[derive(Default)]
pub(super) enum TransactionChecks {
    /// The request has no transactional batch, or it is rejected as a whole.
    #[default]
    NotNeeded,
    /// `transaction.partition.verification.enable` is off.
    Disabled,
    /// The outcome for each partition that this broker hosts.
    PerPartition(BTreeMap<TopicPartition, Result<VerificationGuard, ErrorCode>>),
}

impl TransactionChecks {
    /// Prepares a transactional batch for the append.
    ///
    /// # Errors
    /// The verification has failed.
    pub fn admit(
        &self,
        id: TopicPartition,
        batch: ValidBatch,
        api_version: i16,
    ) -> Result<TransactionalBatch, ErrorCode> {
        let guard = match self {
            Self::NotNeeded => return Err(ErrorCode::InvalidTxnState),
            Self::Disabled => None,
            // A partition has no verification result if it moved to this broker while the request waited for the
            // transaction coordinator.
            Self::PerPartition(guards) => {
                Some((*guards.get(&id).ok_or(ErrorCode::NotLeaderOrFollower)?)?)
            }
        };
        Ok(TransactionalBatch {
            batch,
            origin: Origin::Client,
            guard,
            begins_at_zero: api_version >= TRANSACTION_V2_FROM,
        })
    }
}
