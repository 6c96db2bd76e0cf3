//! Goes through the records of a batch without copying them.

use super::parse::{Fields, Source, read_header, read_length, read_record};
use super::{BatchError, BatchHeader, RecordsSummary, TimestampType};
use crate::wire::DecodeError;
use bytes::{Buf, Bytes};
use headwater_types::Offset;

/// The uncompressed records of a batch. They are not validated yet: each is checked when it is read.
#[derive(Clone, Debug)]
pub struct BatchRecords {
    header: BatchHeader,
    bytes: Bytes,
}

/// A record that borrows from its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordView<'a> {
    /// Its offset in the partition.
    pub offset: Offset,
    /// Its timestamp in ms, of the batch's timestamp type.
    pub timestamp: i64,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value. Null is a tombstone in compacted topics.
    pub value: Option<&'a [u8]>,
    headers_count: usize,
    headers: &'a [u8],
}

/// A record that keeps its batch's memory alive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Its offset in the partition.
    pub offset: Offset,
    /// Its timestamp in ms, of the batch's timestamp type.
    pub timestamp: i64,
    /// Its key.
    pub key: Option<Bytes>,
    /// Its value. Null is a tombstone in compacted topics.
    pub value: Option<Bytes>,
    headers_count: usize,
    headers: Bytes,
}

/// A header of a record. The key should be UTF-8, but nobody checks that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader<'a> {
    /// Its name, which need not be unique.
    pub key: &'a [u8],
    /// Its value.
    pub value: Option<&'a [u8]>,
}

impl BatchRecords {
    pub(super) fn new(header: BatchHeader, bytes: Bytes) -> Self {
        Self { header, bytes }
    }

    /// The header of the batch.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The bytes of the records.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Iterates over borrowed records.
    pub fn views(&self) -> RecordViews<'_> {
        let left = usize::try_from(self.header.records_count).unwrap_or(0);
        RecordViews { header: &self.header, rest: &self.bytes, index: 0, left }
    }

    /// Scans and validates all records, see [`ValidBatch::summarize`](super::ValidBatch::summarize).
    ///
    /// # Errors
    ///
    /// The first thing that is wrong.
    pub fn summarize(&self) -> Result<RecordsSummary, BatchError> {
        self.scan(|_| ())
    }
}

impl IntoIterator for BatchRecords {
    type Item = Result<Record, BatchError>;
    type IntoIter = RecordIter;

    fn into_iter(self) -> RecordIter {
        let left = usize::try_from(self.header.records_count).unwrap_or(0);
        RecordIter { header: self.header, rest: self.bytes, index: 0, left }
    }
}

/// Goes through the records of a batch, see [`BatchRecords::views`].
#[derive(Clone, Debug)]
pub struct RecordViews<'a> {
    header: &'a BatchHeader,
    rest: &'a [u8],
    index: usize,
    left: usize,
}

impl RecordViews<'_> {
    /// Bytes of the records that were not read yet.
    pub(super) fn bytes_left(&self) -> usize {
        self.rest.len()
    }
}

impl<'a> Iterator for RecordViews<'a> {
    type Item = Result<RecordView<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.left == 0 {
            // Bytes left after the last record mean that the header's count is wrong.
            if std::mem::take(&mut self.rest).is_empty() {
                return None;
            }
            let (found, claimed) = (self.index + 1, self.header.records_count);
            return Some(Err(BatchError::RecordsCount { found, claimed }));
        }
        if self.rest.is_empty() {
            self.left = 0;
            let (found, claimed) = (self.index, self.header.records_count);
            return Some(Err(BatchError::RecordsCount { found, claimed }));
        }
        let view = take_record(self.header, &mut self.rest);
        let index = self.index;
        self.index += 1;
        self.left -= 1;
        if view.is_err() {
            self.left = 0;
            self.rest = &[];
        }
        Some(view.map_err(|source| BatchError::Record { index, source }))
    }
}

/// An iterator over the owned records of a batch, created by [`BatchRecords::into_iter`].
#[derive(Clone, Debug)]
pub struct RecordIter {
    header: BatchHeader,
    rest: Bytes,
    index: usize,
    left: usize,
}

impl Iterator for RecordIter {
    type Item = Result<Record, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut views = RecordViews {
            header: &self.header,
            rest: &self.rest,
            index: self.index,
            left: self.left,
        };
        let owned = views.next().map(|view| view.map(|view| view.keep(&self.rest)));
        let (index, left, taken) = (views.index, views.left, self.rest.len() - views.rest.len());
        self.rest.advance(taken);
        (self.index, self.left) = (index, left);
        owned
    }
}

/// A resumable cursor that owns a batch and returns borrowed records.
#[derive(Clone, Debug)]
pub struct RecordCursor {
    records: BatchRecords,
    /// Bytes that were read.
    at: usize,
    index: usize,
    left: usize,
}

impl RecordCursor {
    /// A cursor in front of the first record.
    pub fn new(records: BatchRecords) -> Self {
        let left = usize::try_from(records.header.records_count).unwrap_or(0);
        Self { records, at: 0, index: 0, left }
    }

    /// The next record; after an error there is none.
    pub fn next_view(&mut self) -> Option<Result<RecordView<'_>, BatchError>> {
        let rest = self.records.bytes.get(self.at..).unwrap_or_default();
        let (index, left) = (self.index, self.left);
        let mut views = RecordViews { header: &self.records.header, rest, index, left };
        let view = views.next();
        self.at += rest.len() - views.rest.len();
        (self.index, self.left) = (views.index, views.left);
        view
    }

    /// The number of remaining records according to the header. Reading them may still fail.
    pub fn left(&self) -> usize {
        self.left
    }

    /// Whether there is neither a record nor an error to come.
    pub fn is_done(&self) -> bool {
        self.left == 0 && self.at >= self.records.bytes.len()
    }
}

/// Reads headers that were cut out by [`RecordView::raw_headers`].
pub fn read_headers(count: usize, bytes: &[u8]) -> impl Iterator<Item = RecordHeader<'_>> {
    headers(count, bytes)
}

impl<'a> RecordView<'a> {
    /// How many headers there are, and their bytes, for [`read_headers`] to read later.
    pub fn raw_headers(&self) -> (usize, &'a [u8]) {
        (self.headers_count, self.headers)
    }

    /// The headers.
    pub fn headers(&self) -> impl Iterator<Item = RecordHeader<'a>> + use<'a> {
        headers(self.headers_count, self.headers)
    }

    /// Converts the view into an owned record that shares `bytes`, the buffer that it borrows from.
    fn keep(&self, bytes: &Bytes) -> Record {
        Record {
            offset: self.offset,
            timestamp: self.timestamp,
            key: self.key.map(|key| bytes.slice_ref(key)),
            value: self.value.map(|value| bytes.slice_ref(value)),
            headers_count: self.headers_count,
            headers: if self.headers.is_empty() {
                Bytes::new()
            } else {
                bytes.slice_ref(self.headers)
            },
        }
    }
}

impl Record {
    pub(super) fn without_headers(
        offset: Offset,
        timestamp: i64,
        key: Option<Bytes>,
        value: Option<Bytes>,
    ) -> Self {
        Self { offset, timestamp, key, value, headers_count: 0, headers: Bytes::new() }
    }

    /// The headers.
    pub fn headers(&self) -> impl Iterator<Item = RecordHeader<'_>> {
        headers(self.headers_count, &self.headers)
    }
}

/// Headers that were checked when their record was read.
fn headers(count: usize, mut bytes: &[u8]) -> impl Iterator<Item = RecordHeader<'_>> {
    (0..count).map_while(move |_| {
        let (key, value) = read_header(&mut bytes).ok()?;
        Some(RecordHeader { key, value })
    })
}

fn take_record<'a>(
    header: &BatchHeader,
    from: &mut &'a [u8],
) -> Result<RecordView<'a>, DecodeError> {
    let length = read_length(from)?;
    let (fields, headers) = read_record(from.slice(length)?)?;
    let Fields { timestamp_delta, offset_delta, key, value, headers_count } = fields;
    let timestamp = match header.attributes.timestamp_type() {
        TimestampType::LogAppendTime => header.max_timestamp,
        // Deltas are relative to the base timestamp even when it is the delete horizon.
        TimestampType::CreateTime => header.base_timestamp.wrapping_add(timestamp_delta),
    };
    let offset = Offset(header.base_offset.0.wrapping_add(i64::from(offset_delta)));
    Ok(RecordView { offset, timestamp, key, value, headers_count, headers })
}
