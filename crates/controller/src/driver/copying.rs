//! Fetches the snapshot that a leader has offered, piece by piece.

use super::jobs::Job;
use super::{DriveError, Driver, PieceJob, Surroundings};
use crate::core::SnapshotMark;
use crate::generated::controller::{self as wire, SnapshotChunk, SnapshotRequest};
use crate::storage::{IncomingSnapshot, Piece, PieceError, SnapshotSource};

/// Ticks without a piece after which it is asked for again.
const PIECE_TICKS_MAX: usize = 5;

/// Requests for the same piece after which the copy is given up. The leader offers it again.
const ATTEMPTS_MAX: usize = 10;

impl<T> Driver<T> {
    /// Gives the work that reads a piece of a snapshot for a member that asks for it.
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

    /// Takes a piece of the snapshot that this node asked a member for.
    ///
    /// # Errors
    /// The controller cannot go on.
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

/// The copy that is being made, if there is one. Only one is made at a time.
#[derive(Debug, Default)]
pub(super) struct Copying(Option<Copy>);

#[derive(Debug)]
struct Copy {
    from: u64,
    /// Away while a piece is being written.
    incoming: Option<IncomingSnapshot>,
    /// Since the last request.
    ticks: usize,
    /// Requests since the last piece.
    attempts: usize,
}

impl Copying {
    /// Begins to fetch a snapshot, or goes on if it is the one that is being fetched. Does nothing while a
    /// piece is being written: the leader offers its snapshot again.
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

    /// Takes a piece. Returns it with the snapshot that it must be written to, then
    /// [`Copying::piece_taken`] goes on.
    pub(super) fn take(
        &mut self,
        from: u64,
        chunk: SnapshotChunk,
    ) -> Option<(IncomingSnapshot, Piece)> {
        let SnapshotChunk { position, data, total_bytes } = chunk;
        let copy = self.0.as_mut().filter(|copy| copy.from == from)?;
        // A piece that is there already answers an earlier request; the later one is still under way.
        let incoming = copy.incoming.take_if(|incoming| position >= incoming.position())?;
        Some((incoming, Piece { position, data, total_bytes }))
    }

    /// A piece was written or refused. Returns the snapshot and its sender once all pieces are there.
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

    /// Whether a piece should have come by now.
    pub(super) fn is_late(&self) -> bool {
        self.0.as_ref().is_some_and(|copy| copy.incoming.is_some() && copy.ticks >= PIECE_TICKS_MAX)
    }

    /// Asks again for a piece that does not come, or gives the copy up.
    pub(super) fn ask_again<T>(&mut self, me: &Me, world: &mut dyn Surroundings<Ticket = T>) {
        self.0.take_if(|copy| copy.attempts >= ATTEMPTS_MAX);
        if let Some(copy) = &mut self.0 {
            copy.ask(me, world);
        }
    }
}

/// How this node names itself to its peers.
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
