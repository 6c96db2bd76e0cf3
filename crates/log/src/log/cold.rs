//! Verifies the checksums of cold data without the log's lock. Data is cold if it was not verified since the log was
//! opened.
//!
//! A read verifies each chunk of a segment on its first access (see [`verified`](super::verified)). It does so under
//! the log's lock, so producers would wait for the disk. To avoid that, the broker first gets the read's unverified
//! chunks from the log, checksums them on another thread, and returns them. The log then only compares batch headers,
//! which are in the page cache.

use super::Log;
use super::scan::{Scanner, Step, WINDOW_WHOLE};
use super::segment::relative;
use super::verified::CHUNK_BYTES;
use crate::disk::{DiskFile, FileSlice};
use crate::error::ReadError;
use headwater_types::{Offset, buggify};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// If a segment has fewer unverified bytes than this, the reader verifies them inline, because that costs only about
/// one disk read.
const COLD_BYTES_MIN: u64 = 128 * 1024;

/// A part of a segment that was not checked since the log was opened.
#[derive(Debug)]
pub struct ColdChunk {
    file: Arc<dyn DiskFile>,
    segment: i64,
    /// The segment's size in bytes.
    size: u64,
    /// The chunk's byte range in the segment. A batch belongs to the chunk if it starts in this range.
    part: Range<u64>,
    /// The byte range whose batch checksums have been verified so far. It starts at a batch boundary, which may precede
    /// the chunk.
    checksummed: Range<u64>,
    /// The log, and its count of removals and truncations when the chunk was created. They show whether the chunk is
    /// stale.
    origin: (Arc<super::LogIdentity>, u64),
}

impl ColdChunk {
    /// Reads the chunk and verifies its checksums, without the log's lock. It stops at the first problem, which
    /// [`Log::take_checked`] then finds again and reports.
    pub fn check(&mut self) {
        let mut scanner = Scanner::new(&*self.file, self.checksummed.end, self.size, WINDOW_WHOLE);
        while self.checksummed.end < self.part.end
            && let Ok(Step::Batch(batch)) = scanner.step()
            && let Ok(true) = scanner.has_valid_checksum(&batch)
        {
            self.checksummed.end = batch.end();
        }
    }
}

impl Log {
    /// The first unchecked chunk that a read of `bytes` bytes from an offset would touch. Also `None` if the files
    /// cannot be read, because the read itself then reports that.
    pub fn cold_chunk(&self, from: Offset, bytes: usize) -> Option<ColdChunk> {
        let segment = self.segment_before_tail(from)?;
        let verified = self.verified(segment)?;
        let is_small =
            || verified.cold_bytes() < COLD_BYTES_MIN && !buggify::fires("log: data is cold");
        if !self.log_end.covers(from) || verified.cold_bytes() == 0 || is_small() {
            return None;
        }
        let start = self.position_near(segment, from)?;
        let size = self.segment_size(segment);
        // Include one more chunk and the segment's last chunk, because a read also verifies the batch after the
        // requested range, and may verify the last index entry.
        let end = start.saturating_add(bytes as u64).saturating_add(CHUNK_BYTES).min(size);
        let chunks = (start / CHUNK_BYTES..end.div_ceil(CHUNK_BYTES)).chain([size / CHUNK_BYTES]);
        let mut parts =
            chunks.map(|chunk| chunk * CHUNK_BYTES..size.min((chunk + 1) * CHUNK_BYTES));
        let part = parts.find(|part| !part.is_empty() && !verified.is_checked(part))?;
        let entry = self.entry_by_position(segment, part.start.saturating_sub(1)).ok()?;
        let first = entry.map_or(0, |entry| entry.position.into());
        let origin = (Arc::clone(&self.identity), self.segment_changes());
        Some(ColdChunk {
            file: self.log_file(segment).ok()?,
            segment,
            size,
            part,
            checksummed: first..first,
            origin,
        })
    }

    /// Completes the verification of a chunk. If segments were removed or truncated since the chunk was created, it
    /// stays unverified.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn take_checked(&self, chunk: ColdChunk) -> Result<(), ReadError> {
        let ColdChunk { segment, part, checksummed, origin: (identity, changes), .. } = chunk;
        let is_current =
            Arc::ptr_eq(&identity, &self.identity) && changes == self.segment_changes();
        match self.verified(segment).filter(|verified| is_current && !verified.is_checked(&part)) {
            Some(verified) => self.check_chunk(segment, verified, &part, checksummed),
            None => Ok(()),
        }
    }

    /// The approximate file range of a read of `bytes` bytes at `from`. Its data is not validated, so use it only to
    /// fill the page cache. `None` near the log end, or if the files cannot be read.
    pub fn prefetch_range(&self, from: Offset, bytes: usize) -> Option<FileSlice> {
        let segment = self.segment_before_tail(from).filter(|_| self.log_end.covers(from))?;
        let position = self.position_near(segment, from)?;
        let length = self.segment_size(segment).saturating_sub(position).min(bytes as u64);
        let (file, length) = (self.log_file(segment).ok()?, u32::try_from(length).ok()?);
        Some(FileSlice { file, position, length })
    }

    /// The segment that holds an offset, unless its batch is in the tail cache.
    fn segment_before_tail(&self, from: Offset) -> Option<i64> {
        match self.active.as_ref().filter(|active| active.base <= from.0) {
            Some(active) => active.tail.batches_from(from.0).is_none().then_some(active.base),
            None => Some(*self.sealed.range(..=from.0).next_back()?.0),
        }
    }

    /// A file position at or shortly before the offset `from`, found without reading any batches.
    fn position_near(&self, segment: i64, from: Offset) -> Option<u64> {
        self.cursors.find(segment, from.0).or_else(|| {
            let entry = self.entry_by_offset(segment, relative(segment, from.0)?).ok()?;
            Some(entry.map_or(0, |entry| entry.position.into()))
        })
    }

    fn segment_changes(&self) -> u64 {
        self.removals.load(Ordering::SeqCst) + self.sync.truncations.load(Ordering::SeqCst)
    }
}
