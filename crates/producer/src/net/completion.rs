//! The outcome of a batch, shared by the `Delivery` futures of all its records.

use super::failures::Failures;
use crate::core::{ProduceError, RecordMetadata, Written};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tracing::Span;

/// The outcome of a batch, and the tasks that wait for it. All records of the batch share it, so that each costs a
/// reference count instead of an allocation.
#[derive(Default)]
pub(super) struct Completion {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The outcome for each range of records. Usually one entry; several if the batch was split or the broker rejected
    /// individual records.
    outcomes: Vec<(Range<u32>, Result<Written, ProduceError>)>,
    /// The waiting tasks, each with the index of its record.
    waiting: Vec<(u32, Waker)>,
    /// The producer's failures, if a record of this batch has failed.
    failures: Option<Arc<Failures>>,
    /// The records whose error the application has received.
    seen: BTreeSet<u32>,
}

impl Completion {
    /// Stores an outcome, and returns the wakers that the caller must wake.
    pub fn complete(
        &self,
        records: Range<u32>,
        outcome: Result<Written, ProduceError>,
        failures: &Arc<Failures>,
    ) -> impl Iterator<Item = Waker> + use<> {
        let mut state = self.state.lock();
        if let Err(error) = &outcome {
            failures.add(records.end.saturating_sub(records.start), error);
            state.failures = Some(Arc::clone(failures));
        }
        state.outcomes.push((records, outcome));
        std::mem::take(&mut state.waiting).into_iter().map(|(_, waker)| waker)
    }
}

/// A future that resolves to the position at which a record was written. Dropping it does not cancel the send. If
/// the record then fails, [`Producer::shutdown`](super::Producer::shutdown) reports it.
///
/// It needs no runtime to be awaited. It resolves at the latest when the delivery timeout expires or the producer is
/// closed.
#[must_use = "await it to learn whether the record was written, or drop it"]
pub struct Delivery {
    batch: Arc<Completion>,
    index: u32,
    timestamp_ms: i64,
    /// This future's index in `State::waiting`, once it has registered a waker.
    slot: Option<usize>,
    /// The record's tracing span, which ends with this future. `None` unless tracing is enabled.
    span: Option<Box<Span>>,
}

impl Delivery {
    pub(super) fn new(
        batch: Arc<Completion>,
        index: u32,
        timestamp_ms: i64,
        span: Option<Box<Span>>,
    ) -> Self {
        Self { batch, index, timestamp_ms, slot: None, span }
    }

    /// The outcome, if it is known already.
    pub fn try_metadata(&self) -> Option<Result<RecordMetadata, ProduceError>> {
        self.receive(&mut self.batch.state.lock())
    }

    /// Returns the outcome to the application, so that a shutdown does not report it again.
    fn receive(&self, state: &mut State) -> Option<Result<RecordMetadata, ProduceError>> {
        let outcome = self.outcome(state)?;
        if outcome.is_err()
            && state.seen.insert(self.index)
            && let Some(failures) = &state.failures
        {
            failures.mark_seen();
        }
        Some(outcome)
    }

    fn outcome(&self, state: &State) -> Option<Result<RecordMetadata, ProduceError>> {
        let (records, outcome) =
            state.outcomes.iter().find(|(records, _)| records.contains(&self.index))?;
        Some(match outcome {
            Ok(written) => Ok(written.metadata(self.index - records.start, self.timestamp_ms)),
            Err(error) => Err(error.clone()),
        })
    }
}

impl Future for Delivery {
    type Output = Result<RecordMetadata, ProduceError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let batch = Arc::clone(&self.batch);
        let mut state = batch.state.lock();
        if let Some(outcome) = self.receive(&mut state) {
            drop(state);
            if let Some(span) = self.span.take() {
                record_in_span(&span, &outcome);
            }
            return Poll::Ready(outcome);
        }
        let known = self.slot.and_then(|slot| state.waiting.get_mut(slot));
        match known {
            // Check the record index: an outcome for part of the batch clears `waiting`, so another `Delivery` may now
            // hold this slot.
            Some((index, waker)) if *index == self.index => waker.clone_from(cx.waker()),
            Some(_) | None => {
                self.slot = Some(state.waiting.len());
                state.waiting.push((self.index, cx.waker().clone()));
            }
        }
        Poll::Pending
    }
}

fn record_in_span(span: &Span, outcome: &Result<RecordMetadata, ProduceError>) {
    match outcome {
        Ok(metadata) => {
            span.record("partition", metadata.partition);
            if let Some(offset) = metadata.offset {
                span.record("offset", offset.0);
            }
        }
        Err(error) => {
            span.record("error", tracing::field::display(error));
        }
    }
}

impl fmt::Debug for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = self.outcome(&self.batch.state.lock());
        f.debug_struct("Delivery").field("settled", &outcome).finish_non_exhaustive()
    }
}
