//! An open file of the real file system.

use super::{Device, SharedFileState, platform};
use crate::disk::{DiskError, DiskFile, OpenMode};
use headwater_types::private::Access;
use parking_lot::Mutex;
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The most buffers in one vectored write (`IOV_MAX` is 1024 on Linux).
const WRITE_PIECES_MAX: usize = 512;

/// The size of each write when a file is zero-filled. It is kept small, because the page cache then holds the zeros in
/// units of this size, and a later small write into a large unit is slow.
const ZEROS_BYTES: usize = 64 * 1024;
static ZEROS: [u8; ZEROS_BYTES] = [0; ZEROS_BYTES];

#[derive(Debug)]
pub(super) struct RealFile {
    file: Arc<File>,
    path: Arc<Path>,
    common: Arc<SharedFileState>,
    device: Device,
    /// The error of the first failed sync. The mutex is held during each sync, because the kernel reports a write-back
    /// error to only one caller.
    pub(super) failure: Mutex<Option<DiskError>>,
    /// Whether the last durable write has left `O_DIRECT` set, which saves the next one two system calls.
    is_direct: AtomicBool,
    /// Whether the system has refused a durable write as unsupported.
    lacks_durable_writes: AtomicBool,
}

impl Drop for RealFile {
    fn drop(&mut self) {
        self.common.handles.fetch_sub(1, Ordering::Relaxed);
    }
}

impl RealFile {
    pub(super) fn open(
        path: &Path,
        mode: OpenMode,
        common: &Arc<SharedFileState>,
    ) -> Result<Arc<Self>, DiskError> {
        let mut options = Access::Group.file();
        options.read(true);
        match mode {
            OpenMode::Read => {}
            OpenMode::ReadWrite => {
                options.write(true);
            }
            OpenMode::Create => {
                options.write(true).create(true).truncate(false);
            }
            OpenMode::Truncate => {
                options.write(true).create(true).truncate(true);
            }
        }
        match options.open(common.aliases.resolve(path)).map(Arc::new) {
            Ok(file) => {
                common.handles.fetch_add(1, Ordering::Relaxed);
                let (device, common) = (common.device_of(&file), Arc::clone(common));
                if let Some(speculative) =
                    device.speculative.as_ref().filter(|_| mode != OpenMode::Read)
                {
                    speculative.add(&file);
                }
                let (path, failure) = (Arc::from(path), Mutex::default());
                Ok(Arc::new(Self {
                    file,
                    path,
                    common,
                    device,
                    failure,
                    is_direct: false.into(),
                    lacks_durable_writes: false.into(),
                }))
            }
            Err(error) => Err(DiskError::new("open", path, error)),
        }
    }

    /// Clears `O_DIRECT`, for I/O that is not aligned to blocks.
    fn end_direct_io(&self) {
        if self.is_direct.load(Ordering::Relaxed)
            && platform::set_direct_io(&self.file, false).is_ok()
        {
            self.is_direct.store(false, Ordering::Relaxed);
        }
    }

    /// Writes and syncs in one system call. Returns false if the caller must repeat both in the usual way.
    fn try_write_durably(&self, blocks: &[u8], position: u64) -> Result<bool, DiskError> {
        let mut failure = self.failure.lock();
        if failure.is_some() || self.lacks_durable_writes.load(Ordering::Relaxed) {
            return Ok(false);
        }
        let write = || {
            if !self.is_direct.load(Ordering::Relaxed) {
                platform::set_direct_io(&self.file, true).map_err(|_| Errno::INVAL)?;
                self.is_direct.store(true, Ordering::Relaxed);
            }
            platform::write_and_sync(&self.file, blocks, position)
        };
        match self.with_watchdog(|| self.device.syncs.track(write)) {
            Ok(written) => Ok(written == blocks.len()),
            // A seccomp filter answers with EPERM.
            Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP | Errno::PERM) => {
                self.lacks_durable_writes.store(true, Ordering::Relaxed);
                Ok(false)
            }
            // The repeat writes all these blocks again, so its sync cannot succeed without them.
            Err(Errno::NOSPC | Errno::DQUOT | Errno::FBIG | Errno::INTR) => Ok(false),
            Err(error) => Err(failure.insert(self.error("sync", error)).clone()),
        }
    }

    /// Runs a blocking disk call and tracks it meanwhile, so that `Disk::oldest_sync` can report a hung call.
    fn with_watchdog<T>(&self, call: impl FnOnce() -> T) -> T {
        let number = self.common.syncs_begun.fetch_add(1, Ordering::Relaxed);
        self.common.syncing.lock().insert(number, Arc::clone(&self.path));
        let outcome = call();
        self.common.syncing.lock().remove(&number);
        outcome
    }

    pub(super) fn error(&self, operation: &'static str, cause: impl Into<io::Error>) -> DiskError {
        DiskError::new(operation, &self.path, cause)
    }
}

impl DiskFile for RealFile {
    fn read_at(&self, into: &mut [u8], position: u64) -> Result<usize, DiskError> {
        self.end_direct_io();
        let mut done = 0;
        while let Some(rest) = into.get_mut(done..).filter(|rest| !rest.is_empty()) {
            match self.file.read_at(rest, position.saturating_add(done as u64)) {
                Ok(0) => break,
                Ok(read) => done += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.error("read", error)),
            }
        }
        Ok(done)
    }

    fn write_at(&self, pieces: &[&[u8]], mut position: u64) -> Result<(), DiskError> {
        self.end_direct_io();
        if let Some(speculative) = &self.device.speculative {
            speculative.record_write(pieces.iter().map(|piece| piece.len() as u64).sum());
        }
        if let [only] = pieces {
            return self
                .file
                .write_all_at(only, position)
                .map_err(|error| self.error("write", error));
        }
        let mut slices: Vec<IoSlice<'_>> = pieces.iter().map(|piece| IoSlice::new(piece)).collect();
        let mut left = slices.as_mut_slice();
        IoSlice::advance_slices(&mut left, 0);
        while !left.is_empty() {
            let now = left.get(..WRITE_PIECES_MAX).unwrap_or(left);
            match rustix::io::pwritev(&*self.file, now, position) {
                Ok(0) => return Err(self.error("write", io::ErrorKind::WriteZero)),
                Ok(written) => {
                    position = position.saturating_add(written as u64);
                    IoSlice::advance_slices(&mut left, written);
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(self.error("write", error)),
            }
        }
        Ok(())
    }

    // Fall back to a buffered read, because not every file system supports direct I/O and a file may end in a partial
    // block. The buffered read also reports any other error.

    fn read_blocks(&self, into: &mut [u8], position: u64) -> Result<usize, DiskError> {
        let read = platform::with_direct_io(&self.file, |file| {
            rustix::io::pread(file, &mut *into, position)
        });
        let rest = into.get_mut(read..).unwrap_or_default();
        Ok(read + self.read_at(rest, position.saturating_add(read as u64))?)
    }

    fn write_blocks(&self, blocks: &[u8], position: u64) -> Result<(), DiskError> {
        let write = |file: &File| rustix::io::pwrite(file, blocks, position);
        let written = self.with_watchdog(|| platform::with_direct_io(&self.file, write));
        let rest = blocks.get(written..).unwrap_or_default();
        self.write_at(&[rest], position.saturating_add(written as u64))
    }

    fn write_blocks_durably(&self, blocks: &[u8], position: u64) -> Result<(), DiskError> {
        if self.try_write_durably(blocks, position)? {
            return Ok(());
        }
        self.write_blocks(blocks, position)?;
        self.sync()
    }

    fn syncs_count(&self) -> u64 {
        self.device.syncs.count()
    }

    fn length(&self) -> Result<u64, DiskError> {
        match self.file.metadata() {
            Ok(metadata) => Ok(metadata.len()),
            Err(error) => Err(self.error("measure", error)),
        }
    }

    fn sync(&self) -> Result<(), DiskError> {
        let mut failure = self.failure.lock();
        if let Some(failure) = &*failure {
            return Err(failure.clone());
        }
        let synced = self.with_watchdog(|| self.device.syncs.track(|| platform::sync(&self.file)));
        synced.map_err(|error| failure.insert(self.error("sync", error)).clone())
    }

    fn set_length(&self, length: u64) -> Result<(), DiskError> {
        self.file.set_len(length).map_err(|error| self.error("cut", error))
    }

    fn reserve(&self, length: u64) -> Result<(), DiskError> {
        self.device.speculative.iter().for_each(|speculative| speculative.remove(&self.file));
        platform::reserve(&self.file, length).map_err(|error| self.error("reserve", error))
    }

    fn write_zeros(&self, from: u64, length: u64) {
        let Ok(end) = self.length() else { return };
        for position in (from.max(end)..length).step_by(ZEROS_BYTES) {
            let left = usize::try_from(length - position).unwrap_or(usize::MAX);
            if self.write_at(&[ZEROS.get(..left).unwrap_or(&ZEROS)], position).is_err() {
                return;
            }
        }
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        Some(self.file.as_fd())
    }

    fn path(&self) -> &Path {
        &self.path
    }
}
