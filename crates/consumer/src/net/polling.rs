//! The poll behind all of the consumer's poll methods, its streams and its worker loop.

use super::Consumer;
use crate::core::{Batch, ConsumerError, Fetched, Next, Rebalance, Record, TopicPartition};
use headwater_protocol::records::BatchError;
use headwater_types::BrokerId;
use std::task::{Context, Poll, ready};

/// The result of [`Consumer::poll_event`].
#[derive(Debug)]
#[non_exhaustive]
pub enum Event {
    /// Records of one partition.
    Records(Batch),
    /// Earlier polls have returned all records that the partition had at the last fetch.
    #[non_exhaustive]
    PartitionEnd {
        /// The partition.
        partition: TopicPartition,
        /// The offset at which reading continues.
        offset: i64,
    },
}

/// What ends a poll, apart from records and errors.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StopAt {
    Nothing,
    /// Revoked or lost partitions. The rebalance event is left to a later poll.
    Revocation,
    PartitionEnd,
}

pub(super) enum Polled {
    Event(Event),
    Revocation(Rebalance),
}

impl Polled {
    pub(super) fn into_batch(self) -> Option<Batch> {
        if let Self::Event(Event::Records(batch)) = self { Some(batch) } else { None }
    }
}

impl Consumer {
    pub(super) fn poll_record(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Record, ConsumerError>> {
        // Take only one record from the core instead of buffering a batch here. The core then knows the exact position
        // for a pause, a revocation or a commit.
        let shared = &self.handle.shared;
        let now_ms = shared.client.now_ms();
        let must_yield = shared.shares_runtime() && self.pacer.is_due(now_ms);
        if !must_yield
            && !shared.is_intercepted()
            && self.hook.is_idle()
            && let Some(record) = shared.state.lock().core.read_on(now_ms)
        {
            self.waiting = false;
            shared.metrics.records.add(1);
            return Poll::Ready(Ok(record));
        }
        loop {
            let batch = ready!(self.poll_next(cx, 1, StopAt::Nothing))?.into_batch();
            if let Some(record) = batch.into_iter().flatten().next() {
                return Poll::Ready(Ok(record));
            }
        }
    }

    /// Polls for up to `count` records. With a count of 0 it handles only rebalances and errors.
    pub(super) fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
        count: usize,
        stop_at: StopAt,
    ) -> Poll<Result<Polled, ConsumerError>> {
        if !self.waiting {
            self.waiting = true;
            if self.handle.shared.state.lock().core.begin_poll() {
                self.handle.shared.changed.notify_one();
            }
        }
        let polled = ready!(self.poll_core(cx, count, stop_at));
        self.end_poll();
        Poll::Ready(polled)
    }

    fn poll_core(
        &mut self,
        cx: &mut Context<'_>,
        count: usize,
        stop_at: StopAt,
    ) -> Poll<Result<Polled, ConsumerError>> {
        loop {
            ready!(self.poll_callbacks(cx));
            let shared = &self.handle.shared;
            let mut state = shared.state.lock();
            if state.finished {
                return Poll::Ready(Err(ConsumerError::Closed));
            }
            let now_ms = shared.client.now_ms();
            state.core.check_session(now_ms);
            if shared.shares_runtime() && self.pacer.is_due(now_ms) && state.core.has_backlog() {
                drop(state);
                ready!(self.pacer.poll_yield(cx, now_ms));
                continue;
            }
            if stop_at == StopAt::PartitionEnd
                && let Some((partition, offset)) = state.core.take_partition_end()
            {
                return Poll::Ready(Ok(Polled::Event(Event::PartitionEnd { partition, offset })));
            }
            match if count == 0 { state.core.take_notice() } else { state.core.take_next() } {
                Next::Nothing => {
                    state.reader = Some(cx.waker().clone());
                    self.pacer.reset();
                    return Poll::Pending;
                }
                Next::Records(broker, fetched) => {
                    drop(state);
                    if let Some(batch) = self.read(broker, fetched, |it| it.take(count))? {
                        return Poll::Ready(Ok(Polled::Event(Event::Records(batch))));
                    }
                }
                Next::Rebalance(rebalance @ (Rebalance::Revoked(_) | Rebalance::Lost(_)))
                    if stop_at == StopAt::Revocation =>
                {
                    // The worker loop must wake if the partitions are lost while it finishes their records.
                    state.reader = Some(cx.waker().clone());
                    return Poll::Ready(Ok(Polled::Revocation(rebalance)));
                }
                Next::Rebalance(rebalance) => {
                    drop(state);
                    self.begin_rebalance(rebalance);
                }
                Next::Error(error) => return Poll::Ready(Err(error)),
            }
        }
    }

    /// Decodes the records that `take` selects. Returns `None` if none of them is for the application.
    pub(super) fn read(
        &self,
        broker: BrokerId,
        mut fetched: Box<Fetched>,
        take: impl FnOnce(&mut Fetched) -> Result<Vec<Record>, BatchError>,
    ) -> Result<Option<Batch>, ConsumerError> {
        let (shared, source) = (&self.handle.shared, fetched.source().clone());
        let mut records = take(&mut fetched).map_err(|cause| {
            self.handle.change(|core| core.damaged(&source));
            ConsumerError::Damaged {
                partition: source.clone(),
                offset: fetched.next_offset(),
                cause,
            }
        })?;
        let exhausted = fetched.is_exhausted();
        shared.metrics.records.add(records.len());
        if fetched.skipped > 0 {
            shared.metrics.finished_before.add(fetched.skipped);
        }
        shared.metrics.bytes.add(if exhausted { fetched.bytes() } else { 0 });
        shared.intercept(&mut records);
        let mut state = shared.state.lock();
        state.core.read(broker, fetched);
        state.core.note_polled(&source, &records);
        drop(state);
        if exhausted {
            // Prefetch space is free now, so the background task can fetch more.
            shared.changed.notify_one();
        }
        Ok((!records.is_empty()).then(|| Batch::new(source, records)))
    }

    /// Marks all delivered records as processed, except those with an outstanding ack.
    pub(super) fn mark_processed(&self) {
        self.handle.shared.state.lock().core.mark_processed();
    }

    /// Notifies the core that the application is no longer waiting for records.
    pub(super) fn end_poll(&mut self) {
        self.pacer.cancel();
        if std::mem::take(&mut self.waiting) {
            let now_ms = self.handle.shared.client.now_ms();
            self.handle.shared.state.lock().core.end_poll(now_ms);
        }
    }
}

/// Ends the poll when dropped, so that the application no longer counts as waiting for records.
pub(super) struct PollGuard<'a>(pub(super) &'a mut Consumer);

impl Drop for PollGuard<'_> {
    fn drop(&mut self) {
        self.0.end_poll();
    }
}
