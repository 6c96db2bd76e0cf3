//! The log's support for tiered storage: it provides closed segments for upload, and can start at an offset whose
//! earlier records exist only remotely.

use super::Log;
use super::names::FileKind;
use super::producer_state::{ProducerStateManager, parse_snapshot};
use super::recovery::SNAPSHOT_BYTES_MAX;
use crate::disk::{BulkReader, Disk, DiskError, DiskTask, IoThrottle, OpenMode, read_whole};
use crate::error::{ChangeError, ReadError};
use bytes::{Buf, Bytes};
use headwater_types::{EndOffset, LeaderEpoch, Offset};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;

/// The size of each read from a closed segment, in bytes.
const PIECE_BYTES: usize = 1 << 20;

/// A closed segment, to which no more records are appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClosedSegment {
    /// The segment's base offset, which may be below the log start offset.
    pub base: Offset,
    /// The segment's end offset, exclusive.
    pub end: EndOffset,
    /// The segment's size.
    pub bytes: u64,
    /// When the segment's last record arrived.
    pub modified_ms: i64,
}

/// Reads a closed segment from a given batch on, without validating the bytes. Reads bypass the page cache, and do not
/// need the log's lock.
#[derive(Debug)]
pub struct SegmentReader {
    file: BulkReader,
    /// Bytes of the first block that lie before the first batch.
    skipped_bytes: usize,
    piece: Bytes,
    disk: Arc<dyn Disk>,
    snapshot: PathBuf,
}

impl SegmentReader {
    /// The producer snapshot at the segment's end. `None` if it is missing or damaged.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn snapshot(&self) -> Result<Option<Bytes>, DiskError> {
        let bytes = read_whole(&*self.disk, &self.snapshot, SNAPSHOT_BYTES_MAX)?;
        Ok(bytes.filter(|bytes| parse_snapshot(bytes).is_ok()))
    }
}

impl io::Read for SegmentReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() && !self.file.is_at_end() {
            // Drop the previous chunk first, because the reader can reuse its buffer only if nothing refers to it.
            self.piece = Bytes::new();
            let piece = self.file.read(0).map_err(io::Error::other)?;
            if piece.is_empty() {
                let path = self.file.file().path();
                let error = DiskError::new("read", path, ErrorKind::UnexpectedEof);
                return Err(io::Error::other(error));
            }
            self.file.consume(piece.len());
            self.piece = piece.slice(std::mem::take(&mut self.skipped_bytes).min(piece.len())..);
        }
        let bytes = into.len().min(self.piece.len());
        self.piece.copy_to_slice(into.split_at_mut(bytes).0);
        Ok(bytes)
    }
}

impl Log {
    /// The closed segments that end after the log's start, in order.
    pub fn closed_segments(&self) -> impl Iterator<Item = ClosedSegment> {
        let all = self.sealed.iter().map(|(base, segment)| ClosedSegment {
            base: Offset(*base),
            end: self.segment_end(*base),
            bytes: segment.size,
            modified_ms: self.segment_arrived_ms(*base),
        });
        all.filter(|segment| segment.end.covers(self.log_start))
    }

    /// The time from which retention counts a segment's age. The first call for a segment may read from disk.
    ///
    /// # Errors
    /// The files cannot be read.
    pub fn newest_ms(&self, segment: &ClosedSegment) -> Result<i64, ReadError> {
        let latest_ms = self.arrivals.of(self.log_end.0).unwrap_or(segment.modified_ms);
        self.retained_from_ms(segment.base.0, latest_ms)
    }

    /// When the active segment's first record arrived, or when the empty segment was begun or opened.
    pub fn active_since_ms(&self) -> Option<i64> {
        self.active.as_ref().map(|active| active.created_ms)
    }

    /// When the first record of the segment that has `offset` arrived. `None` if the log ends before `offset`. It reads
    /// no file.
    pub fn first_write_ms(&self, offset: Offset) -> Option<i64> {
        let offset = offset.max(self.log_start);
        if !self.log_end.covers(offset) {
            return None;
        }
        let (base, _) = self.segments().rfind(|(base, _)| *base <= offset.0)?;
        self.arrivals.of(base)
    }

    /// Each leader epoch with its start offset, in order. The first epoch's start offset advances with the log start
    /// offset.
    pub fn epoch_starts(&self) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
        self.epochs.entries().iter().map(|entry| (LeaderEpoch(entry.epoch), Offset(entry.start)))
    }

    /// An upper bound for the leader epoch of the records before the log start. It is not stored, so a reopened log
    /// uses its first epoch.
    pub fn epoch_before_start(&self) -> Option<LeaderEpoch> {
        self.epoch_before_start
    }

    /// Opens a reader for the closed segment that ends at `end`. It starts at the batch that contains `from`, or else
    /// at the next batch.
    ///
    /// # Errors
    /// There is no such segment, its file cannot be read, or the log is damaged at or after `from`. Damage in a later
    /// segment counts too, because it may hide an abort marker for these records.
    pub fn open_closed(&self, from: Offset, end: EndOffset) -> Result<SegmentReader, ReadError> {
        let last = self.sealed.range(..end.0).next_back();
        let Some((&base, segment)) = last.filter(|(base, _)| self.segment_end(**base) == end)
        else {
            let (start, end) = (self.log_start, self.log_end);
            return Err(ReadError::OutOfRange { offset: from, start, end });
        };
        let position = match from.0 <= base {
            true => 0,
            false => self.find_batch(base, from)?.map_or(segment.size, |batch| batch.position),
        };
        let sound = self.intact_until(from)?;
        self.intact_until(sound.next())?;
        // Throttle the reads in favour of producers' syncs, unless more closed segments are waiting for upload.
        let throttle = IoThrottle::default();
        if self.sealed.contains_key(&end.0) {
            throttle.disable();
        }
        let file = self.disk.open(&self.log_path(base), OpenMode::Read)?;
        let mut file = BulkReader::new(file, segment.size, PIECE_BYTES, throttle);
        Ok(SegmentReader {
            skipped_bytes: file.seek_to_block(position),
            file,
            piece: Bytes::new(),
            disk: Arc::clone(&self.disk),
            snapshot: self.path(end.0, FileKind::Snapshot),
        })
    }

    /// A producer snapshot of the producers that have no open transaction and no batch at or after `start`. Without it,
    /// a replica that fetches from `start` would never learn of them. `None` if there are no such producers.
    pub fn idle_producers(&self, start: Offset) -> Option<Bytes> {
        self.producers.snapshot_of_idle(start).map(Bytes::from)
    }

    /// Like [`truncate_fully_and_start_at`](Self::truncate_fully_and_start_at), but also loads the producer state from
    /// a snapshot taken at `start`. A crash never leaves the new log start without that state.
    ///
    /// # Errors
    /// As for `truncate_fully_and_start_at`, or the snapshot is damaged.
    pub fn start_at_snapshot(
        &mut self,
        start: Offset,
        snapshot: Option<&[u8]>,
        now_ms: i64,
    ) -> Result<(), ChangeError> {
        let Some(snapshot) = snapshot else {
            return self.truncate_fully_and_start_at(start, now_ms);
        };
        let path = self.path(start.0, FileKind::Snapshot);
        let lines = parse_snapshot(snapshot).map_err(|problem| {
            ChangeError::Offline(DiskError::new("install", &path, io::Error::other(problem)))
        })?;
        let started = self.truncate_fully_with_snapshot(start, Some(snapshot), now_ms);
        if started.is_ok() {
            self.producers = ProducerStateManager::from_snapshot(&lines);
            self.date_reloaded_state(now_ms);
        } else if self.active.is_none() {
            // Remove the snapshot, so that it is not loaded if the log later restarts at another offset. If this fails,
            // opening the log removes it.
            let _ = self.disk.run(&DiskTask::Unlink(path));
        }
        started
    }
}
