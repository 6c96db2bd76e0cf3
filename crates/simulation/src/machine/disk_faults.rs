//! The faults of a machine's disk: lost data, flipped bits, failing syncs, a full disk and a slow one.

use super::Machine;
use crate::agenda::Micros;
use crate::faults::{self, Corruption, Damage};
use crate::random::Random;
use headwater_log::{Disk, DiskError, DiskTask, Fate, MemoryDisk};
use headwater_types::PartitionIndex;
use std::path::Path;
use std::sync::Arc;

impl Machine {
    /// Replaces the disk with an empty one while no broker runs. If `keeps_metadata` is set and there is a second log
    /// directory, only that directory is emptied. Returns whether the metadata is lost.
    ///
    /// # Errors
    /// The directory cannot be removed.
    pub fn empty(&mut self, keeps_metadata: bool) -> Result<bool, DiskError> {
        let only = self.config.server.log_dirs.get(1).filter(|_| keeps_metadata);
        let loses_metadata = only.is_none();
        let disk = match only {
            Some(dir) => {
                self.disk.run(&DiskTask::RemoveFolder(dir.clone()))?;
                self.disk.crash(|_| Fate::Kept)
            }
            None => MemoryDisk::new(),
        };
        self.replace_disk(disk);
        Ok(loses_metadata)
    }

    /// Flips bits in random replicas. The broker must not be running.
    pub(crate) fn decay(&mut self, bits: u64, random: &mut Random) -> Corruption {
        let before: Arc<dyn Disk> = Arc::new(self.disk.crash(|_| Fate::Kept));
        let mut rotten = faults::decay(&self.disk, bits, random);
        // Treat all logs in a directory with a damaged journal as damaged, because after a power cut the journal may
        // hold the only copy of a new log.
        let journals = rotten.files.iter().filter(|(file, _)| faults::is_journal(file));
        for dir in journals.filter_map(|(file, _)| self.open_copy(&before, file.parent()?).ok()) {
            let logs = dir.found().iter();
            rotten.lost.extend(
                logs.map(|log| Damage { topic: log.topic.clone(), partition: log.partition.0 }),
            );
        }
        self.decayed_files.extend(rotten.files.iter().map(|(path, _)| path.clone()));
        let left: Vec<_> = self.disk.files().into_iter().map(|(path, _)| path).collect();
        let damaged = rotten.files.iter().map(|(path, _)| path);
        self.removed_files.extend(damaged.filter(|path| !left.contains(path)).cloned());
        for damage in &rotten.lost {
            if !self.decayed.contains(damage) {
                self.decayed.push(damage.clone());
            }
        }
        rotten
    }

    /// Whether [`Machine::decay`] has ever damaged this machine's replica of the partition.
    pub(crate) fn has_decayed(&self, topic: &str, partition: PartitionIndex) -> bool {
        self.decayed.iter().any(|one| one.topic == topic && one.partition == partition.0)
    }

    /// Whether `decay` has damaged any file.
    pub(crate) fn decays(&self) -> bool {
        !self.decayed_files.is_empty()
    }

    /// Whether `decay` has corrupted the journal or a checkpoint file of this log directory. Such corruption can affect
    /// even a log that has no partition files yet.
    pub(crate) fn has_decayed_log_dir(&self, dir: &Path) -> bool {
        self.decayed_files.iter().any(|file| file.parent() == Some(dir))
    }

    /// Whether a file is in a partition directory whose `partition.metadata` was damaged by `decay`. Such a file may be
    /// left behind, because a broker never removes a directory with an unknown topic id.
    pub(crate) fn may_be_stray(&self, file: &Path) -> bool {
        self.decays() && self.decayed_files.contains(&file.with_file_name("partition.metadata"))
    }

    /// Whether a file is the index of a segment that `decay` has removed. A log keeps it until it opens without damage.
    /// That takes another start if retention, and not a repair, ends the damage.
    pub(crate) fn is_index_of_lost_segment(&self, file: &Path) -> bool {
        file.extension().is_some_and(|ending| ending == "index")
            && self.removed_files.contains(&file.with_extension("log"))
    }

    /// Whether an fsync has failed or is scheduled to fail, and the disk has not been replaced since.
    pub(crate) fn has_failing_sync(&self) -> bool {
        self.failing_sync.is_some()
    }

    /// The number of failed fsyncs. A planned failure does not count if the broker stopped before reaching that fsync.
    pub(crate) fn failed_syncs(&self) -> u64 {
        self.failed_syncs + u64::from(self.failing_sync.is_some_and(|one| one < self.disk.syncs()))
    }

    /// Lets the next `syncs` fsyncs succeed, and fails the one after them. Does nothing if no broker is running.
    pub(crate) fn fail_sync(&mut self, syncs: u64) {
        if self.process.is_none() {
            return;
        }
        // Cancel planned crashes. Otherwise the broker could be killed, and on restart read cached data that the failed
        // fsync never wrote to disk.
        let _ = self.take_planned_crash();
        self.planned_startup_crash = None;
        let number = self.disk.syncs() + syncs;
        self.disk.plan_failures(|plan| plan.sync_lost = Some(number));
        self.failed_syncs = self.failed_syncs();
        self.failing_sync = Some(number);
    }

    /// Limits the disk's free space to `room` bytes. `None` removes the limit.
    pub fn limit_free_space(&mut self, room: Option<u64>) {
        self.disk.plan_failures(|plan| plan.capacity_bytes = None);
        let space = self.disk.space(Path::new("/")).unwrap_or_default();
        let used = space.total_bytes.saturating_sub(space.usable_bytes);
        self.capacity = room.map(|room| used + room);
        let capacity = self.capacity;
        self.disk.plan_failures(|plan| plan.capacity_bytes = capacity);
    }

    /// Whether the disk has neither an injected fsync failure nor a space limit.
    pub(super) fn is_disk_healthy(&self) -> bool {
        !self.has_failing_sync() && self.capacity.is_none()
    }

    /// Slows down the disk's fsyncs until the given time.
    pub(crate) fn slow_disk(&mut self, until: Micros) {
        self.slow_until = self.slow_until.max(until);
    }
}
