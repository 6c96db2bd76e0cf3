//! Sends to one broker, in the order in which the core issued the requests, with several in flight.
//!
//! A task does this work. But waking it from another thread costs more than a small request itself, so the caller of
//! `send` may start such a request. It polls with the task's waker, so the task takes over at the first wait.

use super::shared::Shared;
use crate::calls::{self, Sent};
use crate::core::{Dispatch, ProduceOutcome};
use headwater_client::{CallError, Connection};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use tokio::time::Instant;

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;
type SendResult = Result<Sent<Connection>, CallError>;

/// One broker's requests. Lock order: `pipeline`, the producer's state, `queue`.
#[derive(Default)]
pub(super) struct Sender {
    queue: Mutex<Queue>,
    pipeline: Mutex<Pipeline>,
}

#[derive(Default)]
struct Queue {
    /// The core limits these to `max.in.flight.requests.per.connection`.
    dispatches: VecDeque<Dispatch>,
    /// `None` until the task first runs.
    task: Option<Waker>,
    is_closed: bool,
}

#[derive(Default)]
struct Pipeline {
    /// The request that waits for its connection.
    sending: Option<BoxFuture<(Dispatch, SendResult)>>,
    /// These complete in order: responses arrive in order, and a broken connection fails its remaining requests before
    /// a new connection opens.
    in_flight: VecDeque<(Dispatch, Instant, BoxFuture<ProduceOutcome>)>,
    /// The outcomes that the task has yet to pass to the core.
    finished: Vec<(Dispatch, ProduceOutcome)>,
}

impl Sender {
    /// Queues a request. The caller must then call `wake` or `send_now`.
    pub fn enqueue(&self, dispatch: Dispatch) {
        self.queue.lock().dispatches.push_back(dispatch);
    }

    /// Leaves the queued requests to the task.
    pub fn wake(&self) {
        let task = self.queue.lock().task.clone();
        if let Some(task) = task {
            task.wake();
        }
    }

    /// Sends the next request on this thread if the sender is idle. It must be called within the producer's runtime.
    pub fn send_now(&self, shared: &Shared) {
        let Some(task) = self.queue.lock().task.clone() else { return };
        let Some(mut pipeline) = self.pipeline.try_lock().filter(|it| it.is_idle()) else {
            return task.wake();
        };
        let mut cx = Context::from_waker(&task);
        let _ = pipeline.poll_send(&mut cx, shared, &self.queue);
        pipeline.poll_responses(&mut cx, shared);
        let has_outcomes = !pipeline.finished.is_empty();
        drop(pipeline);
        if has_outcomes {
            task.wake();
        }
    }

    /// Lets the task end after its remaining requests.
    pub fn close(&self) {
        self.queue.lock().is_closed = true;
        self.wake();
    }

    /// The sender's task.
    pub async fn serve(self: Arc<Self>, shared: Arc<Shared>) {
        poll_fn(|cx| {
            let is_closed = {
                let mut queue = self.queue.lock();
                queue.task = Some(cx.waker().clone());
                queue.is_closed
            };
            let mut pipeline = self.pipeline.lock();
            while pipeline.poll_send(cx, &shared, &self.queue).is_ready() {}
            pipeline.poll_responses(cx, &shared);
            let finished = std::mem::take(&mut pipeline.finished);
            let is_over = is_closed && pipeline.is_idle();
            drop(pipeline);
            for (dispatch, outcome) in finished {
                if let ProduceOutcome::Failed(error) | ProduceOutcome::NotSent(error) = &outcome {
                    tracing::debug!(broker = %dispatch.broker(), %error, "a Produce request failed");
                }
                shared.handle_response(dispatch, outcome);
            }
            if is_over { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

impl Pipeline {
    fn is_idle(&self) -> bool {
        self.sending.is_none() && self.in_flight.is_empty()
    }

    /// Sends one request. Returns `Pending` if there is none, or if it must wait.
    fn poll_send(
        &mut self,
        cx: &mut Context<'_>,
        shared: &Shared,
        queue: &Mutex<Queue>,
    ) -> Poll<()> {
        let sending = match &mut self.sending {
            Some(sending) => sending,
            none => {
                let Some(mut dispatch) = queue.lock().dispatches.pop_front() else {
                    return Poll::Pending;
                };
                let client = shared.client.clone();
                let (started, expires_ms) = (shared.started, u128::from(dispatch.expires_ms));
                let has_expired = move || started.elapsed().as_millis() >= expires_ms;
                none.insert(Box::pin(async move {
                    let sent = calls::send(&client, &mut dispatch, has_expired).await;
                    (dispatch, sent)
                }))
            }
        };
        let (dispatch, sent) = ready!(sending.as_mut().poll(cx));
        self.sending = None;
        match sent {
            Ok(sent) => {
                let (now, sealed) = (Instant::now(), dispatch.sealed());
                shared.metrics.record_request(now, &sealed);
                if sealed.records_again > 0
                    && shared.read_core(|core| dispatch.is_retry_risky(core.config()))
                {
                    shared.failures.log_retry(shared.now_ms(), sealed.records_again);
                }
                self.in_flight.push_back((dispatch, now, Box::pin(sent.answer())));
            }
            // The queued requests fail too, so that none overtakes the retry of this one.
            Err(error @ (CallError::Connect { .. } | CallError::Connection { .. })) => {
                let queued = std::mem::take(&mut queue.lock().dispatches);
                for dispatch in std::iter::once(dispatch).chain(queued) {
                    self.finished.push((dispatch, ProduceOutcome::NotSent(error.clone())));
                }
            }
            Err(error) => self.finished.push((dispatch, ProduceOutcome::NotSent(error))),
        }
        Poll::Ready(())
    }

    fn poll_responses(&mut self, cx: &mut Context<'_>, shared: &Shared) {
        while let Some((_, _, response)) = self.in_flight.front_mut()
            && let Poll::Ready(outcome) = response.as_mut().poll(cx)
            && let Some((dispatch, since, _)) = self.in_flight.pop_front()
        {
            if matches!(outcome, ProduceOutcome::Response(..)) {
                shared.metrics.record_response(since);
            }
            self.finished.push((dispatch, outcome));
        }
    }
}
