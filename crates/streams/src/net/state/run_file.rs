//! The file with the sorted runs of one task. It consists of extents of one size, and the state file tells which run has which.
//!
//! A save writes only to extents that the last commit does not use, and syncs them before it commits. So a crash leaves the runs
//! of the last commit whole. Runs are not in redb, because it writes each page of a large transaction twice.

use redb::backends::{FileBackend, InMemoryBackend};
use redb::{Error, StorageBackend};
use std::fs::File;
use std::path::PathBuf;
use std::sync::OnceLock;

pub(super) const EXTENT_BYTES: usize = 64 << 10;

/// The first use creates the file.
pub(super) struct RunFile {
    /// `None` in a simulation.
    path: Option<PathBuf>,
    backend: OnceLock<Box<dyn StorageBackend>>,
}

impl RunFile {
    pub fn new(path: Option<PathBuf>) -> Self {
        Self { path, backend: OnceLock::new() }
    }

    /// Reads from the bytes that these extents have together.
    pub fn read(&self, extents: &[u32], mut offset: u64, out: &mut [u8]) -> Result<(), Error> {
        let (backend, mut rest) = (self.backend()?, out);
        while !rest.is_empty() {
            let extent = extents.get((offset / EXTENT_BYTES as u64) as usize);
            let extent = extent.ok_or_else(|| Error::Corrupted("a run ends too early".into()))?;
            let within = offset % EXTENT_BYTES as u64;
            let part;
            (part, rest) = rest.split_at_mut(rest.len().min(EXTENT_BYTES - within as usize));
            backend.read(start_of(*extent) + within, part)?;
            offset += part.len() as u64;
        }
        Ok(())
    }

    /// Returns the space behind the extents in use to the system.
    pub fn truncate(&self, used: impl Iterator<Item = u32>) -> Result<(), Error> {
        let end = used.max().map_or(0, |last| start_of(last) + EXTENT_BYTES as u64);
        match self.backend.get() {
            Some(backend) if backend.len()? > end => Ok(backend.set_len(end)?),
            _ => Ok(()),
        }
    }

    fn backend(&self) -> Result<&dyn StorageBackend, Error> {
        if let Some(backend) = self.backend.get() {
            return Ok(&**backend);
        }
        let backend: Box<dyn StorageBackend> = match &self.path {
            Some(path) => Box::new(FileBackend::new(
                File::options().read(true).write(true).create(true).truncate(false).open(path)?,
            )?),
            None => Box::new(InMemoryBackend::new()),
        };
        Ok(&**self.backend.get_or_init(|| backend))
    }
}

impl Drop for RunFile {
    fn drop(&mut self) {
        // Unlocks the file even if a new child process still shares it.
        drop(self.backend.get().map(|backend| backend.close()));
    }
}

/// The extents that one save may write.
pub(super) struct FreeSpace<'a> {
    file: &'a RunFile,
    /// Descending. It lacks those before `next`.
    used: Vec<u32>,
    next: u32,
}

impl<'a> FreeSpace<'a> {
    /// `used` must have the extents of all stores of the task.
    pub fn new(file: &'a RunFile, used: impl Iterator<Item = u32>) -> Self {
        let mut used = Vec::from_iter(used);
        used.sort_unstable();
        used.reverse();
        Self { file, used, next: 0 }
    }

    /// Writes at most [`EXTENT_BYTES`] to the first free extent, and gives its number.
    pub fn write(&mut self, bytes: &[u8]) -> Result<u32, Error> {
        while self.used.pop_if(|used| *used == self.next).is_some() {
            self.next += 1;
        }
        let (backend, extent) = (self.file.backend()?, self.next);
        // A file grows by itself.
        let end = start_of(extent) + bytes.len() as u64;
        if self.file.path.is_none() && backend.len()? < end {
            backend.set_len(end)?;
        }
        backend.write(start_of(extent), bytes)?;
        self.next += 1;
        Ok(extent)
    }

    pub fn sync(self) -> Result<(), Error> {
        if self.next > 0 {
            self.file.backend()?.sync_data()?;
        }
        Ok(())
    }
}

fn start_of(extent: u32) -> u64 {
    u64::from(extent) * EXTENT_BYTES as u64
}
