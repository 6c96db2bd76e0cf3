//! Who writes a folder's checkpoints, and when.
//!
//! What a log says of itself grows old while it waits to be written: meanwhile its start may have
//! moved, and whoever moved it has written that. So one at a time collects and writes.

use super::checkpoints::TOPICS;
use super::{CLEAN_STOP, FolderError, LogFolder, PartitionCheckpoint};
use crate::checkpoint::{Topics, partitions_to_text};
use crate::disk::{DiskError, write_whole_durably};
use crate::journal::key_of;
use crate::log::LogIdentity;
use parking_lot::MutexGuard;

/// The turn to write a folder's checkpoints. It is taken before the logs are asked, so nobody may take
/// it who keeps a log from being asked.
#[derive(Debug)]
pub struct CheckpointTurn<'a> {
    folder: &'a LogFolder,
    _held: MutexGuard<'a, ()>,
}

impl CheckpointTurn<'_> {
    /// Durably writes the three offset checkpoints: what is given replaces what was known of those
    /// partitions, the others stay. What is given of a topic whose name another one has by now is
    /// left out.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn write(&self, logs: &[(LogIdentity, PartitionCheckpoint)]) -> Result<(), FolderError> {
        self.folder.note_checkpoints(logs)
    }

    /// Ends a clean stop, after every log's [`Log::close_clean`](crate::Log::close_clean): writes the
    /// checkpoints and then the proof, durably. Logs that were opened must all be among those given.
    ///
    /// # Errors
    /// When a file cannot be written: the next start takes it for a crash.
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
    /// Waits for the turn to write checkpoints: collect them once it is there.
    pub fn take_checkpoint_turn(&self) -> CheckpointTurn<'_> {
        let turn = CheckpointTurn { folder: self, _held: self.checkpoint_turn.lock() };
        // From here on only those are asked that are here.
        self.state.lock().given_up.clear();
        self.journal.begin_checkpoint();
        turn
    }

    /// [`CheckpointTurn::write`], for whoever has the logs for itself. To be called now and then, and
    /// after a truncation before the log is appended to again.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn write_checkpoints(
        &self,
        logs: &[(LogIdentity, PartitionCheckpoint)],
    ) -> Result<(), FolderError> {
        self.take_checkpoint_turn().write(logs)
    }

    /// [`CheckpointTurn::close_clean`], for whoever has the logs for itself.
    ///
    /// # Errors
    /// When a file cannot be written: the next start takes it for a crash.
    pub fn close_clean(
        &self,
        logs: &[(LogIdentity, PartitionCheckpoint)],
        broker_epoch: i64,
    ) -> Result<(), FolderError> {
        self.take_checkpoint_turn().close_clean(logs, broker_epoch)
    }

    /// Takes in what logs say of themselves, which is not old, and writes it.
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

    /// Durably takes back what the checkpoints promise of a partition that is about to go. Its first offset stays,
    /// because a crash may leave the partition here.
    pub(super) fn promise_nothing_of(&self, identity: &LogIdentity) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        state.give_up(identity);
        let Some(known) = state.checkpoints.of(identity) else { return Ok(()) };
        let recovery_point = known.log_start.as_end();
        state.checkpoints.set(identity, PartitionCheckpoint { recovery_point, ..known });
        drop(state);
        self.write_checkpoint_files()
    }

    /// Durably makes the file that names the topics of the checkpoints, where there is none. It names none
    /// yet, because the checkpoints on disk may be about others.
    pub(super) fn begin_file_of_topics(&self) -> Result<(), DiskError> {
        let _one_at_a_time = self.checkpoint_files.lock();
        if self.state.lock().checkpoints.has_file_of_topics() {
            return Ok(());
        }
        let text = partitions_to_text(&Topics::default());
        write_whole_durably(&*self.disk, &self.path.join(TOPICS), text.as_bytes())
    }

    /// Durably writes what is known by now. Who writes later knows more.
    pub(super) fn write_checkpoint_files(&self) -> Result<(), DiskError> {
        let _one_at_a_time = self.checkpoint_files.lock();
        let files = self.state.lock().checkpoints.to_files();
        files.write(&*self.disk, &self.path).inspect_err(|error| self.journal.fail(error))?;
        self.state.lock().checkpoints.note_written(files);
        Ok(())
    }

    /// Durably forgets what was checkpointed under the name of a partition that is not there, unless
    /// it should be.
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
