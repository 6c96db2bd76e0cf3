//! DeleteTransactionalIds, which only Headwater speaks.

use super::support::RESPONSE_ITEMS_MAX;
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::coordinators::{TRANSACTIONS_TOPIC, partition_in};
use crate::transactions::send_to_shards;
use headwater_metadata::version;
use headwater_protocol::messages::delete_transactional_ids::{
    DeletableTransactionalId, DeleteTransactionalIdsRequest, DeleteTransactionalIdsResponse,
};
use headwater_protocol::wire::Str;
use headwater_transaction::{Answer, Deletion, Request, Response};
use headwater_types::ErrorCode;
use std::collections::BTreeSet;

/// Needs `WRITE` on each id, like InitProducerId, which fences the id's producer too.
pub(super) fn handle(
    call: &mut Call<'_>,
    request: DeleteTransactionalIdsRequest,
) -> HandlerResult<DeleteTransactionalIdsResponse> {
    let deletion = Deletion { idle_ms: request.idle_ms, validate_only: request.validate_only };
    let level = call.view.image.feature_level(version::FEATURE);
    let (mut seen, mut refused, mut requests) = (BTreeSet::new(), Vec::new(), Vec::new());
    let ids = request.transactional_ids.into_iter().take(RESPONSE_ITEMS_MAX);
    for id in ids.filter(|id| seen.insert(id.clone())) {
        let error = if !call.allows(Operation::Write, Resource::TransactionalId(&id)) {
            ErrorCode::TransactionalIdAuthorizationFailed
        } else if call.view.image.topic_named(TRANSACTIONS_TOPIC).is_none() {
            ErrorCode::TransactionalIdNotFound
        } else if level < version::TRANSACTIONAL_ID_DELETION {
            ErrorCode::UnsupportedVersion
        } else {
            let partition = partition_in(&call.view.image, TRANSACTIONS_TOPIC, &id);
            requests.push((partition, Request::Delete(id, deletion)));
            continue;
        };
        refused.push(Response { id, outcome: Err(error) });
    }
    send_to_shards(call, requests, move |_, responses| {
        let results = responses.into_iter().chain(refused).map(result_of).collect();
        HandlerResult::Now(DeleteTransactionalIdsResponse { results, ..Default::default() })
    })
}

fn result_of(Response { id, outcome }: Response) -> DeletableTransactionalId {
    let named = DeletableTransactionalId { transactional_id: id, ..Default::default() };
    match outcome {
        Ok(Answer::Deleted(outcome)) => DeletableTransactionalId {
            transaction_state: Str::from_static(outcome.state.name()),
            idle_ms: outcome.idle_ms,
            is_deletable: outcome.is_deletable,
            ..named
        },
        other => {
            let error_code = other.err().unwrap_or(ErrorCode::UnknownServerError).code();
            DeletableTransactionalId { error_code, ..named }
        }
    }
}
