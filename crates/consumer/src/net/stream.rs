//! Exposes a consumer's records as an async stream.

use super::ack::Ack;
use super::consumer::Consumer;
use crate::core::{ConsumerError, Record};
use futures_core::Stream;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// A stream of a consumer's records, returned by [`Consumer::records`]. It ends only after [`ConsumerError::Closed`].
///
/// A record counts as processed, and may be committed, once the caller requests the next one. That suits sequential
/// processing, as in `try_for_each`. **Concurrent combinators** (`try_for_each_concurrent`, `buffered`,
/// `buffer_unordered`) request the next record while earlier ones are still in progress, so a crash would lose those.
/// Use [`Records::with_acks`] with them.
///
/// Dropping the stream loses nothing: the consumer resumes after the last record that the stream returned. To commit,
/// seek or pause while the stream borrows the consumer, take a [`Consumer::handle`] beforehand.
#[derive(Debug)]
pub struct Records<'a> {
    consumer: &'a mut Consumer,
    closed: bool,
}

impl<'a> Records<'a> {
    pub(super) fn new(consumer: &'a mut Consumer) -> Self {
        Self { consumer, closed: false }
    }

    /// Yields each record with an [`Ack`], for concurrent processing. No offset is committed past a record whose ack is
    /// not [done](Ack::done).
    ///
    /// ```no_run
    /// use futures_util::TryStreamExt;
    /// use headwater_consumer::{Consumer, ConsumerError, Record};
    ///
    /// # async fn work(_: Record) {}
    /// async fn eight_at_a_time(consumer: &mut Consumer) -> Result<(), ConsumerError> {
    ///     let records = consumer.records().with_acks();
    ///     records
    ///         .try_for_each_concurrent(8, async |(record, ack)| {
    ///             work(record).await;
    ///             ack.done();
    ///             Ok(())
    ///         })
    ///         .await
    /// }
    /// ```
    pub fn with_acks(self) -> AckedRecords<'a> {
        AckedRecords { records: self }
    }
}

impl Stream for Records<'_> {
    type Item = Result<Record, ConsumerError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.closed {
            return Poll::Ready(None);
        }
        let next = self.consumer.poll_record(cx);
        if let Poll::Ready(Err(ConsumerError::Closed)) = &next {
            self.closed = true;
        }
        next.map(Some)
    }
}

impl Drop for Records<'_> {
    fn drop(&mut self) {
        self.consumer.end_poll();
    }
}

/// The records of a consumer, each with its [`Ack`]; made by [`Records::with_acks`].
///
/// A record counts as processed only when its ack is done. Requesting the next record does not mark it as processed.
#[derive(Debug)]
pub struct AckedRecords<'a> {
    records: Records<'a>,
}

impl Stream for AckedRecords<'_> {
    type Item = Result<(Record, Ack), ConsumerError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = ready!(Pin::new(&mut self.records).poll_next(cx));
        Poll::Ready(next.map(|record| {
            let record = record?;
            let ack = self.records.consumer.ack_later(&record);
            Ok((record, ack))
        }))
    }
}
