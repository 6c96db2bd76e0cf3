//! Finds the next batch of a segment after a damaged one.
//!
//! A damaged batch's length may be wrong, and a record may hold bytes that look like a batch, even with a valid
//! checksum. So a position is accepted only if the chain of headers from there ends exactly at a *landmark*: the next
//! position in the offset index, or the segment's end. A batch nested in a record never does, because a record has more
//! bytes after its value.
//!
//! The result is not trusted: the caller checks each batch from there on.

use super::damage::ResyncPoint;
use super::head::{HEAD_BYTES, ParsedHeader};
use super::scan::{Scanner, Step, WINDOW_LOOKUP};
use crate::disk::{DiskError, DiskFile};
use std::ops::Range;

/// When searching past damage, this many consecutive valid batch headers confirm a batch boundary. They need not lead
/// to a position in the offset index, because the index may be lost too.
const CHAIN_MAX: usize = 1000;
/// The number of bytes searched at a time.
const SEARCH_BYTES: usize = 256 * 1024;

/// A search for the next valid batch after a corrupt part of a segment.
pub(super) struct Search<'a> {
    pub file: &'a dyn DiskFile,
    /// The segment's size.
    pub size: u64,
    /// A candidate batch is plausible only if its first and last offsets are in this range.
    pub offsets: Range<i64>,
    /// Positions where batches begin, ascending.
    pub batch_starts: Vec<u64>,
}

impl Search<'_> {
    /// Finds the next valid batch after the damaged one at `position`. If there is none, the returned offset is the end
    /// of [`Search::offsets`].
    pub fn resync_after(&self, position: u64) -> Result<ResyncPoint, DiskError> {
        let mut own = Scanner::new(self.file, position, self.size, WINDOW_LOOKUP);
        if let Step::Batch(damaged) = own.step()?
            && let Some(behind) = self.follow_chain(damaged.end())?
        {
            return Ok(behind);
        }
        let mut from = position.saturating_add(1);
        while let Some(candidate) = self.next_header(from)? {
            if let Some(behind) = self.follow_chain(candidate)? {
                return Ok(behind);
            }
            from = candidate.saturating_add(1);
        }
        Ok(self.end())
    }

    fn end(&self) -> ResyncPoint {
        ResyncPoint { position: self.size, offset: self.offsets.end }
    }

    /// Follows consecutive batch headers from `from`, and returns the first batch with plausible offsets. Returns
    /// `None` if it meets a corrupt header before an indexed position, the segment's end or `CHAIN_MAX` batches.
    fn follow_chain(&self, from: u64) -> Result<Option<ResyncPoint>, DiskError> {
        let mut scanner = Scanner::new(self.file, from, self.size, WINDOW_LOOKUP);
        let mut first = None;
        for _ in 0..CHAIN_MAX {
            let batch = match scanner.step()? {
                Step::Batch(batch) => batch,
                Step::End => return Ok(Some(first.unwrap_or(self.end()))),
                Step::Corrupt { .. } => return Ok(None),
            };
            if first.is_none() && self.is_plausible(&batch.head) {
                first = Some(ResyncPoint { position: batch.position, offset: batch.head.base });
            }
            if first.is_some() && self.batch_starts.binary_search(&batch.end()).is_ok() {
                return Ok(first);
            }
        }
        Ok(first)
    }

    fn is_plausible(&self, head: &ParsedHeader) -> bool {
        self.offsets.contains(&head.base) && self.offsets.contains(&head.last)
    }

    /// The first position at or after `from` that looks like a batch with plausible offsets.
    fn next_header(&self, from: u64) -> Result<Option<u64>, DiskError> {
        let mut buffer = vec![0; SEARCH_BYTES + HEAD_BYTES];
        let mut at = from;
        while at < self.size {
            let read = self.file.read_at(&mut buffer, at)?;
            let bytes = buffer.get(..read).unwrap_or_default();
            let is_last = at.saturating_add(read as u64) >= self.size;
            let places = if is_last { read } else { read.saturating_sub(HEAD_BYTES) };
            for skip in 0..places {
                // Check the magic byte first, because that cheaply rules out nearly all positions as the start of a
                // batch.
                if bytes.get(skip + 16).is_none_or(|format| *format > 2) {
                    continue;
                }
                let head = ParsedHeader::parse(bytes.get(skip..).unwrap_or_default());
                if head.is_some_and(|head| self.is_plausible(&head)) {
                    return Ok(Some(at.saturating_add(skip as u64)));
                }
            }
            if is_last || places == 0 {
                break;
            }
            at = at.saturating_add(places as u64);
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, MemoryDisk, OpenMode};
    use std::path::Path;

    /// Builds a fake one-record batch: a plausible header, followed by the raw `value` instead of an encoded record.
    fn batch(base: i64, value: &[u8]) -> Vec<u8> {
        let mut bytes = vec![0; HEAD_BYTES];
        let length = (HEAD_BYTES + value.len() + 1 - 12) as i32;
        bytes[..8].copy_from_slice(&base.to_be_bytes());
        bytes[8..12].copy_from_slice(&length.to_be_bytes());
        bytes[16] = 2;
        bytes[57..61].copy_from_slice(&1i32.to_be_bytes());
        bytes.extend(value);
        // A record ends with its header count, here 0.
        bytes.push(0);
        bytes
    }

    fn resync(bytes: &[u8], batch_starts: &[u64]) -> (u64, i64) {
        let disk = MemoryDisk::new();
        disk.create_folder(Path::new("/")).unwrap();
        let file = disk.open(Path::new("/log"), OpenMode::Truncate).unwrap();
        file.write_at(&[bytes], 0).unwrap();
        let batch_starts = batch_starts.to_vec();
        let search =
            Search { file: &*file, size: bytes.len() as u64, offsets: 0..10, batch_starts };
        let behind = search.resync_after(0).unwrap();
        (behind.position, behind.offset)
    }

    #[test]
    fn a_batch_nested_in_a_record_is_skipped() {
        let nested = [batch(5, b"a"), batch(6, b"b")].concat();
        let damaged = batch(0, &nested);
        let next = damaged.len() as u64;
        let mut bytes = [damaged, batch(1, b"c"), batch(2, b"d")].concat();
        let size = bytes.len() as u64;
        for batch_starts in [&[][..], &[next], &[next, size]] {
            assert_eq!(resync(&bytes, batch_starts), (next, 1), "its length is right");
            bytes[10] ^= 1;
            assert_eq!(resync(&bytes, batch_starts), (next, 1), "its length is wrong");
            bytes[10] ^= 1;
        }
    }

    #[test]
    fn the_search_returns_the_segment_end_if_no_batch_follows() {
        let mut bytes = [batch(0, b"a"), batch(1, b"b")].concat();
        let size = bytes.len() as u64;
        bytes[size as usize / 2..].fill(0);
        assert_eq!(resync(&bytes, &[]), (size, 10));
        let elsewhere = [batch(0, b"a"), batch(20, b"b")].concat();
        assert_eq!(resync(&elsewhere, &[]), (elsewhere.len() as u64, 10), "no offsets of this one");
    }
}
