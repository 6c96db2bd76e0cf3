//! The free space that a log directory keeps, so that a full disk can be cleaned up while the broker runs.
//!
//! Each kind of write stops at its own amount of free space: see [`SpaceUse`]. Transaction markers, checkpoints and the
//! metadata log have no limit. Some inodes are kept too. The reserve is not a file, so
//! another program can still take the space.

use crate::disk::{Disk, DiskError, Space};
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// The default reserve is this fraction of the disk, up to [`DEFAULT_BYTES_MAX`].
const DEFAULT_DIVISOR: u64 = 20;
/// A larger default would stop the producers on a nearly full laptop.
const DEFAULT_BYTES_MAX: u64 = 256 << 20;
/// A full directory has room again when this fraction of the reserve is free on top of it, so that it does not flap.
const RESUME_DIVISOR: u64 = 4;
/// The space is measured again when appends have used this fraction of the room. The rest allows for the journal, the
/// indexes and other users of the file system.
const UNMEASURED_DIVISOR: u64 = 8;
/// Even a small append may allocate a block.
const BLOCK_BYTES: u64 = 4096;
/// Space is low with less room than this, which is two steps of the journal's preallocation.
const LOW_ROOM_BYTES: u64 = 8 << 20;

/// The most inodes that new records leave free. It is less on a small file system.
const INODES_MAX: u64 = 1_000;
/// A new segment takes a few inodes. They last at least for this many bytes of records each.
const BYTES_PER_INODE: u64 = 256 << 10;

/// The purpose of a write, which decides how much of the reserve it may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpaceUse {
    /// New records, and copies of a replica. They cannot use the reserve.
    Records,
    /// Records that the leader accepted before it knew that this in-sync follower is full. Later markers wait for them.
    AcceptedRecords,
    /// The output of a compaction.
    Compaction,
    /// Offset commits and the other records of coordinators.
    Coordinator,
    /// Transaction markers.
    Marker,
}

/// A log directory's reserve. It is empty until [`Reserve::configure`] is called.
#[derive(Debug)]
pub struct Reserve {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// This lock is never held during I/O.
    state: Mutex<State>,
    /// The bytes that may be written before the space is measured again.
    unmeasured_bytes: AtomicU64,
    is_low: AtomicBool,
}

#[derive(Clone, Copy, Debug)]
struct State {
    /// `None` selects the default.
    configured_bytes: Option<u64>,
    space: Space,
    /// The free inodes beyond the reserved ones, if there is a limit.
    spare_inodes: Option<u64>,
    is_full: bool,
}

/// Stands in for a file system that does not report its space. Only failed writes show that it is full.
const UNKNOWN: Space = Space { total_bytes: 0, usable_bytes: u64::MAX };

impl State {
    fn default_bytes(&self) -> u64 {
        (self.space.total_bytes / DEFAULT_DIVISOR).min(DEFAULT_BYTES_MAX)
    }

    fn bytes(&self) -> u64 {
        self.configured_bytes.unwrap_or_else(|| self.default_bytes())
    }

    fn resume_bytes(&self) -> u64 {
        self.bytes().saturating_add(self.bytes() / RESUME_DIVISOR)
    }

    fn lacks_inodes(&self) -> bool {
        self.spare_inodes == Some(0) && self.bytes() > 0
    }

    fn room_bytes(&self) -> u64 {
        if self.is_full || self.lacks_inodes() {
            0
        } else {
            self.space.usable_bytes.saturating_sub(self.bytes())
        }
    }

    fn fits(&self, usage: SpaceUse, bytes: u64) -> bool {
        // A larger reserve gives more space to commits and compactions, and does not stop them earlier.
        let base = self.bytes().min(self.default_bytes());
        let kept = match usage {
            SpaceUse::Records if self.is_full || self.lacks_inodes() => return false,
            SpaceUse::Records => self.bytes(),
            SpaceUse::AcceptedRecords | SpaceUse::Compaction => base / 4,
            SpaceUse::Coordinator => base / 8,
            SpaceUse::Marker => 0,
        };
        self.space.usable_bytes.saturating_sub(bytes) >= kept
    }
}

impl Reserve {
    pub(crate) fn new(disk: Arc<dyn Disk>, path: &Path) -> Self {
        Self {
            disk,
            path: path.to_owned(),
            state: Mutex::new(State {
                configured_bytes: Some(0),
                space: UNKNOWN,
                spare_inodes: None,
                is_full: false,
            }),
            unmeasured_bytes: AtomicU64::new(0),
            is_low: AtomicBool::new(false),
        }
    }

    /// Sets the size of the reserve, or the default for `None`, and measures the free space. Call it about once a
    /// second, because other programs use the disk too.
    pub fn configure(&self, bytes: Option<u64>) {
        let mut state = self.state.lock();
        state.is_full &= state.configured_bytes == bytes;
        state.configured_bytes = bytes;
        drop(state);
        self.measure(0);
    }

    /// Checks that a write fits. It measures the space more often as the room shrinks.
    ///
    /// # Errors
    /// The write would use more of the reserve than it may. It can be retried.
    pub fn admit(&self, usage: SpaceUse, bytes: usize) -> Result<(), DiskError> {
        let bytes = bytes as u64;
        let take = |left: u64| left.checked_sub(bytes.saturating_add(BLOCK_BYTES));
        if self.unmeasured_bytes.fetch_update(Relaxed, Relaxed, take).is_ok() {
            return Ok(());
        }
        self.check(usage, bytes)
    }

    /// Like `admit`, but always measures the space.
    pub(crate) fn check(&self, usage: SpaceUse, bytes: u64) -> Result<(), DiskError> {
        let are_records = matches!(usage, SpaceUse::Records | SpaceUse::AcceptedRecords);
        let state = self.measure(if are_records { bytes } else { 0 });
        if state.fits(usage, bytes) {
            return Ok(());
        }
        let text = match state.lacks_inodes() {
            true => "the disk is full: only the reserved inodes are free".to_owned(),
            false => format!(
                "the disk is full: {} bytes are free, and log.dir.reserved.bytes keeps {}",
                state.space.usable_bytes,
                state.bytes()
            ),
        };
        Err(DiskError::new(
            "write to",
            &self.path,
            io::Error::new(io::ErrorKind::StorageFull, text),
        ))
    }

    /// Measures the space, and decides whether the directory is full for `records_bytes` of new records.
    fn measure(&self, records_bytes: u64) -> State {
        let space = self.disk.space(&self.path).ok().filter(|space| space.total_bytes > 0);
        let inodes = self.disk.inodes(&self.path);
        let state = &mut *self.state.lock();
        state.space = space.unwrap_or(UNKNOWN);
        state.spare_inodes = inodes
            .map(|(total, free)| free.saturating_sub((total / DEFAULT_DIVISOR).min(INODES_MAX)));
        state.is_full = !state.fits(SpaceUse::Records, records_bytes)
            && state.space.usable_bytes < state.resume_bytes();
        let room = state.room_bytes().saturating_sub(records_bytes);
        let lasting = state.spare_inodes.unwrap_or(u64::MAX).saturating_mul(BYTES_PER_INODE);
        self.unmeasured_bytes.store(room.min(lasting) / UNMEASURED_DIVISOR, Relaxed);
        self.is_low.store(state.bytes() > 0 && room < LOW_ROOM_BYTES, Relaxed);
        *state
    }

    /// The size of the reserve.
    pub fn bytes(&self) -> u64 {
        self.state.lock().bytes()
    }

    /// The bytes that new records could use at the last measurement.
    pub fn room_bytes(&self) -> u64 {
        self.state.lock().room_bytes()
    }

    /// Whether the last measurement left any space for such writes.
    pub fn has_room(&self, usage: SpaceUse) -> bool {
        !self.is_low() || self.state.lock().fits(usage, 0)
    }

    /// Whether the directory is full, or nearly so. Logs and the journal then save space at the cost of speed.
    pub(crate) fn is_low(&self) -> bool {
        self.is_low.load(Relaxed)
    }

    /// Whether a file may be preallocated.
    pub(crate) fn can_spare(&self, bytes: u64) -> bool {
        self.bytes() == 0 || self.measure(0).room_bytes() >= bytes
    }
}

#[cfg(test)]
mod tests {
    use super::SpaceUse::*;
    use super::*;
    use crate::disk::{MemoryDisk, OpenMode};

    #[test]
    fn the_default_suits_small_and_large_disks() {
        for (total_bytes, bytes) in [(100 << 20, 5 << 20), (1 << 40, 256 << 20), (0, 0)] {
            let disk = MemoryDisk::new();
            disk.plan_failures(|plan| plan.capacity_bytes = Some(total_bytes));
            let reserve = Reserve::new(Arc::new(disk), Path::new("/"));
            reserve.configure(None);
            assert_eq!(reserve.bytes(), bytes);
            assert!(reserve.admit(Records, 1).is_ok());
        }
    }

    #[test]
    fn without_spare_inodes_only_new_records_stop() {
        let space = Space { total_bytes: 1 << 30, usable_bytes: 1 << 29 };
        for (spare, has_room) in [(Some(0), false), (Some(1), true), (None, true)] {
            let state =
                State { configured_bytes: None, space, spare_inodes: spare, is_full: false };
            assert_eq!((state.fits(Records, 1), state.room_bytes() > 0), (has_room, has_room));
            assert!(state.fits(Coordinator, 1));
        }
    }

    #[test]
    fn each_kind_of_write_stops_at_its_own_limit() {
        let disk = Arc::new(MemoryDisk::new());
        disk.plan_failures(|plan| plan.capacity_bytes = Some(16_000));
        let file = disk.open(Path::new("/filler"), OpenMode::Create).unwrap();
        let reserve = Reserve::new(disk, Path::new("/"));
        let all = [Records, AcceptedRecords, Compaction, Coordinator, Marker];
        for (free, rejected) in
            [(810, 0), (809, 1), (210, 1), (209, 3), (110, 3), (109, 4), (999, 1), (1000, 0)]
        {
            file.set_length(16_000 - free).unwrap();
            reserve.configure(None);
            let admitted = all.into_iter().filter(|usage| reserve.admit(*usage, 10).is_ok());
            assert_eq!(admitted.collect::<Vec<_>>(), all[rejected..], "{free} bytes are free");
        }
        assert!(reserve.admit(Records, 5_000).is_err());
        assert!(reserve.has_room(Records), "one large batch must not stop the other producers");
    }
}
