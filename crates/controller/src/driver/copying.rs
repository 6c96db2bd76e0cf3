//! Fetches the snapshot that a leader has offered, in chunks.

use super::jobs::Job;
use super::{DriveError, Driver, PieceJob, Surroundings};
use crate::core::SnapshotMark;
use crate::generated::controller::{self as wire, SnapshotChunk, SnapshotRequest};
use crate::storage::{IncomingSnapshot, Piece, PieceError, SnapshotSource};

/// Ticks without a chunk after which it is requested again.
const PIECE_TICKS_MAX: usize = 5;

/// The number of requests for the same chunk after which the transfer is abandoned. The leader then repeats its offer.
const ATTEMPTS_MAX: usize = 10;

impl<T> Driver<T> {
    /// Returns the job that reads a requested snapshot chunk for another member.
    pub fn read_piece(&mut self, request: &SnapshotRequest) -> PieceJob {
        self.core.handle_snapshot_request(request.from);
        let mark = request.snapshot.clone().unwrap_or_default();
        let mark = SnapshotMark {
            index: mark.index,
            term: mark.term,
            voters: mark.voters,
            learners: mark.learners,
        };
        PieceJob { source: self.source.clone(), mark, position: request.position }
    }

    /// Handles a snapshot chunk that this node requested from a member.
    ///
    /// # Errors
    /// The error is fatal for the controller.
    pub fn take_piece(
        &mut self,
        from: u64,
        piece: SnapshotChunk,
        world: &mut dyn Surroundings<Ticket = T>,
    ) -> Result<(), DriveError> {
        match self.copying.take(from, piece) {
            Some((incoming, piece)) => self.start(Job::TakePiece(incoming, piece), world),
            None => Ok(()),
        }
    }
}

/// The snapshot transfer in progress, if any. Only one runs at a time.
#[derive(Debug, Default)]
pub(super) struct Copying(Option<Copy>);

#[derive(Debug)]
struct Copy {
    from: u64,
    /// `None` while a job writes a chunk.
    incoming: Option<IncomingSnapshot>,
    /// Ticks since the last request.
    ticks: usize,
    /// Requests since the last chunk arrived.
    attempts: usize,
}

impl Copying {
    /// Starts to fetch a snapshot, or resumes if it is already being fetched. Does nothing while a chunk is being
    /// written, because the leader will repeat its offer.
    pub(super) fn begin<T>(
        &mut self,
        me: &Me,
        from: u64,
        mark: SnapshotMark,
        source: &SnapshotSource,
        world: &mut dyn Surroundings<Ticket = T>,
    ) {
        if self.0.as_ref().is_some_and(|copy| copy.incoming.is_none()) {
            return;
        }
        let known = self.0.take().and_then(|copy| copy.incoming);
        let same = known.filter(|incoming| *incoming.mark() == mark);
        let incoming = Some(same.unwrap_or_else(|| source.receive(mark)));
        let copy = self.0.insert(Copy { from, incoming, ticks: 0, attempts: 0 });
        copy.ask(me, world);
    }

    /// Accepts a chunk, and returns it with the snapshot to write it to. Call [`Copying::piece_taken`] after the write.
    pub(super) fn take(
        &mut self,
        from: u64,
        chunk: SnapshotChunk,
    ) -> Option<(IncomingSnapshot, Piece)> {
        let SnapshotChunk { position, data, total_bytes } = chunk;
        let copy = self.0.as_mut().filter(|copy| copy.from == from)?;
        // Ignore a duplicate chunk. It answers an earlier request, and the latest request is still in flight.
        let incoming = copy.incoming.take_if(|incoming| position >= incoming.position())?;
        Some((incoming, Piece { position, data, total_bytes }))
    }

    /// Handles the result of writing a chunk. Returns the sender and the snapshot once it is complete.
    pub(super) fn piece_taken<T>(
        &mut self,
        me: &Me,
        incoming: IncomingSnapshot,
        outcome: Result<(), PieceError>,
        world: &mut dyn Surroundings<Ticket = T>,
    ) -> Option<(u64, IncomingSnapshot)> {
        let mut copy = self.0.take()?;
        if let Err(error) = outcome {
            match error {
                PieceError::Misfit { .. } => world.snapshot_refused(&error.to_string()),
                PieceError::Disk(_) => {
                    tracing::warn!(%error, "a metadata snapshot of a peer cannot be written")
                }
            }
            return None;
        }
        if incoming.is_whole() {
            return Some((copy.from, incoming));
        }
        copy.incoming = Some(incoming);
        copy.attempts = 0;
        self.0.insert(copy).ask(me, world);
        None
    }

    /// A tick has passed.
    pub(super) fn tick(&mut self) {
        if let Some(copy) = &mut self.0 {
            copy.ticks += 1;
        }
    }

    /// Whether the requested chunk is overdue.
    pub(super) fn is_late(&self) -> bool {
        self.0.as_ref().is_some_and(|copy| copy.incoming.is_some() && copy.ticks >= PIECE_TICKS_MAX)
    }

    /// Requests an overdue chunk again, or abandons the transfer.
    pub(super) fn ask_again<T>(&mut self, me: &Me, world: &mut dyn Surroundings<Ticket = T>) {
        self.0.take_if(|copy| copy.attempts >= ATTEMPTS_MAX);
        if let Some(copy) = &mut self.0 {
            copy.ask(me, world);
        }
    }
}

/// This node's identity in requests to its peers.
#[derive(Debug)]
pub(super) struct Me {
    pub(super) raft_id: u64,
    pub(super) cluster_id: String,
}

impl Copy {
    fn ask<T>(&mut self, me: &Me, world: &mut dyn Surroundings<Ticket = T>) {
        let Some(incoming) = &self.incoming else { return };
        self.ticks = 0;
        self.attempts += 1;
        let SnapshotMark { index, term, voters, learners } = incoming.mark().clone();
        let request = SnapshotRequest {
            cluster_id: me.cluster_id.clone(),
            snapshot: Some(wire::SnapshotMark { index, term, voters, learners }),
            position: incoming.position(),
            from: me.raft_id,
        };
        world.fetch(self.from, request);
    }
}
