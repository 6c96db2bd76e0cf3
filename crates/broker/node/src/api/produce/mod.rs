//! Produce: appends one batch to each of many partitions, and responds when the batches are committed.
//!
//! Start at [`Produce::run`], which lists the stages. Each stage has its own file, and all but the append may park the
//! request. Until the append, the connection's later requests wait too, so that sequence numbers stay in order.

mod append;
mod await_commit;
mod bounds;
mod open_logs;
mod request;
mod response;
mod validate_schemas;
mod verify_transaction;

use super::opening::OPEN_WAIT_MAX_MS;
use crate::call::{Call, HandlerResult};
use crate::clients::schemas::LookupSequence;
use crate::node::Node;
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use crate::transactions::PendingVerification;
use crate::waiting::PartitionWait;
use headwater_protocol::messages::produce::{ProduceRequest, ProduceResponse};
use headwater_types::{ErrorCode, Ticket};
use request::Acks;
use std::ops::ControlFlow::Break;
use validate_schemas::{REGISTRY_WAIT_MAX_MS, SchemaChecks};
use verify_transaction::TransactionChecks;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: ProduceRequest,
) -> HandlerResult<ProduceResponse> {
    let acks = Acks::parse(request.acks);
    if acks == Some(Acks::None) {
        call.exempt_from_time_quota();
    }
    Produce { request, acks, checks: Checks::default() }.run(call, Stage::OpenLogs)
}

/// A request whose batches are not appended yet.
#[derive(Default)]
struct Produce {
    request: ProduceRequest,
    /// The request's `acks`, or `None` if that value is invalid.
    acks: Option<Acks>,
    checks: Checks,
}

/// The results of the stages before the append. Those stages only record errors: the append reports them, and decides
/// which one takes precedence.
#[derive(Default)]
struct Checks {
    /// Whether any partition of the request had schema validation when the request arrived.
    validates_schemas: bool,
    schemas: SchemaChecks,
    /// The error that rejects the whole request, if any.
    request_error: Option<ErrorCode>,
    transaction: TransactionChecks,
}

/// The stages at which [`Produce::run`] can begin, in their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    OpenLogs,
    ValidateSchemas,
    VerifyTransaction,
    Append,
}

impl Produce {
    /// Runs the stages, beginning with `from`, until the request is answered or parked.
    fn run(&mut self, call: &mut Call<'_>, from: Stage) -> HandlerResult<ProduceResponse> {
        if from <= Stage::OpenLogs
            && let Break(blocked) = open_logs::start(call, self)
        {
            return self.park(call, blocked, Stage::ValidateSchemas);
        }
        if from <= Stage::ValidateSchemas
            && let Break(blocked) = validate_schemas::start(call, self)
        {
            return self.park(call, blocked, Stage::VerifyTransaction);
        }
        if from <= Stage::VerifyTransaction
            && let Break(blocked) = verify_transaction::start(call, self)
        {
            return self.park(call, blocked, Stage::Append);
        }
        let results = append::append_all(call, self);
        if self.acks == Some(Acks::None) {
            // With acks=0 there is no response, so closing the connection signals an error.
            return if results.has_error() { HandlerResult::Close } else { HandlerResult::Silent };
        }
        await_commit::start(call, results, self.request.timeout_ms)
    }

    /// Parks the request. It continues with the stage `next` when the wait is over.
    #[cold]
    fn park(
        &mut self,
        call: &Call<'_>,
        blocked: Blocked,
        next: Stage,
    ) -> HandlerResult<ProduceResponse> {
        let Blocked::On(wait) = blocked else { return HandlerResult::Close };
        let deadline_ms = match &wait {
            Wait::Logs(_) => Some(call.now.deadline_after(OPEN_WAIT_MAX_MS)),
            Wait::SchemaRegistry(_) => Some(call.now.deadline_after(REGISTRY_WAIT_MAX_MS)),
            Wait::Coordinator(verification) => verification.deadline_ms,
        };
        let parked = Box::new(ParkedProduce { produce: std::mem::take(self), wait, next });
        HandlerResult::Later { parked, deadline_ms }
    }
}

/// Why a stage of Produce handling cannot finish immediately.
enum Blocked {
    On(Wait),
    /// The request cannot wait, for example because too many are parked. Its connection is closed.
    Close,
}

/// The event that a stage waits for.
enum Wait {
    Logs(PartitionWait),
    SchemaRegistry(LookupSequence),
    Coordinator(PendingVerification),
}

/// A request that is parked before its append. After the append, [`await_commit`] parks only the response.
struct ParkedProduce {
    produce: Produce,
    wait: Wait,
    next: Stage,
}

impl Parked for ParkedProduce {
    type Response = ProduceResponse;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<ProduceResponse> {
        let Some(ticket) = call.ticket() else { return Progress::Handled(HandlerResult::Close) };
        let (produce, timed_out) = (&mut self.produce, matches!(wake, Wake::Deadline));
        let is_over = match &mut self.wait {
            Wait::Logs(logs) => timed_out || logs.poll(call, ticket),
            Wait::SchemaRegistry(since) => {
                validate_schemas::poll(call, produce, *since, ticket) || timed_out
            }
            Wait::Coordinator(pending) => verify_transaction::poll(call, produce, pending, wake),
        };
        if !is_over {
            return Progress::Pending;
        }
        // Unregister the finished wait before running the next stage, which may register the same ticket with the same
        // partitions.
        self.unregister(call.node, ticket);
        Progress::Handled(self.produce.run(call, self.next))
    }

    fn unregister(&mut self, node: &Node, ticket: Ticket) {
        match &mut self.wait {
            Wait::Logs(logs) => logs.unregister(ticket),
            Wait::SchemaRegistry(_) => node.schema_cache().stop_waiting(ticket),
            Wait::Coordinator(_) => {}
        }
    }
}
