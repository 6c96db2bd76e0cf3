//! Supplies a simulated controller with the time and randomness, and collects the effects that it requests.

use crate::network::PipeId;
use crate::random::Random;
use headwater_controller::messages::{RaftMessage, SnapshotRequest};
use headwater_controller::storage::SnapshotJob;
use headwater_controller::{Committed, DiskJob, DriverEnvironment, EndedJob};
use headwater_metadata::command::CommandOutcome;
use headwater_node::{Node, Now, Outbox, Ticket};
use std::sync::Arc;

/// The recipient of a command's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waiter {
    /// The result is not needed.
    Nobody,
    /// The parked request with this ticket.
    Request(Ticket),
    /// This broker's replication logic, which waits for the result of its ISR changes.
    AlterPartition,
    /// The broker's startup sequence waits for the result.
    Start,
    /// The broker's controlled shutdown.
    Stop,
    /// Another controller, which forwarded the command on this pipe with this request number.
    Peer(PipeId, u64),
    /// A task outside the machine, which gave the command this number.
    Task(u64),
}

/// The controller's environment during one step.
pub struct ControllerEnvironment<'a> {
    node: &'a Node,
    now: Now,
    random: &'a mut Random,
    out: &'a mut Outbox,
    /// The effects that the controller requested in this step.
    pub effects: ControllerEffects,
}

/// The effects that a controller requests from its machine.
#[derive(Default)]
pub struct ControllerEffects {
    /// The results of commands.
    pub results: Vec<(Waiter, CommandOutcome)>,
    /// Snapshots that are to be written.
    pub snapshots: Vec<SnapshotJob>,
    /// Raft messages for the other quorum members.
    pub messages: Vec<RaftMessage>,
    /// Requests for snapshot chunks, each with the Raft id of the member to ask.
    pub fetches: Vec<(u64, SnapshotRequest)>,
    /// Disk jobs for the metadata directory.
    pub jobs: Vec<DiskJob>,
}

impl<'a> ControllerEnvironment<'a> {
    /// Creates the controller driver's environment for the time `now`.
    pub fn new(node: &'a Node, now: Now, random: &'a mut Random, out: &'a mut Outbox) -> Self {
        Self { node, now, random, out, effects: ControllerEffects::default() }
    }

    /// The random number generator for ids.
    pub fn random(&mut self) -> &mut Random {
        self.random
    }
}

impl DriverEnvironment for ControllerEnvironment<'_> {
    type Ticket = Waiter;

    fn now_ms(&mut self) -> i64 {
        self.now.wall_ms
    }

    fn random_id(&mut self) -> [u8; 16] {
        self.random.bytes()
    }

    fn committed(&mut self, committed: &Committed) {
        self.node.apply_image(Arc::clone(&committed.image), &committed.delta, self.out);
    }

    fn respond(&mut self, ticket: Waiter, outcome: CommandOutcome) {
        self.effects.results.push((ticket, outcome));
    }

    fn stalled(&mut self, _: Option<&str>) {}

    fn write_snapshot(&mut self, job: SnapshotJob) {
        self.effects.snapshots.push(job);
    }

    fn send(&mut self, message: RaftMessage) {
        self.effects.messages.push(message);
    }

    fn fetch(&mut self, from: u64, request: SnapshotRequest) {
        self.effects.fetches.push((from, request));
    }

    fn run(&mut self, job: DiskJob) -> Option<EndedJob> {
        self.effects.jobs.push(job);
        None
    }
}
