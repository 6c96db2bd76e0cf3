//! Durably renames the directories of deleted partitions, and directories whose name another topic needs, so that they
//! are never mistaken for replicas.

use super::names::{
    DirName, damaged_name, deleted_name, parse_damaged_name, stray_name, truncated_at_ms,
};
use super::{LogDir, LogDirError, read_topic_id_or};
use crate::disk::{DiskError, DiskTask};
use crate::log::LogIdentity;
use headwater_types::{PartitionIndex, TopicId, TopicPartition, Uuid};
use std::path::Path;

/// The amount added to the id in a stray directory's name when that name is taken: 2^128 divided by the golden ratio.
/// No small multiple of it is near 0, so stepping from a slightly corrupted id never reaches the real topic id. That
/// matters because startup takes a stray with the real id as proof that the log was set aside on purpose, and not lost.
const STRAY_ID_STEP: u128 = 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835;

/// How long to keep the copies of truncated records that [`Log::keep_aside`](crate::Log::keep_aside) makes.
pub const TRUNCATED_RETENTION_MS: i64 = 7 * 24 * 60 * 60 * 1000;

impl LogDir {
    /// Records that a partition's topic was deleted, ahead of [`delete_log`](Self::delete_log). Does not touch the
    /// disk.
    pub fn will_delete(&self, topic: TopicId, partition: PartitionIndex) {
        self.pending_deletes.lock().insert((topic, partition));
    }

    /// Durably renames a partition directory to `topic-partition.unique-delete`, for
    /// [`remove_deleted`](Self::remove_deleted) to remove. Succeeds if the directory is missing or belongs to another
    /// topic. `unique` is 128 random bits.
    ///
    /// # Errors
    /// The partition directory cannot be renamed.
    pub fn delete_log(&self, identity: &LogIdentity, unique: Uuid) -> Result<(), LogDirError> {
        self.retire_as(identity, &deleted_name(&identity.topic, identity.partition, unique))
    }

    /// Like [`delete_log`](Self::delete_log), but keeps the directory as a stray. Do not call
    /// [`will_delete`](Self::will_delete) before it.
    ///
    /// # Errors
    /// The partition's directory cannot be fsynced or renamed.
    pub fn keep_as_stray(&self, identity: &LogIdentity) -> Result<(), LogDirError> {
        let name = identity.dir_name();
        // Lock the directory name during the sync. Otherwise a new topic with the same name could move the directory
        // aside at the same time.
        let held = self.name_locks.lock(&name);
        // Sync the log's own files before the rename, because a journal replay cannot restore data into a renamed
        // directory.
        self.journal.sync_partition(&self.path.join(&name))?;
        drop(held);
        self.retire_as(identity, &self.free_stray_name(identity, identity.topic_id)?)
    }

    /// Deletes a replica of a topic that still exists, in one durable step. If the partition is opened here again, its
    /// log is empty. This succeeds even on a full disk.
    ///
    /// # Errors
    /// The directory cannot be renamed. The log is then intact.
    pub fn discard_log(&self, identity: &LogIdentity) -> Result<(), LogDirError> {
        let name = deleted_name(&identity.topic, identity.partition, identity.topic_id);
        self.discard_as(identity, &name)
    }

    /// Like `discard_log`, for a damaged replica. Its files stay in `topic-partition.id-damaged` until
    /// [`remove_damaged`](Self::remove_damaged), because the other replicas may turn out to be damaged too. If that
    /// directory already exists, the older copy is kept.
    ///
    /// # Errors
    /// As for `discard_log`.
    pub fn discard_damaged_log(&self, identity: &LogIdentity) -> Result<(), LogDirError> {
        let name = damaged_name(&identity.topic, identity.partition, identity.topic_id);
        match self.has_dir(&name)? {
            true => self.discard_log(identity),
            false => self.discard_as(identity, &name),
        }
    }

    /// Deletes the directories of damaged replicas for which `is_replaced` holds, and returns their partitions. May be
    /// slow.
    ///
    /// # Errors
    /// A damaged replica's directory cannot be removed.
    pub fn remove_damaged(
        &self,
        is_replaced: impl Fn(TopicPartition) -> bool,
    ) -> Result<Vec<TopicPartition>, LogDirError> {
        let mut removed = Vec::new();
        for entry in self.disk.list(&self.path)? {
            if let Some(id) = parse_damaged_name(&entry.name).filter(|id| is_replaced(*id)) {
                self.remove_dir(&entry.name)?;
                removed.push(id);
            }
        }
        Ok(removed)
    }

    /// Removes the damaged replica of one partition, if there is one.
    ///
    /// # Errors
    /// The damaged replica's directory cannot be removed.
    pub fn remove_damaged_log(&self, identity: &LogIdentity) -> Result<(), LogDirError> {
        Ok(self.remove_if_exists(&damaged_name(
            &identity.topic,
            identity.partition,
            identity.topic_id,
        ))?)
    }

    fn remove_if_exists(&self, name: &str) -> Result<(), DiskError> {
        match self.has_dir(name)?.then(|| self.remove_dir(name)) {
            // Ignore "not found", because housekeeping may be removing the same directory concurrently.
            Some(Err(error)) if !error.is_not_found() => Err(error),
            _ => Ok(()),
        }
    }

    fn discard_as(&self, identity: &LogIdentity, name: &str) -> Result<(), LogDirError> {
        // Sync the log's own files first. `retire_as` drops the log from the journal and then renames the log's
        // directory, and a crash between those steps must not lose records.
        self.journal.sync_partition(&self.path.join(identity.dir_name()))?;
        self.retire_as(identity, name)
    }

    fn retire_as(&self, identity: &LogIdentity, new_name: &str) -> Result<(), LogDirError> {
        let name = identity.dir_name();
        // Lock only this name, so that the syncs below do not block other partitions.
        let _held = self.name_locks.lock(&name);
        self.pending_deletes.lock().remove(&(identity.topic_id, identity.partition));
        if self.state.lock().belongs_to_other(identity) {
            return Ok(());
        }
        if self.owner_of(identity)?.is_some_and(|found| found != identity.topic_id) {
            return Ok(());
        }
        self.state.lock().mark_removed(identity);
        match self.detach_and_rename(identity, new_name) {
            Err(error) if !error.is_not_found() => return Err(error.into()),
            _ => {}
        }
        let mut state = self.state.lock();
        state.opened.remove(&name);
        state.checkpoints.remove(&identity.topic, identity.partition);
        Ok(())
    }

    /// Deletes a partition that has moved to another log directory, as [`delete_log`](Self::delete_log) does.
    ///
    /// # Errors
    /// If the log still exists after an error ([`has_log`](Self::has_log)), it is intact. Its files are synced first,
    /// so it no longer depends on the journal.
    pub fn hand_over(&self, identity: &LogIdentity, unique: Uuid) -> Result<(), LogDirError> {
        self.journal.sync_partition(&self.path.join(identity.dir_name()))?;
        // Reset the recovery point first. Deletion renames the directory to a name without the topic id, so after a
        // crash the checkpointed records would appear lost.
        self.reset_recovery_point(identity)?;
        self.delete_log(identity, unique)
    }

    /// Makes the journal forget a partition, and then durably renames its directory. The caller holds the lock on the
    /// name.
    fn detach_and_rename(&self, identity: &LogIdentity, to: &str) -> Result<(), DiskError> {
        // Remove any directory that already has the target name. An earlier deleted log of this partition may have left
        // one.
        if DirName::parse(to) == DirName::Deleted && self.has_dir(&identity.dir_name())? {
            self.remove_if_exists(to)?;
        }
        self.journal.record_removal(identity)?;
        let renamed = self.disk.rename(&self.path.join(identity.dir_name()), &self.path.join(to));
        if let Err(error) = renamed {
            if !error.is_not_found() {
                // The log stays in use, so the journal must accept its commits again.
                self.journal.undo_removal(identity);
            }
            return Err(error);
        }
        let synced = self.disk.run(&DiskTask::SyncFolder(self.path.clone()));
        synced.inspect_err(|error| self.journal.fail(error))
    }

    /// Removes the directories of deleted partitions, including those left by an earlier run. May be slow.
    ///
    /// # Errors
    /// A directory cannot be removed. The other directories are still removed.
    pub fn remove_deleted(&self) -> Result<(), LogDirError> {
        let mut outcome = Ok(());
        for name in self.deletable_dirs(i64::MIN)? {
            outcome = outcome.and(self.remove_dir(&name));
        }
        Ok(outcome?)
    }

    /// Removes each deleted partition's directory once `delay_ms` has passed since this method first saw it. Also
    /// removes expired copies of truncated records. Returns the errors of failed removals. May be slow.
    pub fn remove_deleted_after(&self, now_ms: i64, delay_ms: i64) -> Vec<LogDirError> {
        let deleted = match self.deletable_dirs(now_ms.saturating_sub(TRUNCATED_RETENTION_MS)) {
            Ok(deleted) => deleted,
            Err(error) => return vec![error.into()],
        };
        let mut seen_ms = self.deleted_seen_ms.lock();
        seen_ms.retain(|name, _| deleted.contains(name));
        let mut errors = Vec::new();
        for name in deleted {
            let since_ms = *seen_ms.entry(name.clone()).or_insert(now_ms);
            if now_ms.saturating_sub(since_ms) >= delay_ms {
                errors.extend(self.remove_dir(&name).err().map(LogDirError::from));
            }
        }
        errors
    }

    /// The directories that may be removed: those of deleted partitions, and backups of truncated records that were
    /// made before `cut_before_ms`.
    fn deletable_dirs(&self, cut_before_ms: i64) -> Result<Vec<String>, DiskError> {
        let entries = self.disk.list(&self.path)?.into_iter();
        let deleted = entries.filter(|entry| {
            let has_expired =
                truncated_at_ms(&entry.name).is_some_and(|at_ms| at_ms < cut_before_ms);
            entry.is_folder && (has_expired || DirName::parse(&entry.name) == DirName::Deleted)
        });
        Ok(deleted.map(|entry| entry.name).collect())
    }

    fn remove_dir(&self, name: &str) -> Result<(), DiskError> {
        self.disk.run(&DiskTask::RemoveFolder(self.path.join(name)))
    }

    /// Turns a replica into a stray because another log directory has it too. That happens after a crash between
    /// promoting a future replica and deleting the original. If an unfinished move has left only a checkpoint entry, it
    /// is reset so that it expects no records.
    ///
    /// # Errors
    /// Its directory cannot be renamed.
    pub fn set_aside(&self, identity: &LogIdentity, unique: Uuid) -> Result<(), LogDirError> {
        let name = identity.dir_name();
        let _held = self.name_locks.lock(&name);
        self.reset_recovery_point(identity)?;
        match self
            .detach_and_rename(identity, &stray_name(&identity.topic, identity.partition, unique))
        {
            Err(error) if !error.is_not_found() => return Err(error.into()),
            _ => {}
        }
        self.state.lock().checkpoints.remove(&identity.topic, identity.partition);
        Ok(())
    }

    pub(super) fn move_other_topic_aside(
        &self,
        identity: &LogIdentity,
        dir: &Path,
    ) -> Result<(), DiskError> {
        let Some(found) = self.owner_of(identity)? else { return Ok(()) };
        if found == identity.topic_id {
            return Ok(());
        }
        let LogIdentity { topic, partition, .. } = identity;
        // Use the old topic's id as the unique part of the new name, because topic ids are random and never reused.
        let aside = if self.pending_deletes.lock().contains(&(found, *partition)) {
            deleted_name(topic, *partition, found)
        } else {
            // The directory is kept as a stray. Sync its files now, because a journal replay cannot restore data into a
            // renamed directory.
            self.journal.sync_partition(dir)?;
            self.free_stray_name(identity, found)?
        };
        self.detach_and_rename(&LogIdentity { topic_id: found, ..identity.clone() }, &aside)
    }

    /// The id of the topic that owns the partition directory. It differs from the id in `identity` if the directory
    /// belongs to another topic of the same name.
    fn owner_of(&self, identity: &LogIdentity) -> Result<Option<TopicId>, DiskError> {
        let promised = self
            .state
            .lock()
            .checkpoints
            .topic_with_durable_records(&identity.topic, identity.partition);
        read_topic_id_or(&*self.disk, &self.path.join(identity.dir_name()), promised)
    }

    /// Returns an unused name for a stray directory with this topic id. The first candidate may already exist if the
    /// topic id was corrupted in the same way before.
    fn free_stray_name(&self, identity: &LogIdentity, mut id: Uuid) -> Result<String, DiskError> {
        loop {
            let name = stray_name(&identity.topic, identity.partition, id);
            if !self.has_dir(&name)? {
                return Ok(name);
            }
            id = Uuid(u128::from_be_bytes(id.0).wrapping_add(STRAY_ID_STEP).to_be_bytes());
        }
    }

    pub(super) fn rename_durably(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        self.disk.rename(from, to)?;
        self.disk
            .run(&DiskTask::SyncFolder(self.path.clone()))
            .inspect_err(|error| self.journal.fail(error))
    }
}
