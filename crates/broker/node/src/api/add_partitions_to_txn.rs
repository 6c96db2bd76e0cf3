//! AddPartitionsToTxn and AddOffsetsToTxn: partitions join a transaction.
//!
//! Producers that use transaction protocol version 1 send request versions up to 3. Only brokers send version 4 and
//! later, for several producers at once.

use super::support::coordinator_error;
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::coordinators::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, partition_in};
use crate::transactions::{change, send_to_shards};
use headwater_protocol::messages::add_offsets_to_txn::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse,
};
use headwater_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult, AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
};
use headwater_protocol::wire::Str;
use headwater_transaction::{Change, Partitions, Producer, Protocol, Request};
use headwater_types::{ErrorCode, PartitionIndex};
use std::collections::BTreeMap;

/// First version that only brokers send.
const BROKERS_ONLY_FROM: i16 = 4;
/// First version of AddPartitionsToTxn and AddOffsetsToTxn that supports PRODUCER_FENCED.
const FENCED_FROM: i16 = 2;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: AddPartitionsToTxnRequest,
) -> HandlerResult<AddPartitionsToTxnResponse> {
    if call.api_version >= BROKERS_ONLY_FROM {
        return handle_broker_request(call, request.transactions);
    }
    let (id, topics) = (request.v3_and_below_transactional_id, request.v3_and_below_topics);
    let answer = |results_by_topic_v3_and_below| {
        HandlerResult::Now(AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below,
            ..Default::default()
        })
    };
    if !call.allows(Operation::Write, Resource::TransactionalId(&id)) {
        return answer(results(&topics, |_, _| ErrorCode::TransactionalIdAuthorizationFailed));
    }
    let partitions =
        match check(call, &topics, |topic| call.allows_on_topic(Operation::Write, topic)) {
            Ok(partitions) => partitions,
            Err(refused) => return answer(refused),
        };
    let producer =
        Producer::new(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch);
    change(
        call,
        id,
        Change::Add { producer, partitions, protocol: Protocol::First },
        move |call, outcome| {
            let error = coordinator_error(outcome.err(), call.api_version < FENCED_FROM);
            answer(results(&topics, |_, _| error))
        },
    )
}

fn handle_broker_request(
    call: &mut Call<'_>,
    transactions: Vec<AddPartitionsToTxnTransaction>,
) -> HandlerResult<AddPartitionsToTxnResponse> {
    if !call.allows_on_cluster(Operation::ClusterAction) {
        let error_code = ErrorCode::ClusterAuthorizationFailed.code();
        return HandlerResult::Now(AddPartitionsToTxnResponse { error_code, ..Default::default() });
    }
    call.exempt_from_time_quota();
    let result = |transactional_id, topic_results| AddPartitionsToTxnResult {
        transactional_id,
        topic_results,
        ..Default::default()
    };
    // Deduplicate, because the response identifies each transaction only by its id.
    let by_id: BTreeMap<_, _> =
        transactions.into_iter().map(|one| (one.transactional_id.clone(), one)).collect();
    let (mut told, mut requested) = (Vec::new(), Vec::new());
    for (id, one) in &by_id {
        let producer = Producer::new(one.producer_id, one.producer_epoch);
        let question = match check(call, &one.topics, |_| true) {
            Ok(partitions) if one.verify_only => Change::Verify { producer, partitions },
            Ok(partitions) => Change::Add { producer, partitions, protocol: Protocol::Second },
            Err(refused) => {
                told.push(result(id.clone(), refused));
                continue;
            }
        };
        requested.push((
            partition_in(&call.view.image, TRANSACTIONS_TOPIC, id),
            Request::Change(id.clone(), question),
        ));
    }
    send_to_shards(call, requested, move |call, responses| {
        for response in responses {
            let error = match response.producer().err().unwrap_or(ErrorCode::None) {
                ErrorCode::TransactionAbortable if call.api_version == BROKERS_ONLY_FROM => {
                    ErrorCode::InvalidTxnState
                }
                error => error,
            };
            let topics = by_id.get(&response.id).map(|one| results(&one.topics, |_, _| error));
            told.push(result(response.id, topics.unwrap_or_default()));
        }
        HandlerResult::Now(AddPartitionsToTxnResponse {
            results_by_transaction: told,
            ..Default::default()
        })
    })
}

/// Validates and returns the request's partitions. If any is unauthorized or unknown, none is added to the transaction,
/// and `Err` holds the per-partition results for the response.
fn check(
    call: &Call<'_>,
    topics: &[AddPartitionsToTxnTopic],
    is_allowed: impl Fn(&str) -> bool,
) -> Result<Partitions, Vec<AddPartitionsToTxnTopicResult>> {
    let refusal = |name: &str, index| {
        let known = call
            .view
            .image
            .topic_named(name)
            .and_then(|topic| topic.partition(PartitionIndex(index)));
        match is_allowed(name) {
            true => known.is_none().then_some(ErrorCode::UnknownTopicOrPartition),
            false => Some(ErrorCode::TopicAuthorizationFailed),
        }
    };
    let mut partitions = Partitions::new();
    for topic in topics {
        for index in &topic.partitions {
            if refusal(&topic.name, *index).is_some() {
                return Err(results(topics, |name, index| {
                    refusal(name, index).unwrap_or(ErrorCode::OperationNotAttempted)
                }));
            }
            partitions.entry(topic.name.clone()).or_default().insert(*index);
        }
    }
    Ok(partitions)
}

fn results(
    topics: &[AddPartitionsToTxnTopic],
    error: impl Fn(&str, i32) -> ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let result = |topic: &AddPartitionsToTxnTopic| {
        let partitions = topic.partitions.iter().map(|index| AddPartitionsToTxnPartitionResult {
            partition_index: *index,
            partition_error_code: error(&topic.name, *index).code(),
            ..Default::default()
        });
        AddPartitionsToTxnTopicResult {
            name: topic.name.clone(),
            results_by_partition: partitions.collect(),
            ..Default::default()
        }
    };
    topics.iter().map(result).collect()
}

/// Handles AddOffsetsToTxn, which adds the group's `__consumer_offsets` partition to the transaction.
pub(super) fn add_offsets(
    call: &mut Call<'_>,
    request: AddOffsetsToTxnRequest,
) -> HandlerResult<AddOffsetsToTxnResponse> {
    let answer = |error: ErrorCode| {
        HandlerResult::Now(AddOffsetsToTxnResponse {
            error_code: error.code(),
            ..Default::default()
        })
    };
    if !call.allows(Operation::Write, Resource::TransactionalId(&request.transactional_id)) {
        return answer(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    if !call.allows(Operation::Read, Resource::Group(&request.group_id)) {
        return answer(ErrorCode::GroupAuthorizationFailed);
    }
    let partitions =
        [(Str::from_static(OFFSETS_TOPIC), [call.group_partition(&request.group_id)].into())]
            .into();
    let producer = Producer::new(request.producer_id, request.producer_epoch);
    let add = Change::Add { producer, partitions, protocol: Protocol::First };
    change(call, request.transactional_id, add, move |call, outcome| {
        answer(coordinator_error(outcome.err(), call.api_version < FENCED_FROM))
    })
}
