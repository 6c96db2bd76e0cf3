//! Keeps brokers out of the log folders that an operation reads or writes.

use crate::Error;
use headwater_log::{Disk, DiskError, LockError, LockGuard};
use rustix::fs::{FlockOperation, fcntl_lock, flock};
use rustix::io::Errno;
use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;

/// The file that a broker locks in its log folder.
pub const LOCK: &str = ".lock";

/// Locks a folder that is written to.
pub fn lock(disk: &dyn Disk, folder: &Path) -> Result<Box<dyn LockGuard>, Error> {
    disk.lock(&folder.join(LOCK)).map_err(|error| failure(folder, error))
}

/// Locks a folder that is only read. It may belong to another user or lie on a read-only file system. `None` if
/// there is nothing to lock.
pub fn lock_for_reading(
    disk: &dyn Disk,
    folder: &Path,
) -> Result<Option<Box<dyn LockGuard>>, Error> {
    let file = folder.join(LOCK);
    let locked = match disk.lock(&file) {
        Err(LockError::Disk(error)) => lock_unwritable(&file, error),
        locked => locked.map(Some),
    };
    locked.map_err(|error| failure(folder, error))
}

/// Like `lock_for_reading`, but never creates the lock's file.
pub fn lock_shared(folder: &Path) -> Result<Option<Box<dyn LockGuard>>, Error> {
    match share(&folder.join(LOCK)) {
        Err(LockError::Disk(error)) if error.is_not_found() => Ok(None),
        locked => locked.map(Some).map_err(|error| failure(folder, error)),
    }
}

fn failure(folder: &Path, error: LockError) -> Error {
    match error {
        LockError::Held { .. } => Error::InUse(folder.to_owned()),
        error => Error::Lock(error),
    }
}

/// Locks a file that could not be opened for writing.
fn lock_unwritable(file: &Path, error: DiskError) -> Result<Option<Box<dyn LockGuard>>, LockError> {
    let is_read_only = error.kind() == ErrorKind::ReadOnlyFilesystem;
    if !is_read_only && error.kind() != ErrorKind::PermissionDenied {
        return Err(error.into());
    }
    match share(file) {
        Err(LockError::Disk(error)) if is_read_only || error.is_not_found() => Ok(None),
        locked => locked.map(Some),
    }
}

/// A lock that several readers may have, and no broker beside them.
#[derive(Debug)]
struct SharedLock {
    _file: File,
}

impl LockGuard for SharedLock {}

/// Takes both kinds of lock that a broker takes, without writing: see `RealDisk`.
fn share(path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
    let file = File::open(path).map_err(|error| DiskError::new("open", path, error))?;
    let shared = FlockOperation::NonBlockingLockShared;
    match flock(&file, shared).and_then(|()| fcntl_lock(&file, shared)) {
        Ok(()) => Ok(Box::new(SharedLock { _file: file })),
        Err(Errno::WOULDBLOCK | Errno::ACCESS) => Err(LockError::Held { path: path.to_owned() }),
        Err(error) => Err(DiskError::new("lock", path, error).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_that_may_only_be_read_is_locked_all_the_same() {
        let place = tempfile::tempdir().unwrap();
        let file = place.path().join(LOCK);
        let disk = crate::system::disk().unwrap();
        for kind in [ErrorKind::ReadOnlyFilesystem, ErrorKind::PermissionDenied] {
            let lock = || lock_unwritable(&file, DiskError::new("open", &file, kind));
            let _ = std::fs::remove_file(&file);
            assert!(lock().unwrap().is_none(), "{kind}: there is nothing to lock");
            let broker = disk.lock(&file).unwrap();
            assert!(matches!(lock(), Err(LockError::Held { .. })), "{kind}: a broker runs");
            drop(broker);
            let readers = [lock().unwrap(), lock().unwrap()];
            assert!(readers.iter().all(Option::is_some), "{kind}");
            assert!(matches!(disk.lock(&file), Err(LockError::Held { .. })), "{kind}: no broker");
        }
        let broken = DiskError::new("open", &file, ErrorKind::StorageFull);
        assert!(matches!(lock_unwritable(&file, broken), Err(LockError::Disk(_))));
    }
}
