//! The format of a remote segment's `.chunks` object, which lists its chunks and aborted transactions. All numbers are
//! big-endian.
//!
//! ```text
//! version: u32, chunks: u64, aborted transactions: u64
//! each chunk:       position: u64, length: u64, end offset: i64, largest timestamp: i64, CRC-32C: u32
//! each transaction: producer: i64, first offset: i64, offset of the marker: i64
//! ```

use crate::error::Error;
use crate::local::AbortedTxn;
use crate::manifest::{RemoteLocation, Segment};
use crate::store::Store;
use bytes::{Buf, BufMut, Bytes, TryGetError};
use headwater_types::{EndOffset, Offset, ProducerId};
use std::ops::Range;

const VERSION: u32 = 1;

/// The index entry of one chunk (a range of whole batches). The last chunk ends at the uploaded segment's end offset. A
/// segment without batches has one empty chunk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub position: u64,
    pub length: u64,
    pub end: EndOffset,
    pub max_timestamp: i64,
    /// The chunk's checksum. It is needed because a batch's own checksum omits its offset and epoch.
    pub crc: u32,
}

/// The chunks and aborted transactions of a segment in the store.
#[derive(Debug)]
pub struct Index {
    /// All chunks of the object, including those truncated after an unclean election.
    pub(crate) entries: Vec<Entry>,
    /// The segment's end in the manifest.
    end: EndOffset,
    /// The aborted transactions, sorted by marker offset. Each is paired with the lowest first offset among itself and
    /// all later ones, so that a search can stop early.
    aborted: Vec<(AbortedTxn, Offset)>,
}

impl Index {
    /// Reads and checks the index.
    pub fn load(
        store: &dyn Store,
        location: &RemoteLocation,
        segment: &Segment,
    ) -> Result<Self, Error> {
        let key = location.key(segment, "chunks");
        let mut bytes = segment.index.read(store, &key)?;
        let short = |_: TryGetError| Error::damaged(&key, "it is cut short");
        let version = bytes.try_get_u32().map_err(short)?;
        if version > VERSION {
            return Err(Error::newer_format(&key, version.into()));
        }
        let index = Self::decode(&mut bytes, segment.end).map_err(short)?;
        match version == VERSION && bytes.is_empty() && index.fits(segment) {
            true => Ok(index),
            false => Err(Error::damaged(&key, "it does not fit the manifest")),
        }
    }

    /// The index's size in memory, in bytes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + size_of_val(self.entries.as_slice())
            + size_of_val(self.aborted.as_slice())
    }

    /// The number of chunks up to the segment's end.
    pub fn chunk_count(&self) -> usize {
        self.entries.partition_point(|entry| entry.end < self.end) + 1
    }

    /// The size of the chunk at index `number`, or 0 if there is no such chunk.
    pub fn chunk_bytes(&self, number: usize) -> usize {
        self.entries.get(number).map_or(0, |entry| entry.length as usize)
    }

    /// The first chunk that ends after the offset.
    pub fn chunk_of(&self, offset: Offset) -> Option<usize> {
        let number = self.entries.partition_point(|entry| !entry.end.covers(offset));
        self.end.covers(offset).then_some(number)
    }

    /// The first chunk that ends after `from`, and whose largest timestamp is at least `timestamp_ms`.
    pub fn chunk_at_time(&self, timestamp_ms: i64, from: Offset) -> Option<usize> {
        (self.chunk_of(from)?..self.chunk_count()).find(|number| {
            self.entries.get(*number).is_some_and(|entry| entry.max_timestamp >= timestamp_ms)
        })
    }

    /// The aborted transactions that overlap these offsets, in the order of their markers.
    pub fn aborted(&self, offsets: Range<Offset>) -> Vec<AbortedTxn> {
        let first = self.aborted.partition_point(|(one, _)| one.last < offsets.start);
        let near = self.aborted.iter().skip(first).take_while(|(_, least)| *least < offsets.end);
        near.map(|(one, _)| *one).filter(|one| one.first < offsets.end).collect()
    }

    pub(crate) fn encode(entries: &[Entry], aborted: &[AbortedTxn]) -> Bytes {
        let mut out: Vec<u8> = Vec::new();
        out.put_u32(VERSION);
        out.put_u64(entries.len() as u64);
        out.put_u64(aborted.len() as u64);
        for entry in entries {
            out.put_u64(entry.position);
            out.put_u64(entry.length);
            out.put_i64(entry.end.0);
            out.put_i64(entry.max_timestamp);
            out.put_u32(entry.crc);
        }
        for one in aborted {
            out.put_i64(one.producer.0);
            out.put_i64(one.first.0);
            out.put_i64(one.last.0);
        }
        Bytes::from(out)
    }

    fn decode(bytes: &mut Bytes, end: EndOffset) -> Result<Self, TryGetError> {
        let (chunks, transactions) = (bytes.try_get_u64()?, bytes.try_get_u64()?);
        let mut index = Self { entries: Vec::new(), end, aborted: Vec::new() };
        for _ in 0..chunks {
            index.entries.push(Entry {
                position: bytes.try_get_u64()?,
                length: bytes.try_get_u64()?,
                end: EndOffset(bytes.try_get_i64()?),
                max_timestamp: bytes.try_get_i64()?,
                crc: bytes.try_get_u32()?,
            });
        }
        for _ in 0..transactions {
            let producer = ProducerId(bytes.try_get_i64()?);
            let (first, last) = (Offset(bytes.try_get_i64()?), Offset(bytes.try_get_i64()?));
            index.aborted.push((AbortedTxn { producer, first, last }, first));
        }
        index.aborted.sort_by_key(|(one, _)| one.last);
        let mut so_far = Offset(i64::MAX);
        for (one, least) in index.aborted.iter_mut().rev() {
            so_far = so_far.min(one.first);
            *least = so_far;
        }
        index.entries.shrink_to_fit();
        index.aborted.shrink_to_fit();
        Ok(index)
    }

    /// Whether the index's chunks cover the segment's bytes and offsets without gaps or overlaps.
    fn fits(&self, segment: &Segment) -> bool {
        let (mut position, mut end) = (0u64, segment.base.as_end());
        for entry in &self.entries {
            if entry.position != position || entry.end <= end {
                return false;
            }
            (position, end) = (position.saturating_add(entry.length), entry.end);
        }
        position == segment.bytes && end >= segment.end
    }
}
