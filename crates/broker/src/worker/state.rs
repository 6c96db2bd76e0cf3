//! A worker's parked requests and unsent responses, behind one lock.
//!
//! The worker's thread holds the lock while it serves a connection. When it sleeps, a thread that completes one of its
//! requests takes the lock and sends the response itself: see [`resume_inline`]. That is cheaper than waking the
//! worker, and the client gets its response sooner.

use crate::connection::Output;
use crate::shared::Shared;
use bytes::{Bytes, BytesMut};
use headwater_node::{ConnectionId, FrameError, Outbox, Reply, Ticket, Wake, Worker, WorkerId};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::Notify;

/// A thread answers at most this many requests in passing. More are left to their workers, which share the work.
const INLINE_WAKES_MAX: usize = 8;

/// Parked requests that can continue.
pub(crate) type Wakes = Vec<(Ticket, Wake)>;

pub(crate) struct WorkerState {
    id: WorkerId,
    pub requests: Worker,
    pub outputs: BTreeMap<ConnectionId, Output>,
    /// The read buffer that all of this worker's connections share.
    pub buffer: BytesMut,
    /// When the timer for request deadlines fires, in monotonic ms. This may be before the earliest deadline, but never
    /// after it.
    pub timer_ms: u64,
    pub deadline_changed: Arc<Notify>,
    out: Outbox,
    /// Empty between rounds.
    wakes: Wakes,
    /// The connections of the requests that were just resumed.
    resumed: Vec<ConnectionId>,
}

impl WorkerState {
    pub fn new(index: usize) -> Self {
        let id = WorkerId(u16::try_from(index).unwrap_or(u16::MAX));
        Self {
            id,
            requests: Worker::new(id),
            outputs: BTreeMap::new(),
            buffer: BytesMut::new(),
            timer_ms: u64::MAX,
            deadline_changed: Arc::default(),
            out: Outbox::new(),
            wakes: Vec::new(),
            resumed: Vec::new(),
        }
    }

    /// Hands one frame to the node, unless a test has injected its response.
    pub fn handle(
        &mut self,
        shared: &Shared,
        id: ConnectionId,
        frame: Bytes,
        injected: Option<Reply>,
    ) -> Result<(), FrameError> {
        if let Some(refusal) = injected {
            return self.requests.respond(id, refusal);
        }
        let now = shared.clock.now();
        let begun = self.requests.has_quotas().then(Instant::now);
        let handled = self.requests.handle_frame(&shared.node, id, frame, now, &mut self.out);
        if let Some(begun) = begun {
            self.requests.charge_time(id, begun.elapsed(), now);
        }
        self.advance_timer();
        handled
    }

    /// Moves the request deadline timer if the next deadline is earlier. It is not moved for a later one, because most
    /// requests complete before their deadline and each new timer costs system calls.
    fn advance_timer(&mut self) {
        if let Some(due_ms) = self.requests.next_deadline().filter(|at_ms| *at_ms < self.timer_ms) {
            self.timer_ms = due_ms;
            self.deadline_changed.notify_one();
        }
    }

    /// Finishes a batch of handled requests: answers the requests that they have woken, and starts the syncs of their
    /// writes. The followers' fetches come first, because a follower's sync ends later than the leader's.
    pub fn end_round(&mut self, shared: &Arc<Shared>) {
        guard(shared, || {
            self.send_resumed(shared);
            if !self.out.is_empty() {
                let mut wakes = std::mem::take(&mut self.wakes);
                shared.collect_wakes(&mut self.out, &mut wakes);
                if wakes.len() > INLINE_WAKES_MAX {
                    shared.node.end_round(&mut self.out);
                    let id = self.id;
                    shared.send_wakes(wakes.extract_if(.., |(ticket, _)| ticket.worker != id));
                }
                self.resume_own(shared, &mut wakes);
                resume_inline(shared, &mut wakes);
                self.wakes = wakes;
            }
            self.start_syncs(shared);
        });
    }

    /// Further wakes go through the mailboxes, so that resumed requests cannot starve other connections.
    fn start_syncs(&mut self, shared: &Arc<Shared>) {
        shared.node.end_round(&mut self.out);
        shared.deliver(&mut self.out);
    }

    /// Takes this worker's requests out of `wakes`, resumes them, and sends their responses.
    fn resume_own(&mut self, shared: &Shared, wakes: &mut Wakes) {
        let id = self.id;
        for (ticket, wake) in wakes.extract_if(.., |(ticket, _)| ticket.worker == id) {
            self.resume(shared, ticket, wake);
        }
        self.send_resumed(shared);
    }

    /// Resumes a request. A panic closes only that request's connection. [`Self::end_round`] must follow.
    pub fn resume(&mut self, shared: &Shared, ticket: Ticket, wake: Wake) {
        let now = shared.clock.now();
        let waits = self.requests.connection_of(ticket);
        let begun = self.requests.has_quotas().then(Instant::now);
        let resumed = catch_unwind(AssertUnwindSafe(|| {
            self.requests.handle_wake(&shared.node, ticket, wake, now, &mut self.out)
        }));
        if let Some((begun, id)) = begun.zip(waits) {
            self.requests.charge_time(id, begun.elapsed(), now);
        }
        self.advance_timer();
        match (resumed, waits) {
            (Ok(ready), _) => self.resumed.extend(ready),
            (Err(_), Some(id)) => {
                tracing::error!(connection = id.0, "a request panicked when it was resumed");
                self.requests.abandon(id, ticket);
                self.resumed.push(id);
            }
            (Err(_), None) => shared.set_fatal_error("a wake of no request panicked"),
        }
    }

    /// Sends the responses of the resumed requests, or wakes the tasks of their connections to do so.
    fn send_resumed(&mut self, shared: &Shared) {
        self.resumed.dedup();
        let are_few = self.resumed.len() <= INLINE_WAKES_MAX;
        for id in self.resumed.drain(..) {
            let Some(output) = self.outputs.get_mut(&id) else { continue };
            let connection = self.requests.connection(id).filter(|_| are_few);
            if !connection.is_some_and(|connection| output.send_inline(shared, connection)) {
                output.wakeup.notify_one();
            }
        }
    }

    /// Resumes the requests whose deadlines have passed.
    pub fn expire(&mut self, shared: &Arc<Shared>) {
        let now = shared.clock.now();
        while let Some(ticket) = self.requests.pop_expired(now) {
            self.resume(shared, ticket, Wake::Deadline);
        }
        self.end_round(shared);
    }

    /// Removes a connection with its parked requests.
    pub fn disconnect(&mut self, shared: &Arc<Shared>, id: ConnectionId) {
        self.requests.disconnect(&shared.node, id, &mut self.out);
        if let Some(output) = self.outputs.remove(&id) {
            output.abandon(shared);
        }
        if !self.out.is_empty() {
            self.end_round(shared);
        }
    }
}

/// Answers the requests in `wakes` on this thread if they are few and their workers are asleep. The rest go to the
/// workers' mailboxes. The caller must hold no lock of the node.
pub(crate) fn resume_inline(shared: &Arc<Shared>, wakes: &mut Wakes) {
    // With several log directories, a request may touch a hanging one. That must not block this thread too.
    let is_cheap = shared.node.log_dirs().len() == 1
        && wakes.len() <= INLINE_WAKES_MAX
        && wakes.iter().all(|(_, wake)| matches!(wake, Wake::Reached));
    while let Some(worker) = wakes.first().map(|(ticket, _)| ticket.worker) {
        let state = shared.workers.get(usize::from(worker.0)).filter(|_| is_cheap);
        match state.and_then(|state| state.try_lock()) {
            Some(mut state) => {
                state.resume_own(shared, wakes);
                guard(shared, || state.start_syncs(shared));
            }
            None => shared.send_wakes(wakes.extract_if(.., |(ticket, _)| ticket.worker == worker)),
        }
    }
}

/// Stops the broker if `work` panics, because it may have skipped required work, such as starting a sync.
fn guard(shared: &Shared, work: impl FnOnce()) {
    if catch_unwind(AssertUnwindSafe(work)).is_err() {
        shared.set_fatal_error("a round of requests could not be ended");
    }
}
