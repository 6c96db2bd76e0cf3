//! Replaces a group of segments with their compacted segment.
//!
//! The file names and their meaning are Kafka's: once a `.log.swap` exists, it replaces the segments whose offsets it
//! covers, no matter which step a crash interrupts. Each step is durable before the next:
//!
//! 1. the new files are complete under `.cleaned`;
//! 2. the journal records that the old segments are durable in their own files, so that a replay does not write their
//!    data into the new one;
//! 3. `.cleaned` is renamed to `.swap`, which commits the new segment;
//! 4. the old files are renamed to `.deleted`, and the new indexes get their final names;
//! 5. the new segment gets its final name.
//!
//! The indexes are durably renamed before the segment. After a crash in between, the `.log.swap` still exists, and the
//! next startup repeats the remaining steps. A `.swap` index without it is ignored.
//!
//! A segment whose offsets are too far apart for an index is split. The later parts are renamed to `.swap` before the
//! first, and are not valid until the first is renamed too.
//!
//! Readers of an old file can continue, because it exists as long as it is open. From step 4 on, the log reads the new
//! segment, even while it still has its `.swap` name.

use super::output::CleanedGroup;
use super::{Cleaning, LogLocation, Phase};
use crate::disk::{DirEntry, Disk, DiskError, DiskTask};
use crate::error::ChangeError;
use crate::log::Log;
use crate::log::names::{FileKind, Name, cleaned_path, deleted_path, file_path, swap_path};
use crate::log::scan::{Scanner, Step, WINDOW_WHOLE};
use crate::log::segment::{Segment, relative};
use crate::log::verified::VerifiedRanges;
use headwater_types::Offset;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

/// The state of a compaction after the log has applied the result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    /// The compaction has more steps.
    More,
    /// The compaction is finished. The caller must checkpoint [`Log::cleaned_to`].
    Finished,
    /// The log was truncated, has removed segments, or is no longer compacted. Drop the compaction.
    Outdated,
}

/// A segment's index files, including the checksum file of its transaction index.
const INDEXES: [FileKind; 4] =
    [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TxnIndex, FileKind::TxnChecksum];

/// A compacted segment that is being swapped into the log. The cleaner does the syncs without the log's lock
/// ([`Swap::advance`]), and the holder of the lock only renames files. Any other operation that changes or removes
/// segments must first end the swap ([`Log::end_swap`]).
#[derive(Debug)]
pub(in crate::log) struct Swap {
    location: Arc<LogLocation>,
    cleaned: CleanedGroup,
    /// Held while the files are changed. Lock order: the log's lock first, then this one.
    stage: Mutex<Stage>,
}

#[derive(Clone, Debug)]
enum Stage {
    /// The swap has not changed any file yet.
    Begun,
    /// The swap is committed on disk, so recovery would use the new segment. The open log still uses the old ones.
    Committed,
    /// The log uses the new segment, under its `.swap` name.
    Installed,
    /// All renames are durable, except the new segment's final one.
    Synced,
    /// The new segment has its final name, or the swap was rolled back.
    Done,
    Failed(DiskError),
}

/// The compaction's handle to a swap. Dropping it before the log uses the new segment rolls the swap back.
#[derive(Debug)]
pub(super) struct SwapHandle(Arc<Swap>);

impl Drop for SwapHandle {
    fn drop(&mut self) {
        let mut stage = self.0.stage.lock();
        let is_over = match *stage {
            Stage::Begun => true,
            // A failed rollback is safe, because the log retries it later. If a crash comes first, recovery uses the
            // new segment.
            Stage::Committed => self.0.roll_back().is_ok(),
            _ => false,
        };
        if is_over {
            *stage = Stage::Done;
        }
    }
}

impl SwapHandle {
    /// Runs the next step that does not need the log's lock.
    pub fn advance(&self) {
        self.0.advance();
    }
}

impl Swap {
    fn advance(&self) {
        let mut stage = self.stage.lock();
        let (done, next) = match &*stage {
            Stage::Begun => (self.commit(), Stage::Committed),
            Stage::Installed => (self.sync_dir(), Stage::Synced),
            _ => return,
        };
        // Store any error, so that the log's next `take_cleaned` call sees it.
        *stage = done.map_or_else(Stage::Failed, |()| next);
    }

    fn sync_dir(&self) -> Result<(), DiskError> {
        self.location.disk.run(&DiskTask::SyncFolder(self.location.dir.clone()))
    }

    /// The base offsets of the new segments.
    fn bases(&self) -> impl DoubleEndedIterator<Item = i64> {
        self.cleaned.parts.iter().map(|part| part.files.base)
    }

    /// Durably commits the new segment by renaming it to `.swap`. If the disk is too full for that, the new segment is
    /// discarded.
    fn commit(&self) -> Result<(), DiskError> {
        let LogLocation { dir, identity, journal, .. } = &*self.location;
        if let (Some(journal), Some(base)) = (journal, self.bases().next()) {
            journal.replace_segments(identity, dir, base..self.cleaned.end)?;
        }
        let mut bases = self.bases().rev().peekable();
        while let Some(base) = bases.next() {
            if let Err(error) = self.commit_segment(base) {
                self.roll_back()?;
                return Err(error);
            }
            // If a segment was split, make each later part durable before renaming the first part. Recovery ignores the
            // later parts until the first one is renamed, because the old segment overlaps them.
            if bases.peek().is_some() {
                self.sync_dir()?;
            }
        }
        self.sync_dir()
    }

    fn commit_segment(&self, base: i64) -> Result<(), DiskError> {
        let LogLocation { disk, dir, .. } = &*self.location;
        for kind in INDEXES {
            let live = file_path(dir, base, kind);
            match disk.rename(&cleaned_path(&live), &swap_path(&live)) {
                // The cleaned segment has no index of this kind. Remove any `.swap` index left by an earlier
                // compaction, which would be mistaken for this segment's.
                Err(error) if error.is_not_found() => {
                    disk.run(&DiskTask::Unlink(swap_path(&live)))?
                }
                renamed => renamed?,
            }
        }
        let live = file_path(dir, base, FileKind::Log);
        disk.rename(&cleaned_path(&live), &swap_path(&live))
    }

    /// Durably rolls back to the old segments.
    fn roll_back(&self) -> Result<(), DiskError> {
        let LogLocation { disk, dir, .. } = &*self.location;
        for (index, base) in self.bases().enumerate() {
            remove_swapped(&**disk, dir, base)?;
            // Durably remove the first new segment before the others, because recovery accepts the others only while
            // the first exists.
            if index == 0 {
                self.sync_dir()?;
            }
        }
        // If there were several new segments, also sync the removal of the later ones. Recovery ignores them only while
        // the old segment overlaps them, and a truncation could end that overlap.
        if self.cleaned.parts.len() > 1 { self.sync_dir() } else { Ok(()) }
    }
}

/// Removes the `.swap` files of an uncommitted compacted segment.
fn remove_swapped(disk: &dyn Disk, dir: &Path, base: i64) -> Result<(), DiskError> {
    let kinds = [FileKind::Log].into_iter().chain(INDEXES);
    kinds
        .map(|kind| swap_path(&file_path(dir, base, kind)))
        .try_for_each(|path| disk.run(&DiskTask::Unlink(path)))
}

impl Log {
    /// Applies a compaction's output to the log. Call it each time the compaction is
    /// [`Ready`](super::CleaningStep::Ready). Swapping in a segment takes three calls, and the compaction does the disk
    /// syncs between them.
    ///
    /// # Errors
    /// A file cannot be renamed or synced. The log is then offline, unless the disk was only full.
    pub fn take_cleaned(
        &mut self,
        cleaning: &mut Cleaning,
        now_ms: i64,
    ) -> Result<Taken, ChangeError> {
        if let Some(failure) = &self.failure {
            return Err(ChangeError::Offline(failure.clone()));
        }
        self.check_intact().map_err(ChangeError::Damaged)?;
        if cleaning.is_outdated() || !self.config.cleanup_compact || self.is_removing() {
            return Ok(Taken::Outdated);
        }
        match std::mem::replace(&mut cleaning.phase, Phase::Grouping) {
            Phase::Cleaned(cleaned) => {
                let (location, stage) = (Arc::clone(&cleaning.location), Mutex::new(Stage::Begun));
                let swap = Arc::new(Swap { location, cleaned: *cleaned, stage });
                self.swap = Some(Arc::clone(&swap));
                cleaning.phase = Phase::Swapping(SwapHandle(swap));
                Ok(Taken::More)
            }
            Phase::Swapping(swapping) => {
                let is_its_own = |swap: &Arc<Swap>| Arc::ptr_eq(swap, &swapping.0);
                if !self.swap.as_ref().is_some_and(is_its_own) {
                    return Ok(Taken::Outdated);
                }
                self.advance_swap(now_ms).map_err(ChangeError::Offline)?;
                if self.swap.is_some() {
                    cleaning.phase = Phase::Swapping(swapping);
                }
                cleaning.mark_up_to_date();
                Ok(Taken::More)
            }
            Phase::Done => {
                self.cleaned_to = Offset(cleaning.mapped_to);
                cleaning.phase = Phase::Done;
                Ok(Taken::Finished)
            }
            phase => {
                cleaning.phase = phase;
                Ok(Taken::More)
            }
        }
    }

    /// Performs the next renames of the swap.
    fn advance_swap(&mut self, now_ms: i64) -> Result<(), DiskError> {
        let Some(swap) = self.swap.clone() else { return Ok(()) };
        let mut stage = swap.stage.lock();
        let done = match &*stage {
            Stage::Committed => {
                self.install_cleaned(&swap.cleaned, now_ms).map(|()| Stage::Installed)
            }
            Stage::Synced => self.remove_swap_suffix(&swap).map(|()| Stage::Done),
            // A full disk only abandons the swap. The log stays online, because the old segments are still valid.
            Stage::Failed(error) if error.is_retriable_full() => {
                let error = error.clone();
                self.swap = None;
                return Err(error);
            }
            Stage::Failed(error) => Err(error.clone()),
            Stage::Begun | Stage::Installed | Stage::Done => return Ok(()),
        };
        match done {
            Ok(Stage::Done) => {
                *stage = Stage::Done;
                self.swap = None;
            }
            Ok(next) => *stage = next,
            Err(error) => {
                // Do not roll back, because some of the renames may have happened.
                *stage = Stage::Failed(error.clone());
                return Err(self.fail(error));
            }
        }
        Ok(())
    }

    /// Completes or rolls back a swap in progress. Call it before changing or removing segments. It may sync.
    ///
    /// # Errors
    /// A file operation failed. The log is then offline.
    pub(in crate::log) fn end_swap(&mut self) -> Result<(), DiskError> {
        let Some(swap) = self.swap.take() else { return Ok(()) };
        let mut stage = swap.stage.lock();
        let ended = match &*stage {
            Stage::Begun | Stage::Done => Ok(()),
            Stage::Failed(error) if error.is_retriable_full() => Ok(()),
            Stage::Failed(error) => Err(error.clone()),
            Stage::Committed => swap.roll_back(),
            Stage::Installed => swap.sync_dir().and_then(|()| self.remove_swap_suffix(&swap)),
            Stage::Synced => self.remove_swap_suffix(&swap),
        };
        *stage = Stage::Done;
        ended.map_err(|error| self.fail(error))
    }

    /// Switches the log to the new segment, and renames the old ones to `.deleted`.
    fn install_cleaned(&mut self, cleaned: &CleanedGroup, now_ms: i64) -> Result<(), DiskError> {
        let first = cleaned.parts.first().map(|part| part.files.base);
        let delay_ms = i64::try_from(self.config.file_delete_delay_ms).unwrap_or(i64::MAX);
        for old in &cleaned.replaces {
            // Keep the first segment's producer snapshot, because its base offset is still the start of a segment.
            let snapshot = (Some(*old) != first).then_some(FileKind::Snapshot);
            let kinds = FileKind::OF_SEGMENT.into_iter().chain(snapshot);
            self.rename_deleted(*old, kinds, now_ms.saturating_add(delay_ms))?;
        }
        for (part, kind) in cleaned.parts.iter().flat_map(|part| INDEXES.map(|kind| (part, kind))) {
            let live = self.path(part.files.base, kind);
            rename_if_exists(&*self.disk, &swap_path(&live), &live)?;
        }
        // Invalidate any other compaction of this log, which refers to the old segments.
        self.removals.fetch_add(1, Ordering::SeqCst);
        self.cursors.clear();
        for old in &cleaned.replaces {
            self.sealed.remove(old);
            self.forget_damage(*old);
        }
        for part in &cleaned.parts {
            let segment = Segment {
                size: part.size,
                modified_ms: cleaned.modified_ms,
                largest_timestamp: Mutex::new(Some(part.largest_timestamp)),
                unindexed_found: OnceLock::new(),
                aborted: Default::default(),
                // No verification is needed, because this process has just checked and written the whole segment.
                verified: VerifiedRanges::default(),
            };
            self.sealed.insert(part.files.base, segment);
            self.under_swap_name.push(part.files.base);
        }
        Ok(())
    }

    /// Gives the new segment its final name.
    fn remove_swap_suffix(&mut self, swap: &Swap) -> Result<(), DiskError> {
        for base in swap.bases() {
            let live = self.path(base, FileKind::Log);
            self.disk.rename(&swap_path(&live), &live)?;
            self.under_swap_name.retain(|other| *other != base);
        }
        // This rename is not durable yet, so the directory must be synced before the next segment is removed.
        self.removal_unsynced = true;
        self.sync.dirs.insert(self.dir.clone());
        Ok(())
    }

    /// The path of a segment's log file, which may still have the `.swap` suffix.
    pub(in crate::log) fn log_path(&self, base: i64) -> PathBuf {
        let live = self.path(base, FileKind::Log);
        if self.under_swap_name.contains(&base) { swap_path(&live) } else { live }
    }
}

fn rename_if_exists(disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), DiskError> {
    match disk.rename(from, to) {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}

/// Durably finishes the swaps that a crash interrupted. Returns whether there were any.
///
/// # Errors
/// A file cannot be read or renamed. The call is safe to retry.
pub(crate) fn finish_swaps(
    disk: &dyn Disk,
    dir: &Path,
    entries: &[DirEntry],
) -> Result<bool, DiskError> {
    let SwapFiles { committed: counting, uncommitted: void } =
        swapped_segments(disk, dir, entries)?;
    let any = !counting.is_empty() || !void.is_empty();
    if any {
        void.into_iter().try_for_each(|base| remove_swapped(disk, dir, base))?;
        // Sync the directory before deleting the old segments, because a killed process may not have synced the rename
        // to `.swap`.
        disk.run(&DiskTask::SyncFolder(dir.to_owned()))?;
    }
    for (base, size) in counting {
        let live = |kind| file_path(dir, base, kind);
        let end = end_of(disk, &swap_path(&live(FileKind::Log)), base, size)?;
        for entry in entries {
            if let Name::Live { base: old, kind } = Name::parse(&entry.name)
                && (base + 1..end).contains(&old)
            {
                let path = file_path(dir, old, kind);
                rename_if_exists(disk, &path, &deleted_path(&path))?;
            }
        }
        for kind in INDEXES {
            rename_if_exists(disk, &swap_path(&live(kind)), &live(kind))?;
            // An index still has the suffix `.cleaned` if the crash interrupted the renames to `.swap`.
            rename_if_exists(disk, &cleaned_path(&live(kind)), &live(kind))?;
        }
        disk.run(&DiskTask::SyncFolder(dir.to_owned()))?;
        disk.rename(&swap_path(&live(FileKind::Log)), &live(FileKind::Log))?;
        disk.run(&DiskTask::SyncFolder(dir.to_owned()))?;
    }
    Ok(any)
}

/// Compacted segments that still have their `.swap` names.
#[derive(Default)]
struct SwapFiles {
    /// The base offset and size of each `.swap` segment whose swap was committed.
    committed: Vec<(i64, u64)>,
    /// The base offsets of the segments whose swap was not committed.
    uncommitted: Vec<i64>,
}

/// Decides which `.swap` segments are committed. A later part of a split segment is uncommitted if the preceding
/// segment overlaps it, because the overlap shows that the original segment has not been replaced yet.
fn swapped_segments(
    disk: &dyn Disk,
    dir: &Path,
    entries: &[DirEntry],
) -> Result<SwapFiles, DiskError> {
    let mut logs = BTreeMap::new();
    for entry in entries {
        match Name::parse(&entry.name) {
            Name::Live { base, kind: FileKind::Log } => {
                logs.entry(base).or_insert((None, None)).0 = Some(entry.length);
            }
            Name::Swap { base, kind: FileKind::Log } => {
                logs.entry(base).or_insert((None, None)).1 = Some(entry.length);
            }
            _ => {}
        }
    }
    let mut swapped = SwapFiles::default();
    let mut before: Option<(PathBuf, i64, u64)> = None;
    for (base, (live_size, swap_size)) in logs {
        let live = file_path(dir, base, FileKind::Log);
        let Some(size) = swap_size else {
            before = live_size.map(|size| (live, base, size));
            continue;
        };
        let is_void = match &before {
            Some((path, from, size)) if live_size.is_none() => {
                let end = end_of(disk, path, *from, *size)?;
                end > base && relative(*from, end - 1).is_none()
            }
            _ => false,
        };
        if is_void {
            swapped.uncommitted.push(base);
        } else {
            swapped.committed.push((base, size));
            before = Some((swap_path(&live), base, size));
        }
    }
    Ok(swapped)
}

/// Scans a segment file and returns the offset after its last batch, or `base` if it has no batches.
fn end_of(disk: &dyn Disk, path: &Path, base: i64, size: u64) -> Result<i64, DiskError> {
    let file = disk.open(path, crate::disk::OpenMode::Read)?;
    let mut scanner = Scanner::new(&*file, 0, size, WINDOW_WHOLE);
    let mut end = base;
    while let Step::Batch(batch) = scanner.step()? {
        end = batch.head.last.saturating_add(1);
    }
    Ok(end)
}
