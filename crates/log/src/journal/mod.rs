//! A log directory's journal. One sync makes small appends to many logs durable, without changing file system metadata.
//!
//! An append is first written to its segment through the page cache. A commit writes it again to the journal, with its
//! segment position, and syncs only the journal. After a crash, [`replay`] restores the missing segment data and
//! directory entries. Appends too large to be worth writing twice are synced in their own files, and the journal
//! records only the durable end ([`LogEvent::Durable`]).
//!
//! The journal alternates between two files. A journal file *covers* the log files whose writes it holds, and can be
//! reused only after those files are synced. Background tasks sync them ([`reclaim`], [`pacing`]), so that commits
//! normally do not wait. Each journal file starts with the durable offsets of every log whose checkpointed recovery
//! point lags behind them.
//!
//! Any change that invalidates an earlier frame is durably journaled before it is made: a truncation, the removal of a
//! segment, or the deletion of a partition.
//!
//! Start reading at [`commit::Commit::run`].

pub(crate) mod commit;
mod frame;
mod halves;
mod idle;
mod pacing;
mod reclaim;
mod removed;
mod replay;
mod unsynced;
mod write;

pub use commit::{Commit, Reclaim};
pub(crate) use frame::LogEvent;
pub use replay::ReplaySummary;
pub(crate) use replay::{Replay, SEPARATE_SYNCS_MAX, sync_file_system};
pub(crate) use unsynced::{JournalPlan, UnsyncedAppends};

use crate::disk::{BlockAppender, Disk, DiskError, DiskFile, DiskTask, OpenMode};
use crate::log::LogIdentity;
use crate::reserve::Reserve;
use bytes::Bytes;
use frame::{HEADER_BYTES, MARK_BYTES, frame_bytes, header, put_frame};
use halves::{Half, Halves};
use headwater_types::{EndOffset, PartitionIndex, TopicId, buggify};
use pacing::Pacing;
use parking_lot::Mutex;
use removed::RemovedPartitions;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// A log uses the journal only if it has at most this many unsynced bytes. Beyond that, writing the bytes twice costs
/// more than syncing the log's own file.
pub(crate) const JOURNALED_BYTES_MAX: usize = 256 * 1024;
/// The largest append that is journaled when the alternative is just one sync of its segment. Up to this size the
/// journal is still cheaper, because syncing a growing segment also writes file system metadata.
const JOURNALED_ALONE_BYTES_MAX: usize = 128 * 1024;
/// The minimum number of appends journaled alone that must fit into one journal file, because each switch between the
/// two files costs syncs. For small files, this gives a lower size limit than `JOURNALED_ALONE_BYTES_MAX`.
const JOURNALED_ALONE_SETS_MIN: usize = 128;
/// The default size of a journal file, see [`LogDirOptions`](crate::LogDirOptions).
pub(crate) const FILE_BYTES_DEFAULT: u64 = 32 << 20;
/// The minimum file size, so that a file holds at least one journaled append.
const FILE_BYTES_MIN: u64 = 16 * 1024;
/// The number of distinct log files that one journal file may cover when file handles are scarce. Above it, the journal
/// switches to its other file, because each covered log file stays open until it is synced.
const COVERED_FILES_SOFT_MAX: usize = 256;
/// The memory limit for appends that await their sync, across all logs of a log directory.
pub(super) const RETAINED_BYTES_MAX: usize = 64 << 20;

/// Identifies a partition by topic id and index.
pub(crate) type Key = (TopicId, PartitionIndex);

pub(crate) fn key_of(identity: &LogIdentity) -> Key {
    (identity.topic_id, identity.partition)
}

/// A log's durable offsets as recorded in the journal. They may be newer than the log's checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DurableOffsets {
    pub identity: Arc<LogIdentity>,
    /// All records before this offset are on stable storage. It is at least `recovery_point`.
    pub end: EndOffset,
    /// All records before this offset are durable in the log's own files, without the journal.
    pub recovery_point: EndOffset,
    /// The log was truncated, so its checkpointed recovery point may be too high.
    pub truncated: bool,
    /// Segments with a base offset below this were removed, although a crash may bring their files back.
    pub start: i64,
}

/// The journal of a log directory.
#[derive(Debug)]
pub(crate) struct Journal {
    disk: Arc<dyn Disk>,
    log_dir: PathBuf,
    /// The log directory's reserve. The logs reach it through their journal.
    pub reserve: Reserve,
    file_bytes: u64,
    /// Added to a journal file's generation to form its checksum seed. It differs at every startup, so that no two uses
    /// of a file share a seed.
    salt: u64,
    /// Held while frames are written and synced.
    writer: Mutex<Writer>,
    /// The journal's in-memory bookkeeping. This lock is never held during I/O.
    state: Mutex<JournalState>,
    /// Lets only one thread at a time sync log files to free a journal file for reuse.
    reclaiming: Mutex<()>,
    /// Whether a background task is currently syncing the files of a heavily written log.
    is_writing_back: AtomicBool,
    /// The total unsynced bytes that all logs keep in memory for the journal.
    retained_bytes: Arc<AtomicUsize>,
    /// The error after which the journal rejects all writes.
    failure: OnceLock<DiskError>,
}

/// The write state of the journal files.
#[derive(Debug, Default)]
struct Writer {
    /// The two journal files, each opened on first use.
    files: Halves<Option<Arc<dyn DiskFile>>>,
    current: Half,
    /// Counts the journal files started so far, which lets replay order the two files. 0 if none has been started.
    generation: u64,
    /// The seed of the current file's checksums.
    seed: u64,
    /// Where the next frame goes.
    position: u64,
    /// The size limit of the current journal file.
    bytes_max: u64,
    reserved: u64,
    /// The size of the current file's preamble.
    preamble_bytes: u64,
    /// Whether the last write failed. It may have left complete frames, which the next write must overwrite.
    has_failed_write: bool,
    /// The current file has been extended with zeros up to this position.
    zeroed: u64,
    /// Whether the last write was synced. If so, the next write begins with a sync mark, which lets replay tell damage
    /// from a torn write.
    is_synced: bool,
    blocks: BlockAppender,
}

/// Tracks which logs and log files have writes in each of the two journal files.
#[derive(Debug, Default)]
struct JournalState {
    covered: Halves<CoveredFiles>,
    durable_offsets: BTreeMap<Key, DurableOffsets>,
    /// Logs that were truncated since the last checkpoint began.
    truncated: BTreeSet<Key>,
    /// A sequence number that increases whenever files are added to `covered`. It shows whether a file was written
    /// again after its sync began.
    additions: u64,
    /// The value of the `additions` counter at the last check for idle log files. A file registered at or before this
    /// value has not been written since.
    additions_at_idle_check: u64,
    /// The journal file that is being written.
    current: Half,
    /// Removed partitions. A commit in flight must not write frames for them.
    removed: RemovedPartitions,
    pacing: Pacing,
}

/// The files and directories to sync before a journal file is reused, each with the value of `additions` when it was
/// last added.
#[derive(Debug, Default)]
struct CoveredFiles {
    /// By path. Each commit looks up its files, and strings compare much faster than paths. All of them begin with the
    /// same spelling of the log directory.
    files: BTreeMap<OsString, (u64, Arc<dyn DiskFile>)>,
    dirs: BTreeMap<PathBuf, u64>,
    /// The segments whose data the frames hold.
    segments: BTreeSet<(Key, i64)>,
    /// The logs that have frames in this journal file.
    logs: BTreeSet<Key>,
}

impl CoveredFiles {
    fn is_synced(&self) -> bool {
        self.files.is_empty() && self.dirs.is_empty()
    }
}

/// The content of one frame to write.
pub(crate) struct Entry<'a> {
    pub identity: &'a Arc<LogIdentity>,
    pub event: LogEvent,
    pub data: &'a [Bytes],
}

/// Log files and directories whose changes are durable only in the journal, and that still need their own sync.
#[derive(Debug, Default)]
struct PendingSyncs {
    files: Vec<Arc<dyn DiskFile>>,
    dirs: Vec<PathBuf>,
    /// The value of the `additions` counter when these lists were collected. A file registered again after that still
    /// needs another sync.
    latest: u64,
}

/// The files and directories of an entry's log that must be synced before the journal file is reused.
#[derive(Clone, Copy, Default)]
struct DeferredSyncs<'a> {
    files: &'a [Arc<dyn DiskFile>],
    dirs: &'a [PathBuf],
}

impl Journal {
    fn new(disk: Arc<dyn Disk>, dir: &Path, file_bytes: u64, salt: u64) -> Self {
        Self {
            reserve: Reserve::new(Arc::clone(&disk), dir),
            disk,
            log_dir: dir.to_owned(),
            file_bytes: file_bytes.max(FILE_BYTES_MIN),
            salt,
            writer: Mutex::default(),
            state: Mutex::default(),
            reclaiming: Mutex::default(),
            is_writing_back: AtomicBool::new(false),
            retained_bytes: Arc::default(),
            failure: OnceLock::new(),
        }
    }

    /// A log's durable offsets as recorded in the journal. They may be ahead of the log's checkpoint.
    pub fn durable_offsets(&self, key: Key) -> Option<DurableOffsets> {
        self.state.lock().durable_offsets.get(&key).cloned()
    }

    /// Starts tracking which logs are truncated during a checkpoint. Call it before collecting the recovery points.
    pub fn begin_checkpoint(&self) {
        self.state.lock().truncated.clear();
    }

    /// Forgets the journal's durable offsets for a log once its checkpointed recovery point covers them. Keeps them if
    /// the log was truncated since the checkpoint began, because that recovery point may be stale.
    pub fn handle_checkpoint(&self, key: Key, recovery_point: EndOffset) {
        let mut state = self.state.lock();
        if state.truncated.contains(&key) {
            return;
        }
        let Some(known) = state.durable_offsets.get_mut(&key) else { return };
        if known.end <= recovery_point {
            state.durable_offsets.remove(&key);
        } else {
            known.truncated = false;
        }
    }

    /// Lowers the limit of the bytes that await a sync, by taking the rest of it for good.
    pub fn lower_retained_limit(&self, bytes: usize) {
        self.retained_bytes.fetch_add(RETAINED_BYTES_MAX.saturating_sub(bytes), Ordering::Relaxed);
    }

    /// The counter of bytes that await a sync.
    pub fn retained_bytes(&self) -> &Arc<AtomicUsize> {
        &self.retained_bytes
    }

    /// Durably records truncations before they happen. Each event is a [`LogEvent::Truncated`]. The caller has already
    /// incremented the logs' `truncations`.
    ///
    /// # Errors
    /// The journal write failed. The logs must then not be truncated.
    pub fn truncate(
        self: &Arc<Self>,
        cuts: &[(&Arc<LogIdentity>, LogEvent)],
    ) -> Result<(), DiskError> {
        self.state.lock().truncated.extend(cuts.iter().map(|(identity, _)| key_of(identity)));
        // Journal the truncation even if the log has no other frames. Otherwise recovery would find that the log ends
        // before its checkpointed recovery point, and treat it as damaged.
        self.record_all(cuts)
    }

    /// Records the removal of the segments before `base`. Call it before removing them.
    ///
    /// # Errors
    /// The journal write failed. The segments must then not be removed.
    pub fn remove_before(
        self: &Arc<Self>,
        identity: &Arc<LogIdentity>,
        base: i64,
    ) -> Result<(), DiskError> {
        let key = key_of(identity);
        let before = (key, i64::MIN)..(key, base);
        let has = |half: &CoveredFiles| half.segments.range(before.clone()).next().is_some();
        if self.state.lock().covered.iter().any(has) {
            self.record(identity, LogEvent::StartMoved { base })?;
        }
        Ok(())
    }

    /// Syncs a log's own files if the journal holds data for any closed segment with a base offset in `bases`. Returns
    /// whether the files were synced.
    ///
    /// # Errors
    /// A sync failed, which takes the log directory offline.
    pub fn sync_segments(
        &self,
        identity: &LogIdentity,
        dir: &Path,
        bases: Range<i64>,
    ) -> Result<bool, DiskError> {
        let key = key_of(identity);
        let within = (key, bases.start)..(key, bases.end);
        let has = |half: &CoveredFiles| half.segments.range(within.clone()).next().is_some();
        let any = self.state.lock().covered.iter().any(has);
        if any {
            self.sync_partition(dir)?;
        }
        Ok(any)
    }

    /// Records that closed segments are being replaced, so that a replay does not write old data into them. Call it
    /// before replacing them.
    ///
    /// # Errors
    /// The journal write failed. The segments must then stay unchanged.
    pub fn replace_segments(
        self: &Arc<Self>,
        identity: &Arc<LogIdentity>,
        dir: &Path,
        bases: Range<i64>,
    ) -> Result<(), DiskError> {
        if self.sync_segments(identity, dir, bases.clone())? {
            self.record(identity, LogEvent::SegmentsSynced { base: bases.start, end: bases.end })?;
        }
        Ok(())
    }

    /// Records the removal of a partition directory. Call it before the removal.
    ///
    /// # Errors
    /// The journal write failed. The directory must then stay.
    pub fn record_removal(self: &Arc<Self>, identity: &LogIdentity) -> Result<(), DiskError> {
        let key = key_of(identity);
        self.state.lock().removed.insert(key);
        if self.has_frames_for(key) {
            let recorded = self.record(&Arc::new(identity.clone()), LogEvent::Removed);
            recorded.inspect_err(|_| self.undo_removal(identity))?;
        }
        // Drop the file handles, because they would keep the removed files' space allocated.
        let dir = self.log_dir.join(identity.dir_name());
        for covered in self.state.lock().covered.iter_mut() {
            covered.files.retain(|path, _| !Path::new(path).starts_with(&dir));
            covered.dirs.remove(&dir);
        }
        Ok(())
    }

    /// Durably records the offset up to which recovery has synced a log. If the disk is full, the log's next commit
    /// records it instead.
    ///
    /// # Errors
    /// When the journal fails.
    pub fn record_recovered(
        self: &Arc<Self>,
        identity: &LogIdentity,
        end: EndOffset,
    ) -> Result<(), DiskError> {
        let event = LogEvent::Durable { end, recovery_point: EndOffset(0) };
        match self.record(&Arc::new(identity.clone()), event) {
            Err(error) if error.is_retriable_full() => Ok(()),
            recorded => recorded,
        }
    }

    /// Undoes `record_removal`, because the replica has moved back here or was not removed after all.
    pub fn undo_removal(&self, identity: &LogIdentity) {
        self.state.lock().removed.remove(&key_of(identity));
    }

    /// Syncs the files in a partition directory whose writes are durable only in the journal.
    ///
    /// # Errors
    /// A sync failed, which takes the log directory offline.
    pub fn sync_partition(&self, dir: &Path) -> Result<(), DiskError> {
        let pending = self.pending_syncs_in(dir);
        self.sync(pending.files.clone(), &pending.dirs)?;
        self.mark_synced(&pending);
        Ok(())
    }

    fn has_frames_for(&self, key: Key) -> bool {
        self.state.lock().covered.iter().any(|covered| covered.logs.contains(&key))
    }

    /// The files and directories of the log in `dir` that still need an fsync. Directories are included because their
    /// new entries may so far be durable only in the journal.
    fn pending_syncs_in(&self, dir: &Path) -> PendingSyncs {
        let state = self.state.lock();
        let mut pending = PendingSyncs { latest: state.additions, ..PendingSyncs::default() };
        for covered in state.covered.iter() {
            // The final separator skips `t-1-0`, which sorts between `t-1` and its files.
            let files = covered.files.range(dir.join("").into_os_string()..);
            let within = files.take_while(|(path, _)| Path::new(path).starts_with(dir));
            pending.files.extend(within.map(|(_, (_, file))| Arc::clone(file)));
            if covered.dirs.contains_key(dir) {
                pending.dirs.extend([dir.to_owned(), self.log_dir.clone()]);
            }
        }
        pending
    }

    /// Records that the files and directories from [`pending_syncs_in`](Self::pending_syncs_in) were synced.
    fn mark_synced(&self, pending: &PendingSyncs) {
        let mut state = self.state.lock();
        for covered in state.covered.iter_mut() {
            for file in &pending.files {
                // Compare the handle as well as the path, because a newer file with the same name may still need its
                // sync.
                let known = covered.files.get(file.path().as_os_str());
                if known.is_some_and(|(at, one)| *at <= pending.latest && Arc::ptr_eq(one, file)) {
                    covered.files.remove(file.path().as_os_str());
                }
            }
            for dir in &pending.dirs {
                if covered.dirs.get(dir).is_some_and(|at| *at <= pending.latest) {
                    covered.dirs.remove(dir);
                }
            }
        }
    }

    fn record(
        self: &Arc<Self>,
        identity: &Arc<LogIdentity>,
        event: LogEvent,
    ) -> Result<(), DiskError> {
        self.record_all(&[(identity, event)])
    }

    fn record_all(
        self: &Arc<Self>,
        events: &[(&Arc<LogIdentity>, LogEvent)],
    ) -> Result<(), DiskError> {
        let entries = events.iter().map(|&(identity, event)| Entry { identity, event, data: &[] });
        let entries: Vec<_> = entries.map(|entry| (entry, DeferredSyncs::default())).collect();
        let mut writer = self.writer.lock();
        let began = self.write(&mut writer, &entries, SyncMode::Now)?;
        drop(writer);
        self.after_write(began);
        Ok(())
    }

    /// Rejects all further writes if a sync in the log directory has failed, because a retried sync could report
    /// success for lost data.
    pub fn fail(&self, error: &DiskError) {
        if error.is_sync_failure() {
            self.failure.get_or_init(|| error.clone());
        }
    }

    fn check_not_failed(&self) -> Result<(), DiskError> {
        self.failure.get().map_or(Ok(()), |failure| Err(failure.clone()))
    }

    fn sync(&self, files: Vec<Arc<dyn DiskFile>>, dirs: &[PathBuf]) -> Result<(), DiskError> {
        self.check_not_failed()?;
        let synced = self.disk.run(&DiskTask::Sync { files, folders: Vec::new() });
        let synced = synced.and_then(|()| sync_dirs(&*self.disk, dirs));
        synced.inspect_err(|error| self.fail(error))
    }

    /// Records a sync of the whole file system. `latest` is the value of `additions` before that sync; files registered
    /// later still need their own sync.
    fn mark_all_synced(&self, latest: u64) {
        for covered in self.state.lock().covered.iter_mut() {
            covered.files.retain(|_, (asked, _)| *asked > latest);
            covered.dirs.retain(|_, asked| *asked > latest);
        }
    }

    /// Writes frames, and returns whether that started a new file. The caller holds the writer lock, so that frames are
    /// in the order of their events.
    fn write(
        &self,
        writer: &mut Writer,
        entries: &[(Entry<'_>, DeferredSyncs<'_>)],
        sync: SyncMode,
    ) -> Result<bool, DiskError> {
        self.check_not_failed()?;
        let bytes: usize = entries
            .iter()
            .map(|(entry, _)| {
                let data_bytes = entry.data.iter().map(Bytes::len).sum();
                frame_bytes(entry.identity, data_bytes)
            })
            .sum();
        let result = self.ensure_capacity(writer, (MARK_BYTES + bytes) as u64).and_then(|began| {
            // A new journal file starts with a preamble that lists each log's durable offsets. Encode it before
            // `entries` advance those offsets. Otherwise a torn write could persist the new offsets without the frames
            // that hold their data.
            let opening = if began { self.preamble(writer) } else { Vec::new() };
            self.register_covered(entries);
            self.write_frames(writer, opening, entries, sync)?;
            self.apply_entries(entries);
            Ok(began)
        });
        writer.has_failed_write = result.is_err();
        if let Err(error) = &result {
            // Any error except a full disk fails the journal permanently. A full disk loses nothing, because the next
            // write overwrites the partial one.
            if !error.is_retriable_full() {
                self.failure.get_or_init(|| error.clone());
            } else if entries.len() == 1 {
                // The disk is full. Stop growing this journal file, so that the journal can switch to the other,
                // already allocated file and still record a deletion. Do so only if the failed write had one frame: a
                // write of several may have left complete frames here, which the next write must overwrite.
                writer.bytes_max = self.file_bytes;
            }
        }
        result
    }

    /// Ensures that `bytes` fit into the current file, or switches to the other file. Returns whether it switched.
    fn ensure_capacity(&self, writer: &mut Writer, bytes: u64) -> Result<bool, DiskError> {
        let mut state = self.state.lock();
        state.pacing.record_write(writer.position);
        let files_count = state.covered.get(writer.current).files.len();
        let bytes_max = if state.syncs_left() > 0 { writer.bytes_max } else { self.file_bytes };
        drop(state);
        let fits = writer.position.saturating_add(bytes) <= bytes_max.max(self.file_bytes)
            && !self.would_use_reserve(writer, bytes)
            && !buggify::fires("journal: a file is full");
        // An empty file accepts even a write that exceeds the file size.
        let empty = writer.position <= HEADER_BYTES as u64;
        let too_many_files = self.disk.handles_are_scarce()
            && files_count > COVERED_FILES_SOFT_MAX.min(self.disk.spare_handles());
        if writer.generation > 0 && (fits || empty) && !too_many_files {
            return Ok(false);
        }
        self.switch_file(writer)?;
        Ok(true)
    }

    /// Switches writing to the other of the journal's two files.
    fn switch_file(&self, writer: &mut Writer) -> Result<(), DiskError> {
        let next = if writer.generation == 0 { writer.current } else { writer.current.other() };
        let is_synced = self.state.lock().covered.get(next).is_synced();
        if !is_synced {
            self.sync_covered(next)?;
        }
        self.open_file(writer, next)?;
        self.invalidate(writer, next)?;
        let mut state = self.state.lock();
        let covered = state.covered.get_mut(next);
        covered.segments.clear();
        covered.logs.clear();
        state.current = next;
        // Do not spread the syncs over time if file handles are scarce, because each file stays open until it is
        // synced. Nor if space is low, because the next switch may then come early.
        let is_urgent = self.disk.handles_are_scarce() || self.reserve.is_low();
        let spread = if is_urgent { 0 } else { state.syncs_left() };
        state.pacing.begin_file(self.file_bytes, spread);
        writer.bytes_max = state.pacing.bytes_max();
        drop(state);
        writer.current = next;
        writer.generation += 1;
        writer.seed = self.salt.wrapping_add(writer.generation);
        writer.position = 0;
        writer.reserved = 0;
        writer.zeroed = 0;
        writer.blocks.invalidate();
        Ok(())
    }

    /// Durably clears a journal file's header before the file is reused, because replaying a partly overwritten file
    /// could give a wrong result. First syncs the other journal file, which holds the logs' durable offsets.
    fn invalidate(&self, writer: &Writer, next: Half) -> Result<(), DiskError> {
        let old = self.opened_file(writer, next)?;
        if old.length()? == 0 {
            return Ok(());
        }
        if writer.generation > 0 {
            self.opened_file(writer, writer.current)?.sync()?;
        }
        old.write_at(&[&[0; HEADER_BYTES]], 0)?;
        old.sync()
    }

    fn open_file(&self, writer: &mut Writer, half: Half) -> Result<(), DiskError> {
        let slot = writer.files.get_mut(half);
        if slot.is_none() {
            let file = self.disk.open(&self.log_dir.join(half.file_name()), OpenMode::Create)?;
            self.disk.run(&DiskTask::SyncFolder(self.log_dir.clone()))?;
            *slot = Some(file);
        }
        Ok(())
    }

    /// Returns one of the journal's two files, which must already be open. Otherwise it fails, because a silently
    /// skipped write would count as durable.
    fn opened_file(&self, writer: &Writer, half: Half) -> Result<Arc<dyn DiskFile>, DiskError> {
        writer.files.get(half).clone().ok_or_else(|| {
            let path = self.log_dir.join(half.file_name());
            DiskError::new("use", &path, io::Error::other("the journal has not opened it"))
        })
    }

    /// Registers the log files and directories that must be synced before the current journal file is reused. Call it
    /// before writing the frames of `entries`.
    fn register_covered(&self, entries: &[(Entry<'_>, DeferredSyncs<'_>)]) {
        let mut state = self.state.lock();
        state.additions += 1;
        let JournalState { covered, additions, current, .. } = &mut *state;
        let covered = covered.get_mut(*current);
        for (entry, deferred) in entries {
            for file in deferred.files {
                let asked = (*additions, Arc::clone(file));
                match covered.files.get_mut(file.path().as_os_str()) {
                    Some(known) => *known = asked,
                    None => drop(covered.files.insert(file.path().into(), asked)),
                }
            }
            for dir in deferred.dirs {
                covered.dirs.insert(dir.clone(), *additions);
            }
            let key = key_of(entry.identity);
            // The log of a known segment is known too.
            let may_be_new = match entry.event {
                LogEvent::Appended { base, .. } => covered.segments.insert((key, base)),
                _ => true,
            };
            if may_be_new {
                covered.logs.insert(key);
            }
        }
    }

    /// Updates the logs' durable offsets from the written frames.
    fn apply_entries(&self, entries: &[(Entry<'_>, DeferredSyncs<'_>)]) {
        let mut state = self.state.lock();
        for (entry, _) in entries {
            apply_event(&mut state.durable_offsets, entry.identity, entry.event);
        }
    }

    /// The first bytes of a journal file: its header and the durable offsets of all logs.
    fn preamble(&self, writer: &Writer) -> Vec<u8> {
        let seed = writer.seed;
        let mut out = header(writer.generation, seed);
        let mut state = self.state.lock();
        let JournalState { covered, durable_offsets: known, current, .. } = &mut *state;
        covered.get_mut(*current).logs.extend(known.keys());
        for known in known.values() {
            if known.truncated {
                let end = known.end;
                let event = LogEvent::Truncated { base: i64::MAX, position: 0, end };
                put_frame(&mut out, seed, &known.identity, event, &[]);
            }
            if known.start > 0 {
                let event = LogEvent::StartMoved { base: known.start };
                put_frame(&mut out, seed, &known.identity, event, &[]);
            }
            let event = LogEvent::Durable { end: known.end, recovery_point: known.recovery_point };
            put_frame(&mut out, seed, &known.identity, event, &[]);
        }
        out
    }
}

/// Whether frames must be durable when they are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SyncMode {
    Now,
    /// The frames may wait for the next sync, because losing them only makes recovery slower.
    Later,
}

/// Syncs directories. Skips a missing one, because it was removed together with its content.
fn sync_dirs(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<(), DiskError> {
    for dir in dirs {
        match disk.run(&DiskTask::SyncFolder(dir.clone())) {
            Err(error) if !error.is_not_found() => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Applies an event to a log's durable offsets.
fn apply_event(
    known: &mut BTreeMap<Key, DurableOffsets>,
    identity: &Arc<LogIdentity>,
    event: LogEvent,
) {
    let key = key_of(identity);
    let entry = || DurableOffsets {
        identity: Arc::clone(identity),
        end: EndOffset(0),
        recovery_point: EndOffset(0),
        truncated: false,
        start: 0,
    };
    match event {
        LogEvent::Appended { end, .. } => {
            let known = known.entry(key).or_insert_with(entry);
            known.end = known.end.max(end);
        }
        LogEvent::Durable { end, recovery_point } => {
            let known = known.entry(key).or_insert_with(entry);
            known.recovery_point = known.recovery_point.max(recovery_point);
            known.end = known.end.max(end).max(recovery_point);
        }
        LogEvent::Truncated { end, .. } => {
            let known = known.entry(key).or_insert_with(entry);
            known.end = known.end.min(end);
            known.recovery_point = known.recovery_point.min(end);
            known.truncated = true;
            known.start = known.start.min(end.0);
        }
        LogEvent::StartMoved { base } => {
            let known = known.entry(key).or_insert_with(entry);
            known.start = known.start.max(base);
        }
        LogEvent::SegmentsSynced { .. } => {}
        LogEvent::Removed => {
            known.remove(&key);
        }
    }
}

/// A reservation of memory for unsynced appends, released on drop.
#[derive(Debug)]
pub(crate) struct MemoryReservation {
    bytes: usize,
    counter: Arc<AtomicUsize>,
}

impl MemoryReservation {
    /// Reserves `bytes` on the counter `of`. Returns `None` if that would exceed `RETAINED_BYTES_MAX`.
    pub fn try_acquire(bytes: usize, of: &Arc<AtomicUsize>) -> Option<Self> {
        let before = of.fetch_add(bytes, Ordering::Relaxed);
        let taken = Self { bytes, counter: Arc::clone(of) };
        (before.saturating_add(bytes) <= RETAINED_BYTES_MAX).then_some(taken)
    }

    /// Takes over another reservation on the same counter.
    pub fn merge(&mut self, mut other: Self) {
        self.bytes += std::mem::take(&mut other.bytes);
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.counter.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
