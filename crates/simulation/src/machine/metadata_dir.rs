//! Injects faults into a machine's metadata directory, and simulates the documented operator repairs.

use super::Machine;
use crate::agenda::Micros;
use crate::faults;
use crate::random::Random;
use headwater_controller::core::Restored;
use headwater_controller::recovery::{Recovery, RecoveryError};
use headwater_controller::storage::{METADATA_TOPIC, RAFT_STATE_FILE, Storage, StorageError};
use headwater_log::{Disk, DiskError, DiskTask, Fate};
use headwater_types::Uuid;
use std::path::PathBuf;
use std::sync::Arc;

/// The size of each of the two slots in the `raft-state` file, and the distance between them, in bytes. See
/// `docs/contributing/metadata-log.md`.
const SLOT_BYTES: u64 = 44;
const SLOT_DISTANCE: u64 = 4_096;

/// Damage to a metadata directory, classified by how the next startup must react.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MetadataDamage {
    /// A committed log entry is damaged. The node must refuse to start.
    Entry,
    /// The newest snapshot is damaged. The node may refuse to start, unless it has an older snapshot and the log
    /// entries that follow it.
    Snapshot,
}

impl Machine {
    /// Flips a bit in the metadata directory while no broker runs. Returns a description of its position.
    pub(crate) fn damage_metadata(&mut self, random: &mut Random) -> Option<String> {
        self.replace_disk(self.disk.crash(|_| Fate::Kept));
        let (path, bit) = match random.below(4) {
            0 => {
                let mut files = self.disk.files().into_iter();
                let (newest, length) = files
                    .rfind(|(path, _)| path.extension().is_some_and(|is| is == "checkpoint"))?;
                self.metadata_damage = Some(MetadataDamage::Snapshot);
                (newest, random.below(length * 8))
            }
            1 => {
                let slot = random.below(2) * SLOT_DISTANCE;
                (self.metadata_dir().join(RAFT_STATE_FILE), slot * 8 + random.below(SLOT_BYTES * 8))
            }
            _ => return self.damage_entry(random).map(|index| format!("entry {index}")),
        };
        self.disk.flip_bit(&path, bit).then(|| format!("bit {bit} of {}", path.display()))
    }

    /// The state from which the next controller would start, if power were lost now. `None` if the disk cannot be trusted.
    pub(crate) fn durable_metadata(&self) -> Option<Result<Restored, StorageError>> {
        let copy = (!self.has_failing_sync()).then(|| Arc::new(self.disk.crash(|_| Fate::Lost)))?;
        Some(
            Storage::open(copy, &self.config.server.metadata_log_dir, 0)
                .map(|opened| opened.restored),
        )
    }

    /// Damages an entry that this node knows to be committed. Returns its index, or `None` if a snapshot covers all such entries.
    fn damage_entry(&mut self, random: &mut Random) -> Option<u64> {
        let restored = self.durable_metadata()?.ok()?;
        let count = restored.hard_state.commit.checked_sub(restored.snapshot.index)?;
        let index = (count > 0).then(|| restored.hard_state.commit - random.below(count))?;
        let offset = i64::try_from(index - 1).ok()?;
        faults::damage_batch(&self.disk, &self.metadata_dir(), offset)?;
        self.metadata_damage = Some(MetadataDamage::Entry);
        Some(index)
    }

    /// Removes the metadata directory while no broker runs. The partitions stay.
    pub(crate) fn remove_metadata(&mut self) -> Result<(), DiskError> {
        self.disk.run(&DiskTask::RemoveFolder(self.metadata_dir()))?;
        self.replace_disk(self.disk.crash(|_| Fate::Kept));
        Ok(())
    }

    /// Runs the equivalent of `headwater quorum recover --execute` on this machine. Its broker must be stopped.
    pub(crate) fn recover_quorum(&mut self, now: Micros) -> Result<(), RecoveryError> {
        let (server, now_ms) = (&self.config.server, self.clock.now(now).wall_ms);
        let disk = Arc::new(self.disk.clone());
        Recovery::open(disk, &server.metadata_log_dir, server.node_id, Uuid([1; 16]), now_ms)?
            .carry_out(now_ms)?;
        self.replace_disk(self.disk.kill());
        Ok(())
    }

    fn metadata_dir(&self) -> PathBuf {
        self.config.server.metadata_log_dir.join(format!("{METADATA_TOPIC}-0"))
    }
}
