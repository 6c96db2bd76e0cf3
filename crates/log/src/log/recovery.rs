//! Recovers a log after an unclean shutdown.
//!
//! Everything below the recovery point was synced in the log's own files, and is trusted up to the last checkpoint (see
//! [`resume`](super::resume)). From there on, each batch must have a valid checksum and be in order. A bad batch below
//! the known durable end is damage ([`damage`](super::damage)), and is never truncated. After that end it is a torn
//! tail, and is truncated with everything that follows.
//!
//! Recovery skips damage if an intact batch follows that starts at or before the known durable end. If the scan does
//! not reach that end, the tail is damaged, because its former content is unknown.
//!
//! Indexes, producer state and leader epochs are rebuilt from the scanned batches. For a damaged batch, the epochs come
//! from the checkpoint file, and its producer keeps the state from the last snapshot or the earlier batches.

use super::damage::ResyncPoint;
use super::epoch_cache::EpochCache;
use super::head::ParsedHeader;
use super::index_files::IndexEnd;
use super::marker::Marker;
use super::names::{FileKind, METADATA};
use super::open::Inventory;
use super::producer_state::{Line as SnapshotLine, ProducerStateManager, parse_snapshot};
use super::read::Walk;
use super::resync::Search;
use super::scan::{ScannedBatch, Scanner, Step, WINDOW_WHOLE};
use super::segment::{ActiveSegment, relative};
use super::types::{AbortedTransaction, Checkpointed, OpenKind};
use super::verified::{Corruption, VerifiedRanges};
use super::{Log, offset_index};
use crate::disk::{
    Disk, DiskError, DiskFile, OpenMode, read_whole, write_whole_durably, write_whole_unsynced,
};
use crate::error::{OpenError, ReadError};
use headwater_types::{EndOffset, LeaderEpoch, Offset};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// The maximum size of a producer snapshot that recovery reads. It is enough for twenty million producers.
pub(super) const SNAPSHOT_BYTES_MAX: u64 = 1 << 30;

/// The offset bounds that control the recovery of a segment.
#[derive(Clone, Copy, Debug)]
struct Limits {
    /// All records before this offset are durable in the log's own files, without the journal.
    recovery_point: EndOffset,
    /// The log is known to have been durable up to this offset. A bad batch below it is damage, not a torn write.
    known_end: EndOffset,
    /// The producer state is loaded up to this offset. Later batches must be replayed.
    replay_from: i64,
    /// Whether the leader epoch at the start of the scan comes from the epoch checkpoint, which has no checksum and may
    /// be wrong.
    epoch_by_file: bool,
    /// The base offset of the next segment.
    next_segment: Option<i64>,
}

/// The state of a recovery scan through one segment.
struct ScanState {
    /// The byte position at which the scan began.
    from: u64,
    /// The latest leader epoch seen so far.
    epoch: i32,
    /// Every batch from this position on has a verified checksum.
    checked_from: Option<u64>,
    /// The byte position of the first batch that is not known to be durable.
    unknown_from: Option<u64>,
}

impl Log {
    /// Loads a log's segments, and checks those that may not be synced.
    pub(super) fn recover(
        &mut self,
        inventory: &Inventory,
        checkpointed: Checkpointed,
        now_ms: i64,
    ) -> Result<(), OpenError> {
        let Checkpointed { recovery_point, known_end, log_start, .. } = checkpointed;
        let known_end = known_end.max(recovery_point);
        let epochs = self.epochs.clone();
        let mut bases = inventory.logs.keys().copied().peekable();
        // The offset from which the producer state is rebuilt from the batches.
        let mut replay_from = None;
        let mut cut = false;
        while let Some(base) = bases.next() {
            // Skip the scan of a segment only if the recovery point is past the next segment's base offset. A closed
            // segment's indexes become durable only when the next segment's first record is synced.
            let synced = bases.peek().is_some_and(|next| *next < recovery_point.0);
            if synced {
                self.load_sealed(base, inventory)?;
                continue;
            }
            // Remove a segment that lies entirely before the log start offset. Do not read it first, because an
            // interrupted deletion may have left it corrupt.
            if bases.peek().is_some_and(|next| *next <= log_start.0) {
                for before in self.sealed.keys().copied().collect::<Vec<_>>() {
                    self.drop_segment(before);
                }
                self.remove_segment_files(base);
                continue;
            }
            let mut begun = None;
            let epoch_by_file = replay_from.is_none();
            let replay_from = match replay_from {
                Some(offset) => offset,
                None => {
                    let resumed =
                        self.find_recovery_start(base, inventory, recovery_point, now_ms)?;
                    let (start, begun_there) = match resumed {
                        Some(resumed) => (resumed.start, Some(resumed.active)),
                        None => (base, None),
                    };
                    begun = begun_there;
                    self.log_end = EndOffset(start);
                    // Drop the leader epochs that begin here or later. They are rebuilt from the scanned batches.
                    self.epochs_dirty |= self.epochs.truncate_from_end(self.log_end);
                    // If recovery cannot resume in mid-segment, rebuild the producer state from the segment's start.
                    let usable = if begun.is_some() { recovery_point.0 } else { base };
                    let offset = self.load_producers(start, usable, &inventory.snapshots())?;
                    *replay_from.insert(offset)
                }
            };
            if let Some(before) = &self.active {
                // The log never writes overlapping segments. It leaves an offset gap between segments only if the gap
                // is too wide for an index's relative offsets. Anything else means that the previous segment's tail was
                // lost or changed.
                let mut gap = self.log_end.0 < base && relative(self.log_end.0, base).is_some();
                let is_allowed = self.allows_gap(before.base, self.log_end.0..base);
                gap &= is_allowed != Some(true);
                let may_lack = is_allowed.is_none() && self.may_have_gap_at(self.log_end.0);
                let overlap = base < self.log_end.0;
                let is_lost = gap && self.log_end < known_end && !may_lack;
                if is_lost && base <= known_end.0 {
                    self.skip_missing(base, &epochs);
                    gap = false;
                } else if is_lost {
                    let rest = std::iter::once(base).chain(bases);
                    self.stop_at_damage(inventory, rest, &epochs, known_end, None);
                    return Ok(());
                }
                // Drop this segment if it overlaps the previous one, or follows a gap beyond the durable end, because
                // none of its records was acknowledged as durable. Gaps in the compacted range are accepted, because
                // Kafka's compaction leaves them.
                let compacted = self.log_end.0 < self.cleaned_to.0;
                let lost = gap && known_end <= self.log_end && !compacted;
                if overlap || lost {
                    self.count_removed_segment(inventory, base)?;
                    self.remove_segment_files(base);
                    continue;
                }
                self.seal_recovered()?;
            }
            let mut active =
                begun.unwrap_or_else(|| ActiveSegment::new(base, now_ms, &self.tail_budget));
            // Keep only the aborted transactions before `replay_from`, because the scan rebuilds the later ones.
            active.aborted.retain(|entry| entry.last.0 < replay_from);
            active.written.aborted = active.aborted.len();
            let next_segment = bases.peek().copied();
            let limits =
                Limits { recovery_point, known_end, replay_from, epoch_by_file, next_segment };
            match self.recover_segment(active, inventory, limits, &epochs)? {
                SegmentOutcome::Intact => {}
                SegmentOutcome::Truncated => {
                    cut = true;
                    for torn in bases.by_ref() {
                        self.count_removed_segment(inventory, torn)?;
                        self.remove_segment_files(torn);
                    }
                }
                SegmentOutcome::Damaged(problem) => {
                    let problem = Some(problem);
                    self.stop_at_damage(inventory, bases, &epochs, known_end, problem);
                    return Ok(());
                }
            }
        }
        // A log that ends before its durable end is damaged, unless all durable records were deleted. In that case an
        // earlier startup may have begun to remove their segments.
        if self.log_end < known_end && log_start.0 < known_end.0 {
            self.stop_at_damage(inventory, bases, &epochs, known_end, None);
            return Ok(());
        }
        // If the latest leader epoch has no records yet, restore it from the epoch file, because scanning the batches
        // cannot find it.
        let latest = self.epochs.latest().unwrap_or(LeaderEpoch::NONE).0;
        let empty = epochs.entries().iter().find(|entry| entry.start == self.log_end.0);
        if let Some(empty) = empty.filter(|empty| empty.epoch > latest) {
            self.epochs_dirty |= self.epochs.assign(empty.epoch, empty.start);
        }
        // Sync again if recovery truncated the log, if the log does not end at its known durable end, or if the active
        // segment is empty, because its directory entry may be unsynced. Everything up to the recovery point, including
        // directory entries and epochs, is already synced.
        let behind = |active: &ActiveSegment| self.log_end != known_end || active.size == 0;
        if cut || self.active.as_ref().is_some_and(behind) {
            self.sync_recovered()?;
        }
        Ok(())
    }

    /// Stops recovery at damage in durable data, and leaves everything from there on untouched. If `problem` is `None`,
    /// records are missing after the last scanned segment.
    fn stop_at_damage(
        &mut self,
        inventory: &Inventory,
        rest: impl Iterator<Item = i64>,
        epochs: &EpochCache,
        known_end: EndOffset,
        problem: Option<&'static str>,
    ) {
        let problem = problem
            .map_or_else(|| format!("records up to offset {known_end} are missing"), String::from);
        let (base, position) = match &self.active {
            Some(active) => (active.base, active.size),
            None => (self.log_end.0, 0),
        };
        self.quarantine(
            base,
            &Corruption::new(position, self.log_end.0, problem),
            ResyncPoint::NONE,
        );
        self.quarantine.found_at_open = true;
        let behind = |base: i64| inventory.logs.get(&base).map_or(0, |(size, _)| *size);
        let unread = behind(base).saturating_sub(position);
        self.quarantine.unopened_bytes = rest.map(behind).fold(unread, u64::saturating_add);
        self.assign_stored_epochs(epochs, self.log_end.0..i64::MAX);
        self.log_end = self.log_end.max(known_end);
    }

    /// Checks that each closed segment ends where the next begins, by reading its last few batch headers. The coverage
    /// file lists the allowed gaps. If that file is absent and the shutdown was clean, only empty segments are checked.
    pub(super) fn check_ends(&mut self, kind: OpenKind) -> Result<(), OpenError> {
        let closed: Vec<(i64, u64)> =
            self.sealed.iter().map(|(base, segment)| (*base, segment.size)).collect();
        let all = matches!(kind, OpenKind::AfterCrash(_)) || self.coverage.is_some();
        for (base, size) in closed {
            let end = self.segment_end(base);
            let is_needed = self.log_start < end.next();
            if is_needed && (all || size == 0) && !self.ends_at(base, size, end)? {
                // The segment does not end where the next begins, because of damage, a wrong index or a gap from
                // compaction. Scan its batches to find out. Also rebuild the index, because it is trusted once the
                // segment is verified.
                self.verify_segment(base)?;
                self.rebuild_offset_index(base)?;
            }
        }
        Ok(())
    }

    fn ends_at(&self, base: i64, size: u64, end: EndOffset) -> Result<bool, DiskError> {
        let may_lack = |found: EndOffset| {
            self.allows_gap(base, found.0..end.0)
                .unwrap_or_else(|| relative(found.0, end.0).is_none())
        };
        let found = self.end_of_batches(base, size)?;
        Ok(found.is_some_and(|found| found == end || found < end && may_lack(found)))
    }

    /// The end offset of a closed segment's batches, found by scanning from its last index entry. `None` if that scan
    /// does not reach the end of the file cleanly.
    pub(super) fn end_of_batches(
        &self,
        base: i64,
        size: u64,
    ) -> Result<Option<EndOffset>, DiskError> {
        match self.last_index_entry(base).map_or(0, |entry| u64::from(entry.position)) {
            from if from > 0 && from >= size => Ok(None),
            from => self.find_clean_end(base, from, size, |_| {}),
        }
    }

    /// Adds the size of a segment that recovery removes entirely to the truncated bytes in the recovery summary.
    fn count_removed_segment(&mut self, inventory: &Inventory, base: i64) -> Result<(), DiskError> {
        let (size, _) = inventory.logs.get(&base).copied().unwrap_or_default();
        self.recovered.get_or_insert_default().cut_bytes += size;
        self.keep_segment(base, size)
    }

    /// Queues everything for another sync, because a killed process's data and directory entries may exist only in the
    /// page cache.
    fn sync_recovered(&mut self) -> Result<(), OpenError> {
        self.queue_for_sync(rewrite_in_place(&*self.disk, &self.dir.join(METADATA))?);
        self.epochs_dirty = true;
        self.write_epochs()?;
        self.sync.files.extend(self.active.as_ref().and_then(|active| active.file.clone()));
        self.sync.dirs.insert(self.dir.clone());
        self.sync.dirs.extend(self.dir.parent().map(Path::to_owned));
        Ok(())
    }

    /// Quarantines the missing offsets between the log end and `next`, the next segment's base offset, and moves the
    /// log end to `next`.
    fn skip_missing(&mut self, next: i64, epochs: &EpochCache) {
        let Some((base, position)) = self.active.as_ref().map(|active| (active.base, active.size))
        else {
            return;
        };
        let problem = format!("records up to offset {next} are missing");
        let corruption = Corruption::new(position, self.log_end.0, problem);
        self.quarantine(base, &corruption, ResyncPoint { position, offset: next });
        self.assign_stored_epochs(epochs, self.log_end.0..next);
        self.log_end = EndOffset(next);
    }

    /// Scans a segment, makes it the active one, and truncates a torn tail.
    fn recover_segment(
        &mut self,
        mut active: ActiveSegment,
        inventory: &Inventory,
        limits: Limits,
        epochs: &EpochCache,
    ) -> Result<SegmentOutcome, OpenError> {
        let base = active.base;
        let path = self.path(base, FileKind::Log);
        let (size, modified_ms) = inventory.logs.get(&base).copied().unwrap_or_default();
        self.disk.forget_shared(&path);
        let file = self.disk.open(&path, OpenMode::ReadWrite)?;
        active.modified_ms = modified_ms;
        self.log_end = self.log_end.max(EndOffset(base));
        let mut scanner = Scanner::new(&*file, active.size, size, WINDOW_WHOLE);
        let mut epoch = self.epochs.latest().unwrap_or(LeaderEpoch::NONE).0;
        if limits.epoch_by_file {
            // Prefer the previous batch's leader epoch to the one from the epoch checkpoint, which has no checksum.
            // That batch is available when the scan starts at a segment boundary.
            let before = self.head_before(self.log_end.0)?.filter(|head| head.magic == 2);
            epoch = before.map_or(epoch, |head| head.epoch);
        }
        let mut scan_state =
            ScanState { from: active.size, epoch, checked_from: None, unknown_from: None };
        let problem = loop {
            let problem = match scanner.step()? {
                Step::Batch(batch) => {
                    let problem =
                        self.batch_problem(&batch, &active, &mut scanner, &mut scan_state, limits)?;
                    if problem.is_none() {
                        self.apply_recovered_batch(
                            &mut active,
                            &batch,
                            &scanner,
                            limits.replay_from,
                        )?;
                        continue;
                    }
                    problem
                }
                Step::End => break None,
                Step::Corrupt { problem, .. } => Some(problem),
            };
            let Some(problem) = problem else { continue };
            let complete_end = self.complete_end(base, size, limits.next_segment)?;
            let limits = Limits { known_end: complete_end.unwrap_or(limits.known_end), ..limits };
            match self.skip_damage(&mut active, (&*file, size), limits, epochs, problem)? {
                Some(position) => scanner.seek(position),
                None => break Some(problem),
            }
        };
        let ScanState { from: walked_from, checked_from, unknown_from, .. } = scan_state;
        let position = active.size;
        let cut = position < size;
        active.verified = VerifiedRanges::unverified_before(checked_from.unwrap_or(position));
        if let Some(problem) = problem.filter(|_| self.log_end < limits.known_end) {
            self.active = Some(active);
            return Ok(SegmentOutcome::Damaged(problem));
        }
        let recovered = self.recovered.get_or_insert_default();
        recovered.walked_bytes += size.saturating_sub(walked_from);
        recovered.cut_bytes += size.saturating_sub(position);
        if cut {
            self.keep_tail(base, &*file, position, size)?;
            file.set_length(position)?;
        }
        if let Some(from) = unknown_from {
            rewrite_range(&*file, from, position)?;
        }
        active.file = Some(file);
        self.active = Some(active);
        Ok(if cut { SegmentOutcome::Truncated } else { SegmentOutcome::Intact })
    }

    /// Validates the next scanned batch. Returns why it is invalid, or `None` if it is valid.
    fn batch_problem(
        &self,
        batch: &ScannedBatch,
        active: &ActiveSegment,
        scanner: &mut Scanner<'_>,
        scan_state: &mut ScanState,
        limits: Limits,
    ) -> Result<Option<&'static str>, OpenError> {
        // Tolerate a relative offset overflow in the compacted part of the log, because the cleaner of Kafka before 2.0
        // could produce one. The next compaction splits such a segment.
        let is_too_far =
            active.relative(batch.head.last).is_none() && batch.head.last >= self.cleaned_to.0;
        if batch.head.base < self.log_end.0 || is_too_far {
            return Ok(Some("its offsets do not continue the log"));
        }
        // Compare this batch with the next segment only if that segment begins before the known durable end. A later
        // one may be torn or stale.
        let next_segment = limits.next_segment.filter(|next| *next < limits.known_end.0);
        let is_first = batch.position == scan_state.from && limits.epoch_by_file;
        if batch.head.magic == 2 && batch.head.epoch < scan_state.epoch && is_first {
            // If the next batch's epoch is also below the checkpointed one, trust the two batches rather than the epoch
            // checkpoint.
            let next = self.successor(scanner, next_segment)?;
            if next.is_some_and(|next| next.magic == 2 && next.epoch < scan_state.epoch) {
                scan_state.epoch = batch.head.epoch;
            }
        }
        if batch.head.magic == 2 && batch.head.epoch < scan_state.epoch {
            return Ok(Some("its leader epoch is older than that of the batch before"));
        }
        // A batch is also corrupt if its offset or leader epoch jumps ahead, and the next batch goes back to a lower
        // one.
        let gap = batch.head.base > self.log_end.0;
        let rises = batch.head.epoch > scan_state.epoch;
        let next = if gap || rises { self.successor(scanner, next_segment)? } else { None };
        let is_older = |next: ParsedHeader| next.magic == 2 && next.epoch < batch.head.epoch;
        if rises && next.is_some_and(is_older) {
            return Ok(Some("its leader epoch is newer than that of the batch behind it"));
        }
        let next_base = next.map(|next| next.base).or(limits.next_segment);
        if gap && next_base.is_some_and(|next| next <= batch.head.last) {
            return Ok(Some("its offsets are those of the batch behind it"));
        }
        // Reject a batch that follows a gap and extends past the known durable end. That end is a batch boundary, so
        // the batch's base offset, which no checksum covers, must be too high.
        if gap && self.log_end < limits.known_end && limits.known_end.0 <= batch.head.last {
            return Ok(Some("records are missing before it"));
        }
        let may_be_torn = batch.head.last >= limits.recovery_point.0;
        // Verify the checksum even below the recovery point, because producer state, transactions and indexes are
        // rebuilt from the batch header.
        if !scanner.has_valid_checksum(batch)? {
            return Ok(Some("its checksum is wrong"));
        }
        scan_state.epoch = scan_state.epoch.max(batch.head.epoch);
        if may_be_torn {
            scan_state.checked_from.get_or_insert(batch.position);
        }
        if batch.head.base >= limits.known_end.0 {
            scan_state.unknown_from.get_or_insert(batch.position);
        }
        Ok(None)
    }

    /// Quarantines and skips corrupt bytes among the records known to be durable (below `known_end`). Returns the file
    /// position at which the scan resumes, or `None` if the damage extends beyond those records.
    fn skip_damage(
        &mut self,
        active: &mut ActiveSegment,
        (file, size): (&dyn DiskFile, u64),
        limits: Limits,
        epochs: &EpochCache,
        problem: &str,
    ) -> Result<Option<u64>, OpenError> {
        let (position, offset) = (active.size, self.log_end.0);
        if offset >= limits.known_end.0 {
            return Ok(None);
        }
        let index = self.disk.open_shared(&self.path(active.base, FileKind::OffsetIndex));
        let entries = index.and_then(|index| offset_index::within(&*index, &(position + 1..size)));
        let batch_starts = entries.unwrap_or_default();
        let batch_starts = batch_starts.iter().map(|entry| u64::from(entry.position)).collect();
        let end = limits.next_segment.unwrap_or(i64::MAX);
        let search = Search { file, size, offsets: offset..end, batch_starts };
        let behind = search.resync_after(position)?;
        if behind.offset > limits.known_end.0 {
            return Ok(None);
        }
        self.quarantine(active.base, &Corruption::new(position, offset, problem), behind);
        self.assign_stored_epochs(epochs, offset..behind.offset);
        active.size = behind.position;
        self.log_end = EndOffset(behind.offset);
        Ok(Some(behind.position))
    }

    /// Restores the leader epochs that began in a damaged range from the epoch checkpoint. After a power loss the
    /// checkpoint may lack the newest epochs.
    fn assign_stored_epochs(&mut self, stored: &EpochCache, damaged: Range<i64>) {
        for entry in stored.entries().iter().filter(|entry| damaged.contains(&entry.start)) {
            if self.epochs.latest().is_none_or(|latest| latest.0 < entry.epoch) {
                self.epochs_dirty |= self.epochs.assign(entry.epoch, entry.start);
            }
        }
    }

    fn apply_recovered_batch(
        &mut self,
        active: &mut ActiveSegment,
        batch: &ScannedBatch,
        scanner: &Scanner<'_>,
        replay_from: i64,
    ) -> Result<(), OpenError> {
        let head = &batch.head;
        if head.base >= replay_from {
            active.aborted.extend(replay(&mut self.producers, batch, scanner)?);
        }
        self.epochs_dirty |= self.epochs.assign(head.epoch, head.base);
        active.index_batch(head, &self.config);
        self.log_end = EndOffset::after(Offset(head.last));
        Ok(())
    }

    /// Closes the segment that was just recovered, since another one follows.
    fn seal_recovered(&mut self) -> Result<(), OpenError> {
        self.write_indexes(IndexEnd::Closed)?;
        self.write_snapshot(self.log_end.0)?;
        self.seal_active();
        Ok(())
    }

    /// Rebuilds the producer state at offset `end`. Loads the newest intact snapshot at or before offset `usable`, and
    /// replays the batches after it. Returns the offset of the loaded state: `end`, or the snapshot's offset if that is
    /// later.
    pub(super) fn load_producers(
        &mut self,
        end: i64,
        usable: i64,
        snapshots: &[i64],
    ) -> Result<i64, OpenError> {
        let mut usable: Vec<i64> = snapshots.iter().copied().filter(|at| *at <= usable).collect();
        usable.sort_unstable();
        let mut from = i64::MIN;
        self.producers = ProducerStateManager::default();
        while let Some(at) = usable.pop() {
            // Skip a damaged snapshot.
            if let Some(lines) = self.read_snapshot(at)? {
                self.producers = ProducerStateManager::from_snapshot(&lines);
                from = at;
                break;
            }
        }
        self.replay_producers(from, end)?;
        Ok(from.max(end))
    }

    /// Reads the entries of a producer snapshot. `None` if it is damaged.
    pub(super) fn read_snapshot(&self, at: i64) -> Result<Option<Vec<SnapshotLine>>, DiskError> {
        let path = self.path(at, FileKind::Snapshot);
        let bytes = read_whole(&*self.disk, &path, SNAPSHOT_BYTES_MAX)?.unwrap_or_default();
        Ok(parse_snapshot(&bytes).ok())
    }

    fn replay_producers(&mut self, from: i64, end: i64) -> Result<(), OpenError> {
        let bases: Vec<i64> = self.segments().map(|(base, _)| base).collect();
        for base in bases {
            if self.segment_end(base).0 <= from || base >= end || from >= end {
                continue;
            }
            let position = match self.find_batch(base, Offset(from.max(base))) {
                Ok(Some(batch)) => batch.position,
                Ok(None) => continue,
                Err(error) => return Err(error.into()),
            };
            let mut producers = std::mem::take(&mut self.producers);
            let result = self.walk(base, position, |batch, scanner| {
                if batch.head.base >= end {
                    return Ok(Walk::Stop);
                }
                if batch.head.base >= from {
                    replay(&mut producers, batch, scanner)?;
                }
                Ok(Walk::Continue)
            });
            self.producers = producers;
            result?;
        }
        Ok(())
    }

    /// Rebuilds the indexes of a closed segment.
    pub(super) fn rebuild_indexes(&mut self, base: i64) -> Result<(), OpenError> {
        let mut active = ActiveSegment::new(base, 0, &self.tail_budget);
        let config = Arc::clone(&self.config);
        let path = self.path(base, FileKind::Log);
        let size = self.segment_size(base);
        let file = self.disk.open_shared(&path)?;
        let mut scanner = Scanner::new(&*file, 0, size, WINDOW_WHOLE);
        // Index only the batches before any damage. The damage is reported later, when a read reaches it.
        while let Step::Batch(batch) = scanner.step()? {
            if active.relative(batch.head.last).is_none() {
                break;
            }
            active.index_batch(&batch.head, &config);
        }
        active.index_largest_timestamp();
        let [offsets, times] =
            [FileKind::OffsetIndex, FileKind::TimeIndex].map(|kind| self.path(base, kind));
        self.disk.forget_shared(&offsets);
        self.disk.forget_shared(&times);
        self.queue_for_sync(write_whole_unsynced(
            &*self.disk,
            &offsets,
            &active.offsets.to_bytes(),
        )?);
        // Write the time index atomically, because a partial one would look complete and make retention delete too
        // early.
        write_whole_durably(&*self.disk, &times, &active.times.to_bytes())?;
        Ok(())
    }
}

/// The result of recovering one segment.
enum SegmentOutcome {
    Intact,
    Truncated,
    /// The segment is corrupt in a range that is known to have been synced.
    Damaged(&'static str),
}

/// `rewrite_range` rewrites only the tail of its range, up to this many bytes. Writes in flight to the disk never
/// exceed this size.
const REWRITTEN_BYTES_MAX: u64 = 64 << 20;

/// Rewrites a range with its own content. After a failed sync, the page cache may mark pages clean that never reached
/// the disk. Dirtying them again lets the next sync make them durable.
pub(crate) fn rewrite_range(file: &dyn DiskFile, from: u64, to: u64) -> Result<(), DiskError> {
    let mut at = from.max(to.saturating_sub(REWRITTEN_BYTES_MAX));
    let mut piece =
        vec![0; usize::try_from(to.saturating_sub(at)).unwrap_or(usize::MAX).min(WINDOW_WHOLE)];
    while at < to {
        let wanted = usize::try_from(to - at).unwrap_or(usize::MAX).min(piece.len());
        let Some(piece) = piece.get_mut(..wanted) else { break };
        let read = file.read_at(piece, at)?;
        let Some(found) = piece.get(..read).filter(|found| !found.is_empty()) else { break };
        file.write_at(&[found], at)?;
        at = at.saturating_add(read as u64);
    }
    Ok(())
}

/// Overwrites a small file with its own content, so that the next fsync writes all of it to disk. Replacing the file
/// instead could leave it torn after a power loss.
pub(crate) fn rewrite_in_place(
    disk: &dyn Disk,
    path: &Path,
) -> Result<Arc<dyn DiskFile>, DiskError> {
    let file = disk.open(path, OpenMode::ReadWrite)?;
    rewrite_range(&*file, 0, file.length()?)?;
    Ok(file)
}

/// Applies a batch from the log to the producer state.
pub(super) fn replay(
    producers: &mut ProducerStateManager,
    batch: &ScannedBatch,
    scanner: &Scanner<'_>,
) -> Result<Option<AbortedTransaction>, ReadError> {
    let head = &batch.head;
    let marker = match head.is_control() && head.producer >= 0 {
        true => Marker::parse(&scanner.read(batch)?),
        false => None,
    };
    Ok(producers.replay(head, marker.as_ref()))
}
