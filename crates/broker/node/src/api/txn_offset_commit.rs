//! TxnOffsetCommit: commits a group's offsets as part of a transaction. They take effect when the transaction commits.
//!
//! The handler converts the request to an OffsetCommit for the group coordinator.

use super::offset_commit::resolve_topic;
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::coordinators::{OFFSETS_TOPIC, TransactionContext};
use crate::groups::{response_of, send_in_transaction};
use crate::transactions::verify;
use headwater_group::Api;
use headwater_protocol::Refuse;
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponseTopic,
};
use headwater_protocol::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
};
use headwater_protocol::wire::Str;
use headwater_transaction::{Partitions, Producer, Protocol};
use headwater_types::ErrorCode;

/// First version whose clients retry after COORDINATOR_LOAD_IN_PROGRESS.
const LOADING_FROM: i16 = 2;
/// The first version that supports the TRANSACTION_ABORTABLE error.
const ABORTABLE_FROM: i16 = 4;
/// First version in which the broker implicitly adds the offsets topic's partition to the transaction (KIP-890).
const TRANSACTION_V2_FROM: i16 = 5;
/// First version that names topics by id alone (KIP-1319).
const BY_ID_FROM: i16 = 6;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: TxnOffsetCommitRequest,
) -> HandlerResult<TxnOffsetCommitResponse> {
    let id = request.transactional_id.clone();
    let producer = Producer::new(request.producer_id, request.producer_epoch);
    let mut request = as_offset_commit(request);
    if let Some(error) = refusal(call, &id, producer, &request.group_id) {
        return HandlerResult::Now(build_response(call, request.refused(error, None).topics));
    }
    let mut refused = Vec::new();
    let by_id = call.api_version >= BY_ID_FROM;
    let topics = std::mem::take(&mut request.topics);
    request.topics = topics
        .into_iter()
        .filter_map(|topic| resolve_topic(call, topic, by_id, &mut refused))
        .collect();
    if request.topics.is_empty() {
        return HandlerResult::Now(build_response(call, refused));
    }
    let partition = call.group_partition(&request.group_id);
    let protocol =
        if call.api_version >= TRANSACTION_V2_FROM { Protocol::Second } else { Protocol::First };
    let groups = call.node.groups.coordinator.hosted(partition);
    let guard = groups.and_then(|groups| groups.begin_verification(producer, call.now));
    let is_verified = protocol == Protocol::Second
        || call.view.settings.transaction_partition_verification_enable;
    let mut partitions = Partitions::new();
    if is_verified && guard.is_ok_and(|guard| guard.needs_coordinator()) {
        partitions.insert(Str::from_static(OFFSETS_TOPIC), [partition].into());
    }
    verify(call, &id.clone(), (producer, protocol), partitions, move |call, verdict| {
        // Authorize again, because the ACLs may have changed while the request waited for the transaction coordinator.
        let verdict = refusal(call, &id, producer, &request.group_id).map_or(verdict, Err);
        let guard =
            match verdict.map_err(|error| error_for_producer(error, call.api_version)).and(guard) {
                Ok(guard) => is_verified.then_some(guard),
                Err(error) => {
                    refused.extend(request.refused(error, None).topics);
                    return HandlerResult::Now(build_response(call, refused));
                }
            };
        let transaction = TransactionContext { producer, guard };
        send_in_transaction(
            call,
            (partition, Api::OffsetCommit(request)),
            transaction,
            move |call, responses| {
                refused.extend(response_of!(OffsetCommit)(responses.into_iter().next()?)?.topics);
                Some(build_response(call, refused))
            },
        )
    })
}

fn refusal(call: &Call<'_>, id: &str, producer: Producer, group: &str) -> Option<ErrorCode> {
    if !call.allows(Operation::Write, Resource::TransactionalId(id)) {
        Some(ErrorCode::TransactionalIdAuthorizationFailed)
    } else if !call.allows(Operation::Read, Resource::Group(group)) {
        Some(ErrorCode::GroupAuthorizationFailed)
    } else {
        (producer.id.0 < 0 || producer.epoch.0 < 0).then_some(ErrorCode::InvalidProducerIdMapping)
    }
}

/// The producer's error if the transaction coordinator did not confirm the transaction.
fn error_for_producer(error: ErrorCode, api_version: i16) -> ErrorCode {
    match error {
        // Return COORDINATOR_LOAD_IN_PROGRESS, because the producer then retries on the same broker.
        ErrorCode::CoordinatorNotAvailable | ErrorCode::ConcurrentTransactions => {
            ErrorCode::CoordinatorLoadInProgress
        }
        ErrorCode::TransactionAbortable if api_version < ABORTABLE_FROM => {
            ErrorCode::InvalidTxnState
        }
        other => other,
    }
}

fn as_offset_commit(request: TxnOffsetCommitRequest) -> OffsetCommitRequest {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|one| OffsetCommitRequestPartition {
            partition_index: one.partition_index,
            committed_offset: one.committed_offset,
            committed_leader_epoch: one.committed_leader_epoch,
            committed_metadata: one.committed_metadata,
            ..Default::default()
        });
        OffsetCommitRequestTopic {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    OffsetCommitRequest {
        group_id: request.group_id,
        generation_id_or_member_epoch: request.generation_id,
        member_id: request.member_id,
        group_instance_id: request.group_instance_id,
        topics: topics.collect(),
        ..Default::default()
    }
}

fn build_response(
    call: &Call<'_>,
    topics: Vec<OffsetCommitResponseTopic>,
) -> TxnOffsetCommitResponse {
    let code = |code| match code == ErrorCode::CoordinatorLoadInProgress.code()
        && call.api_version < LOADING_FROM
    {
        true => ErrorCode::CoordinatorNotAvailable.code(),
        false => code,
    };
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|one| TxnOffsetCommitResponsePartition {
            partition_index: one.partition_index,
            error_code: code(one.error_code),
            ..Default::default()
        });
        TxnOffsetCommitResponseTopic {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}
