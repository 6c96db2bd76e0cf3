//! The unfinished calls of `map_async`. The shell polls them, so this needs no runtime.

use super::{Cx, Origin};
use crate::data::RawRecord;
use crate::error::{Flow, TaskError};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::task::{Context, Poll};

/// Forwards the result of a call.
pub(crate) type Finish = Box<dyn FnOnce(&mut Cx<'_>) -> Flow + Send>;

/// The calls of one node.
#[derive(Default)]
pub(super) struct Calls {
    limit: usize,
    /// One record, or one flush of the cache, can cause more calls than the limit.
    waiting: VecDeque<BoxFuture<'static, Finish>>,
    running: FuturesOrdered<BoxFuture<'static, Finish>>,
}

impl Calls {
    pub fn count(&self) -> usize {
        self.waiting.len() + self.running.len()
    }

    pub fn is_full(&self) -> bool {
        self.count() >= self.limit
    }

    fn poll(&mut self, waker: &mut Context<'_>) -> Option<Finish> {
        let room = self.waiting.len().min(self.limit - self.running.len());
        self.running.extend(self.waiting.drain(..room));
        match self.running.poll_next_unpin(waker) {
            Poll::Ready(finish) => finish,
            Poll::Pending => None,
        }
    }
}

impl Cx<'_> {
    pub fn start_call(&mut self, limit: usize, call: BoxFuture<'static, Finish>) {
        let (Origin { topic, offset, record }, timestamp, node) =
            (self.origin, self.time, self.node);
        let [key, value] = [record.key, record.value]
            .map(|part| self.plan.dead_letters.and(part).map(<[u8]>::to_vec));
        let headers = record.headers.to_vec();
        let call = AssertUnwindSafe(call).catch_unwind().map(move |result| -> Finish {
            Box::new(move |cx| {
                let record = RawRecord {
                    key: key.as_deref(),
                    value: value.as_deref(),
                    timestamp,
                    headers: &headers,
                };
                cx.caused_by(Origin { topic, offset, record })
                    .guard_in(node, |cx| result.map_err(TaskError::panicked)?(cx));
                Ok(())
            })
        });
        let calls =
            self.state.calls.entry(node).or_insert_with(|| Calls { limit, ..Calls::default() });
        calls.waiting.push_back(call.boxed());
    }

    /// Returns false if all nodes wait.
    pub(super) fn finish_a_call(&mut self, waker: &mut Context<'_>) -> bool {
        let finish = self.state.calls.values_mut().rev().find_map(|calls| calls.poll(waker));
        finish.map(|finish| self.guard_in(self.node, |cx| finish(cx))).is_some()
    }
}
