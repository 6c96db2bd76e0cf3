//! Reading whole batches.
//!
//! Reads near the log end are served from the [`TailCache`](super::tail::TailCache), without a system call. For older
//! offsets, the offset index gives a nearby position, and headers are scanned from there. The end of each read is
//! cached, so that a sequential reader needs no search. Batches and index entries that were on disk when the log was
//! opened are checked once before they are trusted: see [`verified`](super::verified).

use super::Log;
use super::head::ParsedHeader;
use super::names::FileKind;
use super::offset_index::Entry;
use super::scan::{ScannedBatch, Scanner, Step, WINDOW_HEADER, WINDOW_LOOKUP, WINDOW_WHOLE};
use super::segment::relative;
use super::tail::{COPIED_BYTES_MAX, TailBatch};
use super::types::{Read, ReadLimit, ReadSlice};
use crate::disk::{DiskError, DiskFile, FileSlice};
use crate::error::ReadError;
use headwater_types::{EndOffset, Offset};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// The maximum number of in-memory slices that one read returns. A read that would need more returns a file range
/// instead.
const MEMORY_SLICES_MAX: usize = 64;

/// The largest possible size of a transaction marker's batch. Any larger batch must hold data records.
const MARKER_BYTES_MAX: usize = 128;

/// The number of cached read positions.
const CURSORS_MAX: usize = 8;

/// The positions at which recent reads ended, so that a sequential read needs no search.
#[derive(Debug, Default)]
pub(crate) struct Cursors {
    recent: Mutex<VecDeque<Cursor>>,
}

#[derive(Clone, Copy, Debug)]
struct Cursor {
    segment: i64,
    next: i64,
    position: u64,
}

impl Cursors {
    pub fn find(&self, segment: i64, next: i64) -> Option<u64> {
        let recent = self.recent.lock();
        let found = recent.iter().find(|known| known.segment == segment && known.next == next);
        found.map(|known| known.position)
    }

    fn remember(&self, cursor: Cursor) {
        let mut recent = self.recent.lock();
        recent.retain(|known| (known.segment, known.next) != (cursor.segment, cursor.next));
        if recent.len() == CURSORS_MAX {
            recent.pop_front();
        }
        recent.push_back(cursor);
    }

    pub fn clear(&self) {
        self.recent.lock().clear();
    }
}

impl Log {
    /// Reads whole batches from one segment, starting with the batch that holds `from` or the next record after it. The
    /// first batch may start before `from`, and more data may be available at [`Read::next`].
    ///
    /// # Errors
    /// The offset is out of range or in a damaged part, or the files cannot be read.
    pub fn read(&self, from: Offset, limit: ReadLimit) -> Result<Read, ReadError> {
        self.read_starting_at(from, &limit, StartAt::AnyBatch)
    }

    /// Reads for a consumer: like [`Log::read`], but skips the empty batches that compaction left in
    /// front of the first record, if there is one to read.
    ///
    /// Clients cannot handle a response with only empty batches. Some continue from the last record they got, so they
    /// would fetch the same batches forever. librdkafka treats such a response as truncated, and after ten of them
    /// reports that a message is too large.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn read_records(&self, from: Offset, limit: ReadLimit) -> Result<Read, ReadError> {
        if !self.config.cleanup_compact && !self.may_have_gap_at(from.0) {
            return self.read(from, limit);
        }
        let mut read = self.read_starting_at(from, &limit, StartAt::FirstRecord)?;
        // Read once more, because the first read may have returned only a compacted batch with no records at or after
        // `from`.
        if read.bytes > 0 && read.first < from {
            let max_bytes = limit.max_bytes.saturating_sub(read.bytes);
            let limit = ReadLimit { max_bytes, ..limit };
            // Ignore an error here, because the next read from that offset reports it.
            if let Ok(more) = self.read_starting_at(read.next, &limit, StartAt::FirstRecord) {
                read.bytes += more.bytes;
                read.slices.extend(more.slices);
                read.next = more.next;
            }
        }
        Ok(read)
    }

    /// Whether the range holds a record that is neither a transaction marker nor aborted. Reads only batch headers. An
    /// aborted record may be taken as committed if its abort marker lies beyond the range.
    ///
    /// # Errors
    /// The files cannot be read.
    pub fn has_records(&self, range: Range<Offset>) -> Result<bool, ReadError> {
        if self.ends_in_record(&range) {
            return Ok(true);
        }
        let aborted = self.aborted_transactions(range.clone())?;
        let is_aborted = |head: &ParsedHeader| {
            let mut own = aborted.iter().filter(|it| it.producer.0 == head.producer);
            head.is_transactional() && own.any(|it| (it.first.0..it.last.0).contains(&head.base))
        };
        let decides = |head: &ParsedHeader| {
            head.base >= range.end.0 || (head.count > 0 && !head.is_control() && !is_aborted(head))
        };
        let holding = self.segments().map(|(base, _)| base).rfind(|base| *base <= range.start.0);
        for (segment, _) in self.segments().filter(|(base, _)| Some(*base) >= holding) {
            let Some(first) = self.find_batch(segment, range.start)? else { continue };
            if decides(&first.head) {
                return Ok(first.head.base < range.end.0);
            }
            if let Some(found) = self.first_where(segment, first.end(), WINDOW_LOOKUP, decides)? {
                return Ok(found.head.base < range.end.0);
            }
        }
        Ok(false)
    }

    /// The active segment's base offset and size in bytes.
    pub fn last_segment(&self) -> Option<(i64, u64)> {
        self.active.as_ref().map(|active| (active.base, active.size))
    }

    /// Returns the first `bytes` bytes of a segment without verifying them. `None` if the segment is missing, is too
    /// short, or cannot be opened.
    pub fn segment_prefix(&self, base: i64, bytes: u64) -> Option<FileSlice> {
        let length = u32::try_from(bytes).ok().filter(|_| bytes <= self.segment_size(base))?;
        Some(FileSlice { file: self.log_file(base).ok()?, position: 0, length })
    }

    /// Whether the range is known to end in a data batch. Checks only the in-memory tail cache, to avoid a file read.
    fn ends_in_record(&self, range: &Range<Offset>) -> bool {
        let Some(active) = &self.active else { return false };
        let last =
            active.tail.batches_from(range.end.0.saturating_sub(1)).and_then(|mut it| it.next());
        let last = last.filter(|batch| batch.base < range.end.0 && batch.last >= range.start.0);
        last.is_some_and(|batch| match batch.bytes.as_deref().and_then(ParsedHeader::parse) {
            Some(head) => head.count > 0 && !head.is_control(),
            None => batch.size > MARKER_BYTES_MAX,
        })
    }

    fn read_starting_at(
        &self,
        from: Offset,
        limit: &ReadLimit,
        wanted: StartAt,
    ) -> Result<Read, ReadError> {
        if from < self.log_start || from.0 > self.log_end.0 {
            let (start, end) = (self.log_start, self.log_end);
            return Err(ReadError::OutOfRange { offset: from, start, end });
        }
        if limit.max_bytes == 0 && !limit.at_least_one {
            return Ok(empty_read(from));
        }
        loop {
            let found = self.quarantine.found_count();
            let upper = limit.upper.min(self.intact_until(from)?);
            let read = self.read_below(from, upper, limit, wanted);
            // Retry if this read discovered new damage, because its result may contain the damaged bytes. The retry
            // stops before them.
            if self.quarantine.found_count() == found {
                return read;
            }
            self.cursors.clear();
        }
    }

    fn read_below(
        &self,
        from: Offset,
        upper: EndOffset,
        limit: &ReadLimit,
        wanted: StartAt,
    ) -> Result<Read, ReadError> {
        if !upper.covers(from) {
            return Ok(empty_read(from));
        }
        if let Some(read) = self.read_tail(from, upper, limit)? {
            return Ok(read);
        }
        let holding = self.sealed.range(..=from.0).next_back().map(|(base, _)| *base);
        let active = self.active.as_ref().map(|active| active.base).filter(|base| *base <= from.0);
        // Fall back to the first segment, because after retention the log start offset may be below its base offset.
        let first = self.segments().map(|(base, _)| base).next();
        let Some(mut segment) = active.max(holding).or(first) else { return Ok(empty_read(from)) };
        let read = loop {
            if let Some(read) = self.read_segment(segment, from, upper, limit, wanted)? {
                break read;
            }
            // The segment holds nothing from the offset on (compaction leaves such gaps).
            match self.next_segment(segment) {
                Some(next) if upper.covers(Offset(next)) => segment = next,
                _ => break empty_read(from),
            }
        };
        match wanted {
            // If there are no records, return the empty batches, so that the consumer can at least advance past them.
            StartAt::FirstRecord if read.bytes == 0 => {
                self.read_below(from, upper, limit, StartAt::AnyBatch)
            }
            _ => Ok(read),
        }
    }

    /// Reads from the tail cache; `None` if the offset is older than the cache.
    fn read_tail(
        &self,
        from: Offset,
        upper: EndOffset,
        limit: &ReadLimit,
    ) -> Result<Option<Read>, ReadError> {
        let Some(active) = &self.active else { return Ok(None) };
        let Some(batches) = active.tail.batches_from(from.0) else { return Ok(None) };
        let mut bytes = 0;
        let mut taken: Vec<&TailBatch> = Vec::new();
        for batch in batches {
            let fits = bytes + batch.size <= limit.max_bytes;
            let first = limit.at_least_one && taken.is_empty();
            if !upper.covers(Offset(batch.last)) || !(fits || first) {
                break;
            }
            bytes += batch.size;
            taken.push(batch);
        }
        let (Some(first), Some(last)) = (taken.first(), taken.last()) else {
            return Ok(Some(empty_read(from)));
        };
        let in_memory = bytes <= COPIED_BYTES_MAX && taken.len() <= MEMORY_SLICES_MAX;
        let copies = || taken.iter().map(|batch| batch.bytes.clone().map(ReadSlice::Memory));
        let slices = match in_memory.then(|| copies().collect::<Option<Vec<_>>>()).flatten() {
            Some(slices) => slices,
            None => {
                let file = self.log_file(active.base)?;
                vec![file_slice(file, first.position, bytes)]
            }
        };
        self.cursors.remember(Cursor {
            segment: active.base,
            next: last.last.saturating_add(1),
            position: last.end(),
        });
        let next = Offset(last.last.saturating_add(1));
        Ok(Some(Read { slices, bytes, first: Offset(first.base), next }))
    }

    /// Reads from one segment, starting at `from`. Returns `None` if the segment has no batch to return from there on.
    fn read_segment(
        &self,
        segment: i64,
        from: Offset,
        upper: EndOffset,
        limit: &ReadLimit,
        wanted: StartAt,
    ) -> Result<Option<Read>, ReadError> {
        let first = match self.find_batch(segment, from)? {
            Some(empty) if wanted == StartAt::FirstRecord && empty.head.count == 0 => {
                self.first_where(segment, empty.end(), WINDOW_LOOKUP, |head| head.count > 0)?
            }
            found => found,
        };
        let Some(first) = first else { return Ok(None) };
        let too_much = first.head.size > limit.max_bytes && !limit.at_least_one;
        if !upper.covers(Offset(first.head.last)) || too_much {
            return Ok(Some(empty_read(from)));
        }
        let find_end = || self.find_end(segment, &first, upper, limit.max_bytes);
        let (end, next) = match find_end() {
            // Retry once, because the cause may be a wrong index entry, and the failed attempt has rebuilt the index. A
            // real disk error will recur.
            Err(ReadError::Disk(_)) => find_end()?,
            found => found?,
        };
        let bytes = usize::try_from(end - first.position).unwrap_or(usize::MAX);
        self.ensure_checked(segment, first.position..end)?;
        self.cursors.remember(Cursor { segment, next: next.0, position: end });
        let slices = vec![file_slice(self.log_file(segment)?, first.position, bytes)];
        Ok(Some(Read { slices, bytes, first: Offset(first.head.base), next }))
    }

    /// The batch of a segment that holds an offset, or else the next batch.
    pub(super) fn find_batch(
        &self,
        segment: i64,
        offset: Offset,
    ) -> Result<Option<ScannedBatch>, ReadError> {
        let (from, window) = match self.cursors.find(segment, offset.0) {
            Some(position) => (position, WINDOW_HEADER),
            None => (self.position_before(segment, offset)?, WINDOW_LOOKUP),
        };
        let is_reached = |head: &ParsedHeader| head.last >= offset.0;
        match self.first_where(segment, from, window, is_reached) {
            // Retry once. A wrong index entry may have started the scan inside a batch, in which case the failed scan
            // has rebuilt the offset index.
            Err(ReadError::Disk(_)) if from > 0 => {
                let from = self.position_before(segment, offset)?;
                self.first_where(segment, from, WINDOW_LOOKUP, is_reached)
            }
            outcome => outcome,
        }
    }

    /// The first batch that `is_wanted` accepts, scanning a segment from the batch boundary `from`.
    fn first_where(
        &self,
        segment: i64,
        from: u64,
        window: usize,
        is_wanted: impl Fn(&ParsedHeader) -> bool,
    ) -> Result<Option<ScannedBatch>, ReadError> {
        let file = self.log_file(segment)?;
        let size = self.segment_size(segment);
        let mut scanner = Scanner::new(&*file, from, size, window);
        loop {
            match self.next_verified_batch(segment, &mut scanner)? {
                Some(batch) if is_wanted(&batch.head) => return Ok(Some(batch)),
                Some(_) => {}
                None => return Ok(None),
            }
        }
    }

    /// The next verified batch of a segment scan. Skips damaged parts.
    fn next_verified_batch(
        &self,
        segment: i64,
        scanner: &mut Scanner<'_>,
    ) -> Result<Option<ScannedBatch>, ReadError> {
        loop {
            let position = scanner.position();
            if scanner.is_at_end() {
                return Ok(None);
            }
            self.ensure_checked(segment, position..position.saturating_add(1))?;
            if let Some(behind) = self.resync_point_after(segment, position) {
                scanner.seek(behind.position);
                continue;
            }
            match scanner.step()? {
                Step::Batch(batch) => return Ok(Some(batch)),
                Step::End => return Ok(None),
                Step::Corrupt { problem, .. } => self.handle_invalid_bytes(segment, problem)?,
            }
        }
    }

    /// Handles invalid bytes in a range that was already verified, by verifying the segment again. If that finds no
    /// damage, the scan must have started inside a batch, so this rebuilds the offset index and returns an error.
    fn handle_invalid_bytes(&self, segment: i64, problem: &str) -> Result<(), ReadError> {
        self.cursors.clear();
        if self.verify_segment(segment)?.is_some() {
            return Ok(());
        }
        self.rebuild_offset_index(segment)?;
        let path = self.path(segment, FileKind::Log);
        Err(DiskError::new("read", &path, io::Error::other(problem.to_owned())).into())
    }

    /// The end position of a read that starts with `first`, and the next offset to read. The read includes at least
    /// `first`, and stops before a batch that exceeds `bytes_max` or reaches `upper`.
    fn find_end(
        &self,
        segment: i64,
        first: &ScannedBatch,
        upper: EndOffset,
        bytes_max: usize,
    ) -> Result<(u64, Offset), ReadError> {
        let size = self.intact_size(segment, first.position);
        let end_max = first.position.saturating_add(bytes_max as u64);
        let segment_end = self.segment_end(segment);
        let is_whole = size == self.segment_size(segment);
        if is_whole && size <= end_max && segment_end <= upper {
            return Ok((size, segment_end.next()));
        }
        let mut end = (first.end(), Offset(first.head.last.saturating_add(1)));
        if end_max <= first.end() {
            return Ok(end);
        }
        let mut from = first.end();
        // Use the index only for long reads. Searching a closed segment's index takes many file reads, so scanning a
        // few headers is cheaper.
        if end_max - from > WINDOW_LOOKUP as u64 {
            // Skip ahead to the last indexed batch position that is within both `bytes_max` and `upper`.
            let mut known = self.boundary_before(segment, end_max)?;
            if upper < segment_end {
                known =
                    known.min(self.position_before(segment, Offset(upper.0.saturating_sub(1)))?);
            }
            from = from.max(known);
        }
        let file = self.log_file(segment)?;
        // Choose the read size from the first batch, because a log's batches tend to have similar sizes.
        let window = if first.head.size >= WINDOW_LOOKUP { WINDOW_HEADER } else { WINDOW_LOOKUP };
        let mut scanner = Scanner::new(&*file, from, size, window);
        while let Some(batch) = self.next_verified_batch(segment, &mut scanner)? {
            if batch.end() <= end_max && upper.covers(Offset(batch.head.last)) {
                end = (batch.end(), Offset(batch.head.last.saturating_add(1)));
            } else if batch.position == from && from > first.end() {
                // The index pointed directly at a batch beyond the limits, so step back one entry.
                from = self.boundary_before(segment, from - 1)?.max(first.end());
                scanner = Scanner::new(&*file, from, size, window);
            } else {
                break;
            }
        }
        Ok(end)
    }

    /// The byte position of a batch at or before the batch that contains `offset`, according to the offset index.
    fn position_before(&self, segment: i64, offset: Offset) -> Result<u64, ReadError> {
        let Some(relative) = relative(segment, offset.0) else { return Ok(0) };
        self.checked_entry(segment, || self.entry_by_offset(segment, relative))
    }

    /// The byte position of a batch that starts at or before `position`, according to the offset index.
    pub(super) fn boundary_before(&self, segment: i64, position: u64) -> Result<u64, ReadError> {
        self.checked_entry(segment, || self.entry_by_position(segment, position))
    }

    /// The position in an index entry, after verifying that a batch starts there.
    fn checked_entry(
        &self,
        segment: i64,
        entry: impl Fn() -> Result<Option<Entry>, ReadError>,
    ) -> Result<u64, ReadError> {
        let mut found = entry()?;
        // If verification finds the entry wrong, it rebuilds the index. The second pass then checks the new entry.
        for _ in 0..2 {
            let Some(Entry { position, .. }) = found else { return Ok(0) };
            let position = u64::from(position);
            if position >= self.segment_size(segment) {
                return Ok(0);
            }
            let start = position..position.saturating_add(1);
            if self.verified(segment).is_some_and(|verified| verified.is_checked(&start)) {
                return Ok(position);
            }
            self.ensure_checked(segment, start)?;
            let again = entry()?;
            if again == found {
                return Ok(position);
            }
            found = again;
        }
        Ok(0)
    }

    pub(super) fn segment_size(&self, base: i64) -> u64 {
        match &self.active {
            Some(active) if active.base == base => active.size,
            _ => self.sealed.get(&base).map_or(0, |segment| segment.size),
        }
    }

    /// Visits a segment's batches from the batch boundary `from`. Skips damaged parts.
    pub(super) fn walk(
        &self,
        segment: i64,
        from: u64,
        mut visit: impl FnMut(&ScannedBatch, &Scanner<'_>) -> Result<Walk, ReadError>,
    ) -> Result<(), ReadError> {
        let file = self.log_file(segment)?;
        let size = self.segment_size(segment);
        let mut scanner = Scanner::new(&*file, from, size, WINDOW_WHOLE);
        while let Some(batch) = self.next_verified_batch(segment, &mut scanner)? {
            if visit(&batch, &scanner)? == Walk::Stop {
                break;
            }
        }
        Ok(())
    }
}

/// Whether a read starts with any batch, or with the first batch that has records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StartAt {
    AnyBatch,
    FirstRecord,
}

/// Whether an iteration over a segment's batches continues or stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Walk {
    Continue,
    Stop,
}

fn empty_read(from: Offset) -> Read {
    Read { slices: Vec::new(), bytes: 0, first: from, next: from }
}

fn file_slice(file: Arc<dyn DiskFile>, position: u64, bytes: usize) -> ReadSlice {
    let length = u32::try_from(bytes).unwrap_or(u32::MAX);
    ReadSlice::File(FileSlice { file, position, length })
}
