//! Fetches the snapshot that a leader has offered, in chunks.

use super::jobs::Job;
use super::{ChunkJob, DriveError, Driver, DriverEnvironment};
use crate::core::SnapshotMark;
use crate::generated::controller::{self as wire, SnapshotChunk, SnapshotRequest};
use crate::storage::{Chunk, ChunkError, IncomingSnapshot, SnapshotSource};

/// A snapshot chunk is requested again if it has not arrived after this many ticks.
const CHUNK_TICKS_MAX: usize = 5;

/// The snapshot transfer is abandoned after this many requests for the same chunk. The leader then offers the snapshot
/// again.
const ATTEMPTS_MAX: usize = 10;

impl<T> Driver<T> {
    /// Returns the job that reads a requested snapshot chunk for another member.
    pub fn read_snapshot_chunk(&mut self, request: &SnapshotRequest) -> ChunkJob {
        self.core.handle_snapshot_request(request.from);
        let mark = request.snapshot.clone().unwrap_or_default();
        let mark = SnapshotMark {
            index: mark.index,
            term: mark.term,
            voters: mark.voters,
            learners: mark.learners,
        };
        ChunkJob { source: self.source.clone(), mark, position: request.position }
    }

    /// Handles a snapshot chunk that this node requested from a member.
    ///
    /// # Errors
    /// Any error is fatal for the controller.
    pub fn handle_snapshot_chunk(
        &mut self,
        from: u64,
        chunk: SnapshotChunk,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) -> Result<(), DriveError> {
        match self.fetcher.accept_chunk(from, chunk) {
            Some((incoming, chunk)) => self.start_job(Job::WriteChunk(incoming, chunk), env),
            None => Ok(()),
        }
    }
}

/// The snapshot transfer in progress, if any. Only one runs at a time.
#[derive(Debug, Default)]
pub(super) struct SnapshotFetcher(Option<SnapshotFetch>);

#[derive(Debug)]
struct SnapshotFetch {
    from: u64,
    /// The partly received snapshot. `None` while a disk job is writing a chunk to it.
    incoming: Option<IncomingSnapshot>,
    /// Ticks since the last request.
    ticks: usize,
    /// Requests since the last chunk arrived.
    attempts: usize,
}

impl SnapshotFetcher {
    /// Starts to fetch a snapshot, or resumes if it is already being fetched. Does nothing while a chunk is being
    /// written, because the leader will repeat its offer.
    pub(super) fn begin<T>(
        &mut self,
        identity: &Identity,
        from: u64,
        mark: SnapshotMark,
        source: &SnapshotSource,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) {
        if self.0.as_ref().is_some_and(|copy| copy.incoming.is_none()) {
            return;
        }
        let known = self.0.take().and_then(|copy| copy.incoming);
        let same = known.filter(|incoming| *incoming.mark() == mark);
        let incoming = Some(same.unwrap_or_else(|| source.receive(mark)));
        let copy = self.0.insert(SnapshotFetch { from, incoming, ticks: 0, attempts: 0 });
        copy.request_chunk(identity, env);
    }

    /// Accepts a received chunk. Returns the partial snapshot and the chunk to write to it. Call
    /// [`SnapshotFetcher::handle_chunk_written`] after the write.
    pub(super) fn accept_chunk(
        &mut self,
        from: u64,
        chunk: SnapshotChunk,
    ) -> Option<(IncomingSnapshot, Chunk)> {
        let SnapshotChunk { position, data, total_bytes } = chunk;
        let copy = self.0.as_mut().filter(|copy| copy.from == from)?;
        // Ignore a duplicate chunk. It answers an earlier request, and the latest request is still in flight.
        let incoming = copy.incoming.take_if(|incoming| position >= incoming.position())?;
        Some((incoming, Chunk { position, data, total_bytes }))
    }

    /// Handles the result of writing a chunk. Returns the sender and the snapshot once it is complete.
    pub(super) fn handle_chunk_written<T>(
        &mut self,
        identity: &Identity,
        incoming: IncomingSnapshot,
        outcome: Result<(), ChunkError>,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) -> Option<(u64, IncomingSnapshot)> {
        let mut copy = self.0.take()?;
        if let Err(error) = outcome {
            match error {
                ChunkError::Mismatch { .. } => env.snapshot_refused(&error.to_string()),
                ChunkError::Disk(_) => {
                    tracing::warn!(%error, "a metadata snapshot of a peer cannot be written")
                }
            }
            return None;
        }
        if incoming.is_complete() {
            return Some((copy.from, incoming));
        }
        copy.incoming = Some(incoming);
        copy.attempts = 0;
        self.0.insert(copy).request_chunk(identity, env);
        None
    }

    /// Advances the timeout of the current chunk request by one tick.
    pub(super) fn tick(&mut self) {
        if let Some(copy) = &mut self.0 {
            copy.ticks += 1;
        }
    }

    /// Whether the requested chunk is overdue.
    pub(super) fn is_overdue(&self) -> bool {
        self.0.as_ref().is_some_and(|copy| copy.incoming.is_some() && copy.ticks >= CHUNK_TICKS_MAX)
    }

    /// Requests an overdue chunk again, or abandons the transfer.
    pub(super) fn retry<T>(
        &mut self,
        identity: &Identity,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) {
        self.0.take_if(|copy| copy.attempts >= ATTEMPTS_MAX);
        if let Some(copy) = &mut self.0 {
            copy.request_chunk(identity, env);
        }
    }
}

/// This node's identity in requests to its peers.
#[derive(Debug)]
pub(super) struct Identity {
    pub(super) raft_id: u64,
    pub(super) cluster_id: String,
}

impl SnapshotFetch {
    fn request_chunk<T>(
        &mut self,
        identity: &Identity,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) {
        let Some(incoming) = &self.incoming else { return };
        self.ticks = 0;
        self.attempts += 1;
        let SnapshotMark { index, term, voters, learners } = incoming.mark().clone();
        let request = SnapshotRequest {
            cluster_id: identity.cluster_id.clone(),
            snapshot: Some(wire::SnapshotMark { index, term, voters, learners }),
            position: incoming.position(),
            from: identity.raft_id,
        };
        env.fetch(self.from, request);
    }
}
