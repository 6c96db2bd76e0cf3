//! Faults of a machine's metadata folder, and the repairs that the docs tell an operator to make.

use super::Machine;
use crate::agenda::Micros;
use crate::faults;
use crate::random::Random;
use headwater_controller::recovery::{Recovery, RecoveryError};
use headwater_controller::storage::{METADATA_TOPIC, Storage};
use headwater_log::{Disk, DiskError, DiskTask, Fate};
use headwater_types::Uuid;
use std::path::PathBuf;
use std::sync::Arc;

impl Machine {
    /// Damages an entry of the metadata log that this node knows to be committed, while no broker runs. Returns the
    /// entry's index, or `None` if a snapshot covers all such entries.
    pub(crate) fn damage_metadata(&mut self, random: &mut Random) -> Option<u64> {
        self.replace_disk(self.disk.crash(|_| Fate::Kept));
        let copy = Arc::new(self.disk.crash(|_| Fate::Kept));
        let restored = Storage::open(copy, &self.config.server.metadata_log_dir, 0).ok()?.restored;
        let count = restored.hard_state.commit.checked_sub(restored.snapshot.index)?;
        let index = (count > 0).then(|| restored.hard_state.commit - random.below(count))?;
        let offset = i64::try_from(index - 1).ok()?;
        faults::damage_batch(&self.disk, &self.metadata_folder(), offset)?;
        self.has_damaged_metadata = true;
        Some(index)
    }

    /// Removes the metadata folder, while no broker runs. The partitions stay.
    pub(crate) fn remove_metadata(&mut self) -> Result<(), DiskError> {
        self.disk.run(&DiskTask::RemoveFolder(self.metadata_folder()))?;
        self.replace_disk(self.disk.crash(|_| Fate::Kept));
        Ok(())
    }

    /// Does what `headwater quorum recover --execute` does, while no broker runs.
    pub(crate) fn recover_quorum(&mut self, now: Micros) -> Result<(), RecoveryError> {
        let (server, now_ms) = (&self.config.server, self.clock.now(now).wall_ms);
        let disk = Arc::new(self.disk.clone());
        Recovery::open(disk, &server.metadata_log_dir, server.node_id, Uuid([1; 16]), now_ms)?
            .carry_out(now_ms)?;
        self.replace_disk(self.disk.kill());
        Ok(())
    }

    fn metadata_folder(&self) -> PathBuf {
        self.config.server.metadata_log_dir.join(format!("{METADATA_TOPIC}-0"))
    }
}
