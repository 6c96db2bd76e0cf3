//! A log directory: a set of logs that go offline together.
//!
//! It belongs to one node of one cluster (`meta.properties`), and one process uses it at a time (`.lock`). Its
//! checkpoints record how far its logs were synced. The clean shutdown marker (`.kafka_cleanshutdown`) is durably
//! removed before anything is appended. A checkpoint entry never outlives its partition, because a recreated topic with
//! the same name must not inherit a recovery point.
//!
//! Its journal makes small appends to many logs durable at once: see [`Journal`].

mod checkpoint_guard;
mod checkpoints;
mod claim;
pub(crate) mod deletion;
mod future;
mod inspect;
mod last_run;
mod name_locks;
mod names;
pub(crate) mod properties;
mod unsynced;

pub use checkpoint_guard::CheckpointGuard;
pub use future::FutureLog;
pub use inspect::{LogDirSummary, MetadataLog, inspect_log_dir};
pub(crate) use names::parse_partition_metadata;

use crate::config::LogConfig;
use crate::disk::{
    Disk, DiskError, DiskTask, LockError, LockGuard, OpenMode, Space, create_dir_durably,
    read_whole, write_whole_durably,
};
use crate::error::OpenError;
use crate::journal::{Commit, FILE_BYTES_DEFAULT, Journal, Replay, ReplaySummary, key_of};
use crate::log::{Checkpointed, Log, LogIdentity, OpenKind, SyncPlan, TailBudget};
use checkpoints::{Checkpoints, RECOVERY_POINTS};
use claim::{check_cluster, claim, find_partitions, take_clean_shutdown};
use headwater_types::{BrokerId, DirectoryId, EndOffset, Offset, PartitionIndex, TopicId};
use name_locks::NameLocks;
use parking_lot::Mutex;
use properties::MetaProperties;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) const LOCK: &str = ".lock";
pub(crate) const META: &str = "meta.properties";
pub(crate) const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
/// The name of the controller's metadata log, which is not a real topic.
pub(crate) const METADATA_TOPIC: &str = "__cluster_metadata";
/// The size limit for reading small files.
const SMALL_FILE_BYTES_MAX: u64 = 64 * 1024;

/// A log directory could not be opened, or is no longer usable.
#[derive(Debug, thiserror::Error)]
pub enum LogDirError {
    /// Another broker holds its lock.
    #[error("the log directory {} is in use by another broker", folder.display())]
    InUse {
        /// The log directory.
        folder: PathBuf,
    },
    /// The log directory belongs to another node or cluster, or was written by a newer version or by another program.
    #[error("{}: {problem}", file.display())]
    Foreign {
        /// The file that shows the mismatch.
        file: PathBuf,
        /// A description of the problem.
        problem: String,
    },
    /// A file operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The log of one partition cannot be opened.
    #[error(transparent)]
    Log(#[from] OpenError),
}

impl From<LockError> for LogDirError {
    fn from(error: LockError) -> Self {
        match error {
            LockError::Held { path } => {
                Self::InUse { folder: path.parent().unwrap_or(&path).to_owned() }
            }
            LockError::Disk(error) => Self::Disk(error),
        }
    }
}

/// The options for opening a log directory.
#[derive(Clone, Debug)]
pub struct LogDirOptions {
    /// This node's id.
    pub node: BrokerId,
    /// The cluster id, if it is already known.
    pub cluster_id: Option<String>,
    /// The id to assign if the directory has none yet.
    pub new_directory_id: DirectoryId,
    /// The size of each of the journal's two files. The default is [`LogDirOptions::JOURNAL_BYTES`].
    pub journal_bytes: u64,
}

impl LogDirOptions {
    /// The default size of each of the journal's two files.
    pub const JOURNAL_BYTES: u64 = FILE_BYTES_DEFAULT;

    /// The default options for a node's log directory.
    pub fn new(node: BrokerId, cluster_id: Option<String>, new_directory_id: DirectoryId) -> Self {
        Self { node, cluster_id, new_directory_id, journal_bytes: Self::JOURNAL_BYTES }
    }
}

/// The content of a log directory's clean shutdown marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanShutdown {
    /// The epoch in which the broker was registered when it stopped, or -1.
    pub broker_epoch: i64,
}

/// A partition directory found at startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundPartition {
    /// The topic's name.
    pub topic: String,
    /// The topic id, if the directory records one.
    pub topic_id: Option<TopicId>,
    /// The partition.
    pub partition: PartitionIndex,
    /// The directory's path.
    pub folder: PathBuf,
}

/// The checkpointed offsets of one log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionCheckpoint {
    /// All records before this offset are fsynced in the log's own files, and not only in the journal. This is
    /// [`Log::recovery_point`], which is at most the log's durable end.
    pub recovery_point: EndOffset,
    /// First offset that can be read.
    pub log_start: Offset,
    /// The high watermark.
    pub high_watermark: EndOffset,
    /// The offset before which the log has been compacted: see [`Log::cleaned_to`].
    pub cleaned_to: Offset,
}

impl PartitionCheckpoint {
    /// Whether the entry shows that the log has durable records.
    fn has_durable_records(&self) -> bool {
        self.recovery_point > self.log_start.as_end()
    }
}

/// A log directory. Dropping it releases its lock.
#[derive(Debug)]
pub struct LogDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    _lock: Box<dyn LockGuard>,
    clean_shutdown: Option<CleanShutdown>,
    unsynced_at_open: Option<BTreeSet<TopicId>>,
    found: Vec<FoundPartition>,
    /// Locks the partition directories that are being opened, renamed or removed. Acquired before the locks below.
    name_locks: NameLocks,
    /// Held while a thread collects the logs' offsets and writes them to the checkpoints: see [`CheckpointGuard`].
    checkpoint_lock: Mutex<()>,
    /// Held while the checkpoint files are written.
    checkpoint_files: Mutex<()>,
    /// The mutable state. This lock is never held across I/O, because opening any log needs it.
    state: Mutex<State>,
    /// Partitions of deleted topics whose directories are not renamed yet.
    pending_deletes: Mutex<BTreeSet<(TopicId, PartitionIndex)>>,
    /// When each deleted partition's directory was first seen.
    deleted_seen_ms: Mutex<BTreeMap<String, i64>>,
    /// Limits the total size of the tail caches of all logs in this log directory.
    tail_budget: Arc<TailBudget>,
    journal: Arc<Journal>,
    replayed: ReplaySummary,
    damaged_files: Vec<&'static str>,
    is_embedded: bool,
}

#[derive(Debug)]
struct State {
    meta: MetaProperties,
    checkpoints: Checkpoints,
    /// The partition directories opened since startup, with their topic ids. The clean shutdown marker no longer
    /// applies to them.
    opened: BTreeMap<String, TopicId>,
    /// Partitions removed since the `CheckpointGuard` lock was last taken. A checkpoint in progress may already have
    /// collected their offsets, and must not write them.
    removed: BTreeSet<(TopicId, PartitionIndex)>,
}

impl LogDir {
    /// Opens a log directory, and creates it if it is missing. Takes its lock, checks its owner, reads its checkpoints,
    /// and reads and durably removes the clean shutdown marker.
    ///
    /// # Errors
    /// The directory is in use, belongs to another node or cluster, or cannot be read or written.
    pub fn open(
        disk: Arc<dyn Disk>,
        path: &Path,
        options: LogDirOptions,
    ) -> Result<Self, LogDirError> {
        Self::open_as(disk, path, options, false)
    }

    /// Like [`open`](Self::open). An embedded log has no replica to recover from, and Apache Kafka never wrote its files.
    /// So a missing checkpoint counts as damaged, and the high watermark replaces the recovery point.
    pub(crate) fn open_as(
        disk: Arc<dyn Disk>,
        path: &Path,
        options: LogDirOptions,
        is_embedded: bool,
    ) -> Result<Self, LogDirError> {
        create_dir_durably(&*disk, path)?;
        let lock = disk.lock(&path.join(LOCK))?;
        // Sync again under the lock, because the previous owner may have changed directory entries until it lost the
        // lock.
        disk.run(&DiskTask::SyncFolder(path.to_owned()))?;
        let journal_bytes = options.journal_bytes;
        // Derive the journal's salt from `new_directory_id`, which is random at every startup.
        let (salt, _) = options.new_directory_id.0.split_first_chunk().unwrap_or((&[0; 8], &[]));
        let salt = u64::from_be_bytes(*salt);
        let meta = claim(&*disk, path, options)?;
        let replay = Replay::read(&*disk, path, OpenMode::ReadWrite)?;
        let (mut checkpoints, mut damaged_files) = Checkpoints::load(&*disk, path)?;
        if is_embedded {
            damaged_files.extend(checkpoints.lost_files());
            if damaged_files.contains(&RECOVERY_POINTS) {
                checkpoints.restore_recovery_points();
            }
        }
        damaged_files.extend(replay.damaged_files());
        if !damaged_files.is_empty() {
            // Durably record that any log may lack records. Do it now, because the next steps rewrite the damaged files
            // and so erase the evidence.
            unsynced::mark_all_unsynced(&*disk, path)?;
        }
        let (journal, replayed) = replay.run(Arc::clone(&disk), path, journal_bytes, salt)?;
        future::discard_unfinished_futures(&*disk, path)?;
        let mut found = find_partitions(&*disk, path)?;
        for nameless in found.iter_mut().filter(|one| one.topic_id.is_none()) {
            let promised =
                checkpoints.topic_with_durable_records(&nameless.topic, nameless.partition);
            nameless.topic_id =
                read_topic_id_or(&*disk, &nameless.folder, promised).unwrap_or_default();
        }
        let names = disk.list(path)?.into_iter().map(|entry| entry.name).collect();
        // An embedded log is never removed. Even without records and without its directory, its entry keeps its start.
        if !is_embedded && checkpoints.retain(&found, &names) {
            let files = checkpoints.to_files();
            files.write(&*disk, path)?;
            checkpoints.mark_written(files);
        }
        let unsynced_at_open = unsynced::load(&*disk, path)?;
        // Remove the clean shutdown marker last, so that a failed open keeps it.
        let clean_shutdown = take_clean_shutdown(&*disk, path)?;
        let state = Mutex::new(State {
            meta,
            checkpoints,
            opened: BTreeMap::new(),
            removed: BTreeSet::new(),
        });
        Ok(Self {
            disk,
            path: path.to_owned(),
            _lock: lock,
            clean_shutdown,
            unsynced_at_open,
            found,
            name_locks: NameLocks::default(),
            checkpoint_lock: Mutex::default(),
            checkpoint_files: Mutex::default(),
            state,
            pending_deletes: Mutex::default(),
            deleted_seen_ms: Mutex::default(),
            tail_budget: Arc::default(),
            journal,
            replayed,
            damaged_files,
            is_embedded,
        })
    }

    /// The names of the checkpoint and journal files that were found damaged when the log directory was opened. Its
    /// logs may then lack their newest records, or serve deleted records again.
    pub fn damaged_files(&self) -> &[&'static str] {
        &self.damaged_files
    }

    /// The summary of the journal replay when the directory was opened.
    pub fn replayed(&self) -> ReplaySummary {
        self.replayed
    }

    /// Lowers the memory for the newest batches and for those that await a sync, which share `bytes`. Call it once.
    pub fn limit_memory(&self, bytes: usize) {
        self.tail_budget.lower_limit(bytes / 2);
        self.journal.lower_retained_limit(bytes / 2);
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The log directory's id (KIP-858).
    pub fn directory_id(&self) -> DirectoryId {
        self.state.lock().meta.directory_id.unwrap_or_default()
    }

    /// Whether this log directory is an empty directory or a stale copy that replaces a lost one. The cluster must then
    /// learn that the replicas here have lost records, before any of them is elected leader.
    pub fn is_replacement(&self) -> bool {
        self.state.lock().meta.is_replacement
    }

    /// Durably clears `is_replacement`, once the cluster knows of the lost records.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn clear_replacement(&self) -> Result<(), LogDirError> {
        self.set_replacement(false)
    }

    fn set_replacement(&self, is_replacement: bool) -> Result<(), LogDirError> {
        let meta = self.state.lock().meta.clone();
        if meta.is_replacement != is_replacement {
            let meta = MetaProperties { is_replacement, ..meta };
            write_whole_durably(&*self.disk, &self.path.join(META), meta.to_text().as_bytes())?;
            self.state.lock().meta = meta;
        }
        Ok(())
    }

    /// The cluster it belongs to, once known.
    pub fn cluster_id(&self) -> Option<String> {
        self.state.lock().meta.cluster_id.clone()
    }

    /// Durably records the cluster id, once that cluster's metadata is durable. From then on, [`inspect_log_dir`] can
    /// distinguish this log directory from a new one, even if it has no partitions.
    ///
    /// # Errors
    /// The directory already belongs to another cluster, or the file cannot be written.
    pub fn adopt_cluster(&self, cluster_id: &str) -> Result<(), LogDirError> {
        let meta = self.state.lock().meta.clone();
        check_cluster(&self.path, &meta, cluster_id)?;
        // Mark the directory as ours with a file that only Headwater writes. A cluster id alone is not enough, because
        // Apache Kafka's tools also put one into new directories.
        self.ensure_topics_file()?;
        if meta.cluster_id.is_none() {
            let meta = MetaProperties { cluster_id: Some(cluster_id.to_owned()), ..meta };
            write_whole_durably(&*self.disk, &self.path.join(META), meta.to_text().as_bytes())?;
            self.state.lock().meta = meta;
        }
        Ok(())
    }

    /// The previous run's clean shutdown marker; `None` after a crash, or in a new directory.
    pub fn clean_shutdown(&self) -> Option<CleanShutdown> {
        self.clean_shutdown
    }

    /// The partition directories found at open, sorted by name. Those of unknown topics are strays, and are kept.
    pub fn found(&self) -> &[FoundPartition] {
        &self.found
    }

    /// A partition's checkpointed offsets.
    pub fn checkpoint(&self, topic: &str, partition: PartitionIndex) -> PartitionCheckpoint {
        self.state.lock().checkpoints.get(topic, partition)
    }

    /// Opens a partition's log, or prepares to create it if it does not exist. May take long after a crash.
    ///
    /// If another topic's directory has the name, it is moved aside first, because the caller knows that its own topic
    /// owns the name now. That directory is marked as deleted if its topic is known to be deleted
    /// ([`will_delete`](Self::will_delete)), and is otherwise kept as a stray.
    ///
    /// A log counts as damaged if it had durable records but its directory is missing.
    ///
    /// # Errors
    /// Returns the same errors as [`Log::open`], and also fails if a stale checkpoint cannot be removed.
    pub fn open_log(
        &self,
        identity: LogIdentity,
        config: Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<Log, OpenError> {
        let name = identity.dir_name();
        let dir = self.path.join(&name);
        let kind = {
            let _held = self.name_locks.lock(&name);
            self.move_other_topic_aside(&identity, &dir)
                .inspect_err(|error| self.journal.fail(error))?;
            if !self.is_embedded && self.disk.list(&dir).is_err_and(|error| error.is_not_found()) {
                self.remove_stale_checkpoint(&identity)?;
            }
            let mut state = self.state.lock();
            let checkpoint = state.checkpoints.get(&identity.topic, identity.partition);
            let before = state.opened.insert(name.clone(), identity.topic_id);
            drop(state);
            let checkpointed = self.merge_journal_offsets(&identity, checkpoint);
            match self.clean_shutdown {
                Some(_) if before.is_none() => OpenKind::AfterCleanStop(checkpointed),
                _ => OpenKind::AfterCrash(checkpointed),
            }
        };
        let is_journaled = config.journaled;
        // Without any checkpoint, `Log::open` saves the batches that it cuts.
        let lacks_checkpoint = self.is_embedded && self.unsynced_at_open.is_none();
        let open = if lacks_checkpoint { Log::open } else { Log::open_checkpointed };
        let mut log = open(Arc::clone(&self.disk), &dir, identity, config, now_ms, kind)
            .inspect_err(|error| match error {
                OpenError::Disk(error) => self.journal.fail(error),
                OpenError::OtherTopic { .. } | OpenError::Damaged { .. } => {}
            })?;
        log.share_tail_budget(&self.tail_budget);
        log.use_journal(&self.journal);
        let (OpenKind::AfterCleanStop(known) | OpenKind::AfterCrash(known)) = kind;
        // The recovered records count as durable from now on. Record that in the journal, or the next recovery would
        // mistake damage in them for a torn tail.
        if is_journaled && log.recovered().is_some() && known.known_end < log.durable_end() {
            self.journal.record_recovered(log.identity(), log.durable_end())?;
        }
        Ok(log)
    }

    /// Whether the checkpoints or the journal show durable records for this partition and topic id. Does not touch the
    /// disk.
    pub fn expects_log(&self, identity: &LogIdentity) -> bool {
        self.durable_offsets(identity).has_durable_records()
    }

    /// Returns the end offset of a partition's durable records, according to the checkpoints and the journal. Does not
    /// touch the disk.
    pub fn known_end(&self, identity: &LogIdentity) -> EndOffset {
        self.durable_offsets(identity).known_end
    }

    /// The high watermark in a partition's last checkpoint; 0 if there is none. Does not touch the disk.
    pub fn high_watermark(&self, identity: &LogIdentity) -> EndOffset {
        self.state.lock().checkpoints.entry_for(identity).unwrap_or_default().high_watermark
    }

    fn durable_offsets(&self, identity: &LogIdentity) -> Checkpointed {
        let checkpoint = self.state.lock().checkpoints.entry_for(identity).unwrap_or_default();
        self.merge_journal_offsets(identity, checkpoint)
    }

    /// Merges a checkpoint entry with the journal's offsets for the log.
    fn merge_journal_offsets(
        &self,
        identity: &LogIdentity,
        checkpoint: PartitionCheckpoint,
    ) -> Checkpointed {
        let PartitionCheckpoint { recovery_point, log_start, cleaned_to, .. } = checkpoint;
        let Some(known) = self.journal.durable_offsets(key_of(identity)) else {
            return Checkpointed {
                recovery_point,
                known_end: recovery_point,
                log_start,
                cleaned_to,
            };
        };
        let recovery_point = match known.truncated {
            true => known.recovery_point,
            false => known.recovery_point.max(recovery_point),
        };
        let log_start = log_start.max(Offset(known.start));
        let known_end = known.end.max(recovery_point);
        Checkpointed { recovery_point, known_end, log_start, cleaned_to }
    }

    /// Whether the partition's directory exists.
    ///
    /// # Errors
    /// The directory cannot be listed.
    pub fn has_log(&self, identity: &LogIdentity) -> Result<bool, DiskError> {
        self.has_dir(&identity.dir_name())
    }

    fn has_dir(&self, name: &str) -> Result<bool, DiskError> {
        match self.disk.list(&self.path.join(name)) {
            Ok(_) => Ok(true),
            Err(error) if error.is_not_found() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Discards the journal's end offset for a log that was repaired offline. The caller must checkpoint the new
    /// recovery point next.
    ///
    /// # Errors
    /// When the journal cannot be written.
    pub fn forget_end(&self, identity: &LogIdentity) -> Result<(), LogDirError> {
        Ok(self.journal.record_removal(identity)?)
    }

    /// Builds a group commit: one disk task that performs all of `plans`. Afterwards the caller must pass each plan
    /// back to its log, with the task's result.
    pub fn commit_task<'a>(&self, plans: impl IntoIterator<Item = &'a SyncPlan>) -> DiskTask {
        DiskTask::Commit(Commit::cheapest(&self.journal, plans.into_iter().cloned().collect()))
    }

    /// Builds one task that syncs everything the logs wrote for a clean shutdown ([`Log::begin_close`]). With many
    /// logs, it syncs the whole file system once.
    pub fn closing_task<'a>(&self, plans: impl IntoIterator<Item = &'a SyncPlan>) -> DiskTask {
        DiskTask::Commit(Commit::closing(&self.journal, plans.into_iter().cloned().collect()))
    }

    /// If the journal holds too many idle files open, syncs them so that they can be closed. A file is idle if it was
    /// not written since the last call. May be slow.
    ///
    /// # Errors
    /// A sync failed, which takes the log directory offline.
    pub fn release_idle_files(&self) -> Result<(), LogDirError> {
        Ok(self.journal.release_idle_files()?)
    }

    /// The free and total space of its file system.
    ///
    /// # Errors
    /// The operating system cannot report the space.
    pub fn space(&self) -> Result<Space, DiskError> {
        self.disk.space(&self.path)
    }

    /// The free space that this log directory keeps.
    pub fn reserve(&self) -> &crate::reserve::Reserve {
        &self.journal.reserve
    }

    /// The disk that holds this log directory.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }
}

/// Internals that the `check` module needs.
pub(crate) mod parts {
    pub(crate) use super::checkpoints::{
        CLEANED, Checkpoints, HIGH_WATERMARKS, LOG_STARTS, RECOVERY_POINTS, TOPICS,
    };
    pub(crate) use super::deletion::TRUNCATED_RETENTION_MS;
    pub(crate) use super::names::{
        DirName, is_truncated_from, parse_kept_name, truncated_at_ms, truncated_name, was_retired,
    };
    pub(crate) use super::properties::MetaProperties;
    pub(crate) use super::{CLEAN_SHUTDOWN, LOCK, META, METADATA_TOPIC};
}

impl State {
    /// Whether a log still belongs in the checkpoint files: its partition was not removed, and no other topic has taken
    /// its directory name.
    fn should_checkpoint(&self, identity: &LogIdentity) -> bool {
        !self.belongs_to_other(identity)
            && !self.removed.contains(&(identity.topic_id, identity.partition))
    }

    /// Marks a partition as about to be removed, so that a checkpoint in progress skips it. If the removal fails, the
    /// next checkpoint includes it again.
    fn mark_removed(&mut self, identity: &LogIdentity) {
        self.removed.insert((identity.topic_id, identity.partition));
    }

    /// Whether another topic has opened a log under this partition's directory name.
    fn belongs_to_other(&self, identity: &LogIdentity) -> bool {
        let opened = self.opened.get(&identity.dir_name());
        opened.is_some_and(|topic| *topic != identity.topic_id)
    }
}

/// The topic id in a partition directory, if the directory exists and records one.
pub(crate) fn read_topic_id(disk: &dyn Disk, dir: &Path) -> Result<Option<TopicId>, DiskError> {
    read_topic_id_or(disk, dir, None)
}

/// Like `read_topic_id`, but returns `stand_in` for a corrupt id. A missing file still gives `None`, because operators
/// remove it to hand the data to a new topic.
fn read_topic_id_or(
    disk: &dyn Disk,
    dir: &Path,
    stand_in: Option<TopicId>,
) -> Result<Option<TopicId>, DiskError> {
    let bytes = read_whole(disk, &dir.join("partition.metadata"), SMALL_FILE_BYTES_MAX)?;
    Ok(bytes.and_then(|bytes| parse_partition_metadata(&bytes).ok().or(stand_in)))
}
