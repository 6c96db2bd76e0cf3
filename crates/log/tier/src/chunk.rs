//! Verified reads of a segment in the store. No byte is returned before its checksum is checked.

use crate::batches::{self, Batch};
use crate::error::{Error, ErrorKind, if_found};
use crate::format::load;
use crate::index::Index;
use crate::manifest::{RemoteLocation, Segment};
use crate::store::{Store, ThrottleFn};
use bytes::Bytes;
use headwater_protocol::records::{ReceivedBatch, crc32c};
use headwater_types::{EndOffset, LeaderEpoch, Offset};
use std::fmt;
use std::ops::Range;

/// The target size of a chunk, which is a range of whole batches in a remote segment. A chunk ends with the batch that
/// reaches this size.
pub const CHUNK_BYTES: usize = 4 << 20;

/// The number of chunks read per object store request. Short reads are wasteful, because a store may load a whole
/// multipart upload part to serve any range within it.
pub const CHUNKS_PER_REQUEST: usize = 4;

/// A part of a remote segment, consisting of whole batches.
pub struct Chunk {
    bytes: Bytes,
    /// The batches before `end`.
    batches: Vec<Batch>,
    end: EndOffset,
}

impl fmt::Debug for Chunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Chunk").field("end", &self.end).finish_non_exhaustive()
    }
}

impl Chunk {
    /// Reads chunks with one request. `each` gets one result per chunk number, in order and as soon as it arrives.
    pub fn load(
        store: &dyn Store,
        location: &RemoteLocation,
        segment: &Segment,
        index: &Index,
        mut numbers: Range<usize>,
        each: &mut dyn FnMut(Result<Self, Error>),
    ) {
        let key = location.key(segment, "log");
        let entries = index.entries.iter().take(numbers.end).skip(numbers.start);
        let lengths: Vec<u64> = entries.map(|entry| entry.length).collect();
        let first = index.entries.get(numbers.start);
        let mut check = |bytes| {
            if let Some(number) = numbers.next() {
                let checked = Self::check(bytes, segment, index, number);
                each(checked.map_err(|reason| Error::damaged(&key, reason)));
            }
        };
        let read = match first {
            // The store cannot read an empty range, so read the whole empty object.
            Some(first) if first.length == 0 => store.get(&key, 0).map(|(bytes, _)| check(bytes)),
            Some(first) => store.get_ranges(&key, first.position, &lengths, &mut check),
            None => Ok(()),
        };
        for number in numbers {
            let absent = || Error::damaged(&key, format!("it has no chunk {number}"));
            each(Err(read.clone().err().unwrap_or_else(absent)));
        }
    }

    /// Checks the chunk's checksum, and each batch's frame, offsets and checksum. The error is a phrase for an error
    /// message.
    fn check(
        bytes: Bytes,
        segment: &Segment,
        index: &Index,
        number: usize,
    ) -> Result<Self, String> {
        let entry = index.entries.get(number).ok_or("it has too few chunks")?;
        let before = number.checked_sub(1).and_then(|before| index.entries.get(before));
        let from = before.map_or(segment.base, |before| before.end.next());
        if crc32c(&bytes) != entry.crc {
            return Err(format!("the checksum of the offsets {from}..{} is wrong", entry.end));
        }
        let mut batches = batches::check(&bytes, from, entry.end)?;
        let end = entry.end.min(segment.end);
        batches.retain(|batch| batch.end <= end);
        Ok(Self { bytes, batches, end })
    }

    /// The chunk's size in memory, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.bytes.len() + self.batches.capacity() * size_of::<Batch>()
    }

    /// Returns whole batches that begin before `upper`, starting with the one that contains or follows `from`. Also
    /// returns the next offset to read.
    ///
    /// It skips leading batches without records, as the local log does for consumers. If no batch fits, the bytes are
    /// empty and the next offset is `from`. If no batch with records is left, the bytes are empty and the next offset
    /// is the chunk's end, at most `upper`.
    pub fn read(
        &self,
        from: Offset,
        upper: EndOffset,
        bytes_max: usize,
        at_least_one: bool,
    ) -> (Bytes, Offset) {
        let mut batches = self.between(from, upper).skip_while(|one| !one.has_records).peekable();
        let Some(start) = batches.peek().map(|first| first.span.start) else {
            return (Bytes::new(), self.next(from, upper));
        };
        let fitting = batches.take_while(|one| {
            one.span.end - start <= bytes_max || (at_least_one && one.span.start == start)
        });
        match fitting.last() {
            Some(last) => (self.bytes.slice(start..last.span.end), last.end.next()),
            None => (Bytes::new(), from),
        }
    }

    /// The offset, timestamp and leader epoch of the first record in `from..upper` with a timestamp of at least
    /// `timestamp_ms`. If this chunk has none, returns `Err` with the offset at which to continue the search.
    pub fn find_time(
        &self,
        timestamp_ms: i64,
        from: Offset,
        upper: EndOffset,
    ) -> Result<(Offset, i64, LeaderEpoch), Offset> {
        let may_have = |one: &&Batch| one.has_records && one.max_timestamp >= timestamp_ms;
        for batch in self.between(from, upper).filter(may_have) {
            let is_wanted = |(offset, timestamp): &(Offset, i64)| {
                *offset >= from && upper.covers(*offset) && *timestamp >= timestamp_ms
            };
            let mut found = None;
            let visit =
                |offset, timestamp| found = found.or(Some((offset, timestamp)).filter(is_wanted));
            let read = ReceivedBatch::from_bytes(self.bytes.slice(batch.span.clone()))
                .and_then(|received| batches::for_each_time(received, visit));
            if read.is_err() {
                // If a batch's records cannot be read, use its first offset and largest timestamp, as the local log does.
                found = Some((batch.base.max(from), batch.max_timestamp)).filter(is_wanted);
            }
            if let Some((offset, timestamp)) = found {
                return Ok((offset, timestamp, batch.epoch));
            }
        }
        Err(self.next(from, upper))
    }

    fn between(&self, from: Offset, upper: EndOffset) -> impl Iterator<Item = &Batch> {
        let first = self.batches.partition_point(|one| !one.end.covers(from));
        self.batches.iter().skip(first).take_while(move |one| upper.covers(one.base))
    }

    fn next(&self, from: Offset, upper: EndOffset) -> Offset {
        self.end.min(upper).next().max(from)
    }
}

/// Returns the offset at which a new replica starts its local log, and the producer snapshot for that offset. It is the
/// end of the first remote segment that has a snapshot and ends at or after `leaders_start`. If there is no such
/// segment, or no manifest yet, it is `leaders_start`.
///
/// A missing or damaged snapshot is skipped and reported to `skipped`, because the replica needs no record from the
/// store, and failing would leave the partition under-replicated.
pub fn replica_start(
    store: &dyn Store,
    location: &RemoteLocation,
    leaders_start: Offset,
    skipped: &mut dyn FnMut(Error),
) -> Result<(Offset, Option<Bytes>), Error> {
    let manifest = if_found(load(store, location))?;
    for segment in manifest.iter().flat_map(|manifest| &manifest.segments) {
        if let Some(blob) = segment.snapshot.filter(|_| segment.end.next() >= leaders_start) {
            match blob.read(store, &location.key(segment, "snapshot")) {
                Ok(snapshot) => return Ok((segment.end.next(), Some(snapshot))),
                Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Damaged) => {
                    skipped(error);
                }
                Err(error) => return Err(error),
            }
        }
    }
    Ok((leaders_start, None))
}

/// Downloads and verifies a segment's objects in the store. Returns their total size in bytes.
pub fn verify_segment(
    store: &dyn Store,
    location: &RemoteLocation,
    segment: &Segment,
    pace: &mut ThrottleFn<'_>,
) -> Result<u64, Error> {
    pace(segment.index.bytes as usize)?;
    let index = Index::load(store, location, segment)?;
    for first in (0..index.entries.len()).step_by(CHUNKS_PER_REQUEST) {
        let numbers = first..index.entries.len().min(first + CHUNKS_PER_REQUEST);
        numbers.clone().try_for_each(|number| pace(index.chunk_bytes(number)))?;
        let mut failure = None;
        Chunk::load(store, location, segment, &index, numbers, &mut |chunk| {
            failure = failure.take().or(chunk.err());
        });
        failure.map_or(Ok(()), Err)?;
    }
    if let Some(blob) = segment.snapshot {
        pace(blob.bytes as usize)?;
        blob.read(store, &location.key(segment, "snapshot"))?;
    }
    Ok(segment.bytes + segment.index.bytes + segment.snapshot.map_or(0, |blob| blob.bytes))
}
