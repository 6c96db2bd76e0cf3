//! Wraps the real disk so that a test can inject faults.
//!
//! This disk skips fsyncs, because they would take most of a small test's time. A written file outlives the process
//! anyway, and no test ends in a power failure.

use headwater_log::{
    DirEntry, Disk, DiskError, DiskFile, DiskTask, LockError, LockGuard, OpenMode, QueueFull, Space,
};
use parking_lot::{Condvar, Mutex};
use std::io;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;

/// The reported size is at most so many times the free space. Otherwise a test's health findings would depend on the other
/// files of its machine.
const SIZE_TO_FREE_MAX: u64 = 20;

/// The simulated state of a broker's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiskState {
    /// The disk works normally.
    #[default]
    Working,
    /// The disk is full: files cannot grow or be created. Everything else works, and the broker accepts records again
    /// once there is space.
    Full,
    /// Writes and syncs fail, but reads work. The broker takes the log directory offline until its next start.
    Broken,
}

/// The disk faults that a test has injected, shared between the test and its broker's disk.
#[derive(Debug, Default)]
pub(super) struct DiskFaults {
    state: Mutex<State>,
    /// Wakes the fsync calls that an injected hang has blocked.
    changed: Condvar,
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    injected: DiskState,
    /// Whether every sync blocks.
    hangs: bool,
    /// Whether the test has killed the broker. If so, all its further writes fail.
    is_killed: bool,
    /// The disk size that each log directory reports, instead of the real one.
    size_bytes: Option<u64>,
}

impl DiskFaults {
    pub fn set(&self, injected: DiskState) {
        let mut state = self.state.lock();
        (state.injected, state.hangs) = (injected, false);
        self.changed.notify_all();
    }

    pub fn set_size(&self, bytes: u64) {
        self.state.lock().size_bytes = Some(bytes);
    }

    pub fn hang(&self) {
        self.state.lock().hangs = true;
    }

    pub fn has_fault(&self) -> bool {
        let state = self.state.lock();
        state.hangs || state.injected != DiskState::Working
    }

    pub fn set_killed(&self, is_killed: bool) {
        self.state.lock().is_killed = is_killed;
        self.changed.notify_all();
    }

    /// Fails a write operation if a fault applies. `grows` returns whether the operation needs more space.
    fn allow(
        &self,
        operation: &'static str,
        path: &Path,
        grows: impl FnOnce() -> bool,
    ) -> Result<(), DiskError> {
        let state = *self.state.lock();
        let cause = match state.injected {
            _ if state.is_killed => io::Error::other("the test has killed the broker"),
            DiskState::Broken => io::Error::other("the test has broken the disk"),
            DiskState::Full if grows() => io::ErrorKind::StorageFull.into(),
            DiskState::Full | DiskState::Working => return Ok(()),
        };
        Err(DiskError::new(operation, path, cause))
    }

    /// Applies the faults to a task that works on paths rather than open files.
    fn allow_task(&self, task: &DiskTask) -> Result<(), DiskError> {
        let (operation, path) = match task {
            DiskTask::SyncFolder(path) | DiskTask::SyncFileSystem(path) => ("sync", path),
            DiskTask::Rename { from, .. } => ("rename", from),
            DiskTask::Unlink(path) | DiskTask::RemoveFolder(path) => ("remove", path),
            // These tasks operate on open files, whose wrappers apply the faults.
            DiskTask::Sync { .. }
            | DiskTask::Reserve { .. }
            | DiskTask::SetLength { .. }
            | DiskTask::Commit(_)
            | DiskTask::Reclaim(_) => return Ok(()),
        };
        self.allow(operation, path, || false)
    }
}

/// A disk whose writes a test can make fail.
#[derive(Debug)]
pub(super) struct FaultyDisk {
    pub inner: Arc<dyn Disk>,
    pub faults: Arc<DiskFaults>,
}

impl FaultyDisk {
    fn used_bytes(&self, dir: &Path) -> u64 {
        let size = |entry: DirEntry| match entry.is_folder {
            true => self.used_bytes(&dir.join(entry.name)),
            false => entry.length,
        };
        self.inner.list(dir).into_iter().flatten().map(size).sum()
    }

    fn wrap(&self, inner: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(FaultyFile { inner, faults: Arc::clone(&self.faults) })
    }
}

impl Disk for FaultyDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn DiskFile>, DiskError> {
        if mode != OpenMode::Read {
            let is_new = || self.inner.open(path, OpenMode::Read).is_err();
            self.faults.allow("open", path, is_new)?;
        }
        Ok(self.wrap(self.inner.open(path, mode)?))
    }

    fn open_shared(&self, path: &Path) -> Result<Arc<dyn DiskFile>, DiskError> {
        // Shared files are read-only, and the injected faults do not affect reads.
        self.inner.open_shared(path)
    }

    fn forget_shared(&self, path: &Path) {
        self.inner.forget_shared(path);
    }

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>, DiskError> {
        self.inner.list(dir)
    }

    fn create_folder(&self, dir: &Path) -> Result<(), DiskError> {
        self.faults.allow("create", dir, || self.inner.list(dir).is_err())?;
        self.inner.create_folder(dir)
    }

    fn create_private_folder(&self, dir: &Path) -> Result<(), DiskError> {
        self.faults.allow("create", dir, || self.inner.list(dir).is_err())?;
        self.inner.create_private_folder(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        self.faults.allow("rename", from, || false)?;
        self.inner.rename(from, to)
    }

    fn run(&self, task: &DiskTask) -> Result<(), DiskError> {
        self.faults.allow_task(task)?;
        self.inner.run(&without_dir_syncs(task.clone()))
    }

    fn submit(&self, token: u64, task: DiskTask) -> Result<(), QueueFull> {
        let task = match self.faults.allow_task(&task) {
            Ok(()) => without_dir_syncs(task),
            // Submit a dummy task that fails with the injected error, because only the wrapped disk can report a
            // completion.
            Err(error) => {
                DiskTask::Sync { files: vec![Arc::new(FailingFile(error))], folders: vec![] }
            }
        };
        self.inner.submit(token, task)
    }

    fn handles_are_scarce(&self) -> bool {
        self.inner.handles_are_scarce()
    }

    fn has_fast_commits(&self, log_dir: &Path) -> bool {
        self.inner.has_fast_commits(log_dir)
    }

    fn spare_handles(&self) -> usize {
        self.inner.spare_handles()
    }

    fn inodes(&self, path: &Path) -> Option<(u64, u64)> {
        self.inner.inodes(path)
    }

    fn space(&self, path: &Path) -> Result<Space, DiskError> {
        let Some(total_bytes) = self.faults.state.lock().size_bytes else {
            let Space { total_bytes, usable_bytes } = self.inner.space(path)?;
            let total_bytes = total_bytes.min(usable_bytes.saturating_mul(SIZE_TO_FREE_MAX));
            return Ok(Space { total_bytes, usable_bytes });
        };
        Ok(Space { total_bytes, usable_bytes: total_bytes.saturating_sub(self.used_bytes(path)) })
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        self.inner.lock(path)
    }
}

/// Removes the directory syncs from a task. This test disk skips all fsyncs, but the wrapped disk would perform these.
fn without_dir_syncs(task: DiskTask) -> DiskTask {
    match task {
        DiskTask::Sync { files, .. } => DiskTask::Sync { files, folders: vec![] },
        DiskTask::SyncFolder(_) | DiskTask::SyncFileSystem(_) => {
            DiskTask::Sync { files: vec![], folders: vec![] }
        }
        task => task,
    }
}

#[derive(Debug)]
struct FaultyFile {
    inner: Arc<dyn DiskFile>,
    faults: Arc<DiskFaults>,
}

impl FaultyFile {
    fn allow(&self, operation: &'static str, length: u64) -> Result<(), DiskError> {
        let grows = || self.inner.length().is_ok_and(|now| now < length);
        self.faults.allow(operation, self.inner.path(), grows)
    }
}

impl DiskFile for FaultyFile {
    fn read_at(&self, into: &mut [u8], position: u64) -> Result<usize, DiskError> {
        self.inner.read_at(into, position)
    }

    fn write_at(&self, pieces: &[&[u8]], position: u64) -> Result<(), DiskError> {
        let bytes: u64 = pieces.iter().map(|piece| piece.len() as u64).sum();
        self.allow("write", position.saturating_add(bytes))?;
        self.inner.write_at(pieces, position)
    }

    fn length(&self) -> Result<u64, DiskError> {
        self.inner.length()
    }

    fn sync(&self) -> Result<(), DiskError> {
        let DiskFaults { state, changed } = &*self.faults;
        changed.wait_while(&mut state.lock(), |state| state.hangs && !state.is_killed);
        self.allow("sync", 0)
    }

    fn set_length(&self, length: u64) -> Result<(), DiskError> {
        self.allow("cut", length)?;
        self.inner.set_length(length)
    }

    fn reserve(&self, length: u64) -> Result<(), DiskError> {
        self.allow("reserve space for", length)?;
        self.inner.reserve(length)
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.inner.fd()
    }

    fn path(&self) -> &Path {
        self.inner.path()
    }
}

/// A stub file whose operations all fail with the given error.
#[derive(Debug)]
struct FailingFile(DiskError);

impl DiskFile for FailingFile {
    fn read_at(&self, _into: &mut [u8], _position: u64) -> Result<usize, DiskError> {
        Err(self.0.clone())
    }

    fn write_at(&self, _pieces: &[&[u8]], _position: u64) -> Result<(), DiskError> {
        Err(self.0.clone())
    }

    fn length(&self) -> Result<u64, DiskError> {
        Err(self.0.clone())
    }

    fn sync(&self) -> Result<(), DiskError> {
        Err(self.0.clone())
    }

    fn set_length(&self, _length: u64) -> Result<(), DiskError> {
        Err(self.0.clone())
    }

    fn reserve(&self, _length: u64) -> Result<(), DiskError> {
        Err(self.0.clone())
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn path(&self) -> &Path {
        self.0.path()
    }
}
