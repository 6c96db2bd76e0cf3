//! Handles for pending work: records that are being processed, and commits.

use super::engine::Shared;
use crate::core::{ConsumerError, Record, TopicPartition};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use tokio::sync::oneshot;

/// Marks one record as still being processed, on any task and for any length of time.
///
/// Nothing is committed past the record before [`Ack::done`]. Dropping the `Ack` instead, e.g. through a panic, an
/// aborted task or an early return, means that processing failed. The next poll then returns
/// [`ConsumerError::Abandoned`], and the one after it resumes at that record, so some later records are delivered
/// twice. If the record fails again, its partition waits for 1 s, and the delay doubles up to 10 s. If a record can
/// never be processed, set it aside and call [`Ack::done`], or it is redelivered forever.
///
/// A revocation waits for open acks, for 30 s or half of `max.poll.interval.ms`, whichever is less.
#[must_use = "a record that is never done is read again"]
pub struct Ack {
    /// The consumer whose commits this `Ack` holds back. `None` if the `Ack` is done or has no effect.
    shared: Option<Arc<Shared>>,
    partition: TopicPartition,
    generation: u64,
    offset: i64,
}

impl Ack {
    pub(super) fn new(shared: &Arc<Shared>, record: &Record) -> Self {
        let (partition, offset) = (record.source().clone(), record.offset());
        let held = shared.state.lock().core.hold(&partition, offset);
        let generation = held.unwrap_or_default();
        Self { shared: held.map(|_| Arc::clone(shared)), partition, generation, offset }
    }

    /// Marks the record as processed.
    pub fn done(mut self) {
        if let Some(shared) = self.shared.take() {
            let mut state = shared.state.lock();
            state.core.release(&self.partition, self.generation, self.offset);
            let (is_draining, closer) = (state.core.is_draining(), state.closer.take());
            drop(state);
            closer.into_iter().for_each(Waker::wake);
            if is_draining {
                shared.changed.notify_one();
            }
        }
    }

    /// Leaves the record to its partition's next owner. The consumer must be about to release the partition.
    pub(super) fn hand_over(mut self) {
        if let Some(shared) = self.shared.take() {
            shared.state.lock().core.hand_over(&self.partition, self.generation, self.offset);
        }
    }
}

impl Drop for Ack {
    fn drop(&mut self) {
        let Some(shared) = self.shared.take() else { return };
        let mut state = shared.state.lock();
        if state.core.abandon(&self.partition, self.generation, self.offset) {
            state.core.back_off(shared.client.now_ms(), &self.partition, self.offset);
        }
        drop(state);
        // Wake the task, because a poll, a revocation or a shutdown may be waiting.
        shared.changed.notify_one();
    }
}

impl std::fmt::Debug for Ack {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Ack({}@{})", self.partition, self.offset)
    }
}

/// A pending commit. It is sent whether or not it is awaited; await it to get the result.
///
/// Cancel-safe: the commit continues if this future is dropped.
#[derive(Debug)]
pub struct Committing {
    pub(super) outcome: Result<oneshot::Receiver<Result<(), ConsumerError>>, ConsumerError>,
}

impl Committing {
    /// Lets the commit run without waiting for it. If it fails, a later commit covers its offsets.
    pub fn in_background(self) {}
}

impl Future for Committing {
    type Output = Result<(), ConsumerError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.outcome {
            Ok(receiver) => {
                let outcome = ready!(Pin::new(receiver).poll(cx));
                Poll::Ready(outcome.unwrap_or(Err(ConsumerError::Closed)))
            }
            Err(error) => Poll::Ready(Err(error.clone())),
        }
    }
}
