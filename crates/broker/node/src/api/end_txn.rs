//! EndTxn: a producer commits or aborts its transaction.

use super::init_producer_id::change_with_id_block;
use super::support::coordinator_error;
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use headwater_protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use headwater_transaction::{Change, Producer, Protocol};
use headwater_types::ErrorCode;

/// The first request version that supports the PRODUCER_FENCED error.
const FENCED_FROM: i16 = 2;
/// First version in which ending a transaction bumps the producer epoch (KIP-890).
const TRANSACTION_V2_FROM: i16 = 5;

pub(super) fn handle(call: &mut Call<'_>, request: EndTxnRequest) -> HandlerResult<EndTxnResponse> {
    if !call.allows(Operation::Write, Resource::TransactionalId(&request.transactional_id)) {
        return respond(call, Err(ErrorCode::TransactionalIdAuthorizationFailed));
    }
    let protocol =
        if call.api_version >= TRANSACTION_V2_FROM { Protocol::Second } else { Protocol::First };
    let producer = Producer::new(request.producer_id, request.producer_epoch);
    let end = Change::End { producer, commit: request.committed, protocol };
    change_with_id_block(call, request.transactional_id, end, respond)
}

fn respond(
    call: &mut Call<'_>,
    outcome: Result<Producer, ErrorCode>,
) -> HandlerResult<EndTxnResponse> {
    let next = outcome.unwrap_or(Producer::new(-1, -1));
    HandlerResult::Now(EndTxnResponse {
        error_code: coordinator_error(outcome.err(), call.api_version < FENCED_FROM).code(),
        producer_id: next.id.0,
        producer_epoch: next.epoch.0,
        ..EndTxnResponse::default()
    })
}
