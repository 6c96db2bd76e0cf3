//! An open file on the in-memory disk.

use super::effect::PendingEffect;
use super::plan::OperationKind;
use super::state::State;
use super::{DiskError, DiskFile};
use bytes::Bytes;
use parking_lot::Mutex;
use std::io;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct MemoryFile {
    state: Arc<Mutex<State>>,
    file: u64,
    path: PathBuf,
}

impl MemoryFile {
    /// Opens a handle. `state` must be the locked state of `disk`.
    pub fn open(disk: &Arc<Mutex<State>>, state: &mut State, file: u64, path: &Path) -> Self {
        state.add_handle(file);
        Self { state: Arc::clone(disk), file, path: path.to_owned() }
    }
}

impl Drop for MemoryFile {
    fn drop(&mut self) {
        self.state.lock().drop_handle(self.file);
    }
}

impl DiskFile for MemoryFile {
    fn read_at(&self, into: &mut [u8], position: u64) -> Result<usize, DiskError> {
        let mut state = self.state.lock();
        state.begin_operation(OperationKind::Read, "read", &self.path)?;
        let position = usize::try_from(position).unwrap_or(usize::MAX);
        Ok(state.current.content(self.file).map_or(0, |content| content.read(into, position)))
    }

    fn write_at(&self, pieces: &[&[u8]], position: u64) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        state.begin_operation(OperationKind::Write, "write", &self.path)?;
        let position = usize::try_from(position).unwrap_or(usize::MAX);
        let mut bytes = pieces.concat();
        let fitting = state.writable_bytes(self.file, position, bytes.len());
        let full = fitting < bytes.len();
        bytes.truncate(fitting);
        if !(full && fitting == 0) {
            state.write(self.file, position, Bytes::from(bytes));
        }
        match full {
            true => Err(DiskError::new("write", &self.path, io::ErrorKind::StorageFull)),
            false => Ok(()),
        }
    }

    fn length(&self) -> Result<u64, DiskError> {
        Ok(self.state.lock().length(self.file) as u64)
    }

    fn sync(&self) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        state.begin_operation(OperationKind::Sync, "sync", &self.path)?;
        state.sync_file(self.file, &self.path)
    }

    fn set_length(&self, length: u64) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        state.begin_operation(OperationKind::SetLength, "cut", &self.path)?;
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        state.change(PendingEffect::SetLength { file: self.file, length });
        Ok(())
    }

    fn reserve(&self, length: u64) -> Result<(), DiskError> {
        let state = self.state.lock();
        // Only check that there is enough free space. Nothing is reserved, so other files can still use it up.
        let missing = length.saturating_sub(state.length(self.file) as u64);
        match missing > state.free_bytes() {
            true => Err(DiskError::new("reserve", &self.path, io::ErrorKind::StorageFull)),
            false => Ok(()),
        }
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn path(&self) -> &Path {
        &self.path
    }
}
