//! What a driver asks of the program around it.

use super::jobs::{DiskJob, EndedJob};
use crate::core::Committed;
use crate::generated::controller::{RaftMessage, SnapshotRequest};
use crate::storage::SnapshotJob;
use headwater_metadata::command::{CommandError, CommandReply};

/// What a driver asks of the program around it.
///
/// The functions with a default are asked only where the quorum has other members.
pub trait Surroundings {
    /// Names the caller of a command, who waits for its answer.
    type Ticket;

    /// The wall clock, in ms since 1970.
    fn now_ms(&mut self) -> i64;

    /// 16 random bytes.
    fn random_id(&mut self) -> [u8; 16];

    /// Metadata is committed; comes before any answer that speaks of it.
    fn committed(&mut self, committed: &Committed);

    /// A command is answered.
    fn answer(&mut self, ticket: Self::Ticket, outcome: Result<CommandReply, CommandError>);

    /// The disk has no room for a write, for this reason, so commands wait; or `None`: there is room
    /// again. Comes before the answer of a command that has waited.
    fn stalled(&mut self, reason: Option<&str>);

    /// Writes a large snapshot, which would hold up every command: on another thread, if there is one.
    /// The outcome goes to [`Driver::snapshot_ended`](super::Driver::snapshot_ended).
    fn write_snapshot(&mut self, job: SnapshotJob);

    /// Sends a message to the member whose Raft id is in `to`. It may be lost, come late or come twice.
    fn send(&mut self, message: RaftMessage) {
        drop(message);
    }

    /// Asks a member for a piece of a snapshot. The piece goes to
    /// [`Driver::take_piece`](super::Driver::take_piece). Both may be lost.
    fn fetch(&mut self, from: u64, request: SnapshotRequest) {
        let _ = (from, request);
    }

    /// A member has sent a snapshot, or a piece of one, that cannot be right.
    fn snapshot_refused(&mut self, problem: &str) {
        tracing::warn!(problem, "a metadata snapshot of a peer was refused");
    }

    /// Runs disk work: on another thread, so that heartbeats go on meanwhile. The end of the work goes
    /// to [`Driver::job_ended`](super::Driver::job_ended). An implementation that runs it at once
    /// returns the end instead, as the default does.
    fn run(&mut self, job: DiskJob) -> Option<EndedJob> {
        Some(job.run())
    }
}
