//! Snapshot transfer between members: one reads the file in chunks, and the other reassembles it.
//!
//! The receiver requests one chunk at a time, so it can retry a lost chunk, and a new connection resumes where the old
//! one broke. The snapshot is not used until the whole file is validated.

use super::snapshot::{self, SnapshotFile};
use super::{StorageError, WrittenSnapshot};
use crate::core::SnapshotMark;
use bytes::Bytes;
use headwater_log::{Disk, DiskError, DiskFile, DiskTask, OpenMode};
use headwater_metadata::image::Image;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

/// The size of one chunk.
pub(crate) const CHUNK_BYTES: usize = 256 * 1024;

/// The size limit of a snapshot. A cluster with a million partitions needs a few hundred MB.
const SNAPSHOT_BYTES_MAX: u64 = 16 * 1024 * 1024 * 1024;

/// The name of the file being received. Startup removes files with this suffix.
const INCOMING: &str = "incoming.checkpoint.tmp";

/// A snapshot's identity and its open file.
type OpenSnapshot = (SnapshotMark, Arc<dyn DiskFile>);

/// Serves chunks of this node's snapshots to other members. Clones share the open file.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotSource {
    disk: Arc<dyn Disk>,
    metadata_dir: PathBuf,
    /// The most recently read snapshot. The open handle stays readable after the file is deleted, so a slow member can
    /// finish its download.
    open: Arc<Mutex<Option<OpenSnapshot>>>,
}

/// A part of a snapshot's file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Chunk {
    /// The byte position in the file.
    pub(crate) position: u64,
    /// The bytes.
    pub(crate) data: Bytes,
    /// The length of the whole file.
    pub(crate) total_bytes: u64,
}

impl SnapshotSource {
    pub(super) fn new(disk: Arc<dyn Disk>, dir: PathBuf) -> Self {
        Self { disk, metadata_dir: dir, open: Arc::default() }
    }

    /// Reads the chunk at a position.
    ///
    /// # Errors
    ///
    /// This node has no such snapshot any more, or cannot read it.
    pub(crate) fn read(&self, mark: &SnapshotMark, position: u64) -> Result<Chunk, DiskError> {
        let file = self.file(mark)?;
        let total_bytes = file.length()?;
        let left = usize::try_from(total_bytes.saturating_sub(position)).unwrap_or(usize::MAX);
        let mut data = vec![0; left.min(CHUNK_BYTES)];
        let read = file.read_at(&mut data, position)?;
        data.truncate(read);
        Ok(Chunk { position, data: data.into(), total_bytes })
    }

    fn file(&self, mark: &SnapshotMark) -> Result<Arc<dyn DiskFile>, DiskError> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((known, file)) = &*open
            && known == mark
        {
            return Ok(Arc::clone(file));
        }
        let file = self.disk.open(&snapshot::path_of(&self.metadata_dir, mark), OpenMode::Read)?;
        *open = Some((mark.clone(), Arc::clone(&file)));
        Ok(file)
    }

    /// Starts receiving a snapshot from another member. The first chunk creates the file.
    pub(crate) fn receive(&self, mark: SnapshotMark) -> IncomingSnapshot {
        let path = self.metadata_dir.join(INCOMING);
        let (disk, dir) = (Arc::clone(&self.disk), self.metadata_dir.clone());
        IncomingSnapshot {
            disk,
            metadata_dir: dir,
            path,
            file: None,
            mark,
            position: 0,
            total_bytes: None,
        }
    }
}

/// A snapshot that is being received.
#[derive(Debug)]
pub(crate) struct IncomingSnapshot {
    disk: Arc<dyn Disk>,
    metadata_dir: PathBuf,
    path: PathBuf,
    /// `None` until the first chunk arrives.
    file: Option<Arc<dyn DiskFile>>,
    mark: SnapshotMark,
    /// The number of bytes received so far.
    position: u64,
    /// The length of the whole file, once known.
    total_bytes: Option<u64>,
}

/// Why a chunk was rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChunkError {
    /// The chunk does not start where the previous one ended, or does not match the snapshot's size.
    #[error("a piece at byte {position} of {total_bytes} does not continue the snapshot")]
    Mismatch {
        /// The chunk's byte position.
        position: u64,
        /// The file length that the chunk claims.
        total_bytes: u64,
    },
    /// The chunk cannot be written.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl IncomingSnapshot {
    /// Identifies the snapshot being received.
    pub(crate) fn mark(&self) -> &SnapshotMark {
        &self.mark
    }

    /// The byte position of the next chunk.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Writes the next chunk. A duplicate chunk is ignored.
    ///
    /// # Errors
    ///
    /// The chunk contradicts the others, or cannot be written.
    pub(crate) fn write_chunk(&mut self, chunk: &Chunk) -> Result<(), ChunkError> {
        let Chunk { position, data, total_bytes } = chunk;
        if *position < self.position && self.total_bytes == Some(*total_bytes) {
            return Ok(());
        }
        let end = position.saturating_add(data.len() as u64);
        let fits = *position == self.position
            && !data.is_empty()
            && end <= *total_bytes
            && *total_bytes <= SNAPSHOT_BYTES_MAX
            && self.total_bytes.is_none_or(|known| known == *total_bytes);
        if !fits {
            return Err(ChunkError::Mismatch { position: *position, total_bytes: *total_bytes });
        }
        let file = match &self.file {
            Some(file) => Arc::clone(file),
            None => Arc::clone(self.file.insert(self.disk.open(&self.path, OpenMode::Truncate)?)),
        };
        file.write_at(&[data], *position)?;
        self.position = end;
        self.total_bytes = Some(*total_bytes);
        Ok(())
    }

    /// Whether all chunks have arrived.
    pub(crate) fn is_complete(&self) -> bool {
        self.total_bytes == Some(self.position)
    }

    /// Validates the whole file, and durably adds it to this node's snapshots.
    ///
    /// # Errors
    ///
    /// The snapshot is damaged or is not the one that was offered, or the disk fails.
    pub(crate) fn finish(self) -> Result<ReceivedSnapshot, StorageError> {
        let Self { disk, metadata_dir: dir, path, file, mark, .. } = self;
        if let Some(file) = file {
            file.sync()?;
        }
        let SnapshotMark { index, term, .. } = mark;
        let (found, image) =
            snapshot::read(&*disk, &SnapshotFile { index, term, path: path.clone() })?;
        if found != mark {
            let reason = "its members are not those that were offered".to_owned();
            return Err(StorageError::SnapshotDamaged { path, reason });
        }
        let destination = snapshot::path_of(&dir, &mark);
        disk.rename(&path, &destination)?;
        disk.run(&DiskTask::SyncFolder(dir))?;
        let file = SnapshotFile { index, term, path: destination };
        Ok(ReceivedSnapshot { written: WrittenSnapshot { file, mark }, image: Arc::new(image) })
    }
}

/// A snapshot that was received from another member and stored durably.
#[derive(Debug)]
pub(crate) struct ReceivedSnapshot {
    /// The stored snapshot file.
    pub(crate) written: WrittenSnapshot,
    /// The metadata in the snapshot.
    pub(crate) image: Arc<Image>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_log::MemoryDisk;

    fn chunk(position: u64, data: &'static [u8], total_bytes: u64) -> Chunk {
        Chunk { position, data: Bytes::from_static(data), total_bytes }
    }

    #[test]
    fn chunks_that_do_not_continue_the_snapshot_are_rejected() {
        let disk = Arc::new(MemoryDisk::new());
        disk.create_folder("/m".as_ref()).unwrap();
        let mark = SnapshotMark { index: 9, term: 1, voters: vec![1], learners: Vec::new() };
        let source = SnapshotSource::new(disk, "/m".into());
        assert!(source.read(&mark, 0).unwrap_err().is_not_found());
        let mut incoming = source.receive(mark);
        let refused = |outcome| matches!(outcome, Err(ChunkError::Mismatch { .. }));
        assert!(refused(incoming.write_chunk(&chunk(1, b"x", 10))), "the first byte is missing");
        assert!(refused(incoming.write_chunk(&chunk(0, b"", 10))), "an empty piece leads nowhere");
        assert!(refused(incoming.write_chunk(&chunk(0, b"x", SNAPSHOT_BYTES_MAX + 1))));
        assert!(refused(incoming.write_chunk(&chunk(0, b"xyz", 2))), "longer than the whole");
        incoming.write_chunk(&chunk(0, b"abc", 5)).unwrap();
        incoming.write_chunk(&chunk(0, b"abc", 5)).unwrap();
        assert_eq!(incoming.position(), 3, "a piece that comes twice counts once");
        assert!(refused(incoming.write_chunk(&chunk(3, b"de", 6))), "the length has changed");
        assert!(!incoming.is_complete());
        incoming.write_chunk(&chunk(3, b"de", 5)).unwrap();
        assert!(incoming.is_complete());
        let error = incoming.finish().unwrap_err();
        assert!(matches!(error, StorageError::SnapshotDamaged { .. }), "{error}");
    }
}
