//! The interface from a driver to its host program.

use super::jobs::{DiskJob, EndedJob};
use crate::core::Committed;
use crate::generated::controller::{RaftMessage, SnapshotRequest};
use crate::storage::SnapshotJob;
use headwater_metadata::command::CommandOutcome;

/// The services that a driver needs from its host program.
///
/// The methods with a default are called only if the quorum has other members.
pub trait DriverEnvironment {
    /// Identifies the caller that waits for a command's response.
    type Ticket;

    /// The wall clock, in ms since 1970.
    fn now_ms(&mut self) -> i64;

    /// 16 random bytes.
    fn random_id(&mut self) -> [u8; 16];

    /// Publishes committed metadata. It is called before any response that depends on that metadata.
    fn committed(&mut self, committed: &Committed);

    /// Delivers a command's response.
    fn respond(&mut self, ticket: Self::Ticket, outcome: CommandOutcome);

    /// Called with the reason when a full disk stalls commands, and with `None` when there is space again. The call
    /// comes before the response to a stalled command.
    fn stalled(&mut self, reason: Option<&str>);

    /// Writes a large snapshot, on another thread if possible, because an inline write would delay every command. Pass
    /// the result to [`Driver::snapshot_ended`](super::Driver::snapshot_ended).
    fn write_snapshot(&mut self, job: SnapshotJob);

    /// Sends a message to the member with the Raft id `message.to`. The message may be lost, delayed or duplicated.
    fn send(&mut self, message: RaftMessage) {
        drop(message);
    }

    /// Requests a snapshot chunk from a member. Pass the chunk to [`Driver::handle_snapshot_chunk`](super::Driver::handle_snapshot_chunk).
    /// The request and the response may be lost.
    fn fetch(&mut self, from: u64, request: SnapshotRequest) {
        let _ = (from, request);
    }

    /// Reports that a member has sent an invalid snapshot or chunk.
    fn snapshot_refused(&mut self, problem: &str) {
        tracing::warn!(problem, "a metadata snapshot of a peer was refused");
    }

    /// Runs a disk job on another thread, so that heartbeats continue meanwhile. Pass its result to
    /// [`Driver::job_ended`](super::Driver::job_ended). An implementation that runs the job inline returns the result
    /// instead, as the default does.
    fn run(&mut self, job: DiskJob) -> Option<EndedJob> {
        Some(job.run())
    }
}
