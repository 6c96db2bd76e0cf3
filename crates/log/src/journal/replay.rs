//! Replays the journal at startup, to restore the data that the logs' own files lack.
//!
//! The frames of both files are applied in order, the older file first. The data that is still valid at the end is
//! written to the segments even if they seem to have it, because after a failed sync the page cache may show data that
//! never reached the disk. Then everything is synced and the journal is restarted, so that no frame is replayed after
//! the logs have moved on.

use super::frame::{Frame, FrameReader, has_damaged_header};
use super::halves::{Half, Halves};
use super::{
    DurableOffsets, Journal, JournalState, Key, LogEvent, SyncMode, Writer, apply_event, key_of,
    sync_dirs,
};
use crate::disk::{
    Disk, DiskError, DiskFile, DiskTask, OpenMode, read_whole, write_whole_unsynced,
};
use crate::log::{
    FileKind, FileName, LogIdentity, METADATA, deleted_path, file_path, metadata_text,
    record_lost_frames, rewrite_in_place,
};
use crate::log_dir::{parse_partition_metadata, read_topic_id};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The number of bytes copied at a time.
const COPIED_BYTES: usize = 256 * 1024;

/// The statistics of a journal replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplaySummary {
    /// The number of journal frames read.
    pub frames: u64,
    /// The number of partitions that the replayed frames belong to.
    pub partitions: u64,
    /// Bytes that were missing or different in the segments.
    pub restored_bytes: u64,
}

/// The location of a frame's data in its segment and in the journal.
#[derive(Clone, Debug)]
struct Extent {
    position: u64,
    /// The journal file that holds the data, at position `at`.
    file: Half,
    at: u64,
    bytes: u64,
}

/// A log's segments, as the frames describe them.
#[derive(Debug, Default)]
struct Segments {
    by_base: BTreeMap<i64, Vec<Extent>>,
    /// The base offset of the log's first segment, if the journal recorded a move of the log start. Replay finishes
    /// removing the earlier segments.
    first_base: Option<i64>,
    /// The base offset of the segment that the last truncation cut into.
    last_truncated: Option<i64>,
}

impl Segments {
    fn add(&mut self, base: i64, extent: Extent) {
        self.truncate(base, extent.position);
        self.by_base.entry(base).or_default().extend(Some(extent).filter(|one| one.bytes > 0));
    }

    /// Drops a segment's data from `position` on, and all later segments.
    fn truncate(&mut self, base: i64, position: u64) {
        self.by_base.retain(|at, _| *at <= base);
        let Some(extents) = self.by_base.get_mut(&base) else { return };
        // The extents are sorted and do not overlap, so only the last ones can be affected. Avoid a full scan, because
        // this runs for every frame.
        while extents.pop_if(|last| last.position >= position).is_some() {}
        if let Some(last) = extents.last_mut() {
            last.bytes = last.bytes.min(position - last.position);
        }
    }
}

/// The state that is built by replaying the journal's frames in order.
#[derive(Debug, Default)]
struct ReplayState {
    durable_offsets: BTreeMap<Key, DurableOffsets>,
    segments: BTreeMap<Key, Segments>,
    summary: ReplaySummary,
    /// The files that have lost synced frames.
    damaged: Vec<Half>,
}

impl ReplayState {
    fn apply(&mut self, frame: Frame, file: Half) {
        let identity = Arc::new(frame.identity);
        let key = key_of(&identity);
        apply_event(&mut self.durable_offsets, &identity, frame.event);
        self.summary.frames += 1;
        let segments = self.segments.entry(key).or_default();
        match frame.event {
            LogEvent::Appended { base, position, .. } => {
                let bytes = frame.data_bytes as u64;
                segments.add(base, Extent { position, file, at: frame.data_at, bytes });
            }
            LogEvent::Truncated { base, position, .. } => {
                segments.truncate(base, position);
                // Ignore the base `i64::MAX`, which names no segment. A new journal file uses it only to carry over the
                // fact that the log was truncated earlier.
                if base != i64::MAX {
                    segments.last_truncated = Some(base);
                }
                // A truncation with a negative base removed the whole log. Forget its first segment, because the log
                // may restart at any offset.
                segments.first_base = segments.first_base.filter(|_| base >= 0);
            }
            LogEvent::StartMoved { base } => {
                segments.by_base.retain(|at, _| *at >= base);
                segments.first_base = Some(base);
            }
            LogEvent::Removed => *segments = Segments::default(),
            LogEvent::SegmentsSynced { base, end } => {
                segments.by_base.retain(|at, _| !(base..end).contains(at));
            }
            LogEvent::Durable { .. } => {}
        }
    }
}

/// The journal files from which a replay copies data back into the segments.
#[derive(Clone, Copy)]
struct Source<'a> {
    files: &'a Halves<Option<Arc<dyn DiskFile>>>,
    is_damaged: bool,
}

/// Files and directories to sync at the end of a replay.
#[derive(Debug, Default)]
struct RestoredFiles {
    files: Vec<Arc<dyn DiskFile>>,
    dirs: Vec<PathBuf>,
    restored_bytes: u64,
}

/// A journal that has been read but not yet replayed into the logs.
pub(crate) struct Replay {
    files: Halves<Option<Arc<dyn DiskFile>>>,
    state: ReplayState,
    writer: Writer,
}

impl Replay {
    /// Reads a log directory's journal.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn read(disk: &dyn Disk, dir: &Path, mode: OpenMode) -> Result<Self, DiskError> {
        let files = open_files(disk, dir, mode)?;
        let mut state = ReplayState::default();
        let writer = read_frames(&files, &mut state)?;
        Ok(Self { files, state, writer })
    }

    /// The names of the journal files that have lost frames that were already fsynced.
    pub fn damaged_files(&self) -> impl Iterator<Item = &'static str> {
        self.state.damaged.iter().map(|half| half.file_name())
    }

    /// The durable offsets of each log, and whether the journal holds any of its records.
    pub fn into_durable_offsets(self) -> BTreeMap<Key, (DurableOffsets, bool)> {
        let ReplayState { durable_offsets: known, segments, .. } = self.state;
        let has_records = |key: &Key| {
            segments.get(key).is_some_and(|one| one.by_base.values().any(|found| !found.is_empty()))
        };
        known.into_iter().map(|(key, known)| (key, (known, has_records(&key)))).collect()
    }

    /// Durably restores the logs' files from the journal, and opens the journal.
    ///
    /// # Errors
    /// When a file cannot be read or written.
    pub fn run(
        self,
        disk: Arc<dyn Disk>,
        dir: &Path,
        file_bytes: u64,
        salt: u64,
    ) -> Result<(Arc<Journal>, ReplaySummary), DiskError> {
        let Self { files, state: story, mut writer } = self;
        let mut touched = RestoredFiles::default();
        let source = Source { files: &files, is_damaged: !story.damaged.is_empty() };
        for (key, segments) in &story.segments {
            let Some(known) = story.durable_offsets.get(key) else { continue };
            restore(&*disk, dir, &known.identity, segments, source, &mut touched)?;
        }
        let mut summary = story.summary;
        summary.partitions = story.durable_offsets.len() as u64;
        summary.restored_bytes = touched.restored_bytes;
        sync_restored(&*disk, dir, touched)?;
        writer.files = files;
        let current = writer.current;
        let mut journal = Journal::new(disk, dir, file_bytes, salt);
        let mut state = JournalState {
            durable_offsets: story.durable_offsets,
            current,
            ..JournalState::default()
        };
        for covered in state.covered.iter_mut() {
            covered.logs.extend(story.segments.keys());
        }
        journal.state = Mutex::new(state);
        journal.writer = Mutex::new(writer);
        // Reset the journal even if nothing was restored. Stale frames with valid checksums may lie beyond a torn
        // frame, and must not be replayed later.
        if journal.writer.get_mut().generation > 0 || !story.damaged.is_empty() {
            journal.reset_files()?;
        }
        Ok((Arc::new(journal), summary))
    }
}

impl Journal {
    /// For a clean shutdown: syncs all files that the journal covers, and keeps only the logs' durable offsets in the
    /// journal.
    ///
    /// # Errors
    /// When a file cannot be synced or written.
    pub fn close(&self) -> Result<(), DiskError> {
        self.sync_covered(Half::First)?;
        self.sync_covered(Half::Second)?;
        if self.writer.lock().generation == 0 {
            return Ok(());
        }
        self.reset_files()?;
        // Truncate the journal file after its last frame, so that the next startup need not scan the stale bytes there
        // to check for damage.
        let writer = self.writer.lock();
        self.opened_file(&writer, writer.current)?.set_length(writer.position)
    }

    /// Starts a new journal file with the logs' durable offsets, and empties the other file.
    fn reset_files(&self) -> Result<(), DiskError> {
        let mut writer = self.writer.lock();
        self.check_not_failed()?;
        self.switch_file(&mut writer)?;
        let opening = self.preamble(&writer);
        self.write_frames(&mut writer, opening, &[], SyncMode::Now)?;
        if let Some(other) = writer.files.get(writer.current.other()) {
            other.set_length(0)?;
            other.sync()?;
        }
        Ok(())
    }
}

/// Above this number of files and directories, syncing the whole file system is faster than syncing each of them.
pub(crate) const SEPARATE_SYNCS_MAX: usize = 64;

/// Syncs the whole file system of a log directory. Returns false if the system does not support that.
pub(crate) fn sync_file_system(disk: &dyn Disk, root: &Path) -> Result<bool, DiskError> {
    match disk.run(&DiskTask::SyncFileSystem(root.to_owned())) {
        Err(error) if error.kind() == std::io::ErrorKind::Unsupported => Ok(false),
        done => done.map(|()| true),
    }
}

fn sync_restored(disk: &dyn Disk, root: &Path, touched: RestoredFiles) -> Result<(), DiskError> {
    let RestoredFiles { files, mut dirs, .. } = touched;
    dirs.sort();
    dirs.dedup();
    if files.is_empty() && dirs.is_empty() {
        return Ok(());
    }
    if files.len() + dirs.len() > SEPARATE_SYNCS_MAX && sync_file_system(disk, root)? {
        return Ok(());
    }
    disk.run(&DiskTask::Sync { files, folders: Vec::new() })?;
    sync_dirs(disk, &dirs)
}

fn open_files(
    disk: &dyn Disk,
    dir: &Path,
    mode: OpenMode,
) -> Result<Halves<Option<Arc<dyn DiskFile>>>, DiskError> {
    let mut files = Halves::default();
    for half in Half::BOTH {
        *files.get_mut(half) = match disk.open(&dir.join(half.file_name()), mode) {
            Ok(file) => Some(file),
            Err(error) if error.is_not_found() => None,
            Err(error) => return Err(error),
        };
    }
    Ok(files)
}

/// Reads both files, the older first. Returns a writer positioned after the last frame.
fn read_frames(
    files: &Halves<Option<Arc<dyn DiskFile>>>,
    state: &mut ReplayState,
) -> Result<Writer, DiskError> {
    let mut used = Vec::new();
    for half in Half::BOTH {
        let Some(file) = files.get(half) else { continue };
        match FrameReader::open(&**file)? {
            Some(frames) => used.push((half, frames)),
            None if has_damaged_header(&**file)? => state.damaged.push(half),
            None => {}
        }
    }
    used.sort_by_key(|(_, frames)| frames.generation);
    let mut writer = Writer::default();
    for (half, mut frames) in used {
        while let Some(frame) = frames.next()? {
            state.apply(frame, half);
        }
        state.damaged.extend(frames.is_damaged.then_some(half));
        writer.current = half;
        writer.generation = frames.generation;
        writer.seed = frames.seed;
        writer.position = frames.position;
    }
    Ok(writer)
}

/// Restores a log's segments from the journal.
fn restore(
    disk: &dyn Disk,
    root: &Path,
    identity: &LogIdentity,
    segments: &Segments,
    journal: Source<'_>,
    touched: &mut RestoredFiles,
) -> Result<(), DiskError> {
    if identity.topic.contains(['/', '\0']) {
        return Ok(());
    }
    let dir = root.join(identity.dir_name());
    if let Some(starts) = segments.first_base {
        finish_removal(disk, &dir, identity, starts, touched)?;
    }
    // Sync the last truncated segment, because a killed process may not have done so. Otherwise a power loss could
    // bring back its old tail, which would overlap the next segment.
    let is_restored =
        |base: &i64| segments.by_base.get(base).is_some_and(|extents| !extents.is_empty());
    if let Some(base) = segments.last_truncated.filter(|base| !is_restored(base)) {
        touched.dirs.push(dir.clone());
        match disk.open(&file_path(&dir, base, FileKind::Log), OpenMode::ReadWrite) {
            // Sync right away, because thousands of logs may have been truncated and file handles are limited.
            Ok(file) => file.sync()?,
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error),
        }
    }
    // Stop if there is nothing to restore, unless the journal is damaged: it may then have lost all its frames for this
    // log, which must be recorded below.
    if segments.by_base.values().all(Vec::is_empty) && !journal.is_damaged {
        return Ok(());
    }
    // If the journal holds the start of a segment, the log's directory entries may never have been synced.
    let begins = |extents: &Vec<Extent>| extents.first().is_some_and(|one| one.position == 0);
    let is_young = segments.by_base.values().any(begins);
    if !claim_dir(disk, root, &dir, identity, is_young, touched)? {
        return Ok(());
    }
    touched.dirs.extend([dir.clone(), root.to_owned()]);
    if journal.is_damaged {
        touched.files.push(record_lost_frames(disk, &dir)?);
    }
    for (base, extents) in &segments.by_base {
        // If file handles run out, sync and close the files restored so far. The journal may cover more segments than
        // can be open at once.
        if disk.spare_handles() == 0 {
            std::mem::take(&mut touched.files).iter().try_for_each(|file| file.sync())?;
        }
        let path = file_path(&dir, *base, FileKind::Log);
        let starts = extents.first().is_some_and(|extent| extent.position == 0);
        let mode = if starts { OpenMode::Create } else { OpenMode::ReadWrite };
        let file = match disk.open(&path, mode) {
            Ok(file) => file,
            // Skip a missing segment. Its first bytes are not in the journal, so the file was once synced and must have
            // been removed since.
            Err(error) if error.is_not_found() => continue,
            Err(error) => return Err(error),
        };
        let mut length = file.length()?;
        for extent in extents {
            // Stop rather than leave a hole in the segment. The bytes before this extent were synced, so they are
            // missing only if the segment was removed.
            if extent.position > length {
                break;
            }
            // This journal file must be open, because the extent's frame was read from it.
            let Some(source) = journal.files.get(extent.file) else {
                let path = root.join(extent.file.file_name());
                return Err(DiskError::new("read", &path, io::Error::other("it was not opened")));
            };
            // If the journal is damaged, do not overwrite different data in the segment. A lost frame may have recorded
            // that the segment was truncated or compacted.
            if journal.is_damaged && contradicts(&**source, extent, &*file)? {
                continue;
            }
            touched.restored_bytes += copy(&**source, extent, &*file)?;
            length = length.max(extent.position.saturating_add(extent.bytes));
        }
        touched.files.push(file);
    }
    Ok(())
}

/// Finishes an interrupted removal of segments. Replay skips the journaled data of removed segments, so any that stayed
/// on disk would be incomplete.
fn finish_removal(
    disk: &dyn Disk,
    dir: &Path,
    identity: &LogIdentity,
    starts: i64,
    touched: &mut RestoredFiles,
) -> Result<(), DiskError> {
    // Accept a missing topic id, because a new directory's `partition.metadata` may not be durable yet.
    if read_topic_id(disk, dir)?.is_some_and(|found| found != identity.topic_id) {
        return Ok(());
    }
    let entries = match disk.list(dir) {
        Err(error) if error.is_not_found() => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        if let FileName::Live { base, kind } = FileName::parse(&entry.name)
            && base < starts
            && FileKind::OF_SEGMENT.contains(&kind)
        {
            let path = file_path(dir, base, kind);
            disk.rename(&path, &deleted_path(&path))?;
            touched.dirs.push(dir.to_owned());
        }
    }
    Ok(())
}

/// Ensures that a log's directory exists with a readable topic id. Returns false if the directory was removed or
/// belongs to another topic.
fn claim_dir(
    disk: &dyn Disk,
    root: &Path,
    dir: &Path,
    identity: &LogIdentity,
    is_young: bool,
    touched: &mut RestoredFiles,
) -> Result<bool, DiskError> {
    let metadata = dir.join(METADATA);
    let found = read_whole(disk, &metadata, 4096)?;
    if let Some(Ok(topic)) = found.as_deref().map(parse_partition_metadata) {
        if is_young && topic == identity.topic_id {
            touched.files.push(rewrite_in_place(disk, &metadata)?);
        }
        return Ok(topic == identity.topic_id);
    }
    if !is_young && found.is_none() {
        // Do not recreate the log. Its `partition.metadata` was already durable, so the file is missing only if the log
        // was removed.
        return Ok(false);
    }
    disk.create_folder(dir)?;
    let text = metadata_text(identity.topic_id);
    let file = write_whole_unsynced(disk, &metadata, text.as_bytes())?;
    touched.files.push(file);
    touched.dirs.push(root.to_owned());
    Ok(true)
}

/// Whether the segment holds different, non-zero bytes where this journaled write belongs. Zeros do not count, because
/// a power loss leaves them in place of unsynced data.
fn contradicts(
    source: &dyn DiskFile,
    extent: &Extent,
    segment: &dyn DiskFile,
) -> Result<bool, DiskError> {
    let bytes = usize::try_from(extent.bytes).unwrap_or(usize::MAX).min(COPIED_BYTES);
    let (mut wanted, mut there) = (vec![0; bytes], vec![0; bytes]);
    source.read_at(&mut wanted, extent.at)?;
    segment.read_at(&mut there, extent.position)?;
    Ok(there.iter().zip(&wanted).any(|(there, wanted)| *there != 0 && there != wanted))
}

/// Copies an extent from the journal into its segment. Returns the total size of the pieces that were missing or
/// different there.
fn copy(source: &dyn DiskFile, extent: &Extent, segment: &dyn DiskFile) -> Result<u64, DiskError> {
    let mut restored = 0;
    let mut done = 0;
    while done < extent.bytes {
        let piece = usize::try_from(extent.bytes - done).unwrap_or(usize::MAX).min(COPIED_BYTES);
        let mut wanted = vec![0; piece];
        let read = source.read_at(&mut wanted, extent.at.saturating_add(done))?;
        wanted.truncate(read);
        if wanted.is_empty() {
            break;
        }
        let position = extent.position.saturating_add(done);
        let mut there = vec![0; wanted.len()];
        let found = segment.read_at(&mut there, position)?;
        if found < wanted.len() || there != wanted {
            restored += wanted.len() as u64;
        }
        segment.write_at(&[&wanted], position)?;
        done += wanted.len() as u64;
    }
    Ok(restored)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Guards against quadratic replay: if each frame scanned all extents, this test would take hours.
    #[test]
    fn a_truncation_checks_only_the_last_of_very_many_extents() {
        let mut segments = Segments::default();
        for position in (0..10_000_000).step_by(10) {
            segments.add(0, Extent { position, file: Half::First, at: 0, bytes: 10 });
        }
        segments.truncate(0, 24);
        let left = segments.by_base[&0].iter().map(|extent| (extent.position, extent.bytes));
        assert_eq!(left.collect::<Vec<_>>(), [(0, 10), (10, 10), (20, 4)]);
    }
}
