//! Puts a compacted segment in the place of the ones that it was made of.
//!
//! The names are Kafka's, and so is what they mean: once a `.log.swap` is there, the segments whose
//! offsets it has are replaced, whatever else a crash has left of the steps. These are, each durable
//! before the next one:
//!
//! 1. the new files are complete under `.cleaned`;
//! 2. the journal is told that what it holds of the old segments is in their own files: it must not be
//!    written into the new one after a crash;
//! 3. `.cleaned` becomes `.swap`: from here on the new segment counts;
//! 4. the old files go out of the way (`.deleted`), the new indexes get their names;
//! 5. the new segment gets its name.
//!
//! The indexes get their names, durably, before the segment does. After a crash in between there is still
//! a `.log.swap`, and the next start repeats the rest. An index under `.swap` alone means nothing.
//!
//! A segment whose offsets are too far apart for an index becomes several. Those behind the first get their
//! `.swap` names before it, and mean nothing until it has its own.
//!
//! Who reads in an old file goes on reading there: it stays while it is open. From step 4 on the log has
//! the new segment, and reads it under whichever name it has.

use super::output::Cleaned;
use super::{Cleaning, Phase, Place};
use crate::disk::{Disk, DiskError, DiskTask, FolderEntry};
use crate::error::ChangeError;
use crate::log::Log;
use crate::log::names::{FileKind, Name, cleaned_path, deleted_path, file_path, swap_path};
use crate::log::scan::{Scanner, Step, WINDOW_WHOLE};
use crate::log::segment::{Segment, relative};
use crate::log::verified::Verified;
use headwater_types::Offset;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

/// What became of a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    /// It goes on.
    More,
    /// It is over: [`Log::cleaned_to`] is to be checkpointed.
    Finished,
    /// The log was cut, lost segments or is not to be compacted any more: drop the compaction.
    Outdated,
}

/// The files of a segment besides the records.
const INDEXES: [FileKind; 4] =
    [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TxnIndex, FileKind::TxnChecksum];

/// A compacted segment on its way into the log. What takes syncs is done beside the log, by whoever
/// compacts it ([`Swap::go_on`]); whoever has the log only gives names. All that changes or removes
/// segments otherwise first comes to an end with it ([`Log::end_swap`]).
#[derive(Debug)]
pub(in crate::log) struct Swap {
    place: Arc<Place>,
    cleaned: Cleaned,
    /// Held while the files are worked on. Who has the log may wait for it, never the other way round.
    stage: Mutex<Stage>,
}

#[derive(Clone, Debug)]
enum Stage {
    /// Nothing was done.
    Begun,
    /// The new segment counts after a crash; the log still has the old ones.
    Announced,
    /// The log has the new one, under its `.swap` name.
    Placed,
    /// All other names are durable.
    Settled,
    /// It has its name, or the old ones stay.
    Over,
    Failed(DiskError),
}

/// The compaction's side of a swap: where it is dropped in the middle, the old segments count again.
#[derive(Debug)]
pub(super) struct Swapping(Arc<Swap>);

impl Drop for Swapping {
    fn drop(&mut self) {
        let mut stage = self.0.stage.lock();
        let is_over = match *stage {
            Stage::Begun => true,
            // Where that fails the log tries it again, or the new segment counts after a crash.
            Stage::Announced => self.0.withdraw().is_ok(),
            _ => false,
        };
        if is_over {
            *stage = Stage::Over;
        }
    }
}

impl Swapping {
    /// Does what is next without the log.
    pub fn go_on(&self) {
        self.0.go_on();
    }
}

impl Swap {
    fn go_on(&self) {
        let mut stage = self.stage.lock();
        let (done, next) = match &*stage {
            Stage::Begun => (self.announce(), Stage::Announced),
            Stage::Placed => (self.sync_names(), Stage::Settled),
            _ => return,
        };
        // The log learns of a failure when it takes over.
        *stage = done.map_or_else(Stage::Failed, |()| next);
    }

    fn sync_names(&self) -> Result<(), DiskError> {
        self.place.disk.run(&DiskTask::SyncFolder(self.place.folder.clone()))
    }

    /// Bases of the new segments.
    fn bases(&self) -> impl DoubleEndedIterator<Item = i64> {
        self.cleaned.parts.iter().map(|part| part.files.base)
    }

    /// Has the new segment count, durably. Where there is no room for that it does not, and nothing of
    /// it is left.
    fn announce(&self) -> Result<(), DiskError> {
        let Place { folder, identity, journal, .. } = &*self.place;
        if let (Some(journal), Some(base)) = (journal, self.bases().next()) {
            journal.replace_segments(identity, folder, base..self.cleaned.end)?;
        }
        let mut bases = self.bases().rev().peekable();
        while let Some(base) = bases.next() {
            if let Err(error) = self.announce_part(base) {
                self.withdraw()?;
                return Err(error);
            }
            // Of several the first is the last to count: until it does the old one reaches over the
            // others, which then mean nothing.
            if bases.peek().is_some() {
                self.sync_names()?;
            }
        }
        self.sync_names()
    }

    fn announce_part(&self, base: i64) -> Result<(), DiskError> {
        let Place { disk, folder, .. } = &*self.place;
        for kind in INDEXES {
            let live = file_path(folder, base, kind);
            match disk.rename(&cleaned_path(&live), &swap_path(&live)) {
                // One that another compaction has left there would be taken for its own.
                Err(error) if error.is_not_found() => {
                    disk.run(&DiskTask::Unlink(swap_path(&live)))?
                }
                renamed => renamed?,
            }
        }
        let live = file_path(folder, base, FileKind::Log);
        disk.rename(&cleaned_path(&live), &swap_path(&live))
    }

    /// Has the old segments count again, durably.
    fn withdraw(&self) -> Result<(), DiskError> {
        let Place { disk, folder, .. } = &*self.place;
        for (place, base) in self.bases().enumerate() {
            remove_swapped(&**disk, folder, base)?;
            // Without the first the others mean nothing. With it they are a part of the log.
            if place == 0 {
                self.sync_names()?;
            }
        }
        // Once the old one is cut it does not reach over them any more.
        if self.cleaned.parts.len() > 1 { self.sync_names() } else { Ok(()) }
    }
}

/// Removes a compacted segment that does not count.
fn remove_swapped(disk: &dyn Disk, folder: &Path, base: i64) -> Result<(), DiskError> {
    let kinds = [FileKind::Log].into_iter().chain(INDEXES);
    kinds
        .map(|kind| swap_path(&file_path(folder, base, kind)))
        .try_for_each(|path| disk.run(&DiskTask::Unlink(path)))
}

impl Log {
    /// Takes over what a compaction has done, whenever that is [`Ready`](super::CleaningStep::Ready). It
    /// takes no sync: a segment is taken over in three steps, and the compaction syncs in between.
    ///
    /// # Errors
    /// When a file cannot be renamed or synced: the log is offline then, unless only space was missing.
    pub fn take_cleaned(
        &mut self,
        cleaning: &mut Cleaning,
        now_ms: i64,
    ) -> Result<Taken, ChangeError> {
        if let Some(failure) = &self.failure {
            return Err(ChangeError::Offline(failure.clone()));
        }
        self.check_sound().map_err(ChangeError::Damaged)?;
        if cleaning.is_outdated() || !self.config.cleanup_compact || self.is_removing() {
            return Ok(Taken::Outdated);
        }
        match std::mem::replace(&mut cleaning.phase, Phase::Choosing) {
            Phase::Cleaned(cleaned) => {
                let (place, stage) = (Arc::clone(&cleaning.place), Mutex::new(Stage::Begun));
                let swap = Arc::new(Swap { place, cleaned: *cleaned, stage });
                self.swap = Some(Arc::clone(&swap));
                cleaning.phase = Phase::Swapping(Swapping(swap));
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
                cleaning.note_current();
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

    /// Gives the names that are next.
    fn advance_swap(&mut self, now_ms: i64) -> Result<(), DiskError> {
        let Some(swap) = self.swap.clone() else { return Ok(()) };
        let mut stage = swap.stage.lock();
        let done = match &*stage {
            Stage::Announced => self.put_in_place(&swap.cleaned, now_ms).map(|()| Stage::Placed),
            Stage::Settled => self.name_swapped(&swap).map(|()| Stage::Over),
            // Where there was no room, the old segments are what counts.
            Stage::Failed(error) if error.lacks_only_room() => {
                let error = error.clone();
                self.swap = None;
                return Err(error);
            }
            Stage::Failed(error) => Err(error.clone()),
            Stage::Begun | Stage::Placed | Stage::Over => return Ok(()),
        };
        match done {
            Ok(Stage::Over) => {
                *stage = Stage::Over;
                self.swap = None;
            }
            Ok(next) => *stage = next,
            Err(error) => {
                // Half the names may be given: nothing must be taken back.
                *stage = Stage::Failed(error.clone());
                return Err(self.fail(error));
            }
        }
        Ok(())
    }

    /// Comes to an end with a swap under way: for whoever changes or removes segments. It may take
    /// syncs.
    ///
    /// # Errors
    /// When it cannot: the log is offline.
    pub(in crate::log) fn end_swap(&mut self) -> Result<(), DiskError> {
        let Some(swap) = self.swap.take() else { return Ok(()) };
        let mut stage = swap.stage.lock();
        let ended = match &*stage {
            Stage::Begun | Stage::Over => Ok(()),
            Stage::Failed(error) if error.lacks_only_room() => Ok(()),
            Stage::Failed(error) => Err(error.clone()),
            Stage::Announced => swap.withdraw(),
            Stage::Placed => swap.sync_names().and_then(|()| self.name_swapped(&swap)),
            Stage::Settled => self.name_swapped(&swap),
        };
        *stage = Stage::Over;
        ended.map_err(|error| self.fail(error))
    }

    /// Has the log go on with the new segment, and takes the old ones out of its way.
    fn put_in_place(&mut self, cleaned: &Cleaned, now_ms: i64) -> Result<(), DiskError> {
        let first = cleaned.parts.first().map(|part| part.files.base);
        let delay_ms = i64::try_from(self.config.file_delete_delay_ms).unwrap_or(i64::MAX);
        for old in &cleaned.replaces {
            // Its producers are those at its beginning, which is still one.
            let snapshot = (Some(*old) != first).then_some(FileKind::Snapshot);
            let kinds = FileKind::OF_SEGMENT.into_iter().chain(snapshot);
            self.put_aside(*old, kinds, now_ms.saturating_add(delay_ms))?;
        }
        for (part, kind) in cleaned.parts.iter().flat_map(|part| INDEXES.map(|kind| (part, kind))) {
            let live = self.path(part.files.base, kind);
            rename_if_there(&*self.disk, &swap_path(&live), &live)?;
        }
        // Whoever else compacts this log has other segments in mind.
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
                first_timestamp: OnceLock::from(part.first_timestamp),
                aborted: Default::default(),
                // All of it was checked and written by this process.
                verified: Verified::default(),
            };
            self.sealed.insert(part.files.base, segment);
            self.under_swap_name.push(part.files.base);
        }
        Ok(())
    }

    /// Gives the new segment its name.
    fn name_swapped(&mut self, swap: &Swap) -> Result<(), DiskError> {
        for base in swap.bases() {
            let live = self.path(base, FileKind::Log);
            self.disk.rename(&swap_path(&live), &live)?;
            self.under_swap_name.retain(|other| *other != base);
        }
        // The next one who removes anything has this durable first.
        self.removal_unsynced = true;
        self.sync.folders.insert(self.folder.clone());
        Ok(())
    }

    /// Where the log file of a segment is.
    pub(in crate::log) fn log_path(&self, base: i64) -> PathBuf {
        let live = self.path(base, FileKind::Log);
        if self.under_swap_name.contains(&base) { swap_path(&live) } else { live }
    }
}

fn rename_if_there(disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), DiskError> {
    match disk.rename(from, to) {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}

/// Finishes what a crash has interrupted, durably. Returns whether there was anything.
///
/// # Errors
/// When a file cannot be read or renamed. It can be tried again.
pub(crate) fn finish_swaps(
    disk: &dyn Disk,
    folder: &Path,
    entries: &[FolderEntry],
) -> Result<bool, DiskError> {
    let Swapped { counting, void } = swapped_segments(disk, folder, entries)?;
    let any = !counting.is_empty() || !void.is_empty();
    if any {
        void.into_iter().try_for_each(|base| remove_swapped(disk, folder, base))?;
        // After a kill, the name of a segment that counts may not be durable yet.
        disk.run(&DiskTask::SyncFolder(folder.to_owned()))?;
    }
    for (base, size) in counting {
        let live = |kind| file_path(folder, base, kind);
        let end = end_of(disk, &swap_path(&live(FileKind::Log)), base, size)?;
        for entry in entries {
            if let Name::Live { base: old, kind } = Name::parse(&entry.name)
                && (base + 1..end).contains(&old)
            {
                let path = file_path(folder, old, kind);
                rename_if_there(disk, &path, &deleted_path(&path))?;
            }
        }
        for kind in INDEXES {
            rename_if_there(disk, &swap_path(&live(kind)), &live(kind))?;
            // Where the crash came between the renames of one step.
            rename_if_there(disk, &cleaned_path(&live(kind)), &live(kind))?;
        }
        disk.run(&DiskTask::SyncFolder(folder.to_owned()))?;
        disk.rename(&swap_path(&live(FileKind::Log)), &live(FileKind::Log))?;
        disk.run(&DiskTask::SyncFolder(folder.to_owned()))?;
    }
    Ok(any)
}

/// Compacted segments that have no name yet.
#[derive(Default)]
struct Swapped {
    /// Bases and sizes of those that count.
    counting: Vec<(i64, u64)>,
    /// Bases of the others.
    void: Vec<i64>,
}

/// Tells which compacted segments count. Of several that one was split into, those behind the first mean
/// nothing as long as the one before them reaches over them: it is the old one, and too long.
fn swapped_segments(
    disk: &dyn Disk,
    folder: &Path,
    entries: &[FolderEntry],
) -> Result<Swapped, DiskError> {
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
    let mut swapped = Swapped::default();
    let mut before: Option<(PathBuf, i64, u64)> = None;
    for (base, (live_size, swap_size)) in logs {
        let live = file_path(folder, base, FileKind::Log);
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
            swapped.void.push(base);
        } else {
            swapped.counting.push((base, size));
            before = Some((swap_path(&live), base, size));
        }
    }
    Ok(swapped)
}

/// Where the offsets of a segment end.
fn end_of(disk: &dyn Disk, path: &Path, base: i64, size: u64) -> Result<i64, DiskError> {
    let file = disk.open(path, crate::disk::OpenMode::Read)?;
    let mut scanner = Scanner::new(&*file, 0, size, WINDOW_WHOLE);
    let mut end = base;
    while let Step::Batch(batch) = scanner.step()? {
        end = batch.head.last.saturating_add(1);
    }
    Ok(end)
}
