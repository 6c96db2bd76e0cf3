//! Data that was on disk when the log was opened is verified once before it is served.
//!
//! The unit is a 1 MiB chunk of a segment, which is verified once every batch that *starts* in it is. Data that this
//! process appended was validated before the write, and counts as verified. A read tests one bit per chunk, and reads
//! and verifies the chunk only if that bit is not set.
//!
//! A batch is intact if
//! * its CRC is right: that covers all of it but base offset, length, leader epoch and format;
//! * its length leads to the next batch (a wrong one spoils the CRC, too);
//! * its magic byte is valid (a wrong one changes where the CRC is read);
//! * its offsets come after those of the previous batch and before those of the next, and lie inside its segment, which
//!   ends where the next one begins;
//! * its leader epoch is not below that of the batch before and is the one that the epoch cache has
//!   for its offset.
//!
//! Headwater's compaction leaves no gaps, so these rules hold for compacted segments too (see [`clean`](super::clean)).
//!
//! These checks miss four cases. First, the base offset of a batch with gaps on both sides, as Kafka's compaction
//! leaves them, while it stays between its neighbours. Second, a wrong leader epoch if the epoch cache does not know
//! the batch's offset, or if the batch is next to an epoch boundary and its epoch stays between its neighbours'. After
//! a crash this applies to any such batch of the last written segment, because the cache is rebuilt from those batches
//! (see [`epochs`](super::epochs)). Third, a batch's CRC and all bytes that it covers, misplaced after the header of
//! another batch of the same size, because the CRC does not cover the offset. Fourth, the files without a checksum in
//! Kafka's format: `leader-epoch-checkpoint` and the two indexes. The indexes are only hints, and the offset index is
//! rebuilt if an entry does not point to a matching batch. [`.txnindex`](super::txn_index) has our own checksum.

use super::damage::{Damage, ResyncPoint};
use super::head::ParsedHeader;
use super::names::FileKind;
use super::offset_index::{self, Entry, OffsetIndex};
use super::resync::Search;
use super::scan::{Scanner, Step, WINDOW_LOOKUP, WINDOW_WHOLE};
use super::segment::{ActiveSegment, relative};
use super::{INDEX_BYTES_MAX, Log};
use crate::disk::{DiskError, read_whole, write_whole_unsynced};
use crate::error::ReadError;
use headwater_types::Offset;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// The size of the chunks in which a segment is verified.
pub(super) const CHUNK_BYTES: u64 = 1 << 20;

/// The parts of a segment that were verified since the log was opened.
#[derive(Debug, Default)]
pub(crate) struct VerifiedRanges {
    /// Batches at or after this file position need no verification, because they were checked before they were written.
    appended_from: u64,
    /// All batches that start before this position are verified.
    prefix: AtomicU64,
    /// One bit for each 1 MiB chunk before `appended_from`, set once the chunk is verified.
    chunks: OnceLock<Box<[AtomicU64]>>,
    /// Set once the offset index's entries have been verified to be in ascending order.
    index_ascends: OnceLock<()>,
    /// A rebuilt offset index that replaces a wrong in-memory one.
    rebuilt_index: OnceLock<OffsetIndex>,
}

impl VerifiedRanges {
    /// Creates the state of a segment whose bytes before `appended_from` have not been verified.
    pub fn unverified_before(appended_from: u64) -> Self {
        Self { appended_from, ..Self::default() }
    }

    /// The state after the segment is closed and switches from its in-memory index to the index file. If the original
    /// index was wrong, so is the file, and the segment must be verified again.
    pub fn closed(self) -> Self {
        match self.rebuilt_index.get() {
            Some(_) => Self::unverified_before(self.appended_from),
            None => self,
        }
    }

    /// The state after the segment is truncated to `size`.
    pub fn truncated(self, size: u64) -> Self {
        let left = self.closed();
        let appended_from = left.appended_from.min(size);
        let (index_ascends, index_anew) = (OnceLock::new(), OnceLock::new());
        Self { appended_from, index_ascends, rebuilt_index: index_anew, ..left }
    }

    /// An upper bound on the segment's unverified bytes.
    pub fn cold_bytes(&self) -> u64 {
        self.appended_from.saturating_sub(self.prefix.load(Ordering::Acquire))
    }

    /// Whether the batches that start in the byte range `part` are already verified. `part` must lie within one chunk.
    pub fn is_checked(&self, part: &Range<u64>) -> bool {
        part.start >= self.appended_from
            || part.end.min(self.appended_from) <= self.prefix.load(Ordering::Acquire)
            || self
                .bit(part.start / CHUNK_BYTES)
                .is_some_and(|(word, mask)| word.load(Ordering::Acquire) & mask != 0)
    }

    fn bit(&self, chunk: u64) -> Option<(&AtomicU64, u64)> {
        let words = self.chunks.get()?;
        let word = words.get(usize::try_from(chunk / 64).ok()?)?;
        Some((word, 1 << (chunk % 64)))
    }

    fn mark_chunk(&self, chunk: u64) {
        self.chunks.get_or_init(|| {
            let words = self.appended_from.div_ceil(CHUNK_BYTES).div_ceil(64);
            (0..words).map(|_| AtomicU64::new(0)).collect()
        });
        if let Some((word, mask)) = self.bit(chunk) {
            word.fetch_or(mask, Ordering::Release);
        }
    }

    /// Notes that everything from the segment's start to a position was checked.
    fn mark_prefix(&self, end: u64) {
        self.prefix.fetch_max(end, Ordering::AcqRel);
    }

    /// Extends the verified prefix to `end`, unless unverified bytes lie before `start`.
    pub fn extend_prefix(&self, start: u64, end: u64) {
        if start <= self.prefix.load(Ordering::Acquire) {
            self.mark_prefix(end);
        }
    }
}

/// A corruption found in a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Corruption {
    /// The scan state just before the corruption. Its offset is the first that cannot be trusted.
    pub at: VerifyCursor,
    pub problem: String,
    /// Whether the only sign of corruption is that the batch's leader epoch contradicts the epoch cache.
    is_epoch_cache_conflict: bool,
}

impl Corruption {
    /// A corruption at `position` in a segment, where `offset` was expected.
    pub fn new(position: u64, offset: i64, problem: impl Into<String>) -> Self {
        let at = VerifyCursor { position, ..VerifyCursor::start(offset) };
        Self { at, problem: problem.into(), is_epoch_cache_conflict: false }
    }
}

/// The progress of a sequential check of batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VerifyCursor {
    /// The position of the next batch.
    pub position: u64,
    /// The end offset of the last checked batch.
    pub end: i64,
    /// The leader epoch of the last checked batch, or -1.
    pub epoch: i32,
    /// A batch had fewer records than offsets, which shows that the segment was compacted.
    was_compacted: bool,
    /// The number of batches whose epoch contradicts the epoch cache.
    epoch_cache_conflicts: u32,
}

impl VerifyCursor {
    /// A cursor at the start of a segment.
    pub const fn start(segment: i64) -> Self {
        Self {
            position: 0,
            end: segment,
            epoch: -1,
            was_compacted: false,
            epoch_cache_conflicts: 0,
        }
    }

    /// Returns a cursor at this position, with the compaction flag and the epoch conflict count taken from `now`.
    fn with_counts_of(self, now: &Self) -> Self {
        let Self { was_compacted, epoch_cache_conflicts: against_cache, .. } = *now;
        Self { was_compacted, epoch_cache_conflicts: against_cache, ..self }
    }
}

/// How much of a segment is verified, and which inconsistencies count as corruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VerifyScope {
    /// Only part of a segment is checked. An offset gap is legitimate only in a compacted log; in any other log, it
    /// triggers a check of the whole segment.
    Part {
        /// The range of positions in which the batches' checksums have already been verified.
        checksummed: (u64, u64),
    },
    /// The whole segment is checked, including its batches' epochs against the leader epoch cache.
    Whole,
    /// A whole segment. A batch that contradicts the leader epoch cache is counted, but not treated as corrupt.
    WholeWithoutCache,
}

impl Log {
    /// Verifies the batches that start in a range of a segment, unless they are already verified.
    pub(super) fn ensure_checked(&self, segment: i64, range: Range<u64>) -> Result<(), ReadError> {
        let Some(verified) = self.verified(segment) else { return Ok(()) };
        let mut start = range.start;
        while start < range.end {
            let chunk_end = (start / CHUNK_BYTES + 1).saturating_mul(CHUNK_BYTES);
            let part = start..chunk_end.min(range.end);
            if !verified.is_checked(&part) {
                self.check_chunk(segment, verified, &part, 0..0)?;
            }
            start = chunk_end;
        }
        Ok(())
    }

    pub(super) fn verified(&self, segment: i64) -> Option<&VerifiedRanges> {
        match &self.active {
            Some(active) if active.base == segment => Some(&active.verified),
            _ => self.sealed.get(&segment).map(|segment| &segment.verified),
        }
    }

    #[cold]
    pub(super) fn check_chunk(
        &self,
        segment: i64,
        verified: &VerifiedRanges,
        part: &Range<u64>,
        checksummed: Range<u64>,
    ) -> Result<(), ReadError> {
        let chunk = part.start / CHUNK_BYTES;
        let start = chunk * CHUNK_BYTES;
        let end = (start + CHUNK_BYTES).min(verified.appended_from);
        let verify_cursor = self.verify_cursor_at(segment, start)?;
        let extent = VerifyScope::Part { checksummed: (checksummed.start, checksummed.end) };
        let sound = match verify_cursor {
            Some(verify_cursor) => {
                self.verify_batches(segment, verify_cursor, end, extent)?.is_ok()
            }
            None => false,
        };
        if sound && self.index_leads_to_batches(segment, verify_cursor, start..end)? {
            verified.mark_chunk(chunk);
            return Ok(());
        }
        // Check the whole segment to learn whether the data or the index is wrong, and where the damage begins.
        self.verify_segment(segment)?;
        Ok(self.rebuild_offset_index(segment)?)
    }

    /// Verifies a whole segment and quarantines its damaged ranges. Returns the first damage that was not known before.
    pub(super) fn verify_segment(&self, segment: i64) -> Result<Option<Arc<Damage>>, DiskError> {
        let size = self.segment_size(segment);
        let (mut at, mut extent) = (VerifyCursor::start(segment), VerifyScope::Whole);
        let mut first = None;
        loop {
            let mut outcome = self.verify_batches(segment, at, size, extent)?;
            if outcome.as_ref().is_err_and(|corruption| corruption.is_epoch_cache_conflict) {
                // A single batch that contradicts the epoch cache is damaged. If several do, the cache is wrong.
                let again =
                    self.verify_batches(segment, at, size, VerifyScope::WholeWithoutCache)?;
                let end = again.as_ref().unwrap_or_else(|corruption| &corruption.at);
                if end.epoch_cache_conflicts > 1 {
                    (outcome, extent) = (again, VerifyScope::WholeWithoutCache);
                }
            }
            let Err(corruption) = outcome else { break };
            let behind = self.find_resync_point(segment, &corruption)?;
            let (damage, is_news) = self.quarantine(segment, &corruption, behind);
            if is_news {
                first.get_or_insert(damage);
            }
            if behind.position >= size || behind.position <= corruption.at.position {
                break;
            }
            at = VerifyCursor { position: behind.position, end: behind.offset, ..corruption.at };
        }
        self.verified(segment).inspect(|verified| verified.mark_prefix(size));
        Ok(first)
    }

    /// Where a segment's intact data resumes after a corruption.
    fn find_resync_point(
        &self,
        segment: i64,
        corruption: &Corruption,
    ) -> Result<ResyncPoint, DiskError> {
        let size = self.segment_size(segment);
        let (from, limit) = (corruption.at.position, self.offsets_limit(segment));
        let mut behind = ResyncPoint { position: size, offset: limit };
        if from < size {
            // If the index cannot be read, search without known batch positions.
            let entries = self.entries_within(segment, &(from + 1..size)).unwrap_or_default();
            let batch_starts = entries.iter().map(|entry| u64::from(entry.position)).collect();
            let file = self.log_file(segment)?;
            let search =
                Search { file: &*file, size, offsets: corruption.at.end..limit, batch_starts };
            behind = search.resync_after(from)?;
        }
        let is_last = self.next_segment(segment).is_none();
        Ok(if is_last && behind.position >= size { ResyncPoint::NONE } else { behind })
    }

    /// Verifies the batches that start between `from` and `until`.
    pub(super) fn verify_range(
        &self,
        segment: i64,
        from: VerifyCursor,
        until: u64,
    ) -> Result<Result<VerifyCursor, Corruption>, DiskError> {
        self.verify_batches(segment, from, until, VerifyScope::Part { checksummed: (0, 0) })
    }

    fn verify_batches(
        &self,
        segment: i64,
        from: VerifyCursor,
        until: u64,
        extent: VerifyScope,
    ) -> Result<Result<VerifyCursor, Corruption>, DiskError> {
        let file = self.log_file(segment)?;
        let size = self.segment_size(segment);
        let limit = self.offsets_limit(segment);
        let mut scanner = Scanner::new(&*file, from.position, size, WINDOW_WHOLE);
        let mut at = from;
        let mut first_gap: Option<VerifyCursor> = None;
        while at.position < until.min(size) {
            if let Some(behind) = self.resync_point_after(segment, at.position) {
                // Skip damage that is already known.
                let (position, end) = (behind.position.min(size), behind.offset.max(at.end));
                at = VerifyCursor { position, end, ..at };
                first_gap = None;
                scanner = Scanner::new(&*file, position, size, WINDOW_WHOLE);
                continue;
            }
            // If there was an offset gap where none is allowed, report the corruption at the first batch after that
            // gap. The later batches may look valid only because they continue its offsets.
            let blamed = first_gap.unwrap_or(at).with_counts_of(&at);
            let flaw = |problem: &str| {
                Ok(Err(Corruption {
                    at: blamed,
                    problem: problem.to_owned(),
                    is_epoch_cache_conflict: false,
                }))
            };
            let batch = match scanner.step()? {
                Step::Batch(batch) => batch,
                Step::Corrupt { problem, .. } => return flaw(problem),
                Step::End => return flaw("the file ends too early"),
            };
            let head = &batch.head;
            if head.base < at.end {
                return flaw("its offsets are those of records before it");
            }
            if head.last >= limit {
                return flaw("its offsets are those of records behind it");
            }
            let has_epoch = head.magic == 2;
            if has_epoch && head.epoch < at.epoch.max(-1) {
                return flaw("its leader epoch is older than that of the batch before");
            }
            let known = self.epochs.epoch_of(Offset(head.base));
            let against_cache = has_epoch && known.is_some_and(|known| known.0 != head.epoch);
            let is_summed = match extent {
                VerifyScope::Part { checksummed: (from, to) } => {
                    from <= batch.position && batch.end() <= to
                }
                VerifyScope::Whole | VerifyScope::WholeWithoutCache => false,
            };
            if !is_summed && !scanner.has_valid_checksum(&batch)? {
                return flaw("its checksum is wrong");
            }
            // Treat this batch's header as corrupt if its offset or leader epoch jumps ahead but the next batch returns
            // to a lower one.
            let gap = head.base > at.end;
            if gap && !self.may_have_gap_at(at.end) {
                if matches!(extent, VerifyScope::Part { .. }) {
                    return flaw("there are no records in front of it");
                }
                first_gap.get_or_insert(at);
            }
            let confirmed = known.is_some_and(|known| known.0 == head.epoch);
            let rises = has_epoch && head.epoch > at.epoch && (at.epoch >= 0 || !confirmed);
            let next = match gap || rises {
                true => self.successor(&mut scanner, self.next_segment(segment))?,
                false => None,
            };
            if gap && next.is_some_and(|next| next.base <= head.last) {
                return flaw("its offsets are those of the batch behind it");
            }
            if rises && next.is_some_and(|next| next.magic == 2 && next.epoch < head.epoch) {
                return flaw("its leader epoch is newer than that of the batch behind it");
            }
            if against_cache && extent != VerifyScope::WholeWithoutCache {
                let problem = String::from("its leader epoch is not the one of its offset");
                return Ok(Err(Corruption { at: blamed, problem, is_epoch_cache_conflict: true }));
            }
            let fewer = i64::from(head.count) < head.last - head.base + 1;
            at = VerifyCursor {
                position: batch.end(),
                end: head.last.saturating_add(1),
                epoch: if has_epoch { head.epoch } else { at.epoch },
                was_compacted: at.was_compacted || fewer,
                epoch_cache_conflicts: at.epoch_cache_conflicts + u32::from(against_cache),
            };
        }
        let may_end_early = self.allows_gap(segment, at.end..limit).unwrap_or_else(|| {
            self.may_have_gap_at(at.end) || at.was_compacted && !self.quarantine.has_lost_frames
        });
        let is_known = || self.intact_until(Offset(at.end)).is_err();
        if at.position >= size && at.end < limit && !may_end_early && !is_known() {
            // Report the records missing before the next segment. The exception is a gap too large for a relative
            // offset, which is allowed.
            if relative(at.end, limit).is_some() {
                let problem = format!("records up to offset {limit} are missing");
                let blamed = first_gap.unwrap_or(at).with_counts_of(&at);
                return Ok(Err(Corruption { at: blamed, problem, is_epoch_cache_conflict: false }));
            }
        }
        Ok(Ok(at))
    }

    /// The batch after the one that the scanner has just returned. At the end of a segment, it is the first batch of
    /// the next.
    pub(super) fn successor(
        &self,
        scanner: &mut Scanner<'_>,
        next_segment: Option<i64>,
    ) -> Result<Option<ParsedHeader>, DiskError> {
        let next = scanner.peek()?;
        let (None, Some(base)) = (next, next_segment) else { return Ok(next) };
        let file = self.log_file(base)?;
        Scanner::new(&*file, 0, file.length()?, WINDOW_LOOKUP).peek()
    }

    /// A segment's end offset; `i64::MAX` if recovery has not loaded the next segment yet.
    fn offsets_limit(&self, segment: i64) -> i64 {
        let is_active = self.active.as_ref().is_some_and(|active| active.base == segment);
        let log_end = if is_active { self.log_end.0 } else { i64::MAX };
        self.next_segment(segment).unwrap_or(log_end)
    }

    /// Finds the first batch that starts at or after `position`, using the index and the following headers; `None` if
    /// they do not lead to a batch.
    fn verify_cursor_at(
        &self,
        segment: i64,
        position: u64,
    ) -> Result<Option<VerifyCursor>, ReadError> {
        let mut at = VerifyCursor::start(segment);
        let Some(before) = position.checked_sub(1) else { return Ok(Some(at)) };
        // Start scanning at least one batch before `position`, because that batch shows which offset must come next.
        let entry = self.entry_by_position(segment, before)?;
        let from = entry.map_or(0, |entry| u64::from(entry.position));
        let file = self.log_file(segment)?;
        let size = self.segment_size(segment);
        let mut scanner = Scanner::new(&*file, from, size, WINDOW_LOOKUP);
        at.position = from;
        while at.position < position {
            let Step::Batch(batch) = scanner.step()? else { return Ok(None) };
            let end = batch.head.last.saturating_add(1);
            at = VerifyCursor { position: batch.end(), end, epoch: batch.head.epoch, ..at };
        }
        Ok(Some(at))
    }

    /// Whether the offset index entries in a range of positions point to matching batches.
    pub(super) fn index_leads_to_batches(
        &self,
        segment: i64,
        from: Option<VerifyCursor>,
        range: Range<u64>,
    ) -> Result<bool, ReadError> {
        let Some(from) = from else { return Ok(false) };
        let entries = self.entries_within(segment, &range)?;
        if entries.is_empty() {
            return Ok(true);
        }
        let file = self.log_file(segment)?;
        let size = self.segment_size(segment);
        let mut scanner = Scanner::new(&*file, from.position, size, WINDOW_LOOKUP);
        for entry in entries {
            let position = u64::from(entry.position);
            let named = segment.saturating_add(i64::from(entry.relative));
            loop {
                match scanner.step()? {
                    Step::Batch(batch) if batch.position < position => {}
                    Step::Batch(batch)
                        if batch.position == position && batch.head.base <= named =>
                    {
                        break;
                    }
                    _ => return Ok(false),
                }
            }
        }
        Ok(true)
    }

    /// The last entry of a segment's offset index at or before a position.
    pub(super) fn entry_by_position(
        &self,
        segment: i64,
        position: u64,
    ) -> Result<Option<Entry>, ReadError> {
        let position = u32::try_from(position).unwrap_or(u32::MAX);
        match &self.active {
            Some(active) if active.base == segment => Ok(active.index().by_position(position)),
            _ => self.index_entry(segment, |entry| entry.position <= position),
        }
    }

    /// The last entry of a segment's offset index at or before `relative`, an offset relative to the segment's base.
    pub(super) fn entry_by_offset(
        &self,
        segment: i64,
        relative: u32,
    ) -> Result<Option<Entry>, ReadError> {
        match &self.active {
            Some(active) if active.base == segment => Ok(active.index().by_offset(relative)),
            _ => self.index_entry(segment, |entry| entry.relative <= relative),
        }
    }

    /// The last entry of a closed segment's offset index for which `before` holds. `None` if there is none, or if the
    /// index cannot be read.
    fn index_entry(
        &self,
        segment: i64,
        before: impl Fn(&Entry) -> bool,
    ) -> Result<Option<Entry>, ReadError> {
        self.ensure_index_ascends(segment)?;
        let path = self.path(segment, FileKind::OffsetIndex);
        let Ok(file) = self.disk.open_shared(&path) else { return Ok(None) };
        Ok(offset_index::last_before(&*file, before).ok().flatten())
    }

    /// The last entry of a closed segment's index, without validation.
    pub(super) fn last_index_entry(&self, segment: i64) -> Option<Entry> {
        let path = self.path(segment, FileKind::OffsetIndex);
        let file = self.disk.open_shared(&path).ok()?;
        offset_index::last_before(&*file, |_| true).ok().flatten()
    }

    /// The index entries that point into a range of positions.
    fn entries_within(&self, segment: i64, range: &Range<u64>) -> Result<Vec<Entry>, ReadError> {
        if let Some(active) = self.active.as_ref().filter(|active| active.base == segment) {
            return Ok(active.index().within(range));
        }
        self.ensure_index_ascends(segment)?;
        let path = self.path(segment, FileKind::OffsetIndex);
        let Ok(file) = self.disk.open_shared(&path) else { return Ok(Vec::new()) };
        Ok(offset_index::within(&*file, range)?)
    }

    /// Checks once that a closed segment's index is sorted, as binary search requires, and rebuilds it otherwise.
    fn ensure_index_ascends(&self, segment: i64) -> Result<(), ReadError> {
        let Some(closed) = self.sealed.get(&segment) else { return Ok(()) };
        if closed.verified.index_ascends.get().is_some() {
            return Ok(());
        }
        let path = self.path(segment, FileKind::OffsetIndex);
        let bytes = read_whole(&*self.disk, &path, INDEX_BYTES_MAX).ok().flatten();
        let usable = bytes.is_some_and(|bytes| OffsetIndex::parse(&bytes, closed.size).is_some());
        if !usable {
            self.rebuild_offset_index(segment)?;
        }
        let _ = closed.verified.index_ascends.set(());
        Ok(())
    }

    /// Rebuilds a segment's offset index from the batch headers. The index file is not synced, because it is only a
    /// hint.
    pub(super) fn rebuild_offset_index(&self, segment: i64) -> Result<(), DiskError> {
        let mut model = ActiveSegment::new(segment, 0, &self.tail_budget);
        let file = self.log_file(segment)?;
        let size = self.segment_size(segment);
        let mut scanner = Scanner::new(&*file, 0, size, WINDOW_WHOLE);
        loop {
            if let Some(behind) = self.resync_point_after(segment, scanner.position()) {
                scanner = Scanner::new(&*file, behind.position, size, WINDOW_WHOLE);
            }
            let Step::Batch(batch) = scanner.step()? else { break };
            if model.relative(batch.head.last).is_none() {
                break;
            }
            model.size = batch.position;
            model.index_batch(&batch.head, &self.config);
        }
        if let Some(active) = self.active.as_ref().filter(|active| active.base == segment) {
            let _ = active.verified.rebuilt_index.set(model.offsets);
            return Ok(());
        }
        let path = self.path(segment, FileKind::OffsetIndex);
        self.disk.forget_shared(&path);
        write_whole_unsynced(&*self.disk, &path, &model.offsets.to_bytes()).map(drop)
    }
}

impl ActiveSegment {
    /// The offset index, or its rebuilt replacement if it was wrong.
    pub(super) fn index(&self) -> &OffsetIndex {
        self.verified.rebuilt_index.get().unwrap_or(&self.offsets)
    }
}
