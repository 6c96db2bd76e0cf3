//! A controller's disk jobs. In a quorum with several members, the jobs may run on a separate thread.
//!
//! A job takes ownership of the storage, so the type system prevents other writes to the metadata directory meanwhile.

use crate::core::{SnapshotMark, Write};
use crate::generated::controller::{RaftMessage, SnapshotChunk};
use crate::storage::{
    Chunk, ChunkError, IncomingSnapshot, ReceivedSnapshot, SnapshotJob, SnapshotSource, Storage,
    StorageError, WrittenSnapshot,
};
use headwater_log::DiskError;
use headwater_metadata::image::Image;
use std::sync::Arc;

/// Disk work that may take long. Pass the result of [`DiskJob::run`] to
/// [`Driver::job_ended`](super::Driver::job_ended).
#[derive(Debug)]
pub struct DiskJob(pub(super) Job);

/// The result of a [`DiskJob`].
#[derive(Debug)]
pub struct EndedJob(pub(super) JobResult);

impl DiskJob {
    /// Does the work on the calling thread.
    pub fn run(self) -> EndedJob {
        EndedJob(self.0.run())
    }
}

/// Reads a snapshot chunk for another member. It uses no mutable state of the driver, so it may run on any thread.
#[derive(Debug)]
pub struct ChunkJob {
    pub(super) source: SnapshotSource,
    pub(super) mark: SnapshotMark,
    pub(super) position: u64,
}

impl ChunkJob {
    /// Reads the chunk on the calling thread.
    ///
    /// # Errors
    /// This node no longer has the snapshot, or cannot read it. The leader will offer another one.
    pub fn run(self) -> Result<SnapshotChunk, DiskError> {
        let Chunk { position, data, total_bytes } = self.source.read(&self.mark, self.position)?;
        Ok(SnapshotChunk { position, data, total_bytes })
    }
}

#[derive(Debug)]
pub(super) enum Job {
    /// Makes entries and votes durable.
    Write { storage: Box<Storage>, write: PendingWrite, now_ms: i64 },
    /// Prepares the log for a snapshot.
    Prepare { storage: Box<Storage>, mark: SnapshotMark, image: Arc<Image>, now_ms: i64 },
    /// Deletes the files that a new snapshot has made obsolete.
    Prune { storage: Box<Storage>, written: WrittenSnapshot, keep_from: u64, now_ms: i64 },
    /// Writes a chunk of a peer's snapshot.
    WriteChunk(IncomingSnapshot, Chunk),
    /// Verifies a fully received snapshot of a peer.
    Receive(IncomingSnapshot),
}

#[derive(Debug)]
pub(super) enum JobResult {
    Written(Box<Storage>, PendingWrite, Result<(), StorageError>),
    Prepared(Box<Storage>, Result<SnapshotJob, StorageError>),
    Pruned(Box<Storage>, Result<(), StorageError>),
    ChunkWritten(IncomingSnapshot, Result<(), ChunkError>),
    Received(Result<ReceivedSnapshot, StorageError>),
}

/// A write, and the messages to send once it is durable.
#[derive(Debug)]
pub(super) struct PendingWrite {
    pub(super) write: Write,
    pub(super) then: Vec<RaftMessage>,
}

impl Job {
    pub(super) fn run(self) -> JobResult {
        match self {
            Self::Write { mut storage, write, now_ms } => {
                let outcome = storage.persist(&write.write, now_ms);
                JobResult::Written(storage, write, outcome)
            }
            Self::Prepare { mut storage, mark, image, now_ms } => {
                let outcome = storage.prepare_snapshot(mark, image, now_ms);
                JobResult::Prepared(storage, outcome)
            }
            Self::Prune { mut storage, written, keep_from, now_ms } => {
                storage.adopt_snapshot(written);
                let outcome = storage.delete_to(keep_from, now_ms);
                JobResult::Pruned(storage, outcome)
            }
            Self::WriteChunk(mut incoming, chunk) => {
                let outcome = incoming.write_chunk(&chunk);
                JobResult::ChunkWritten(incoming, outcome)
            }
            Self::Receive(incoming) => JobResult::Received(incoming.finish()),
        }
    }
}
