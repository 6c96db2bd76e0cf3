//! Routes a request to this broker's transaction coordinators, and collects their responses.

use crate::call::{Call, HandlerResult};
use crate::coordinators::{TRANSACTIONS_TOPIC, partition_in};
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use headwater_protocol::wire::Str;
use headwater_transaction::{Change, Producer, Request, Response};
use headwater_types::ErrorCode;

/// Requests a change to a transactional id's state, and calls `finish` with the outcome.
pub(crate) fn change<T: 'static>(
    call: &mut Call<'_>,
    id: Str,
    change: Change,
    finish: impl FnOnce(&mut Call<'_>, Result<Producer, ErrorCode>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    let partition = partition_in(&call.view.image, TRANSACTIONS_TOPIC, &id);
    send_to_shards(call, vec![(partition, Request::Change(id, change))], |call, responses| {
        finish(call, outcome_of(&responses))
    })
}

/// Extracts the result of a request that carried a single `Change`.
pub(super) fn outcome_of(responses: &[Response]) -> Result<Producer, ErrorCode> {
    responses.first().map_or(Err(ErrorCode::CoordinatorNotAvailable), Response::producer)
}

/// Sends each request to the coordinator of its `__transaction_state` partition, and calls `finish` with the responses
/// in any order. The wait has no deadline, because the coordinators enforce their own.
pub(crate) fn send_to_shards<T: 'static>(
    call: &mut Call<'_>,
    requests: Vec<(i32, Request)>,
    finish: impl FnOnce(&mut Call<'_>, Vec<Response>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    let count = requests.len();
    let Some(responses) = send_each(call, requests) else { return HandlerResult::Close };
    if responses.len() == count {
        return finish(call, responses);
    }
    wait(responses, count, None, finish)
}

/// Sends requests to the coordinators of these partitions, and returns the responses that are ready at once. The others
/// arrive as [`Wake::Transaction`]. Returns `None` if the connection must be closed.
pub(super) fn send_each(
    call: &mut Call<'_>,
    requests: Vec<(i32, Request)>,
) -> Option<Vec<Response>> {
    // Close the connection if this broker's metadata is stuck, because another broker may be the coordinator by now.
    if call.node.is_metadata_stuck() {
        return None;
    }
    let ticket = call.ticket()?;
    let ask = |(partition, request): (i32, Request)| match call
        .node
        .transactions
        .coordinator
        .hosted(partition)
    {
        Ok(hosted) => hosted.handle_request(call, ticket, request, None),
        Err(error) => Some(request.refuse(error)),
    };
    Some(requests.into_iter().filter_map(ask).collect())
}

/// Parks a request until it has `count` responses, or until the deadline.
pub(super) fn wait<T: 'static>(
    responses: Vec<Response>,
    count: usize,
    deadline_ms: Option<u64>,
    finish: impl FnOnce(&mut Call<'_>, Vec<Response>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    let parked = Box::new(AwaitCoordinators { responses, count, finish: Some(Box::new(finish)) });
    HandlerResult::Later { parked, deadline_ms }
}

type Finish<T> = Box<dyn FnOnce(&mut Call<'_>, Vec<Response>) -> HandlerResult<T> + Send>;

struct AwaitCoordinators<T> {
    responses: Vec<Response>,
    count: usize,
    /// The callback for the responses. `None` once it has been called.
    finish: Option<Finish<T>>,
}

impl<T> Parked for AwaitCoordinators<T> {
    type Response = T;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<T> {
        let is_late = matches!(wake, Wake::Deadline);
        if let Wake::Transaction(response) = wake {
            self.responses.push(*response);
        }
        if self.responses.len() < self.count && !is_late {
            return Progress::Pending;
        }
        let responses = std::mem::take(&mut self.responses);
        Progress::Handled(
            self.finish.take().map_or(HandlerResult::Close, |finish| finish(call, responses)),
        )
    }
}
