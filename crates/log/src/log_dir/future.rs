//! Future replicas: copies of logs that are moving here from another log directory (KIP-113).
//!
//! The copy grows in `topic-partition.unique-future`, which never counts as a replica: startup after a crash discards
//! it. Once it has caught up, [`LogDir::promote_future`] durably gives it the replica's name. The other log
//! directory then deletes the original with [`LogDir::delete_log`]. A crash between the two steps leaves two
//! identical replicas, and never none.

use super::names::{deleted_name, future_name, stray_name};
use super::{LogDir, LogDirError, PartitionCheckpoint};
use crate::config::LogConfig;
use crate::disk::{Disk, DiskError, DiskTask};
use crate::error::OpenError;
use crate::log::{Checkpointed, Log, LogIdentity, OpenKind};
use headwater_types::{EndOffset, Offset, Uuid};
use std::path::Path;
use std::sync::Arc;

/// The log of a future replica: a copy that is built in another log directory, and has not replaced the current log
/// yet.
#[derive(Debug)]
pub struct FutureLog {
    log: Log,
    unique: Uuid,
}

impl FutureLog {
    /// The future replica's log, to which the caller appends the copied batches.
    pub fn log(&mut self) -> &mut Log {
        &mut self.log
    }
}

impl LogDir {
    /// Creates a future replica whose first record will be at `start`. It has no files before its first append.
    /// `unique` must not have been used before for this partition.
    ///
    /// # Errors
    /// Fails if a directory with the partition's name already exists and cannot be moved aside.
    pub fn create_future(
        &self,
        identity: &LogIdentity,
        unique: Uuid,
        start: Offset,
        config: Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<FutureLog, OpenError> {
        let LogIdentity { topic, partition, .. } = identity;
        let name = identity.dir_name();
        let final_folder = self.path.join(&name);
        {
            let _held = self.name_locks.lock(&name);
            self.move_other_topic_aside(identity, &final_folder)?;
            if self.has_dir(&name)? {
                // An existing directory has this partition's name, and the same topic id or none. The current replica
                // is in another log directory, so rename this one as a stray instead of deleting it.
                self.reset_recovery_point(identity)?;
                let aside = self.path.join(stray_name(topic, *partition, unique));
                self.rename_durably(&final_folder, &aside)?;
            }
        }
        let dir = self.path.join(future_name(topic, *partition, unique));
        let kind = OpenKind::AfterCrash(Checkpointed { log_start: start, ..Default::default() });
        let mut log = Log::open_checkpointed(
            Arc::clone(&self.disk),
            &dir,
            identity.clone(),
            config,
            now_ms,
            kind,
        )?;
        log.share_tail_budget(&self.tail_budget);
        log.set_future_journal(&self.journal);
        Ok(FutureLog { log, unique })
    }

    /// Durably promotes a future replica, which must hold all records of the original log `from`. After a successful
    /// promotion, nothing may be appended to `from`.
    ///
    /// # Errors
    /// On an error the copy is discarded, as far as the disk allows, and `from` is unchanged.
    pub fn promote_future(
        &self,
        future: FutureLog,
        from: &Log,
        high_watermark: EndOffset,
        now_ms: i64,
    ) -> Result<Log, LogDirError> {
        let FutureLog { mut log, unique } = future;
        let identity = from.identity().clone();
        let promoted = self.promote(&mut log, from, high_watermark, now_ms);
        if promoted.is_err() {
            let deleted = self.path.join(deleted_name(&identity.topic, identity.partition, unique));
            for dir in [log.dir().to_owned(), self.path.join(identity.dir_name())] {
                // Ignore cleanup errors, and return the original one.
                let _ = self.rename_durably(&dir, &deleted);
            }
            self.state.lock().checkpoints.remove(&identity.topic, identity.partition);
        }
        promoted
    }

    fn promote(
        &self,
        log: &mut Log,
        from: &Log,
        high_watermark: EndOffset,
        now_ms: i64,
    ) -> Result<Log, LogDirError> {
        let identity = from.identity().clone();
        let name = identity.dir_name();
        let _held = self.name_locks.lock(&name);
        log.take_over(from, now_ms)?;
        let closed = log.close_clean()?;
        // Write the checkpoint before the rename, because the log start offset is stored nowhere else.
        let checkpoint = PartitionCheckpoint {
            recovery_point: closed.recovery_point,
            log_start: closed.log_start,
            high_watermark,
            cleaned_to: closed.cleaned_to,
        };
        // Clear any record that this partition was removed from here earlier, or its checkpoint would be skipped.
        self.state.lock().removed.remove(&(identity.topic_id, identity.partition));
        // Do not take the `CheckpointGuard` lock, because its holder may be waiting for this log.
        self.store_checkpoints(&[(identity.clone(), checkpoint)])?;
        let dir = self.path.join(&name);
        self.rename_durably(log.dir(), &dir)?;
        self.state.lock().opened.insert(name.clone(), identity.topic_id);
        let config = Arc::clone(from.config());
        let kind = OpenKind::AfterCleanStop(closed);
        let mut log =
            Log::open_checkpointed(Arc::clone(&self.disk), &dir, identity, config, now_ms, kind)?;
        log.share_tail_budget(&self.tail_budget);
        log.use_journal(&self.journal);
        Ok(log)
    }

    /// Discards a future replica. Its files are removed with those of deleted partitions.
    ///
    /// # Errors
    /// Its directory cannot be renamed. The next startup tries again.
    pub fn discard_future(&self, future: FutureLog) -> Result<(), LogDirError> {
        let FutureLog { log, unique } = future;
        let LogIdentity { topic, partition, .. } = log.identity();
        let deleted = self.path.join(deleted_name(topic, *partition, unique));
        match self.rename_durably(log.dir(), &deleted) {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// Discards the future replicas that an earlier run did not finish. Their files are removed with those of deleted
/// partitions.
pub(super) fn discard_unfinished_futures(disk: &dyn Disk, path: &Path) -> Result<(), DiskError> {
    let mut any = false;
    for entry in disk.list(path)?.into_iter().filter(|entry| entry.is_folder) {
        if let Some(deleted) = super::names::deleted_name_of_future(&entry.name) {
            disk.rename(&path.join(&entry.name), &path.join(deleted))?;
            any = true;
        }
    }
    match any {
        true => disk.run(&DiskTask::SyncFolder(path.to_owned())),
        false => Ok(()),
    }
}
