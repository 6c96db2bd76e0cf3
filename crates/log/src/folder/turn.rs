//! Serialises the writing of a log directory's checkpoints.
//!
//! Offsets collected from a log can go stale before they are written: another thread may move the log start and
//! checkpoint it in between. So only one thread at a time collects and writes.

use super::checkpoints::TOPICS;
use super::{CLEAN_STOP, FolderError, LogFolder, PartitionCheckpoint};
use crate::checkpoint::{Topics, partitions_to_text};
use crate::disk::{DiskError, write_whole_durably};
use crate::journal::key_of;
use crate::log::LogIdentity;
use parking_lot::MutexGuard;

/// The lock for writing a log directory's checkpoints. It is taken before the offsets are collected from the logs, so
/// never take it while holding a log's lock.
#[derive(Debug)]
pub struct CheckpointTurn<'a> {
    folder: &'a LogFolder,
    _held: MutexGuard<'a, ()>,
}

impl CheckpointTurn<'_> {
    /// Durably writes the offset checkpoints. `logs` replaces the entries of those partitions, and other entries stay.
    /// A log is skipped if another topic has taken its name.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn write(&self, logs: &[(LogIdentity, PartitionCheckpoint)]) -> Result<(), FolderError> {
        self.folder.note_checkpoints(logs)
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
    ) -> Result<(), FolderError> {
        let LogFolder { disk, path, journal, .. } = self.folder;
        self.write(logs)?;
        journal.close()?;
        let proof = format!("{{\"version\":0,\"brokerEpoch\":{broker_epoch}}}");
        Ok(write_whole_durably(&**disk, &path.join(CLEAN_STOP), proof.as_bytes())?)
    }
}

impl LogFolder {
    /// Takes the lock for writing checkpoints. Collect the offsets only after this returns.
    pub fn take_checkpoint_turn(&self) -> CheckpointTurn<'_> {
        let turn = CheckpointTurn { folder: self, _held: self.checkpoint_turn.lock() };
        // The caller now collects offsets only from partitions that are still here.
        self.state.lock().given_up.clear();
        self.journal.begin_checkpoint();
        turn
    }

    /// [`CheckpointTurn::write`], for a caller with exclusive access to the logs. Call it periodically, and between a
    /// truncation and the next append.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn write_checkpoints(
        &self,
        logs: &[(LogIdentity, PartitionCheckpoint)],
    ) -> Result<(), FolderError> {
        self.take_checkpoint_turn().write(logs)
    }

    /// [`CheckpointTurn::close_clean`], for a caller with exclusive access to the logs.
    ///
    /// # Errors
    /// A file cannot be written. The next startup then assumes a crash.
    pub fn close_clean(
        &self,
        logs: &[(LogIdentity, PartitionCheckpoint)],
        broker_epoch: i64,
    ) -> Result<(), FolderError> {
        self.take_checkpoint_turn().close_clean(logs, broker_epoch)
    }

    /// Stores the logs' offsets, which must be current, and writes the checkpoint files.
    pub(super) fn note_checkpoints(
        &self,
        logs: &[(LogIdentity, PartitionCheckpoint)],
    ) -> Result<(), FolderError> {
        let mut state = self.state.lock();
        for (identity, checkpoint) in logs {
            if state.is_to_be_checkpointed(identity) {
                state.checkpoints.set(identity, *checkpoint);
            }
        }
        drop(state);
        self.write_checkpoint_files()?;
        for (identity, checkpoint) in logs {
            self.journal.checkpointed(key_of(identity), checkpoint.recovery_point);
        }
        Ok(())
    }

    /// Durably resets the recovery point of a partition that is about to be removed, so that no records are expected.
    /// Its log start offset stays, because a crash may leave the partition here.
    pub(super) fn promise_nothing_of(&self, identity: &LogIdentity) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        state.give_up(identity);
        let Some(known) = state.checkpoints.of(identity) else { return Ok(()) };
        let recovery_point = known.log_start.as_end();
        state.checkpoints.set(identity, PartitionCheckpoint { recovery_point, ..known });
        drop(state);
        self.write_checkpoint_files()
    }

    /// Durably creates `.headwater-topics` if it is missing. It starts empty, because the checkpoints on disk may
    /// belong to other topics.
    pub(super) fn begin_file_of_topics(&self) -> Result<(), DiskError> {
        let _one_at_a_time = self.checkpoint_files.lock();
        if self.state.lock().checkpoints.has_file_of_topics() {
            return Ok(());
        }
        let text = partitions_to_text(&Topics::default());
        write_whole_durably(&*self.disk, &self.path.join(TOPICS), text.as_bytes())
    }

    /// Durably writes the current entries. A later writer always has newer entries.
    pub(super) fn write_checkpoint_files(&self) -> Result<(), DiskError> {
        let _one_at_a_time = self.checkpoint_files.lock();
        let files = self.state.lock().checkpoints.to_files();
        files.write(&*self.disk, &self.path).inspect_err(|error| self.journal.fail(error))?;
        self.state.lock().checkpoints.note_written(files);
        Ok(())
    }

    /// Durably drops the checkpoint entry of a partition without a directory, unless the entry shows durable records of
    /// this topic id.
    pub(super) fn forget_checkpoint_of_other(
        &self,
        identity: &LogIdentity,
    ) -> Result<(), DiskError> {
        let LogIdentity { topic, partition, .. } = identity;
        let mut state = self.state.lock();
        if state.checkpoints.of(identity).is_some_and(|one| one.promises_records()) {
            return Ok(());
        }
        state.checkpoints.forget(topic, *partition);
        let is_in_files = state.checkpoints.file_has_forgotten(topic, *partition);
        drop(state);
        if is_in_files {
            self.write_checkpoint_files()?;
        }
        Ok(())
    }
}
