//! The transactional batches of a Produce: the coordinator confirms the transaction before the first batch of a partition.

use super::produce::{BY_ID_FROM, header_of};
use crate::authorizer::{Operation, Resource};
use crate::call::{Answer, Call};
use crate::error::code_of;
use crate::partition::{Proof, TransactionalBatch};
use crate::transactions;
use headwater_log::Origin;
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse,
};
use headwater_protocol::records::ValidBatch;
use headwater_protocol::wire::Str;
use headwater_transaction::{Partitions, Producer, Protocol};
use headwater_types::{ErrorCode, TopicPartition};
use std::collections::BTreeMap;

/// First version that knows TRANSACTION_ABORTABLE.
const ABORTABLE_FROM: i16 = 11;
/// First version that adds its partitions to the transaction itself (KIP-890).
const SECOND_PROTOCOL_FROM: i16 = 12;

/// The result of verifying a request's partitions against its transaction.
#[derive(Default)]
pub(super) enum Verified {
    /// The request has no transactional batch, or it is rejected as a whole.
    #[default]
    Nothing,
    /// `transaction.partition.verification.enable` is off.
    Waived,
    /// The outcome for each partition that this broker hosts.
    Each(BTreeMap<TopicPartition, Result<Proof, ErrorCode>>),
}

impl Verified {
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
        let proof = match self {
            Self::Nothing => return Err(ErrorCode::InvalidTxnState),
            Self::Waived => None,
            // The partition may have come to this broker while the request waited.
            Self::Each(proofs) => Some((*proofs.get(&id).ok_or(ErrorCode::NotLeaderOrFollower)?)?),
        };
        Ok(TransactionalBatch {
            batch,
            origin: Origin::Client,
            proof,
            begins_at_zero: api_version >= SECOND_PROTOCOL_FROM,
        })
    }
}

/// The producer of a partition's batch, if that is transactional.
fn producer_of(data: &PartitionProduceData) -> Option<Producer> {
    let header = header_of(data).filter(|header| header.attributes.is_transactional())?;
    Some(Producer { id: header.producer_id, epoch: header.producer_epoch })
}

/// The producer of a request's transactional batches, if it has any.
///
/// # Errors
/// The whole request must be rejected.
pub(super) fn producer(
    call: &Call<'_>,
    request: &ProduceRequest,
) -> Result<Option<Producer>, ErrorCode> {
    let mut producers =
        request.topic_data.iter().flat_map(|topic| &topic.partition_data).filter_map(producer_of);
    let Some(first) = producers.next() else { return Ok(None) };
    // Without a transactional id nobody could end the transaction, and `read_committed` would stop there for good.
    let id = request.transactional_id.as_deref();
    if !id.is_some_and(|id| call.allows(Operation::Write, Resource::TransactionalId(id))) {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    if first.id.0 < 0 || producers.any(|other| other != first) {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    Ok(Some(first))
}

/// Verifies the transaction in each partition where it is not open yet, and then calls `append`.
pub(super) fn verify(
    call: &mut Call<'_>,
    request: ProduceRequest,
    producer: Producer,
    append: impl FnOnce(&mut Call<'_>, ProduceRequest, Verified) -> Answer<ProduceResponse>
    + Send
    + 'static,
) -> Answer<ProduceResponse> {
    let protocol =
        if call.api_version >= SECOND_PROTOCOL_FROM { Protocol::Second } else { Protocol::First };
    if protocol == Protocol::First && !call.view.settings.transaction_partition_verification_enable
    {
        return append(call, request, Verified::Waived);
    }
    let (mut proofs, mut unconfirmed) = (BTreeMap::new(), Partitions::new());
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
            let proof =
                partition.begin_verification(producer, call.now).map_err(|error| code_of(&error));
            if proof.is_ok_and(Proof::needs_coordinator) {
                unconfirmed
                    .entry(Str::from(&*topic.name))
                    .or_default()
                    .insert(partition.id().partition.0);
            }
            proofs.insert(partition.id(), proof);
        }
    }
    let id = request.transactional_id.clone().unwrap_or_default();
    transactions::verify(call, &id, (producer, protocol), unconfirmed, move |call, verdict| {
        if let Err(error) = verdict {
            let unconfirmed =
                proofs.values_mut().filter(|proof| proof.is_ok_and(Proof::needs_coordinator));
            unconfirmed.for_each(|proof| *proof = Err(told_for(error, call.api_version)));
        }
        append(call, request, Verified::Each(proofs))
    })
}

/// The producer's error if the coordinator did not confirm the transaction. Old clients retry NOT_ENOUGH_REPLICAS, but
/// not coordinator errors.
fn told_for(error: ErrorCode, api_version: i16) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorNotAvailable => ErrorCode::NotEnoughReplicas,
        ErrorCode::ConcurrentTransactions if api_version < SECOND_PROTOCOL_FROM => {
            ErrorCode::NotEnoughReplicas
        }
        ErrorCode::TransactionAbortable if api_version < ABORTABLE_FROM => {
            ErrorCode::InvalidTxnState
        }
        other => other,
    }
}
