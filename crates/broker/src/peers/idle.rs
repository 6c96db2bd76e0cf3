//! Lets any thread write a fetch to an idle connection.
//!
//! The thread that ends a follower's sync makes the next fetch. It writes that fetch itself, so the connection's task
//! sleeps until the response arrives.

use crate::dial::call;
use headwater_client::{CallError, Connection};
use headwater_node::{OutboundRequest, PeerRequest, PeerResponse};
use headwater_protocol::messages::fetch::FetchRequest;
use parking_lot::{Mutex, MutexGuard};
use std::future::{poll_fn, ready};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::runtime::Handle;

/// The response to a request that another thread has begun to send.
pub(super) type PendingResponse =
    Pin<Box<dyn Future<Output = Result<PeerResponse, CallError>> + Send>>;

/// A request for a connection's task. If it was sent already, its body has moved into the pending response.
pub(super) type NextRequest = (Box<OutboundRequest>, Option<PendingResponse>);

/// The place where a connection's task leaves its connection between two requests.
pub(super) struct IdleConnection {
    /// The task's runtime. A throttled connection needs its timers.
    runtime: Handle,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    idle: Option<Idle>,
    sent: Option<NextRequest>,
    /// Whether the task's thread is running a commit, and so would not read a response.
    is_committing: bool,
    /// Whether a request has come since the last response.
    has_request: bool,
}

struct Idle {
    connection: Connection,
    task: Waker,
    /// The number of the connection's last request.
    last: u64,
}

impl IdleConnection {
    /// Must be called by the connection's task.
    pub fn new() -> Self {
        Self { runtime: Handle::current(), state: Mutex::default() }
    }

    /// Announces a request. Returns false if the task's thread is busy with a commit.
    pub fn accepts_request(&self) -> bool {
        let state = &mut *self.state.lock();
        state.has_request = true;
        !state.is_committing
    }

    /// Runs a commit on the task's thread. Returns `None` if a request has come, because it would have to wait.
    pub fn commit<T>(&self, run: impl FnOnce() -> T) -> Option<T> {
        let mut state = Some(self.state.lock()).filter(|state| !state.has_request)?;
        state.is_committing = true;
        let result = MutexGuard::unlocked(&mut state, run);
        state.is_committing = false;
        Some(result)
    }

    /// Sends a fetch without blocking.
    ///
    /// # Errors
    /// Returns the request if it must go through the task's queue.
    pub fn try_send(&self, mut request: Box<OutboundRequest>) -> Result<(), Box<OutboundRequest>> {
        let (number, timeout) = (request.id.number, Duration::from_millis(request.timeout_ms));
        let PeerRequest::Fetch(fetch) = &mut request.body else { return Err(request) };
        let mut state = self.state.lock();
        let is_usable = |idle: &mut Idle| idle.last < number && !idle.connection.is_closed();
        let Some(Idle { connection, task, .. }) = state.idle.take_if(is_usable) else {
            return Err(request);
        };
        let fetch: FetchRequest = std::mem::take(fetch);
        let mut response: PendingResponse =
            Box::pin(
                async move { call(&connection, &fetch, timeout).await.map(PeerResponse::Fetch) },
            );
        let _runtime = self.runtime.enter();
        // The first poll writes the request. It registers the waker of the task, which continues to poll.
        if let Poll::Ready(outcome) = response.as_mut().poll(&mut Context::from_waker(&task)) {
            response = Box::pin(ready(outcome));
            task.wake();
        }
        state.sent = Some((request, Some(response)));
        Ok(())
    }

    /// Offers `connection` already while the task handles the last response.
    pub async fn offer(&self, connection: Option<&Connection>, last: u64) {
        let task = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let state = &mut *self.state.lock();
        state.idle = connection.cloned().map(|connection| Idle { connection, task, last });
        state.has_request = false;
    }

    /// Offers `connection` to other threads, until one of them has used it or a request is `queued`.
    pub async fn next_request(
        &self,
        connection: Option<&Connection>,
        last: u64,
        queued: impl Future<Output = Option<Box<OutboundRequest>>>,
    ) -> Option<NextRequest> {
        let mut queued = pin!(queued);
        poll_fn(|context| {
            let mut state = self.state.lock();
            if let Some(sent) = state.sent.take() {
                return Poll::Ready(Some(sent));
            }
            let polled = queued.as_mut().poll(context);
            state.idle = connection.filter(|_| polled.is_pending()).map(|connection| Idle {
                connection: connection.clone(),
                task: context.waker().clone(),
                last,
            });
            polled.map(|request| Some((request?, None)))
        })
        .await
    }
}
