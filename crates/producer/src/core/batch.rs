//! A pending batch: collecting records, closed, in flight, or waiting for a retry.

use super::error::ProduceError;
use super::partition::PartitionSettings;
use bytes::BytesMut;
use headwater_protocol::records::{
    BatchBuilder, BatchError, BatchOptions, HEADER_BYTES, NewRecord, ProducerStamp, ValidBatch,
};
use std::ops::Range;
use std::sync::Arc;

/// Identifies a batch by its serial number and the index of its first record. The index distinguishes the parts of a
/// batch that was split.
pub(super) type BatchKey = (u64, u32);

/// The records of a batch.
#[derive(Debug)]
pub(super) enum Content {
    /// Still collecting records, or waiting to be sent for the first time.
    Records(BatchBuilder),
    /// Encoded for an earlier attempt, and kept for the retry.
    Sealed(ValidBatch),
    /// Encoding the batch failed with this error.
    Broken(BatchError),
    /// The batch's records have been moved into an in-flight request.
    InFlight,
}

/// A batch of one partition.
#[derive(Debug)]
pub(super) struct Batch<T> {
    pub key: BatchKey,
    /// Identifies the callers that wait for this batch's outcome. `None` if the outcome was already reported, e.g.
    /// because the batch expired while in flight.
    pub token: Option<T>,
    /// The number of records. It is 0 only right after the batch is opened.
    pub records: u32,
    /// The time at which its first record was added.
    pub opened_ms: u64,
    /// The bytes that this batch counts against `buffer.memory`.
    pub charged_bytes: usize,
    pub content: Content,
    /// Whether the batch is closed to further records.
    pub closed: bool,
    pub stamp: Option<ProducerStamp>,
    /// The number of times the batch was sent.
    pub attempts: u32,
    /// The number of failed sends; at most `retries`.
    pub failures: u32,
    /// The most recent error.
    pub last_error: Option<Arc<ProduceError>>,
    /// Whether the broker may have written the batch in an attempt whose outcome is unknown.
    pub is_in_doubt: bool,
    /// The index ranges of the records whose partition the application chose explicitly. The indexes are numbered as in
    /// [`Batch::range`].
    pub pinned: Vec<Range<u32>>,
}

impl<T> Batch<T> {
    pub fn open(
        key: BatchKey,
        token: T,
        opened_ms: u64,
        buffer: BytesMut,
        settings: &PartitionSettings,
    ) -> Self {
        let PartitionSettings { compression, transactional, .. } = *settings;
        let options = BatchOptions { compression, transactional, ..BatchOptions::default() };
        Self {
            key,
            token: Some(token),
            records: 0,
            opened_ms,
            charged_bytes: 0,
            content: Content::Records(BatchBuilder::with_buffer(options, buffer)),
            closed: false,
            stamp: None,
            attempts: 0,
            failures: 0,
            last_error: None,
            is_in_doubt: false,
            pinned: Vec::new(),
        }
    }

    /// Whether this batch is open and can take `bytes` more bytes without exceeding `batch_bytes`.
    pub fn has_capacity(&self, bytes: usize, batch_bytes: usize) -> bool {
        match &self.content {
            Content::Records(builder) => {
                !self.closed && builder.size_bytes() + bytes <= batch_bytes
            }
            Content::Sealed(_) | Content::Broken(_) | Content::InFlight => false,
        }
    }

    /// Appends a record and returns its encoded size.
    pub fn push(&mut self, record: NewRecord<'_>) -> Result<usize, BatchError> {
        let Content::Records(builder) = &mut self.content else { return Ok(0) };
        let before = builder.size_bytes();
        builder.push(record)?;
        let bytes = builder.size_bytes() - before;
        self.records += 1;
        self.charged_bytes += bytes;
        Ok(bytes)
    }

    /// Marks the newest record, at index `number`, as having an explicit partition.
    pub fn pin(&mut self, number: u32) {
        match self.pinned.last_mut() {
            Some(run) if run.end == number => run.end += 1,
            Some(_) | None => self.pinned.push(number..number + 1),
        }
    }

    /// An upper bound on the batch's size in a request. It is 0 if the batch is in flight or broken.
    pub fn size_bytes(&self) -> usize {
        match &self.content {
            Content::Records(builder) => builder.size_bytes(),
            Content::Sealed(batch) => batch.size_bytes(),
            Content::Broken(_) | Content::InFlight => 0,
        }
    }

    pub fn is_in_flight(&self) -> bool {
        matches!(self.content, Content::InFlight)
    }

    /// The time at which the batch stops lingering. Other conditions may still delay sending it.
    pub fn linger_deadline_ms(&self, settings: &PartitionSettings) -> u64 {
        let waits = !self.closed && self.key.0 >= settings.flush_before_serial;
        if waits { self.opened_ms.saturating_add(settings.linger_ms) } else { 0 }
    }

    /// The indexes of this batch's records within the original batch, before any split.
    pub fn range(&self) -> Range<u32> {
        self.key.1..self.key.1.saturating_add(self.records)
    }

    /// Splits a batch in two after the broker has rejected it as too large. Returns `None` if it has only one record,
    /// or its records cannot be read.
    pub fn split(
        &self,
        sealed: &ValidBatch,
        settings: &PartitionSettings,
        limit_bytes: usize,
    ) -> Option<[Self; 2]>
    where
        T: Clone,
    {
        let first_records = self.records / 2;
        let token = self.token.clone()?;
        if first_records == 0 {
            return None;
        }
        let records = sealed.records(limit_bytes).ok()?;
        let part = |from: u32, count: u32| {
            let key = (self.key.0, self.key.1.saturating_add(from));
            let buffer = BytesMut::with_capacity(sealed.size_bytes() / 2 + HEADER_BYTES);
            let mut part = Self::open(key, token.clone(), self.opened_ms, buffer, settings);
            let views = records.views().skip(usize::try_from(from).ok()?);
            for view in views.take(usize::try_from(count).ok()?) {
                let view = view.ok()?;
                let headers: Vec<_> = view.headers().collect();
                let record = NewRecord {
                    timestamp: view.timestamp,
                    key: view.key,
                    value: view.value,
                    headers: &headers,
                };
                part.push(record).ok()?;
            }
            part.closed = true;
            part.pinned.clone_from(&self.pinned);
            // Each half keeps its records' sequence numbers, because the rejected batch was never written. Later
            // batches then need no new numbers either.
            part.stamp = self.stamp.map(|stamp| ProducerStamp {
                base_sequence: increment_sequence(stamp.base_sequence, from),
                ..stamp
            });
            // Treat each half of the split batch as a retry, so that later batches cannot overtake it.
            part.attempts = self.attempts;
            Some(part)
        };
        Some([part(0, first_records)?, part(first_records, self.records - first_records)?])
    }
}

/// Advances a sequence number by `count`, wrapping to 0 after `i32::MAX`.
pub(super) fn increment_sequence(sequence: i32, count: u32) -> i32 {
    let sum = i64::from(sequence) + i64::from(count);
    i32::try_from(sum % (i64::from(i32::MAX) + 1)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequence_numbers_wrap_after_the_maximum() {
        assert_eq!(increment_sequence(0, 10), 10);
        assert_eq!(increment_sequence(i32::MAX - 1, 1), i32::MAX);
        assert_eq!(increment_sequence(i32::MAX, 1), 0);
        assert_eq!(increment_sequence(i32::MAX, 5), 4);
    }
}
