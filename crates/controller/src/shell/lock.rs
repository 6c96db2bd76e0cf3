//! Keeps a second controller out of a log directory, because both would write to the same metadata log.

use super::runner::StartError;
use crate::driver::OpenError;
use crate::storage::StorageError;
use crate::{ControllerOptions, OnCommitted};
use headwater_log::{DiskError, LockError, create_dir_durably};
use std::io;

/// The directory's own `.lock` would not do, because the caller may hold it for its logs.
const LOCK_FILE: &str = ".controller-lock";

/// Locks the directory for as long as the returned callback exists, which the controller's thread drops last.
pub(super) fn with_lock(
    options: &ControllerOptions,
    mut on_committed: OnCommitted,
) -> Result<OnCommitted, StartError> {
    let (disk, dir) = (&*options.disk, &options.log_folder);
    let lock = create_dir_durably(disk, dir).and_then(|()| {
        disk.lock(&dir.join(LOCK_FILE)).map_err(|error| match error {
            LockError::Disk(error) => error,
            LockError::Held { .. } => {
                DiskError::new("lock", dir, io::Error::other("another controller uses it"))
            }
        })
    });
    let lock = lock.map_err(|error| OpenError::from(StorageError::from(error)))?;
    Ok(Box::new(move |committed| {
        let _held = &lock;
        on_committed(committed);
    }))
}
