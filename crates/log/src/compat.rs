//! Aliases that keep the former names of renamed public methods working.

use crate::check::{CheckpointedState, LogDirReport};
use crate::{
    ChangeError, CheckpointGuard, CleanShutdown, Cleaning, DiskError, Log, LogDir, LogDirError,
    LogIdentity, TruncationWatch,
};
use headwater_types::{EndOffset, PartitionIndex};
use std::path::Path;

impl LogDirReport {
    /// The former name of [`Self::checkpointed_state`].
    pub fn surroundings(&self, topic: &str, partition: PartitionIndex) -> CheckpointedState {
        self.checkpointed_state(topic, partition)
    }
}

impl DiskError {
    /// The former name of [`Self::is_retriable_full`].
    pub fn lacks_only_room(&self) -> bool {
        self.is_retriable_full()
    }

    /// The former name of [`Self::is_sync_failure`].
    pub fn is_of_sync(&self) -> bool {
        self.is_sync_failure()
    }
}

impl LogDir {
    /// The former name of [`Self::is_replacement`].
    pub fn begins_anew(&self) -> bool {
        self.is_replacement()
    }

    /// The former name of [`Self::clear_replacement`].
    ///
    /// # Errors
    /// As [`Self::clear_replacement`].
    pub fn note_begun(&self) -> Result<(), LogDirError> {
        self.clear_replacement()
    }

    /// The former name of [`Self::clean_shutdown`].
    pub fn clean_stop(&self) -> Option<CleanShutdown> {
        self.clean_shutdown()
    }

    /// The former name of [`Self::lock_checkpoints`].
    pub fn take_checkpoint_turn(&self) -> CheckpointGuard<'_> {
        self.lock_checkpoints()
    }
}

impl Log {
    /// The former name of [`Self::has_background_work`].
    pub fn has_work_beside(&self) -> bool {
        self.has_background_work()
    }

    /// The former name of [`Self::dir`].
    pub fn folder(&self) -> &Path {
        self.dir()
    }

    /// The former name of [`Self::delete_oldest_segment`].
    ///
    /// # Errors
    /// As [`Self::delete_oldest_segment`].
    pub fn take_out_first(
        &mut self,
        now_ms: i64,
        high_watermark: EndOffset,
    ) -> Result<Option<u64>, ChangeError> {
        self.delete_oldest_segment(now_ms, high_watermark)
    }
}

impl Cleaning {
    /// The former name of [`Self::disable_throttle`].
    pub fn hurry(&self) {
        self.disable_throttle()
    }
}

impl TruncationWatch {
    /// The former name of [`Self::was_truncated`].
    pub fn was_cut(&self) -> bool {
        self.was_truncated()
    }
}

impl LogIdentity {
    /// The former name of [`Self::dir_name`].
    pub fn folder_name(&self) -> String {
        self.dir_name()
    }
}
