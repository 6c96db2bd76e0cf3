//! Estimates the space that XFS has allocated beyond the ends of growing files, up to their size again.
//!
//! `statvfs` counts that space as used, but XFS gives it back as soon as a write needs it. So it counts as free here.

use parking_lot::Mutex;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

/// The files are measured again when the estimate or the free space has fallen by this fraction.
const STALE_DIVISOR: u64 = 8;
/// The unit of `st_blocks`.
const SECTOR_BYTES: u64 = 512;
/// A file may take this much beyond its size for its last block and its extents.
const OVERHEAD_BYTES: u64 = 64 << 10;

/// The speculative preallocation of one file system.
#[derive(Debug, Default)]
pub(super) struct Speculative {
    written_bytes: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The files that are open for writing, without those that have reserved their space.
    files: Vec<Weak<File>>,
    last: Option<Measurement>,
}

#[derive(Clone, Copy, Debug)]
struct Measurement {
    bytes: u64,
    written_bytes: u64,
    free_bytes: u64,
}

impl Measurement {
    /// The part that is certainly left, unless it is time to measure again. Writes use it up, and a rise of the free
    /// space may be its release.
    fn remainder(self, written_bytes: u64, free_bytes: u64) -> Option<u64> {
        let written = written_bytes.saturating_sub(self.written_bytes);
        let left = self.bytes.saturating_sub(written + free_bytes.saturating_sub(self.free_bytes));
        let is_fresh = |now: u64, then: u64| now >= then - then / STALE_DIVISOR;
        (is_fresh(left, self.bytes) && is_fresh(free_bytes, self.free_bytes)).then_some(left)
    }
}

impl Speculative {
    /// Counts a file, unless it has blocks beyond its end already. An earlier handle may have reserved those.
    pub fn add(&self, file: &Arc<File>) {
        if excess_bytes(file) > 0 {
            return;
        }
        let files = &mut self.state.lock().files;
        if files.len() == files.capacity() {
            files.retain(|file| file.strong_count() > 0);
        }
        files.push(Arc::downgrade(file));
    }

    /// Stops counting a file. XFS keeps the space that a program has asked for.
    pub fn remove(&self, file: &Arc<File>) {
        self.state.lock().files.retain(|other| other.as_ptr() != Arc::as_ptr(file));
    }

    pub fn record_write(&self, bytes: u64) {
        self.written_bytes.fetch_add(bytes, Relaxed);
    }

    /// The estimate. `free_bytes` is the free space that the file system reports.
    pub fn bytes(&self, free_bytes: u64) -> u64 {
        let (state, written_bytes) = (&mut *self.state.lock(), self.written_bytes.load(Relaxed));
        state.last.and_then(|last| last.remainder(written_bytes, free_bytes)).unwrap_or_else(|| {
            let bytes =
                state.files.iter().filter_map(Weak::upgrade).map(|file| excess_bytes(&file)).sum();
            state.last = Some(Measurement { bytes, written_bytes, free_bytes });
            bytes
        })
    }
}

fn excess_bytes(file: &File) -> u64 {
    let Ok(size) = file.metadata() else { return 0 };
    (size.blocks() * SECTOR_BYTES).saturating_sub(size.len() + OVERHEAD_BYTES)
}

#[cfg(target_os = "linux")]
pub(super) fn is_xfs(file: &File) -> bool {
    const MAGIC: i64 = 0x5846_5342;
    rustix::fs::fstatfs(file).is_ok_and(|stat| i128::from(stat.f_type) == i128::from(MAGIC))
}

#[cfg(not(target_os = "linux"))]
pub(super) fn is_xfs(_: &File) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_measurement_never_counts_space_twice() {
        let last = Measurement { bytes: 800, written_bytes: 50, free_bytes: 80 };
        let remainders = [(50, 80), (90, 90), (200, 80), (50, 880), (50, 60)];
        assert_eq!(
            remainders.map(|(written, free)| last.remainder(written, free)),
            [Some(800), Some(750), None, None, None]
        );
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn blocks_beyond_the_end_count_until_their_file_is_removed() {
        let (file, speculative) = (Arc::new(tempfile::tempfile().unwrap()), Speculative::default());
        speculative.add(&file);
        rustix::fs::fallocate(&*file, rustix::fs::FallocateFlags::KEEP_SIZE, 0, 1 << 20).unwrap();
        assert!(speculative.bytes(0) >= (1 << 20) - OVERHEAD_BYTES);
        speculative.remove(&file);
        speculative.add(&file);
        assert_eq!(speculative.bytes(1 << 20), 0);
    }
}
