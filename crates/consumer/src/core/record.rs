//! The records that the application gets. Each knows its partition and offset, and shares its batch's memory.
//!
//! All records of a batch share one [`BatchData`]. So a record holds only one reference and a few integers, regardless
//! of its key, value and headers.

use super::limits::BATCH_BYTES_MAX;
use super::partition::TopicPartition;
use super::unreadable::Unreadable;
use bytes::{Bytes, BytesMut};
use headwater_client::TraceContext;
use headwater_client::typed::{Deserialize, Part};
use headwater_protocol::records::{self, RecordView, read_headers};
use std::fmt;
use std::sync::Arc;

pub use headwater_protocol::records::RecordHeader;

/// The data that all records of one batch share.
#[derive(Debug)]
pub(super) struct BatchData {
    pub source: TopicPartition,
    /// The batch's records, uncompressed.
    pub bytes: Bytes,
    /// The epoch of the leader that appended the batch, or -1.
    pub epoch: i32,
}

/// A part of [`BatchData::bytes`].
#[derive(Clone, Copy)]
struct Span {
    start: u32,
    /// The length in bytes, or [`Span::NONE`] for null.
    length: u32,
}

const _: () = assert!(BATCH_BYTES_MAX < Span::NONE as usize);

impl Span {
    const NONE: u32 = u32::MAX;

    /// The span of `part`, which must be a slice of `bytes`.
    fn of(bytes: &Bytes, part: Option<&[u8]>) -> Self {
        let Some(part) = part else { return Self { start: 0, length: Self::NONE } };
        let start = (part.as_ptr() as usize).wrapping_sub(bytes.as_ptr() as usize);
        debug_assert!(part.is_empty() || start + part.len() <= bytes.len());
        Self { start: start as u32, length: part.len() as u32 }
    }

    #[inline]
    fn range(self) -> Option<std::ops::Range<usize>> {
        let start = self.start as usize;
        (self.length != Self::NONE).then(|| start..start + self.length as usize)
    }

    #[inline]
    fn read(self, bytes: &Bytes) -> Option<&[u8]> {
        self.range().map(|range| bytes.get(range).unwrap_or_default())
    }
}

/// One record. Its key, value and headers are slices of its batch, so cloning copies no bytes. A record keeps its
/// batch's memory alive, and the whole fetch response if the batch was not compressed. Copy any data that you keep for
/// long.
#[derive(Clone)]
pub struct Record {
    batch: Arc<BatchData>,
    offset: i64,
    timestamp: i64,
    key: Span,
    value: Span,
    headers: Span,
    headers_count: u32,
}

impl Record {
    /// A record that points into the bytes of `batch`.
    #[inline]
    pub(super) fn new(batch: &Arc<BatchData>, view: &RecordView<'_>) -> Self {
        let (count, headers) = view.raw_headers();
        let span = |part| Span::of(&batch.bytes, part);
        Self {
            batch: Arc::clone(batch),
            offset: view.offset.0,
            timestamp: view.timestamp,
            key: span(view.key),
            value: span(view.value),
            headers: span(Some(headers)),
            headers_count: count as u32,
        }
    }

    /// The size of the key, the value and the headers.
    #[cfg(feature = "net")]
    pub(crate) fn bytes(&self) -> usize {
        let spans = [self.key, self.value, self.headers];
        spans.into_iter().filter_map(Span::range).map(|range| range.len()).sum()
    }

    /// A copy that keeps only its own bytes in memory.
    #[cfg(feature = "net")]
    pub(crate) fn detached(&self) -> Self {
        let mut bytes = Vec::with_capacity(self.bytes());
        let [key, value, headers] = [self.key, self.value, self.headers].map(|span| {
            let start = bytes.len() as u32;
            bytes.extend_from_slice(span.read(&self.batch.bytes).unwrap_or_default());
            Span { start, ..span }
        });
        let (source, epoch) = (self.source().clone(), self.batch.epoch);
        let batch = Arc::new(BatchData { source, bytes: bytes.into(), epoch });
        Self { batch, key, value, headers, ..*self }
    }

    /// A record in a format from before Kafka 0.11. Copying it is acceptable, because that format is no longer written.
    pub(super) fn legacy(source: &TopicPartition, record: &records::Record) -> Self {
        let mut bytes = BytesMut::new();
        let mut add = |part: &Option<Bytes>| {
            let Some(part) = part else { return Span { start: 0, length: Span::NONE } };
            let start = bytes.len() as u32;
            bytes.extend_from_slice(part);
            Span { start, length: part.len() as u32 }
        };
        let (key, value) = (add(&record.key), add(&record.value));
        let batch = BatchData { source: source.clone(), bytes: bytes.freeze(), epoch: -1 };
        Self {
            batch: Arc::new(batch),
            offset: record.offset.0,
            timestamp: record.timestamp,
            key,
            value,
            headers: Span { start: 0, length: 0 },
            headers_count: 0,
        }
    }

    /// The topic's name.
    pub fn topic(&self) -> &str {
        &self.batch.source.topic
    }

    /// The partition in the topic.
    pub fn partition(&self) -> i32 {
        self.batch.source.partition
    }

    /// Topic and partition.
    pub fn source(&self) -> &TopicPartition {
        &self.batch.source
    }

    /// The record's offset.
    pub fn offset(&self) -> i64 {
        self.offset
    }

    /// The epoch of the leader that appended the record, or -1.
    pub(crate) fn leader_epoch(&self) -> i32 {
        self.batch.epoch
    }

    /// The record's timestamp, in ms since 1970. The topic's `message.timestamp.type` decides whether the producer or
    /// the broker set it. It is -1 in message format v0, which has no timestamps.
    pub fn timestamp(&self) -> i64 {
        self.timestamp
    }

    /// The record's key.
    #[inline]
    pub fn key(&self) -> Option<&[u8]> {
        self.key.read(&self.batch.bytes)
    }

    /// The record's value; `None` marks a deletion in compacted topics.
    #[inline]
    pub fn value(&self) -> Option<&[u8]> {
        self.value.read(&self.batch.bytes)
    }

    /// Its headers, in the producer's order.
    #[inline]
    pub fn headers(&self) -> impl Iterator<Item = RecordHeader<'_>> {
        let bytes = self.headers.read(&self.batch.bytes).unwrap_or_default();
        read_headers(self.headers_count as usize, bytes)
    }

    /// The value of the last header with this name. `None` if there is no such header, or its value is null.
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        let named = self.headers().filter(|header| header.key == name.as_bytes());
        named.last().and_then(|header| header.value)
    }

    /// The producer's trace context, from the `traceparent` header.
    pub fn trace_context(&self) -> Option<TraceContext> {
        TraceContext::parse(self.header(TraceContext::HEADER)?)
    }

    /// Deserializes the key. The result may borrow from the record.
    ///
    /// # Errors
    /// The key is not in the type's format. The error holds the record.
    pub fn key_as<'a, K: Deserialize<'a>>(&'a self) -> Result<K, Unreadable> {
        K::deserialize_in(self.topic(), Part::Key, self.key())
            .map_err(|cause| Unreadable::new(self, Part::Key, cause))
    }

    /// Deserializes the value. The result may borrow from the record.
    ///
    /// # Errors
    /// The value is not in the type's format. The error holds the record.
    pub fn value_as<'a, V: Deserialize<'a>>(&'a self) -> Result<V, Unreadable> {
        V::deserialize_in(self.topic(), Part::Value, self.value())
            .map_err(|cause| Unreadable::new(self, Part::Value, cause))
    }

    /// The key and the value as owned `Bytes`, without copying them.
    pub fn into_parts(self) -> (Option<Bytes>, Option<Bytes>) {
        let part = |span: Span| {
            let part = span.read(&self.batch.bytes)?;
            Some(self.batch.bytes.slice_ref(part))
        };
        (part(self.key), part(self.value))
    }
}

impl PartialEq for Record {
    fn eq(&self, other: &Self) -> bool {
        self.source() == other.source()
            && (self.offset, self.timestamp) == (other.offset, other.timestamp)
            && (self.key(), self.value()) == (other.key(), other.value())
            && self.headers().eq(other.headers())
    }
}

impl Eq for Record {}

impl fmt::Debug for Record {
    /// Shows only the partition and offset, to keep record contents out of logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Record({}@{})", self.source(), self.offset)
    }
}

/// Records of one partition, in the order of their offsets; never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    source: TopicPartition,
    records: Vec<Record>,
}

impl Batch {
    /// A batch of one partition's records. There must be at least one.
    pub fn new(source: TopicPartition, records: Vec<Record>) -> Self {
        Self { source, records }
    }

    /// The records' partition.
    pub fn source(&self) -> &TopicPartition {
        &self.source
    }

    /// The records.
    pub fn records(&self) -> &[Record] {
        &self.records
    }
}

impl std::ops::Deref for Batch {
    type Target = [Record];

    fn deref(&self) -> &[Record] {
        &self.records
    }
}

impl IntoIterator for Batch {
    type Item = Record;
    type IntoIter = std::vec::IntoIter<Record>;

    fn into_iter(self) -> Self::IntoIter {
        self.records.into_iter()
    }
}

impl<'a> IntoIterator for &'a Batch {
    type Item = &'a Record;
    type IntoIter = std::slice::Iter<'a, Record>;

    fn into_iter(self) -> Self::IntoIter {
        self.records.iter()
    }
}
