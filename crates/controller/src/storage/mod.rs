//! The controller's durable state: one directory with the log, Raft's hard state, and snapshots.
//!
//! The controller keeps two snapshots, and all log entries after the older one. If the newer snapshot is unreadable,
//! replaying the log on the older one gives the same image.

mod batch;
mod entry_log;
mod hard_state;
mod lost;
mod rival;
mod snapshot;
#[cfg(test)]
mod tests;
mod transfer;

pub use batch::BatchError;
pub use entry_log::{METADATA_TOPIC, METADATA_TOPIC_ID};
pub use hard_state::RAFT_STATE_FILE;
pub(crate) use hard_state::{create_hard_state, has_hard_state};
pub use lost::{LostEntries, find_lost_entries, salvage};
pub(crate) use rival::{record_rival_term, rival_term};
#[cfg(feature = "net")]
pub(crate) use transfer::CHUNK_BYTES;
pub(crate) use transfer::{Chunk, ChunkError, IncomingSnapshot, ReceivedSnapshot, SnapshotSource};

use self::entry_log::EntryLog;
use self::hard_state::HardStateFile;
use self::snapshot::SnapshotFile;
use crate::core::{HardState, Restored, SnapshotMark, Write};
use headwater_log::{
    AppendError, ChangeError, Disk, DiskError, DiskTask, OpenError, ReadError, create_dir_durably,
    create_subdir_durably,
};
use headwater_metadata::image::Image;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The file in which Kafka's controller keeps its vote.
const KAFKA_QUORUM_STATE: &str = "quorum-state";

/// The number of snapshots to keep.
const SNAPSHOTS_KEPT: usize = 2;

/// The metadata directory cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// A file operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The log cannot be opened.
    #[error("opening the metadata log: {0}")]
    OpenLog(#[from] OpenError),
    /// The log cannot be read.
    #[error("reading the metadata log: {0}")]
    ReadLog(#[from] ReadError),
    /// The log cannot be appended to.
    #[error("writing the metadata log: {0}")]
    AppendLog(#[from] AppendError),
    /// The log cannot be truncated.
    #[error("cutting the metadata log: {0}")]
    ChangeLog(#[from] ChangeError),
    /// A batch in the log is not a valid Raft entry.
    #[error("the metadata log is damaged: {0}")]
    Batch(#[from] BatchError),
    /// The log appended an entry at a different index than Raft expected.
    #[error("entry {expected} was written as entry {found}")]
    Misplaced {
        /// The index that Raft expected.
        expected: u64,
        /// The index that the log assigned.
        found: u64,
    },
    /// Neither of the two stored copies of Raft's hard state can be read.
    #[error(
        "{} is damaged: this node cannot know what it has voted for; remove its metadata directory \
         and let it join as a new voter", path.display()
    )]
    HardStateDamaged {
        /// The file.
        path: PathBuf,
    },
    /// Raft's hard state is missing, although the log exists.
    #[error(
        "{} is missing though there is a metadata log: this node cannot know what it has voted \
         for; remove its metadata directory and let it join as a new voter", path.display()
    )]
    HardStateMissing {
        /// The path of the missing file.
        path: PathBuf,
    },
    /// A snapshot cannot be read.
    #[error("the snapshot {} is damaged: {reason}", path.display())]
    SnapshotDamaged {
        /// The file.
        path: PathBuf,
        /// A description of the damage.
        reason: String,
    },
    /// The snapshot thread ended without a result.
    #[error("writing a metadata snapshot was given up")]
    SnapshotAbandoned,
    /// The directory belongs to Apache Kafka.
    #[error(
        "{} was written by Apache Kafka's own controller, which Headwater cannot read: give \
         metadata.log.dir another directory, or move this one away", folder.display()
    )]
    OfKafka {
        /// The metadata directory.
        folder: PathBuf,
    },
    /// There is a gap between the newest readable snapshot and the start of the log.
    #[error(
        "the metadata log begins with entry {log_start}, but the newest snapshot that can be read \
         ends with entry {snapshot}{}. If other voters remain, move the directory {METADATA_TOPIC}-0 away, and this \
         node copies the metadata from them",
        damaged_list(damaged)
    )]
    Gap {
        /// The index of the log's first entry.
        log_start: u64,
        /// The index of the snapshot's last entry, or 0 if there is no snapshot.
        snapshot: u64,
        /// The reasons why newer snapshots cannot be read.
        damaged: Vec<String>,
    },
}

impl StorageError {
    /// Whether the disk is merely full. Nothing was partially written, so the caller can retry.
    pub fn is_full(&self) -> bool {
        match self {
            Self::Disk(error) | Self::AppendLog(AppendError::Full(error)) => {
                error.is_retriable_full()
            }
            _ => false,
        }
    }

    /// Whether the metadata directory can no longer be trusted: it is missing, or a failed sync may have lost the
    /// directory entries of other files.
    pub(crate) fn is_fatal(&self) -> bool {
        match self {
            Self::Disk(error) | Self::AppendLog(AppendError::Offline(error)) => {
                error.is_sync_failure()
            }
            Self::ChangeLog(ChangeError::Offline(error)) => {
                error.is_sync_failure() || error.is_not_found()
            }
            _ => false,
        }
    }
}

fn damaged_list(damaged: &[String]) -> String {
    if damaged.is_empty() { String::new() } else { format!(" ({})", damaged.join("; ")) }
}

/// The open metadata directory.
#[derive(Debug)]
pub struct Storage {
    disk: Arc<dyn Disk>,
    metadata_dir: PathBuf,
    log: EntryLog,
    hard_state: HardStateFile,
    /// The stored snapshot files, oldest first.
    snapshots: Vec<SnapshotFile>,
    /// Whether the directory and the hard state file are new, and their directory entries are not synced yet.
    fresh: bool,
}

/// A snapshot to be written.
#[derive(Debug)]
pub struct SnapshotJob {
    disk: Arc<dyn Disk>,
    metadata_dir: PathBuf,
    mark: SnapshotMark,
    image: Arc<Image>,
}

/// A snapshot that is durable.
#[derive(Debug)]
pub struct WrittenSnapshot {
    file: SnapshotFile,
    /// Identifies the snapshot.
    pub mark: SnapshotMark,
}

impl SnapshotJob {
    /// Writes the snapshot durably.
    ///
    /// # Errors
    ///
    /// The snapshot cannot be written. Existing files are unchanged.
    pub fn run(self) -> Result<WrittenSnapshot, StorageError> {
        let file = snapshot::write(&*self.disk, &self.metadata_dir, &self.mark, &self.image)?;
        Ok(WrittenSnapshot { file, mark: self.mark })
    }
}

/// The result of opening a metadata directory.
#[derive(Debug)]
pub struct Opened {
    /// The open directory.
    pub storage: Storage,
    /// The core's initial state.
    pub restored: Restored,
    /// Descriptions of the unreadable snapshots, to be logged as warnings.
    pub damaged_snapshots: Vec<String>,
}

/// Whether a directory's newest snapshot is from this term, and no later entry is known to be committed.
#[cfg(feature = "net")]
pub(crate) fn ends_with_snapshot(
    disk: &dyn Disk,
    dir: &Path,
    term: u64,
) -> Result<bool, StorageError> {
    let committed = hard_state::committed(disk, dir)?;
    let newest = snapshot::list(disk, dir)?.pop();
    Ok(newest.is_some_and(|file| file.term == term && file.index >= committed))
}

/// Rejects a metadata directory written by Apache Kafka's controller, recognized by its `quorum-state` file. If `dir`
/// does not exist yet, ensures that its parent `log_dir` does.
fn prepare(disk: &dyn Disk, log_dir: &Path, dir: &Path) -> Result<(), StorageError> {
    match disk.list(dir) {
        Ok(entries) if entries.iter().any(|entry| entry.name == KAFKA_QUORUM_STATE) => {
            Err(StorageError::OfKafka { folder: dir.to_owned() })
        }
        Ok(_) => Ok(()),
        Err(error) if error.is_not_found() => Ok(create_dir_durably(disk, log_dir)?),
        Err(error) => Err(error.into()),
    }
}

impl Storage {
    /// Opens or creates the metadata partition's directory in a log directory.
    ///
    /// # Errors
    ///
    /// The directory cannot be read, or its contents cannot be trusted. The error says what to do.
    pub fn open(disk: Arc<dyn Disk>, log_dir: &Path, now_ms: i64) -> Result<Opened, StorageError> {
        let dir = log_dir.join(format!("{METADATA_TOPIC}-0"));
        prepare(&*disk, log_dir, &dir)?;
        // Open the log before creating its directory. A new log then has nothing to recover, and touches no files until
        // its first write.
        let mut log = EntryLog::open(Arc::clone(&disk), &dir, now_ms)?;
        create_subdir_durably(&*disk, &dir)?;
        let snapshots = snapshot::list(&*disk, &dir)?;
        let (log_start, log_next) = log.range();

        let (hard_state_file, hard_state) = HardStateFile::open(&*disk, &dir)?;
        if hard_state.is_none() && (log_next > 1 || !snapshots.is_empty()) {
            return Err(StorageError::HardStateMissing { path: hard_state::path(&dir) });
        }
        let mut damaged = Vec::new();
        let mut newest = (SnapshotMark::default(), Image::default());
        let mut kept = snapshots.clone();
        while let Some(file) = kept.last() {
            match snapshot::read(&*disk, file) {
                Ok(found) => {
                    newest = found;
                    break;
                }
                // The snapshot is damaged or was written by a newer version. Try an older snapshot, and replay more of
                // the log.
                Err(StorageError::SnapshotDamaged { path, reason }) => {
                    damaged.push(format!("{}: {reason}", path.display()));
                    kept.pop();
                }
                Err(error) => return Err(error),
            }
        }
        let (mark, image) = newest;
        if log_next <= mark.index {
            // The log ends before the snapshot: it was lost, or a crash interrupted the install of a peer's snapshot.
            // Restart it after the snapshot.
            log.restart_after(mark.index, now_ms)?;
        } else if log_start > mark.index.saturating_add(1) {
            return Err(StorageError::Gap { log_start, snapshot: mark.index, damaged });
        }
        let mut entries = log.read_from(mark.index.max(1))?;
        if let Some(last) = entries.first().filter(|entry| entry.index == mark.index) {
            if last.term == mark.term {
                entries.remove(0);
            } else {
                // The log conflicts with the snapshot: a crash interrupted the installation of a peer's snapshot.
                // Finish it by discarding the log.
                log.restart_after(mark.index, now_ms)?;
                entries.clear();
            }
        }
        let fresh = hard_state.is_none();
        let mut hard_state = hard_state.unwrap_or_default();
        if hard_state.term < mark.term {
            // Power failed during a snapshot install, before the leader's term was written. This node has not voted in
            // that term.
            hard_state = HardState { term: mark.term, vote: 0, ..hard_state };
        }
        let restored = Restored { hard_state, snapshot: mark, image, entries };
        let storage = Self {
            disk,
            metadata_dir: dir,
            log,
            hard_state: hard_state_file,
            snapshots: kept,
            fresh,
        };
        Ok(Opened { storage, restored, damaged_snapshots: damaged })
    }

    /// Durably stores a write that the Raft core has requested.
    ///
    /// # Errors
    ///
    /// A write failed. The node must not acknowledge anything after that.
    pub fn persist(&mut self, write: &Write, now_ms: i64) -> Result<(), StorageError> {
        if let Some(mark) = &write.install {
            self.log.restart_after(mark.index, now_ms)?;
        }
        if let Some(mut state) = write.hard_state {
            if let Some(first) = write.entries.first() {
                // Keep the stored commit index below the new entries, because the old entries that they replace are
                // truncated only after this write. After a power failure in between, the old ones must not count as
                // committed. A lagging commit index is safe.
                state.commit = state.commit.min(first.index.saturating_sub(1));
            }
            self.hard_state.write(state)?;
        }
        if std::mem::take(&mut self.fresh) {
            // Sync the directory now, so that the new hard state file exists on disk before any log file does. Also
            // sync the parent directory, unless the append below will do that.
            let levels = if write.entries.is_empty() { 2 } else { 1 };
            let folders = self.metadata_dir.ancestors().take(levels).map(Path::to_owned).collect();
            self.disk.run(&DiskTask::Sync { files: Vec::new(), folders })?;
        }
        self.log.append(&write.entries, now_ms)
    }

    /// Prepares a snapshot. The job may run on another thread while appends continue.
    ///
    /// # Errors
    ///
    /// The log cannot begin a new segment.
    pub fn prepare_snapshot(
        &mut self,
        mark: SnapshotMark,
        image: Arc<Image>,
        now_ms: i64,
    ) -> Result<SnapshotJob, StorageError> {
        self.log.roll(now_ms)?;
        Ok(SnapshotJob {
            disk: Arc::clone(&self.disk),
            metadata_dir: self.metadata_dir.clone(),
            mark,
            image,
        })
    }

    /// Adds a finished snapshot to the list of stored snapshots.
    pub fn adopt_snapshot(&mut self, written: WrittenSnapshot) {
        let WrittenSnapshot { file, .. } = written;
        self.snapshots.retain(|known| known.path != file.path);
        self.snapshots.push(file);
        self.snapshots.sort();
    }

    /// Deletes the log up to entry `index`, and all snapshots except the two newest.
    ///
    /// # Errors
    ///
    /// A file cannot be removed.
    pub fn delete_to(&mut self, index: u64, now_ms: i64) -> Result<(), StorageError> {
        self.log.delete_to(index, now_ms)?;
        while self.snapshots.len() > SNAPSHOTS_KEPT {
            let oldest = self.snapshots.remove(0);
            self.disk.run(&DiskTask::Unlink(oldest.path))?;
        }
        Ok(())
    }

    /// The size of the metadata log, in bytes.
    pub fn log_bytes(&self) -> u64 {
        self.log.size_bytes()
    }

    /// A reader that serves this directory's snapshots to other members, even while the directory is being written to.
    pub(crate) fn snapshot_source(&self) -> SnapshotSource {
        SnapshotSource::new(Arc::clone(&self.disk), self.metadata_dir.clone())
    }

    /// The directory of the metadata partition.
    pub fn metadata_dir(&self) -> &Path {
        &self.metadata_dir
    }

    /// Closes the storage cleanly.
    ///
    /// # Errors
    ///
    /// Something cannot be written; the next start checks the log as after a crash.
    pub fn close(&mut self) -> Result<(), StorageError> {
        self.log.close()
    }
}
