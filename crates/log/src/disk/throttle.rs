//! Throttles bulk I/O on large files, so that it does not delay syncs.
//!
//! A sync waits for all I/O that was queued on the disk before it. So while syncs are happening, bulk I/O runs in small
//! parts, with pauses that keep the disk free most of the time.

use super::{DiskError, DiskFile};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

/// The size of one throttled read or write, a multiple of the block size. A disk takes 0.1 to 0.3 ms for it.
const PART_BYTES: usize = 64 * 1024;
/// The pause after each throttled read or write.
const PAUSE: Duration = Duration::from_micros(600);
/// The number of reads or writes that stay throttled after the last sync on the disk, because another sync is likely to
/// follow.
const PARTS_AFTER_SYNC: u32 = 20;

/// Tracks the syncs on a disk.
#[derive(Debug, Default)]
pub(super) struct SyncTracker {
    in_flight: AtomicU32,
    count: AtomicU64,
}

impl SyncTracker {
    /// Runs `sync` and counts it.
    pub fn track<T>(&self, sync: impl FnOnce() -> T) -> T {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        let result = sync();
        self.count.fetch_add(1, Ordering::Relaxed);
        self.in_flight.fetch_sub(1, Ordering::Relaxed);
        result
    }

    /// A counter that changes after each sync, and on every call while a sync is in flight.
    pub fn count(&self) -> u64 {
        let change = u64::from(self.in_flight.load(Ordering::Relaxed) > 0);
        self.count.fetch_add(change, Ordering::Relaxed).wrapping_add(change)
    }
}

/// Slows down one bulk I/O job, such as a compaction, while files on the same disk are being synced. The job's own
/// syncs also slow it down briefly.
#[derive(Clone, Debug, Default)]
pub(crate) struct IoThrottle(Arc<State>);

#[derive(Debug, Default)]
struct State {
    is_disabled: AtomicBool,
    /// The last observed value of [`DiskFile::syncs_count`]. A different value means that the disk has run an fsync
    /// since then, or is running one.
    seen: AtomicU64,
    /// How many more reads or writes are throttled. Each new fsync on the disk restarts this countdown.
    parts_left: AtomicU32,
}

impl IoThrottle {
    /// Disables throttling from now on.
    pub fn disable(&self) {
        self.0.is_disabled.store(true, Ordering::Relaxed);
    }

    /// Calls `run` to read or write `bytes` bytes, in parts if throttled. `run` returns the number of bytes
    /// transferred, and a short transfer ends the loop. Returns the total.
    pub fn run(
        &self,
        file: &dyn DiskFile,
        bytes: usize,
        mut run: impl FnMut(Range<usize>) -> Result<usize, DiskError>,
    ) -> Result<usize, DiskError> {
        let mut done = 0;
        while done < bytes {
            let yields = self.should_throttle(file.syncs_count());
            let wanted = (bytes - done).min(if yields { PART_BYTES } else { usize::MAX });
            let moved = run(done..done + wanted)?;
            done += moved;
            if moved < wanted {
                break;
            }
            if yields {
                pause();
            }
        }
        Ok(done)
    }

    /// Whether to throttle the next part of a transfer, because the disk has recently run a sync.
    fn should_throttle(&self, syncs_count: u64) -> bool {
        let State { is_disabled: hurries, seen, parts_left } = &*self.0;
        let left = match seen.swap(syncs_count, Ordering::Relaxed) == syncs_count {
            true => parts_left.load(Ordering::Relaxed).saturating_sub(1),
            false => PARTS_AFTER_SYNC,
        };
        parts_left.store(left, Ordering::Relaxed);
        left > 0 && !hurries.load(Ordering::Relaxed)
    }
}

#[expect(clippy::disallowed_methods, reason = "time is what it gives to others")]
fn pause() {
    std::thread::sleep(PAUSE);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, DiskOptions, OpenMode, RealDisk};

    const ALL: usize = 3 * PART_BYTES + 4096;

    fn file(dir: &tempfile::TempDir) -> (RealDisk, Arc<dyn DiskFile>) {
        let disk = RealDisk::start(DiskOptions::default()).unwrap();
        let file = disk.open(&dir.path().join("f"), OpenMode::Create).unwrap();
        (disk, file)
    }

    #[test]
    fn bulk_io_uses_small_parts_for_a_while_after_a_sync() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, synced) = file(&dir);
        let other = disk.open(&dir.path().join("other"), OpenMode::Create).unwrap();
        let throttle = IoThrottle::default();
        let parts = || {
            let mut parts = Vec::new();
            let run = |part: Range<usize>| {
                parts.push(part.len());
                Ok(part.len())
            };
            assert_eq!(throttle.run(&*other, ALL, run).unwrap(), ALL);
            parts
        };
        assert_eq!(parts(), [ALL]);
        synced.sync().unwrap();
        for _ in 0..PARTS_AFTER_SYNC / 4 {
            assert_eq!(parts(), [PART_BYTES, PART_BYTES, PART_BYTES, 4096]);
        }
        assert_eq!(parts(), [ALL]);
        synced.sync().unwrap();
        assert_eq!(parts().len(), 4);
        throttle.clone().disable();
        assert_eq!(parts(), [ALL]);
    }

    #[test]
    fn throttling_lasts_while_a_sync_is_in_flight() {
        let (syncs, throttle) = (SyncTracker::default(), IoThrottle::default());
        assert!(!throttle.should_throttle(syncs.count()));
        syncs.track(|| {
            assert!((0..100).all(|_| throttle.should_throttle(syncs.count())));
        });
        assert_eq!((0..100).filter(|_| throttle.should_throttle(syncs.count())).count(), 20);
    }

    #[test]
    fn a_short_transfer_ends_the_run() {
        let dir = tempfile::tempdir().unwrap();
        let (_disk, file) = file(&dir);
        file.sync().unwrap();
        let throttle = IoThrottle::default();
        let run = |part: Range<usize>| Ok(part.len().min(PART_BYTES - 7));
        assert_eq!(throttle.run(&*file, ALL, run).unwrap(), PART_BYTES - 7);
        assert_eq!(throttle.run(&*file, ALL, |_| Ok(0)).unwrap(), 0);
    }
}
