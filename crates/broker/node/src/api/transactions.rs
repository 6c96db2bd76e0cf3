//! ListTransactions and DescribeTransactions (KIP-664).

use super::support::RESPONSE_ITEMS_MAX;
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::coordinators::{TRANSACTIONS_TOPIC, partition_in};
use crate::memory::LISTED_BYTES;
use crate::transactions::send_to_shards;
use headwater_protocol::messages::describe_transactions::{
    self, DescribeTransactionsRequest, DescribeTransactionsResponse, TopicData,
};
use headwater_protocol::messages::list_transactions::{
    self, ListTransactionsRequest, ListTransactionsResponse,
};
use headwater_protocol::wire::Str;
use headwater_transaction::{Answer as TransactionResult, Filter, Request, Response};
use headwater_types::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Lists the transactional ids that this broker coordinates.
pub(super) fn list(
    call: &mut Call<'_>,
    request: ListTransactionsRequest,
) -> HandlerResult<ListTransactionsResponse> {
    let refuse = |error: ErrorCode| {
        HandlerResult::Now(ListTransactionsResponse {
            error_code: error.code(),
            ..Default::default()
        })
    };
    let filter = match Filter::new(&request) {
        Ok(filter) => Arc::new(filter),
        Err(error) => return refuse(error),
    };
    let mut answer = ListTransactionsResponse {
        unknown_state_filters: Filter::unknown_states(&request),
        ..Default::default()
    };
    // A sender with CLUSTER_ACTION that filters by producer id needs no DESCRIBE permission on the transactional ids.
    // Partition leaders rely on this to identify the producers whose open transactions block their partitions.
    let is_broker = !request.producer_id_filters.is_empty()
        && call.has_cluster_permission(Operation::ClusterAction);
    let hosted = call.node.transactions.coordinator.all();
    let requests = hosted.iter().map(|one| (one.index(), Request::List(Arc::clone(&filter))));
    send_to_shards(call, requests.collect(), move |call, responses| {
        for response in responses {
            let listed = match response.outcome {
                Ok(TransactionResult::Listed(listed)) => listed,
                Ok(_) => continue,
                // A partition of the transaction log has just moved, or is damaged. Fail the request, because a list
                // without that partition's ids would look complete.
                Err(ErrorCode::NotCoordinator) => {
                    return refuse(ErrorCode::CoordinatorNotAvailable);
                }
                Err(error) => return refuse(error),
            };
            let allowed = listed.into_iter().filter(|(id, ..)| {
                is_broker || call.would_allow(Operation::Describe, Resource::TransactionalId(id))
            });
            answer.transaction_states.extend(allowed.map(|(id, producer, state)| {
                list_transactions::TransactionState {
                    transactional_id: id,
                    producer_id: producer.0,
                    transaction_state: Str::from_static(state.name()),
                    ..Default::default()
                }
            }));
        }
        let sizes =
            answer.transaction_states.iter().map(|one| LISTED_BYTES + one.transactional_id.len());
        if !call.node.memory.admits_response(&call.view, sizes.sum()) {
            return refuse(ErrorCode::CoordinatorLoadInProgress);
        }
        HandlerResult::Now(answer)
    })
}

/// Handles DescribeTransactions. A repeated transactional id is described only once, because otherwise a small request
/// could cause a huge response.
pub(super) fn describe(
    call: &mut Call<'_>,
    request: DescribeTransactionsRequest,
) -> HandlerResult<DescribeTransactionsResponse> {
    let (mut seen, mut refused, mut requests) = (BTreeSet::new(), Vec::new(), Vec::new());
    let ids = request.transactional_ids.into_iter().take(RESPONSE_ITEMS_MAX);
    for id in ids.filter(|id| seen.insert(id.clone())) {
        let error = if !call.allows(Operation::Describe, Resource::TransactionalId(&id)) {
            ErrorCode::TransactionalIdAuthorizationFailed
        } else if id.is_empty() {
            ErrorCode::InvalidRequest
        } else if call.view.image.topic_named(TRANSACTIONS_TOPIC).is_none() {
            ErrorCode::TransactionalIdNotFound
        } else {
            requests.push((
                partition_in(&call.view.image, TRANSACTIONS_TOPIC, &id),
                Request::Describe(id),
            ));
            continue;
        };
        refused.push(Response { id, outcome: Err(error) });
    }
    send_to_shards(call, requests, move |call, responses| {
        let states = responses
            .into_iter()
            .chain(refused)
            .map(|response| describe_transaction(call, response));
        HandlerResult::Now(DescribeTransactionsResponse {
            transaction_states: states.collect(),
            ..Default::default()
        })
    })
}

fn describe_transaction(
    call: &Call<'_>,
    Response { id, outcome }: Response,
) -> describe_transactions::TransactionState {
    let named =
        describe_transactions::TransactionState { transactional_id: id, ..Default::default() };
    let known = match outcome {
        Ok(TransactionResult::Described(known)) => known,
        other => {
            let error_code = other.err().unwrap_or(ErrorCode::UnknownServerError).code();
            return describe_transactions::TransactionState { error_code, ..named };
        }
    };
    let allowed = known
        .partitions
        .iter()
        .filter(|(topic, _)| call.would_allow(Operation::Describe, Resource::Topic(topic)));
    let topics = allowed.map(|(topic, indexes)| TopicData {
        topic: topic.clone(),
        partitions: indexes.iter().copied().collect(),
        ..Default::default()
    });
    describe_transactions::TransactionState {
        transaction_state: Str::from_static(known.state.name()),
        transaction_timeout_ms: known.timeout_ms,
        transaction_start_time_ms: known.started_ms,
        producer_id: known.producer.id.0,
        producer_epoch: known.producer.epoch.0,
        topics: topics.collect(),
        ..named
    }
}
