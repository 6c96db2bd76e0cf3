//! Limits the in-flight requests of one call, because the shell polls all of them for each response.
//!
//! The brokers share the limit equally, so a broker that hangs does not delay the requests to the others.

use super::limits::IN_FLIGHT_PER_CALL_MAX;
use super::operation::CallId;
use super::route::Route;
use std::collections::{BTreeMap, VecDeque};

#[derive(Debug, Default)]
pub(super) struct Window {
    queues: BTreeMap<Route, Queue>,
    sent: BTreeMap<CallId, Route>,
}

#[derive(Debug, Default)]
struct Queue {
    unsent: VecDeque<CallId>,
    in_flight: usize,
}

impl Window {
    pub(super) fn push(&mut self, call: CallId, route: Route) {
        self.queues.entry(route).or_default().unsent.push_back(call);
    }

    /// Takes the oldest request that may be sent now.
    pub(super) fn pop(&mut self) -> Option<(CallId, Route)> {
        let share = IN_FLIGHT_PER_CALL_MAX.checked_div(self.queues.len())?.max(1);
        let (&route, queue) = self
            .queues
            .iter_mut()
            .filter(|(_, queue)| queue.in_flight < share && !queue.unsent.is_empty())
            .min_by_key(|(_, queue)| queue.unsent.front().copied())?;
        let call = queue.unsent.pop_front()?;
        queue.in_flight += 1;
        self.sent.insert(call, route);
        Some((call, route))
    }

    /// Ends a request. Returns the queue of unsent requests to the same broker.
    pub(super) fn complete(&mut self, call: CallId) -> Option<&mut VecDeque<CallId>> {
        let queue = self.queues.get_mut(&self.sent.remove(&call)?)?;
        queue.in_flight -= 1;
        Some(&mut queue.unsent)
    }
}
