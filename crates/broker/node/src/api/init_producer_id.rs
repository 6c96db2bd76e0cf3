//! InitProducerId: an id for an idempotent producer, or the next epoch of a transactional id.

use super::support::coordinator_error;
use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::clients::producer_ids::Allocation;
use crate::node::Node;
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use crate::transactions::change;
use headwater_metadata::command::{AllocateProducerIds, Command, CommandReply};
use headwater_protocol::messages::init_producer_id::{
    InitProducerIdRequest, InitProducerIdResponse,
};
use headwater_protocol::wire::Str;
use headwater_transaction::{Change, Producer};
use headwater_types::{ErrorCode, ProducerEpoch, ProducerId, Ticket};

/// How long the controller may take to allocate a block of ids, in ms.
const BLOCK_WAIT_MS: i64 = 15_000;

/// How long a request waits for a producer id block that another request has asked the controller for, in ms. The wait
/// is short because that request may have been dropped, so the block may never arrive.
const OTHERS_BLOCK_WAIT_MS: i64 = 1_000;

/// First version that knows PRODUCER_FENCED.
const FENCED_FROM: i16 = 4;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: InitProducerIdRequest,
) -> HandlerResult<InitProducerIdResponse> {
    let named = Producer::new(request.producer_id, request.producer_epoch);
    if let Some(error) = refusal(call, request.transactional_id.as_deref(), named) {
        return respond(call, Err(error));
    }
    let Some(id) = request.transactional_id else {
        return with_id(call, |call, allocation| {
            respond(call, allocation.map(|id| Producer::new(id.0, 0)))
        });
    };
    let expected = (named.id != ProducerId::NONE).then_some(named);
    let init = Change::Init { timeout_ms: request.transaction_timeout_ms, expected };
    change_with_id_block(call, id, init, respond)
}

fn refusal(call: &Call<'_>, id: Option<&str>, named: Producer) -> Option<ErrorCode> {
    match id {
        Some(id) if !call.allows(Operation::Write, Resource::TransactionalId(id)) => {
            Some(ErrorCode::TransactionalIdAuthorizationFailed)
        }
        Some("") => Some(ErrorCode::InvalidRequest),
        None if !may_be_idempotent(call) => Some(ErrorCode::ClusterAuthorizationFailed),
        _ => ((named.id == ProducerId::NONE) != (named.epoch == ProducerEpoch::NONE))
            .then_some(ErrorCode::InvalidRequest),
    }
}

fn respond(
    call: &mut Call<'_>,
    outcome: Result<Producer, ErrorCode>,
) -> HandlerResult<InitProducerIdResponse> {
    let producer = outcome.unwrap_or(Producer::new(-1, -1));
    HandlerResult::Now(InitProducerIdResponse {
        error_code: coordinator_error(outcome.err(), call.api_version < FENCED_FROM).code(),
        producer_id: producer.id.0,
        producer_epoch: producer.epoch.0,
        ..InitProducerIdResponse::default()
    })
}

/// Sends the transaction coordinator a request that may need a new producer id. The coordinator fails the request if no
/// ids are left, so this function then waits for the next id block from the controller and retries.
pub(super) fn change_with_id_block<T: 'static>(
    call: &mut Call<'_>,
    id: Str,
    requested: Change,
    finish: fn(&mut Call<'_>, Result<Producer, ErrorCode>) -> HandlerResult<T>,
) -> HandlerResult<T> {
    change(call, id.clone(), requested.clone(), move |call, outcome| {
        if outcome != Err(ErrorCode::CoordinatorLoadInProgress)
            || !call.node.clients.producer_ids.needs_block()
        {
            return finish(call, outcome);
        }
        with_id(call, move |call, _| change(call, id, requested, finish))
    })
}

/// Calls `then` with a new producer id, or with the reason why there is none.
fn with_id<T: 'static>(
    call: &mut Call<'_>,
    then: impl FnOnce(&mut Call<'_>, Result<ProducerId, ErrorCode>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    let wait_ms = match allocate_id(call) {
        Allocation::Id(id) => return then(call, Ok(id)),
        Allocation::RequestBlock => BLOCK_WAIT_MS,
        Allocation::Wait => OTHERS_BLOCK_WAIT_MS,
    };
    HandlerResult::Later {
        parked: Box::new(AwaitBlock(Some(Box::new(then)))),
        deadline_ms: Some(call.now.deadline_after(wait_ms)),
    }
}

/// Whether the sender may produce idempotently: it has IdempotentWrite on the cluster, or Write on at least one topic
/// (KIP-679).
fn may_be_idempotent(call: &Call<'_>) -> bool {
    call.has_cluster_permission(Operation::IdempotentWrite) || call.may_write_some_topic()
}

/// Takes the next producer id. If none is left, this request is woken when a new block arrives.
fn allocate_id(call: &mut Call<'_>) -> Allocation {
    let ticket = call.ticket();
    let allocation = call.node.clients.producer_ids.allocate(|| ticket);
    if allocation == Allocation::RequestBlock {
        let (broker, broker_epoch) = (call.node.me(), call.node.broker_epoch());
        call.command(Command::AllocateProducerIds(AllocateProducerIds { broker, broker_epoch }));
    }
    allocation
}

type Continuation<T> =
    Box<dyn FnOnce(&mut Call<'_>, Result<ProducerId, ErrorCode>) -> HandlerResult<T> + Send>;

/// A parked request that waits for a block of producer ids, which it or another request has asked the controller for.
struct AwaitBlock<T>(Option<Continuation<T>>);

impl<T> AwaitBlock<T> {
    fn finish(
        &mut self,
        call: &mut Call<'_>,
        allocation: Result<ProducerId, ErrorCode>,
    ) -> Progress<T> {
        Progress::Handled(self.0.take().map_or(HandlerResult::Close, |then| then(call, allocation)))
    }
}

impl<T> Parked for AwaitBlock<T> {
    type Response = T;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<T> {
        match wake {
            Wake::Command(outcome) => {
                let Ok(CommandReply::ProducerIds { first, count }) = *outcome else {
                    for waiting in call.node.clients.producer_ids.handle_failure() {
                        call.out.wake(waiting);
                    }
                    return self.finish(call, Err(ErrorCode::CoordinatorLoadInProgress));
                };
                let block = first.0..first.0.saturating_add(i64::from(count));
                for waiting in call.node.clients.producer_ids.refill(block) {
                    call.out.wake(waiting);
                }
            }
            Wake::Deadline => return self.finish(call, Err(ErrorCode::CoordinatorLoadInProgress)),
            _ => {}
        }
        match allocate_id(call) {
            Allocation::Id(id) => self.finish(call, Ok(id)),
            Allocation::RequestBlock | Allocation::Wait => Progress::Pending,
        }
    }

    fn unregister(&mut self, node: &Node, ticket: Ticket) {
        node.clients.producer_ids.stop_waiting(ticket);
    }
}
