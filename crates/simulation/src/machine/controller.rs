//! The environment of a simulated broker's controller.

use crate::network::PipeId;
use crate::random::Random;
use headwater_controller::messages::{RaftMessage, SnapshotRequest};
use headwater_controller::storage::SnapshotJob;
use headwater_controller::{Committed, DiskJob, EndedJob, Surroundings};
use headwater_metadata::command::{CommandError, CommandReply};
use headwater_metadata::internal::{OpenOutcome, OpenReply};
use headwater_node::{Node, Now, Outbox, Ticket};
use std::sync::Arc;

/// The recipient of a command's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waiter {
    /// The result is not needed.
    Nobody,
    /// A request.
    Request(Ticket),
    /// This broker's partition leaders, which requested ISR changes.
    InSync,
    /// The broker's startup.
    Start,
    /// The broker's controlled shutdown.
    Stop,
    /// Another controller, which forwarded the command on this pipe with this request number.
    Peer(PipeId, u64),
}

/// The controller's environment during one step.
pub struct ControllerWorld<'a> {
    node: &'a Node,
    now: Now,
    random: &'a mut Random,
    out: &'a mut Outbox,
    /// The effects that the controller requested in this step.
    pub wishes: Wishes,
}

/// The effects that a controller requests from its machine.
#[derive(Default)]
pub struct Wishes {
    /// The results of commands.
    pub answers: Vec<(Waiter, OpenOutcome)>,
    /// Snapshots that are to be written.
    pub snapshots: Vec<SnapshotJob>,
    /// Messages for other members.
    pub messages: Vec<RaftMessage>,
    /// Requests for snapshot chunks, each with the Raft id of the member to ask.
    pub fetches: Vec<(u64, SnapshotRequest)>,
    /// Disk jobs for the metadata directory.
    pub jobs: Vec<DiskJob>,
}

impl<'a> ControllerWorld<'a> {
    /// The environment at time `now`.
    pub fn new(node: &'a Node, now: Now, random: &'a mut Random, out: &'a mut Outbox) -> Self {
        Self { node, now, random, out, wishes: Wishes::default() }
    }

    /// The random number generator for ids.
    pub fn random(&mut self) -> &mut Random {
        self.random
    }
}

impl Surroundings for ControllerWorld<'_> {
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

    fn answer(&mut self, ticket: Waiter, outcome: Result<CommandReply, CommandError>) {
        self.answer_open(ticket, outcome.map(OpenReply::from));
    }

    fn answer_open(&mut self, ticket: Waiter, outcome: OpenOutcome) {
        self.wishes.answers.push((ticket, outcome));
    }

    fn stalled(&mut self, _: Option<&str>) {}

    fn write_snapshot(&mut self, job: SnapshotJob) {
        self.wishes.snapshots.push(job);
    }

    fn send(&mut self, message: RaftMessage) {
        self.wishes.messages.push(message);
    }

    fn fetch(&mut self, from: u64, request: SnapshotRequest) {
        self.wishes.fetches.push((from, request));
    }

    fn run(&mut self, job: DiskJob) -> Option<EndedJob> {
        self.wishes.jobs.push(job);
        None
    }
}
