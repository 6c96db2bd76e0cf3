//! Parks a request until the results of several asynchronous operations have arrived.

use super::StateCallback;
use super::queue::PendingOp;
use crate::call::{Call, HandlerResult};
use crate::outbox::{Outbox, Wake};
use crate::parked::{Parked, Progress};
use headwater_share::{ShareKey, StateOp, StateResult};
use headwater_types::{ErrorCode, Ticket};
use parking_lot::Mutex;
use std::sync::Arc;

/// Sends `ops` to the share coordinators, and calls `then` with the results in the same order.
pub(crate) fn submit_state_ops<T: 'static>(
    call: &mut Call<'_>,
    ops: Vec<(ShareKey, StateOp)>,
    then: impl FnOnce(&mut Call<'_>, Vec<StateResult>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    submit(call, ops, false, then)
}

/// Like `submit_state_ops`, for another broker's request: there are no retries, and a state that another broker coordinates
/// gets NOT_COORDINATOR.
pub(crate) fn submit_local_state_ops<T: 'static>(
    call: &mut Call<'_>,
    ops: Vec<(ShareKey, StateOp)>,
    then: impl FnOnce(&mut Call<'_>, Vec<StateResult>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    submit(call, ops, true, then)
}

fn submit<T: 'static>(
    call: &mut Call<'_>,
    ops: Vec<(ShareKey, StateOp)>,
    is_from_peer: bool,
    then: impl FnOnce(&mut Call<'_>, Vec<StateResult>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    let Some(results) = Results::new(call, ops.len()) else { return HandlerResult::Close };
    for (index, (key, op)) in ops.into_iter().enumerate() {
        let results = Arc::clone(&results);
        let done: StateCallback =
            Box::new(move |_, result, _, out| results.put(index, result, out));
        call.node.shares.persister.add(PendingOp::new(key, op, done, is_from_peer), call.out);
    }
    // Wait without a deadline, because the persister times out each operation itself.
    results.wait(call, None, then)
}

/// The results that a request waits for.
pub(super) struct Results<R> {
    ticket: Ticket,
    inner: Mutex<Inner<R>>,
}

struct Inner<R> {
    /// Empty once the request has taken the results.
    results: Vec<Result<R, ErrorCode>>,
    missing: usize,
    is_parked: bool,
}

impl<R: Send + 'static> Results<R> {
    /// Creates slots for `count` results. Returns `None` if too many requests are already parked.
    pub fn new(call: &mut Call<'_>, count: usize) -> Option<Arc<Self>> {
        let results = (0..count).map(|_| Err(ErrorCode::RequestTimedOut)).collect();
        let inner = Mutex::new(Inner { results, missing: count, is_parked: false });
        Some(Arc::new(Self { ticket: call.ticket()?, inner }))
    }

    /// Stores the result at `index`. Call it exactly once per index. The last missing result wakes the parked request.
    pub fn put(&self, index: usize, result: Result<R, ErrorCode>, out: &mut Outbox) {
        let mut inner = self.inner.lock();
        let Some(slot) = inner.results.get_mut(index) else { return };
        *slot = result;
        inner.missing = inner.missing.saturating_sub(1);
        if inner.missing == 0 && inner.is_parked {
            out.wake(self.ticket);
        }
    }

    /// Takes the results once all have arrived, or the deadline has passed (`is_late`). Returns `None` if the request
    /// must keep waiting.
    fn take(&self, is_late: bool) -> Option<Vec<Result<R, ErrorCode>>> {
        let mut inner = self.inner.lock();
        inner.is_parked = inner.missing > 0 && !is_late;
        (!inner.is_parked).then(|| std::mem::take(&mut inner.results))
    }

    /// Calls `then` when all results have arrived, or at the deadline with REQUEST_TIMED_OUT for each missing result.
    pub fn wait<T: 'static>(
        self: Arc<Self>,
        call: &mut Call<'_>,
        deadline_ms: Option<u64>,
        then: impl FnOnce(&mut Call<'_>, Vec<Result<R, ErrorCode>>) -> HandlerResult<T> + Send + 'static,
    ) -> HandlerResult<T> {
        if let Some(results) = self.take(false) {
            return then(call, results);
        }
        let parked = Box::new(AwaitResults { results: self, then: Some(Box::new(then)) });
        HandlerResult::Later { parked, deadline_ms }
    }
}

type Continuation<R, T> =
    Box<dyn FnOnce(&mut Call<'_>, Vec<Result<R, ErrorCode>>) -> HandlerResult<T> + Send>;

struct AwaitResults<R, T> {
    results: Arc<Results<R>>,
    /// The callback for the results. `None` once it has been called.
    then: Option<Continuation<R, T>>,
}

impl<R: Send + 'static, T> Parked for AwaitResults<R, T> {
    type Response = T;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<T> {
        let Some(results) = self.results.take(matches!(wake, Wake::Deadline)) else {
            return Progress::Pending;
        };
        Progress::Handled(self.then.take().map_or(HandlerResult::Close, |then| then(call, results)))
    }
}
