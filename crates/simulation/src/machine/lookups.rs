//! Checks a damaged log by reading it directly from a copy of the disk. A bug may show at only a few offsets, which the
//! simulated clients would rarely fetch.

use super::Machine;
use crate::agenda::Micros;
use headwater_log::{Damage, Disk, Fate, Log, LogConfig, LogIdentity, MemoryDisk, ReadLimit};
use headwater_types::{Offset, buggify};
use std::path::Path;
use std::sync::Arc;

impl Machine {
    /// Looks up every offset in a copy of the log that owns the index file `index`. If `restored_bit` is set, that
    /// corrupted bit of the index is flipped back first. Returns the offset at which each read began, or `None` if the
    /// log cannot be read.
    pub(crate) fn lookups(
        &self,
        index: &Path,
        restored_bit: Option<u64>,
        now: Micros,
    ) -> Option<Vec<Offset>> {
        let copy = self.disk.crash(|_| Fate::Kept);
        if let Some(bit) = restored_bit {
            copy.flip_bit(index, bit);
        }
        self.with_log_of(copy, index, now, |log| {
            // Look up the offsets in descending order to exercise the index, which sequential reads bypass.
            let offsets = (log.log_start().0..log.log_end().0).rev();
            let firsts: Option<_> = offsets.map(|offset| look_up(log, Offset(offset))).collect();
            firsts.filter(|_| log.damage().is_none())
        })?
    }

    /// Whether a kill right now would make the broker forget this detected log damage. After its restart it would treat
    /// the log as healthy until it reads the damaged offset again.
    pub(crate) fn would_forget(&self, damage: &Damage, now: Micros) -> bool {
        let forgets = |log: &Log| {
            log.damage().is_none()
                && look_up(log, damage.offset).is_none()
                && log.damage().is_some()
        };
        // Skip the check on a full or failing disk, because the broker cannot persist its record of the damage there.
        self.is_disk_healthy()
            && self.planned_crash.is_none()
            && self.with_log_of(self.disk.crash(|_| Fate::Kept), &damage.file, now, forgets)
                == Some(true)
    }

    /// Opens the log that `file` belongs to on the disk copy, and calls `read` with it.
    fn with_log_of<T>(
        &self,
        copy: MemoryDisk,
        file: &Path,
        now: Micros,
        read: impl FnOnce(&Log) -> T,
    ) -> Option<T> {
        let (copy, path): (Arc<dyn Disk>, _) = (Arc::new(copy), file.parent()?);
        buggify::paused(|| {
            let log_dir = self.open_copy(&copy, path.parent()?).ok()?;
            let found = log_dir.found().iter().find(|found| found.folder == path)?;
            let (topic, partition) = (found.topic.clone(), found.partition);
            let identity = LogIdentity { topic, topic_id: found.topic_id?, partition };
            let now_ms = self.clock.now(now).wall_ms;
            Some(read(&log_dir.open_log(identity, Arc::new(LogConfig::default()), now_ms).ok()?))
        })
    }
}

fn look_up(log: &Log, offset: Offset) -> Option<Offset> {
    let limit = ReadLimit { max_bytes: 1, at_least_one: true, upper: log.log_end() };
    Some(log.read(offset, limit).ok()?.first)
}
