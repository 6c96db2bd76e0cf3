//! Serialises the writing of a log directory's checkpoints.
//!
//! Offsets collected from a log can go stale before they are written: another thread may move the log start and
//! checkpoint it in between. So only one thread at a time collects and writes.

use super::checkpoints::TOPICS;
use super::{CLEAN_SHUTDOWN, LogDir, LogDirError, PartitionCheckpoint};
use crate::checkpoint::{Topics, partitions_to_text};
use crate::disk::{DiskError, write_whole_durably};
use crate::journal::key_of;
use crate::log::LogIdentity;
use parking_lot::MutexGuard;

/// The lock for writing a log directory's checkpoints. It is taken before the offsets are collected from the logs, so
/// never take it while holding a log's lock.
#[derive(Debug)]
pub struct CheckpointGuard<'a> {
    log_dir: &'a LogDir,
    _held: MutexGuard<'a, ()>,
}

impl CheckpointGuard<'_> {
    /// Durably writes the offset checkpoints. `logs` replaces the entries of those partitions, and other entries stay.
    /// A log is skipped if another topic has taken its name.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn write(&self, logs: &[(LogIdentity, PartitionCheckpoint)]) -> Result<(), LogDirError> {
        self.log_dir.store_checkpoints(logs)
    }

    /// Completes a clean shutdown after every log's [`Log::close_clean`](crate::Log::close_clean). Durably writes the
    /// checkpoints and then the clean shutdown marker. `logs` must include every log that was opened.
    ///
    /// # Errors
    /// A file cannot be written. The next startup then assumes a crash.
    pub fn close_clean(
        &self,
        logs: &[(LogIdentity, PartitionCheckpoint)],
        broker_epoch: i64,
    ) -> Result<(), LogDirError> {
        let LogDir { disk, path, journal, .. } = self.log_dir;
        self.write(logs)?;
        journal.close()?;
        let proof = format!("{{\"version\":0,\"brokerEpoch\":{broker_epoch}}}");
        Ok(write_whole_durably(&**disk, &path.join(CLEAN_SHUTDOWN), proof.as_bytes())?)
    }
}

impl LogDir {
    /// Takes the lock for writing checkpoints. Collect the offsets only after this returns.
    pub fn lock_checkpoints(&self) -> CheckpointGuard<'_> {
        let guard = CheckpointGuard { log_dir: self, _held: self.checkpoint_lock.lock() };
        // Forget earlier removals. The caller collects offsets after this point, so it sees only partitions that are
        // still in this log directory.
        self.state.lock().removed.clear();
        self.journal.begin_checkpoint();
        guard
    }

    /// [`CheckpointGuard::write`], for a caller with exclusive access to the logs. Call it periodically, and between a
    /// truncation and the next append.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn write_checkpoints(
        &self,
        logs: &[(LogIdentity, PartitionCheckpoint)],
    ) -> Result<(), LogDirError> {
        self.lock_checkpoints().write(logs)
    }

    /// [`CheckpointGuard::close_clean`], for a caller with exclusive access to the logs.
    ///
    /// # Errors
    /// A file cannot be written. The next startup then assumes a crash.
    pub fn close_clean(
        &self,
        logs: &[(LogIdentity, PartitionCheckpoint)],
        broker_epoch: i64,
    ) -> Result<(), LogDirError> {
        self.lock_checkpoints().close_clean(logs, broker_epoch)
    }

    /// Stores the logs' offsets, which must be current, and writes the checkpoint files.
    pub(super) fn store_checkpoints(
        &self,
        logs: &[(LogIdentity, PartitionCheckpoint)],
    ) -> Result<(), LogDirError> {
        let mut state = self.state.lock();
        for (identity, checkpoint) in logs {
            if state.should_checkpoint(identity) {
                state.checkpoints.set(identity, *checkpoint);
            }
        }
        drop(state);
        self.write_checkpoint_files()?;
        for (identity, checkpoint) in logs {
            self.journal.handle_checkpoint(key_of(identity), checkpoint.recovery_point);
        }
        Ok(())
    }

    /// Durably resets the recovery point of a partition that is about to be removed, so that startup does not report
    /// its records as lost. Its log start offset stays, because a crash may interrupt the removal.
    pub(super) fn reset_recovery_point(&self, identity: &LogIdentity) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        state.mark_removed(identity);
        let Some(known) = state.checkpoints.entry_for(identity) else { return Ok(()) };
        let recovery_point = known.log_start.as_end();
        state.checkpoints.set(identity, PartitionCheckpoint { recovery_point, ..known });
        drop(state);
        self.write_checkpoint_files()
    }

    /// Durably creates `.headwater-topics` if it is missing. It starts empty, because the checkpoints on disk may
    /// belong to earlier topics with the same names.
    pub(super) fn ensure_topics_file(&self) -> Result<(), DiskError> {
        let _one_at_a_time = self.checkpoint_files.lock();
        if self.state.lock().checkpoints.has_topics_file() {
            return Ok(());
        }
        let text = partitions_to_text(&Topics::default());
        write_whole_durably(&*self.disk, &self.path.join(TOPICS), text.as_bytes())
    }

    /// Durably writes the in-memory entries to the checkpoint files. They are read under the file lock, so older
    /// entries never overwrite newer ones.
    pub(super) fn write_checkpoint_files(&self) -> Result<(), DiskError> {
        let _one_at_a_time = self.checkpoint_files.lock();
        let files = self.state.lock().checkpoints.to_files();
        files.write(&*self.disk, &self.path).inspect_err(|error| self.journal.fail(error))?;
        self.state.lock().checkpoints.mark_written(files);
        Ok(())
    }

    /// Durably removes the checkpoint entry of a partition that has no directory. The entry is kept if it shows that
    /// the partition had durable records under this topic id.
    pub(super) fn remove_stale_checkpoint(&self, identity: &LogIdentity) -> Result<(), DiskError> {
        let LogIdentity { topic, partition, .. } = identity;
        let mut state = self.state.lock();
        if state.checkpoints.entry_for(identity).is_some_and(|one| one.has_durable_records()) {
            return Ok(());
        }
        state.checkpoints.remove(topic, *partition);
        let is_in_files = state.checkpoints.has_stale_entry_on_disk(topic, *partition);
        drop(state);
        if is_in_files {
            self.write_checkpoint_files()?;
        }
        Ok(())
    }
}
