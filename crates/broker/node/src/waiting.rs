//! Lets a request wait for partitions or for a job, and then calls the rest of its handler.

use crate::call::{Call, HandlerResult};
use crate::node::Node;
use crate::outbox::{JobOutcome, Wake};
use crate::parked::{Parked, Progress};
use crate::partition::Partition;
use headwater_types::{EndOffset, ErrorCode, Offset, Ticket};
use std::sync::Arc;

/// How long a request waits for a job at most, in ms.
const JOB_WAIT_MAX_MS: i64 = 300_000;

const POLL_EVERY_MS: i64 = 10;

/// A state of a partition that a request can wait for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Condition {
    /// The log is open.
    Open,
    /// The producers' pause for a change of leader has ended.
    Resumed,
    /// The given number of bytes can be read from the given offset immediately. No background task has to load or
    /// validate them first.
    Warm(Offset, usize),
    /// A search for this timestamp can run without a task first loading data from disk or validating it.
    WarmTime(i64),
    /// All records before this end are committed.
    Committed(EndOffset),
    /// The low watermark has reached this offset.
    Deleted(Offset),
}

/// A partition, and the state that it has to reach.
pub(crate) type PartitionCondition = (Arc<Partition>, Condition);

/// The partitions on which a request is registered as a waiter.
pub(crate) struct PartitionWait(Vec<PartitionCondition>);

impl PartitionWait {
    /// Registers the request. Returns `None` if it need not wait, or if too many requests are parked.
    pub fn register(call: &mut Call<'_>, mut pending: Vec<PartitionCondition>) -> Option<Self> {
        if pending.is_empty() {
            return None;
        }
        let ticket = call.ticket()?;
        pending.retain(|(partition, condition)| match condition {
            Condition::Open => partition.wait_for_open(ticket, call.now, call.out),
            _ => keeps_waiting(call, partition, *condition, ticket),
        });
        (!pending.is_empty()).then_some(Self(pending))
    }

    /// Returns true once every partition has either met its condition or can no longer meet it.
    pub fn poll(&mut self, call: &mut Call<'_>, ticket: Ticket) -> bool {
        self.0.retain(|(partition, condition)| keeps_waiting(call, partition, *condition, ticket));
        self.0.is_empty()
    }

    /// Ends the wait. A second call does nothing, so it cannot remove a newer registration of the same ticket.
    pub fn unregister(&mut self, ticket: Ticket) {
        for (partition, _) in self.0.drain(..) {
            partition.stop_waiting(ticket);
        }
    }
}

/// Calls `then` when each partition has met its condition or never will, or when `wait_ms` have passed.
pub(crate) fn wait_for<T: 'static>(
    call: &mut Call<'_>,
    pending: Vec<PartitionCondition>,
    wait_ms: i64,
    then: impl FnOnce(&mut Call<'_>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    let Some(wait) = PartitionWait::register(call, pending) else { return then(call) };
    Waiter { partitions: Some(wait), then: Some(Box::new(|call, _| then(call))) }
        .park(call, wait_ms)
}

/// Calls `then` once `is_done` holds, or at `until_ms`. For a rare request that no partition of this broker can wake.
pub(crate) fn poll_until<T: 'static>(
    call: &mut Call<'_>,
    until_ms: u64,
    is_done: impl Fn(&Call<'_>) -> bool + Send + 'static,
    then: impl FnOnce(&mut Call<'_>) -> T + Send + 'static,
) -> HandlerResult<T> {
    if until_ms <= call.now.monotonic_ms || is_done(call) {
        return HandlerResult::Now(then(call));
    }
    let again = move |call: &mut Call<'_>, _| poll_until(call, until_ms, is_done, then);
    Waiter { partitions: None, then: Some(Box::new(again)) }.park(call, POLL_EVERY_MS)
}

/// Runs `job` on an I/O thread, and calls `then` with its result, or with the reason why there is none.
pub(crate) fn after_job<R: Send + 'static, T: 'static>(
    call: &mut Call<'_>,
    job: impl FnOnce() -> R + Send + 'static,
    then: impl FnOnce(&mut Call<'_>, Result<R, ErrorCode>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    call.job(Box::new(move || -> JobOutcome { Box::new(job()) }));
    let then = move |call: &mut Call<'_>, wake| {
        let result = match wake {
            Wake::Job(outcome) => outcome.downcast().map_err(|_| ErrorCode::UnknownServerError),
            _ => Err(ErrorCode::RequestTimedOut),
        };
        then(call, result.map(|result| *result))
    };
    Waiter { partitions: None, then: Some(Box::new(then)) }.park(call, JOB_WAIT_MAX_MS)
}

/// Whether a condition is still pending. If so, the partition wakes `ticket` when that may have changed.
fn keeps_waiting(
    call: &mut Call<'_>,
    partition: &Arc<Partition>,
    condition: Condition,
    ticket: Ticket,
) -> bool {
    match condition {
        Condition::Open => partition.is_being_opened(),
        Condition::Resumed => partition.wait_for_pause(ticket),
        Condition::Warm(from, bytes) => partition.wait_for_warm(from, bytes, ticket, call.out),
        Condition::WarmTime(at_ms) => partition.wait_for_warm_time(at_ms, ticket, call.out),
        Condition::Committed(end) => {
            partition.keep_waiting_for_commit(end, ticket);
            matches!(partition.is_committed(end), Ok(false))
        }
        Condition::Deleted(before) => partition.wait_for_deletion(before, &call.view.image, ticket),
    }
}

type Continuation<T> = Box<dyn FnOnce(&mut Call<'_>, Wake) -> HandlerResult<T> + Send>;

struct Waiter<T> {
    /// The partitions that the request waits for, or `None` if it waits for a job.
    partitions: Option<PartitionWait>,
    /// The rest of the request handler. `None` once it has been called.
    then: Option<Continuation<T>>,
}

impl<T: 'static> Waiter<T> {
    fn park(self, call: &Call<'_>, wait_ms: i64) -> HandlerResult<T> {
        let deadline_ms = Some(call.now.deadline_after(wait_ms));
        HandlerResult::Later { parked: Box::new(self), deadline_ms }
    }
}

impl<T> Parked for Waiter<T> {
    type Response = T;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<T> {
        let Some(ticket) = call.ticket() else { return Progress::Handled(HandlerResult::Close) };
        let is_over = matches!(wake, Wake::Deadline | Wake::Job(_))
            || self.partitions.as_mut().is_some_and(|wait| wait.poll(call, ticket));
        if !is_over {
            return Progress::Pending;
        }
        // Unregister first, because the rest of the handler may wait for the same partitions.
        self.unregister(call.node, ticket);
        Progress::Handled(self.then.take().map_or(HandlerResult::Close, |then| then(call, wake)))
    }

    fn unregister(&mut self, _: &Node, ticket: Ticket) {
        if let Some(wait) = &mut self.partitions {
            wait.unregister(ticket);
        }
    }
}
